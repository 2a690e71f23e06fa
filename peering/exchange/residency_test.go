package exchange

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/rules/residency"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func (f *fixture) setRule(selector string) {
	f.Helper()
	f.must(f.core.CoreV1().Namespaces().Update(f.Context(), &corev1.Namespace{
		ObjectMeta: metav1.ObjectMeta{Name: "shop", UID: "shop", Annotations: map[string]string{residency.Annotation: selector}},
	}, metav1.UpdateOptions{}))
}

func (f *fixture) peerIn(region string) Peer {
	return f.peer(func(p *Peer) { p.Labels = map[string]string{"region": region} })
}

// TestResidency_Excluded: an export follows the namespace's rule and the Peering's labels. Imports do not.
func TestResidency_Excluded(t *testing.T) {
	f := newFixture(t)
	f.setRule("region=eu")
	f.write(v1alpha1.ExchangeConsumer, exportOf("db", 1, 1))
	f.export("web")
	f.addSlice("web", 0, 1)
	e, stop := f.start()
	defer stop()
	withheld := func(when string) {
		t.Helper()
		f.expect(when, "False DataResidency: withheld from west: namespace shop may not use peer west", f.exportReady("web"))
		f.expect(when, "", f.sentToPeer("web"))
		f.expect(when, "<1 slices, 1 addresses> open to []", f.imported("web", "id-own"))
		f.expect(when, "<1 slices", f.imported("db", "id-west"))
	}
	exported := func(when string) {
		t.Helper()
		f.expect(when, "True Exported: exported to west", f.exportReady("web"))
		f.expect(when, "<1 endpoints>", f.sentToPeer("web"))
		f.expect(when, "open to [west]", f.imported("web", "id-own"))
	}
	e.Set(f.peerIn("us"))
	withheld("at first")
	e.Set(f.peerIn("eu"))
	exported("with matching labels")
	f.setRule("region=ch")
	withheld("with a tighter rule")
	f.setRule("region in (ch,eu)")
	exported("with a wider rule")
	e.Set(f.peerIn("us"))
	withheld("with other labels")

	e.Set(Peer{Name: "north", ClusterID: "id-north", Namespaces: []string{"*"}, Labels: map[string]string{"region": "eu"},
		Why: "no exchange namespace"})
	f.expect("with two peers", "not known yet to north: no exchange namespace; west: namespace shop may not use peer west",
		f.exportReady("web"))
	f.expect("with two peers", "open to [north]", f.imported("web", "id-own"))
}

// With an invalid selector, the peer's existing exports stay current, even after a restart, and it gets no new ones.
func TestResidency_Invalid(t *testing.T) {
	f := newFixture(t)
	f.export("web")
	f.addSlice("web", 0, 1)
	f.export("idle")
	e, stop := f.start()
	e.Set(f.peer(nil))
	f.expect("at first", "open to [west]", f.imported("web", "id-own"))
	f.expect("at first", "<1 endpoints>", f.sentToPeer("web"))
	f.expect("at first", "<0 endpoints>", f.sentToPeer("idle"))
	f.expect("at first", "True Exported", f.exportReady("idle")) // the status of its import is written before
	stop()

	f.setRule("region in (")
	f.addSlice("web", 1, 1)
	f.addSlice("idle", 2, 1)
	f.export("new")
	f.addSlice("new", 3, 1)
	f.write(v1alpha1.ExchangeProvider, exportOf("new", 1, 1)) // forged by the peer
	f.export("new-idle")
	e, stop = f.start()
	defer stop()
	e.Set(f.peer(nil))
	f.expect("the new export", "False DataResidency: withheld from west: annotation "+residency.Annotation+
		" of namespace shop is invalid", f.exportReady("new"))
	f.expect("the new export", "", f.sentToPeer("new"))
	f.expect("the new export", "<1 slices, 1 addresses> open to []", f.imported("new", "id-own"))
	f.expect("the new export without endpoints", "open to []", f.imported("new-idle", "id-own"))
	f.expect("the new export without endpoints", "False DataResidency", f.exportReady("new-idle"))
	f.write(v1alpha1.ExchangeProvider, exportOf("new-idle", 1, 1)) // forged after the import exists
	f.expect("the forged message", "", f.sentToPeer("new-idle"))
	f.addSlice("new-idle", 4, 1)
	f.expect("the new export that got endpoints", "<1 slices, 1 addresses> open to []", f.imported("new-idle", "id-own"))
	f.expect("the old export", "<2 endpoints>", f.sentToPeer("web"))
	f.expect("the old export", "<2 slices, 2 addresses> open to [west]", f.imported("web", "id-own"))
	f.expect("the export that had no endpoints", "<1 endpoints>", f.sentToPeer("idle"))
	f.expect("the export that had no endpoints", "<1 slices, 1 addresses> open to [west]", f.imported("idle", "id-own"))
}
