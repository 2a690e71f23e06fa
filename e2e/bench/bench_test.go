//go:build linux

package main

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/translate"
)

var update = flag.Bool("update", false, "update the golden files")

func TestParse(t *testing.T) {
	for name, row := range map[string]struct {
		args       string
		wantOutput string // substring of the error output; empty if the arguments are valid
	}{
		"nothing":                {"", ""},
		"other numbers":          {"-n 5,7 -rounds 1 -rtt 20ms", ""},
		"existing clusters":      {"-consumer-context a -provider-context b -node n", ""},
		"no number":              {"-n ten", "specify pod counts"},
		"no pods":                {"-n 0,10", "specify pod counts"},
		"no time":                {"-rtt 50", "specify durations such as"},
		"no rounds":              {"-rounds 0", "at least 1"},
		"a node but no clusters": {"-node n", "specify -consumer-context"},
		"too many Peerings":      {"-peerings 1,41", "specify numbers up to 40"},
		"an argument":            {"now", "unexpected argument"},
		"unknown flag":           {"-fast", "not defined"},
	} {
		t.Run(name, func(t *testing.T) {
			var output bytes.Buffer
			_, err := parseFlags(strings.Fields(row.args), &output)
			if (err != nil) != (row.wantOutput != "") || !strings.Contains(output.String(), row.wantOutput) {
				t.Errorf("error %v, output %q, want %q", err, output.String(), row.wantOutput)
			}
		})
	}
}

func TestParseFlags_ExplicitFlagsOverrideQuick(t *testing.T) {
	o, err := parseFlags([]string{"-quick", "-n", "1000,3"}, io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff([]int{3, 1000}, o.pods); diff != "" || o.rounds != 1 || o.audit || len(o.rtts) != 1 {
		t.Errorf("options %+v (-want +got):\n%s", o, diff)
	}
}

func TestJobs_Alternate(t *testing.T) {
	o := options{pods: []int{10, 100}, rtts: []time.Duration{0, time.Second}}
	for round, want := range [][]job{
		{{loadPlain, 10, 0}, {loadFloor, 10, 0}, {loadSpillway, 10, 0}, {loadPlain, 100, 0}, {loadFloor, 100, 0}, {loadSpillway, 100, 0}, {loadSpillway, 100, time.Second}},
		{{loadFloor, 10, 0}, {loadSpillway, 10, 0}, {loadPlain, 10, 0}, {loadFloor, 100, 0}, {loadSpillway, 100, 0}, {loadPlain, 100, 0}},
	} {
		t.Run(fmt.Sprint("round ", round), func(t *testing.T) {
			if diff := cmp.Diff(want, jobs(o, round), cmp.AllowUnexported(job{})); diff != "" {
				t.Errorf("round %d (-want +got):\n%s", round, diff)
			}
		})
	}
}

func newTestTracker() *podTracker {
	return &podTracker{errCh: make(chan error, 1), pods: map[types.UID]podState{}, ready: map[string]int{}, present: map[string]int{}}
}

func testPod(uid types.UID, load, node string, ready bool) *corev1.Pod {
	pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{UID: uid, Labels: map[string]string{labelLoad: load}}, Spec: corev1.PodSpec{NodeName: node}}
	if ready {
		pod.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue}}
	}
	return pod
}

func TestPodTracker_WaitsForOneTokenPerBoundPod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tracker := newTestTracker()
		results := make(chan error)
		var requests atomic.Int32
		tracker.fetchToken = func(context.Context, *corev1.Pod) error {
			requests.Add(1)
			return <-results
		}
		tracker.onPodUpdate(t.Context(), testPod("unbound", loadPlain, "", false))
		tracker.onPodUpdate(t.Context(), testPod("1", loadPlain, "node", false))
		tracker.onPodUpdate(t.Context(), testPod("1", loadPlain, "node", true))
		synctest.Wait()
		if requests.Load() != 1 || tracker.ready[loadPlain] != 0 {
			t.Errorf("%d requests and %d Ready pods before the token arrives, want 1 and 0", requests.Load(), tracker.ready[loadPlain])
		}

		results <- nil
		if _, err := tracker.waitReady(t.Context(), loadPlain, 1); err != nil {
			t.Error(err)
		}

		tracker.onPodUpdate(t.Context(), testPod("2", loadPlain, "node", true))
		results <- io.EOF
		if _, err := tracker.waitReady(t.Context(), loadPlain, 2); !errors.Is(err, io.EOF) {
			t.Errorf("got %v, want the error of the token request", err)
		}
	})
}

