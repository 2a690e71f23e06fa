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
	// patience is how long nothing may change before workloads that are not at rest count as stuck. One that is costs this long, in each cluster at the
	// same time.
	patience = time.Minute
	// timeout ends a wait for something that has to happen. It is below the five minutes for which pods tolerate a dead node by default, and below
	// the grace period of testdata/visitors.yaml.
	timeout = 4 * time.Minute
)

// town is a cluster with the crowd in it.
type town struct {
	*framework.Side
	seen map[string]string // what was seen, by the step and what it is about
}

// namespaces are those of the crowd.
func namespaces() []string { return []string{"kube-system", "telemetry", "shop"} }

// workloads say how each workload of the crowd is: "ready", or what is missing.
func (c *town) workloads(ctx context.Context) (map[string]string, error) {
	out := map[string]string{}
	for _, ns := range namespaces() {
		apps := c.Kube.AppsV1()
		deployments, err := apps.Deployments(ns).List(ctx, metav1.ListOptions{})
		if err != nil {
			return nil, err
		}
		for _, d := range deployments.Items {
			s := d.Status
			out[ns+"/"+d.Name] = state(*d.Spec.Replicas, s.UpdatedReplicas, s.ReadyReplicas, s.Replicas, s.ObservedGeneration == d.Generation)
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
			out[ns+"/"+s.Name] = state(*s.Spec.Replicas, updated, s.Status.ReadyReplicas, s.Status.Replicas, s.Status.ObservedGeneration == s.Generation)
		}
		daemons, err := apps.DaemonSets(ns).List(ctx, metav1.ListOptions{})
		if err != nil {
			return nil, err
		}
		for _, d := range daemons.Items {
			out[ns+"/"+d.Name] = c.daemons(&d)
		}
	}
	return out, nil
}

// state is that of a workload which wants so many pods.
func state(want, updated, ready, all int32, observed bool) string {
	if observed && updated == want && ready == want && all == want {
		return "ready"
	}
	return fmt.Sprintf("%d of %d ready, %d updated, %d in all", ready, want, updated, all)
}

// daemons is the state of a DaemonSet: what it wants depends on the nodes, so only what is missing counts.
func (c *town) daemons(d *appsv1.DaemonSet) string {
	s := d.Status
	if missing, old := s.DesiredNumberScheduled-s.NumberReady, s.DesiredNumberScheduled-s.UpdatedNumberScheduled; missing+old != 0 || s.ObservedGeneration != d.Generation {
		return fmt.Sprintf("%d not ready, %d not updated", missing, old)
	}
	return "ready"
}

// atMost is how many times as long as its patience a step may take where workloads go on changing: on a busy machine they are slow, not stuck.
const atMost = 5

// rest waits until all workloads are ready or stuck, and notes how they are.
func (c *town) rest(ctx context.Context, step string, within time.Duration) error {
	var now map[string]string
	changed := time.Now()
	err := framework.Until(ctx, atMost*within, func(ctx context.Context) error {
		seen, err := c.workloads(ctx)
		if err != nil {
			return err
		}
		if !maps.Equal(seen, now) {
			now, changed = seen, time.Now()
		}
		for _, how := range now {
			if how != "ready" && time.Since(changed) < within {
				return errNotAtRest
			}
		}
		return nil
	})
	if err != nil && !errors.Is(err, errNotAtRest) {
		return err
	}
	for name, how := range now {
		c.seen[step+": "+name] = how
	}
	return c.disturbed(ctx, step)
}

// disturbed notes which workloads have pods that restarted, and which had some taken away by anybody but their controller.
func (c *town) disturbed(ctx context.Context, step string) error {
	restarted, evicted := map[string]bool{}, map[string]bool{}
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
	c.seen[step+": restarted"] = strings.Join(slices.Sorted(maps.Keys(restarted)), ", ")
	c.seen[step+": taken away"] = strings.Join(slices.Sorted(maps.Keys(evicted)), ", ")
	return nil
}

var errNotAtRest = errors.New("not all workloads are ready")

// hints notes whether the endpoints of the Service search have topology hints.
func (c *town) hints(ctx context.Context, step string) error {
	has := ""
	err := framework.Until(ctx, patience, func(ctx context.Context) error {
		slices, err := c.Kube.DiscoveryV1().EndpointSlices("shop").List(ctx, metav1.ListOptions{LabelSelector: discoveryv1.LabelServiceName + "=search"})
		if err != nil {
			return err
		}
		with, without := 0, 0
		for _, s := range slices.Items {
			for _, e := range s.Endpoints {
				if e.Hints != nil && len(e.Hints.ForZones) > 0 {
					with++
				} else {
					without++
				}
			}
		}
		if has = "all"; without > 0 || with == 0 {
			has = "not all"
			return errNotAtRest
		}
		return nil
	})
	if err != nil && !errors.Is(err, errNotAtRest) {
		return err
	}
	c.seen[step+": endpoints of search with hints"] = has
	return nil
}

