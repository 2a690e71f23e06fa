package explain

import (
	"strings"
	"testing"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/internal/rules/residency"
	"github.com/spillway-dev/spillway/internal/testing/golden"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// explainWithResidency returns the verdict and advice for a pod whose namespace has the peer selector and whose Secret
// of the given name must stay at home. Both are optional.
func explainWithResidency(selector, secret string, change func(*podFacts)) string {
	f := offloadedPodFacts()
	f.setPolicy(v1alpha1.OffloadPolicySpec{When: v1alpha1.OffloadAlways})
	if selector != "" {
		f.namespace.Annotations = map[string]string{residency.Annotation: selector}
	}
	change(&f)
	f.policies = f.policies.Restrict(f.namespace, cluster.Pointers(f.providers),
		func(_ residency.Kind, name string) bool { return name == secret })
	v := diagnosePod(f)
	return strings.Join(append([]string{v.text}, v.advice...), "\n") + "\n"
}

func TestDiagnosePod_Residency(t *testing.T) {
	running := func(*podFacts) {}
	refused := func(f *podFacts) { f.setNotStarted(reasonNotAllowed, "offloading is not allowed") }
	golden.Compare(t, "residency", map[string]string{
		"pending, excluded": explainWithResidency("region=eu", "", (*podFacts).unbind),
		"pending, kept":     explainWithResidency("", "tls", (*podFacts).unbind),
		"pending, Peerings may not be listed": explainWithResidency("region=eu", "", func(f *podFacts) {
			f.unbind()
			f.providers = nil
			f.peeringsListed = false
			f.pod.Annotations = map[string]string{v1alpha1.AnnotationExcludedPeers: "cloud"}
		}),
		"refused, excluded": explainWithResidency("region=eu", "", refused),
		"refused, kept":     explainWithResidency("", "tls", refused),
		"at home, excluded": explainWithResidency("region=eu", "", (*podFacts).bindToRealNode),
		"at home, kept":     explainWithResidency("", "tls", (*podFacts).bindToRealNode),
		"at home, Secrets may not be listed": explainWithResidency("", "", func(f *podFacts) {
			f.bindToRealNode()
			f.pod.Labels = map[string]string{v1alpha1.LabelKeptAtHome: "true"}
			f.pod.Annotations = map[string]string{v1alpha1.AnnotationPlacement: residency.DisabledMessage(residency.Secret, "tls")}
		}),
		"running, excluded":         explainWithResidency("region=eu", "", running),
		"running, disabled Secret":  explainWithResidency("", "tls", running),
		"running, invalid selector": explainWithResidency("region=", "", running),
	})
}

func TestDeliveries_ExcludedPeer(t *testing.T) {
	f := exportedServiceFacts()
	f.namespaceObject = offloadedPodFacts().namespace
	f.namespaceObject.Annotations = map[string]string{residency.Annotation: "region=eu"}
	if s := f.deliveries()[0]; s.Has || s.expected || !strings.Contains(s.Message, "may not use peer cloud") {
		t.Errorf("delivery = %+v, want peer cloud to be excluded", s)
	}
}
