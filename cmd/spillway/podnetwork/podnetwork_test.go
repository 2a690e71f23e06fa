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

// A setting is reported only if it bypasses the host's network stack. Settings that cannot be read are ignored.
func TestFind(t *testing.T) {
	const (
		cilium  = "/api/v1/namespaces/kube-system/configmaps/cilium-config"
		felix   = "/apis/crd.projectcalico.org/v1/felixconfigurations/default"
		felixV3 = "/apis/projectcalico.org/v3/felixconfigurations/default"
		ovn     = "/apis/operator.openshift.io/v1/networks/cluster"
	)

	for name, row := range map[string]struct {
		daemonSets, path, response string
		status                     int
		want                       string // substring of the fix; empty means no obstacle
	}{
		"Cilium defaults": {"cilium", cilium, `{"data":{"kube-proxy-replacement":"true"}}`, 200, ""},
		"Cilium with eBPF": {"cilium", cilium,
			`{"data":{"kube-proxy-replacement":"true","enable-bpf-masquerade":"true"}}`, 200, "bpf.hostLegacyRouting=true"},
		"Cilium with legacy routing": {"cilium", cilium,
			`{"data":{"kube-proxy-replacement":"true","enable-bpf-masquerade":"true","enable-host-legacy-routing":"true"}}`, 200, ""},
		"Cilium, forbidden":       {"cilium", cilium, `{"kind":"Status","reason":"Forbidden","code":403}`, 403, ""},
		"Calico":                  {"calico-node", felix, `{"spec":{}}`, 200, ""},
		"Calico with eBPF":        {"calico-node", felix, `{"spec":{"bpfEnabled":true}}`, 200, `"bpfEnabled":false`},
		"Calico with eBPF on EKS": {"aws-node calico-node", felix, `{"spec":{"bpfEnabled":true}}`, 200, `"bpfEnabled":false`},
		"Calico with CRDs of v3":  {"calico-node", felixV3, `{"spec":{"bpfEnabled":true}}`, 200, `"bpfEnabled":false`},
		"OpenShift": {"ovnkube-node", ovn, `{"spec":{"defaultNetwork":{"ovnKubernetesConfig":{}}}}`,
			200, `"routingViaHost":true`},
		"OpenShift via the host": {"ovnkube-node", ovn,
			`{"spec":{"defaultNetwork":{"ovnKubernetesConfig":{"gatewayConfig":{"routingViaHost":true}}}}}`, 200, ""},
		"OVN-Kubernetes without OpenShift": {"ovnkube-node", ovn, `{"kind":"Status","reason":"NotFound","code":404}`, 404, ""},
		"Flannel":                          {"kube-flannel-ds", "", "", 500, ""},
	} {
		t.Run(name, func(t *testing.T) {
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path == felix && row.path == felixV3 {
					http.NotFound(w, r)
					return
				}
				if r.URL.Path != row.path {
					t.Errorf("got a request for %s, want %s", r.URL.Path, row.path)
				}
				w.Header().Set("Content-Type", "application/json")
				w.WriteHeader(row.status)
				_, _ = io.WriteString(w, row.response) // a failed write fails the assertions below
			}))
			defer server.Close()

			client, err := kubernetes.NewForConfig(&rest.Config{Host: server.URL})
			if err != nil {
				t.Fatal(err)
			}

			got, err := Find(t.Context(), &cluster.Cluster{Kube: client}, strings.Fields("kube-proxy "+row.daemonSets))
			if err != nil {
				t.Fatal(err)
			}
			if (row.want == "" && got.Message != "") || !strings.Contains(got.Fix, row.want) {
				t.Errorf("%+v, want %q", got, row.want)
			}
		})
	}
}
