//go:build linux

// Package framework starts what tests and benches of offloaded pods stand on: two clusters with a real node each, Spillway in both, and
// the second, west, lends to the first, east. It knows nothing of the pods that then run there.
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
	East = "east" // home, the consumer
	West = "west" // the peer, the provider
	// VirtualNode is the node that stands for west in east.
	VirtualNode = "spillway-" + West
	// Soon is the deadline for anything that usually takes a few seconds.
	Soon = 90 * time.Second
)

// Options of Start.
type Options struct {
	// Metrics runs metrics-server beside both clusters.
	Metrics bool
	// Tunnel joins the pods of both clusters: their nodes are gateways with an agent each.
	Tunnel bool
	// Storage installs the lab's CSI driver and its StorageClasses in both clusters. Start then never returns a handed pair.
	Storage bool
	// InCluster runs Spillway in pods of both clusters, as people install it, instead of beside them; ArgsOf is not for this way.
	InCluster bool
	// Values of the chart, for InCluster.
	Values map[string]any
	// Debug has both spillwayd serve profiles, see Duo.Debug; not with InCluster.
	Debug bool
	// Serve lets other processes use the pair, see lab.Lab.Serve.
	Serve bool
	// ArgsOf gives a cluster's spillwayd more arguments; nil: none.
	ArgsOf func(cluster string) []string
	// Progress gets a line per step; nil: none.
	Progress io.Writer
}

// Duo is the two clusters. Safe for concurrent use.
type Duo struct {
	Lab *lab.Lab
	// Home and Away are administrators of east and west.
	Home, Away kubernetes.Interface
	// Node is the real node of east.
	Node string

	features
	bin    string
	handed bool // from another process

	mu         sync.Mutex
	namespaces []string // guarded by mu; made by Namespace
}

// Missing says why real nodes cannot run here; nil when they can.
func Missing() []string {
	if os.Geteuid() != 0 {
		return []string{"needs root: real nodes"}
	}
	return realnode.Preflight()
}

// NeedsRealNodes skips a test where real nodes cannot run, and in the short mode of go test.
func NeedsRealNodes(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("starts real nodes")
	}
	if missing := Missing(); len(missing) > 0 {
		t.Skip("real nodes cannot run here: " + strings.Join(missing, "; "))
	}
}

// Start returns when west lends to east and no scheduler takes a node for not ready. The caller owns them and has to call Down;
// after an error nothing is left.
func Start(ctx context.Context, o Options) (*Duo, error) {
	d, err := handed(ctx, o)
	if d != nil || err != nil {
		return d, err
	}
	d = &Duo{features: features{Metrics: o.Metrics, Tunnel: o.Tunnel}}
	if o.Debug {
		if d.Debug, err = freeAddresses(ctx, East, West); err != nil {
			return nil, err
		}
	}
	if d.bin, err = lab.Programs(ctx, o.Progress); err != nil {
		return nil, err
	}
	d.Lab, err = lab.Up(ctx, lab.Options{Progress: o.Progress, InCluster: o.InCluster, Serve: o.Serve, Clusters: []lab.ClusterOptions{
		{Name: East, Real: 1, Metrics: o.Metrics, Storage: o.Storage}, {Name: West, Real: 1, Metrics: o.Metrics, Storage: o.Storage},
	}})
	if err != nil {
		return nil, err
	}
	if err := d.start(ctx, o); err != nil {
		return nil, errors.Join(err, d.Down(context.WithoutCancel(ctx)))
	}
	return d, nil
}

// Down takes the lab away, or gives it back to whom it belongs.
func (d *Duo) Down(ctx context.Context) error {
	if d.handed {
		return d.giveBack(ctx)
	}
	return d.Lab.Down(ctx)
}

// argsOf are more arguments of a cluster's spillwayd.
func (d *Duo) argsOf(o Options) func(cluster string) []string {
	return func(cluster string) (args []string) {
		if o.ArgsOf != nil {
			args = o.ArgsOf(cluster)
		}
		if address := d.Debug[cluster]; address != "" {
			args = append(args, "--debug-address", address)
		}
		return args
	}
}

