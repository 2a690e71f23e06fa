//go:build linux

package burst

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/e2e/podhistory"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	peeringclient "github.com/spillway-dev/spillway/peering/v1alpha1/client"
)

// These timeouts end a test that is stuck. They are not latency assertions.
const (
	// shortTimeout is for operations that take a few seconds on an idle machine.
	shortTimeout = 2 * time.Minute
	// longTimeout is for starting or moving many pods. It is below the default stabilization of five minutes, which the
	// tests override.
	longTimeout = 4 * time.Minute
)

var shared = framework.SharedFixture[*framework.ClusterPair]{
	Start: func(ctx context.Context) (*framework.ClusterPair, error) {
		return framework.Start(ctx, framework.Options{Tunnel: true, Progress: os.Stderr})
	},
	Down: func(ctx context.Context, d *framework.ClusterPair) error { return d.Down(ctx) },
}

func TestMain(m *testing.M) { os.Exit(shared.Main(m)) }

// scenario is one test or benchmark, with its own namespace at home.
type scenario struct {
	alone bool // the suite runs no other test meanwhile
	testing.TB
	*framework.ClusterPair
	ns         string
	history    *podhistory.Recorder
	policies   peeringclient.Policies
	migrations peeringclient.Migrations
}

// newScenario returns a scenario on the shared clusters. Its namespace has no offload label, so only policies and
// Migrations let pods leave.
func newScenario(t testing.TB) *scenario {
	t.Helper()
	framework.SkipUnlessLab(t)
	return newPortableScenario(t)
}

// newPortableScenario is newScenario for a test that also runs on a user's clusters.
func newPortableScenario(t testing.TB) *scenario {
	t.Helper()
	framework.SkipUnlessPair(t)
	s := &scenario{TB: t, ClusterPair: shared.Get(t), ns: framework.Namespace(strings.ToLower(t.Name()))}
	config := s.Config(framework.East)
	policies, err := peeringclient.NewPolicies(config)
	s.check(err)

	migrations, err := peeringclient.NewMigrations(config)
	s.check(err)
	s.policies = policies(s.ns)
	s.migrations = migrations(s.ns)
	s.createNamespace()
	s.recordHistory()
	t.Cleanup(func() { // runs first, while all objects still exist
		if t.Failed() {
			t.Log(s.diagnostics())
		}
	})
	return s
}

func (s *scenario) createNamespace() {
	s.Helper()
	namespaces := s.Home.CoreV1().Namespaces()
	_, err := namespaces.Create(s.Context(), &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: s.ns}}, metav1.CreateOptions{})
	s.check(err)
	s.Cleanup(func() { _ = namespaces.Delete(context.Background(), s.ns, metav1.DeleteOptions{}) })
	s.eventually(shortTimeout, "namespace "+s.ns+" is usable", func(ctx context.Context) error {
		_, err := s.Home.CoreV1().ServiceAccounts(s.ns).Get(ctx, "default", metav1.GetOptions{})
		return err
	})
}

// enableOffloading lets the namespace's pods be offloaded without a policy.
func (s *scenario) enableOffloading() {
	s.Helper()
	_, err := s.Home.CoreV1().Namespaces().Patch(s.Context(), s.ns, types.MergePatchType,
		fmt.Appendf(nil, `{"metadata":{"labels":{%q:%q}}}`, v1alpha1.LabelOffload, v1alpha1.OffloadEnabled), metav1.PatchOptions{})
	s.check(err)
}

// recordHistory records the history of the namespace's pods until the test ends.
func (s *scenario) recordHistory() {
	s.Helper()
	s.history = podhistory.New(s.Home, s.ns)
	ctx, cancel := context.WithCancel(context.Background())
	var done sync.WaitGroup
	done.Go(func() { s.history.Run(ctx) })
	s.Cleanup(func() {
		cancel()
		done.Wait()
	})

	select {
	case <-s.history.Synced():
	case <-time.After(shortTimeout):
		s.Fatal("timed out waiting for the pod watch to sync")
	}
}

