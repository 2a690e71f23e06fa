//go:build linux

// Package framework starts the fixture for tests and benchmarks of offloaded pods: two peered clusters, each with one
// real node and Spillway. The provider, west, lends capacity to the consumer, east.
//
// It also has what all scenarios share: waiting ([Eventually], [Consistently]), clusters that tests share
// ([SharedFixture]) or use in turn ([Pool]), and the short and long form of a test ([ShortOrLong]). Scenarios shorten
// every duration that users can set, so the defaults are tested in virtual time.
//
// Any failed request fails a scenario. In TestUpgrade, TestStagedMigration, TestHandover and the demo, so does one that
// takes more than 5 s, unless a control request to a pod at home waited for at least half of that time. So do a pod that
// misses a Ready OffloadPolicy, and a leader that cannot stop after it lost its Lease, which the lab reports at teardown.
//
//	d, err := framework.Start(ctx, framework.Options{Tunnel: true})
//	if err != nil { … }
//	defer d.Down(context.WithoutCancel(ctx))
package framework

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/e2e/lab/realnode"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	peeringclient "github.com/spillway-dev/spillway/peering/v1alpha1/client"
)

const (
	East = "east" // the consumer (home)
	West = "west" // the provider
	// VirtualNode is the name of west's virtual node in east.
	VirtualNode = "spillway-" + West
	// DefaultTimeout is the timeout for operations that usually take a few seconds.
	DefaultTimeout = 90 * time.Second
)

// Options configures Start.
type Options struct {
	// Metrics runs metrics-server for both clusters.
	Metrics bool
	// Tunnel connects the pod networks. Each node becomes a gateway and runs an agent.
	Tunnel bool
	// Storage installs the lab's CSI driver and its StorageClasses in both clusters. Start then never returns the
	// shared pair.
	Storage bool
	// Policies makes the nodes enforce NetworkPolicies. Start then never returns the shared pair.
	Policies bool
	// Overlapping gives both clusters the same pod and Service CIDRs. It requires InCluster.
	Overlapping bool
	// Nodes is the number of real nodes in each cluster. The default is 1. With more, Start never returns the shared
	// pair.
	Nodes int
	// InCluster runs Spillway in pods, as in a real installation, instead of as host processes. ArgsFor does not apply
	// then.
	InCluster bool
	// Release, with InCluster, is installed instead of the checkout, until ClusterPair.Upgrade.
	Release *lab.Release
	// Values are the chart values for InCluster.
	Values map[string]any
	// Debug makes both spillwayd processes serve profiles at the addresses in ClusterPair.Debug. It does not work with
	// InCluster.
	Debug bool
	// Audit makes the API servers write the audit logs that package invariants reads. It requires InCluster.
	Audit bool
	// Serve lets other processes use the pair, see lab.Lab.Serve.
	Serve bool
	// ArgsFor returns extra arguments for a cluster's spillwayd. Optional.
	ArgsFor func(cluster string) []string
	// Progress receives one line per step. Optional.
	Progress io.Writer
}

// ClusterPair is a pair of peered clusters. It is safe for concurrent use.
type ClusterPair struct {
	// Lab is nil on Existing clusters.
	Lab *lab.Lab
	// Home and Provider are admin clients for east and west.
	Home, Provider kubernetes.Interface
	// Node is the first real node of east.
	Node string

	features
	binDir   string
	shared   bool                    // the pair belongs to another process
	existing map[string]*rest.Config // of Existing clusters, by East and West

	mu         sync.Mutex
	namespaces []string // guarded by mu; created by CreateNamespace
}

// MissingPrerequisites returns the unmet prerequisites for real nodes, or nil if there are none.
func MissingPrerequisites() []string {
	if os.Geteuid() != 0 {
		return []string{"needs root: real nodes"}
	}
	return realnode.Preflight()
}

// SkipUnlessRealNodes skips the test if real nodes cannot run here, if -short is set, and on Existing clusters.
func SkipUnlessRealNodes(t testing.TB) {
	t.Helper()
	SkipUnlessLab(t)
	if testing.Short() {
		t.Skip("starts real nodes")
	}
	if missing := MissingPrerequisites(); len(missing) > 0 {
		t.Skip("real nodes cannot run here: " + strings.Join(missing, "; "))
	}
}

