//go:build linux

package scenario

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/rand"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/invariants"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// These timeouts stop a test that is stuck. They are not assertions about speed.
const (
	// shortTimeout is for operations that take a few seconds at most on an idle machine.
	shortTimeout = time.Minute
	// longTimeout is for operations that include a retry interval, a rollout or a Kubernetes timer. It is below the
	// five-minute resync interval of Spillway and Kubernetes, which would hide a missed event.
	longTimeout = 4 * time.Minute
)

// scenario is a test or benchmark that runs on a fixture, with its own namespace in the consumer.
//
// Helpers named checkX test a condition once and return an error if it does not hold. Helpers named awaitX poll until
// it holds, and helpers named expectX fail the test if it does not.
type scenario struct {
	testing.TB
	*fixture
	ctx context.Context // the test's context, but not canceled during cleanup
	ns  string          // the test's namespace in the consumer

	invariants *invariants.Recorder // set by trackPods
}

// newScenario takes a fixture from the pool, peers its clusters and creates a namespace with offloading enabled.
func newScenario(t *testing.T) *scenario {
	t.Helper()
	return newScenarioOn(t, fixtures.Acquire(t))
}

func newScenarioOn(t *testing.T, w *fixture) *scenario {
	t.Helper()
	s := newBareScenario(t, w)
	s.ensurePeered()
	s.ns = s.createNamespace(true)
	s.awaitTenantNamespace(s.ns)
	return s
}

// newBareScenario returns a scenario without peering the clusters or creating a namespace.
func newBareScenario(t testing.TB, w *fixture) *scenario {
	t.Helper()
	s := &scenario{TB: t, fixture: w, ctx: context.WithoutCancel(t.Context())}
	t.Cleanup(func() {
		if t.Failed() {
			for _, cluster := range []*testCluster{w.consumer, w.provider} {
				t.Logf("tail of %s:\n%s", cluster.spillwayd.Log(), logTail(cluster.spillwayd, 60))
			}
			t.Logf("guard pods:\n%s", s.describeGuardPods())
		}
	})
	return s
}

// describeGuardPods lists the guard pods, whose anti-affinity keeps other pods off the consumer's virtual nodes.
func (s *scenario) describeGuardPods() string {
	list, err := s.consumer.Kube.CoreV1().Pods(metav1.NamespaceAll).List(s.ctx, metav1.ListOptions{LabelSelector: "spillway.dev/guard"})
	if err != nil {
		return err.Error()
	}

	var b strings.Builder
	for _, pod := range list.Items {
		terms, _ := json.Marshal(pod.Spec.Affinity)
		fmt.Fprintf(&b, "%s on %s, created %s, %s: %s\n", pod.Name, pod.Spec.NodeName,
			pod.CreationTimestamp.UTC().Format(time.TimeOnly), pod.Status.Phase, terms)
	}
	return b.String()
}

// ensurePeered peers the clusters. It is a no-op if they are already peered.
func (s *scenario) ensurePeered() {
	s.Helper()
	if r := s.spillway(s.ctx, peerArgs()...); r.code != 0 {
		s.Fatalf("peer: %s", r)
	}
}

// must fails the test if err is not nil.
func (s *scenario) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

// eventually polls condition until it returns nil, and returns how long that took. On timeout, it fails the test with
// the last error.
func (s *scenario) eventually(timeout time.Duration, description string, condition func(context.Context) error) time.Duration {
	s.Helper()
	took := framework.Eventually(s, timeout, description, condition)
	s.Logf("%s: after %s", description, took.Round(time.Millisecond))
	return took
}

func getOptions() metav1.GetOptions { return metav1.GetOptions{} }

// createNamespace creates a namespace in the consumer, and deletes it with its pods and their twins during cleanup.
func (s *scenario) createNamespace(offloadEnabled bool) string {
	s.Helper()
	ns := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "t-" + rand.String(6)}}
	if offloadEnabled {
		ns.Labels = map[string]string{v1alpha1.LabelOffload: v1alpha1.OffloadEnabled}
	}

	core := s.consumer.Kube.CoreV1()
	_, err := core.Namespaces().Create(s.ctx, ns, metav1.CreateOptions{})
	s.must(err)
	s.Cleanup(func() { s.deleteNamespace(ns.Name) })
	s.eventually(shortTimeout, "namespace "+ns.Name+" is usable", func(ctx context.Context) error {
		_, err := core.ServiceAccounts(ns.Name).Get(ctx, "default", getOptions())
		return err
	})
	return ns.Name
}

