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

// suspendGrace is how long after a suspension the CronJob controller may still create a Job from a stale cache. The
// wait is fixed, because a CronJob has no observedGeneration to show that the controller has seen the change.
const suspendGrace = 10 * time.Second

func (p *planner) moveCronJob(w Workload) *Step {
	if s := p.stopSource(w); s != nil {
		return s
	}

	source := p.workload(p.from, w)
	target := p.workload(p.to, w).(*batchv1.CronJob)
	if !p.isHeld(target) {
		return p.moveDisks(w.String())()
	}
	if _, since, held := p.holdOf(source); held && p.cluster(p.from).Now.Sub(since) < suspendGrace {
		return wait("the controller of %s %s", w, locative(p.from))
	}

	jobs := p.sourceJobs(w)
	for _, job := range jobs {
		if !isFinished(job) {
			return wait("job/%s to finish %s", job.Name, locative(p.from))
		}
	}

	if s := p.moveDisks(w.String())(); s != nil {
		return s
	}

	// The target gets the last schedule time before it resumes, so that it does not repeat a run.
	last := p.lastScheduleTime(source, target, jobs)
	if s := patch(p.to, target, func(o *batchv1.CronJob) { o.Status.LastScheduleTime = last }); s != nil {
		s.Subresource = "status"
		return s
	}
	return patch(p.to, target, func(o *batchv1.CronJob) { release(o, w.Replicas) })
}

// sourceJobs returns the Jobs of a CronJob in the cluster that it leaves.
func (p *planner) sourceJobs(w Workload) []*batchv1.Job {
	var jobs []*batchv1.Job
	for _, job := range List[batchv1.Job](p.cluster(p.from).Objects, p.Namespace) {
		owner := metav1.GetControllerOfNoCopy(job)
		if owner != nil && owner.Kind == string(w.Kind) && owner.Name == w.Name {
			jobs = append(jobs, job)
		}
	}
	return jobs
}

// lastScheduleTime returns when a CronJob was last scheduled in either cluster, or nil. source may be nil.
func (p *planner) lastScheduleTime(source Object, target *batchv1.CronJob, jobs []*batchv1.Job) *metav1.Time {
	last := target.Status.LastScheduleTime
	ranAt := func(t *metav1.Time) {
		if t != nil && (last == nil || last.Before(t)) {
			last = t
		}
	}
	if source != nil {
		ranAt(source.(*batchv1.CronJob).Status.LastScheduleTime)
	}

	// The source's status lacks the last Job if the controller's update conflicted with the suspension. A Job's name
	// ends with its scheduled time, in minutes since the Unix epoch.
	for _, job := range jobs {
		minute, err := strconv.ParseInt(strings.TrimPrefix(job.Name, target.Name+"-"), 10, 32)
		scheduled := time.Unix(minute*60, 0)
		if err == nil && !scheduled.After(p.cluster(p.from).Now) {
			ranAt(&metav1.Time{Time: scheduled})
		}
	}
	return last
}

func isFinished(job *batchv1.Job) bool {
	return slices.ContainsFunc(job.Status.Conditions, func(c batchv1.JobCondition) bool {
		return (c.Type == batchv1.JobComplete || c.Type == batchv1.JobFailed) && c.Status == corev1.ConditionTrue
	})
}