// rollOut gives every workload a new template.
func (c *town) rollOut(ctx context.Context, revision string) error {
	patch := fmt.Appendf(nil, `{"spec":{"template":{"metadata":{"annotations":{"revision":%q}}}}}`, revision)
	now, err := c.workloads(ctx)
	if err != nil {
		return err
	}
	apps := c.Kube.AppsV1()
	for _, name := range slices.Sorted(maps.Keys(now)) {
		ns, name, _ := strings.Cut(name, "/")
		_, one := apps.Deployments(ns).Patch(ctx, name, types.StrategicMergePatchType, patch, metav1.PatchOptions{})
		if apierrors.IsNotFound(one) {
			_, one = apps.StatefulSets(ns).Patch(ctx, name, types.StrategicMergePatchType, patch, metav1.PatchOptions{})
		}
		if apierrors.IsNotFound(one) {
			_, one = apps.DaemonSets(ns).Patch(ctx, name, types.StrategicMergePatchType, patch, metav1.PatchOptions{})
		}
		err = errors.Join(err, one)
	}
	return err
}

// scale sets the replicas of a Deployment.
func (c *town) scale(ctx context.Context, namespace, name string, replicas int) error {
	_, err := c.Kube.AppsV1().Deployments(namespace).Patch(ctx, name, types.MergePatchType, fmt.Appendf(nil, `{"spec":{"replicas":%d}}`, replicas), metav1.PatchOptions{})
	return err
}

// drain does what `kubectl drain --ignore-daemonsets` does, and notes whether it comes to its end.
func (c *town) drain(ctx context.Context, step, node string) error {
	if err := c.cordon(ctx, node, true); err != nil {
		return err
	}
	how, before, changed := "drained", 0, time.Now()
	err := framework.Until(ctx, atMost*patience, func(ctx context.Context) error {
		pods, err := c.Kube.CoreV1().Pods("").List(ctx, metav1.ListOptions{FieldSelector: "spec.nodeName=" + node})
		if err != nil {
			return err
		}
		var left []string
		for _, p := range pods.Items {
			owner := metav1.GetControllerOf(&p)
			switch {
			case owner == nil:
				how = "refused: pods without a controller"
				return nil
			case owner.Kind == "DaemonSet":
				continue
			}
			left = append(left, p.Namespace+"/"+p.Name)
			err := c.Kube.PolicyV1().Evictions(p.Namespace).Evict(ctx, &policyv1.Eviction{ObjectMeta: metav1.ObjectMeta{Name: p.Name, Namespace: p.Namespace}})
			if err != nil && !apierrors.IsTooManyRequests(err) && !apierrors.IsNotFound(err) {
				return err
			}
		}
		if len(left) != before {
			before, changed = len(left), time.Now()
		}
		if len(left) > 0 && time.Since(changed) < patience {
			return fmt.Errorf("%w: on the node are %s", errNotAtRest, strings.Join(left, ", "))
		}
		if len(left) > 0 {
			how = "never drained"
		}
		return nil
	})
	if errors.Is(err, errNotAtRest) {
		how, err = "never drained", nil
	}
	c.seen[step+": a node"] = how
	return errors.Join(err, c.cordon(ctx, node, false))
}

func (c *town) cordon(ctx context.Context, node string, on bool) error {
	_, err := c.Kube.CoreV1().Nodes().Patch(ctx, node, types.MergePatchType, fmt.Appendf(nil, `{"spec":{"unschedulable":%t}}`, on), metav1.PatchOptions{})
	return err
}

// lose kills a node and notes whether its pods run elsewhere in time. Those of a StatefulSet and of DaemonSets cannot.
func (c *town) lose(ctx context.Context, step, node string) error {
	if err := c.Kill(ctx, node); err != nil {
		return err
	}
	how := "replaced"
	err := framework.Until(ctx, timeout, func(ctx context.Context) error {
		pods, err := c.Kube.CoreV1().Pods("").List(ctx, metav1.ListOptions{LabelSelector: "app in (search, dns)"})
		if err != nil {
			return err
		}
		elsewhere := 0
		for _, p := range pods.Items {
			if p.DeletionTimestamp == nil && p.Spec.NodeName != node && ready(&p) {
				elsewhere++
			}
		}
		if elsewhere < elsewhereWanted {
			return fmt.Errorf("%w: %d pods run on other nodes", errNotAtRest, elsewhere)
		}
		return nil
	})
	if errors.Is(err, errNotAtRest) {
		how, err = "not replaced", nil
	}
	c.seen[step+": the pods of a dead node"] = how
	return errors.Join(err, c.Restart(ctx, node))
}

// elsewhereWanted are the pods of search, and those of dns that its hard spread allows on two nodes of three while the third is dead.
const elsewhereWanted = 9

func ready(p *corev1.Pod) bool {
	for _, c := range p.Status.Conditions {
		if c.Type == corev1.PodReady {
			return c.Status == corev1.ConditionTrue
		}
	}
	return false
}
