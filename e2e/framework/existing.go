//go:build linux

package framework

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/spillway-dev/spillway/e2e/lab/realnode"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// The environment variables that carry an Existing to the scenarios.
const (
	homeEnv     = "SPILLWAY_EXISTING_HOME"
	providerEnv = "SPILLWAY_EXISTING_PROVIDER"
	peerEnv     = "SPILLWAY_EXISTING_PEER"
	poolEnv     = "SPILLWAY_EXISTING_POOL"
	imageEnv    = "SPILLWAY_EXISTING_IMAGE"
	prefixEnv   = "SPILLWAY_EXISTING_PREFIX"
)

// Existing describes a user's two peered clusters, on which e2e/existing runs scenarios. There, a ClusterPair has no
// Lab, and only the tests that call SkipUnlessPair run.
type Existing struct {
	Home, Provider string // kubeconfig contexts
	Peer           string // the name of home's Peering
	Pool           string // for pods that select the peer; empty if it has no pools
	Image          string // of the test app
	Prefix         string // of all namespaces of this run
}

// Environ returns the variables that make Start use the clusters.
func (e Existing) Environ() []string {
	return []string{homeEnv + "=" + e.Home, providerEnv + "=" + e.Provider, peerEnv + "=" + e.Peer, poolEnv + "=" + e.Pool,
		imageEnv + "=" + e.Image, prefixEnv + "=" + e.Prefix}
}

// InLab reports whether the scenarios run in a lab, and not on Existing clusters.
func InLab() bool { return os.Getenv(prefixEnv) == "" }

// SkipUnlessLab skips a test that needs the lab, or that changes anything outside its namespaces.
func SkipUnlessLab(t testing.TB) {
	t.Helper()
	if !InLab() {
		t.Skip("needs the lab")
	}
}

// SkipUnlessPair is SkipUnlessRealNodes for a test that also runs on Existing clusters.
func SkipUnlessPair(t testing.TB) {
	t.Helper()
	if InLab() {
		SkipUnlessRealNodes(t)
	}
}

// Namespace returns the name that a test's namespace has in this run.
func Namespace(name string) string { return os.Getenv(prefixEnv) + name }

// PeerName returns the name of east's Peering for west.
func PeerName() string { return cmp.Or(os.Getenv(peerEnv), West) }

// AppImage returns the image of the test app.
func AppImage() string { return cmp.Or(os.Getenv(imageEnv), realnode.AppImage) }

// PullPolicy returns the pull policy for AppImage, which the lab's nodes have preloaded.
func PullPolicy() corev1.PullPolicy {
	if InLab() {
		return corev1.PullNever
	}
	return corev1.PullIfNotPresent
}

// KubeContext returns the kubeconfig context of East or West.
func KubeContext(cluster string) string {
	return cmp.Or(os.Getenv(map[string]string{East: homeEnv, West: providerEnv}[cluster]), cluster)
}

// loadConfig returns the configuration of a context in the user's kubeconfig.
func loadConfig(kubeContext string) (*rest.Config, error) {
	return clientcmd.NewNonInteractiveDeferredLoadingClientConfig(clientcmd.NewDefaultClientConfigLoadingRules(),
		&clientcmd.ConfigOverrides{CurrentContext: kubeContext}).ClientConfig()
}

// Config returns the client configuration of East or West.
func (d *ClusterPair) Config(cluster string) *rest.Config {
	if d.Lab == nil {
		return rest.CopyConfig(d.existing[cluster])
	}
	return d.Lab.Cluster(cluster).Config()
}

func attachExisting(ctx context.Context) (*ClusterPair, error) {
	d := &ClusterPair{features: features{Tunnel: true}, existing: map[string]*rest.Config{}}
	for cluster, client := range map[string]*kubernetes.Interface{East: &d.Home, West: &d.Provider} {
		config, err := loadConfig(KubeContext(cluster))
		if err != nil {
			return nil, err
		}

		config.QPS = 50
		config.Burst = 100
		config.Wrap(func(next http.RoundTripper) http.RoundTripper { return namespaceGuard{next, Namespace("")} })
		d.existing[cluster] = config
		if *client, err = kubernetes.NewForConfig(config); err != nil {
			return nil, err
		}
	}

	nodes, err := d.Home.CoreV1().Nodes().List(ctx, metav1.ListOptions{LabelSelector: corev1.LabelOSStable + "=linux,!" + v1alpha1.LabelPeer})
	if err != nil {
		return nil, err
	}

	// Nodes that are cordoned or not Ready have a taint too.
	i := slices.IndexFunc(nodes.Items, func(n corev1.Node) bool { return len(n.Spec.Taints) == 0 })
	if i < 0 {
		return nil, errors.New("home has no Linux node without taints")
	}
	d.Node = nodes.Items[i].Labels[corev1.LabelHostname]
	return d, nil
}

// namespaceGuard refuses to change objects outside the namespaces with a prefix, so that a scenario that gains a step
// such as a cordon fails instead of disturbing a user's cluster. Tenant namespaces have the prefix too.
type namespaceGuard struct {
	next   http.RoundTripper
	prefix string
}

func (g namespaceGuard) RoundTrip(r *http.Request) (*http.Response, error) {
	if !g.allows(r.Method, r.URL.Path) {
		return nil, fmt.Errorf("the request is outside the namespaces %s*: the test must call framework.SkipUnlessLab", g.prefix)
	}
	return g.next.RoundTrip(r)
}

func (g namespaceGuard) allows(method, path string) bool {
	createsNamespace := method == http.MethodPost && strings.HasSuffix(path, "/api/v1/namespaces")
	return method == http.MethodGet || createsNamespace || strings.Contains(path, "/namespaces/"+g.prefix)
}
