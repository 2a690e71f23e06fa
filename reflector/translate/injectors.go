package translate

import (
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
)

// A twin already has the sidecars that were injected at home, so the provider's injection webhooks must skip it. The
// labels that request an injection cannot simply be dropped, because selectors may use them. The webhooks act only on
// new pods, so a twin is created without these labels, and Drift adds them afterwards.

// Keys that turn injectors on or off.
const (
	istioInject   = "sidecar.istio.io/inject"
	kumaInject    = "kuma.io/sidecar-injection"
	linkerdInject = "linkerd.io/inject"
	consulInject  = "consul.hashicorp.com/connect-inject"
)

func isInjectionLabel(key string) bool {
	return key == istioInject || key == "istio.io/rev" || key == kumaInject || key == "admission.datadoghq.com/enabled"
}

// isInjectionAnnotation reports whether an annotation asks for an injection. These are not reflected.
func isInjectionAnnotation(key string) bool {
	switch key {
	case istioInject, kumaInject, linkerdInject, consulInject, "vault.hashicorp.com/agent-inject", "dapr.io/enabled", "sidecar.opentelemetry.io/inject":
		return true
	}
	return strings.HasPrefix(key, "instrumentation.opentelemetry.io/inject-")
}

// isOptOutLabel reports whether a label is one that skipInjectors adds to turn an injector off.
func isOptOutLabel(key, value string) bool {
	return (key == istioInject && value == "false") || (key == kumaInject && value == "disabled")
}

// skipInjectors keeps the known injectors from a new twin, including those that inject into all pods of a namespace.
func skipInjectors(twin *corev1.Pod) {
	maps.DeleteFunc(twin.Labels, func(key, value string) bool { return isInjectionLabel(key) && value != "false" })
	// Istio's opt-out label also makes its CNI plugin skip the pod. A twin with the init container istio-validation
	// must not get the label, because that container fails unless the plugin has redirected the traffic.
	if !slices.ContainsFunc(twin.Spec.InitContainers, func(c corev1.Container) bool { return c.Name == "istio-validation" }) {
		twin.Labels[istioInject] = "false"
	}
	twin.Labels[kumaInject] = "disabled"
	twin.Annotations[linkerdInject] = "disabled"
	twin.Annotations[consulInject] = "false"
}
