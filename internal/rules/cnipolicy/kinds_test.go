package cnipolicy

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/discovery"
	"k8s.io/client-go/rest"
)

// apis serves discovery for resources by GROUP/VERSION. A version without resources is unavailable.
type apis map[string][]string

func (a apis) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == "/apis" {
		var list metav1.APIGroupList
		for _, key := range slices.Sorted(maps.Keys(a)) {
			group, version, _ := strings.Cut(key, "/")
			list.Groups = append(list.Groups, metav1.APIGroup{Name: group, Versions: []metav1.GroupVersionForDiscovery{{Version: version}}})
		}
		_ = json.NewEncoder(w).Encode(list)
		return
	}

	var list metav1.APIResourceList
	for _, name := range a[strings.TrimPrefix(r.URL.Path, "/apis/")] {
		list.APIResources = append(list.APIResources, metav1.APIResource{Name: name})
	}
	if len(list.APIResources) == 0 {
		http.Error(w, "unavailable", http.StatusServiceUnavailable)
		return
	}
	_ = json.NewEncoder(w).Encode(list)
}

func TestDiscover(t *testing.T) {
	policies := []string{"networkpolicies", "stagednetworkpolicies"}
	for name, row := range map[string]struct {
		served apis
		want   string
		fails  bool
	}{
		"other groups are not read":   {apis{"metrics.k8s.io/v1": nil}, "[]", false},
		"Calico with its API server":  {apis{calicoGroup + "/v1": policies, calicoV3Group + "/v3": policies}, "[networkpolicies.crd.projectcalico.org]", false},
		"Calico's API server is down": {apis{calicoV3Group + "/v3": nil}, "[]", false},
		"Calico with CRDs for v3":     {apis{calicoV3Group + "/v3": {"networkpolicies", "ipamblocks"}}, "[networkpolicies.projectcalico.org]", false},
		"a group of CRDs fails":       {apis{antreaGroup + "/v1beta1": nil}, "[]", true},
	} {
		t.Run(name, func(t *testing.T) {
			server := httptest.NewServer(row.served)
			defer server.Close()

			kinds, err := Discover(t.Context(), discovery.NewDiscoveryClientForConfigOrDie(&rest.Config{Host: server.URL}).RESTClient())
			if fmt.Sprint(kinds) != row.want || (err != nil) != row.fails {
				t.Errorf("got %v and %v, want %s", kinds, err, row.want)
			}
		})
	}
}
