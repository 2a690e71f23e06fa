//go:build linux

package burst

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab/realnode"
	"github.com/spillway-dev/spillway/e2e/load"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	webPods = 10
	// oneMigration is the timeout of a whole Migration. It is below the default timeout of a step, so a rollback is the gate's doing.
	oneMigration = 8 * time.Minute
	// requestTimeout is how long a request may take before it counts as failed.
	requestTimeout = 30 * time.Second
)

// TestStagedMigration: a Deployment of 10 moves to the peer in three steps and comes home in one, while 200 requests per second (120 in the short form) go
// through its Service from a pod at home; then a gate that fails in the second step takes back what has moved. No request fails.
func TestStagedMigration(t *testing.T) {
	s := begin(t)
	address := s.service("web")
	s.deployment("web", webPods, server(draining()))
	s.are(slow, "web", webPods, 0)
	asked, stop := s.ask("http://" + address + "/")
	defer stop(time.Now())

	began := time.Now()
	s.migrate("forward", v1alpha1.MigrationSpec{To: west(), Steps: []int32{10, 50, 100}, Gate: soaking(framework.Times(time.Second, 3*time.Second)),
		MaxConcurrent: framework.Times(ptr.To[int32](webPods/2), nil)})
	s.phase("forward", oneMigration, v1alpha1.MigrationCompleted)
	s.are(soon, "web", 0, webPods)
	s.ever("web", webPods, webPods)
	s.noneFailed("forward", asked, began)
	s.allAnswered(asked, true)

	began = time.Now()
	s.migrate("home", v1alpha1.MigrationSpec{To: atHome(), Gate: soaking(time.Second), MaxConcurrent: ptr.To[int32](webPods / 2)})
	s.phase("home", oneMigration, v1alpha1.MigrationCompleted)
	s.are(soon, "web", webPods, 0)
	s.ever("web", 2*webPods, webPods)
	s.noneFailed("home", asked, began)
	s.allAnswered(asked, false)

	began = time.Now()
	s.failingGate()
	s.are(soon, "web", webPods, 0)
	// One pod went with the first step, four with the second, and all five came back.
	s.ever("web", 2*webPods+webPods/2, webPods+webPods/2)
	s.noneFailed("with a gate that fails", asked, began)
	s.allAnswered(asked, false)
}

// failingGate migrates with a gate that holds in the first step and fails from the second on, and waits until all is taken back.
func (s *scenario) failingGate() {
	s.Helper()
	var broken atomic.Bool
	var once sync.Once
	failed := make(chan struct{})
	gate := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if broken.Load() {
			once.Do(func() { close(failed) })
			w.WriteHeader(http.StatusInternalServerError)
		}
	}))
	s.Cleanup(gate.Close)
	holds := soaking(3 * time.Second)
	holds.HTTP = &v1alpha1.HTTPGate{URL: gate.URL + "/"}
	s.migrate("gated", v1alpha1.MigrationSpec{To: west(), Steps: []int32{10, 50, 100}, Gate: holds,
		MaxConcurrent: framework.Times(ptr.To[int32](webPods/2), nil)})
	s.eventually(oneMigration, "the second step begins", func(ctx context.Context) error {
		m, err := s.migrations.Get(ctx, "gated", metav1.GetOptions{})
		if err == nil && m.Status.Step < 2 {
			err = fmt.Errorf("its status is %+v", m.Status)
		}
		return err
	})
	broken.Store(true)
	select {
	case <-failed:
	case <-time.After(oneMigration):
		s.Fatal("nobody asks the gate in the second step")
	}
	m := s.phase("gated", slow, v1alpha1.MigrationRolledBack)
	s.are(slow, "web", webPods, 0)
	if c := conditionOf(m, v1alpha1.ConditionGateHolds); c == nil || c.Status != metav1.ConditionFalse {
		s.Errorf("the condition of the gate is %+v, want False", c)
	}
}

func soaking(d time.Duration) v1alpha1.MigrationGate {
	return v1alpha1.MigrationGate{Soak: &metav1.Duration{Duration: d}}
}

// migrate makes a Migration; what it moves is Deployment web unless it says so.
func (s *scenario) migrate(name string, spec v1alpha1.MigrationSpec) {
	s.Helper()
	if spec.Workloads.Names == nil {
		spec.Workloads.Names = []v1alpha1.WorkloadName{{Kind: v1alpha1.WorkloadDeployment, Name: "web"}}
	}
	_, err := s.migrations.Create(s.Context(), &v1alpha1.Migration{ObjectMeta: metav1.ObjectMeta{Name: name, Namespace: s.ns}, Spec: spec}, metav1.CreateOptions{})
	s.check(err)
}

