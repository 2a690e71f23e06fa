//go:build linux

package main

import (
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/e2e/load"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func pod(name, node string, mutators ...func(*corev1.Pod)) corev1.Pod {
	p := corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Name: name, UID: types.UID("uid-" + name)},
		Spec:       corev1.PodSpec{NodeName: node},
		Status:     corev1.PodStatus{Conditions: []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue}}},
	}
	for _, c := range mutators {
		c(&p)
	}
	return p
}

func unready(p *corev1.Pod)     { p.Status.Conditions = nil }
func terminating(p *corev1.Pod) { p.DeletionTimestamp = &metav1.Time{} }

func twin(mutators ...func(*corev1.Pod)) *corev1.Pod {
	t := pod("twin", "cloud-node-1", mutators...)
	return &t
}

func TestCheckPods(t *testing.T) {
	for name, row := range map[string]struct {
		all   []podPair
		twins int
		want  string // substring of the error; empty if none is expected
	}{
		"one at home, one offloaded": {[]podPair{{pod("a", "home-node-1"), nil}, {pod("b", virtualNode), twin()}}, 1, ""},
		"one is missing":             {[]podPair{{pod("a", "home-node-1"), nil}}, 0, "there are 1"},
		"one is on no node":          {[]podPair{{pod("a", "home-node-1"), nil}, {pod("b", ""), nil}}, 0, "on no node"},
		"no twin":                    {[]podPair{{pod("a", "home-node-1"), nil}, {pod("b", virtualNode), nil}}, 0, "no twin"},
		"not Ready at home": {[]podPair{{pod("a", "home-node-1", unready), nil}, {pod("b", virtualNode), twin()}},
			1, "pod a is not Ready"},
		"terminating at home": {[]podPair{{pod("a", "home-node-1", terminating), nil}, {pod("b", virtualNode), twin()}},
			1, "pod a is not Ready"},
		"twin not Ready": {[]podPair{{pod("a", "home-node-1"), nil}, {pod("b", virtualNode), twin(unready)}},
			1, "the twin of pod b"},
		"orphaned twin": {[]podPair{{pod("a", "home-node-1"), nil}, {pod("b", virtualNode), twin()}}, 2,
			"1 pods have 2 twins"},
	} {
		t.Run(name, func(t *testing.T) {
			err := checkPods(row.all, row.twins, 2)
			if (err == nil) != (row.want == "") || (err != nil && !strings.Contains(err.Error(), row.want)) {
				t.Errorf("got %v, want %q", err, row.want)
			}
		})
	}
}

func TestTwinOf_MatchesByUID(t *testing.T) {
	p := pod("a", virtualNode)
	origin := func(uid string) func(*corev1.Pod) {
		return func(p *corev1.Pod) { p.Annotations = map[string]string{v1alpha1.AnnotationOriginUID: uid} }
	}

	twins := []corev1.Pod{pod("a", "n1", origin("uid-of-an-earlier-a")), pod("a", "n2", origin("uid-a"))}
	if got := twinOf(&p, twins); got == nil || got.Spec.NodeName != "n2" {
		t.Errorf("got %v", got)
	}
	if got := twinOf(&p, twins[:1]); got != nil {
		t.Errorf("matched the twin of another pod: %v", got)
	}
}

func TestDiffInventories(t *testing.T) {
	before := inventory{objects: map[string]string{}}
	now := inventory{objects: map[string]string{}}
	item := func(ns, name, uid string) metav1.PartialObjectMetadata {
		return metav1.PartialObjectMetadata{ObjectMeta: metav1.ObjectMeta{Namespace: ns, Name: name, UID: types.UID(uid)}}
	}
	before.add("secrets", []metav1.PartialObjectMetadata{item("x", "same", "1"), item("x", "gone", "2"), item("x", "replaced", "3")})
	now.add("secrets", []metav1.PartialObjectMetadata{item("x", "same", "1"), item("x", "new", "4"),
		item("x", "replaced", "5"), item(namespace, "the user's own", "6")})
	now.add("namespaces", []metav1.PartialObjectMetadata{item("", namespace, "7"), item("", namespace+"-1f2e", "8")})
	now.add("secrets", []metav1.PartialObjectMetadata{item("spillway-system", "spillway-tunnel", "9"),
		item("shop-1f2e", "spillway-tunnel", "10")})
	now.add("secrets", []metav1.PartialObjectMetadata{item("spillway-system", "spillway-gateway-keys", "12")})
	now.add("leases", []metav1.PartialObjectMetadata{item("spillway-system", "spillway-gateway-0", "11")})

	want := []string{"+ namespaces shop-1f2e", "+ secrets shop-1f2e/spillway-tunnel", "+ secrets x/new",
		"~ secrets x/replaced", "- secrets x/gone"}
	if diff := cmp.Diff(want, diffInventories(before, now)); diff != "" {
		t.Errorf("difference (-want +got):\n%s", diff)
	}
}

// The baseline inventory must wait for all objects that spillwayd creates at startup, or they would be mistaken for
// leftovers of the peering.
func TestHasStartupObjects(t *testing.T) {
	own := []string{
		"leases spillway-system/spillwayd", "secrets spillway-system/spillway-webhook", "certificatesigningrequests csr-x7z",
		"endpointslices spillway-system/spillway-usage-kpwb2",
	}
	for n := range len(own) + 1 {
		now := inventory{objects: map[string]string{}}
		for _, name := range own[:n] {
			now.objects[name] = "uid"
		}
		real := hasStartupObjects(now, true)
		simulated := hasStartupObjects(now, false)
		if real != (n == 4) || simulated != (n >= 3) {
			t.Errorf("%d objects exist: started %t with real nodes, %t with simulated ones", n, real, simulated)
		}
	}
}

