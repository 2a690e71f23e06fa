//go:build linux

package framework

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/e2e/lab"
)

// HandedPair is the environment variable that names the lab of a pair that is handed from package to package: Start then gives that one,
// if it is as was asked for. Who gets it leaves it as it was.
const HandedPair = "SPILLWAY_PAIR"

// features are what a pair has, as a file in the lab's folder says.
type features struct {
	Metrics, Tunnel bool
	Debug           map[string]string
}

func (d *Duo) featuresFile() string { return filepath.Join(d.Lab.Dir(), "duo.json") }

func (d *Duo) tellFeatures() error {
	text, err := json.Marshal(d.features)
	if err != nil {
		return err
	}
	return os.WriteFile(d.featuresFile(), text, 0o600)
}

// handed gives the pair that was handed to this process; nil when there is none, or when something is asked for that only a pair of one's
// own can have.
func handed(ctx context.Context, o Options) (*Duo, error) {
	name := os.Getenv(HandedPair)
	if name == "" || o.InCluster || o.Storage || o.ArgsOf != nil {
		return nil, nil
	}
	d := &Duo{handed: true}
	var err error
	if d.bin, err = lab.Programs(ctx, o.Progress); err != nil {
		return nil, err
	}
	if d.Lab, err = lab.Attach(name); err != nil {
		return nil, err
	}
	text, err := os.ReadFile(d.featuresFile())
	if err != nil {
		return nil, fmt.Errorf("read what the pair has: %w", err)
	}
	if err := json.Unmarshal(text, &d.features); err != nil {
		return nil, fmt.Errorf("read what the pair has: %w", err)
	}
	if o.Metrics && !d.Metrics || o.Debug && d.Debug == nil || o.Tunnel != d.Tunnel {
		return nil, fmt.Errorf("the pair that was handed over is another than was asked for: it has %+v", d.features)
	}
	return d, d.connect(ctx)
}

// Join adds the tunnel to a pair without one.
func (d *Duo) Join(ctx context.Context) error {
	if err := d.Lab.StartAgents(ctx, filepath.Join(d.bin, lab.Spillwayd)); err != nil {
		return err
	}
	if err := d.Peer(ctx, "--tunnel", "Tunnel"); err != nil {
		return err
	}
	d.Tunnel = true
	return errors.Join(d.joined(ctx), d.tellFeatures())
}

// giveBack removes the namespaces that were made by Namespace. Everything else is the business of who made it.
func (d *Duo) giveBack(ctx context.Context) error {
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