// phase waits until a Migration has ended in this phase.
func (s *scenario) phase(name string, within time.Duration, want v1alpha1.MigrationPhase) *v1alpha1.Migration {
	s.Helper()
	var m *v1alpha1.Migration
	final := []v1alpha1.MigrationPhase{v1alpha1.MigrationRefused, v1alpha1.MigrationRolledBack, v1alpha1.MigrationCompleted, v1alpha1.MigrationPaused}
	s.eventually(within, fmt.Sprintf("Migration %s is %s", name, want), func(ctx context.Context) (err error) {
		if m, err = s.migrations.Get(ctx, name, metav1.GetOptions{}); err != nil || slices.Contains(final, m.Status.Phase) {
			return err
		}
		return fmt.Errorf("it is %s, share %d, moved %s: %s", m.Status.Phase, m.Status.Share, m.Status.Moved, m.Status.Message)
	})
	if m.Status.Phase != want {
		s.Fatalf("Migration %s is %s, want %s: %s", name, m.Status.Phase, want, m.Status.Message)
	}
	return m
}

func conditionOf(m *v1alpha1.Migration, kind string) *metav1.Condition {
	for i := range m.Status.Conditions {
		if m.Status.Conditions[i].Type == kind {
			return &m.Status.Conditions[i]
		}
	}
	return nil
}

// ask starts a pod at home that requests a URL at a steady rate. stop ends the pod, waits for the requests in flight, which may yet time out,
// and fails the test if a request has failed since began.
func (s *scenario) ask(url string) (tally *load.Tally, stop func(began time.Time)) {
	s.Helper()
	tally = &load.Tally{}
	spec := corev1.PodSpec{TerminationGracePeriodSeconds: ptr.To(int64(2 * requestTimeout.Seconds())), Containers: []corev1.Container{{
		Name: "app", Image: realnode.AppImage, ImagePullPolicy: corev1.PullNever, Args: []string{"load", url, fmt.Sprint(framework.RequestRate()), requestTimeout.String()},
	}}}
	pods := s.Home.CoreV1().Pods(s.ns)
	_, err := pods.Create(s.Context(), &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: "client", Labels: labelled("client")}, Spec: spec}, metav1.CreateOptions{})
	s.check(err)
	s.are(soon, "client", 1, 0)
	lines, err := pods.GetLogs("client", &corev1.PodLogOptions{Follow: true}).Stream(context.Background())
	s.check(err)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_, _ = io.Copy(tally, lines) // noneFailed notices a log that ends early
	}()
	s.Cleanup(func() { _ = lines.Close(); <-ended })
	s.eventually(soon, "the requests begin", func(context.Context) error {
		if sum := tally.Since(time.Time{}); sum.Seconds < 3 {
			return fmt.Errorf("after %s", sum)
		}
		return nil
	})
	return tally, func(began time.Time) {
		s.Helper()
		s.check(pods.Delete(s.Context(), "client", metav1.DeleteOptions{}))
		select {
		case <-ended:
		case <-time.After(soon):
			s.Fatal("the client's log does not end")
		}
		if sum := tally.Since(began); sum.Failed > 0 {
			s.Errorf("over the whole test: %s", sum)
		}
	}
}

// noneFailed fails the test if a request has failed since began, or if the client did not make requests from then until now.
func (s *scenario) noneFailed(what string, asked *load.Tally, began time.Time) {
	s.Helper()
	now := time.Now()
	during := asked.Since(began)
	s.eventually(soon, "the client still makes requests", func(context.Context) error {
		if sum := asked.Since(now.Add(2 * time.Second)); sum.OK+sum.Failed == 0 {
			return fmt.Errorf("its last report is from %s", asked.Last())
		}
		return nil
	})
	sum := asked.Since(began)
	s.Logf("%s: %s", what, sum)
	if sum.Failed > 0 {
		s.Errorf("%s: %d requests failed", what, sum.Failed)
	}
	if during.OK == 0 {
		s.Errorf("%s: no request was answered meanwhile", what)
	}
}

// allAnswered fails the test unless every pod of web, and no other, answers from now on, from the cluster it is in.
func (s *scenario) allAnswered(asked *load.Tally, away bool) {
	s.Helper()
	since := asked.Last()
	var sum load.Sum
	s.eventually(soon, "all pods answer", func(context.Context) error {
		if sum = asked.Since(since); len(sum.Pods) < webPods {
			return fmt.Errorf("%d of %d have answered: %v", len(sum.Pods), webPods, sum)
		}
		return nil
	})
	want := map[string]bool{}
	for _, l := range s.trail.Of("web") {
		if l.Gone.IsZero() {
			want[l.Name] = true
		}
		if l.Gone.IsZero() && l.Away() != away {
			s.Errorf("pod %s is on node %s", l.Name, l.Node)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(sum.Pods)) {
		if !want[name] {
			s.Errorf("%q, which is no pod of web any more, has answered %d requests", name, sum.Pods[name])
		}
		delete(want, name)
	}
	if len(want) > 0 {
		s.Errorf("%s have not answered: %v", strings.Join(slices.Sorted(maps.Keys(want)), ", "), sum)
	}
	for node := range sum.Nodes {
		if strings.Contains(node, framework.West) != away {
			s.Errorf("answers came from node %s: %v", node, sum)
		}
	}
}