// deleteNamespace waits only for the pods and their twins, because Kubernetes takes about ten seconds to remove a
// namespace.
func (s *scenario) deleteNamespace(name string) {
	if err := s.consumer.Kube.CoreV1().Namespaces().Delete(s.ctx, name, metav1.DeleteOptions{}); err != nil {
		s.Errorf("delete namespace %s: %v", name, err)
		return
	}
	scoped := *s
	scoped.ns = name
	if err := framework.PollUntil(s.ctx, longTimeout, scoped.checkEmpty); err != nil {
		s.Errorf("namespace %s is not empty after deletion: %v", name, err)
	}
}

// checkNoStaleNamespaces returns an error if a namespace is terminating, or if a tenant namespace has no counterpart in
// the consumer.
func (s *scenario) checkNoStaleNamespaces(ctx context.Context) error {
	for _, cluster := range []*testCluster{s.consumer, s.provider} {
		list, err := cluster.Kube.CoreV1().Namespaces().List(ctx, metav1.ListOptions{})
		if err != nil {
			return err
		}

		for _, ns := range list.Items {
			if ns.DeletionTimestamp != nil {
				return fmt.Errorf("namespace %s of cluster %s is still terminating: %v", ns.Name, cluster.Name(), ns.Status.Conditions)
			}

			local, ok := ns.Annotations[v1alpha1.AnnotationOriginNamespace]
			if !ok {
				continue
			}
			if _, err := s.consumer.Kube.CoreV1().Namespaces().Get(ctx, local, getOptions()); err != nil {
				return fmt.Errorf("tenant namespace %s has no counterpart in the consumer: %w", ns.Name, err)
			}
		}
	}

	return nil
}

// awaitTenantNamespace waits for the tenant namespace of a consumer namespace, and returns its name.
func (s *scenario) awaitTenantNamespace(local string) (remote string) {
	s.Helper()
	s.eventually(shortTimeout, "namespace "+local+" has a tenant namespace", func(ctx context.Context) (err error) {
		remote, err = s.findTenantNamespace(ctx, local)
		return err
	})
	return remote
}

func (s *scenario) findTenantNamespace(ctx context.Context, local string) (string, error) {
	list, err := s.provider.Kube.CoreV1().Namespaces().List(ctx, metav1.ListOptions{
		LabelSelector: v1alpha1.LabelTenant + "=" + s.consumer.id,
	})
	if err != nil {
		return "", err
	}

	for _, ns := range list.Items {
		if ns.Annotations[v1alpha1.AnnotationOriginNamespace] == local {
			return ns.Name, nil
		}
	}
	return "", fmt.Errorf("the provider has no namespace for %s", local)
}

// remotePod returns a pod that can run only on the virtual node.
func (s *scenario) remotePod(name string, mutate ...func(*corev1.Pod)) *corev1.Pod {
	pod := &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Name: name, Namespace: s.ns, Labels: map[string]string{"app": name}},
		Spec:       remoteSpec(),
	}
	for _, c := range mutate {
		c(pod)
	}
	return pod
}

func remoteSpec() corev1.PodSpec {
	return corev1.PodSpec{
		NodeSelector: map[string]string{v1alpha1.LabelPeer: west},
		Tolerations:  []corev1.Toleration{{Key: v1alpha1.TaintVirtualNode, Operator: corev1.TolerationOpExists}},
		Containers: []corev1.Container{{
			Name: "app", Image: "spillway.dev/lab/app:v1", ImagePullPolicy: corev1.PullNever,
			Args: []string{"sleep"},
			Resources: corev1.ResourceRequirements{Requests: corev1.ResourceList{
				corev1.ResourceCPU: resource.MustParse("10m"), corev1.ResourceMemory: resource.MustParse("16Mi"),
			}},
		}},
	}
}

