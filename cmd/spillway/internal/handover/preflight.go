package handover

import (
	"context"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/exchanged"
	"github.com/spillway-dev/spillway/internal/handover"
)

// prepareStart checks a new handover, or the flags of one that is resumed. It changes nothing.
func (r *run) prepareStart(ctx context.Context) error {
	if r.record != nil {
		return r.checkResume()
	}

	err := r.steps.Run("the namespace can be handed over", func() (string, error) {
		verdict := handover.Check(r.facts, r.Options)
		r.result.Refusals = verdict.Refusals
		r.result.Warnings = verdict.Warnings
		r.checked = verdict.Record
		r.result.Workloads = r.checked.Workloads
		r.result.Disks = r.checked.Disks

		for _, c := range []*cluster.Cluster{r.home, r.cloud} {
			if err := r.checkExchange(ctx, c); err != nil {
				return "", err
			}
		}

		if len(verdict.Refusals) == 0 {
			if err := r.tryCopies(ctx); err != nil {
				return "", err
			}
		}
		return console.Plural(len(r.checked.Workloads), "workload") + ", " + console.Plural(len(r.checked.Disks), "disk"), r.refusal()
	})

	r.describeManifests(r.checked)
	if err != nil {
		return err
	}

	for _, w := range r.checked.Workloads {
		if w.StopsFirst != "" {
			r.steps.Note("%s stops before it starts in the cloud: %s.", w, w.StopsFirst)
		}
	}

	for _, text := range r.result.Warnings {
		r.steps.Note("Warning: %s.", text)
	}

	r.listNotCopied(ctx)
	return nil
}

func (r *run) checkResume() error {
	switch step := handover.Plan(r.facts, r.record, r.goal); {
	case step.Action == handover.Stop:
		return r.problem(step, r.goal)
	case len(r.Leave) > 0 && !slices.Equal(r.Leave, r.record.Leave):
		return console.Problemf("Omit it.", "--leave differs from when the handover was started")
	case len(r.ReplaceSecrets) > 0 && !slices.Equal(r.ReplaceSecrets, r.record.ReplaceSecrets):
		return console.Problemf("Omit it, and edit the Secret in the cloud.", "--replace-secret differs from when the handover was started")
	case r.record.Phase == handover.Starting && r.record.Manifests && r.facts.Manifests == nil:
		return console.Problemf("Give them again.", "the handover was started with manifests (-f)")
	}

	r.steps.Note("The handover is in the phase %s.", r.record.Phase)
	r.describeManifests(r.record)
	return nil
}

// describeManifests prints what the handover does with each object of -f.
func (r *run) describeManifests(record *handover.Record) {
	if r.facts.Manifests == nil {
		return
	}
	use := handover.UseOfManifests(r.facts, record)
	r.result.Manifests = &use

	note := func(title string, names []string) {
		if len(names) > 0 {
			r.steps.Note("%s: %s", title, strings.Join(names, ", "))
		}
	}
	note("Replaced by -f", use.Replaced)
	note("Only in -f, and created", use.Added)
	note("Only in -f, and not created, because they match nothing that is handed over", use.Unmatched)
	note("Not taken from -f, because they are PVCs, stay at home or exist in the cloud", use.Ignored)
	note("Secrets that keep home's data, unless you name them with --replace-secret", use.KeptSecrets)
}

func (r *run) refusal() error {
	if len(r.result.Refusals) == 0 {
		return nil
	}
	var lines []string
	for _, refusal := range r.result.Refusals {
		lines = append(lines, refusal.Message+". "+refusal.Remedy)
	}
	return console.Problemf("", "namespace %s cannot be handed over:\n  - %s", r.namespace, strings.Join(lines, "\n  - "))
}

func (r *run) checkExchange(ctx context.Context, c *cluster.Cluster) error {
	if err := cluster.RequireControllerIfVisible(ctx, c); err != nil {
		return err
	}

	_, err := c.Get(ctx, "/apis/"+mcs.GroupVersion.String())
	if err != nil && !apierrors.IsNotFound(err) {
		return cluster.WrapError(c, "discover API resources", err)
	}

	enabled := err == nil
	if d := cluster.ControllerDeployment(ctx, c); d != nil && enabled { // the CRDs outlive the chart value
		enabled = slices.ContainsFunc(d.Spec.Template.Spec.Containers, func(c corev1.Container) bool { return slices.Contains(c.Args, "--exchange-services") })
	}
	if !enabled {
		r.result.Refusals = append(r.result.Refusals, handover.Refusal{Cause: handover.CausePeering,
			Message: c.Title() + " does not exchange Services", Remedy: "Run " + exchanged.HowToEnable(c.Ref()) + "."})
	}
	return nil
}

// tryCopies has the cloud validate and admit each copy, and a pod of each template, in a server-side dry run. If the
// namespace does not exist yet, default stands in for it.
func (r *run) tryCopies(ctx context.Context) error {
	namespace := r.namespace
	if handover.Get[corev1.Namespace](r.facts.Cloud.Objects, "", namespace) == nil {
		namespace = metav1.NamespaceDefault
	}

	for _, o := range handover.Copies(r.facts, r.checked) {
		objects := []handover.Object{o}
		if handover.TemplateOf(o) != nil {
			objects = append(objects, trialPod(o))
		}

		for _, trial := range objects {
			trial.SetNamespace(namespace)
			r.steps.Progress("trying %s in %s", handover.NameOf(o), r.cloud.Context)
			_, err := apply(ctx, r.cloud, handover.Step{Action: handover.Create, Object: trial}, true)
			switch {
			case err == nil || apierrors.IsAlreadyExists(err):
			case apierrors.IsForbidden(err) || apierrors.IsInvalid(err) || apierrors.IsBadRequest(err):
				r.result.Refusals = append(r.result.Refusals, handover.Refusal{Cause: handover.CauseRejected, Subject: handover.NameOf(o),
					Message: fmt.Sprintf("the cloud rejects %s: %s", handover.NameOf(o), cluster.StatusMessage(err)),
					Remedy:  "Create what it needs there, or give other manifests with -f."})
			default:
				return err
			}
		}
	}

	return nil
}

// trialPod returns a pod of a workload without its ServiceAccount, which exists only after the handover.
func trialPod(workload handover.Object) *corev1.Pod {
	pod := handover.PodOf(workload, "spillway-handover")
	pod.Spec.ServiceAccountName = ""
	pod.Spec.DeprecatedServiceAccount = ""
	return pod
}
