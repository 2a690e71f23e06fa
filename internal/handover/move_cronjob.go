package handover

import (
	"slices"
	"strconv"
	"strings"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// suspendGrace is how long the CronJob controller may still create a Job from its cache. A CronJob has no
// observedGeneration.
const suspendGrace = 10 * time.Second

func (p *planner) moveCronJob(w Workload) *Step {
	if s := p.stopSource(w); s != nil {
		return s
	}
	source, target := p.workload(p.from, w), p.workload(p.to, w).(*batchv1.CronJob)
	if !p.isHeld(target) {
		return p.moveDisks(w.String())()
	}
	if _, since, held := p.holdOf(source); held && p.cluster(p.from).Now.Sub(since) < suspendGrace {
		return wait("the controller of %s %s", w, locative(p.from))
	}
	last := target.Status.LastScheduleTime
	ranAt := func(t *metav1.Time) {
		if t != nil && (last == nil || last.Before(t)) {
			last = t
		}
	}
	if source != nil {
		ranAt(source.(*batchv1.CronJob).Status.LastScheduleTime)
	}
	for _, job := range List[batchv1.Job](p.cluster(p.from).Objects, p.Namespace) {
		if owner := metav1.GetControllerOfNoCopy(job); owner == nil || owner.Kind != string(w.Kind) || owner.Name != w.Name {
			continue
		}
		if !isFinished(job) {
			return wait("job/%s to finish %s", job.Name, locative(p.from))
		}
		// The status lacks the last Job if the controller's update conflicted with the suspension.
		minute, err := strconv.ParseInt(strings.TrimPrefix(job.Name, w.Name+"-"), 10, 32)
		if t := time.Unix(minute*60, 0); err == nil && !t.After(p.cluster(p.from).Now) {
			ranAt(&metav1.Time{Time: t})
		}
	}
	if s := p.moveDisks(w.String())(); s != nil {
		return s
	}
	if s := patch(p.to, target, func(o *batchv1.CronJob) { o.Status.LastScheduleTime = last }); s != nil {
		s.Subresource = "status"
		return s
	}
	return patch(p.to, target, func(o *batchv1.CronJob) { release(o, w.Replicas) })
}

func isFinished(job *batchv1.Job) bool {
	return slices.ContainsFunc(job.Status.Conditions, func(c batchv1.JobCondition) bool {
		return (c.Type == batchv1.JobComplete || c.Type == batchv1.JobFailed) && c.Status == corev1.ConditionTrue
	})
}
