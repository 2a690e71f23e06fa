package client

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"reflect"
	"strings"
	"testing"

	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// TestNetworkPatch_ClearsOmittedFields checks that the patch removes every field that the peer no longer advertises.
func TestNetworkPatch_ClearsOmittedFields(t *testing.T) {
	data, err := NetworkPatch(&v1alpha1.Peering{}, &v1alpha1.ClusterNetwork{}, nil)
	if err != nil {
		t.Fatal(err)
	}

	var patch struct {
		Spec struct {
			Tunnel struct{ Remote map[string]any }
		}
	}

	if err := json.Unmarshal(data, &patch); err != nil {
		t.Fatal(err)
	}

	for f := range reflect.TypeFor[v1alpha1.ClusterNetwork]().Fields() {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		if value, found := patch.Spec.Tunnel.Remote[name]; !found || value != nil {
			t.Errorf("field %s is not cleared: %s", name, data)
		}
	}
}

// TestClusterID checks that the ClusterProperty is read in the preferred version, and that only OwnID falls back when
// it is forbidden.
func TestClusterID(t *testing.T) {
	const (
		group    = `{"kind":"APIGroup","name":"about.k8s.io","preferredVersion":{"groupVersion":"about.k8s.io/v1"}}`
		property = "/apis/about.k8s.io/v1/clusterproperties/cluster.clusterset.k8s.io"
	)
	for name, row := range map[string]struct {
		served map[string]string // response body by path; an empty body means 403
		want   string            // result of ClusterID; empty means an error
		own    string            // result of OwnID
	}{
		"not served":       {map[string]string{}, "uid", "uid"},
		"not set":          {map[string]string{"/apis/about.k8s.io": group}, "uid", "uid"},
		"set":              {map[string]string{"/apis/about.k8s.io": group, property: `{"spec":{"value":"berlin-1"}}`}, "berlin-1", "berlin-1"},
		"forbidden":        {map[string]string{"/apis/about.k8s.io": group, property: ""}, "", "uid"},
		"invalid response": {map[string]string{"/apis/about.k8s.io": "<html>"}, "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				body, found := row.served[r.URL.Path]
				if r.URL.Path == "/api/v1/namespaces/kube-system" {
					body = `{"kind":"Namespace","apiVersion":"v1","metadata":{"name":"kube-system","uid":"uid"}}`
					found = true
				}

				w.Header().Set("Content-Type", "application/json")
				switch {
				case !found:
					w.WriteHeader(http.StatusNotFound)
				case body == "":
					w.WriteHeader(http.StatusForbidden)
				}
				_, _ = w.Write([]byte(body))
			}))
			defer server.Close()

			kube, err := kubernetes.NewForConfig(&rest.Config{Host: server.URL})
			if err != nil {
				t.Fatal(err)
			}
			if id, err := ClusterID(t.Context(), kube); id != row.want || (err == nil) != (row.want != "") {
				t.Errorf("ClusterID() = %q, %v; want %q", id, err, row.want)
			}
			if id, err := OwnID(t.Context(), kube); id != row.own || (err == nil) != (row.own != "") {
				t.Errorf("OwnID() = %q, %v; want %q", id, err, row.own)
			}
		})
	}
}
