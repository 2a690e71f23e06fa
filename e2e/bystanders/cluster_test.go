//go:build linux

package bystanders

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	policyv1 "k8s.io/api/policy/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/e2e/framework"
)

const (
	// stallTimeout is how long unready workloads may stay unchanged before they count as stuck. The clusters wait
	// concurrently.
	stallTimeout = time.Minute
	// timeout bounds the wait for something that must happen. It is below the default five-minute toleration of an
	// unreachable node, and below the grace period in testdata/visitors.yaml.
	timeout = 4 * time.Minute
)

// cluster is a cluster that runs the bystander workloads.
type cluster struct {
	*framework.ClusterClients
	observed map[string]string // by step and subject
}

// namespaces returns the namespaces of the bystander workloads.
func namespaces() []string { return []string{"kube-system", "telemetry", "shop"} }

// workloadStates returns the state of each bystander workload: "ready", or what it lacks.
func (c *cluster) workloadStates(ctx context.Context) (map[string]string, error) {
	out := map[string]string{}
	for _, ns := range namespaces() {
		apps := c.Kube.AppsV1()
		deployments, err := apps.Deployments(ns).List(ctx, metav1.ListOptions{})
		if err != nil {
			return nil, err
		}

		for _, d := range deployments.Items {
			s := d.Status
			out[ns+"/"+d.Name] = replicaState(*d.Spec.Replicas, s.UpdatedReplicas, s.ReadyReplicas, s.Replicas,
				s.ObservedGeneration == d.Generation)
		}

		sets, err := apps.StatefulSets(ns).List(ctx, metav1.ListOptions{})
		if err != nil {
			return nil, err
		}

		for _, s := range sets.Items {
			updated := s.Status.UpdatedReplicas
			if s.Status.CurrentRevision == s.Status.UpdateRevision {
				updated = s.Status.Replicas
			}
			out[ns+"/"+s.Name] = replicaState(*s.Spec.Replicas, updated, s.Status.ReadyReplicas, s.Status.Replicas,
				s.Status.ObservedGeneration == s.Generation)
		}

		daemons, err := apps.DaemonSets(ns).List(ctx, metav1.ListOptions{})
		if err != nil {
			return nil, err
		}

		for _, d := range daemons.Items {
			out[ns+"/"+d.Name] = c.daemonSetState(&d)
		}
	}

	return out, nil
}

// replicaState describes a workload that should have want pods.
func replicaState(want, updated, ready, all int32, observed bool) string {
	if observed && updated == want && ready == want && all == want {
		return "ready"
	}
	return fmt.Sprintf("%d of %d ready, %d updated, %d in total", ready, want, updated, all)
}

// daemonSetState describes a DaemonSet. Its desired count depends on the nodes, so only the shortfall is reported.
func (c *cluster) daemonSetState(d *appsv1.DaemonSet) string {
	s := d.Status
	missing := s.DesiredNumberScheduled - s.NumberReady
	old := s.DesiredNumberScheduled - s.UpdatedNumberScheduled
	if missing+
		old != 0 || s.ObservedGeneration != d.Generation {
		return fmt.Sprintf("%d not ready, %d not updated", missing, old)
	}
	return "ready"
}

// maxStallFactor bounds a step whose workloads keep changing, as a multiple of its stall timeout. On a busy machine
// they are slow but not stuck.
const maxStallFactor = 5

// settle waits until all workloads are ready or stuck, and records their states.
func (c *cluster) settle(ctx context.Context, step string, stallAfter time.Duration) error {
	var states map[string]string
	changed := time.Now()
	err := framework.PollUntil(ctx, maxStallFactor*stallAfter, func(ctx context.Context) error {
		current, err := c.workloadStates(ctx)
		if err != nil {
			return err
		}
		if !maps.Equal(current, states) {
			states = current
			changed = time.Now()
		}

		for _, outcome := range states {
			if outcome != "ready" && time.Since(changed) < stallAfter {
				return errNotSettled
			}
		}
		return nil
	})
	if err != nil && !errors.Is(err, errNotSettled) {
		return err
	}

	for name, outcome := range states {
		c.observed[step+": "+name] = outcome
	}
	return c.recordDisruptions(ctx, step)
}