func TestReadTokenSecret(t *testing.T) {
	secret := func(boundTo string) *corev1.Secret {
		claims := base64.RawURLEncoding.EncodeToString([]byte(`{"kubernetes.io":{"pod":{"uid":"` + boundTo + `"}}}`))
		return &corev1.Secret{
			ObjectMeta: metav1.ObjectMeta{Name: translate.TokenSecretName("1")}, Data: map[string][]byte{"token-0": []byte("header." + claims + ".signature")},
		}
	}

	twin := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Annotations: map[string]string{v1alpha1.AnnotationOriginUID: "1"}}}
	for name, row := range map[string]struct {
		secret  *corev1.Secret
		wantErr bool
	}{
		"a token bound to the pod":     {secret("1"), false},
		"a token bound to another pod": {secret("2"), true},
		"a Secret without a token":     {&corev1.Secret{ObjectMeta: secret("1").ObjectMeta}, true},
		"no token Secret":              {&corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: "other"}}, true},
	} {
		t.Run(name, func(t *testing.T) {
			s := &benchCluster{client: fake.NewClientset(row.secret)}
			if err := s.readTokenSecret(t.Context(), twin); (err != nil) != row.wantErr {
				t.Errorf("%s: got error %v", name, err)
			}
		})
	}
}

func TestPodTracker_WaitsForItsOwnLoad(t *testing.T) {
	tracker := newTestTracker()
	tracker.onPodUpdate(t.Context(), testPod("1", loadPlain, "node", true))
	tracker.onPodUpdate(t.Context(), testPod("2", loadFloor, "node", true))
	tracker.onPodUpdate(t.Context(), testPod("3", loadPlain, "node", false))
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := tracker.waitReady(ctx, loadPlain, 2); !errors.Is(err, context.Canceled) || !strings.Contains(err.Error(), "2 pods of load plain exist, 1 of them Ready") {
		t.Errorf("a pod that is not Ready was counted: %v", err)
	}

	tracker.onPodUpdate(t.Context(), testPod("3", loadPlain, "node", true))
	if _, err := tracker.waitReady(t.Context(), loadPlain, 2); err != nil {
		t.Error(err)
	}

	tracker.onPodUpdate(t.Context(), testPod("3", loadPlain, "node", false))
	if tracker.ready[loadPlain] != 1 || tracker.present[loadPlain] != 2 {
		t.Errorf("a pod that is no longer Ready is still counted: %v", tracker.ready)
	}
}

func TestCountWrites(t *testing.T) {
	request := func(client, verb, resource, subresource string, code int) lab.RequestCount {
		return lab.RequestCount{Count: 2, RequestKey: lab.RequestKey{
			Client: client, Verb: verb, Resource: resource, Subresource: subresource, Code: code}}
	}

	got := countWrites([]lab.RequestCount{
		request("spillwayd", "create", "pods", "", 201),
		request("spillwayd", "patch", "pods", "status", 200),
		request("spillwayd", "delete", "pods", "", 404),
		request("spillwayd", "update", "leases", "", 200),
		request("spillwayd", "get", "pods", "", 200),
		request("kubectl", "create", "pods", "", 201),
	}, "spillwayd")

	want := map[string]int64{"create pods": 2, "patch pods/status": 2, "delete pods (404)": 2}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("writes (-want +got):\n%s", diff)
	}
	if n := countAttempts(got, "delete pods"); n != 2 {
		t.Errorf("a refused delete counts %d times, want 2", n)
	}
}

