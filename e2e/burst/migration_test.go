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
	"github.com/spillway-dev/spillway/e2e/load"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	webPods = 10
	// migrationTimeout bounds a whole Migration. It is below the default step timeout, so only the gate can cause a
	// rollback.
	migrationTimeout = 8 * time.Minute
)

// TestStagedMigration moves a Deployment of 10 to the peer in three steps and back in one, while a pod at home sends
// 200 requests per second (120 in the short form) through its Service. Then a gate that fails in the second step rolls
// a Migration back. No request may fail, or stall while a control does not.
func TestStagedMigration(t *testing.T) {
	s := newPortableScenario(t)
	s.alone = true
	address := s.createService("web")
	s.createDeployment("web", webPods, server(drainPeriod()))
	s.waitForPods(longTimeout, "web", webPods, 0)
	requests, stop := s.startLoad("http://" + address + "/")
	defer stop(time.Now())

	start := time.Now()
	s.migrate("forward", v1alpha1.MigrationSpec{To: toWest(), Steps: []int32{10, 50, 100},
		Gate:          soakGate(framework.ShortOrLong(time.Second, 3*time.Second)),
		MaxConcurrent: framework.ShortOrLong(ptr.To[int32](webPods/2), nil)})
	s.waitForPhase("forward", migrationTimeout, v1alpha1.MigrationCompleted)
	s.waitForPods(shortTimeout, "web", 0, webPods)
	s.expectCreated("web", webPods, webPods)
	s.expectNoFailures("forward", requests, start)
	s.expectAllRespond(requests, true)

	start = time.Now()
	s.migrate("home", v1alpha1.MigrationSpec{To: toHome(), Gate: soakGate(time.Second), MaxConcurrent: ptr.To[int32](webPods / 2)})
	s.waitForPhase("home", migrationTimeout, v1alpha1.MigrationCompleted)
	s.waitForPods(shortTimeout, "web", webPods, 0)
	s.expectCreated("web", 2*webPods, webPods)
	s.expectNoFailures("home", requests, start)
	s.expectAllRespond(requests, false)

	if !framework.InLab() {
		t.Log("the failing gate needs the lab, whose controller reaches a server of this process")
		return
	}

	start = time.Now()
	s.migrateWithFailingGate()
	s.waitForPods(shortTimeout, "web", webPods, 0)
	// One pod moved in the first step and four in the second, and all five returned.
	s.expectCreated("web", 2*webPods+webPods/2, webPods+webPods/2)
	s.expectNoFailures("with a gate that fails", requests, start)
	s.expectAllRespond(requests, false)
}

// migrateWithFailingGate runs a Migration whose gate passes in the first step and fails from the second on, and waits
// for the rollback.
func (s *scenario) migrateWithFailingGate() {
	s.Helper()
	var failing atomic.Bool
	var once sync.Once
	failed := make(chan struct{})
	gate := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if failing.Load() {
			once.Do(func() { close(failed) })
			w.WriteHeader(http.StatusInternalServerError)
		}
	}))

	s.Cleanup(gate.Close)
	gateSpec := soakGate(3 * time.Second)
	gateSpec.HTTP = &v1alpha1.HTTPGate{URL: gate.URL + "/"}
	s.migrate("gated", v1alpha1.MigrationSpec{To: toWest(), Steps: []int32{10, 50, 100}, Gate: gateSpec,
		MaxConcurrent: framework.ShortOrLong(ptr.To[int32](webPods/2), nil)})

	s.eventually(migrationTimeout, "the second step begins", func(ctx context.Context) error {
		m, err := s.migrations.Get(ctx, "gated", metav1.GetOptions{})
		if err == nil && m.Status.Step < 2 {
			err = fmt.Errorf("its status is %+v", m.Status)
		}
		return err
	})

	failing.Store(true)
	select {
	case <-failed:
	case <-time.After(migrationTimeout):
		s.Fatal("the gate was not queried in the second step")
	}

	m := s.waitForPhase("gated", longTimeout, v1alpha1.MigrationRolledBack)
	s.waitForPods(longTimeout, "web", webPods, 0)
	if c := conditionOf(m, v1alpha1.ConditionGateHolds); c == nil || c.Status != metav1.ConditionFalse {
		s.Errorf("the condition of the gate is %+v, want False", c)
	}
}

func soakGate(d time.Duration) v1alpha1.MigrationGate {
	return v1alpha1.MigrationGate{Soak: &metav1.Duration{Duration: d}}
}

// migrate creates a Migration. Its workload defaults to the Deployment "web".
func (s *scenario) migrate(name string, spec v1alpha1.MigrationSpec) {
	s.Helper()
	if spec.Workloads.Names == nil {
		spec.Workloads.Names = []v1alpha1.WorkloadName{{Kind: v1alpha1.WorkloadDeployment, Name: "web"}}
	}
	_, err := s.migrations.Create(s.Context(),
		&v1alpha1.Migration{ObjectMeta: metav1.ObjectMeta{Name: name, Namespace: s.ns}, Spec: spec}, metav1.CreateOptions{})
	s.check(err)
}