// recordDisruptions records which workloads have pods that restarted, or that were preempted or evicted.
func (c *cluster) recordDisruptions(ctx context.Context, step string) error {
	restarted := map[string]bool{}
	evicted := map[string]bool{}
	for _, ns := range namespaces() {
		pods, err := c.Kube.CoreV1().Pods(ns).List(ctx, metav1.ListOptions{})
		if err != nil {
			return err
		}

		for _, p := range pods.Items {
			for _, s := range p.Status.ContainerStatuses {
				if s.RestartCount > 0 {
					restarted[ns+"/"+p.Labels["app"]] = true
				}
			}
		}

		events, err := c.Kube.CoreV1().Events(ns).List(ctx, metav1.ListOptions{})
		if err != nil {
			return err
		}

		for _, e := range events.Items {
			if slices.Contains([]string{"Preempted", "Evicted", "TaintManagerEviction"}, e.Reason) {
				workload, _, _ := strings.Cut(e.InvolvedObject.Name, "-")
				evicted[e.Reason+" "+ns+"/"+workload] = true
			}
		}
	}

	c.observed[step+": restarted"] = strings.Join(slices.Sorted(maps.Keys(restarted)), ", ")
	c.observed[step+": evicted"] = strings.Join(slices.Sorted(maps.Keys(evicted)), ", ")
	return nil
}

var errNotSettled = errors.New("not all workloads are ready")

// recordHints records whether the endpoints of the Service "search" have topology hints.
func (c *cluster) recordHints(ctx context.Context, step string) error {
	hinted := ""
	err := framework.PollUntil(ctx, stallTimeout, func(ctx context.Context) error {
		slices, err := c.Kube.DiscoveryV1().EndpointSlices("shop").List(ctx,
			metav1.ListOptions{LabelSelector: discoveryv1.LabelServiceName + "=search"})
		if err != nil {
			return err
		}

		with := 0
		without := 0
		for _, s := range slices.Items {
			for _, e := range s.Endpoints {
				if e.Hints != nil && len(e.Hints.ForZones) > 0 {
					with++
				} else {
					without++
				}
			}
		}

		hinted = "all"
		if without > 0 || with == 0 {
			hinted = "not all"
			return errNotSettled
		}
		return nil
	})
	if err != nil && !errors.Is(err, errNotSettled) {
		return err
	}

	c.observed[step+": endpoints of search with hints"] = hinted
	return nil
}

// rollOut gives every workload a new template.
func (c *cluster) rollOut(ctx context.Context, revision string) error {
	patch := fmt.Appendf(nil, `{"spec":{"template":{"metadata":{"annotations":{"revision":%q}}}}}`, revision)
	states, err := c.workloadStates(ctx)
	if err != nil {
		return err
	}

	apps := c.Kube.AppsV1()
	for _, name := range slices.Sorted(maps.Keys(states)) {
		ns, name, _ := strings.Cut(name, "/")
		_, patchErr := apps.Deployments(ns).Patch(ctx, name, types.StrategicMergePatchType, patch, metav1.PatchOptions{})
		if apierrors.IsNotFound(patchErr) {
			_, patchErr = apps.StatefulSets(ns).Patch(ctx, name, types.StrategicMergePatchType, patch, metav1.PatchOptions{})
		}
		if apierrors.IsNotFound(patchErr) {
			_, patchErr = apps.DaemonSets(ns).Patch(ctx, name, types.StrategicMergePatchType, patch, metav1.PatchOptions{})
		}
		err = errors.Join(err, patchErr)
	}

	return err
}

