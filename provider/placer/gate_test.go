package placer

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/utils/clock"

	"github.com/spillway-dev/spillway/internal/runtime/informer/informertest"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement/migration"
)

func newTestGateRunner(t *testing.T, objects ...*batchv1.CronJob) *gateRunner {
	client := informertest.NewClientset()
	for _, o := range objects {
		if err := client.Tracker().Add(o); err != nil {
			t.Fatal(err)
		}
	}
	return newGateRunner(Config{Client: client, Clock: clock.RealClock{}})
}

// gatingMigration returns a Migration whose soak starts now.
func gatingMigration(gate v1alpha1.MigrationGate) *v1alpha1.Migration {
	now := metav1.Now()
	return &v1alpha1.Migration{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "go", UID: "m"},
		Spec:   v1alpha1.MigrationSpec{Gate: gate},
		Status: v1alpha1.MigrationStatus{Phase: v1alpha1.MigrationGating, Step: 1, ReadyTime: &now}}
}

// runGate runs a Migration's gate and returns the final result.
func runGate(t *testing.T, g *gateRunner, mg *v1alpha1.Migration) migration.GateView {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	if _, restarted := g.view(mg); !restarted {
		t.Error("restarted = false before the gate ran")
	}

	g.sync(ctx, mg)
	g.sync(ctx, mg) // must not start a second run
	g.wg.Wait()
	v, restarted := g.view(mg)
	if restarted {
		t.Error("restarted = true after the gate ran")
	}
	return v
}

func expectGate(t *testing.T, v migration.GateView, state migration.GateState, why string) {
	t.Helper()
	if v.State != state || !strings.Contains(v.Why, why) {
		t.Errorf("gate = %q: %q, want %q with %q", v.State, v.Why, state, why)
	}
}

// handlerTransport is an [http.RoundTripper] that calls a handler, so that a gate can run in virtual time.
type handlerTransport map[string]http.HandlerFunc // by host

func (h handlerTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	handler := h[r.URL.Host]
	if handler == nil {
		return nil, syscall.ECONNREFUSED
	}
	w := httptest.NewRecorder()
	handler(w, r)
	return w.Result(), nil
}

func TestGate_HTTP(t *testing.T) {
	const url = "http://shop.test"
	var n atomic.Int32
	transport := handlerTransport{"shop.test": func(w http.ResponseWriter, r *http.Request) {
		switch nth := n.Add(1); {
		case r.URL.Path == "/broken" && nth%2 == 0:
			w.WriteHeader(http.StatusBadGateway)
		case r.URL.Path == "/missing":
			w.WriteHeader(http.StatusNotFound)
		case r.URL.Path == "/slow" && nth%5 == 0:
			select {
			case <-time.After(300 * time.Millisecond):
			case <-r.Context().Done():
			}
		}
	}}

	half := int32(60)
	for name, row := range map[string]struct {
		gate  v1alpha1.HTTPGate
		state migration.GateState
		why   string
	}{
		"all good": {v1alpha1.HTTPGate{URL: url}, migration.GateHolds,
			"its pods were Ready for 300ms; 0 of 10 requests failed, p99 was"},
		"404 is not a failure": {v1alpha1.HTTPGate{URL: url + "/missing"}, migration.GateHolds, "0 of 10 requests failed"},
		"every other fails": {v1alpha1.HTTPGate{URL: url + "/broken"}, migration.GateFails,
			"requests failed; the limit is 1%"},
		"every other fails, within the limit": {v1alpha1.HTTPGate{URL: url + "/broken", MaxErrorPercent: &half},
			migration.GateHolds, "5 of 10 requests failed"},
		"slow": {v1alpha1.HTTPGate{URL: url + "/slow",
			MaxP99: &metav1.Duration{Duration: 100 * time.Millisecond}}, migration.GateFails, "the limit is 100ms"},
		"connection refused": {v1alpha1.HTTPGate{URL: "http://gone.test"}, migration.GateFails,
			"requests failed; the limit is 1%"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n.Store(0)
				g := newTestGateRunner(t)
				g.http.Transport = transport
				mg := gatingMigration(v1alpha1.MigrationGate{Soak: &metav1.Duration{Duration: 300 * time.Millisecond}, HTTP: &row.gate})
				expectGate(t, runGate(t, g, mg), row.state, row.why)
			})
		})
	}
}