// freeAddresses are some that nobody listened at a moment ago, by name.
func freeAddresses(ctx context.Context, names ...string) (map[string]string, error) {
	out := map[string]string{}
	for _, name := range names {
		l, err := (&net.ListenConfig{}).Listen(ctx, "tcp", "127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		defer l.Close() // after all have been found: they are to differ
		out[name] = l.Addr().String()
	}
	return out, nil
}

func (d *Duo) start(ctx context.Context, o Options) error {
	err := d.Lab.StartSpillway(ctx, lab.SpillwayOptions{
		Binary: filepath.Join(d.bin, "spillwayd"), CLI: filepath.Join(d.bin, "spillway"), ArgsOf: d.argsOf(o), Agents: o.Tunnel,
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
		err = d.joined(ctx)
	}
	return errors.Join(err, d.tellFeatures())
}

// connect makes the clients, and waits until Spillway works.
func (d *Duo) connect(ctx context.Context) (err error) {
	for cluster, client := range map[string]*kubernetes.Interface{East: &d.Home, West: &d.Away} {
		config := rest.CopyConfig(d.Lab.Cluster(cluster).Config())
		config.QPS, config.Burst, config.ContentType = 500, 500, runtime.ContentTypeProtobuf
		if *client, err = kubernetes.NewForConfig(config); err != nil {
			return err
		}
		if err := Controls(ctx, *client); err != nil {
			return err
		}
	}
	nodes, err := d.Home.CoreV1().Nodes().List(ctx, metav1.ListOptions{LabelSelector: "!" + v1alpha1.LabelPeer})
	if err != nil {
		return err
	}
	if len(nodes.Items) != 1 {
		return fmt.Errorf("home has %d nodes, not one", len(nodes.Items))
	}
	d.Node = nodes.Items[0].Name
	return nil
}

// joined waits until both sides say that the tunnel is up.
func (d *Duo) joined(ctx context.Context) error {
	for cluster, peer := range map[string]string{East: West, West: East} {
		peerings, err := peeringclient.New(d.Lab.Cluster(cluster).Config())
		if err != nil {
			return err
		}
		if err := Until(ctx, Soon, func(ctx context.Context) error {
			p, err := peerings.Get(ctx, peer, metav1.GetOptions{})
			if err != nil {
				return err
			}
			if c := meta.FindStatusCondition(p.Status.Conditions, v1alpha1.ConditionTunnelUp); c == nil || c.Status != metav1.ConditionTrue {
				return fmt.Errorf("in %s the tunnel to %s is not up: %+v", cluster, peer, c)
			}
			return nil
		}); err != nil {
			return err
		}
	}
	return nil
}

// Peer makes west lend to east, with more flags if there are some, and waits until no cluster takes a node for not ready: the node
// controller takes that back a moment after the node has said so, and until then a scheduler warns.
func (d *Duo) Peer(ctx context.Context, flags ...string) error {
	if out, err := d.Spillway(ctx, append([]string{"peer", "--context", East, "--remote-context", West, "--timeout", Soon.String()}, flags...)...); err != nil {
		return fmt.Errorf("peer: %w\n%s", err, out)
	}
	for _, kube := range []kubernetes.Interface{d.Home, d.Away} {
		if err := Until(ctx, Soon, func(ctx context.Context) error { return settled(ctx, kube) }); err != nil {
			return err
		}
	}
	return nil
}

// Controls waits until a spillwayd works for the cluster.
func Controls(ctx context.Context, kube kubernetes.Interface) error {
	return Until(ctx, Soon, func(ctx context.Context) error {
		_, err := kube.CoordinationV1().Leases(lab.SpillwayNamespace).Get(ctx, lab.Spillwayd, metav1.GetOptions{})
		return err
	})
}

// Spillway runs the command for people with the lab's kubeconfig, and gives what it says.
func (d *Duo) Spillway(ctx context.Context, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, filepath.Join(d.bin, "spillway"), args...)
	cmd.Env = append(os.Environ(), "KUBECONFIG="+d.Lab.Kubeconfig())
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func settled(ctx context.Context, kube kubernetes.Interface) error {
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

// Namespace makes one at home that may leave, and waits until pods can be made in it.
func (d *Duo) Namespace(ctx context.Context, name string) error {
	ns := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{v1alpha1.LabelOffload: v1alpha1.OffloadEnabled}}}
	if _, err := d.Home.CoreV1().Namespaces().Create(ctx, ns, metav1.CreateOptions{}); err != nil {
		return err
	}
	d.mu.Lock()
	d.namespaces = append(d.namespaces, name)
	d.mu.Unlock()
	return Until(ctx, Soon, func(ctx context.Context) error {
		_, err := d.Home.CoreV1().ServiceAccounts(name).Get(ctx, "default", metav1.GetOptions{})
		return err
	})
}

// Remote waits until the peer has the namespace that stands for one of home, and gives its name.
func (d *Duo) Remote(ctx context.Context, local string) (string, error) {
	remote := ""
	err := Until(ctx, Soon, func(ctx context.Context) error {
		list, err := d.Away.CoreV1().Namespaces().List(ctx, metav1.ListOptions{LabelSelector: v1alpha1.LabelTenant})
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
