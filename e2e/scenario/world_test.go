//go:build linux

package scenario

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"k8s.io/client-go/rest"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	peeringclient "github.com/spillway-dev/spillway/peering/v1alpha1/client"
)

const (
	root      = "../.." // of the module
	east      = "east"  // the consumer, its context, and the name of its Peering at the provider
	west      = "west"  // the provider, its context, and the name of its Peering at the consumer
	nodeName  = "spillway-" + west
	userAgent = "scenario" // of the requests that tests make
)

// worlds are what the tests run on, each on one of its own: some kill spillwayd or cut off a cluster.
var worlds = framework.Pool[*world]{
	Size:  3,
	Start: func(ctx context.Context) (*world, error) { return newWorld(ctx, lab.DefaultClusters(4)) },
	Down:  func(ctx context.Context, w *world) error { return w.lab.Down(ctx) },
}

func TestMain(m *testing.M) { os.Exit(worlds.Main(m)) }

// world is a running lab with a Spillway in each cluster.
type world struct {
	lab                *lab.Lab
	bin                string // folder with spillway and spillwayd
	consumer, provider *side
	others             []*side // further providers, where a test has asked for them
}

// side is one cluster of a world.
type side struct {
	*framework.Side
	id        string
	spillwayd *lab.Proc
}

// newWorld starts a lab with these clusters, consumer first, and a Spillway in each.
func newWorld(ctx context.Context, clusters []lab.ClusterOptions) (w *world, err error) {
	w = &world{}
	defer func() {
		if err != nil {
			if w.lab != nil {
				err = errors.Join(err, w.lab.Down(ctx))
			}
			w = nil
		}
	}()
	if w.bin, err = lab.Programs(ctx, os.Stderr); err != nil {
		return w, err
	}
	if w.lab, err = lab.Up(ctx, lab.Options{Clusters: clusters, Audit: true, Progress: os.Stderr}); err != nil {
		return w, err
	}
	var sides []*side
	for _, c := range w.lab.Clusters() {
		one, err := startSide(ctx, w, c)
		if err != nil {
			return w, fmt.Errorf("start Spillway in cluster %s: %w", c.Name(), err)
		}
		sides = append(sides, one)
	}
	w.consumer, w.provider, w.others = sides[0], sides[1], sides[2:]
	return w, w.awaitLeaders(ctx)
}

func startSide(ctx context.Context, w *world, c *lab.Cluster) (*side, error) {
	found, err := framework.NewSide(ctx, c, userAgent)
	if err != nil {
		return nil, err
	}
	s := &side{Side: found}
	if s.id, err = peeringclient.OwnID(ctx, s.Kube); err != nil {
		return nil, err
	}
	kubeconfig, err := c.InstallSpillway(ctx)
	if err != nil {
		return nil, err
	}
	s.spillwayd, err = w.lab.Start(ctx, lab.Process{
		Name: c.Name() + "-spillwayd", Path: filepath.Join(w.bin, "spillwayd"),
		Args: []string{"controller", "--kubeconfig", kubeconfig, "--context", c.Name(), "--log-level", "debug", "--webhook-address", "127.0.0.1:0"},
	})
	return s, err
}

// awaitLeaders waits until both spillwayd work: peering asks for that.
func (w *world) awaitLeaders(ctx context.Context) error {
	for _, s := range append([]*side{w.consumer, w.provider}, w.others...) {
		if err := framework.Until(ctx, soon, s.led); err != nil {
			return fmt.Errorf("wait for spillwayd in cluster %s: %w\n%s", s.Name(), err, logTail(s.spillwayd, 20))
		}
	}
	return nil
}

// led says whether a spillwayd holds the Lease.
func (s *side) led(ctx context.Context) error {
	lease, err := s.Kube.CoordinationV1().Leases(v1alpha1.SystemNamespace).Get(ctx, v1alpha1.ControllerLease, getOptions())
	if err == nil && (lease.Spec.HolderIdentity == nil || *lease.Spec.HolderIdentity == "") {
		return errors.New("nobody holds the Lease")
	}
	return err
}

// result is what a run of the command line left.
type result struct {
	code           int
	stdout, stderr string
	took           time.Duration
}

// outcome is the part that tests read of what peer and unpeer print with -o json.
type outcome struct {
	OK      bool     `json:"ok"`
	Changed bool     `json:"changed"`
	Nodes   []string `json:"nodes"`
	Remains []string `json:"remains"`
	Error   *struct {
		Message, Action string
	} `json:"error"`
}

func (r result) parse() (outcome, error) {
	var o outcome
	if err := json.Unmarshal([]byte(r.stdout), &o); err != nil {
		return o, fmt.Errorf("parse the JSON of spillway: %w\n%s", err, r)
	}
	return o, nil
}

func (r result) String() string {
	return fmt.Sprintf("exit code %d after %s\n%s%s", r.code, r.took.Round(time.Millisecond), r.stdout, r.stderr)
}

// spillway runs the command line program with the lab's kubeconfig.
func (w *world) spillway(ctx context.Context, args ...string) result {
	var stdout, stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, filepath.Join(w.bin, "spillway"), args...)
	cmd.Env = append(os.Environ(), "KUBECONFIG="+w.lab.Kubeconfig())
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	begun := time.Now()
	err := cmd.Run()
	r := result{code: cmd.ProcessState.ExitCode(), stdout: stdout.String(), stderr: stderr.String(), took: time.Since(begun)}
	if err != nil && r.code <= 0 {
		r.stderr += err.Error()
	}
	return r
}

// peerArgs are those of the peering that tests use.
func peerArgs(more ...string) []string {
	return append([]string{"peer", "--context", east, "--remote-context", west}, more...)
}

func logTail(p *lab.Proc, lines int) string {
	if p == nil {
		return ""
	}
	text, err := os.ReadFile(p.Log())
	if err != nil {
		return err.Error()
	}
	all := strings.Split(strings.TrimSpace(string(text)), "\n")
	return strings.Join(all[max(0, len(all)-lines):], "\n")
}

// restConfigAs is a way to the cluster with another credential.
func (s *side) restConfigAs(token string) *rest.Config {
	config := s.Config()
	config.CertData, config.KeyData = nil, nil
	config.BearerToken = token
	return config
}
