package netcontroller

import (
	"testing"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestOpenPorts(t *testing.T) {
	const (
		service = v1alpha1.OpenPortsService
		all     = v1alpha1.OpenPortsAll
	)
	borrow := func(open v1alpha1.OpenPorts) *v1alpha1.Borrow { return &v1alpha1.Borrow{OpenPorts: open} }
	tunnel := func(open v1alpha1.OpenPorts) *v1alpha1.TunnelStatus { return &v1alpha1.TunnelStatus{OpenPorts: open} }
	for name, row := range map[string]struct {
		borrow *v1alpha1.Borrow
		before *v1alpha1.TunnelStatus
		want   v1alpha1.OpenPorts
	}{
		"a new Peering":                      {borrow(""), nil, service},
		"upgraded Peering":                   {borrow(""), tunnel(""), all},
		"upgraded Peering keeps All":         {borrow(""), tunnel(all), all},
		"new Peering keeps Service":          {borrow(""), tunnel(service), service},
		"spec sets Service":                  {borrow(service), tunnel(all), service},
		"spec sets All":                      {borrow(all), nil, all},
		"upgraded provider":                  {nil, tunnel(""), service},
		"upgraded provider starts borrowing": {borrow(""), tunnel(service), service},
	} {
		t.Run(name, func(t *testing.T) {
			if got := openPorts(row.borrow, row.before); got != row.want {
				t.Errorf("%s: %s, want %s", name, got, row.want)
			}
		})
	}
}

func TestIsNetworkPending(t *testing.T) {
	pending := map[string]string{v1alpha1.AnnotationNetworkPending: "true"}
	for name, row := range map[string]struct {
		annotations map[string]string
		remote      *v1alpha1.ClusterNetwork
		want        bool
	}{
		"applied from a file":            {nil, nil, false},
		"spillway peer has yet to write": {pending, nil, true},
		"spillway peer has written":      {pending, &v1alpha1.ClusterNetwork{}, false},
	} {
		t.Run(name, func(t *testing.T) {
			p := &v1alpha1.Peering{Spec: v1alpha1.PeeringSpec{Tunnel: &v1alpha1.Tunnel{Remote: row.remote}}}
			p.Annotations = row.annotations
			if got := isNetworkPending(p); got != row.want {
				t.Errorf("%s: %t, want %t", name, got, row.want)
			}
		})
	}
}

func TestOpenPods_OnlyForNewPeerings(t *testing.T) {
	upgraded := &v1alpha1.TunnelStatus{}
	borrow := &v1alpha1.Borrow{}
	created := openPods(borrow, nil)
	if created != v1alpha1.OpenPodsNamespace || openPods(borrow, &v1alpha1.TunnelStatus{OpenPods: created}) != created || openPods(borrow, upgraded) != "" {
		t.Errorf("a new Peering gets %q, and an upgraded one %q", created, openPods(borrow, upgraded))
	}
	if got := openPods(&v1alpha1.Borrow{OpenPods: created}, upgraded); got != created {
		t.Errorf("an upgraded Peering that asks for %s gets %q", created, got)
	}
}
