// Package cluster is a cluster as the user reaches it: by a context of a kubeconfig, with the user's own rights.
//
// It finds out whether the API server answers, what the user may do, what time it is there and whether Spillway works there. It does not
// know what a Peering means. Open makes the clients, Reach asks for the first time, and Explain puts what the API server refused into words.
package cluster

import (
	"cmp"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"slices"
	"sort"
	"strings"

	"github.com/spf13/pflag"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"

	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/internal/version"
	"github.com/spillway-dev/spillway/peering/v1alpha1/client"
)

// Cluster is one cluster as the user reaches it.
type Cluster struct {
	Role     string        // what the cluster is in this command: consumer, provider or cluster; for messages
	Context  string        // name of the kubeconfig context
	Flags    KubeconfigRef // as the user gave them; Flags.Context is empty for the current context
	Server   string        // URL of the API server as in the kubeconfig
	CABundle []byte        // PEM; empty: the roots of the machine
	Insecure bool          // the kubeconfig skips the check of the certificate
	Proxied  string        // why Server leads to a login proxy, which takes no credential of the API server behind it; empty: it does not seem to
	ID       string        // cluster id; empty until identify has read it
	Config   *rest.Config  // of the clients below; not to be changed
	Kube     kubernetes.Interface
	Peerings client.Peerings
	Policies func(namespace string) client.Policies
	// Migrations of a namespace; of all, to list and watch, for the empty name
	Migrations func(namespace string) client.Migrations
	Clock      *Clock

	TLSServerName string // tls-server-name of the kubeconfig
	HasProxyURL   bool   // the kubeconfig reaches Server through an HTTP or SOCKS proxy
}

// Ref returns a reference to c that always names the context.
func (c *Cluster) Ref() KubeconfigRef { return c.Flags.WithContext(c.Context) }

// Title names the cluster in sentences, for example `provider (context "cloud")`.
func (c *Cluster) Title() string {
	return fmt.Sprintf("the %s (context %q)", c.Role, c.Context)
}

// AddFlags adds the flags that choose the cluster at home and the one on the other side.
func AddFlags(flags *pflag.FlagSet, local, remote *KubeconfigRef) {
	flags.StringVar(&local.Context, "context", "", "kubeconfig context of this cluster (default: the current one)")
	flags.StringVar(&local.Kubeconfig, "kubeconfig", "", "kubeconfig file (default: $KUBECONFIG or ~/.kube/config)")
	if remote == nil {
		return
	}
	flags.StringVar(&remote.Context, "remote-context", "", "kubeconfig context of the other cluster")
	flags.StringVar(&remote.Kubeconfig, "remote-kubeconfig", "", "kubeconfig file of the other cluster (default: the same as --kubeconfig)")
}

// RemoteAccess is where the other cluster is to be found, given the flags of both: the same file unless another is
// named; the current context of the other file unless a context is named.
func RemoteAccess(local, remote KubeconfigRef) KubeconfigRef {
	remote.Kubeconfig = cmp.Or(remote.Kubeconfig, local.Kubeconfig)
	return remote
}

// Load reads path, or where kubectl would look when path is empty.
func Load(path string) (*clientcmdapi.Config, error) {
	rules := clientcmd.NewDefaultClientConfigLoadingRules()
	rules.ExplicitPath = path
	rules.WarnIfAllMissing = false
	looked := path
	if path == "" {
		looked = strings.Join(rules.GetLoadingPrecedence(), string(os.PathListSeparator))
	}
	raw, err := rules.Load()
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, console.Problemf("Give the path of an existing file.", "there is no kubeconfig file %s", looked)
	case err != nil:
		return nil, console.Problemf("Correct the file, or name another.", "the kubeconfig %s cannot be read: %s", looked, err)
	case len(raw.Contexts) == 0 && path == "":
		if raw := inside(rest.InClusterConfig); raw != nil {
			return raw, nil
		}
		fallthrough
	case len(raw.Contexts) == 0:
		return nil, console.Problemf("Name one that has contexts with --kubeconfig.", "there is no kubeconfig with contexts at %s", looked)
	}
	return raw, nil
}