// Request statistics are reported only during a migration, every few seconds, broken down by cluster.
func TestRequests(t *testing.T) {
	second := load.Sample{OK: 200, Failed: 1, Nodes: map[string]int{"home-real-1": 150, "spillway-cloud": 30, "cloud-real-2": 20}}
	r := &requestStats{}
	if line := r.add(second); line != "" {
		t.Errorf("reported before the migration: %q", line)
	}

	r.setReporting(true)
	reported := []string{}
	for range secondsPerReport {
		reported = append(reported, r.add(second))
	}

	want := []string{"", "", "201 requests/s, 3 errors; answered at home  75 %, in the cloud  25 %"}
	if diff := cmp.Diff(want, reported); diff != "" {
		t.Errorf("told (-want +got):\n%s", diff)
	}

	var none *requestStats
	none.setReporting(true) // nil on simulated nodes
	if got := rateLine([]load.Sample{{}}); !strings.Contains(got, "0 requests/s") {
		t.Errorf("a second without responses: %q", got)
	}
}

func TestLineWriter_EmitsCompleteLines(t *testing.T) {
	var got []string
	l := &lineWriter{onLine: func(line string) { got = append(got, line) }}
	for _, part := range []string{"one\ntw", "o\n", "\nthree"} {
		if n, err := l.Write([]byte(part)); n != len(part) || err != nil {
			t.Fatalf("wrote %d of %q: %v", n, part, err)
		}
	}

	l.Close()
	l.Close()
	if diff := cmp.Diff([]string{"one", "two", "", "three"}, got); diff != "" {
		t.Errorf("lines (-want +got):\n%s", diff)
	}
}

func TestPrinter_ColorOnlyOnTerminal(t *testing.T) {
	var b strings.Builder
	s := &printer{w: &b, start: time.Now()}
	s.heading("Do it", "Because.\nReally.")
	s.failed(errTest)
	if got, want := b.String(), "\n1. Do it\n   Because.\n   Really.\n\n   ✗ just so\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}

	s.color = true
	if got := s.green("x"); got == "x" {
		t.Error("no color on a terminal")
	}
}

func TestPrinter_QuotesArgumentsForTheShell(t *testing.T) {
	var b strings.Builder
	(&printer{w: &b}).command([]string{"kubectl", "two words", `{"a":1}`})
	if got, want := b.String(), `   $ kubectl "two words" '{"a":1}'`+"\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestNextSteps(t *testing.T) {
	text := nextSteps("/lab/kubeconfig", "/checkout/bin", "kubectl")
	for _, want := range []string{
		"export KUBECONFIG=/lab/kubeconfig PATH=/checkout/bin:$PATH", "spillway dashboard --context home",
		"kubectl --context home patch peering cloud --type=merge -p '" + pricesPatch + "'", "spillway cost --context home",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("%q is missing in:%s", want, text)
		}
	}
}

type plainError string

func (e plainError) Error() string { return string(e) }

const errTest = plainError("just so")

func TestSeconds(t *testing.T) {
	for d, want := range map[time.Duration]string{
		1250 * time.Millisecond: "1.2 s", 59 * time.Second: "59.0 s", 754 * time.Second: "12 min 34 s",
	} {
		t.Run(want, func(t *testing.T) {
			if got := formatDuration(d); got != want {
				t.Errorf("%s: got %s, want %s", d, got, want)
			}
		})
	}
}

// An inventory with terminating objects must be flagged, because it cannot serve as the baseline.
func TestInventory_HasTerminating(t *testing.T) {
	inv := inventory{objects: map[string]string{}}
	inv.add("pods", []metav1.PartialObjectMetadata{{ObjectMeta: metav1.ObjectMeta{Name: "new"}}})
	if inv.hasTerminating {
		t.Error("nothing is being deleted")
	}
	inv.add("pods", []metav1.PartialObjectMetadata{{ObjectMeta: metav1.ObjectMeta{Name: "old", DeletionTimestamp: &metav1.Time{}}}})
	if !inv.hasTerminating {
		t.Error("a pod is being deleted")
	}
}

func TestCheckRequests(t *testing.T) {
	took := func(d time.Duration) []load.Request { return []load.Request{{Start: time.Unix(0, 0), Took: d}} }
	for name, tc := range map[string]struct {
		sum   load.Summary
		fails bool
	}{
		"a slow request":                  {load.Summary{OK: 9200, Slow: took(2600 * time.Millisecond)}, false},
		"a stall that the control shares": {load.Summary{OK: 9200, Slow: took(8 * time.Second), SlowControl: took(7 * time.Second)}, false},
		"a stall of the Service alone":    {load.Summary{OK: 9200, Slow: took(8 * time.Second)}, true},
		"a wrong response":                {load.Summary{OK: 9200, Failed: 1}, true},
		"no request":                      {load.Summary{}, true},
	} {
		t.Run(name, func(t *testing.T) {
			if err := checkRequests(tc.sum); (err != nil) != tc.fails {
				t.Errorf("%s: got %v", name, err)
			}
		})
	}
}