func restartNever(pod *corev1.Pod) { pod.Spec.RestartPolicy = corev1.RestartPolicyNever }

func withGracePeriod(seconds int64) func(*corev1.Pod) {
	return func(pod *corev1.Pod) { pod.Spec.TerminationGracePeriodSeconds = &seconds }
}

func withCPURequest(cpu string) func(*corev1.Pod) {
	return func(pod *corev1.Pod) {
		pod.Spec.Containers[0].Resources.Requests[corev1.ResourceCPU] = resource.MustParse(cpu)
	}
}

// runFor returns the annotations that make simulated containers exit after d.
func runFor(d time.Duration) map[string]string {
	return map[string]string{"lab.spillway.dev/run-for": d.String()}
}

func (s *scenario) createPod(pod *corev1.Pod) *corev1.Pod {
	s.Helper()
	created, err := s.consumer.Kube.CoreV1().Pods(pod.Namespace).Create(s.ctx, pod, metav1.CreateOptions{})
	s.must(err)
	return created
}

// getPod gets a pod from the test's namespace in the consumer.
func (s *scenario) getPod(ctx context.Context, name string) (*corev1.Pod, error) {
	return s.consumer.Kube.CoreV1().Pods(s.ns).Get(ctx, name, getOptions())
}

// listPods lists the pods of the test's namespace in the consumer.
func (s *scenario) listPods(ctx context.Context) ([]corev1.Pod, error) {
	list, err := s.consumer.Kube.CoreV1().Pods(s.ns).List(ctx, metav1.ListOptions{})
	if err != nil {
		return nil, err
	}
	return list.Items, nil
}

// listTwins lists the twins of the pods of the test's namespace.
func (s *scenario) listTwins(ctx context.Context) ([]corev1.Pod, error) {
	list, err := s.provider.Kube.CoreV1().Pods(metav1.NamespaceAll).List(ctx, metav1.ListOptions{
		LabelSelector: v1alpha1.LabelOrigin + "=" + s.consumer.id,
	})
	if err != nil {
		return nil, err
	}

	var out []corev1.Pod
	for _, pod := range list.Items {
		if pod.Annotations[v1alpha1.AnnotationOriginNamespace] == s.ns {
			out = append(out, pod)
		}
	}
	return out, nil
}

// getTwin returns the twin of a local pod. It returns an error unless there is exactly one.
func (s *scenario) getTwin(ctx context.Context, local types.UID) (*corev1.Pod, error) {
	all, err := s.listTwins(ctx)
	if err != nil {
		return nil, err
	}

	var found *corev1.Pod
	for i := range all {
		if originUID(&all[i]) != local {
			continue
		}
		if found != nil {
			return nil, fmt.Errorf("pod %s has two twins", local)
		}
		found = &all[i]
	}

	if found == nil {
		return nil, fmt.Errorf("pod %s has no twin", local)
	}
	return found, nil
}

func originUID(twin *corev1.Pod) types.UID {
	return types.UID(twin.Annotations[v1alpha1.AnnotationOriginUID])
}

// awaitRunning waits until a pod is Running and Ready and has a twin, and returns both.
func (s *scenario) awaitRunning(name string) (local, twin *corev1.Pod) {
	s.Helper()
	s.eventually(shortTimeout, "pod "+name+" runs", func(ctx context.Context) (err error) {
		if local, err = s.getPod(ctx, name); err != nil {
			return err
		}
		if err := checkReady(local); err != nil {
			return err
		}
		twin, err = s.getTwin(ctx, local.UID)
		return err
	})
	return local, twin
}

// checkReady returns an error unless a pod is Running, Ready and not terminating.
func checkReady(pod *corev1.Pod) error {
	if pod.DeletionTimestamp != nil {
		return fmt.Errorf("pod %s is being deleted", pod.Name)
	}
	if pod.Status.Phase != corev1.PodRunning || !isConditionTrue(pod, corev1.PodReady) {
		return fmt.Errorf("pod %s on node %q is %s: %s", pod.Name, pod.Spec.NodeName, pod.Status.Phase, describeConditions(pod))
	}
	return nil
}

