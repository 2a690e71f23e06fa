package cluster

import (
	"os"
	"strings"

	"k8s.io/client-go/rest"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"
)

// inClusterContext is the context name used when the CLI runs in a pod without a kubeconfig.
const inClusterContext = "in-cluster"

// namespaceFile holds the namespace of the pod's service account.
const namespaceFile = "/var/run/secrets/kubernetes.io/serviceaccount/namespace"

// inClusterKubeconfig returns a kubeconfig for the pod's service account, or nil outside a pod.
func inClusterKubeconfig(config func() (*rest.Config, error)) *clientcmdapi.Config {
	restConfig, err := config()
	if err != nil {
		return nil
	}

	namespace, _ := os.ReadFile(namespaceFile) // empty means the default namespace
	raw := clientcmdapi.NewConfig()
	raw.Clusters[inClusterContext] = &clientcmdapi.Cluster{Server: restConfig.Host, CertificateAuthority: restConfig.CAFile}
	raw.AuthInfos[inClusterContext] = &clientcmdapi.AuthInfo{TokenFile: restConfig.BearerTokenFile}
	raw.Contexts[inClusterContext] = &clientcmdapi.Context{Cluster: inClusterContext, AuthInfo: inClusterContext,
		Namespace: strings.TrimSpace(string(namespace))}
	raw.CurrentContext = inClusterContext
	return raw
}
