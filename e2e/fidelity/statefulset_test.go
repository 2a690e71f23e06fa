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

var statefulSetNamespace = framework.Namespace("members")

// replicas is the size of each StatefulSet.
const replicas = 2

// TestStatefulSet creates one StatefulSet at home and one in the peer behind the same headless Service. It compares
// their pods, deletes one of each, and resolves all of them by name from a pod in the same cluster.
func TestStatefulSet(t *testing.T) {
	t.Parallel() // mostly idle
	f := getPortableFixture(t)
	f.createNamespace(t, statefulSetNamespace)
	headless := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: "heads"}, Spec: corev1.ServiceSpec{
		ClusterIP: corev1.ClusterIPNone, Selector: map[string]string{"app": "db"}, Ports: []corev1.ServicePort{{Port: 8080}},
	}}
	if _, err := f.kube.CoreV1().Services(statefulSetNamespace).Create(t.Context(), headless, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}

	for side, node := range map[string]string{atHome: f.homeNode, inPeer: "spillway-" + west} {
		set, err := newStatefulSet(side, node)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := f.kube.AppsV1().StatefulSets(statefulSetNamespace).Create(t.Context(), set, metav1.CreateOptions{}); err != nil {
			t.Fatal(err)
		}
	}

	before := f.waitForMatchingReplicas(t, nil)
	for _, side := range []string{atHome, inPeer} {
		if err := f.kube.CoreV1().Pods(statefulSetNamespace).Delete(t.Context(), replicaName(side, 1), metav1.DeleteOptions{}); err != nil {
			t.Fatal(err)
		}
	}

	f.waitForMatchingReplicas(t, before)
	t.Run("DNS", f.testDNS)
}

func replicaName(side string, ordinal int) string { return fmt.Sprintf("db-%s-%d", side, ordinal) }

// newStatefulSet returns the StatefulSet for one side. Its init container reports the pod's host name and ordinal.
func newStatefulSet(side, node string) (*appsv1.StatefulSet, error) {
	template := testCase{name: "db",
		spec: `initContainers: [{name: witness, args: [see, host, "file:/etc/hostname", "file:/etc/hosts", "env:ORDINAL"],
  env: [{name: ORDINAL, valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}}]}]
` + always(`args: [serve], ports: [{containerPort: 8080}], readinessProbe: {httpGet: {path: /healthz, port: 8080}, periodSeconds: 1}`)}

	pod, err := template.pod(side, node)
	if err != nil {
		return nil, err
	}

	labels := map[string]string{"app": "db", "end": side}
	return &appsv1.StatefulSet{ObjectMeta: metav1.ObjectMeta{Name: "db-" + side}, Spec: appsv1.StatefulSetSpec{
		Replicas: new(int32(replicas)), ServiceName: "heads", Selector: &metav1.LabelSelector{MatchLabels: labels},
		Template: corev1.PodTemplateSpec{ObjectMeta: metav1.ObjectMeta{Labels: labels}, Spec: pod.Spec},
	}}, nil
}

// waitForMatchingReplicas waits until all replicas are ready and match on both sides, and returns their UIDs. The last
// ordinal must have a different UID than in before.
func (f *fixture) waitForMatchingReplicas(t *testing.T, before map[string]types.UID) map[string]types.UID {
	t.Helper()
	uids := map[string]types.UID{}
	start := time.Now()

	// The replicas start sequentially.
	framework.Eventually(t, replicas*waitTimeout, "the replicas match", func(ctx context.Context) error {
		var mismatches error
		for ordinal := range replicas {
			var views []view
			for _, side := range []string{atHome, inPeer} {
				pod, err := f.kube.CoreV1().Pods(statefulSetNamespace).Get(ctx, replicaName(side, ordinal), metav1.GetOptions{})
				if err != nil {
					return err
				}

				switch {
				case !isReady(pod) || pod.DeletionTimestamp != nil:
					return fmt.Errorf("pod %s is not ready", pod.Name)
				case pod.Spec.Hostname != pod.Name || pod.Spec.Subdomain != "heads":
					return fmt.Errorf("pod %s has host name %s.%s", pod.Name, pod.Spec.Hostname, pod.Spec.Subdomain)
				case ordinal == replicas-1 && before[pod.Name] == pod.UID:
					return fmt.Errorf("pod %s has not been replaced", pod.Name)
				}

				uids[pod.Name] = pod.UID
				var twin *corev1.Pod
				if side == inPeer {
					if twin, err = f.twin(ctx, pod.Name); err != nil {
						return err
					}
				}
				views = append(views, viewOf(pod, twin))
			}

			expected := map[string]difference{"init witness sees file:/etc/hosts": diffHostDomain}
			if v := compareViews(views[0], views[1], expected, map[difference]bool{}); v != "" {
				mismatches = errors.Join(mismatches, fmt.Errorf("ordinal %d differs:\n%s", ordinal, v))
			}
		}

		return mismatches
	})

	t.Logf("%d replicas on each side, matched after %s", replicas, time.Since(start).Round(100*time.Millisecond))
	return maps.Clone(uids)
}

// noAnswer is the resolver's error when no name of the search path had an answer: it finally queries the name as it is,
// and the lab's DNS has no upstream server. A missing record and a query that timed out both end this way.
const noAnswer = "server misbehaving"

// testDNS checks that a pod in each cluster resolves the names of the replicas there. A wrong answer fails immediately.
// A lookup without an answer is retried once, because it may have timed out.
func (f *fixture) testDNS(t *testing.T) {
	for side, node := range map[string]string{atHome: f.homeNode, inPeer: "spillway-" + west} {
		want := f.expectedLookups(t, side)
		lookups := slices.Sorted(maps.Keys(want))
		for attempt := 1; len(lookups) > 0; attempt++ {
			results := f.runLookups(t, testCase{name: fmt.Sprint("resolver", attempt), spec: see(lookups...)}, side, node)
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

// expectedLookups returns the expected result of each lookup for the replicas of one side.
func (f *fixture) expectedLookups(t *testing.T, side string) map[string]string {
	t.Helper()
	want := map[string]string{
		"finds:heads": "yes",
		"get:http://" + replicaName(side, 0) + ".heads:8080/healthz": "200 OK ok\\n",
	}
	if framework.InLab() { // elsewhere, the error depends on the upstream DNS server
		want["finds:"+replicaName(side, replicas)+".heads"] = noAnswer // no such replica
	}

	for ordinal := range replicas {
		name := replicaName(side, ordinal)
		pod, err := f.kube.CoreV1().Pods(statefulSetNamespace).Get(t.Context(), name, metav1.GetOptions{})
		if err == nil && side == inPeer {
			pod, err = f.twin(t.Context(), name)
		}
		if err != nil {
			t.Fatal(err)
		}

		want["finds:"+name+".heads"] = "yes"
		want["resolve:"+name+".heads"] = pod.Status.PodIP
	}

	return want
}

// runLookups runs a pod on node until it terminates, and returns what it observed.
func (f *fixture) runLookups(t *testing.T, resolver testCase, side, node string) (results view) {
	t.Helper()
	pods := f.kube.CoreV1().Pods(statefulSetNamespace)
	pod, err := resolver.pod(side, node)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := pods.Create(t.Context(), pod, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}

	framework.Eventually(t, waitTimeout, "pod "+pod.Name+" terminates", func(ctx context.Context) error {
		current, err := pods.Get(ctx, pod.Name, metav1.GetOptions{})
		if err != nil {
			return err
		}
		if !isTerminal(current) {
			return fmt.Errorf("its phase is %s", current.Status.Phase)
		}
		results = viewOf(current, nil)
		return nil
	})
	return results
}
