package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/pflag"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/client-go/tools/clientcmd"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"

	"github.com/spillway-dev/spillway/cmd/spillway/console"
)

const (
	clusterAPIGroup = "cluster.x-k8s.io"
	// Cluster API stores the kubeconfig of a Cluster under kubeconfigSecretKey, in the Secret NAME-kubeconfig.
	kubeconfigSecretSuffix = "-kubeconfig"
	kubeconfigSecretKey    = "value"
)

// AddClusterAPIFlags registers the flags that select the other cluster by its Cluster API Cluster. A command that has
// them opens that cluster with OpenRemote.
func AddClusterAPIFlags(flags *pflag.FlagSet, remote *KubeconfigRef) {
	flags.StringVar(&remote.Cluster, "remote-cluster", "",
		"Cluster API Cluster of the other cluster, as [NAMESPACE/]NAME; its kubeconfig Secret is used instead of --remote-context")
	flags.StringVar(&remote.ManagementContext, "management-context", "",
		"kubeconfig context of the management cluster that has --remote-cluster (default: the same as --context)")
}

// OpenRemote is like Open, but ref may also name a Cluster API Cluster. It then reads the Cluster and its kubeconfig
// Secret from the management cluster. That kubeconfig is never written to disk.
func OpenRemote(ctx context.Context, ref KubeconfigRef, role string) (*Cluster, error) {
	if ref.Cluster == "" && ref.ManagementContext == "" {
		return Open(ref, role)
	}

	namespace, name, err := parseClusterAPIRef(ref)
	if err != nil {
		return nil, err
	}

	management, namespace, err := OpenWithNamespace(KubeconfigRef{Kubeconfig: ref.Kubeconfig, Context: ref.ManagementContext, As: ref.As}, namespace)
	if err != nil {
		return nil, err
	}

	management.Role = "management cluster"
	ref.Cluster = namespace + "/" + name
	ref.ManagementContext = management.Context
	ctx, cancel := context.WithTimeout(ctx, 2*RequestTimeout)
	defer cancel()

	if err := requireControlPlane(ctx, management, namespace, name); err != nil {
		return nil, err
	}

	raw, err := readKubeconfigSecret(ctx, management, namespace, name)
	if err != nil {
		return nil, err
	}
	return OpenContext(raw, ref.WithContext(name), role)
}

// parseClusterAPIRef validates the flags of ref. namespace is empty if ref does not name one.
func parseClusterAPIRef(ref KubeconfigRef) (namespace, name string, err error) {
	switch {
	case ref.Cluster == "":
		return "", "", console.Usagef("Add --remote-cluster [NAMESPACE/]NAME, or omit it.", "--management-context requires --remote-cluster")
	case ref.Context != "":
		return "", "", console.Usagef("Use one of them. --management-context selects the cluster that has the Cluster.",
			"--remote-cluster and --remote-context both name the other cluster")
	}

	namespace, name, qualified := strings.Cut(ref.Cluster, "/")
	if !qualified {
		namespace = ""
		name = ref.Cluster
	}
	if (qualified && len(validation.IsDNS1123Label(namespace)) > 0) || len(validation.IsDNS1123Subdomain(name)) > 0 {
		return "", "", console.Usagef("Use NAME or NAMESPACE/NAME, for example fleet/cloud.",
			"--remote-cluster %q is not a valid name", ref.Cluster)
	}
	return namespace, name, nil
}

// clusterAPIStatus has the status fields of a Cluster that tell whether its API server accepts requests.
type clusterAPIStatus struct {
	ControlPlaneReady bool `json:"controlPlaneReady"` // v1beta1
	Initialization    struct {
		ControlPlaneInitialized bool `json:"controlPlaneInitialized"`
	} `json:"initialization"` // v1beta2
	Conditions []metav1.Condition `json:"conditions"`
}

// isControlPlaneReady also reads the condition, because a v1beta1 Cluster without a control plane provider reports
// nothing else.
func (s clusterAPIStatus) isControlPlaneReady() bool {
	return s.ControlPlaneReady || s.Initialization.ControlPlaneInitialized ||
		meta.IsStatusConditionTrue(s.Conditions, "ControlPlaneInitialized")
}

// requireControlPlane returns an error unless the Cluster exists and its control plane is ready.
func requireControlPlane(ctx context.Context, management *Cluster, namespace, name string) error {
	const resource = "clusters." + clusterAPIGroup
	for _, version := range []string{"v1beta2", "v1beta1"} {
		data, err := management.Get(ctx, fmt.Sprintf("/apis/%s/%s/namespaces/%s/clusters/%s", clusterAPIGroup, version, namespace, name))
		if apierrors.IsNotFound(err) {
			continue
		}

		var object struct {
			Status clusterAPIStatus `json:"status"`
		}
		if err == nil {
			err = json.Unmarshal(data, &object)
		}
		if err != nil || object.Status.isControlPlaneReady() {
			return WrapError(management, "read Cluster "+namespace+"/"+name, err)
		}

		return console.Problemf("Wait for it, and try again. For details: "+management.Ref().Kubectl("-n", namespace, "describe", resource, name),
			"the control plane of Cluster %s/%s is not ready", namespace, name)
	}

	if _, err := management.Get(ctx, "/apis/"+clusterAPIGroup); apierrors.IsNotFound(err) {
		return console.Problemf("Name the management cluster with --management-context.",
			"Cluster API is not installed in %s", management.Title())
	}

	return console.Problemf("To list the Clusters: "+management.Ref().Kubectl("get", resource, "-A"),
		"%s has no Cluster %s/%s", management.Title(), namespace, name)
}

