package uninstall

import (
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/cli-runtime/pkg/resource"

	"github.com/spillway-dev/spillway/cmd/spillway/clustertest"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Spillway's objects are deleted. Users' objects and the CRDs stay.
func TestDeleteExchangedObjects(t *testing.T) {
	const (
		mcsPath  = "/apis/multicluster.x-k8s.io/v1beta1/namespaces/"
		crdPath  = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/"
		kind     = "serviceexports.multicluster.x-k8s.io"
		corefile = "kubernetes cluster.local clusterset.local {\n    multicluster clusterset.local\n}"
	)
	ours := map[string]string{ // by the value of the label
		mcsPath + "shop/serviceexports/api": v1alpha1.ExchangeImplied, mcsPath + "shop/serviceimports/web": v1alpha1.ExchangeImport,
		"/api/v1/namespaces/shop/services/derived-1":                            v1alpha1.ExchangeImport,
		"/apis/discovery.k8s.io/v1/namespaces/shop/endpointslices/derived-1-2":  v1alpha1.ExchangeImport,
		"/apis/discovery.k8s.io/v1/namespaces/store/endpointslices/joined-3":    v1alpha1.ExchangeJoined,
		"/apis/discovery.k8s.io/v1/namespaces/default/endpointslices/derived-4": v1alpha1.ExchangeImport,
	}
	theirs := []string{
		mcsPath + "shop/serviceexports/web", "/api/v1/namespaces/shop/services/web",
		"/apis/discovery.k8s.io/v1/namespaces/shop/endpointslices/web-x",
		mcsPath + "store/serviceimports/of-another-program",
	}
	for name, noMCS := range map[string]bool{"with the CRDs": false, "without the CRDs": true} {
		t.Run(name, func(t *testing.T) {
			p := clustertest.New(t)
			put := func(path string, labels, more map[string]any) {
				parts := strings.Split(path, "/")
				p.Home.Put(path, clustertest.Stored(parts[len(parts)-3], parts[len(parts)-1], labels, more))
			}
			for _, path := range theirs {
				put(path, nil, nil)
			}
			put("/api/v1/namespaces/kube-system/configmaps/coredns", nil, map[string]any{"data": map[string]any{"Corefile": corefile}})
			if !noMCS {
				put(crdPath+kind, map[string]any{"app.kubernetes.io/name": "spillway"}, nil)
				put(crdPath+"gateways.multicluster.x-k8s.io", nil, nil) // of another program
			}
			before := p.Home.Paths()
			for path, value := range ours {
				if !noMCS || !strings.HasPrefix(path, mcsPath) {
					put(path, map[string]any{v1alpha1.LabelExchange: value}, nil)
				}
			}
			created := len(p.Home.Paths()) - len(before)
			p.Home.NoMCS = noMCS

			u := &uninstallRun{home: p.Open(t, "home"), steps: console.NewSteps(console.Terminal{Out: io.Discard, Err: io.Discard}, "")}
			for _, find := range []func() error{func() error { return u.findCRDs(t.Context(), &u.found) },
				func() error { return u.findExchangedObjects(t.Context(), &u.found) }} {
				if err := find(); err != nil {
					t.Fatal(err)
				}
			}
			if len(u.found.Created) != created || !slices.Contains(u.found.Created, "EndpointSlice store/joined-3") {
				t.Errorf("found %q, want %d objects", u.found.Created, created)
			}
			if _, err := u.deleteExchangedObjects(t.Context()); err != nil {
				t.Fatal(err)
			}
			if diff := cmp.Diff(before, p.Home.Paths()); diff != "" || !u.steps.Changed {
				t.Errorf("changed: %t, -before +after:\n%s", u.steps.Changed, diff)
			}
			leftovers := strings.Join(u.leftovers, "\n")
			if mentioned := strings.Contains(leftovers, "delete crd "+kind) && strings.Contains(leftovers, "CoreDNS"); mentioned == noMCS {
				t.Errorf("leftovers: %q", leftovers)
			}
		})
	}
}

func TestDetachCoreDNS(t *testing.T) {
	const (
		plain    = ".:53 {\n  ready\n  kubernetes cluster.local {\n    ttl 30\n  }\n}\n"
		shared   = ".:53 {\n  ready\n  kubernetes cluster.local clusterset.local {\n    multicluster clusterset.local\n    ttl 30\n  }\n}\n"
		separate = plain + "clusterset.local:53 {\n  kubernetes clusterset.local {\n    multicluster clusterset.local\n  }\n}\n"
	)

	tabs := strings.NewReplacer(" cluster", "\tcluster")
	qualified := strings.ReplaceAll(shared, "clusterset.local", "clusterset.local.")
	ready := strings.Replace(separate, "clusterset.local:53 {\n", "clusterset.local:53 {\n  ready\n", 1)
	for name, row := range map[string]struct {
		role, configMap, before, want string
		refused                       bool
	}{
		"the edit of an earlier version": {dnsRoleName, "coredns", shared, plain, false},
		"the same with tabs":             {dnsRoleName, "coredns", tabs.Replace(shared), tabs.Replace(plain), false},
		"a separate server block":        {dnsRoleName, "coredns", separate, separate, false},
		"the zone of another program":    {"spillwayd", "coredns", shared, shared, false},
		"the option in a comment":        {dnsRoleName, "coredns", plain + "# multicluster\n", plain + "# multicluster\n", false},
		"an edit that is not recognized": {dnsRoleName, "coredns", qualified, qualified, true},
		"a separate block with ready":    {dnsRoleName, "coredns", ready, ready, true},
		"the ConfigMap of RKE2":          {dnsRoleName, "rke2-coredns-rke2-coredns", shared, shared, true},
	} {
		t.Run(name, func(t *testing.T) {
			p := clustertest.New(t)
			p.Home.Put("/api/v1/namespaces/kube-system/configmaps/"+row.configMap,
				clustertest.Stored("kube-system", row.configMap, nil, map[string]any{"data": map[string]any{"Corefile": row.before}}))
			u := &uninstallRun{home: p.Open(t, "home"), steps: console.NewSteps(console.Terminal{Out: io.Discard, Err: io.Discard}, "")}
			u.found.chart = []*resource.Info{{Name: row.role}}

			err := u.detachCoreDNS(t.Context())
			if (err != nil) != row.refused || (err != nil && !strings.Contains(err.Error(), "edit configmap "+row.configMap)) {
				t.Errorf("error %v, want a refusal: %t", err, row.refused)
			}

			config, err := u.home.Kube.CoreV1().ConfigMaps("kube-system").Get(t.Context(), row.configMap, metav1.GetOptions{})
			if err != nil {
				t.Fatal(err)
			}
			if diff := cmp.Diff(row.want, config.Data["Corefile"]); diff != "" {
				t.Errorf("Corefile (-want +got):\n%s", diff)
			}
		})
	}
}
