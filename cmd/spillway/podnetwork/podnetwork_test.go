package podnetwork

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
)

// TestFind: a setting is named only where it leads packets past the host, and what may not be read is none.
func TestFind(t *testing.T) {
	const (
		cilium = "/api/v1/namespaces/kube-system/configmaps/cilium-config"
		felix  = "/apis/crd.projectcalico.org/v1/felixconfigurations/default"
		ovn    = "/apis/operator.openshift.io/v1/networks/cluster"
	)
	for name, row := range map[string]struct {
		set, path, answer string
		status            int
		want              string // part of what to do; empty: nothing is in the way
	}{
		"Cilium as it comes":               {"cilium", cilium, `{"data":{"kube-proxy-replacement":"true"}}`, 200, ""},
		"Cilium in eBPF":                   {"cilium", cilium, `{"data":{"kube-proxy-replacement":"true","enable-bpf-masquerade":"true"}}`, 200, "bpf.hostLegacyRouting=true"},
		"Cilium by the host":               {"cilium", cilium, `{"data":{"kube-proxy-replacement":"true","enable-bpf-masquerade":"true","enable-host-legacy-routing":"true"}}`, 200, ""},
		"Cilium, hidden":                   {"cilium", cilium, `{"kind":"Status","reason":"Forbidden","code":403}`, 403, ""},
		"Calico":                           {"calico-node", felix, `{"spec":{}}`, 200, ""},
		"Calico in eBPF":                   {"calico-node", felix, `{"spec":{"bpfEnabled":true}}`, 200, `"bpfEnabled":false`},
		"Calico in eBPF on EKS":            {"aws-node calico-node", felix, `{"spec":{"bpfEnabled":true}}`, 200, `"bpfEnabled":false`},
		"OpenShift":                        {"ovnkube-node", ovn, `{"spec":{"defaultNetwork":{"ovnKubernetesConfig":{}}}}`, 200, `"routingViaHost":true`},
		"OpenShift by the host":            {"ovnkube-node", ovn, `{"spec":{"defaultNetwork":{"ovnKubernetesConfig":{"gatewayConfig":{"routingViaHost":true}}}}}`, 200, ""},
		"OVN-Kubernetes without OpenShift": {"ovnkube-node", ovn, `{"kind":"Status","reason":"NotFound","code":404}`, 404, ""},
		"Flannel":                          {"kube-flannel-ds", "", "", 500, ""},
	} {
		t.Run(name, func(t *testing.T) {
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path != row.path {
					t.Errorf("%s is asked for, want %s", r.URL.Path, row.path)
				}
				w.Header().Set("Content-Type", "application/json")
				w.WriteHeader(row.status)
				_, _ = io.WriteString(w, row.answer) // who does not read it fails the test
			}))
			defer server.Close()
			client, err := kubernetes.NewForConfig(&rest.Config{Host: server.URL})
			if err != nil {
				t.Fatal(err)
			}
			got, err := Find(t.Context(), &cluster.Cluster{Kube: client}, strings.Fields("kube-proxy "+row.set))
			if err != nil {
				t.Fatal(err)
			}
			if row.want == "" && got.What != "" || !strings.Contains(got.Fix, row.want) {
				t.Errorf("%+v, want %q", got, row.want)
			}
		})
	}
}
