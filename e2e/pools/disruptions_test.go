//go:build linux

package pools

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/dynamic"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/e2e/podhistory"
	"github.com/spillway-dev/spillway/internal/rules/autoscaler"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// disruption is a workload on the nodes of one NodePool. It has burst there from home, or is the provider's own.
type disruption struct {
	*scenario
	nodePool string
	owner    *cluster // the cluster that has the Deployment
	history  *podhistory.Recorder
}

// withControl runs a test twice: with a workload that bursts from home and, as a control, with the same workload
// deployed directly in the provider.
func withControl(t *testing.T, w workload, test func(*disruption)) {
	t.Parallel()
	for name, bursts := range map[string]bool{"offloaded": true, "control": false} {
		t.Run(name, func(t *testing.T) { test(newDisruption(newKarpenterScenario(t), w, bursts)) })
	}
}

func newDisruption(s *scenario, w workload, bursts bool) *disruption {
	d := &disruption{scenario: s, owner: s.cloud, nodePool: s.addNodePool("web", "small", 1000)}
	if bursts {
		d.owner = s.home
		s.addPool(s.cloud, pool{name: "web", grows: "upTo: {cpu: 64, memory: 256Gi}, nodeSize: {cpu: 3900m, memory: 15Gi}"})
		s.burst()
	} else {
		s.createNamespace(s.cloud)
	}

	d.history = podhistory.New(d.owner.Kube, s.ns)
	go d.history.Run(s.Context())
	<-d.history.Synced()
	s.deployIn(d.owner, w)
	d.awaitPods(w.pods, 0)
	return d
}

// awaitPods waits until the workload has the given numbers of pods: ready counts those that are Ready and not
// terminating, and others the rest.
func (d *disruption) awaitPods(ready, others int) {
	d.Helper()
	d.eventually(fmt.Sprintf("%d pods are Ready, and %d are not", ready, others), d.hasPods(ready, others))
}

func (d *disruption) hasPods(ready, others int) func(context.Context) error {
	return func(ctx context.Context) error {
		pods, err := d.listPods(ctx, d.owner, "web")
		all := len(pods)
		pods = slices.DeleteFunc(pods, func(pod corev1.Pod) bool {
			return pod.DeletionTimestamp != nil || !slices.ContainsFunc(pod.Status.Conditions, func(c corev1.PodCondition) bool {
				return c.Type == corev1.PodReady && c.Status == corev1.ConditionTrue
			})
		})
		if err == nil && (len(pods) != ready || all-len(pods) != others) {
			err = fmt.Errorf("%d of %d are Ready", len(pods), all)
		}

		return err
	}
}

// addBudget adds a PodDisruptionBudget, and waits until it allows this many evictions in the provider.
func (d *disruption) addBudget(spec string, allowed int32) {
	d.Helper()
	d.apply(d.owner, "{apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {name: web, namespace: %s}, "+
		"spec: {selector: {matchLabels: {app: web}}, %s}}", d.ns, spec)
	d.eventually("the budget applies in the provider", func(ctx context.Context) error {
		budget, err := d.cloud.Kube.PolicyV1().PodDisruptionBudgets(d.twins("web")[0].Namespace).Get(ctx, "web", metav1.GetOptions{})
		if err == nil && (budget.Status.ObservedGeneration < budget.Generation || budget.Status.DisruptionsAllowed != allowed) {
			err = fmt.Errorf("its status is %+v", budget.Status)
		}
		return err
	})
}

// expire deletes the NodeClaims, as Karpenter does when they expire. It returns their nodes.
func (d *disruption) expire() []corev1.Node {
	d.Helper()
	old := d.nodes()
	claims := dynamic.NewForConfigOrDie(d.cloud.Config()).Resource(lab.NodePools().GroupVersion().WithResource("nodeclaims"))
	d.must(claims.DeleteCollection(d.ctx, metav1.DeleteOptions{}, metav1.ListOptions{LabelSelector: nodePoolLabel + "=" + d.nodePool}))
	return old
}

// drift changes the NodePool, so that Karpenter replaces its nodes. It returns them.
func (d *disruption) drift() []corev1.Node {
	d.Helper()
	old := d.nodes()
	_, err := d.nodePools().Patch(d.ctx, d.nodePool, types.MergePatchType,
		[]byte(`{"spec":{"template":{"metadata":{"annotations":{"image":"2"}}}}}`), metav1.PatchOptions{})
	d.must(err)
	return old
}

func (d *disruption) nodes() []corev1.Node {
	d.Helper()
	nodes, err := d.listNodes(d.ctx, d.cloud)
	d.must(err)
	return nodes
}

func (d *disruption) awaitGone(old []corev1.Node) {
	d.Helper()
	framework.Eventually(d, 3*timeout, "the old nodes are gone", func(context.Context) error {
		for _, node := range d.nodes() {
			if slices.ContainsFunc(old, func(o corev1.Node) bool { return o.UID == node.UID }) {
				return fmt.Errorf("node %s exists, with the taints %v", node.Name, node.Spec.Taints)
			}
		}
		return nil
	})
}

