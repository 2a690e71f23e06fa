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
var crowd []byte

// guests are pods of home that fill the provider: more than it has room for.
//
//go:embed testdata/guests.yaml
var guests []byte

const (
	alone    = "alone"
	borrower = "home"
	lender   = "cloud"
)

// zoned is a cluster with a node in each of three zones.
func zoned(name string) lab.ClusterOptions {
	o := lab.ClusterOptions{Name: name}
	for _, zone := range []string{"a", "b", "c"} {
		o.Simulated = append(o.Simulated, lab.NodeGroup{
			Prefix: name + "-" + zone, Count: 1, Labels: map[string]string{corev1.LabelTopologyZone: zone},
			Capacity: corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("4")},
		})
	}
	return o
}

type world struct {
	lab   *lab.Lab
	bin   string
	towns []*town // alone, borrower, lender
}

// TestBystanders does the same to all clusters, and compares what is seen.
func TestBystanders(t *testing.T) {
	ctx, w := t.Context(), start(t)
	w.all(t, func(c *town) error {
		if err := c.Apply(ctx, crowd); err != nil {
			return err
		}
		return c.rest(ctx, "0 first", 2*patience)
	})
	for _, peer := range w.peers() {
		// The label is what peer advises where Services have topology hints.
		w.spillway(t, "peer", "--context", borrower, "--remote-context", peer, "--node-labels", "node-role.kubernetes.io/master=", "--timeout", timeout.String())
	}
	if err := w.lab.Cluster(borrower).Apply(ctx, guests); err != nil {
		t.Fatal(err)
	}
	w.story(t, "1 with peers")
	for _, peer := range w.peers() {
		if err := w.lab.Cluster(peer).Link().Cut(lab.Blackhole); err != nil {
			t.Fatal(err)
		}
	}
	w.all(t, func(c *town) error { return c.lose(ctx, "2 without peers", c.Name()+"-b-1") })
	w.compare(t)
}

// peers are those that lend: one, or three in the long form.
func (w *world) peers() []string {
	var names []string
	for _, c := range w.lab.Clusters() {
		if c.Name() != alone && c.Name() != borrower {
			names = append(names, c.Name())
		}
	}
	return names
}

// story is what happens in every cluster's life.
func (w *world) story(t *testing.T, when string) {
	t.Helper()
	ctx := t.Context()
	w.all(t, func(c *town) error {
		if err := c.rollOut(ctx, when); err != nil {
			return err
		}
		return c.rest(ctx, when+", rolled out", patience)
	})
	w.all(t, func(c *town) error {
		if err := c.scale(ctx, "shop", "search", 12); err != nil {
			return err
		}
		if err := c.rest(ctx, when+", scaled up", patience); err != nil {
			return err
		}
		if err := c.hints(ctx, when); err != nil {
			return err
		}
		if err := c.scale(ctx, "shop", "search", 9); err != nil {
			return err
		}
		if err := c.drain(ctx, when+", drained", c.Name()+"-a-1"); err != nil {
			return err
		}
		return c.rest(ctx, when+", drained", patience)
	})
}

// all does something to all clusters at once.
func (w *world) all(t *testing.T, do func(*town) error) {
	t.Helper()
	var g errgroup.Group
	for _, c := range w.towns {
		g.Go(func() error {
			if err := do(c); err != nil {
				return fmt.Errorf("cluster %s: %w", c.Name(), err)
			}
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		t.Fatal(err)
	}
}

func (w *world) compare(t *testing.T) {
	t.Helper()
	for _, c := range w.towns[1:] {
		if d := cmp.Diff(w.towns[0].seen, c.seen); d != "" {
			t.Errorf("in cluster %s it is not as in one without peers (-without +with):\n%s", c.Name(), d)
		}
	}
	t.Logf("%d things were compared, in %d clusters", len(w.towns[0].seen), len(w.towns))
}

func start(t *testing.T) *world {
	t.Helper()
	clusters := []lab.ClusterOptions{zoned(alone), zoned(borrower), zoned(lender)}
	if framework.Long() {
		clusters = append(clusters, zoned("cloud2"), zoned("cloud3"))
	}
	return open(t, clusters...)
}

// open starts clusters with Spillway in them. Up to three are towns.
func open(t testing.TB, clusters ...lab.ClusterOptions) *world {
	t.Helper()
	ctx, w := t.Context(), &world{}
	var err error
	if w.bin, err = lab.Programs(ctx, os.Stderr); err != nil {
		t.Fatal(err)
	}
	if w.lab, err = lab.Up(ctx, lab.Options{Clusters: clusters, Progress: os.Stderr}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := w.lab.Down(context.Background()); err != nil {
			t.Error(err)
		}
	})
	if err := w.lab.StartSpillway(ctx, lab.SpillwayOptions{Binary: filepath.Join(w.bin, lab.Spillwayd)}); err != nil {
		t.Fatal(err)
	}
	for _, c := range w.lab.Clusters()[:min(3, len(clusters))] {
		side, err := framework.NewSide(ctx, c, "bystanders")
		if err != nil {
			t.Fatal(err)
		}
		if err := framework.Controls(ctx, side.Kube); err != nil {
			t.Fatal(err)
		}
		w.towns = append(w.towns, &town{Side: side, seen: map[string]string{}})
	}
	return w
}

func (w *world) spillway(t testing.TB, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), filepath.Join(w.bin, "spillway"), args...)
	cmd.Env = append(os.Environ(), "KUBECONFIG="+w.lab.Kubeconfig())
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("spillway %v: %v\n%s", args, err, out)
	}
	return string(out)
}
