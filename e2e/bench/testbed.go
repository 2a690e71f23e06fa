//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/spillway-dev/spillway/e2e/lab"
)

const (
	// plainNamespace holds the pods that run on a cluster's own nodes, offloadedNamespace those on the virtual node.
	plainNamespace     = "bench-plain"
	offloadedNamespace = "bench-away"

	labelOffload   = "spillway.dev/offload"
	offloadEnabled = "enabled"

	consumerName = "east"
	providerName = "west"
	// controlPrefix and the name of a cluster make the name of its control.
	controlPrefix = "control-"

	// A cluster has minNodes simulated nodes, or more to keep them at podsPerNode. Each fits 250 pods.
	minNodes    = 10
	podsPerNode = 220
)

// benchCluster is one cluster under test. Its client connects directly, not through the link that adds latency.
type benchCluster struct {
	client     kubernetes.Interface
	tracker    *podTracker
	labCluster *lab.Cluster // nil for an external cluster
	leaderPod  string
	realNode   *lab.Cgroup           // nil for an external or light cluster
	containers map[string]lab.Cgroup // Spillway's containers by role; nil for an external cluster
}

// testbed is a peered pair of clusters to run the benchmark on.
type testbed struct {
	consumer, provider *benchCluster
	node               string // the virtual node, in the consumer
	image              string
	lab                *lab.Lab        // nil for external clusters
	cli                string          // path of spillway; empty for external clusters
	lightPeers         []*benchCluster // further providers; their costs are added to those of provider
	controls           []*benchCluster // like consumer and provider, but without Spillway; may be empty
	shards             []shard
	noTokens           bool
	timeout            time.Duration // for a load's pods to become Ready, or to be deleted
	baseWatches        *watchCounts  // nil if watches are not counted
	stops              []context.CancelFunc
	namespaces         []createdNamespace
	peaks              peakMemory
}

type createdNamespace struct {
	cluster *benchCluster
	name    string
}

// newTestbed starts two peered clusters, or connects to the external ones in o. The caller must close it.
func newTestbed(ctx context.Context, o options, logger *progressLogger, audit bool) (*testbed, error) {
	b := &testbed{node: o.node, image: o.image, noTokens: o.noTokens, timeout: loadTimeout + time.Duration(o.maxPods())*timeoutPerPod}
	var consumer, provider *rest.Config
	var err error
	if o.isExternal() {
		consumer, provider, err = loadClusterConfigs(o)
	} else {
		consumer, provider, err = b.startClusters(ctx, o, logger, audit)
	}
	if err == nil {
		err = b.setUp(ctx, o, consumer, provider)
	}
	if err == nil && !o.isExternal() && !o.noPeering {
		err = b.peerWithTunnel(ctx, logger)
	}
	if err != nil {
		b.close(context.WithoutCancel(ctx))
		return nil, err
	}

	return b, nil
}

func loadClusterConfigs(o options) (consumer, provider *rest.Config, err error) {
	load := func(name string) (*rest.Config, error) {
		rules := clientcmd.NewDefaultClientConfigLoadingRules()
		rules.ExplicitPath = o.kubeconfig
		c, err := clientcmd.NewNonInteractiveDeferredLoadingClientConfig(rules, &clientcmd.ConfigOverrides{CurrentContext: name}).ClientConfig()
		if err != nil {
			return nil, fmt.Errorf("find the cluster of context %q: %w", name, err)
		}
		return c, nil
	}

	if consumer, err = load(o.consumer); err != nil {
		return nil, nil, err
	}

	provider, err = load(o.provider)
	return consumer, provider, err
}

// setUp connects to both clusters and creates the namespaces.
func (b *testbed) setUp(ctx context.Context, o options, consumer, provider *rest.Config) (err error) {
	if b.consumer, err = b.connect(ctx, consumerName, consumer); err != nil {
		return err
	}
	if b.provider, err = b.connect(ctx, providerName, provider); err != nil {
		return err
	}

	for _, name := range o.controls() {
		control, err := b.connect(ctx, name, b.lab.Cluster(name).Config())
		if err != nil {
			return err
		}
		b.controls = append(b.controls, control)
	}

	b.shards = []shard{{plainNamespace, offloadedNamespace, b.provider, b.node}}
	if b.lab != nil {
		for _, c := range append(b.clusters(), b.controls...) {
			cgroup, err := b.lab.NodeCgroup(c.labCluster.Name() + "-real-1")
			if err != nil {
				return err
			}
			c.realNode = &cgroup
		}

		if err := errors.Join(b.consumer.findContainers(ctx), b.provider.findContainers(ctx)); err != nil {
			return err
		}
		go wait.UntilWithContext(b.untilClosed(ctx), b.samplePeaks, memorySampleInterval)
	}

	if o.noNamespaces {
		return nil
	}
	return b.createNamespaces(ctx)
}

