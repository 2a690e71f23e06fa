//go:build linux

package scenario

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/util/retry"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	peeringclient "github.com/spillway-dev/spillway/peering/v1alpha1/client"
)

// policies returns an OffloadPolicy client for the scenario's namespace.
func (s *scenario) policies() peeringclient.Policies {
	s.Helper()
	client, err := peeringclient.NewPolicies(s.consumer.Config())
	s.must(err)
	return client(s.ns)
}

// applyPolicy creates or updates a policy, and waits for its status. From then on, it must steer new pods.
func (s *scenario) applyPolicy(name string, spec v1alpha1.OffloadPolicySpec) {
	s.Helper()
	client := s.policies()
	s.must(retry.RetryOnConflict(retry.DefaultBackoff, func() error { // Spillway updates the status concurrently
		existing, err := client.Get(s.ctx, name, getOptions())
		if apierrors.IsNotFound(err) {
			_, err = client.Create(s.ctx,
				&v1alpha1.OffloadPolicy{ObjectMeta: metav1.ObjectMeta{Name: name, Namespace: s.ns}, Spec: spec}, metav1.CreateOptions{})
		} else if err == nil {
			existing.Spec = spec
			_, err = client.Update(s.ctx, existing, metav1.UpdateOptions{})
		}
		return err
	}))

	s.eventually(shortTimeout, "policy "+name+" has a status", func(ctx context.Context) error {
		p, err := client.Get(ctx, name, getOptions())
		if err != nil {
			return err
		}
		if p.Status.ObservedGeneration != p.Generation {
			return fmt.Errorf("generation %d of %d", p.Status.ObservedGeneration, p.Generation)
		}
		return nil
	})
	s.must(s.checkWebhookActive(s.ctx))
}

// checkWebhookActive returns an error unless the webhook annotates a dry-run pod that tolerates all taints.
func (s *scenario) checkWebhookActive(ctx context.Context) error {
	probe := s.remotePod("probe", withoutPlacement, func(pod *corev1.Pod) {
		pod.Labels = nil
		pod.Spec.Tolerations = []corev1.Toleration{{Operator: corev1.TolerationOpExists}}
	})
	created, err := s.consumer.Kube.CoreV1().Pods(s.ns).Create(ctx, probe, metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}})
	if err == nil && created.Annotations[v1alpha1.AnnotationPolicy] == "" {
		err = errors.New("a new pod is not steered")
	}
	return err
}

// withoutPlacement removes the node selector and tolerations that would send a pod to a virtual node.
func withoutPlacement(pod *corev1.Pod) {
	pod.Spec.NodeSelector = nil
	pod.Spec.Tolerations = nil
}

// createPlainDeployment creates a Deployment whose pods do not mention virtual nodes.
func (s *scenario) createPlainDeployment(name string, replicas int32) {
	s.Helper()
	labels := map[string]string{"app": name}
	spec := remoteSpec()
	spec.NodeSelector = nil
	spec.Tolerations = nil

	_, err := s.consumer.Kube.AppsV1().Deployments(s.ns).Create(s.ctx, &appsv1.Deployment{
		ObjectMeta: metav1.ObjectMeta{Name: name, Namespace: s.ns},
		Spec: appsv1.DeploymentSpec{
			Replicas: &replicas, Selector: &metav1.LabelSelector{MatchLabels: labels},
			Template: corev1.PodTemplateSpec{ObjectMeta: metav1.ObjectMeta{Labels: labels}, Spec: spec},
		},
	}, metav1.CreateOptions{})
	s.must(err)
}

// countReady counts an app's Ready pods on the virtual node and at home.
func (s *scenario) countReady(ctx context.Context, app string) (remote, home int, err error) {
	pods, err := s.listPods(ctx)
	for i := range pods {
		switch {
		case pods[i].Labels["app"] != app || checkReady(&pods[i]) != nil:
		case pods[i].Spec.NodeName == nodeName:
			remote++
		default:
			home++
		}
	}

	return remote, home, err
}

