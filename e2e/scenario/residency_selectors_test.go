//go:build linux

package scenario

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/internal/rules/residency"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// selectorGenerator generates selectors and labels from a small vocabulary, so that they often match. The vocabulary
// includes the operator keywords.
type selectorGenerator struct{ *rand.Rand }

func selectorKeys() []string { return []string{"region", "example.com/tier", "in", "notin", "A_b.c-1"} }

func (g selectorGenerator) pick(from ...string) string { return from[g.IntN(len(from))] }
func (g selectorGenerator) space() string              { return g.pick("", "", " ", "  ") }
func (g selectorGenerator) value() string              { return g.pick("eu", "eu-1", "in", "notin", "region") }

func (g selectorGenerator) requirement() string {
	key := g.pick(selectorKeys()...)
	switch g.IntN(5) {
	case 0:
		return g.pick("", "!") + g.space() + key
	case 1, 2:
		return key + g.space() + g.pick("=", "==", "!=") + g.space() + g.value()
	}

	values := make([]string, 1+g.IntN(3))
	for i := range values {
		values[i] = g.space() + g.value() + g.space()
	}
	return key + g.pick(" in", " notin") + g.space() + "(" + strings.Join(values, ",") + ")"
}

// selector returns one to three requirements. One selector in three has a typo, which may leave it valid.
func (g selectorGenerator) selector() string {
	requirements := make([]string, 1+g.IntN(3))
	for i := range requirements {
		requirements[i] = g.space() + g.requirement() + g.space()
	}
	text := strings.Join(requirements, ",")
	if g.IntN(3) > 0 {
		return text
	}
	at := g.IntN(len(text))
	return text[:at] + g.pick("", " ", ",", "!", "=", "(", ")", "/", "-", "<", "\n", "é") + text[at+g.IntN(2):]
}

// generatedNamespaces returns namespaces with selectors at each limit, followed by random ones.
func generatedNamespaces() []*corev1.Namespace {
	a := func(n int) string { return strings.Repeat("a", n) }
	longest := strings.Repeat("!a,", residency.MaxSelectorBytes/3-1) + "!abc"
	selectors := []string{
		"", " ", "region=eu\n", "region in ()", "region in (eu,)", "region,", longest, longest + " ", strings.Repeat("é", 100_000),
		"!" + a(63), "!" + a(64), "region!=" + a(63), "region!=" + a(64), "!" + a(253) + "/b", "!" + a(254) + "/b",
		"region," + a(127) + "." + a(126) + "/b",
		"region notin (" + strings.Repeat("a,", 500) + "eu)",
	}

	g := selectorGenerator{rand.New(rand.NewPCG(1, 1))}
	for range framework.ShortOrLong(200, 1000) {
		selectors = append(selectors, g.selector())
	}

	namespaces := make([]*corev1.Namespace, len(selectors))
	for i, selector := range selectors {
		namespaces[i] = namespaceWithRule(fmt.Sprint("generated-", i), selector)
	}
	return namespaces
}

func generatedPeerings() []*v1alpha1.Peering {
	g := selectorGenerator{rand.New(rand.NewPCG(2, 2))}
	peerings := make([]*v1alpha1.Peering, 6)
	for i := range peerings {
		labels := map[string]string{}
		for _, key := range selectorKeys() {
			if g.IntN(len(peerings)-1) < i { // the first Peering has no labels, and the last one has all
				labels[key] = g.pick(g.value(), g.value(), g.value(), "")
			}
		}
		peerings[i] = borrowingPeering(fmt.Sprint("generated-", i), "", labels)
	}

	return peerings
}

// testGenerated compares the answers of the API server with residency.Parse and residency.Check.
func (c admissionCluster) testGenerated(t *testing.T, namespaces []*corev1.Namespace) {
	messages := map[residency.Verdict]string{residency.Allowed: "", residency.Excluded: deniedExcluded, residency.Invalid: deniedInvalid}
	seen := map[residency.Verdict]int{}
	for _, ns := range namespaces {
		selector := ns.Annotations[residency.Annotation]
		want := ""
		if _, err := residency.Parse(selector); err != nil {
			want = deniedSelector
		}

		_, err := c.Kube.CoreV1().Namespaces().Create(t.Context(), namespaceWithRule("new", selector), dryRunCreate())
		if err := deniedWith(err, want); err != nil {
			t.Errorf("namespace with selector %.200q: %v", selector, err)
		}

		for _, p := range generatedPeerings() {
			verdict := residency.Check(ns, p).Verdict
			seen[verdict]++
			if err := deniedWith(c.bind(t.Context(), "pods/binding", ns.Name, v1alpha1.VirtualNodeOf(p.Name, p.Spec.Borrow)),
				messages[verdict]); err != nil {
				t.Errorf("selector %.200q and labels %v: %v", selector, p.Labels, err)
			}
		}
	}

	t.Logf("allowed: %d, excluded: %d, invalid: %d", seen[residency.Allowed], seen[residency.Excluded], seen[residency.Invalid])
	if min(seen[residency.Allowed], seen[residency.Excluded], seen[residency.Invalid]) < 100 {
		t.Error("want at least 100 comparisons for each verdict")
	}
}
