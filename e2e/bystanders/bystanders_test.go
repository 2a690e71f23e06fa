//go:build linux

package bystanders

import (
	"context"
	_ "embed"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
)

//go:embed testdata/crowd.yaml
var bystanderWorkloads []byte

// tenantWorkloads are pods of home that request more than the provider's capacity.
//
//go:embed testdata/guests.yaml
var tenantWorkloads []byte

const (
	controlName  = "alone"
	consumerName = "home"
	providerName = "cloud"
)

// zonedCluster returns a cluster with one node in each of three zones.
func zonedCluster(name string) lab.ClusterOptions {
	o := lab.ClusterOptions{Name: name}
	for _, zone := range []string{"a", "b", "c"} {
		o.Simulated = append(o.Simulated, lab.NodeGroup{
			Prefix: name + "-" + zone, Count: 1, Labels: map[string]string{corev1.LabelTopologyZone: zone},
			Capacity: corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("4")},
		})
	}
	return o
}

type fixture struct {
	lab      *lab.Lab
	bin      string
	clusters []*cluster // control, consumer, provider
}

// TestBystanders runs the same operations in all clusters and compares the results with those of the cluster without
// peers.
func TestBystanders(t *testing.T) {
	ctx := t.Context()
	f := newZonedFixture(t)
	f.forEachCluster(t, func(c *cluster) error {
		if err := c.Apply(ctx, bystanderWorkloads); err != nil {
			return err
		}
		return c.settle(ctx, "0 first", 2*stallTimeout)
	})

	for _, peer := range f.peers() {
		// `spillway peer` recommends this label for clusters whose Services use topology hints.
		f.spillway(t, "peer", "--context", consumerName, "--remote-context", peer, "--node-labels",
			"node-role.kubernetes.io/master=", "--timeout", timeout.String())
	}

	if err := f.lab.Cluster(consumerName).Apply(ctx, tenantWorkloads); err != nil {
		t.Fatal(err)
	}

	f.runOperations(t, "1 with peers")
	for _, peer := range f.peers() {
		if err := f.lab.Cluster(peer).Link().Cut(lab.Blackhole); err != nil {
			t.Fatal(err)
		}
	}

	f.forEachCluster(t, func(c *cluster) error { return c.killNode(ctx, "2 without peers", c.Name()+"-b-1") })
	f.compare(t)
}

// peers returns the names of the providers: one, or three in the long form.
func (f *fixture) peers() []string {
	var names []string
	for _, c := range f.lab.Clusters() {
		if c.Name() != controlName && c.Name() != consumerName {
			names = append(names, c.Name())
		}
	}
	return names
}

// runOperations rolls out and scales workloads and drains a node in every cluster.
func (f *fixture) runOperations(t *testing.T, stage string) {
	t.Helper()
	ctx := t.Context()
	f.forEachCluster(t, func(c *cluster) error {
		if err := c.rollOut(ctx, stage); err != nil {
			return err
		}
		return c.settle(ctx, stage+", rolled out", stallTimeout)
	})

	f.forEachCluster(t, func(c *cluster) error {
		if err := c.scale(ctx, "shop", "search", 12); err != nil {
			return err
		}
		if err := c.settle(ctx, stage+", scaled up", stallTimeout); err != nil {
			return err
		}
		if err := c.recordHints(ctx, stage); err != nil {
			return err
		}
		if err := c.scale(ctx, "shop", "search", 9); err != nil {
			return err
		}

		if err := c.drain(ctx, stage+", drained", c.Name()+"-a-1"); err != nil {
			return err
		}
		return c.settle(ctx, stage+", drained", stallTimeout)
	})
}

// forEachCluster calls fn for all clusters concurrently.
func (f *fixture) forEachCluster(t *testing.T, fn func(*cluster) error) {
	t.Helper()
	var g errgroup.Group
	for _, c := range f.clusters {
		g.Go(func() error {
			if err := fn(c); err != nil {
				return fmt.Errorf("cluster %s: %w", c.Name(), err)
			}
			return nil
		})
	}

	if err := g.Wait(); err != nil {
		t.Fatal(err)
	}
}

func (f *fixture) compare(t *testing.T) {
	t.Helper()
	for _, c := range f.clusters[1:] {
		if d := cmp.Diff(f.clusters[0].observed, c.observed); d != "" {
			t.Errorf("cluster %s differs from the one without peers (-without +with):\n%s", c.Name(), d)
		}
	}
	t.Logf("compared %d observations in %d clusters", len(f.clusters[0].observed), len(f.clusters))
}

func newZonedFixture(t *testing.T) *fixture {
	t.Helper()
	clusters := []lab.ClusterOptions{zonedCluster(controlName), zonedCluster(consumerName), zonedCluster(providerName)}
	if framework.IsLong() {
		clusters = append(clusters, zonedCluster("cloud2"), zonedCluster("cloud3"))
	}
	return newFixture(t, clusters...)
}

// newFixture starts clusters with Spillway. Only the first three are observed.
func newFixture(t testing.TB, clusters ...lab.ClusterOptions) *fixture {
	t.Helper()
	ctx := t.Context()
	f := &fixture{}
	var err error
	if f.bin, err = lab.BuildSpillway(ctx, os.Stderr); err != nil {
		t.Fatal(err)
	}
	if f.lab, err = lab.Up(ctx, lab.Options{Clusters: clusters, Progress: os.Stderr}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := f.lab.Down(context.Background()); err != nil {
			t.Error(err)
		}
	})

	if err := f.lab.StartSpillway(ctx, lab.SpillwayOptions{Binary: filepath.Join(f.bin, lab.Spillwayd)}); err != nil {
		t.Fatal(err)
	}

	for _, c := range f.lab.Clusters()[:min(3, len(clusters))] {
		side, err := framework.NewClusterClients(ctx, c, "bystanders")
		if err != nil {
			t.Fatal(err)
		}
		if err := framework.WaitForLeader(ctx, side.Kube); err != nil {
			t.Fatal(err)
		}
		f.clusters = append(f.clusters, &cluster{ClusterClients: side, observed: map[string]string{}})
	}

	return f
}

func (f *fixture) spillway(t testing.TB, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), filepath.Join(f.bin, "spillway"), args...)
	cmd.Env = append(os.Environ(), "KUBECONFIG="+f.lab.Kubeconfig())
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("spillway %v: %v\n%s", args, err, out)
	}
	return string(out)
}
