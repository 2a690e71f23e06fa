package clustertest

import (
	"encoding/pem"
	"maps"
	"path/filepath"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/clientcmd"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Stored returns an unstructured object with the given metadata and additional top-level fields.
func Stored(namespace, name string, labels, fields map[string]any) map[string]any {
	o := map[string]any{"metadata": map[string]any{"namespace": namespace, "name": name, "uid": "uid-" + name, "labels": labels}}
	maps.Copy(o, fields)
	return o
}

// Clusters holds two fake clusters, home and cloud, and a kubeconfig for both.
type Clusters struct {
	Home, Cloud *Server
	Kubeconfig  string
}

// New starts both clusters. They stop when the test ends.
func New(t *testing.T) *Clusters {
	p := &Clusters{Home: NewServer(t, "id-home"), Cloud: NewServer(t, "id-cloud"), Kubeconfig: filepath.Join(t.TempDir(), "config")}
	config := clientcmdapi.NewConfig()
	for name, s := range map[string]*Server{"home": p.Home, "cloud": p.Cloud, "Cloud_2": p.Cloud} {
		config.Clusters[name] = &clientcmdapi.Cluster{Server: s.URL,
			CertificateAuthorityData: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw})}
		config.AuthInfos[name] = &clientcmdapi.AuthInfo{Token: Token}
		config.Contexts[name] = &clientcmdapi.Context{Cluster: name, AuthInfo: name}
	}

	config.AuthInfos["expired"] = &clientcmdapi.AuthInfo{Token: "old"}
	config.Contexts["expired"] = &clientcmdapi.Context{Cluster: "cloud", AuthInfo: "expired"}
	config.Clusters["dead"] = &clientcmdapi.Cluster{Server: "https://127.0.0.1:1"}
	config.Contexts["dead"] = &clientcmdapi.Context{Cluster: "dead", AuthInfo: "cloud"}
	config.CurrentContext = "home"
	if err := clientcmd.WriteToFile(*config, p.Kubeconfig); err != nil {
		t.Fatal(err)
	}
	return p
}

// Open returns the clients for a kubeconfig context.
func (p *Clusters) Open(t *testing.T, context string) *cluster.Cluster {
	c, err := cluster.Open(cluster.KubeconfigRef{Kubeconfig: p.Kubeconfig, Context: context}, "cluster")
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// RunControllers runs a Controller in each cluster until the test ends.
func (p *Clusters) RunControllers(t *testing.T) {
	RunController(t, p.Open(t, "home"), "")
	RunController(t, p.Open(t, "cloud"), "")
}

// AddGateways adds a gateway node to each cluster, whose agent reports no routes.
func (p *Clusters) AddGateways() {
	for _, s := range []*Server{p.Home, p.Cloud} {
		s.Put("/api/v1/nodes/gate",
			map[string]any{"metadata": map[string]any{"name": "gate", "labels": map[string]any{v1alpha1.LabelGateway: ""}}})
		s.Put("/apis/coordination.k8s.io/v1/namespaces/spillway-system/leases/"+v1alpha1.RoutesLease,
			Stored(v1alpha1.SystemNamespace, v1alpha1.RoutesLease, nil, nil))
	}
}

// Peering gets a Peering from the cluster of a kubeconfig context.
func (p *Clusters) Peering(t *testing.T, context, name string) *v1alpha1.Peering {
	t.Helper()
	peering, err := p.Open(t, context).Peerings.Get(t.Context(), name, metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	return peering
}
