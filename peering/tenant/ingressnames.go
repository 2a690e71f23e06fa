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

	"github.com/spillway-dev/spillway/internal/runtime/fairqueue"
	"github.com/spillway-dev/spillway/internal/runtime/informer"
)

// Admission policies keep a tenant's Ingresses from routing to ExternalName Services. They check each object against
// the API server's cache of the others, so an Ingress and a Service that are created at the same time may both be
// admitted. Such an Ingress is deleted afterwards.

// externalNameCheckDelay is how long after the creation of a Service its Ingresses are checked. By then the API server
// has cached the Service and admits no further ones.
const externalNameCheckDelay = 2 * time.Second

// externalNameController watches the ExternalName Services of this cluster, which are few, and deletes tenant Ingresses
// that route to them.
type externalNameController struct {
	client      kubernetes.Interface
	services    *informer.Cache[*corev1.Service]
	queue       workqueue.TypedRateLimitingInterface[types.NamespacedName]
	isForbidden func(namespace string) bool // whether the namespace forbids such Ingresses
}

func newExternalNameController(client kubernetes.Interface, isForbidden func(namespace string) bool) *externalNameController {
	e := &externalNameController{client: client, isForbidden: isForbidden,
		queue: fairqueue.NewNamespaced("external-names", 20*time.Millisecond, 10*time.Second)}
	e.services = informer.New(informer.Options[*corev1.Service]{
		Name: "external names", ListWatch: informer.ListWatch(client, client.CoreV1().Services(metav1.NamespaceAll),
			func(o *metav1.ListOptions) {
				o.FieldSelector = fields.OneTermEqualSelector("spec.type", string(corev1.ServiceTypeExternalName)).String()
			}),
		Trim:     func(s *corev1.Service) { *s = corev1.Service{ObjectMeta: trimmedMeta(&s.ObjectMeta)} },
		PageSize: informer.UserPageSize,
		Changed: func(oldService, service *corev1.Service) {
			if oldService == nil {
				e.queue.AddAfter(types.NamespacedName{Namespace: service.Namespace, Name: service.Name}, externalNameCheckDelay)
			}
		},
	})
	return e
}

func (e *externalNameController) run(ctx context.Context) {
	stop := context.AfterFunc(ctx, e.queue.ShutDown)
	defer stop()

	for {
		service, quit := e.queue.Get()
		if quit {
			return
		}
		if err := e.deleteIngresses(ctx, service); err != nil {
			e.queue.AddRateLimited(service)
		} else {
			e.queue.Forget(service)
		}
		e.queue.Done(service)
	}
}

// deleteIngresses deletes the Ingresses that route to an ExternalName Service, if the namespace forbids that.
func (e *externalNameController) deleteIngresses(ctx context.Context, service types.NamespacedName) error {
	if !e.isForbidden(service.Namespace) {
		return nil
	}

	client := e.client.NetworkingV1().Ingresses(service.Namespace)
	list := pager.New(func(ctx context.Context, opts metav1.ListOptions) (runtime.Object, error) {
		return client.List(ctx, opts)
	})
	list.PageSize = pageSize
	list.PageBufferSize = 0

	err := list.EachListItem(ctx, metav1.ListOptions{}, func(o runtime.Object) error {
		ingress := o.(*networkingv1.Ingress)
		if !hasBackend(ingress, service.Name) {
			return nil
		}
		err := client.Delete(ctx, ingress.Name, metav1.DeleteOptions{Preconditions: metav1.NewUIDPreconditions(string(ingress.UID))})
		if apierrors.IsNotFound(err) {
			return nil
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("delete the Ingresses in %s that route to ExternalName Service %s: %w", service.Namespace, service.Name, err)
	}

	return nil
}

// hasBackend reports whether the Service is a backend of the Ingress.
func hasBackend(ingress *networkingv1.Ingress, service string) bool {
	matches := func(b *networkingv1.IngressBackend) bool {
		return b != nil && b.Service != nil && b.Service.Name == service
	}
	return matches(ingress.Spec.DefaultBackend) || slices.ContainsFunc(ingress.Spec.Rules, func(r networkingv1.IngressRule) bool {
		return r.HTTP != nil && slices.ContainsFunc(r.HTTP.Paths, func(p networkingv1.HTTPIngressPath) bool { return matches(&p.Backend) })
	})
}
