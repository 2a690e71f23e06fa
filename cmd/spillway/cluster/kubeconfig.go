// Package cluster gives commands access to a cluster through a kubeconfig context, with the user's own credentials.
//
// Open creates the clients, Probe sends the first request, and WrapError converts API errors to user-facing ones. The
// package also checks the user's permissions and the controller's Lease. It does not interpret Peerings.
package cluster

import (
	"cmp"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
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

// Cluster holds the clients and connection details of one kubeconfig context.
type Cluster struct {
	Role             string        // consumer, provider or cluster; used in messages
	Context          string        // name of the kubeconfig context, or of the Cluster API Cluster
	Flags            KubeconfigRef // as the user gave them; Flags.Context is empty for the current context
	Server           string        // URL of the API server as in the kubeconfig
	CABundle         []byte        // PEM; empty means the system roots
	Insecure         bool          // insecure-skip-tls-verify of the kubeconfig
	LoginProxyReason string        // why Server seems to be a login proxy, which rejects the API server's own tokens; empty if it does not
	ID               string        // cluster ID; empty until ReadID is called
	Config           *rest.Config  // config of the clients; read-only
	Kube             kubernetes.Interface
	Peerings         client.Peerings
	Policies         func(namespace string) client.Policies
	// Migrations returns the client for a namespace. metav1.NamespaceAll supports only list and watch.
	Migrations      func(namespace string) client.Migrations
	VolumeTransfers client.VolumeTransfers
	Clock           *Clock

	TLSServerName string // tls-server-name of the kubeconfig
	HasProxyURL   bool   // the kubeconfig reaches Server through an HTTP or SOCKS proxy
}

// Ref returns a reference to c that always names the context.
func (c *Cluster) Ref() KubeconfigRef { return c.Flags.WithContext(c.Context) }

// Title names the cluster in messages, for example `the provider (context "cloud")`.
func (c *Cluster) Title() string {
	if c.Flags.Cluster != "" {
		return fmt.Sprintf("the %s (Cluster %s)", c.Role, c.Flags.Cluster)
	}
	return fmt.Sprintf("the %s (context %q)", c.Role, c.Context)
}

// AddFlags registers --context, --kubeconfig and impersonation and, unless remote is nil, the flags of the other cluster.
func AddFlags(flags *pflag.FlagSet, local, remote *KubeconfigRef) {
	flags.StringVar(&local.Context, "context", "", "kubeconfig context of this cluster (default: the current one)")
	flags.StringVar(&local.Kubeconfig, "kubeconfig", "", "kubeconfig file (default: $KUBECONFIG or ~/.kube/config)")
	defer local.As.addFlags(flags)
	if remote == nil {
		return
	}
	flags.StringVar(&remote.Context, "remote-context", "", "kubeconfig context of the other cluster")
	flags.StringVar(&remote.Kubeconfig, "remote-kubeconfig", "", "kubeconfig file of the other cluster (default: the same as --kubeconfig)")
}

// RemoteRef returns remote with its kubeconfig and management cluster defaulted to those of local, and with local's
// impersonation.
func RemoteRef(local, remote KubeconfigRef) KubeconfigRef {
	if remote.Cluster != "" && (remote.Kubeconfig == "" || remote.Kubeconfig == local.Kubeconfig) {
		remote.ManagementContext = cmp.Or(remote.ManagementContext, local.Context)
	}
	remote.Kubeconfig = cmp.Or(remote.Kubeconfig, local.Kubeconfig)
	remote.As = local.As
	return remote
}

// Load reads the kubeconfig at path, or at kubectl's default locations if path is empty.
func Load(path string) (*clientcmdapi.Config, error) {
	rules := clientcmd.NewDefaultClientConfigLoadingRules()
	rules.ExplicitPath = path
	rules.WarnIfAllMissing = false
	searched := path
	if path == "" {
		searched = strings.Join(rules.GetLoadingPrecedence(), string(os.PathListSeparator))
	}

	raw, err := rules.Load()
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, console.Problemf("Specify the path of an existing file.", "there is no kubeconfig file %s", searched)
	case err != nil:
		return nil, console.Problemf("Fix the file, or specify another.", "the kubeconfig %s cannot be read: %s", searched, err)
	case len(raw.Contexts) == 0 && path == "":
		if raw := inClusterKubeconfig(rest.InClusterConfig); raw != nil {
			return raw, nil
		}
		fallthrough
	case len(raw.Contexts) == 0:
		return nil, console.Problemf("Specify one with --kubeconfig.", "there is no kubeconfig with contexts at %s", searched)
	}

	return raw, nil
}