func isConditionTrue(pod *corev1.Pod, kind corev1.PodConditionType) bool {
	c := findCondition(pod, kind)
	return c != nil && c.Status == corev1.ConditionTrue
}

func findCondition(pod *corev1.Pod, kind corev1.PodConditionType) *corev1.PodCondition {
	for i := range pod.Status.Conditions {
		if pod.Status.Conditions[i].Type == kind {
			return &pod.Status.Conditions[i]
		}
	}
	return nil
}

// describeConditions formats the conditions of a pod that are not True.
func describeConditions(pod *corev1.Pod) string {
	text := ""
	for _, c := range pod.Status.Conditions {
		if c.Status != corev1.ConditionTrue {
			text += fmt.Sprintf("%s=%s %s %s; ", c.Type, c.Status, c.Reason, c.Message)
		}
	}
	return text
}

// checkNotOffloaded returns an error unless a pod's Offloaded condition is False with the given reason.
func (s *scenario) checkNotOffloaded(ctx context.Context, name, reason string) error {
	pod, err := s.getPod(ctx, name)
	if err != nil {
		return err
	}
	c := findCondition(pod, "spillway.dev/Offloaded")
	if c == nil || c.Status != corev1.ConditionFalse || c.Reason != reason {
		return fmt.Errorf("pod %s does not report %s: %s", name, reason, describeConditions(pod))
	}
	return nil
}

// checkHasEvent returns an error unless a pod has an Event with the given reason.
func (s *scenario) checkHasEvent(ctx context.Context, name, reason string) error {
	events, err := s.consumer.Kube.CoreV1().Events(s.ns).List(ctx, metav1.ListOptions{
		FieldSelector: "involvedObject.kind=Pod,reason=" + reason + ",involvedObject.name=" + name,
	})
	if err != nil {
		return err
	}
	if len(events.Items) == 0 {
		return fmt.Errorf("pod %s has no Event %s", name, reason)
	}
	return nil
}

func (s *scenario) getVirtualNode(ctx context.Context) (*corev1.Node, error) {
	return s.consumer.Kube.CoreV1().Nodes().Get(ctx, nodeName, getOptions())
}

// checkNodeReady returns an error unless the virtual node's Ready condition has the given status.
func (s *scenario) checkNodeReady(ctx context.Context, want corev1.ConditionStatus) error {
	node, err := s.getVirtualNode(ctx)
	if err != nil {
		return err
	}
	for _, c := range node.Status.Conditions {
		if c.Type == corev1.NodeReady && c.Status == want {
			return nil
		}
	}
	return fmt.Errorf("node %s is not Ready=%s: %v", nodeName, want, node.Status.Conditions)
}

// checkPodGone returns an error if a pod still exists in the consumer.
func (s *scenario) checkPodGone(ctx context.Context, name string) error {
	pod, err := s.getPod(ctx, name)
	if apierrors.IsNotFound(err) {
		return nil
	}
	if err != nil {
		return err
	}
	return fmt.Errorf("pod %s still exists: phase %s, deletionTimestamp %v", name, pod.Status.Phase, pod.DeletionTimestamp)
}

// checkTwinGone returns an error if a twin with the same UID still exists.
func (s *scenario) checkTwinGone(ctx context.Context, twin *corev1.Pod) error {
	current, err := s.provider.Kube.CoreV1().Pods(twin.Namespace).Get(ctx, twin.Name, getOptions())
	if apierrors.IsNotFound(err) || (err == nil && current.UID != twin.UID) {
		return nil
	}
	if err != nil {
		return err
	}
	return fmt.Errorf("twin %s/%s still exists: deletionTimestamp %v", twin.Namespace, twin.Name, current.DeletionTimestamp)
}

func (s *scenario) deletePod(name string, options metav1.DeleteOptions) {
	s.Helper()
	s.must(s.consumer.Kube.CoreV1().Pods(s.ns).Delete(s.ctx, name, options))
}

func forceDeleteOptions() metav1.DeleteOptions {
	return metav1.DeleteOptions{GracePeriodSeconds: new(int64)}
}
