package reflector

import (
	"cmp"
	"strings"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"

	"github.com/spillway-dev/spillway/internal/informer"
	"github.com/spillway-dev/spillway/internal/residency"
	"github.com/spillway-dev/spillway/reflector/translate"
)

func ingressConfig() kindConfig[*networkingv1.Ingress] {
	return kindConfig[*networkingv1.Ingress]{
		kind:     kindIngress,
		optional: true,
		copyAll:  true,
		listWatch: func(c kubernetes.Interface, namespace string, tweak func(*metav1.ListOptions)) cache.ListerWatcher {
			return informer.ListWatch(c, c.NetworkingV1().Ingresses(namespace), tweak)
		},
		client: func(c kubernetes.Interface, namespace string) objectClient[*networkingv1.Ingress] {
			return c.NetworkingV1().Ingresses(namespace)
		},
		indexers:      cache.Indexers{indexServices: ingressServiceIndex},
		translate:     translate.Ingress,
		equal:         translate.IngressEqual,
		needsRecreate: translate.IngressReplace,
		secretNames:   translate.IngressSecrets,
		summarize:     summarizeIngress,
		trimCopy:      func(o *networkingv1.Ingress) { translate.TrimMeta(&o.ObjectMeta) },
	}
}

// ingressClass returns the class with which the peer serves home's Ingresses, or "" if it serves none.
func (p *Pair) ingressClass() string {
	return p.state.Load().IngressClass
}

// isIngressSecret reports whether an Ingress that the peer would serve references a Secret.
func (p *Pair) isIngressSecret(namespace, secret string) bool {
	return p.ingressClass() != "" && p.home.copiers[kindIngress].ReferencesSecret(namespace, secret) && !p.grant(namespace).None[string(residency.Ingress)]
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
func (h *Home) isExternalName(namespace, service string) bool {
	svc, ok := h.copiers[kindService].(*typedCopier[*corev1.Service]).local.Get(namespace, service)
	return ok && svc.Spec.Type == corev1.ServiceTypeExternalName
}

// onServiceChange enqueues the Ingresses of a Service whose type changes to or from ExternalName.
func (h *Home) onServiceChange(before, now *corev1.Service) {
	external := func(s *corev1.Service) bool { return s != nil && s.Spec.Type == corev1.ServiceTypeExternalName }
	if external(before) == external(now) {
		return
	}
	svc := cmp.Or(now, before)
	ingresses := h.copiers[kindIngress].(*typedCopier[*networkingv1.Ingress])
	for _, in := range ingresses.local.Index(indexServices, svc.Namespace+"/"+svc.Name) {
		ingresses.onLocalChange(in, in)
	}
}