func TestGate_Probe(t *testing.T) {
	gone := httptest.NewServer(http.NotFoundHandler())
	gone.Close()
	bad := httptest.NewServer(http.NotFoundHandler())
	defer bad.Close()

	mg := gatingMigration(v1alpha1.MigrationGate{HTTP: &v1alpha1.HTTPGate{URL: gone.URL},
		Prometheus: &v1alpha1.PrometheusGate{URL: bad.URL, Query: "up"}})
	got := strings.Join(newTestGateRunner(t).probe(t.Context(), mg), "\n")
	for _, want := range []string{"the gate's url cannot be reached from Spillway",
		"response with status 404 is not from a Prometheus API"} {
		if !strings.Contains(got, want) {
			t.Errorf("%q is missing from: %s", want, got)
		}
	}

	mg.Spec.Gate.HTTP.URL = bad.URL
	mg.Spec.Gate.Prometheus = nil
	if got := newTestGateRunner(t).probe(t.Context(), mg); got != nil {
		t.Errorf("a 404 must count as reachable, got: %s", got)
	}
}

func TestGate_Percentile(t *testing.T) {
	var latencies []time.Duration
	for i := range 200 {
		latencies = append(latencies, time.Duration(200-i)*time.Millisecond)
	}
	if got := percentile99(latencies); got != 198*time.Millisecond {
		t.Errorf("p99 is %s", got)
	}
	if got := percentile99(latencies[:1]); got != 200*time.Millisecond {
		t.Errorf("p99 of one is %s", got)
	}
}

func TestGate_Prometheus(t *testing.T) {
	vector := `{"status":"success","data":{"resultType":"vector","result":[%s]}}`
	sample := `{"metric":{"a":"b"},"value":[1435781451.781,"%s"]}`
	one := func(v string) string { return fmt.Sprintf(vector, fmt.Sprintf(sample, v)) }
	for name, row := range map[string]struct {
		response string
		state    migration.GateState
		why      string
	}{
		"within":    {one("0.5"), migration.GateHolds, "the query returned 0.5"},
		"above max": {one("1.5"), migration.GateFails, "the query returned 1.5, more than 1"},
		"below min": {one("-2"), migration.GateFails, "the query returned -2, less than 0"},
		"NaN":       {one("NaN"), migration.GateFails, "the query returned NaN"},
		"a scalar": {`{"status":"success","data":{"resultType":"scalar","result":[1435781451.781,"1"]}}`,
			migration.GateHolds, "returned 1"},
		"nothing":  {fmt.Sprintf(vector, ""), migration.GateFails, "must return one number: it returned 0"},
		"two":      {fmt.Sprintf(vector, fmt.Sprintf(sample, "1")+","+fmt.Sprintf(sample, "1")), migration.GateFails, "it returned 2"},
		"a matrix": {`{"status":"success","data":{"resultType":"matrix","result":[]}}`, migration.GateFails, "it returned a matrix"},
		"an error": {`{"status":"error","errorType":"bad_data","error":"parse error"}`, migration.GateFails, "parse error"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.Method != http.MethodGet || r.URL.Path != "/prom/api/v1/query" ||
					r.URL.Query().Get("query") != `sum(rate(a{b="c"}[1m]))` {
					t.Errorf("unexpected request %s %s", r.Method, r.URL)
				}
				_, _ = w.Write([]byte(row.response))
			}))
			defer server.Close()

			mg := gatingMigration(v1alpha1.MigrationGate{Soak: &metav1.Duration{}, Prometheus: &v1alpha1.PrometheusGate{
				URL: server.URL + "/prom/", Query: `sum(rate(a{b="c"}[1m]))`, Min: "0", Max: "1"}})
			expectGate(t, runGate(t, newTestGateRunner(t), mg), row.state, row.why)
		})
	}
}

func TestGate_Job(t *testing.T) {
	cron := &batchv1.CronJob{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "smoke"}, Spec: batchv1.CronJobSpec{
		JobTemplate: batchv1.JobTemplateSpec{ObjectMeta: metav1.ObjectMeta{Labels: map[string]string{"app": "smoke"}}}}}
	for name, row := range map[string]struct {
		cron      *batchv1.CronJob
		condition batchv1.JobConditionType
		state     migration.GateState
		why       string
	}{
		"succeeds": {cron, batchv1.JobComplete, migration.GateHolds, "has succeeded"},
		"fails":    {cron, batchv1.JobFailed, migration.GateFails, "has failed: no answer"},
		"is missing": {&batchv1.CronJob{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "x"}}, "",
			migration.GateFails, "there is no CronJob smoke"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			g := newTestGateRunner(t, row.cron)
			mg := gatingMigration(v1alpha1.MigrationGate{Soak: &metav1.Duration{}, Job: &v1alpha1.JobGate{FromCronJob: "smoke"}})
			done := make(chan struct{})
			go func() {
				defer close(done)
				finishJob(t, g, gateJobName(mg), row.condition)
			}()
			expectGate(t, runGate(t, g, mg), row.state, row.why)
			<-done
		})
	}
}

