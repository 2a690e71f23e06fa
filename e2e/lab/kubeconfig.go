//go:build linux

package lab

import (
	"fmt"

	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	api "k8s.io/client-go/tools/clientcmd/api"
)

// access holds the server address, CA and credentials for connecting to a cluster.
type access struct {
	name      string
	server    string
	ca        []byte
	cert, key []byte
	token     string
}

// newKubeconfig returns a kubeconfig with one context per access. The first is the current context.
func newKubeconfig(accesses ...access) *api.Config {
	c := api.NewConfig()
	for _, a := range accesses {
		c.Clusters[a.name] = &api.Cluster{Server: a.server, CertificateAuthorityData: a.ca}
		c.AuthInfos[a.name] = &api.AuthInfo{
			ClientCertificateData: a.cert, ClientKeyData: a.key, Token: a.token,
		}
		c.Contexts[a.name] = &api.Context{Cluster: a.name, AuthInfo: a.name}
	}

	if len(accesses) > 0 {
		c.CurrentContext = accesses[0].name
	}
	return c
}

func writeKubeconfig(path string, accesses ...access) error {
	if err := clientcmd.WriteToFile(*newKubeconfig(accesses...), path); err != nil {
		return fmt.Errorf("write kubeconfig %s: %w", path, err)
	}
	return nil
}

// restConfig returns a client-go config without client-side rate limiting.
func (a access) restConfig() *rest.Config {
	return &rest.Config{
		Host:        a.server,
		BearerToken: a.token,
		TLSClientConfig: rest.TLSClientConfig{
			CAData: a.ca, CertData: a.cert, KeyData: a.key,
		},
		UserAgent: userAgent,
		QPS:       -1,
	}
}

// userAgent identifies the lab's own requests.
const userAgent = "spillway-lab"
