package handover

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// workloadKinds returns the kinds in the order in which they move.
func workloadKinds() []Object {
	return []Object{&appsv1.StatefulSet{}, &appsv1.Deployment{}, &batchv1.CronJob{}}
}

// kindOf returns an empty object of a workload's kind.
func kindOf(w Workload) Object {
	switch w.Kind {
	case v1alpha1.WorkloadDeployment:
		return &appsv1.Deployment{}
	case v1alpha1.WorkloadStatefulSet:
		return &appsv1.StatefulSet{}
	}
	return &batchv1.CronJob{}
}

// workload returns a workload of one cluster, or nil.
func (p *planner) workload(side Side, w Workload) Object {
	return p.cluster(side).get(kindOf(w), p.Namespace, w.Name)
}

// originalOf returns what the native workload is copied from: the one at home, or else its manifest, or nil.
func (p *planner) originalOf(w Workload) Object {
	if home := p.workload(Home, w); home != nil || p.Manifests == nil {
		return home
	}
	return p.Manifests.get(kindOf(w), p.Namespace, w.Name)
}

// nativeOf returns a workload as the cloud has it or will get it, or nil.
func (p *planner) nativeOf(w Workload) Object {
	if native := p.workload(Cloud, w); native != nil {
		return native
	}
	if original := p.originalOf(w); original != nil {
		return p.copyOf(original)
	}
	return nil
}

// TemplateOf returns the pod template of a workload, or nil for another object.
func TemplateOf(o Object) *corev1.PodTemplateSpec {
	switch o := o.(type) {
	case *appsv1.Deployment:
		return &o.Spec.Template
	case *appsv1.StatefulSet:
		return &o.Spec.Template
	case *batchv1.CronJob:
		return &o.Spec.JobTemplate.Spec.Template
	}
	return nil
}

// replicasOf returns the desired replicas of a workload: 1 for a CronJob that is not suspended, and 0 for nil.
func replicasOf(o Object) int32 {
	switch o := o.(type) {
	case *appsv1.Deployment:
		return ptr.Deref(o.Spec.Replicas, 1)
	case *appsv1.StatefulSet:
		return ptr.Deref(o.Spec.Replicas, 1)
	case *batchv1.CronJob:
		if !ptr.Deref(o.Spec.Suspend, false) {
			return 1
		}
	}

	return 0
}

// release sets the replicas of a workload and removes the annotation of hold, so that a later change of the replicas
// no longer stops the handover.
func release(o Object, replicas int32) {
	delete(o.GetAnnotations(), v1alpha1.AnnotationHandoverHold)
	switch o := o.(type) {
	case *appsv1.Deployment:
		o.Spec.Replicas = &replicas
	case *appsv1.StatefulSet:
		o.Spec.Replicas = &replicas
	case *batchv1.CronJob:
		o.Spec.Suspend = new(replicas == 0)
	}
}

// hold sets the replicas of a workload, and records them in the same write, so that a later change can be detected.
func (p *planner) hold(side Side, o Object, replicas int32) {
	release(o, replicas)
	if deletesPVCs(o) { // applying the manifests restores the policy that retainDisks has replaced
		o.(*appsv1.StatefulSet).Spec.PersistentVolumeClaimRetentionPolicy = retainPVCs()
	}

	annotations := o.GetAnnotations()
	set(&annotations, v1alpha1.AnnotationHandoverHold, fmt.Sprintf("%d/%d/%d", p.record.ID, replicas, p.cluster(side).Now.Unix()))
	o.SetAnnotations(annotations)
}

// holdOf returns the replicas at which this handover holds a workload, and since when.
func (p *planner) holdOf(o Object) (replicas int32, since time.Time, held bool) {
	if o == nil {
		return 0, since, false
	}
	var id, seconds int64
	_, err := fmt.Sscanf(o.GetAnnotations()[v1alpha1.AnnotationHandoverHold], "%d/%d/%d", &id, &replicas, &seconds)
	return replicas, time.Unix(seconds, 0), err == nil && id == p.record.ID
}

func (p *planner) isHeld(o Object) bool {
	_, _, held := p.holdOf(o)
	return held
}

// isStopped reports whether a workload is held at zero, or does not exist.
func (p *planner) isStopped(o Object) bool { return o == nil || (p.isHeld(o) && replicasOf(o) == 0) }

// stopSource stops a workload in the cluster that it leaves.
func (p *planner) stopSource(w Workload) *Step {
	source := p.workload(p.from, w)
	if p.isStopped(source) {
		return nil
	}
	return patch(p.from, source, func(o Object) { p.hold(p.from, o, 0) })
}

// checkHolds stops the handover if another client has scaled or resumed a held workload.
func (p *planner) checkHolds() *Step { return each(p.record.Workloads, p.checkHold) }

func (p *planner) checkHold(w Workload) *Step {
	return each([]Side{Home, Cloud}, func(side Side) *Step {
		o := p.workload(side, w)
		field := "replicas"
		want, _, held := p.holdOf(o)
		// The ordinals of a StatefulSet are recorded, so it must not be scaled before it moves either.
		if !held && o != nil && side == Home && w.Kind == v1alpha1.WorkloadStatefulSet {
			want = w.Replicas
			held = true
		}
		if !held || replicasOf(o) == want {
			return nil
		}

		value := fmt.Sprint(want)
		if w.Kind == v1alpha1.WorkloadCronJob {
			field = "suspend"
			value = "true"
		}
		remedy := fmt.Sprintf("Pause it, and set spec.%s back to %s.", field, value)
		if deletesPVCs(o) {
			remedy = "First set spec.persistentVolumeClaimRetentionPolicy.whenScaled to Retain. " + remedy
		}
		return stop(remedy, "%s has changed spec.%s of %s %s", managerOf(o, field), field, w, locative(side))
	})
}

