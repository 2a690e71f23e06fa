//go:build linux

package fidelity

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/e2e/framework"
)

const membersNamespace = "members"

// members is how many pods each of the two sets has.
const members = 2

// TestStatefulSet makes a set at home and one in the peer behind one headless Service, compares their pods, deletes one of each, and
// asks for all of them by name from a pod beside them.
func TestStatefulSet(t *testing.T) {
	t.Parallel() // it waits for most of its time
	w := theWorld(t)
	w.namespace(t, membersNamespace)
	heads := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: "heads"}, Spec: corev1.ServiceSpec{
		ClusterIP: corev1.ClusterIPNone, Selector: map[string]string{"app": "db"}, Ports: []corev1.ServicePort{{Port: 8080}},
	}}
	if _, err := w.kube.CoreV1().Services(membersNamespace).Create(t.Context(), heads, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	for end, node := range map[string]string{atHome: w.home, inPeer: "spillway-" + west} {
		set, err := setOf(end, node)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := w.kube.AppsV1().StatefulSets(membersNamespace).Create(t.Context(), set, metav1.CreateOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	before := w.membersAlike(t, nil)
	for _, end := range []string{atHome, inPeer} {
		if err := w.kube.CoreV1().Pods(membersNamespace).Delete(t.Context(), member(end, 1), metav1.DeleteOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	w.membersAlike(t, before)
	t.Run("answers", w.answers)
}

func member(end string, ordinal int) string { return fmt.Sprintf("db-%s-%d", end, ordinal) }

// setOf is the set at one end: what a member is called is seen by its first container.
func setOf(end, node string) (*appsv1.StatefulSet, error) {
	of := shape{name: "db", spec: `initContainers: [{name: witness, args: [see, host, "file:/etc/hostname", "file:/etc/hosts", "env:ORDINAL"],
  env: [{name: ORDINAL, valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}}]}]
` + always(`args: [serve], ports: [{containerPort: 8080}], readinessProbe: {httpGet: {path: /healthz, port: 8080}, periodSeconds: 1}`)}
	pod, err := of.pod(end, node)
	if err != nil {
		return nil, err
	}
	labels := map[string]string{"app": "db", "end": end}
	return &appsv1.StatefulSet{ObjectMeta: metav1.ObjectMeta{Name: "db-" + end}, Spec: appsv1.StatefulSetSpec{
		Replicas: new(int32(members)), ServiceName: "heads", Selector: &metav1.LabelSelector{MatchLabels: labels},
		Template: corev1.PodTemplateSpec{ObjectMeta: metav1.ObjectMeta{Labels: labels}, Spec: pod.Spec},
	}}, nil
}

// membersAlike waits until all members are ready and look the same at both ends, and returns their UIDs. The last ordinal must be
// another pod than before.
func (w *world) membersAlike(t *testing.T, before map[string]types.UID) map[string]types.UID {
	t.Helper()
	now := map[string]types.UID{}
	began := time.Now()
	// They start one after the other.
	framework.Eventually(t, members*soon, "the members are alike", func(ctx context.Context) error {
		var wrong error
		for ordinal := range members {
			var views []view
			for _, end := range []string{atHome, inPeer} {
				pod, err := w.kube.CoreV1().Pods(membersNamespace).Get(ctx, member(end, ordinal), metav1.GetOptions{})
				if err != nil {
					return err
				}
				switch {
				case !ready(pod) || pod.DeletionTimestamp != nil:
					return fmt.Errorf("pod %s is not ready", pod.Name)
				case pod.Spec.Hostname != pod.Name || pod.Spec.Subdomain != "heads":
					return fmt.Errorf("pod %s is called %s.%s", pod.Name, pod.Spec.Hostname, pod.Spec.Subdomain)
				case ordinal == members-1 && before[pod.Name] == pod.UID:
					return fmt.Errorf("pod %s is the one that was deleted", pod.Name)
				}
				now[pod.Name] = pod.UID
				var twin *corev1.Pod
				if end == inPeer {
					if twin, err = w.twin(ctx, pod.Name); err != nil {
						return err
					}
				}
				views = append(views, viewOf(pod, twin))
			}
			expected := map[string]reason{"init witness sees file:/etc/hosts": hostDomain}
			if v := verdict(views[0], views[1], expected, map[reason]bool{}); v != "" {
				wrong = errors.Join(wrong, fmt.Errorf("ordinal %d differs:\n%s", ordinal, v))
			}
		}
		return wrong
	})
	t.Logf("%d members at each end, alike after %s", members, time.Since(began).Round(100*time.Millisecond))
	return maps.Clone(now)
}

// noAnswer is the resolver's error when no name of the search path had an answer: it finally queries the name as it is, and the
// lab's DNS has no upstream server. A missing record and a query that timed out both end this way.
const noAnswer = "server misbehaving"

// answers checks that a pod in each cluster resolves the names of the members there. A wrong answer fails at once. A lookup
// without an answer is repeated once, because it may have timed out.
func (w *world) answers(t *testing.T) {
	for end, node := range map[string]string{atHome: w.home, inPeer: "spillway-" + west} {
		want := w.expectedLookups(t, end)
		lookups := slices.Sorted(maps.Keys(want))
		for attempt := 1; len(lookups) > 0; attempt++ {
			results := w.runLookups(t, shape{name: fmt.Sprint("resolver", attempt), spec: see(lookups...)}, end, node)
			var unanswered []string
			for _, lookup := range lookups {
				switch got := results["app sees "+lookup]; {
				case got == want[lookup]:
				case attempt == 1 && strings.Contains(got, noAnswer):
					t.Logf("%s: got %q, repeating the lookup", lookup, got)
					unanswered = append(unanswered, lookup)
				default:
					t.Errorf("%s: got %q, want %q", lookup, got, want[lookup])
				}
			}
			lookups = unanswered
		}
	}
}

// expectedLookups returns the result of each lookup for the members of one set.
func (w *world) expectedLookups(t *testing.T, end string) map[string]string {
	t.Helper()
	want := map[string]string{
		"finds:heads": "yes",
		"finds:" + member(end, members) + ".heads":             noAnswer, // no such member
		"get:http://" + member(end, 0) + ".heads:8080/healthz": "200 OK ok\\n",
	}
	for ordinal := range members {
		name := member(end, ordinal)
		pod, err := w.kube.CoreV1().Pods(membersNamespace).Get(t.Context(), name, metav1.GetOptions{})
		if err == nil && end == inPeer {
			pod, err = w.twin(t.Context(), name)
		}
		if err != nil {
			t.Fatal(err)
		}
		want["finds:"+name+".heads"], want["resolve:"+name+".heads"] = "yes", pod.Status.PodIP
	}
	return want
}

// runLookups runs a pod on node until it terminates, and returns what it observed.
func (w *world) runLookups(t *testing.T, resolver shape, end, node string) (results view) {
	t.Helper()
	pods := w.kube.CoreV1().Pods(membersNamespace)
	pod, err := resolver.pod(end, node)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := pods.Create(t.Context(), pod, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	framework.Eventually(t, soon, "pod "+pod.Name+" terminates", func(ctx context.Context) error {
		current, err := pods.Get(ctx, pod.Name, metav1.GetOptions{})
		if err != nil {
			return err
		}
		if !ended(current) {
			return fmt.Errorf("its phase is %s", current.Status.Phase)
		}
		results = viewOf(current, nil)
		return nil
	})
	return results
}