// The Job's name is a valid object name and label value for any Migration name and gate.
func TestGateJobName(t *testing.T) {
	seen := map[string]bool{}
	for _, name := range []string{"go", strings.Repeat("a", 35) + ".b", strings.Repeat("x-", 100) + "x"} {
		for _, query := range []string{"errors", `sum(rate(http_requests{code=~"5.."}[1m]))`} {
			mg := gatingMigration(v1alpha1.MigrationGate{Job: &v1alpha1.JobGate{FromCronJob: "smoke"},
				Prometheus: &v1alpha1.PrometheusGate{Query: query}})
			mg.Name = name
			mg.Status.Step = 100
			job := gateJobName(mg)
			if why := slices.Concat(validation.IsDNS1123Subdomain(job), validation.IsValidLabelValue(job)); len(why) > 0 || seen[job] {
				t.Errorf("%s is invalid or a duplicate: %v", job, why)
			}
			seen[job] = true
		}
	}
}

// finishJob waits for a Job, verifies it, and sets its final condition.
func finishJob(t *testing.T, g *gateRunner, name string, condition batchv1.JobConditionType) {
	jobs := g.client.BatchV1().Jobs("shop")
	for condition != "" && t.Context().Err() == nil {
		job, err := jobs.Get(t.Context(), name, metav1.GetOptions{})
		if apierrors.IsNotFound(err) {
			<-time.After(10 * time.Millisecond)
			continue
		}
		if err != nil {
			t.Error(err)
			return
		}
		if owner := metav1.GetControllerOf(job); owner == nil || owner.UID != "m" || owner.Kind != "Migration" ||
			job.Labels["app"] != "smoke" {
			t.Errorf("the Job is %v", job.ObjectMeta)
		}

		if migration.BelongsToCronJob(&corev1.Pod{ObjectMeta: metav1.ObjectMeta{OwnerReferences: []metav1.OwnerReference{{Kind: "Job",
			Name: name, Controller: new(true)}}}}, "go-gate-1") {
			t.Error("the Job counts as a run of a CronJob")
		}

		job.Status.Conditions = []batchv1.JobCondition{{Type: condition, Status: corev1.ConditionTrue, Message: "no answer"}}
		if _, err := jobs.UpdateStatus(t.Context(), job, metav1.UpdateOptions{}); err != nil {
			t.Error(err)
		}
		return
	}
}

// Each soak period has its own run, which stops when the phase changes.
func TestGate_NewSoakPeriod(t *testing.T) {
	g := newTestGateRunner(t)
	mg := gatingMigration(v1alpha1.MigrationGate{Soak: &metav1.Duration{Duration: time.Hour}})
	g.sync(t.Context(), mg)
	mg = mg.DeepCopy()
	later := metav1.NewTime(mg.Status.ReadyTime.Add(time.Minute))
	mg.Status.ReadyTime = &later
	if _, restarted := g.view(mg); !restarted {
		t.Error("the result of an earlier soak period was reused")
	}

	g.sync(t.Context(), mg)
	if v, restarted := g.view(mg); restarted || v.State != migration.GateWaits {
		t.Errorf("gate = %v, want it to wait", v)
	}

	mg = mg.DeepCopy()
	mg.Status.Phase = v1alpha1.MigrationMoving
	g.sync(t.Context(), mg)
	if len(g.runs) != 0 {
		t.Error("the gate still runs while pods move")
	}
	g.shutdown()
}

// Editing the gate during the soak restarts it with the new settings.
func TestGate_Changed(t *testing.T) {
	g := newTestGateRunner(t)
	defer g.shutdown()

	mg := gatingMigration(v1alpha1.MigrationGate{Soak: &metav1.Duration{Duration: time.Hour}})
	g.sync(t.Context(), mg)
	if v, restarted := g.view(mg); restarted || v.State != migration.GateWaits {
		t.Fatalf("initial gate = %v, restarted %v", v, restarted)
	}

	mg = mg.DeepCopy()
	mg.Spec.Gate.Soak.Duration = 0
	if _, restarted := g.view(mg); !restarted {
		t.Error("restarted = false after the gate was edited")
	}

	g.sync(t.Context(), mg)
	g.wg.Wait()
	v, _ := g.view(mg)
	expectGate(t, v, migration.GateHolds, "Ready for 0s")
}