func (d *disruption) awaitNodeEvent(reason string) {
	d.Helper()
	d.eventually("Karpenter reports "+reason, func(ctx context.Context) error {
		events, err := d.cloud.Kube.CoreV1().Events("").List(ctx, metav1.ListOptions{
			FieldSelector: "reason=" + reason + ",involvedObject.name=" + d.twins("web")[0].Spec.NodeName,
		})
		if err == nil && len(events.Items) == 0 {
			err = errors.New("there is no such Event")
		}
		return err
	})
}

// TestKarpenterSlowStop expires a node under pods that take long to stop. Their replacements start meanwhile.
func TestKarpenterSlowStop(t *testing.T) {
	w := workload{name: "web", pods: 3, cpu: 1, spec: "terminationGracePeriodSeconds: 600", annotations: map[string]string{lab.IgnoreSIGTERMAnnotation: ""}}
	withControl(t, w, func(d *disruption) {
		d.Cleanup(func() { // without waiting for the grace period
			_, err := d.owner.Kube.AppsV1().Deployments(d.ns).Patch(d.ctx, "web", types.MergePatchType, []byte(`{"spec":{"replicas":0}}`), metav1.PatchOptions{})
			d.must(err)
			d.awaitPods(0, 6)
			d.must(d.owner.Kube.CoreV1().Pods(d.ns).DeleteCollection(d.ctx, *metav1.NewDeleteOptions(1), metav1.ListOptions{}))
		})
		d.expire()
		d.awaitPods(3, 3)
	})
}

// TestKarpenterDriftWithBudget replaces the nodes of pods of which only one may be unavailable.
func TestKarpenterDriftWithBudget(t *testing.T) {
	withControl(t, workload{name: "web", pods: 5, cpu: 1}, func(d *disruption) {
		d.addBudget("maxUnavailable: 1", 1)
		d.history.TrackMinReady("web")
		d.awaitGone(d.drift())
		d.awaitPods(5, 0)
		if fewest := d.history.MinReady("web"); fewest != 4 {
			d.Errorf("at least %d of 5 pods were Ready, want 4:\n%s", fewest, d.history)
		}
	})
}

// TestKarpenterDoNotDisrupt keeps a drifted node, until its pods lose the annotation.
func TestKarpenterDoNotDisrupt(t *testing.T) {
	w := workload{name: "web", pods: 3, cpu: 1, annotations: map[string]string{autoscaler.AnnotationDoNotDisrupt: "true"}}
	withControl(t, w, func(d *disruption) {
		old := d.drift()
		d.awaitNodeEvent("DisruptionBlocked")
		framework.Consistently(d, 25*time.Second, "the pods keep running for two rounds of Karpenter", d.hasPods(3, 0))
		d.expectNoneReplaced(d.history, "web", 3)

		for _, pod := range d.twins("web") {
			_, err := d.owner.Kube.CoreV1().Pods(d.ns).Patch(d.ctx, pod.Name, types.MergePatchType,
				fmt.Appendf(nil, `{"metadata":{"annotations":{%q:null}}}`, autoscaler.AnnotationDoNotDisrupt), metav1.PatchOptions{})
			d.must(err)
		}

		d.awaitGone(old)
		d.awaitPods(3, 0)
	})
}

// TestKarpenterNodeVanishes deletes a node without a drain, as the end of a spot instance can. No Failed pod is left.
func TestKarpenterNodeVanishes(t *testing.T) {
	withControl(t, workload{name: "web", pods: 3, cpu: 1}, func(d *disruption) {
		nodes := d.cloud.Kube.CoreV1().Nodes()
		name := d.twins("web")[0].Spec.NodeName
		_, err := nodes.Patch(d.ctx, name, types.MergePatchType, []byte(`{"metadata":{"finalizers":null}}`), metav1.PatchOptions{})
		d.must(err)
		d.must(nodes.Delete(d.ctx, name, metav1.DeleteOptions{}))
		if d.owner == d.home {
			d.awaitPods(0, 3)
			d.awaitEvent("web", "DisruptedAtProvider", name+" was deleted")
		}

		framework.Eventually(d, 3*timeout, "the pods are replaced", func(ctx context.Context) error {
			if created, _, _ := d.history.Count("web"); created != 6 {
				return fmt.Errorf("%d pods were created", created)
			}
			return d.hasPods(3, 0)(ctx)
		})
	})
}

// TestKarpenterHoldLimit has a budget and an annotation that would block a drain for ever. It changes the terms of all
// pools, so it does not run in parallel.
func TestKarpenterHoldLimit(t *testing.T) {
	const limit = 10 * time.Second
	f := shared.Get(t)
	s := newScenarioOf(t, f.home, f.cloud)
	s.updatePeering(s.cloud, s.home, func(spec *v1alpha1.PeeringSpec) { spec.Share.HoldDrainsSeconds = new(int64(limit / time.Second)) })
	s.Cleanup(func() {
		s.updatePeering(s.cloud, s.home, func(spec *v1alpha1.PeeringSpec) { spec.Share.HoldDrainsSeconds = nil })
	})

	d := newDisruption(s, workload{name: "web", pods: 3, cpu: 1, annotations: map[string]string{autoscaler.AnnotationDoNotDisrupt: "true"}}, true)
	d.addBudget("minAvailable: 3", 0)
	began := time.Now()
	d.awaitGone(d.expire())
	if took := time.Since(began); took < limit {
		t.Errorf("the node was drained after %s, before the limit", took)
	}
	d.awaitPods(3, 0)
}