// waitForPhase waits until a Migration has finished or paused, and fails the test unless its phase is want.
func (s *scenario) waitForPhase(name string, timeout time.Duration, want v1alpha1.MigrationPhase) *v1alpha1.Migration {
	s.Helper()
	var m *v1alpha1.Migration
	final := []v1alpha1.MigrationPhase{v1alpha1.MigrationRefused, v1alpha1.MigrationRolledBack,
		v1alpha1.MigrationCompleted, v1alpha1.MigrationPaused}
	s.eventually(timeout, fmt.Sprintf("Migration %s is %s", name, want), func(ctx context.Context) (err error) {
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

// startControl starts a server at home, and returns a URL that pods at home reach without Spillway.
func (s *scenario) startControl() string {
	s.Helper()
	pods := s.Home.CoreV1().Pods(s.ns)
	_, err := pods.Create(s.Context(),
		&corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: "control", Labels: appLabels("control")}, Spec: server(0)}, metav1.CreateOptions{})
	s.check(err)
	s.waitForPods(shortTimeout, "control", 1, 0)
	pod, err := pods.Get(s.Context(), "control", metav1.GetOptions{})
	s.check(err)
	return fmt.Sprintf("http://%s:%d/", pod.Status.PodIP, port)
}

// startLoad starts a pod at home that requests a URL at a steady rate. stop deletes the pod, waits for the requests in
// flight, which may still time out, and fails the test if any request has failed since start. In a test that runs
// alone, a stalled request has failed too.
func (s *scenario) startLoad(url string) (tally *load.Collector, stop func(start time.Time)) {
	s.Helper()
	tally = &load.Collector{}
	control := s.startControl()
	spec := corev1.PodSpec{TerminationGracePeriodSeconds: ptr.To(int64(2 * load.Timeout.Seconds())), Containers: []corev1.Container{{
		Name: "app", Image: framework.AppImage(), ImagePullPolicy: framework.PullPolicy(),
		Args: []string{"load", url, fmt.Sprint(framework.RequestRate()), load.Timeout.String(), control},
	}}}
	pods := s.Home.CoreV1().Pods(s.ns)
	_, err := pods.Create(s.Context(),
		&corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: "client", Labels: appLabels("client")}, Spec: spec}, metav1.CreateOptions{})
	s.check(err)
	s.waitForPods(shortTimeout, "client", 1, 0)

	lines, err := pods.GetLogs("client", &corev1.PodLogOptions{Follow: true}).Stream(context.Background())
	s.check(err)
	done := make(chan struct{})
	go func() {
		defer close(done)
		_, _ = io.Copy(tally, lines) // expectNoFailures detects a log that ends early
	}()
	s.Cleanup(func() {
		_ = lines.Close()
		<-done
	})

	s.eventually(shortTimeout, "the requests begin", func(context.Context) error {
		if sum := tally.Since(time.Time{}); sum.Seconds < 3 {
			return fmt.Errorf("after %s", sum)
		}
		return nil
	})

	return tally, func(start time.Time) {
		s.Helper()
		s.check(pods.Delete(s.Context(), "client", metav1.DeleteOptions{}))
		select {
		case <-done:
		case <-time.After(shortTimeout):
			s.Fatal("the client's log does not end")
		}

		if sum := tally.Since(start); sum.Failed > 0 || (s.alone && len(sum.Stalled()) > 0) {
			s.Errorf("over the whole test: %s", sum)
		}
	}
}

// expectNoFailures fails the test if a request has failed since start, or if the client has not been sending requests
// from then until now.
func (s *scenario) expectNoFailures(stage string, requests *load.Collector, start time.Time) {
	s.Helper()
	now := time.Now()
	during := requests.Since(start)
	s.eventually(shortTimeout, "the client still makes requests", func(context.Context) error {
		if sum := requests.Since(now.Add(2 * time.Second)); sum.OK+sum.Failed == 0 {
			return fmt.Errorf("its last report is from %s", requests.Last())
		}
		return nil
	})

	sum := requests.Since(start)
	s.Logf("%s: %s", stage, sum)
	if sum.Failed > 0 {
		s.Errorf("%s: %d requests failed", stage, sum.Failed)
	}
	if during.OK == 0 {
		s.Errorf("%s: no request was answered meanwhile", stage)
	}
}

// expectAllRespond fails the test unless all pods of "web", and no others, respond from now on. offloaded is whether
// they must be in the peer.
func (s *scenario) expectAllRespond(requests *load.Collector, offloaded bool) {
	s.Helper()
	since := requests.Last()
	var sum load.Summary
	s.eventually(shortTimeout, "all pods answer", func(context.Context) error {
		sum = requests.Since(since)
		if len(sum.Pods) < webPods {
			return fmt.Errorf("%d of %d have answered: %v", len(sum.Pods), webPods, sum)
		}
		return nil
	})

	want := map[string]bool{}
	for _, l := range s.history.Records("web") {
		if l.Deleted.IsZero() {
			want[l.Name] = true
		}
		if l.Deleted.IsZero() && l.IsOffloaded() != offloaded {
			s.Errorf("pod %s is on node %s", l.Name, l.Node)
		}
	}

	for _, name := range slices.Sorted(maps.Keys(sum.Pods)) {
		if !want[name] {
			s.Errorf("%q, which is no longer a pod of web, has answered %d requests", name, sum.Pods[name])
		}
		delete(want, name)
	}

	if len(want) > 0 {
		s.Errorf("%s have not answered: %v", strings.Join(slices.Sorted(maps.Keys(want)), ", "), sum)
	}

	for node := range sum.Nodes {
		if strings.HasPrefix(node, "spillway-") != offloaded {
			s.Errorf("answers came from node %s: %v", node, sum)
		}
	}
}
