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

func ingresses() objectKind[*networkingv1.Ingress] {
	return objectKind[*networkingv1.Ingress]{
		kind:     kindIngress,
		spare:    true,
		byItself: true,
		watch: func(c kubernetes.Interface, namespace string, tweak func(*metav1.ListOptions)) cache.ListerWatcher {
			return informer.ListWatch(c, c.NetworkingV1().Ingresses(namespace), tweak)
		},
		client: func(c kubernetes.Interface, namespace string) objectClient[*networkingv1.Ingress] {
			return c.NetworkingV1().Ingresses(namespace)
		},
		index:     cache.Indexers{indexServices: leadsTo},
		twin:      translate.Ingress,
		equal:     translate.IngressEqual,
		replace:   translate.IngressReplace,
		secrets:   translate.IngressSecrets,
		summarize: summarizeIngress,
		trim:      func(o *networkingv1.Ingress) { translate.TrimMeta(&o.ObjectMeta) },
	}
}

// ingressClass is by which class the peer serves Ingresses of here; empty: by none.
func (p *Pair) ingressClass() string {
	return p.state.Load().IngressClass
}

// namedByIngress says whether an Ingress that the peer would serve has its certificate in a Secret.
func (p *Pair) namedByIngress(namespace, secret string) bool {
	return p.ingressClass() != "" && p.home.loops[kindIngress].naming(namespace, secret) && !p.grant(namespace).None[string(residency.Ingress)]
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

// indexServices files Ingresses under namespace/name of the Services that they lead to.
const indexServices = "services"

func leadsTo(obj any) ([]string, error) {
	ingress := obj.(*networkingv1.Ingress)
	keys := translate.IngressServices(ingress)
	for i, name := range keys {
		keys[i] = ingress.Namespace + "/" + name
	}
	return keys, nil
}

// onlyName says whether a Service of home is another name for something.
func (h *Home) onlyName(namespace, service string) bool {
	svc, ok := h.loops[kindService].(*typedLoop[*corev1.Service]).here.Get(namespace, service)
	return ok && svc.Spec.Type == corev1.ServiceTypeExternalName
}

// serviceChanged looks again at the Ingresses to a Service that becomes another name for something, or is one no more.
func (h *Home) serviceChanged(before, now *corev1.Service) {
	named := func(s *corev1.Service) bool { return s != nil && s.Spec.Type == corev1.ServiceTypeExternalName }
	if named(before) == named(now) {
		return
	}
	svc := cmp.Or(now, before)
	ingresses := h.loops[kindIngress].(*typedLoop[*networkingv1.Ingress])
	for _, in := range ingresses.here.Index(indexServices, svc.Namespace+"/"+svc.Name) {
		ingresses.changed(in, in)
	}
}