func (s *scenario) awaitReadyCounts(app string, remote, home int) {
	s.Helper()
	s.eventually(longTimeout, fmt.Sprintf("%d pods of %s in the peer, %d at home", remote, app, home), func(ctx context.Context) error {
		r, h, err := s.countReady(ctx, app)
		if err == nil && (r != remote || h != home) {
			err = fmt.Errorf("%d in the peer and %d at home%s", r, h, s.describeNotReady(ctx, app))
		}
		return err
	})
}

// describeNotReady formats the node and conditions of each pod of an app that is not Ready.
func (s *scenario) describeNotReady(ctx context.Context, app string) string {
	pods, _ := s.listPods(ctx)
	var b strings.Builder
	for i := range pods {
		if pod := &pods[i]; pod.Labels["app"] == app && checkReady(pod) != nil {
			fmt.Fprintf(&b, "; %s on %q:", pod.Name, pod.Spec.NodeName)
			for _, c := range pod.Status.Conditions {
				fmt.Fprintf(&b, " %s=%s %s", c.Type, c.Status, c.Message)
			}
		}
	}

	return b.String()
}

// TestPolicy verifies that policies place pods that do not mention virtual nodes, including pods that waited for a
// misspelled peer. A tightened policy reports the pods that violate it, and evicts them if configured to.
func TestPolicy(t *testing.T) {
	s := newScenario(t)
	s.allowTaint("guests")
	s.ns = s.createNamespace(false) // the policy enables offloading
	s.applyPolicy("b-web", v1alpha1.OffloadPolicySpec{When: v1alpha1.OffloadAlways, Peers: []v1alpha1.PeerChoice{{Name: "wset"}}})
	s.createPlainDeployment("web", 3)
	s.eventually(shortTimeout, "the policy reports the unknown peer", func(ctx context.Context) error {
		p, err := s.policies().Get(ctx, "b-web", getOptions())
		if err != nil {
			return err
		}
		if c := meta.FindStatusCondition(p.Status.Conditions, v1alpha1.ConditionReady); c == nil ||
			c.Message != `unknown peer "wset"; known peers: `+west {
			return fmt.Errorf("%+v", c)
		}
		return nil
	})
	s.eventually(shortTimeout, "three pods wait for the peer", func(ctx context.Context) error {
		pods, err := s.listPods(ctx)
		if err == nil && len(pods) != 3 {
			err = fmt.Errorf("found %d", len(pods))
		}
		return err
	})
	s.applyPolicy("b-web", v1alpha1.OffloadPolicySpec{
		When: v1alpha1.OffloadAlways,
		Peers: []v1alpha1.PeerChoice{{Name: west, Patch: &v1alpha1.TwinPatch{
			Tolerations: []corev1.Toleration{{Key: "guests", Operator: corev1.TolerationOpExists}},
		}}},
	})
	s.applyPolicy("a-db", v1alpha1.OffloadPolicySpec{
		When: v1alpha1.OffloadNever, PodSelector: metav1.LabelSelector{MatchLabels: map[string]string{"app": "db"}},
	})
	s.createPlainDeployment("db", 1)
	s.awaitReadyCounts("web", 3, 0)
	s.awaitReadyCounts("db", 0, 1)
	twins, err := s.listTwins(s.ctx)
	s.must(err)
	for i := range twins {
		if t := twins[i].Spec.Tolerations; len(t) == 0 || t[0].Key != "guests" {
			s.Errorf("the twin tolerates %v, want what the policy adds", t)
		}
	}

	s.createPod(s.remotePod("db", func(pod *corev1.Pod) { pod.Spec.NodeName = nodeName })) // bypasses the scheduler
	s.eventually(shortTimeout, "a pod that must not be offloaded is refused",
		func(ctx context.Context) error { return s.checkNotOffloaded(ctx, "db", "OffloadNotAllowed") })
	s.deletePod("db", forceDeleteOptions())

	tight := v1alpha1.OffloadPolicySpec{When: v1alpha1.OffloadAllowed, Peers: []v1alpha1.PeerChoice{{Name: "elsewhere"}}}
	s.applyPolicy("b-web", tight)
	s.eventually(shortTimeout, "the policy reports the violating pods",
		func(ctx context.Context) error { return s.checkViolations(ctx, 3) })
	s.awaitReadyCounts("web", 3, 0)
	tight.Misfits = v1alpha1.MisfitsEvict
	s.applyPolicy("b-web", tight)
	s.awaitReadyCounts("web", 0, 3)
	s.eventually(shortTimeout, "no pod violates the policy", func(ctx context.Context) error { return s.checkViolations(ctx, 0) })
}

