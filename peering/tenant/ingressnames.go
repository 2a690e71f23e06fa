package tenant

import (
	"context"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/pager"
	"k8s.io/client-go/util/workqueue"

	"github.com/spillway-dev/spillway/internal/fairqueue"
	"github.com/spillway-dev/spillway/internal/informer"
)

// Admission policies keep a tenant's Ingresses from leading to Services of type ExternalName. They judge one object by what the API server has seen of
// others, a moment late: of an Ingress and a Service that come in the same moment, both may be let in. The Ingress then goes again.

// namesSettle is how long after a Service such an Ingress is looked for: the API server knows both by then, and lets no further one in.
const namesSettle = 2 * time.Second

// external are the Services of type ExternalName of this cluster. There are few.
type external struct {
	client   kubernetes.Interface
	services *informer.Cache[*corev1.Service]
	queue    workqueue.TypedRateLimitingInterface[types.NamespacedName]
	refused  func(namespace string) bool // whether Ingresses there must not lead to them
}

func newExternal(client kubernetes.Interface, refused func(namespace string) bool) *external {
	e := &external{client: client, refused: refused, queue: fairqueue.OfNames("external-names", 20*time.Millisecond, 10*time.Second)}
	e.services = informer.New(informer.Options[*corev1.Service]{
		Name: "external names", ListWatch: informer.ListWatch(client, client.CoreV1().Services(metav1.NamespaceAll), func(o *metav1.ListOptions) {
			o.FieldSelector = fields.OneTermEqualSelector("spec.type", string(corev1.ServiceTypeExternalName)).String()
		}),
		Trim:     func(s *corev1.Service) { *s = corev1.Service{ObjectMeta: trimmedMeta(&s.ObjectMeta)} },
		PageSize: informer.UserPageSize,
		Changed: func(before, now *corev1.Service) {
			if before == nil {
				e.queue.AddAfter(types.NamespacedName{Namespace: now.Namespace, Name: now.Name}, namesSettle)
			}
		},
	})
	return e
}

func (e *external) run(ctx context.Context) {
	stop := context.AfterFunc(ctx, e.queue.ShutDown)
	defer stop()
	for {
		service, quit := e.queue.Get()
		if quit {
			return
		}
		if err := e.part(ctx, service); err != nil {
			e.queue.AddRateLimited(service)
		} else {
			e.queue.Forget(service)
		}
		e.queue.Done(service)
	}
}

// part deletes the Ingresses that lead to a Service and must not.
func (e *external) part(ctx context.Context, service types.NamespacedName) error {
	if !e.refused(service.Namespace) {
		return nil
	}
	client := e.client.NetworkingV1().Ingresses(service.Namespace)
	list := pager.New(func(ctx context.Context, opts metav1.ListOptions) (runtime.Object, error) {
		return client.List(ctx, opts)
	})
	list.PageSize, list.PageBufferSize = pageSize, 0
	err := list.EachListItem(ctx, metav1.ListOptions{}, func(o runtime.Object) error {
		in := o.(*networkingv1.Ingress)
		if !leadsTo(in, service.Name) {
			return nil
		}
		err := client.Delete(ctx, in.Name, metav1.DeleteOptions{Preconditions: metav1.NewUIDPreconditions(string(in.UID))})
		if apierrors.IsNotFound(err) {
			return nil
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("delete the Ingresses in %s that lead to the external name %s: %w", service.Namespace, service.Name, err)
	}
	return nil
}

// leadsTo says whether an Ingress has a Service among its backends.
func leadsTo(in *networkingv1.Ingress, service string) bool {
	is := func(b *networkingv1.IngressBackend) bool {
		return b != nil && b.Service != nil && b.Service.Name == service
	}
	return is(in.Spec.DefaultBackend) || slices.ContainsFunc(in.Spec.Rules, func(r networkingv1.IngressRule) bool {
		return r.HTTP != nil && slices.ContainsFunc(r.HTTP.Paths, func(p networkingv1.HTTPIngressPath) bool { return is(&p.Backend) })
	})
}
