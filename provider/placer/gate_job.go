package placer

import (
	"context"
	"fmt"
	"maps"
	"strings"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement/migration"
)

const (
	// jobPollInterval is how often a gate's Job is polled.
	jobPollInterval = time.Second
	// jobNameLength is how much of a Migration's name is used in Job names, which must be valid label values.
	jobNameLength = 36
)

// checkJob creates a Job from the gate's CronJob and waits for it to finish. It retries API errors until the step times
// out.
func (g *gateRunner) checkJob(ctx context.Context, mg *v1alpha1.Migration, _ time.Time) (migration.GateView, bool) {
	gate := mg.Spec.Gate.Job
	if gate == nil {
		return migration.GateView{}, false
	}

	name := gateJobName(mg)
	for {
		job, err := g.client.BatchV1().Jobs(mg.Namespace).Get(ctx, name, metav1.GetOptions{})
		switch {
		case apierrors.IsNotFound(err):
			if v := g.startJob(ctx, mg, name); v.State == migration.GateFails {
				return v, true
			}
		case err == nil && !metav1.IsControlledBy(job, mg):
			return migration.GateView{State: migration.GateFails,
				Why: fmt.Sprintf("Job %s already exists and belongs to another owner", name)}, true
		case err == nil:
			if v := jobResult(job); v.State != migration.GateWaits {
				return v, true
			}
		}

		if !g.sleepUntil(ctx, g.clock.Now().Add(jobPollInterval)) {
			return migration.GateView{}, true
		}
	}
}

// gateJobName returns the name of the Job for one soak period. The suffix keeps it from looking like the name of a
// CronJob's Job.
func gateJobName(mg *v1alpha1.Migration) string {
	return fmt.Sprintf("%s-gate-%s-x", strings.TrimRight(mg.Name[:min(len(mg.Name), jobNameLength)], "-."), gateKey(mg))
}

func jobPendingMessage(mg *v1alpha1.Migration) string {
	if mg.Spec.Gate.Job == nil {
		return ""
	}
	return fmt.Sprintf("Job %s has not finished yet", gateJobName(mg))
}

// startJob creates the Job, as kubectl create job --from does.
func (g *gateRunner) startJob(ctx context.Context, mg *v1alpha1.Migration, name string) migration.GateView {
	from := mg.Spec.Gate.Job.FromCronJob
	cron, err := g.client.BatchV1().CronJobs(mg.Namespace).Get(ctx, from, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return migration.GateView{State: migration.GateFails, Why: fmt.Sprintf("there is no CronJob %s", from)}
	}
	if err != nil {
		return migration.GateView{}
	}

	_, err = g.client.BatchV1().Jobs(mg.Namespace).Create(ctx, gateJob(mg, cron, name),
		metav1.CreateOptions{FieldManager: v1alpha1.FieldManager})
	if apierrors.IsInvalid(err) || apierrors.IsForbidden(err) {
		return migration.GateView{State: migration.GateFails, Why: fmt.Sprintf("cannot create a Job from CronJob %s: %v", from, err)}
	}
	return migration.GateView{}
}

func gateJob(mg *v1alpha1.Migration, cron *batchv1.CronJob, name string) *batchv1.Job {
	owner := metav1.NewControllerRef(mg, v1alpha1.GroupVersion.WithKind(v1alpha1.MigrationKind))
	owner.BlockOwnerDeletion = nil // would need permission to update the Migration's finalizers
	annotations := map[string]string{"cronjob.kubernetes.io/instantiate": "manual"}
	maps.Copy(annotations, cron.Spec.JobTemplate.Annotations)

	return &batchv1.Job{
		ObjectMeta: metav1.ObjectMeta{
			Name: name, Namespace: mg.Namespace, Labels: cron.Spec.JobTemplate.Labels, Annotations: annotations,
			OwnerReferences: []metav1.OwnerReference{*owner},
		},
		Spec: *cron.Spec.JobTemplate.Spec.DeepCopy(),
	}
}

func jobResult(job *batchv1.Job) migration.GateView {
	for _, c := range job.Status.Conditions {
		if c.Status != corev1.ConditionTrue {
			continue
		}
		switch c.Type {
		case batchv1.JobComplete:
			return migration.GateView{State: migration.GateHolds, Why: fmt.Sprintf("Job %s has succeeded", job.Name)}
		case batchv1.JobFailed:
			return migration.GateView{State: migration.GateFails, Why: fmt.Sprintf("Job %s has failed: %s", job.Name, c.Message)}
		}
	}

	return migration.GateView{}
}