// ContextName is the context to use in raw: want, or the current one when want is empty.
func ContextName(raw *clientcmdapi.Config, want string) (string, error) {
	known := "Known contexts: " + strings.Join(contextNames(raw), ", ") + "."
	want = cmp.Or(want, raw.CurrentContext)
	if want == "" {
		return "", console.Problemf("Name the context. "+known, "the kubeconfig has no current context")
	}
	if _, ok := raw.Contexts[want]; !ok {
		return "", console.Problemf(known, "the kubeconfig has no context %q", want)
	}
	return want, nil
}

func contextNames(raw *clientcmdapi.Config) []string {
	names := make([]string, 0, len(raw.Contexts))
	for name := range raw.Contexts {
		names = append(names, name)
	}
	sort.Strings(names)
	return names
}

// Open reads the kubeconfig that a names and makes the clients for its cluster. It does not talk to the cluster.
func Open(a KubeconfigRef, role string) (*Cluster, error) {
	raw, err := Load(a.Kubeconfig)
	if err != nil {
		return nil, err
	}
	return OpenContext(raw, a, role)
}

// OpenIn is open for a command that works in one namespace: the one given, or that of the context.
func OpenIn(a KubeconfigRef, namespace string) (c *Cluster, in string, err error) {
	raw, err := Load(a.Kubeconfig)
	if err != nil {
		return nil, "", err
	}
	if c, err = OpenContext(raw, a, "cluster"); err != nil {
		return nil, "", err
	}
	return c, cmp.Or(namespace, raw.Contexts[c.Context].Namespace, metav1.NamespaceDefault), nil
}

// OpenContext creates the clients for ref, whose kubeconfig is already loaded as raw. It sends no request.
func OpenContext(raw *clientcmdapi.Config, ref KubeconfigRef, role string) (*Cluster, error) {
	name, err := ContextName(raw, ref.Context)
	if err != nil {
		return nil, err
	}
	config, err := clientcmd.NewNonInteractiveClientConfig(*raw, name, &clientcmd.ConfigOverrides{}, nil).ClientConfig()
	if err != nil {
		return nil, console.Problemf("Correct that context in the kubeconfig, or use another.", "the context %q cannot be used: %s", name, err)
	}
	entry := raw.Clusters[raw.Contexts[name].Cluster]
	ca, err := caBundle(entry)
	if err != nil {
		return nil, console.Problemf("Correct that context in the kubeconfig, or use another.", "the context %q cannot be used: %s", name, err)
	}
	c := &Cluster{Role: role, Context: name, Flags: ref, Server: entry.Server, CABundle: ca, Insecure: entry.InsecureSkipTLSVerify, Clock: &Clock{}}
	c.Proxied, c.TLSServerName, c.HasProxyURL = proxied(entry), entry.TLSServerName, entry.ProxyURL != ""
	return c, c.Connect(config)
}

// caBundle returns the CA certificates of a kubeconfig cluster, whether they are inline or in a file. Load has resolved
// relative paths.
func caBundle(entry *clientcmdapi.Cluster) ([]byte, error) {
	if len(entry.CertificateAuthorityData) > 0 || entry.CertificateAuthority == "" {
		return entry.CertificateAuthorityData, nil
	}
	return os.ReadFile(entry.CertificateAuthority)
}

// proxied says why an address is that of a login proxy: Rancher and the like tell clusters apart by a path, Teleport routes by TLS server
// names of a fixed form. Empty: nothing speaks for it.
func proxied(entry *clientcmdapi.Cluster) string {
	if u, err := url.Parse(entry.Server); err == nil && strings.Trim(u.Path, "/") != "" {
		return "its address has the path " + u.Path
	}
	if name := entry.TLSServerName; strings.HasPrefix(name, "kube-teleport-proxy-alpn.") || strings.HasSuffix(name, ".teleport.cluster.local") {
		return "its certificate is for " + name
	}
	return ""
}