func TestReplaceBlock(t *testing.T) {
	const (
		docsBegin = "<!-- bench: begin -->"
		docsEnd   = "<!-- bench: end -->"
	)
	page := "# A\n" + docsBegin + "\nold\n" + docsEnd + "\nafter\n"

	got, err := replaceBlock([]byte(page), blockOffloading, "new\n")
	want := "# A\n" + docsBegin + "\n```\nnew\n```\n" + docsEnd + "\nafter\n"
	if err != nil || string(got) != want {
		t.Errorf("got %q, %v, want %q", got, err, want)
	}
	if _, err := replaceBlock([]byte("# A\n"), blockOffloading, "new"); err == nil {
		t.Error("a page without markers was accepted")
	}
}

// TestDocsPage_HasMarkers checks that the page has the markers that -write-docs needs.
func TestDocsPage_HasMarkers(t *testing.T) {
	page, err := os.ReadFile("../../" + docsPath)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := replaceBlock(page, blockOffloading, ""); err != nil {
		t.Error(err)
	}
}

func TestRender_Golden(t *testing.T) {
	checkGolden(t, "testdata/report.txt", render(exampleResult()))
}

func checkGolden(t *testing.T, golden, got string) {
	t.Helper()
	if *update {
		if err := os.WriteFile(golden, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
	}

	want, err := os.ReadFile(golden)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(string(want), got); diff != "" {
		t.Errorf("report (-want +got), run with -update to regenerate:\n%s", diff)
	}
}

func exampleMemory(consumerLeader float64) *memoryUsage {
	return &memoryUsage{map[string]float64{roleLeader: consumerLeader, roleStandby: 10, roleGateway: 20}, map[string]float64{roleLeader: 40, roleStandby: 11, roleGateway: 21}}
}

// exampleResult returns a result with round numbers.
func exampleResult() *result {
	r := &result{
		Date: time.Date(2030, 1, 2, 3, 4, 0, 0, time.UTC), TookSeconds: 500, Machine: machine{Cores: 2, MemoryGiB: 24, Kernel: "6.1.0"},
		Spillway: "0123456", Kubernetes: "1.36.3", Go: "go1.26", Rounds: 2, Pods: []int{10, 1000}, RoundTrips: []float64{0, 50},
		OnePodSeconds:     map[string][]float64{loadPlain: {0.012, 0.014}, loadSpillway: {0.025, 0.03}},
		PeakWorkingSetMiB: exampleMemory(70),
		Own: &spillwaydWrites{1000,
			map[string]int64{"patch pods/status": 1100, "delete pods": 1000, "delete pods (404)": 10, "create serviceaccounts/token": 1000},
			map[string]int64{"create pods": 1000, "delete pods": 1000, "create secrets": 1000, "delete secrets": 100, "deletecollection secrets": 20}},
	}

	use := func(n float64) *costs {
		c := cost{map[string]int64{"create pods": int64(4 * n)}, map[string]float64{roleLeader: n / 800, lab.APIServer: n / 100, lab.Etcd: n / 1000}}
		return &costs{c, c}
	}
	for round := range 2 {
		for _, n := range r.Pods {
			for i, load := range []string{loadPlain, loadFloor, loadSpillway} {
				seconds := float64(n*(i+1)*(round+1)) / 200
				r.Samples = append(r.Samples, sample{Load: load, Pods: n, Round: round + 1, ReadySeconds: seconds, GoneSeconds: seconds / 2, SecretsGoneSeconds: seconds,
					OtherCores: 0.2, Start: use(float64(n)), Whole: use(float64(2 * n)), WorkingSetMiB: exampleMemory(60)})
			}
		}
	}

	for _, peerings := range []int{0, 20} {
		for _, kind := range overheadKinds() {
			r.Overhead = append(r.Overhead, overheadSample{Kind: kind, Objects: objectsOf(kind, overheadObjects), Peerings: peerings, Round: 1,
				Control: overheadCPU{APIServer: 10}, Consumer: overheadCPU{10 + float64(peerings)/10, 1}, Provider: overheadCPU{10.3, 0.5}})
		}
	}

	r.Samples = append(r.Samples, sample{Load: loadSpillway, Pods: 1000, RoundTripMs: 50, Round: 1, ReadySeconds: 17, GoneSeconds: 9})
	return r
}