// managerOf names the field manager of a field of an object's spec.
func managerOf(o Object, field string) string {
	for _, e := range o.GetManagedFields() {
		if e.Manager != FieldManager && e.Subresource != "status" && e.FieldsV1 != nil && strings.Contains(e.FieldsV1.GetRawString(), `"f:`+field+`"`) {
			return fmt.Sprintf("the field manager %q", e.Manager)
		}
	}
	return "another client"
}

func locative(side Side) string {
	if side == Home {
		return "at home"
	}
	return "in the cloud"
}

// completeStopped resumes the move of a workload that has a pod which was stopped in one cluster and not yet started
// in the other. It runs early, so that no other wait prolongs that downtime.
func (p *planner) completeStopped() *Step {
	return each(p.record.Workloads, func(w Workload) *Step {
		source := p.workload(p.from, w)
		target := p.workload(p.to, w)
		if !p.isHeld(target) || (source != nil && !p.isHeld(source)) || replicasOf(source)+replicasOf(target) >= w.Replicas {
			return nil
		}
		if p.to == Cloud && (p.checkHold(w) != nil || p.checkCopy(w) != nil) {
			return nil
		}
		if p.to == Home && p.checkMounts(w, target, nil) != nil {
			return nil
		}

		return p.move(w)
	})
}

func (p *planner) moveWorkloads() *Step { return each(p.record.Workloads, p.move) }

func (p *planner) move(w Workload) *Step {
	name := w.String() + " runs in the cloud"
	if p.to == Home {
		name = w.String() + " is scaled up at home" // a rollback waits for the pods at its end
	}

	return stage(name, func() *Step {
		switch w.Kind {
		case v1alpha1.WorkloadCronJob:
			return p.moveCronJob(w)
		case v1alpha1.WorkloadDeployment:
			return p.moveDeployment(w)
		}
		return p.moveStatefulSet(w)
	})()
}

// pods returns the pods of a workload that have not terminated.
func (p *planner) pods(side Side, w Workload) []*corev1.Pod {
	return slices.DeleteFunc(List[corev1.Pod](p.cluster(side).Objects, p.Namespace), func(pod *corev1.Pod) bool {
		name, _ := policy.WorkloadOf(pod)
		return name != w.WorkloadName || podstatus.IsTerminal(pod)
	})
}

// readySince returns when a pod became Ready. It reports false for nil and for a terminating pod.
func readySince(pod *corev1.Pod) (_ time.Time, ready bool) {
	if pod != nil && pod.DeletionTimestamp == nil {
		if c := podstatus.Condition(pod, corev1.PodReady); c != nil {
			return c.LastTransitionTime.Time, podstatus.IsReady(pod)
		}
	}
	return time.Time{}, false
}

// isReady reports whether a pod exists, is Ready and is not terminating.
func isReady(pod *corev1.Pod) bool {
	return pod != nil && pod.DeletionTimestamp == nil && podstatus.IsReady(pod)
}

// whyNotReady returns the pod's own explanation in parentheses, or "".
func whyNotReady(pod *corev1.Pod) string {
	if pod == nil {
		return " (it does not exist)"
	}
	if podstatus.LacksNetwork(pod) {
		return fmt.Sprintf(" (%s)", podstatus.Condition(pod, corev1.PodReady).Message)
	}

	for _, c := range slices.Concat(pod.Status.InitContainerStatuses, pod.Status.ContainerStatuses) {
		if w := c.State.Waiting; w != nil {
			return fmt.Sprintf(" (%s)", cmp.Or(w.Reason, "waiting"))
		}
	}

	if c := podstatus.Condition(pod, corev1.PodScheduled); c != nil && c.Status == corev1.ConditionFalse {
		return fmt.Sprintf(" (%s)", c.Message)
	}
	return ""
}

// isObserved reports whether the controller of a Deployment or StatefulSet has seen its spec.
func isObserved(o metav1.Object) bool {
	switch o := o.(type) {
	case *appsv1.Deployment:
		return o.Status.ObservedGeneration >= o.Generation
	case *appsv1.StatefulSet:
		return o.Status.ObservedGeneration >= o.Generation
	}
	return true
}

// awaitReady waits until a workload is Ready in the cluster that it moves to.
func (p *planner) awaitReady(w Workload) *Step {
	switch w.Kind {
	case v1alpha1.WorkloadDeployment:
		return p.awaitReplicas(w)
	case v1alpha1.WorkloadStatefulSet:
		return p.awaitOrdinals(p.to, w)
	}
	return nil
}

// awaitNative returns a rule that waits until a workload which was stopped at home is Ready in the cloud. A rollback
// waits only at its end instead, because the pods may need workloads that have not returned yet.
func (p *planner) awaitNative(w Workload) func() *Step {
	return func() *Step {
		if p.to == Home {
			return nil
		}
		return p.down(p.awaitReady(w))
	}
}

// down sets Step.Down on a wait for a native pod whose predecessor was stopped, because a timeout then calls for a
// rollback.
func (p *planner) down(s *Step) *Step {
	if s != nil && s.Action == Wait {
		s.Down = p.to == Cloud
	}
	return s
}
