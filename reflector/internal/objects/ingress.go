package objects

import (
	"cmp"
	"strings"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"

	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/reflector/internal/copier"
	"github.com/spillway-dev/spillway/reflector/internal/core"
	"github.com/spillway-dev/spillway/reflector/translate"
)

func ingressConfig() copier.Config[*networkingv1.Ingress] {
	return copier.Config[*networkingv1.Ingress]{
		Kind:     core.KindIngress,
		Optional: true,
		CopyAll:  true,
		ListWatch: func(c kubernetes.Interface, namespace string, tweak func(*metav1.ListOptions)) cache.ListerWatcher {
			return informer.ListWatch(c, c.NetworkingV1().Ingresses(namespace), tweak)
		},
		Client: func(c kubernetes.Interface, namespace string) copier.ObjectClient[*networkingv1.Ingress] {
			return c.NetworkingV1().Ingresses(namespace)
		},
		Indexers:      cache.Indexers{indexServices: ingressServiceIndex},
		Translate:     translate.Ingress,
		Equal:         translate.IngressEqual,
		NeedsRecreate: translate.IngressReplace,
		SecretNames:   translate.IngressSecrets,
		Summarize:     summarizeIngress,
		TrimCopy:      func(o *networkingv1.Ingress) { translate.TrimMeta(&o.ObjectMeta) },
	}
}

// summarizeIngress keeps the names of the Secrets, so that their copies are not deleted while the Ingress is loaded.
func summarizeIngress(stub, full *networkingv1.Ingress) {
	const maxSecrets = 100
	names := translate.IngressSecrets(full)
	for _, name := range names[:min(len(names), maxSecrets)] {
		if len(name) <= validation.DNS1123SubdomainMaxLength {
			stub.Spec.TLS = append(stub.Spec.TLS, networkingv1.IngressTLS{SecretName: strings.Clone(name)})
		}
	}
}

// indexServices indexes Ingresses by namespace/name of their backend Services.
const indexServices = "services"

func ingressServiceIndex(obj any) ([]string, error) {
	ingress := obj.(*networkingv1.Ingress)
	keys := translate.IngressServices(ingress)
	for i, name := range keys {
		keys[i] = ingress.Namespace + "/" + name
	}
	return keys, nil
}

// isExternalName reports whether a local Service has the type ExternalName.
func (c *Controller) isExternalName(namespace, service string) bool {
	svc, ok := c.services.Local.Get(namespace, service)
	return ok && svc.Spec.Type == corev1.ServiceTypeExternalName
}

// onServiceChange enqueues the Ingresses of a Service whose type changes to or from ExternalName.
func (c *Controller) onServiceChange(before, after *corev1.Service) {
	external := func(s *corev1.Service) bool { return s != nil && s.Spec.Type == corev1.ServiceTypeExternalName }
	if external(before) == external(after) {
		return
	}
	svc := cmp.Or(after, before)
	for _, in := range c.ingresses.Local.Index(indexServices, svc.Namespace+"/"+svc.Name) {
		c.ingresses.OnLocalChange(in, in)
	}
}