// ContextName returns want, or the current context if want is empty. It fails if raw has no such context.
func ContextName(raw *clientcmdapi.Config, want string) (string, error) {
	known := "Known contexts: " + strings.Join(contextNames(raw), ", ") + "."
	want = cmp.Or(want, raw.CurrentContext)
	if want == "" {
		return "", console.Problemf("Specify a context. "+known, "the kubeconfig has no current context")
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

// Open loads ref's kubeconfig and creates the clients for its context. It sends no request.
func Open(ref KubeconfigRef, role string) (*Cluster, error) {
	raw, err := Load(ref.Kubeconfig)
	if err != nil {
		return nil, err
	}
	return OpenContext(raw, ref, role)
}

// OpenWithNamespace is Open for namespaced commands. It also returns namespace, defaulted to that of the context.
func OpenWithNamespace(ref KubeconfigRef, namespace string) (c *Cluster, resolvedNamespace string, err error) {
	raw, err := Load(ref.Kubeconfig)
	if err != nil {
		return nil, "", err
	}
	if c, err = OpenContext(raw, ref, "cluster"); err != nil {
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

	files := clientcmd.NewDefaultClientConfigLoadingRules() // where an auth provider saves a refreshed token
	files.ExplicitPath = ref.Kubeconfig
	config, err := clientcmd.NewNonInteractiveClientConfig(*raw, name, &clientcmd.ConfigOverrides{AuthInfo: ref.As.authInfo()}, files).ClientConfig()
	if err != nil {
		return nil, console.Problemf("Fix that context in the kubeconfig, or use another.", "the context %q cannot be used: %s", name, err)
	}

	entry := raw.Clusters[raw.Contexts[name].Cluster]
	ca, err := caBundle(entry)
	if err != nil {
		return nil, console.Problemf("Fix that context in the kubeconfig, or use another.", "the context %q cannot be used: %s", name, err)
	}

	config.Wrap(func(next http.RoundTripper) http.RoundTripper { return loggingTransport{next} })
	c := &Cluster{Role: role, Context: name, Flags: ref, Server: entry.Server, CABundle: ca,
		Insecure: entry.InsecureSkipTLSVerify, Clock: &Clock{}}
	c.LoginProxyReason = detectLoginProxy(entry)
	c.TLSServerName = entry.TLSServerName
	c.HasProxyURL = entry.ProxyURL != ""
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

// detectLoginProxy returns why entry seems to point at a login proxy, or "" if it does not. Rancher and similar proxies
// select the cluster by URL path, Teleport by TLS server name.
func detectLoginProxy(entry *clientcmdapi.Cluster) string {
	if u, err := url.Parse(entry.Server); err == nil && strings.Trim(u.Path, "/") != "" {
		return "its address has the path " + u.Path
	}
	if name := entry.TLSServerName; strings.HasPrefix(name, "kube-teleport-proxy-alpn.") ||
		strings.HasSuffix(name, ".teleport.cluster.local") {
		return "its certificate is for " + name
	}
	return ""
}

// Connect creates c's clients from a copy of config.
func (c *Cluster) Connect(config *rest.Config) error {
	config = rest.CopyConfig(config)
	config.UserAgent = "spillway/" + version.Version()
	// a command sends a few dozen requests at most, so avoid client-side throttling
	config.QPS = 50
	config.Burst = 100
	config.WarningHandler = rest.NoWarnings{}
	config.Wrap(c.Clock.wrap)
	return c.createClients(config)
}

// Unthrottle turns off client-side rate limiting, for a command that sends many requests, one at a time.
func (c *Cluster) Unthrottle() error {
	config := rest.CopyConfig(c.Config)
	config.QPS = -1
	return c.createClients(config)
}

func (c *Cluster) createClients(config *rest.Config) error {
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
	if err == nil {
		c.VolumeTransfers, err = client.NewVolumeTransfers(config)
	}
	if err != nil {
		return console.Problemf("Fix that context in the kubeconfig, or use another.", "the context %q cannot be used: %s", c.Context, err)
	}

	return nil
}

// ContextsOf returns the contexts of raw that seem to point at the API server with this URL and CA bundle, for use in
// hints. A matching CA alone is not enough if several servers share it.
func ContextsOf(raw *clientcmdapi.Config, server string, ca []byte) []string {
	byServer, byCA := MatchContexts(raw, server, ca)
	serverOf := func(name string) string { return raw.Clusters[raw.Contexts[name].Cluster].Server }
	if len(byServer) > 0 || slices.ContainsFunc(byCA, func(name string) bool { return !SameServer(serverOf(name), serverOf(byCA[0])) }) {
		return byServer
	}
	return byCA
}

// MatchContexts returns the contexts of raw with this server URL, those that also have the CA first, and the other
// contexts with the CA. Clusters can share either, as all profiles of minikube share one CA: only the cluster ID is
// proof.
func MatchContexts(raw *clientcmdapi.Config, server string, ca []byte) (byServer, byCA []string) {
	var both []string
	for _, name := range contextNames(raw) {
		entry, ok := raw.Clusters[raw.Contexts[name].Cluster]
		if !ok {
			continue
		}

		bundle, _ := caBundle(entry) // an unreadable file matches no CA; OpenContext reports it
		sameServer := SameServer(entry.Server, server)
		sameCA := SharesCA(bundle, ca)
		switch {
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
func SharesCA(ref, b []byte) bool {
	certificates := func(bundle []byte) sets.Set[string] {
		found := sets.New[string]()
		for block, rest := pem.Decode(bundle); block != nil; block, rest = pem.Decode(rest) {
			found.Insert(string(block.Bytes))
		}
		return found
	}
	return certificates(ref).Intersection(certificates(b)).Len() > 0
}

// SameServer reports whether two URLs refer to the same API server.
func SameServer(ref, b string) bool {
	ua, errA := url.Parse(ref)
	ub, errB := url.Parse(b)
	if errA != nil || errB != nil || ua.Host == "" {
		return ref == b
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
		return console.Usagef("Use lower-case letters, digits and hyphens.", "%q is not a valid namespace name", name)
	}
	return nil
}