// diagnostics returns the history and state of the scenario's namespace, and the end of each spillwayd log.
func (s *scenario) diagnostics() string {
	text := s.history.String() + podhistory.DumpNamespace(context.Background(), s.Config(framework.East), s.ns)
	if s.Lab == nil {
		return text
	}

	for _, cluster := range []string{framework.East, framework.West} {
		log, _ := os.ReadFile(s.Lab.Cluster(cluster).Component(lab.Spillwayd).Log())
		lines := strings.Split(strings.TrimSpace(string(log)), "\n")
		text += fmt.Sprintf("the end of the log of spillwayd in %s:\n%s\n", cluster, strings.Join(lines[max(0, len(lines)-30):], "\n"))
	}
	return text
}

// check fails the test on an error.
func (s *scenario) check(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

// eventually waits until condition returns nil, and returns how long that took.
func (s *scenario) eventually(timeout time.Duration, what string, condition func(context.Context) error) time.Duration {
	s.Helper()
	took := framework.Eventually(s, timeout, what, condition)
	s.Logf("%s: after %s", what, took.Round(10*time.Millisecond))
	return took
}

// waitForPods waits until an app has the given numbers of Ready pods at home and in the peer, and no pending or
// terminating ones.
func (s *scenario) waitForPods(timeout time.Duration, app string, home, offloaded int) time.Duration {
	s.Helper()
	return s.eventually(timeout, fmt.Sprintf("%d pods of %s at home, %d in the peer, all Ready", home, app, offloaded),
		func(context.Context) error {
			return s.checkPods(app, home, offloaded)
		})
}

func (s *scenario) checkPods(app string, home, offloaded int) error {
	if h, a, others := s.history.CurrentCounts(app); h != home || a != offloaded || others > 0 {
		return fmt.Errorf("%d Ready pods of %s are at home and %d in the peer, want %d and %d; %d others are not Ready or terminating",
			h, app, a, home, offloaded, others)
	}
	return nil
}

// expectCreated checks how many pods of an app have ever run at home and in the peer, and that none stayed without a
// node. Each move creates one pod, so this detects repeated and needless moves.
func (s *scenario) expectCreated(app string, home, offloaded int) {
	s.Helper()
	if created, h, a := s.history.Count(app); created != home+offloaded || h != home || a != offloaded {
		s.Errorf("%s had %d pods in total, %d at home and %d in the peer; want %d: %d and %d", app, created, h, a,
			home+offloaded, home, offloaded)
	}
}

// scale sets the replicas of a Deployment.
func (s *scenario) scale(name string, replicas int) {
	s.Helper()
	_, err := s.Home.AppsV1().Deployments(s.ns).Patch(s.Context(), name, types.MergePatchType,
		fmt.Appendf(nil, `{"spec":{"replicas":%d}}`, replicas), metav1.PatchOptions{})
	s.check(err)
}

// cordon sets a node's spec.unschedulable.
func (s *scenario) cordon(node string, on bool) {
	s.Helper()
	_, err := s.Home.CoreV1().Nodes().Patch(s.Context(), node, types.StrategicMergePatchType,
		fmt.Appendf(nil, `{"spec":{"unschedulable":%t}}`, on), metav1.PatchOptions{})
	s.check(err)
}

// spillway runs the CLI against home, and fails the test if it fails.
func (s *scenario) spillway(args ...string) {
	s.Helper()
	out, err := s.ClusterPair.Spillway(s.Context(), append(args, "--context", framework.East)...)
	s.Logf("spillway %s:\n%s", strings.Join(args, " "), out)
	if err != nil {
		s.Fatalf("spillway %s: %v\n%s", strings.Join(args, " "), err, out)
	}
}

// kubectl runs kubectl against home, and fails the test if it fails.
func (s *scenario) kubectl(args ...string) {
	s.Helper()
	path, err := lab.Binary(s.Context(), "kubectl", os.Stderr)
	s.check(err)
	cmd := exec.CommandContext(s.Context(), path, append(args, "--context", framework.East)...)
	cmd.Env = append(os.Environ(), "KUBECONFIG="+s.Lab.Kubeconfig())
	out, err := cmd.CombinedOutput()
	s.Logf("kubectl %s:\n%s", strings.Join(args, " "), out)
	if err != nil {
		s.Fatalf("kubectl %s: %v\n%s", strings.Join(args, " "), err, out)
	}
}

// toWest is the destination of bursts and Migrations.
func toWest() v1alpha1.Destination { return v1alpha1.Destination{Peer: framework.PeerName()} }

func toHome() v1alpha1.Destination { return v1alpha1.Destination{Home: true} }
