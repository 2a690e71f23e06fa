package handover

import (
	"slices"

	autoscalingv2 "k8s.io/api/autoscaling/v2"
)

func (p *planner) moveDeployment(w Workload) *Step {
	source := p.workload(p.from, w)
	target := p.workload(p.to, w)
	stopSource := func() *Step { return p.stopSource(w) }
	awaitStop := func() *Step {
		if pods := p.pods(p.from, w); len(pods) > 0 || !isObserved(source) {
			return wait("the pods of %s to terminate %s", w, locative(p.from))
		}
		return nil
	}

	startTarget := func() *Step {
		if !p.isHeld(target) {
			return nil
		}

		replicas := w.Replicas
		switch live := replicasOf(source); {
		case live > 0 && p.to == Cloud:
			replicas = live
		case p.isAutoscaled(p.from, w):
			replicas = max(replicas, live)
		}
		return patch(p.to, target, func(o Object) { release(o, replicas) })
	}

	if w.StopsFirst != "" {
		awaitReplacement := func() *Step {
			if p.isStopped(source) {
				return nil
			}
			return p.awaitReplacement(w)
		}
		return first(awaitReplacement, stopSource, awaitStop, p.moveDisks(w.String()), startTarget, p.awaitNative(w))
	}

	return first(startTarget, func() *Step {
		if p.isStopped(source) || (p.to == Home && !slices.ContainsFunc(p.pods(Cloud, w), isReady)) {
			return nil
		}
		return first(func() *Step { return p.awaitReplicas(w) }, func() *Step { return p.awaitEndpoints(p.pods(p.to, w)) })
	}, stopSource, awaitStop)
}

// awaitReplicas waits until all replicas of a Deployment are Ready in the cluster that it moves to.
func (p *planner) awaitReplicas(w Workload) *Step {
	want := replicasOf(p.workload(p.to, w))
	ready := int32(0)
	why := ""
	for _, pod := range p.pods(p.to, w) {
		if isReady(pod) {
			ready++
		} else {
			why = whyNotReady(pod)
		}
	}

	if ready < want {
		return wait("%s to be Ready %s: %d of %d pods%s", w, locative(p.to), ready, want, why)
	}
	return nil
}

func (p *planner) isAutoscaled(side Side, w Workload) bool {
	return slices.ContainsFunc(List[autoscalingv2.HorizontalPodAutoscaler](p.cluster(side).Objects, p.Namespace),
		func(a *autoscalingv2.HorizontalPodAutoscaler) bool {
			return a.Spec.ScaleTargetRef.Kind == string(w.Kind) && a.Spec.ScaleTargetRef.Name == w.Name
		})
}