// Connect makes c's clients. The config is copied.
func (c *Cluster) Connect(config *rest.Config) error {
	config = rest.CopyConfig(config)
	config.UserAgent = "spillway/" + version.Version()
	config.QPS, config.Burst = 50, 100 // a command makes a few dozen requests at most; never wait for ourselves
	config.WarningHandler = rest.NoWarnings{}
	config.Wrap(c.Clock.wrap)
	c.Config = config
	kube, err := kubernetes.NewForConfig(config)
	if err == nil {
		c.Kube = kube
		c.Peerings, err = client.New(config)
	}
	if err == nil {
		c.Policies, err = client.NewPolicies(config)
	}
	if err == nil {
		c.Migrations, err = client.NewMigrations(config)
	}
	if err != nil {
		return console.Problemf("Correct that context in the kubeconfig, or use another.", "the context %q cannot be used: %s", c.Context, err)
	}
	return nil
}

// ContextsOf lists the contexts of raw that seem to lead to the API server with this URL and CA bundle, for hints. A CA alone
// does not count if several servers have it.
func ContextsOf(raw *clientcmdapi.Config, server string, ca []byte) []string {
	byServer, byCA := MatchContexts(raw, server, ca)
	serverOf := func(name string) string { return raw.Clusters[raw.Contexts[name].Cluster].Server }
	if len(byServer) > 0 || slices.ContainsFunc(byCA, func(name string) bool { return !SameServer(serverOf(name), serverOf(byCA[0])) }) {
		return byServer
	}
	return byCA
}

// MatchContexts returns the contexts of raw with this server URL, those that also have the CA first, and the other contexts
// with the CA. Clusters can share either, as all profiles of minikube share one CA: only the cluster ID is proof.
func MatchContexts(raw *clientcmdapi.Config, server string, ca []byte) (byServer, byCA []string) {
	var both []string
	for _, name := range contextNames(raw) {
		entry, ok := raw.Clusters[raw.Contexts[name].Cluster]
		if !ok {
			continue
		}
		bundle, _ := caBundle(entry) // an unreadable file matches no CA; OpenContext reports it
		switch sameServer, sameCA := SameServer(entry.Server, server), SharesCA(bundle, ca); {
		case sameServer && sameCA:
			both = append(both, name)
		case sameServer:
			byServer = append(byServer, name)
		case sameCA:
			byCA = append(byCA, name)
		}
	}
	return append(both, byServer...), byCA
}

// SharesCA reports whether two PEM bundles have a certificate in common. A Peering's bundle may hold more than the
// kubeconfig's, and either may be in the middle of a rotation.
func SharesCA(a, b []byte) bool {
	certificates := func(bundle []byte) sets.Set[string] {
		found := sets.New[string]()
		for block, rest := pem.Decode(bundle); block != nil; block, rest = pem.Decode(rest) {
			found.Insert(string(block.Bytes))
		}
		return found
	}
	return certificates(a).Intersection(certificates(b)).Len() > 0
}

// SameServer compares two URLs of API servers.
func SameServer(a, b string) bool {
	ua, errA := url.Parse(a)
	ub, errB := url.Parse(b)
	if errA != nil || errB != nil || ua.Host == "" {
		return a == b
	}
	port := func(u *url.URL) string {
		if u.Port() == "" && u.Scheme == "https" {
			return "443"
		}
		return u.Port()
	}
	return ua.Scheme == ub.Scheme && strings.EqualFold(ua.Hostname(), ub.Hostname()) && port(ua) == port(ub) &&
		strings.TrimSuffix(ua.Path, "/") == strings.TrimSuffix(ub.Path, "/")
}

// CheckNamespace returns a usage error if name is neither empty nor a valid namespace name.
func CheckNamespace(name string) error {
	if name != "" && len(validation.IsDNS1123Label(name)) > 0 {
		return console.Usagef("Use lower-case letters, digits and hyphens.", "%q cannot be the name of a namespace", name)
	}
	return nil
}