// scale sets the replicas of a Deployment.
func (c *cluster) scale(ctx context.Context, namespace, name string, replicas int) error {
	_, err := c.Kube.AppsV1().Deployments(namespace).Patch(ctx, name, types.MergePatchType,
		fmt.Appendf(nil, `{"spec":{"replicas":%d}}`, replicas), metav1.PatchOptions{})
	return err
}

// drain does what `kubectl drain --ignore-daemonsets` does, and records whether it completes.
func (c *cluster) drain(ctx context.Context, step, node string) error {
	if err := c.cordon(ctx, node, true); err != nil {
		return err
	}

	outcome := "drained"
	before := 0
	changed := time.Now()
	err := framework.PollUntil(ctx, maxStallFactor*stallTimeout, func(ctx context.Context) error {
		pods, err := c.Kube.CoreV1().Pods("").List(ctx, metav1.ListOptions{FieldSelector: "spec.nodeName=" + node})
		if err != nil {
			return err
		}

		var remaining []string
		for _, p := range pods.Items {
			owner := metav1.GetControllerOf(&p)
			switch {
			case owner == nil:
				outcome = "refused: pods without a controller"
				return nil
			case owner.Kind == "DaemonSet":
				continue
			}

			remaining = append(remaining, p.Namespace+"/"+p.Name)
			err := c.Kube.PolicyV1().Evictions(p.Namespace).Evict(ctx,
				&policyv1.Eviction{ObjectMeta: metav1.ObjectMeta{Name: p.Name, Namespace: p.Namespace}})
			if err != nil && !apierrors.IsTooManyRequests(err) && !apierrors.IsNotFound(err) {
				return err
			}
		}

		if len(remaining) != before {
			before = len(remaining)
			changed = time.Now()
		}
		if len(remaining) > 0 && time.Since(changed) < stallTimeout {
			return fmt.Errorf("%w: still on the node: %s", errNotSettled, strings.Join(remaining, ", "))
		}
		if len(remaining) > 0 {
			outcome = "never drained"
		}

		return nil
	})
	if errors.Is(err, errNotSettled) {
		outcome = "never drained"
		err = nil
	}

	c.observed[step+": a node"] = outcome
	return errors.Join(err, c.cordon(ctx, node, false))
}

func (c *cluster) cordon(ctx context.Context, node string, on bool) error {
	_, err := c.Kube.CoreV1().Nodes().Patch(ctx, node, types.MergePatchType,
		fmt.Appendf(nil, `{"spec":{"unschedulable":%t}}`, on), metav1.PatchOptions{})
	return err
}

// killNode kills a node and records whether its pods are replaced on other nodes in time. Pods of StatefulSets and
// DaemonSets cannot be.
func (c *cluster) killNode(ctx context.Context, step, node string) error {
	if err := c.Kill(ctx, node); err != nil {
		return err
	}

	outcome := "replaced"
	err := framework.PollUntil(ctx, timeout, func(ctx context.Context) error {
		pods, err := c.Kube.CoreV1().Pods("").List(ctx, metav1.ListOptions{LabelSelector: "app in (search, dns)"})
		if err != nil {
			return err
		}

		elsewhere := 0
		for _, p := range pods.Items {
			if p.DeletionTimestamp == nil && p.Spec.NodeName != node && isReady(&p) {
				elsewhere++
			}
		}

		if elsewhere < wantOnOtherNodes {
			return fmt.Errorf("%w: %d pods run on other nodes", errNotSettled, elsewhere)
		}
		return nil
	})
	if errors.Is(err, errNotSettled) {
		outcome = "not replaced"
		err = nil
	}

	c.observed[step+": the pods of a dead node"] = outcome
	return errors.Join(err, c.Restart(ctx, node))
}

// wantOnOtherNodes counts the pods of "search", plus those of "dns" that its DoNotSchedule spread constraint allows
// while one of three nodes is down.
const wantOnOtherNodes = 9

func isReady(p *corev1.Pod) bool {
	for _, c := range p.Status.Conditions {
		if c.Type == corev1.PodReady {
			return c.Status == corev1.ConditionTrue
		}
	}
	return false
}
