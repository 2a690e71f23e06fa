//go:build linux

package framework

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/e2e/lab"
)

// SharedPairEnv is the environment variable that names the lab of the pair shared between test packages. If it is set,
// Start returns that pair where the options allow it. Tests must leave the pair as they found it.
const SharedPairEnv = "SPILLWAY_PAIR"

// features describes how a pair was started. It is stored in the lab's directory for other processes.
type features struct {
	Metrics, Tunnel bool
	Debug           map[string]string
}

func (d *ClusterPair) featuresFile() string { return filepath.Join(d.Lab.Dir(), "duo.json") }

func (d *ClusterPair) writeFeatures() error {
	text, err := json.Marshal(d.features)
	if err != nil {
		return err
	}
	return os.WriteFile(d.featuresFile(), text, 0o600)
}

// attachShared attaches to the shared pair. It returns nil if there is none, or if the options require a dedicated
// pair.
func attachShared(ctx context.Context, o Options) (*ClusterPair, error) {
	name := os.Getenv(SharedPairEnv)
	if name == "" || o.InCluster || o.Storage || o.Policies || o.Nodes > 1 || o.ArgsFor != nil {
		return nil, nil
	}

	d := &ClusterPair{shared: true}
	var err error
	if d.binDir, err = lab.BuildSpillway(ctx, o.Progress); err != nil {
		return nil, err
	}
	if d.Lab, err = lab.Attach(name); err != nil {
		return nil, err
	}

	text, err := os.ReadFile(d.featuresFile())
	if err != nil {
		return nil, fmt.Errorf("read features of the shared pair: %w", err)
	}
	if err := json.Unmarshal(text, &d.features); err != nil {
		return nil, fmt.Errorf("read features of the shared pair: %w", err)
	}
	if (o.Metrics && !d.Metrics) || (o.Debug && d.Debug == nil) || o.Tunnel != d.Tunnel {
		return nil, fmt.Errorf("the shared pair does not match the requested options: it has %+v", d.features)
	}

	return d, d.connect(ctx)
}

// Attach uses the clusters east and west of a lab that `lab up --in-cluster --spillway` has started. It upgrades
// Spillway there to this checkout, and peers them. Down leaves the lab running.
func Attach(ctx context.Context, name string, progress io.Writer) (d *ClusterPair, err error) {
	d = &ClusterPair{features: features{Tunnel: true}}
	if d.binDir, err = lab.BuildSpillway(ctx, progress); err != nil {
		return nil, err
	}
	if d.Lab, err = lab.Attach(name); err != nil {
		return nil, err
	}
	if d.Lab.Cluster(East) == nil || d.Lab.Cluster(West) == nil {
		return nil, fmt.Errorf("lab %s lacks the clusters %s and %s", name, East, West)
	}
	if err := d.upgrade(ctx); err != nil {
		return nil, err
	}

	if err := d.connect(ctx); err != nil {
		return nil, err
	}
	if err := d.Peer(ctx); err != nil {
		return nil, err
	}
	return d, d.waitForTunnel(ctx)
}

// upgrade imports the image of this checkout and applies its chart. The image keeps its tag, so an annotation makes the
// controllers restart if the binary has changed.
func (d *ClusterPair) upgrade(ctx context.Context) error {
	if err := d.Lab.LoadSpillway(ctx, lab.SpillwayOptions{}); err != nil {
		return err
	}

	binary, err := os.ReadFile(filepath.Join(d.binDir, lab.Spillwayd))
	if err != nil {
		return err
	}

	annotation := fmt.Sprintf("controller.podAnnotations.binary=sha256-%x", sha256.Sum256(binary))
	for _, cluster := range []string{East, West} {
		if out, err := d.Spillway(ctx, "upgrade", "--context", cluster, "--set", annotation); err != nil {
			return fmt.Errorf("upgrade Spillway in %s: %w\n%s", cluster, err, out)
		}
	}
	return nil
}

// EnableTunnel adds the tunnel to a pair without one.
func (d *ClusterPair) EnableTunnel(ctx context.Context) error {
	if err := d.Lab.StartAgents(ctx, filepath.Join(d.binDir, lab.Spillwayd)); err != nil {
		return err
	}
	if err := d.Peer(ctx, "--tunnel", "Tunnel"); err != nil {
		return err
	}
	d.Tunnel = true
	return errors.Join(d.waitForTunnel(ctx), d.writeFeatures())
}

// releaseShared deletes the namespaces created by CreateNamespace and detaches from the lab. Tests clean up all other
// objects themselves.
func (d *ClusterPair) releaseShared(ctx context.Context) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	var errs []error
	for _, name := range d.namespaces {
		if err := d.Home.CoreV1().Namespaces().Delete(ctx, name, metav1.DeleteOptions{}); err != nil && !apierrors.IsNotFound(err) {
			errs = append(errs, err)
		}
	}
	d.namespaces = nil
	return errors.Join(append(errs, d.Lab.Down(ctx))...)
}