// readKubeconfigSecret returns the kubeconfig of a Cluster. Its only context has the Cluster's name.
func readKubeconfigSecret(ctx context.Context, management *Cluster, namespace, name string) (*clientcmdapi.Config, error) {
	title := "Secret " + namespace + "/" + name + kubeconfigSecretSuffix
	secret, err := management.Kube.CoreV1().Secrets(namespace).Get(ctx, name+kubeconfigSecretSuffix, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil, console.Problemf("Wait until Cluster API has created it, or use --remote-context.", "%s has no %s", management.Title(), title)
	}
	if err != nil {
		return nil, WrapError(management, "read "+title, err)
	}

	raw, problem := parseUntrustedKubeconfig(secret.Data[kubeconfigSecretKey], name)
	if problem != "" {
		return nil, console.Problemf("Use a kubeconfig that you trust instead, with --remote-kubeconfig or --remote-context.",
			"the kubeconfig in %s (key %q) %s", title, kubeconfigSecretKey, problem)
	}
	return raw, nil
}

// parseUntrustedKubeconfig returns a kubeconfig that has only the current context of data, renamed to name, or else
// what is wrong with data. The problem never quotes data, which holds credentials.
func parseUntrustedKubeconfig(data []byte, name string) (raw *clientcmdapi.Config, problem string) {
	all, err := clientcmd.Load(data)
	switch {
	case len(data) == 0:
		return nil, "is missing"
	case err != nil:
		return nil, "cannot be parsed"
	case all.CurrentContext == "" && len(all.Contexts) == 1:
		all.CurrentContext = slices.Collect(maps.Keys(all.Contexts))[0]
	}

	current := all.Contexts[all.CurrentContext]
	if current == nil || all.Clusters[current.Cluster] == nil || all.AuthInfos[current.AuthInfo] == nil {
		return nil, "has no current context with a cluster and a user"
	}

	server := all.Clusters[current.Cluster]
	user := all.AuthInfos[current.AuthInfo]
	// Anyone who can write the Secret could otherwise run a program as the user, or receive the user's files.
	switch {
	case user.Exec != nil:
		return nil, "has an exec plugin, which would run a program on this machine"
	case user.AuthProvider != nil:
		return nil, "has an auth provider, which could use credentials of this machine"
	case user.TokenFile != "" || user.ClientCertificate != "" || user.ClientKey != "" || server.CertificateAuthority != "":
		return nil, "refers to a file on this machine"
	case !strings.HasPrefix(server.Server, "https://"):
		return nil, "has a server that is not an https URL"
	}

	raw = clientcmdapi.NewConfig()
	raw.Clusters[name] = server
	raw.AuthInfos[name] = user
	raw.Contexts[name] = &clientcmdapi.Context{Cluster: name, AuthInfo: name}
	return raw, ""
}

// kubeconfigFile returns the file in which suggested commands save the kubeconfig of r's Cluster.
func (r KubeconfigRef) kubeconfigFile() string {
	return strings.ReplaceAll(r.Cluster, "/", "-") + ".kubeconfig"
}

// withKubeconfigFile prefixes command with the one that writes kubeconfigFile, if r names a Cluster.
func (r KubeconfigRef) withKubeconfigFile(command string) string {
	if r.Cluster == "" {
		return command
	}

	words := []string{"clusterctl get kubeconfig", r.Cluster}
	if namespace, name, qualified := strings.Cut(r.Cluster, "/"); qualified {
		words = []string{words[0], name, "-n", namespace}
	}
	if r.ManagementContext != "" {
		words = append(words, "--kubeconfig-context", shellQuote(r.ManagementContext))
	}
	if r.Kubeconfig != "" {
		words = append(words, "--kubeconfig", shellQuote(r.Kubeconfig))
	}

	return strings.Join(append(words, ">", r.kubeconfigFile(), "&&", command), " ")
}

// clusterAPIFlags returns the flags of AddClusterAPIFlags that select r.
func (r KubeconfigRef) clusterAPIFlags() []string {
	flags := []string{"--remote-cluster", r.Cluster}
	if r.ManagementContext != "" {
		flags = append(flags, "--management-context", shellQuote(r.ManagementContext))
	}
	return append(flags, KubeconfigRef{Kubeconfig: r.Kubeconfig}.flags("--remote-")...)
}