// untilClosed returns a context that close cancels.
func (b *testbed) untilClosed(ctx context.Context) context.Context {
	ctx, stop := context.WithCancel(ctx)
	b.stops = append(b.stops, stop)
	return ctx
}

// connect creates the client of a cluster, and waits for its pod informer to sync.
func (b *testbed) connect(ctx context.Context, name string, config *rest.Config) (*benchCluster, error) {
	config = rest.CopyConfig(config)
	config.QPS = -1
	config.ContentType = runtime.ContentTypeProtobuf

	// /version is served only as JSON
	config.AcceptContentTypes = runtime.ContentTypeProtobuf + "," + runtime.ContentTypeJSON
	config.UserAgent = "bench"
	client, err := kubernetes.NewForConfig(config)
	if err != nil {
		return nil, fmt.Errorf("create client for %s: %w", config.Host, err)
	}

	cluster := &benchCluster{client: client}
	if b.lab != nil {
		cluster.labCluster = b.lab.Cluster(name)
	}

	fetchToken := cluster.fetchToken
	if b.lab == nil || b.noTokens { // outside a lab, real kubelets fetch the tokens
		fetchToken = nil
	}

	cluster.tracker = newPodTracker(b.untilClosed(ctx), client, fetchToken)
	select {
	case <-cluster.tracker.synced:
		return cluster, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (b *testbed) clusters() []*benchCluster { return []*benchCluster{b.consumer, b.provider} }

// allClusters returns the clusters that have Spillway.
func (b *testbed) allClusters() []*benchCluster { return append(b.clusters(), b.lightPeers...) }

// clustersOf returns the clusters that are charged for a load, with the consumer or its control first.
func (b *testbed) clustersOf(load string) []*benchCluster {
	if len(b.controls) > 0 && (load == loadPlain || load == loadFloor) {
		return b.controls
	}
	return b.allClusters()
}

func (b *testbed) createNamespaces(ctx context.Context) error {
	type namespace struct {
		cluster *benchCluster
		name    string
		labels  map[string]string
	}

	namespaces := []namespace{{b.consumer, offloadedNamespace, map[string]string{labelOffload: offloadEnabled}}}
	for _, c := range append(b.clusters(), b.controls...) {
		namespaces = append(namespaces, namespace{c, plainNamespace, nil})
	}

	for _, want := range namespaces {
		_, err := want.cluster.client.CoreV1().Namespaces().Create(ctx,
			&corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: want.name, Labels: want.labels}}, metav1.CreateOptions{})
		if apierrors.IsAlreadyExists(err) {
			return fmt.Errorf("namespace %s already exists from another run: delete it in both clusters and try again", want.name)
		}
		if err != nil {
			return fmt.Errorf("create namespace %s: %w", want.name, err)
		}
		b.namespaces = append(b.namespaces, createdNamespace{want.cluster, want.name})
	}

	return nil
}

// serverVersion returns the Kubernetes version of the provider's API server.
func (b *testbed) serverVersion() (string, error) {
	v, err := b.provider.client.Discovery().ServerVersion()
	if err != nil {
		return "", fmt.Errorf("get provider version: %w", err)
	}
	return strings.TrimPrefix(v.GitVersion, "v"), nil
}

// setLatency adds rtt to every round trip between the consumer and the provider's API server. It does nothing for
// external clusters.
func (b *testbed) setLatency(rtt time.Duration) error {
	if b.lab == nil {
		return nil
	}
	return b.provider.labCluster.Link().Slow(rtt)
}

// close deletes everything that the testbed created. It is safe to call after a partial setup.
func (b *testbed) close(ctx context.Context) {
	for _, stop := range b.stops {
		stop()
	}

	if b.lab != nil {
		if err := b.lab.Down(ctx); err != nil {
			fmt.Fprintf(os.Stderr, "bench: failed to remove the clusters: %v\n", err)
		}
		return
	}

	var g errgroup.Group
	for _, ns := range b.namespaces {
		g.Go(func() error {
			err := ns.cluster.client.CoreV1().Namespaces().Delete(ctx, ns.name, metav1.DeleteOptions{})
			if err != nil && !apierrors.IsNotFound(err) {
				return fmt.Errorf("delete namespace %s: %w", ns.name, err)
			}
			return nil
		})
	}

	if err := g.Wait(); err != nil {
		fmt.Fprintf(os.Stderr, "bench: %v; delete it manually\n", err)
	}
}