// allowTaint lets the consumer's pods tolerate a taint in the provider until the test ends.
func (s *scenario) allowTaint(key string) {
	s.Helper()
	list, err := s.provider.Peerings.List(s.ctx, metav1.ListOptions{})
	s.must(err)
	name := list.Items[0].Name
	set := func(taints []string) {
		patch, err := json.Marshal(map[string]any{"spec": map[string]any{"share": map[string]any{"tolerableTaints": taints}}})
		s.must(err)
		_, err = s.provider.Peerings.Patch(s.ctx, name, types.MergePatchType, patch, metav1.PatchOptions{})
		s.must(err)
	}

	set([]string{key})
	s.Cleanup(func() { set(nil) })
	s.eventually(shortTimeout, "the provider advertises the taint", func(ctx context.Context) error {
		p, err := s.provider.Peerings.Get(ctx, name, getOptions())
		if err != nil {
			return err
		}
		if t := p.Status.Tenant; t == nil || t.Terms == nil || !slices.Contains(t.Terms.TolerableTaints, key) {
			return fmt.Errorf("status: %+v", t)
		}
		return nil
	})
}

// checkViolations returns an error unless the policy b-web reports the given number of violating pods.
func (s *scenario) checkViolations(ctx context.Context, want int32) error {
	p, err := s.policies().Get(ctx, "b-web", getOptions())
	if err != nil {
		return err
	}
	fits := meta.IsStatusConditionTrue(p.Status.Conditions, v1alpha1.ConditionFits)
	if p.Status.MisfitCount != want || len(p.Status.Misfits) != int(want) || fits != (want == 0) {
		return fmt.Errorf("status: %+v", p.Status)
	}
	return nil
}

// TestPolicyAndWorkloadAtOnce verifies that no pod runs at home when a policy and its workloads are applied together.
func TestPolicyAndWorkloadAtOnce(t *testing.T) {
	s := newScenario(t)
	for range 2 {
		s.ns = s.createNamespace(false)
		_, err := s.policies().Create(s.ctx, &v1alpha1.OffloadPolicy{
			ObjectMeta: metav1.ObjectMeta{Name: "p", Namespace: s.ns}, Spec: v1alpha1.OffloadPolicySpec{When: v1alpha1.OffloadAlways},
		}, metav1.CreateOptions{})
		s.must(err)
		s.createPod(s.remotePod("bare", withoutPlacement))
		s.createPod(s.remotePod("spread", withoutPlacement, withHostnameSpread))
		s.createPlainDeployment("web", 3)
		s.awaitReadyCounts("web", 3, 0)
		s.awaitReadyCounts("bare", 1, 0)
		s.awaitReadyCounts("spread", 1, 0)
	}
}

// withHostnameSpread adds a topology spread constraint by hostname, although a virtual node is not a single host.
func withHostnameSpread(pod *corev1.Pod) {
	pod.Spec.TopologySpreadConstraints = []corev1.TopologySpreadConstraint{{MaxSkew: 1, TopologyKey: corev1.LabelHostname,
		WhenUnsatisfiable: corev1.DoNotSchedule, LabelSelector: &metav1.LabelSelector{MatchLabels: pod.Labels}}}
}

