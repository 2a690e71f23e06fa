package handover

import (
	"cmp"
	"fmt"
	"slices"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// moveStatefulSet moves one ordinal at a time. Home runs the lower ordinals, and the cloud the higher ones, so they move
// to the cloud in descending order, and back in ascending order.
func (p *planner) moveStatefulSet(w Workload) *Step {
	var ordinals []int32
	for i := range w.Replicas {
		ordinals = append(ordinals, w.FirstOrdinal+i)
	}

	if p.to == Cloud {
		slices.Reverse(ordinals)
	}

	return first(
		func() *Step { return p.dropExtraOrdinals(w) },
		func() *Step { return each(ordinals, func(n int32) *Step { return p.moveOrdinal(w, n) }) },
		func() *Step { return p.stopSource(w) },
		func() *Step {
			if target := p.workload(p.to, w); p.isHeld(target) {
				return patch(p.to, target, func(o Object) { release(o, w.Replicas) })
			}
			return nil
		},
		p.awaitNative(w))
}

// dropExtraOrdinals removes, for a rollback, the ordinals that were added to either StatefulSet.
func (p *planner) dropExtraOrdinals(w Workload) *Step {
	if p.to == Cloud {
		return nil
	}

	home := p.workload(Home, w)
	native := p.workload(Cloud, w)
	if want, _, held := p.holdOf(home); held && replicasOf(home) != want {
		return patch(Home, home, func(o Object) { p.hold(Home, o, want) })
	}
	if start, end := ordinalsOf(native); end > max(start, w.FirstOrdinal+w.Replicas) {
		return patch(Cloud, native, func(o Object) { p.holdOrdinals(Cloud, o, start, w.FirstOrdinal+w.Replicas) })
	}
	return nil
}

func (p *planner) moveOrdinal(w Workload, n int32) *Step {
	source := p.workload(p.from, w)
	target := p.workload(p.to, w)
	name := podName(w, n)
	pod := Get[corev1.Pod](p.cluster(p.from).Objects, p.Namespace, name)
	if start, end := ordinalsOf(source); start <= n && n < end {
		if s := p.awaitSafeStop(w, n, pod); s != nil {
			return s
		}
		if p.from == Home {
			end = n
		} else {
			start = n + 1
		}
		return patch(p.from, source, func(o Object) { p.holdOrdinals(p.from, o, start, end) })
	}

	switch {
	case !isObserved(source):
		return wait("the controller of %s %s", w, locative(p.from))
	case pod != nil && pod.DeletionTimestamp == nil: // the controller scales down only while the other pods are Ready
		return remove(p.from, pod)
	case pod != nil || (p.from == Home && p.hasTwin(name)):
		return wait("pod %s to terminate %s", name, locative(p.from))
	}

	if s := p.moveDisks("pod/" + name)(); s != nil {
		return s
	}
	if start, end := ordinalsOf(target); (start <= n && n < end) || (p.to == Home && !p.isHeld(target)) {
		return nil
	}

	start := w.FirstOrdinal
	end := n + 1
	if p.to == Cloud {
		start = n
		end = w.FirstOrdinal + w.Replicas
	}
	return patch(p.to, target, func(o Object) { p.holdOrdinals(p.to, o, start, end) })
}

// awaitSafeStop waits until the pod with ordinal n can be replaced, and would not be the second one that is down.
func (p *planner) awaitSafeStop(w Workload, n int32, pod *corev1.Pod) *Step {
	if !isRunning(pod) {
		return nil
	}
	if p.to == Home && !isReady(pod) {
		return p.awaitReplacement(w) // do not wait for the other pods, which may need this one to become Ready
	}

	return first(
		func() *Step {
			if p.to == Home {
				// The other native pods need not be Ready: a rollback is the remedy for pods that fail in the cloud.
				return p.awaitRange(Home, w, w.FirstOrdinal, n)
			}
			return cmp.Or(p.down(p.awaitRange(Cloud, w, n+1, w.FirstOrdinal+w.Replicas)), p.awaitOrdinals(Home, w))
		},
		func() *Step { return p.awaitEndpoints(p.pods(p.to, w)) },
		func() *Step { return p.awaitReplacement(w) })
}

// awaitOrdinals waits until all pods of a StatefulSet are Ready in one cluster.
func (p *planner) awaitOrdinals(side Side, w Workload) *Step {
	start, end := ordinalsOf(p.workload(side, w))
	return p.awaitRange(side, w, start, end)
}

// awaitRange waits until the pods of a half-open range of ordinals are Ready in one cluster.
func (p *planner) awaitRange(side Side, w Workload, start, end int32) *Step {
	for n := start; n < end; n++ {
		if pod := Get[corev1.Pod](p.cluster(side).Objects, p.Namespace, podName(w, n)); !isReady(pod) {
			return wait("pod %s to be Ready %s%s", podName(w, n), locative(side), whyNotReady(pod))
		}
	}
	return nil
}

// hasTwin reports whether a twin runs, as it can after its pod was force-deleted.
func (p *planner) hasTwin(name string) bool {
	namespace := TenantNamespace(p.Cloud.Peering, p.Namespace)
	return namespace != "" && slices.ContainsFunc(List[corev1.Pod](p.Cloud.Objects, namespace), func(twin *corev1.Pod) bool {
		return translate.OriginName(twin) == name && !podstatus.IsTerminal(twin)
	})
}

func podName(w Workload, ordinal int32) string { return fmt.Sprintf("%s-%d", w.Name, ordinal) }

// ordinalsOf returns the half-open range of a StatefulSet's ordinals. It is empty for nil.
func ordinalsOf(o Object) (start, end int32) {
	if set, ok := o.(*appsv1.StatefulSet); ok && set.Spec.Ordinals != nil {
		start = set.Spec.Ordinals.Start
	}
	return start, start + replicasOf(o)
}

func (p *planner) holdOrdinals(side Side, o Object, start, end int32) {
	p.hold(side, o, max(0, end-start))
	if old, _ := ordinalsOf(o); old == start {
		return
	}
	set := o.(*appsv1.StatefulSet)
	set.Spec.Ordinals = nil
	if start != 0 {
		set.Spec.Ordinals = &appsv1.StatefulSetOrdinals{Start: start}
	}
}