// Start starts and peers both clusters, and waits until no node has the not-ready taint. The caller must call Down,
// unless Start returns an error.
func Start(ctx context.Context, o Options) (*ClusterPair, error) {
	if !InLab() {
		return attachExisting(ctx)
	}

	d, err := attachShared(ctx, o)
	if d != nil || err != nil {
		return d, err
	}

	d = &ClusterPair{features: features{Metrics: o.Metrics, Tunnel: o.Tunnel}}
	if o.Debug {
		if d.Debug, err = freeAddresses(ctx, East, West); err != nil {
			return nil, err
		}
	}
	if o.Release != nil {
		d.binDir, err = o.Release.Build(ctx)
	} else {
		d.binDir, err = lab.BuildSpillway(ctx, o.Progress)
	}
	if err != nil {
		return nil, err
	}

	var clusters []lab.ClusterOptions
	for _, name := range []string{East, West} {
		clusters = append(clusters, lab.ClusterOptions{
			Name: name, Real: max(o.Nodes, 1), Metrics: o.Metrics, Storage: o.Storage, Policies: o.Policies,
		})
		c := &clusters[len(clusters)-1]
		if o.Overlapping {
			c.PodCIDR = "10.100.0.0/16"
			c.ServiceCIDR = "10.200.0.0/16"
		}
	}

	d.Lab, err = lab.Up(ctx, lab.Options{Progress: o.Progress, InCluster: o.InCluster, Serve: o.Serve, Audit: o.Audit, Clusters: clusters})
	if err != nil {
		return nil, err
	}
	if err := d.start(ctx, o); err != nil {
		return nil, errors.Join(err, d.Down(context.WithoutCancel(ctx)))
	}
	return d, nil
}

// Down tears down the lab. For the shared pair, it deletes the namespaces created by CreateNamespace and detaches.
func (d *ClusterPair) Down(ctx context.Context) error {
	if d.Lab == nil {
		return nil // e2e/existing deletes the namespaces, also those of a test that was killed
	}
	if d.shared {
		return d.releaseShared(ctx)
	}
	return d.Lab.Down(ctx)
}

// extraArgs returns a function that yields the extra arguments of a cluster's spillwayd.
func (d *ClusterPair) extraArgs(o Options) func(cluster string) []string {
	return func(cluster string) (args []string) {
		if o.ArgsFor != nil {
			args = o.ArgsFor(cluster)
		}
		if address := d.Debug[cluster]; address != "" {
			args = append(args, "--debug-address", address)
		}
		return args
	}
}

