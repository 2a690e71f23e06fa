package uninstall

import (
	"strings"
	"testing"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
)

func TestCheckSafe(t *testing.T) {
	home := &cluster.Cluster{Role: "cluster", Context: "home"}
	for name, row := range map[string]struct {
		found   inventory
		options uninstallOptions
		want    []string
	}{
		"no workloads": {inventory{Release: "0.2.0"}, uninstallOptions{pods: podsRefuse}, nil},
		"offloaded pods": {inventory{Offloaded: []string{"shop/web-0"}}, uninstallOptions{pods: podsRefuse},
			[]string{"1 pod of", "runs in peers", "- shop/web-0", "--pods home"}},
		"offloaded pods with --pods home": {inventory{Offloaded: []string{"shop/web-0"}}, uninstallOptions{pods: podsHome}, nil},
		"a pod would run twice": {inventory{RunTwice: []string{"shop/db-0"}, Stranded: []string{"shop/web-0"}}, uninstallOptions{pods: podsHome},
			[]string{"would run twice", "- shop/db-0", "stay Pending: shop/web-0", "PodDisruptionBudgets"}},
		"a pod would run twice, with --force": {inventory{RunTwice: []string{"shop/db-0"}}, uninstallOptions{pods: podsHome, force: true}, nil},
		"tenants have pods": {inventory{TenantObjects: []string{"x/a (of id)"}},
			uninstallOptions{pods: podsHome}, []string{"x/a (of id)", "--evict-tenants"}},
		"tenant pods with --evict-tenants": {inventory{TenantObjects: []string{"x/a (of id)"}},
			uninstallOptions{pods: podsRefuse, evictTenants: true}, nil},
		"PVCs always block": {inventory{PVCs: []string{"db/data"}},
			uninstallOptions{pods: podsHome, evictTenants: true}, []string{"db/data", "Copy the data"}},
	} {
		t.Run(name, func(t *testing.T) {
			err := checkSafe(row.found, row.options, home)
			if (len(row.want) == 0 && err != nil) || (len(row.want) > 0 && err == nil) {
				t.Fatalf("error %v", err)
			}
			for _, want := range row.want {
				if !strings.Contains(err.Error(), want) {
					t.Errorf("%q does not contain %q", err, want)
				}
			}
		})
	}
}
