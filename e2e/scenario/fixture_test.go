//go:build linux

package scenario

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"k8s.io/client-go/rest"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	peeringclient "github.com/spillway-dev/spillway/peering/v1alpha1/client"
)

const (
	east      = "east" // the consumer's name and context, and the name of its Peering in the provider
	west      = "west" // the provider's name and context, and the name of its Peering in the consumer
	nodeName  = "spillway-" + west
	userAgent = "scenario" // identifies the tests' requests
)

// fixtures gives each test exclusive use of a fixture, because some tests kill spillwayd or disconnect a cluster.
var fixtures = framework.Pool[*fixture]{
	Size:  poolSize(),
	Start: func(ctx context.Context) (*fixture, error) { return newFixture(ctx, lab.DefaultClusters(4)) },
	Down:  func(ctx context.Context, w *fixture) error { return w.lab.Down(ctx) },
}

// poolSize returns the number of labs. The tests mostly wait, so it takes five to keep two cores busy. Each lab needs over
// 1 GiB of memory, and the long form needs more CPU.
func poolSize() int {
	var machine syscall.Sysinfo_t
	if err := syscall.Sysinfo(&machine); err != nil || uint64(machine.Totalram)*uint64(machine.Unit) < 12<<30 {
		return 3
	}
	return framework.ShortOrLong(5, 3)
}

func TestMain(m *testing.M) { os.Exit(fixtures.Main(m)) }

// fixture is a running lab with spillwayd in each cluster.
type fixture struct {
	lab                *lab.Lab
	binDir             string // directory with the spillway and spillwayd binaries
	consumer, provider *testCluster
	extraProviders     []*testCluster // additional providers, if the test requested any
}

// testCluster is one cluster of a fixture.
type testCluster struct {
	*framework.ClusterClients
	id        string
	spillwayd *lab.Proc
	// metricsURL is where spillwayd serves its metrics.
	metricsURL string
}

// newFixture starts a lab with the given clusters, consumer first, and runs spillwayd in each.
func newFixture(ctx context.Context, clusters []lab.ClusterOptions) (w *fixture, err error) {
	w = &fixture{}
	defer func() {
		if err != nil {
			if w.lab != nil {
				err = errors.Join(err, w.lab.Down(ctx))
			}
			w = nil
		}
	}()

	if w.binDir, err = lab.BuildSpillway(ctx, os.Stderr); err != nil {
		return w, err
	}
	if w.lab, err = lab.Up(ctx, lab.Options{Clusters: clusters, Audit: true, Progress: os.Stderr}); err != nil {
		return w, err
	}

	var testClusters []*testCluster
	for _, c := range w.lab.Clusters() {
		started, err := startCluster(ctx, w, c)
		if err != nil {
			return w, fmt.Errorf("start Spillway in cluster %s: %w", c.Name(), err)
		}
		testClusters = append(testClusters, started)
	}

	w.consumer = testClusters[0]
	w.provider = testClusters[1]
	w.extraProviders = testClusters[2:]
	return w, w.awaitLeaders(ctx)
}

func startCluster(ctx context.Context, w *fixture, c *lab.Cluster) (*testCluster, error) {
	base, err := framework.NewClusterClients(ctx, c, userAgent)
	if err != nil {
		return nil, err
	}

	s := &testCluster{ClusterClients: base}
	if s.id, err = peeringclient.OwnID(ctx, s.Kube); err != nil {
		return nil, err
	}

	kubeconfig, err := c.InstallSpillway(ctx)
	if err != nil {
		return nil, err
	}

	// Not 127.0.0.1, where a client could take the port while spillwayd restarts.
	listener, err := net.Listen("tcp", "127.0.48.1:0")
	if err != nil {
		return nil, err
	}

	address := listener.Addr().String()
	_ = listener.Close()
	s.metricsURL = "http://" + address + "/metrics"
	s.spillwayd, err = w.lab.Start(ctx, lab.Process{
		Name: c.Name() + "-spillwayd", Path: filepath.Join(w.binDir, "spillwayd"),
		Args: []string{"controller", "--kubeconfig", kubeconfig, "--context", c.Name(), "--log-level", "debug",
			"--webhook-address", "127.0.0.1:0", "--http-address", address},
	})
	return s, err
}

// awaitLeaders waits until spillwayd is the leader in every cluster, which peering requires.
func (w *fixture) awaitLeaders(ctx context.Context) error {
	for _, s := range append([]*testCluster{w.consumer, w.provider}, w.extraProviders...) {
		if err := framework.PollUntil(ctx, shortTimeout, s.checkLeader); err != nil {
			return fmt.Errorf("wait for spillwayd in cluster %s: %w\n%s", s.Name(), err, logTail(s.spillwayd, 20))
		}
	}
	return nil
}

// checkLeader returns an error unless a spillwayd holds the leader election Lease.
func (s *testCluster) checkLeader(ctx context.Context) error {
	lease, err := s.Kube.CoordinationV1().Leases(v1alpha1.SystemNamespace).Get(ctx, v1alpha1.ControllerLease, getOptions())
	if err == nil && (lease.Spec.HolderIdentity == nil || *lease.Spec.HolderIdentity == "") {
		return errors.New("the Lease has no holder")
	}
	return err
}

// cliResult is the result of one run of the CLI.
type cliResult struct {
	code           int
	stdout, stderr string
	took           time.Duration
}

// peerOutput holds the fields that tests read from the -o json output of peer and unpeer.
type peerOutput struct {
	OK      bool     `json:"ok"`
	Changed bool     `json:"changed"`
	Nodes   []string `json:"nodes"`
	Remains []string `json:"remains"`
	Error   *struct {
		Message, Action string
	} `json:"error"`
}

func (r cliResult) parse() (peerOutput, error) {
	var o peerOutput
	if err := json.Unmarshal([]byte(r.stdout), &o); err != nil {
		return o, fmt.Errorf("parse the JSON of spillway: %w\n%s", err, r)
	}
	return o, nil
}

func (r cliResult) String() string {
	return fmt.Sprintf("exit code %d after %s\n%s%s", r.code, r.took.Round(time.Millisecond), r.stdout, r.stderr)
}

// spillway runs the CLI with the lab's kubeconfig.
func (w *fixture) spillway(ctx context.Context, args ...string) cliResult {
	var stdout, stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, filepath.Join(w.binDir, "spillway"), args...)
	cmd.Env = append(os.Environ(), "KUBECONFIG="+w.lab.Kubeconfig())
	cmd.Stdout = &stdout
	cmd.Stderr = &stderr

	start := time.Now()
	err := cmd.Run()
	r := cliResult{code: cmd.ProcessState.ExitCode(), stdout: stdout.String(), stderr: stderr.String(), took: time.Since(start)}
	if err != nil && r.code <= 0 {
		r.stderr += err.Error()
	}
	return r
}

// peerArgs returns the arguments that peer east with west, followed by extra.
func peerArgs(extra ...string) []string {
	return append([]string{"peer", "--context", east, "--remote-context", west}, extra...)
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

// restConfigAs returns a client config that authenticates with the given token.
func (s *testCluster) restConfigAs(token string) *rest.Config {
	config := s.Config()
	config.CertData = nil
	config.KeyData = nil
	config.BearerToken = token
	return config
}