// freeAddresses returns a currently unused loopback address for each name.
func freeAddresses(ctx context.Context, names ...string) (map[string]string, error) {
	out := map[string]string{}
	for _, name := range names {
		l, err := (&net.ListenConfig{}).Listen(ctx, "tcp", "127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		defer l.Close() // keep it open until the end so that the addresses differ
		out[name] = l.Addr().String()
	}
	return out, nil
}

// Upgrade upgrades both clusters from Options.Release to the checkout, by way of the releases in through. Nothing else may
// use the pair meanwhile.
func (d *ClusterPair) Upgrade(ctx context.Context, through ...lab.Release) (err error) {
	for _, release := range through {
		d.binDir, err = release.Build(ctx)
		if err != nil {
			return err
		}

		if err := d.Lab.LoadSpillwayd(ctx, filepath.Join(d.binDir, "spillwayd"), release.Version); err != nil {
			return err
		}

		if err := d.upgradeClusters(ctx); err != nil {
			return err
		}
	}

	if d.binDir, err = lab.BuildSpillway(ctx, nil); err != nil {
		return err
	}
	programs := lab.SpillwayOptions{Binary: filepath.Join(d.binDir, "spillwayd"), CLI: filepath.Join(d.binDir, "spillway"), InCluster: true}
	if err := d.Lab.LoadSpillway(ctx, programs); err != nil {
		return err
	}

	return d.upgradeClusters(ctx)
}

// upgradeClusters upgrades both clusters to the version of the pair's CLI.
func (d *ClusterPair) upgradeClusters(ctx context.Context) error {
	for _, cluster := range []string{East, West} {
		if out, err := d.Spillway(ctx, "upgrade", "--context", cluster); err != nil {
			return fmt.Errorf("upgrade %s: %w\n%s", cluster, err, out)
		}
	}
	return nil
}

func (d *ClusterPair) start(ctx context.Context, o Options) error {
	if o.Release != nil {
		if err := d.Lab.LoadSpillwayd(ctx, filepath.Join(d.binDir, "spillwayd"), o.Release.Version); err != nil {
			return err
		}
	}

	err := d.Lab.StartSpillway(ctx, lab.SpillwayOptions{
		Binary: filepath.Join(d.binDir, "spillwayd"), CLI: filepath.Join(d.binDir, "spillway"), ArgsFor: d.extraArgs(o), Agents: o.Tunnel,
		InCluster: o.InCluster, Values: o.Values,
	})
	if err != nil {
		return err
	}
	if err := d.connect(ctx); err != nil {
		return err
	}
	if err := d.Peer(ctx); err != nil {
		return err
	}

	if o.Tunnel {
		err = d.waitForTunnel(ctx)
	}
	return errors.Join(err, d.writeFeatures())
}

// connect creates the clients and waits until Spillway is running in both clusters.
func (d *ClusterPair) connect(ctx context.Context) (err error) {
	for cluster, client := range map[string]*kubernetes.Interface{East: &d.Home, West: &d.Provider} {
		config := rest.CopyConfig(d.Lab.Cluster(cluster).Config())
		config.QPS = 500
		config.Burst = 500
		config.ContentType = runtime.ContentTypeProtobuf
		if *client, err = kubernetes.NewForConfig(config); err != nil {
			return err
		}
		if err := WaitForLeader(ctx, *client); err != nil {
			return err
		}
	}

	nodes, err := d.Home.CoreV1().Nodes().List(ctx, metav1.ListOptions{LabelSelector: "!" + v1alpha1.LabelPeer})
	if err != nil {
		return err
	}
	if len(nodes.Items) == 0 {
		return errors.New("home has no node")
	}

	d.Node = nodes.Items[0].Name
	return nil
}

// waitForTunnel waits until both Peerings report that the tunnel is up.
func (d *ClusterPair) waitForTunnel(ctx context.Context) error {
	for cluster, peer := range map[string]string{East: West, West: East} {
		peerings, err := peeringclient.New(d.Lab.Cluster(cluster).Config())
		if err != nil {
			return err
		}

		if err := PollUntil(ctx, DefaultTimeout, func(ctx context.Context) error {
			p, err := peerings.Get(ctx, peer, metav1.GetOptions{})
			if err != nil {
				return err
			}
			if c := meta.FindStatusCondition(p.Status.Conditions, v1alpha1.ConditionTunnelUp); c == nil ||
				c.Status != metav1.ConditionTrue {
				return fmt.Errorf("in %s the tunnel to %s is not up: %+v", cluster, peer, c)
			}
			return nil
		}); err != nil {
			return err
		}
	}

	return nil
}

// Peer peers east with west, passing flags to `spillway peer`, and waits until no node has the not-ready taint. The
// node controller removes the taint shortly after a node becomes Ready, and until then the scheduler emits warnings.
func (d *ClusterPair) Peer(ctx context.Context, flags ...string) error {
	if out, err := d.Spillway(ctx,
		append([]string{"peer", "--context", East, "--remote-context", West, "--timeout", DefaultTimeout.String()},
			flags...)...); err != nil {
		return fmt.Errorf("peer: %w\n%s", err, out)
	}

	for _, kube := range []kubernetes.Interface{d.Home, d.Provider} {
		if err := PollUntil(ctx, DefaultTimeout, func(ctx context.Context) error { return checkNodesReady(ctx, kube) }); err != nil {
			return err
		}
	}
	return nil
}

// WaitForLeader waits until spillwayd has created its leader election Lease in the cluster.
func WaitForLeader(ctx context.Context, kube kubernetes.Interface) error {
	return PollUntil(ctx, DefaultTimeout, func(ctx context.Context) error {
		_, err := kube.CoordinationV1().Leases(lab.SpillwayNamespace).Get(ctx, lab.Spillwayd, metav1.GetOptions{})
		return err
	})
}

// Spillway runs the spillway CLI with the lab's kubeconfig and returns its combined output.
func (d *ClusterPair) Spillway(ctx context.Context, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, filepath.Join(d.binDir, "spillway"), args...)
	cmd.Env = append(os.Environ(), "KUBECONFIG="+d.Lab.Kubeconfig())
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func checkNodesReady(ctx context.Context, kube kubernetes.Interface) error {
	nodes, err := kube.CoreV1().Nodes().List(ctx, metav1.ListOptions{})
	if err != nil {
		return err
	}

	for _, n := range nodes.Items {
		for _, taint := range n.Spec.Taints {
			if taint.Key == corev1.TaintNodeNotReady {
				return fmt.Errorf("node %s has the taint %s", n.Name, taint.Key)
			}
		}
	}
	return nil
}

// CreateNamespace creates a namespace in east with offloading enabled, and waits for its default ServiceAccount so that
// pods can be created.
func (d *ClusterPair) CreateNamespace(ctx context.Context, name string) error {
	ns := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: name,
		Labels: map[string]string{v1alpha1.LabelOffload: v1alpha1.OffloadEnabled}}}
	if _, err := d.Home.CoreV1().Namespaces().Create(ctx, ns, metav1.CreateOptions{}); err != nil {
		return err
	}

	d.mu.Lock()
	d.namespaces = append(d.namespaces, name)
	d.mu.Unlock()

	return PollUntil(ctx, DefaultTimeout, func(ctx context.Context) error {
		_, err := d.Home.CoreV1().ServiceAccounts(name).Get(ctx, "default", metav1.GetOptions{})
		return err
	})
}

// TenantNamespace waits for the tenant namespace that corresponds to the consumer namespace local, and returns its name.
func (d *ClusterPair) TenantNamespace(ctx context.Context, local string) (string, error) {
	remote := ""
	err := PollUntil(ctx, DefaultTimeout, func(ctx context.Context) error {
		list, err := d.Provider.CoreV1().Namespaces().List(ctx, metav1.ListOptions{LabelSelector: v1alpha1.LabelTenant})
		if err != nil {
			return err
		}

		for _, ns := range list.Items {
			if ns.Annotations[v1alpha1.AnnotationOriginNamespace] == local {
				remote = ns.Name
				return nil
			}
		}
		return fmt.Errorf("west has no namespace for %s", local)
	})
	return remote, err
}