// TestPolicyWithoutSpillway verifies that while spillwayd is down, pod creation follows the failurePolicy in namespaces
// with a policy, and is unaffected in others.
func TestPolicyWithoutSpillway(t *testing.T) {
	s := newScenario(t)
	unmanaged := s.ns
	s.ns = s.createNamespace(false)
	lenient := s.ns
	s.applyPolicy("p", v1alpha1.OffloadPolicySpec{When: v1alpha1.OffloadAlways})
	s.ns = s.createNamespace(false)
	strict := s.ns
	s.applyPolicy("p", v1alpha1.OffloadPolicySpec{When: v1alpha1.OffloadAlways, FailurePolicy: v1alpha1.FailurePolicyFail})

	s.must(s.consumer.spillwayd.Kill())
	defer s.ensureSpillwaydRunning(s.consumer)
	for _, ns := range []string{unmanaged, lenient} {
		s.ns = ns
		s.createPod(s.remotePod("web", withoutPlacement))
	}
	s.ns = strict
	_, err := s.consumer.Kube.CoreV1().Pods(strict).Create(s.ctx, s.remotePod("web", withoutPlacement), metav1.CreateOptions{})
	if err == nil {
		s.Error("a pod was created without being steered")
	}
	s.Logf("refused: %v", err)
	s.must(s.consumer.spillwayd.Restart())
	s.eventually(longTimeout, "pods can be created again", func(ctx context.Context) error {
		_, err := s.consumer.Kube.CoreV1().Pods(strict).Create(ctx, s.remotePod("web", withoutPlacement), metav1.CreateOptions{})
		return err
	})
	s.awaitRunning("web")
}

// TestRecreateAfter verifies that StatefulSet and Deployment pods are recreated elsewhere once their peer has been
// unreachable for the policy's timeout, and no earlier. The old twins are deleted when the peer returns.
func TestRecreateAfter(t *testing.T) {
	s := newScenario(t)
	s.ns = s.createNamespace(false)
	// the timeout starts at the last successful probe, before the link is cut
	const (
		timeout       = 20 * time.Second
		probeInterval = 5 * time.Second
	)
	spec := v1alpha1.OffloadPolicySpec{When: v1alpha1.OffloadAlways, OnPeerLost: v1alpha1.PeerLost{
		Action: v1alpha1.PeerLostRecreateAfter, After: &metav1.Duration{Duration: timeout}}}
	s.applyPolicy("p", spec)
	s.createPlainDeployment("web", 2)
	s.createStatefulSet("db")
	s.awaitReadyCounts("web", 2, 0)
	s.awaitReadyCounts("db", 1, 0)
	before, twin := s.awaitRunning("db-0")
	spec.When = v1alpha1.OffloadAllowed // replacements may run at home
	s.applyPolicy("p", spec)

	link := s.provider.Link()
	s.Cleanup(func() { s.must(link.Restore()) })
	cut := time.Now()
	s.must(link.Cut(lab.Blackhole))
	framework.Consistently(s, timeout-probeInterval-time.Since(cut), "no pod is recreated before the timeout",
		func(ctx context.Context) error {
			current, err := s.getPod(ctx, "db-0")
			if err == nil && current.UID != before.UID {
				err = fmt.Errorf("db-0 was recreated %s after the link was cut", time.Since(cut).Round(time.Second))
			}
			return err
		})
	s.awaitReadyCounts("web", 0, 2)
	s.awaitReadyCounts("db", 0, 1)
	s.Logf("pods were recreated %s after the link was cut", time.Since(cut).Round(time.Second))
	s.must(s.checkTwinUntouched(s.ctx, twin))
	s.must(link.Restore())
	s.eventually(shortTimeout, "the old twin is gone", func(ctx context.Context) error { return s.checkTwinGone(ctx, twin) })
	s.awaitReadyCounts("db", 0, 1)
}

// createStatefulSet creates a StatefulSet that by default has one replica and does not mention virtual nodes.
func (s *scenario) createStatefulSet(name string, mutate ...func(*appsv1.StatefulSetSpec)) {
	s.Helper()
	labels := map[string]string{"app": name}
	spec := remoteSpec()
	spec.NodeSelector = nil
	spec.Tolerations = nil

	set := &appsv1.StatefulSet{
		ObjectMeta: metav1.ObjectMeta{Name: name, Namespace: s.ns},
		Spec: appsv1.StatefulSetSpec{
			Replicas: ptr.To[int32](1), Selector: &metav1.LabelSelector{MatchLabels: labels}, ServiceName: name,
			Template: corev1.PodTemplateSpec{ObjectMeta: metav1.ObjectMeta{Labels: labels}, Spec: spec},
		},
	}

	for _, c := range mutate {
		c(&set.Spec)
	}

	_, err := s.consumer.Kube.AppsV1().StatefulSets(s.ns).Create(s.ctx, set, metav1.CreateOptions{})
	s.must(err)
}
