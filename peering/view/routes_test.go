package view

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/runtime/informer/informertest"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestAddRoutes(t *testing.T) {
	now := time.Date(2026, 1, 10, 12, 0, 0, 0, time.UTC)
	known := func(entries map[string]time.Duration) v1alpha1.NodeRoutes {
		out := v1alpha1.NodeRoutes{}
		for r, age := range entries {
			out[r] = v1alpha1.NodeRoute{Node: "other", Seen: metav1.NewTime(now.Add(-age))}
		}
		return out
	}

	full := map[string]time.Duration{}
	for i := range maxRoutes {
		full[fmt.Sprintf("10.%d.%d.0/24", i/256, i%256)] = time.Hour
	}

	for name, row := range map[string]struct {
		known   map[string]time.Duration // age of each CIDR's entry
		local   string
		want    []string
		changed bool
	}{
		"no routes": {nil, "", nil, false},
		"a new route": {map[string]time.Duration{"10.0.0.0/8": 0}, "172.17.0.0/16",
			[]string{"10.0.0.0/8", "172.17.0.0/16"}, true},
		"recorded by another node": {map[string]time.Duration{"172.17.0.0/16": time.Hour}, "172.17.0.0/16",
			[]string{"172.17.0.0/16"}, false},
		"due for renewal": {map[string]time.Duration{"172.17.0.0/16": routeRenewInterval}, "172.17.0.0/16",
			[]string{"172.17.0.0/16"}, true},
		"expired":         {map[string]time.Duration{"172.17.0.0/16": routeTTL}, "", nil, true},
		"not expired yet": {map[string]time.Duration{"172.17.0.0/16": routeRenewInterval}, "", []string{"172.17.0.0/16"}, false},
		"at the limit":    {full, "172.17.0.0/16", slices.Sorted(maps.Keys(full)), false},
	} {
		t.Run(name, func(t *testing.T) {
			var local []netip.Prefix
			if row.local != "" {
				local = append(local, netip.MustParsePrefix(row.local))
			}
			got, changed := addRoutes(known(row.known), local, "self", now)
			if diff := cmp.Diff(row.want, slices.Sorted(maps.Keys(got))); diff != "" || changed != row.changed {
				t.Errorf("changed %t, want %t (-want +got):\n%s", changed, row.changed, diff)
			}
		})
	}
}

// TestPublishRoutes checks that nodes with the same routes cause only one write in total.
func TestPublishRoutes(t *testing.T) {
	client := informertest.NewClientset()
	corporate := []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}
	for _, node := range []string{"a", "b", "c"} {
		v := &View{cfg: Config{Client: client, Node: node}}
		for range 2 {
			if err := v.PublishRoutes(t.Context(), corporate); err != nil {
				t.Fatal(err)
			}
		}
	}

	other := &View{cfg: Config{Client: client, Node: "d"}}
	if err := other.PublishRoutes(t.Context(), []netip.Prefix{netip.MustParsePrefix("172.17.0.0/16")}); err != nil {
		t.Fatal(err)
	}

	writes := 0
	for _, a := range client.Actions() {
		if a.GetVerb() != "get" {
			writes++
		}
	}

	lease, err := client.CoordinationV1().Leases(v1alpha1.SystemNamespace).Get(t.Context(), v1alpha1.RoutesLease, metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}

	routes := v1alpha1.ParseNodeRoutes(lease.Annotations)
	if writes != 2 || fmt.Sprint(routes.CIDRs()) != "[10.0.0.0/8 172.17.0.0/16]" || routes["10.0.0.0/8"].Node != "a" {
		t.Errorf("%d writes, want 2; routes: %v", writes, routes)
	}
}
