package placer

import (
	"context"
	"fmt"
	"slices"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/internal/runtime/statuspatch"
	"github.com/spillway-dev/spillway/internal/state"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
	"github.com/spillway-dev/spillway/provider/placement/migration"
)

// patchStatus writes a status if the Migration is unchanged, and returns the updated Migration.
func (m *migrationController) patchStatus(ctx context.Context, mg *v1alpha1.Migration,
	status v1alpha1.MigrationStatus) (*v1alpha1.Migration, error) {
	updated, err := statuspatch.Replace(ctx, m.client(mg.Namespace), mg, mg.Status, status)
	if err != nil {
		return nil, fmt.Errorf("patch status of migration %s/%s: %w", mg.Namespace, mg.Name, err)
	}
	supersedes := []string{mg.ResourceVersion}
	if w, ok := m.written[mg.UID]; ok && w.migration == mg {
		supersedes = append(w.supersedes, mg.ResourceVersion) // the cache has not shown the previous write either
	}
	m.written[mg.UID] = writtenStatus{supersedes: supersedes, migration: updated}
	return updated, nil
}

// recordEvents records Events and metrics for a status change.
func (m *migrationController) recordEvents(before, after *v1alpha1.Migration, view migration.View) {
	ref := &corev1.ObjectReference{APIVersion: v1alpha1.GroupVersion.String(), Kind: v1alpha1.MigrationKind,
		Namespace: after.Namespace, Name: after.Name, UID: after.UID, ResourceVersion: after.ResourceVersion}
	if before.Status.StartTime == nil && after.Status.StartTime != nil && view.Verdict != nil {
		for _, warning := range view.Verdict.Warnings {
			m.cfg.Events.Event(ref, corev1.EventTypeWarning, "Careful", warning)
		}
	}

	gate := meta.FindStatusCondition(after.Status.Conditions, v1alpha1.ConditionGateHolds)
	old := meta.FindStatusCondition(before.Status.Conditions, v1alpha1.ConditionGateHolds)
	if gate != nil && gate.Status != metav1.ConditionUnknown && (old == nil || old.Message != gate.Message) {
		kind := corev1.EventTypeNormal
		reason := "GateHolds"
		if gate.Status == metav1.ConditionFalse {
			kind = corev1.EventTypeWarning
			reason = "GateFailed"
		}
		migrationGatesTotal.WithLabelValues(gateVerdictLabel(gate.Status)).Inc()
		m.cfg.Events.Event(ref, kind, reason, gate.Message)
	}

	if before.Status.Phase != after.Status.Phase || before.Status.Step != after.Status.Step {
		migrationTransitionsTotal.WithLabelValues(string(after.Status.Phase)).Inc()
		m.cfg.Events.Event(ref, eventType(after.Status), string(after.Status.Phase), after.Status.Message)
	} else if migration.WaitsForRule(after) && !migration.WaitsForRule(before) {
		m.cfg.Events.Event(ref, corev1.EventTypeWarning, string(v1alpha1.MigrationPaused), after.Status.Message)
	}
}

func eventType(s v1alpha1.MigrationStatus) string {
	warn := []v1alpha1.MigrationPhase{v1alpha1.MigrationRefused, v1alpha1.MigrationRollingBack,
		v1alpha1.MigrationRolledBack, v1alpha1.MigrationPaused}
	if slices.Contains(warn, s.Phase) {
		return corev1.EventTypeWarning
	}
	return corev1.EventTypeNormal
}

// check runs the checks for a Migration that has not started. It returns nil if they cannot run now.
func (m *migrationController) check(ctx context.Context, mg *v1alpha1.Migration) *migration.Verdict {
	now := m.cfg.Clock.Now()
	if at, ok := m.checkFailedAt[mg.UID]; ok && now.Sub(at) < checkRetryDelay {
		return nil
	}

	// Policies has a cache of its own, and knows the data residency rules of a namespace only once it has seen a
	// Migration there.
	if m.cfg.Policies.Set(mg.Namespace).Empty() {
		return nil
	}

	in, err := m.checkInput(ctx, mg)
	if err != nil {
		m.checkFailed(ctx, mg, err)
		return nil
	}

	v := migration.Check(in)
	if m.cfg.Unsteered != "" {
		v.Refusals = append(v.Refusals, m.cfg.Unsteered)
	}
	if len(v.Refusals) == 0 {
		v.Refusals = m.gates.probe(ctx, mg)
	}
	if ctx.Err() != nil {
		return nil // a canceled probe proves nothing
	}

	return &v
}

// checkFailed logs that the input for a check could not be read, and delays the next attempt.
func (m *migrationController) checkFailed(ctx context.Context, mg *v1alpha1.Migration, err error) {
	m.checkFailedAt[mg.UID] = m.cfg.Clock.Now()
	if ctx.Err() == nil {
		m.cfg.Log.Warn("cannot check Migration", zap.String("namespace", mg.Namespace), zap.String("name", mg.Name), zap.Error(err))
	}
}

// checkInput reads the input of migration.Check, once for each Migration.
func (m *migrationController) checkInput(ctx context.Context, mg *v1alpha1.Migration) (migration.Input, error) {
	live := state.NewLive(ctx, state.Clients{Kube: m.cfg.Client, Peerings: m.peerings, Policies: m.policies, Migrations: m.client,
		VolumeTransfers: m.transfers.client, LoadNetwork: m.loadNetwork})
	in := state.MigrationInput(live, mg, state.Placement{Policies: m.cfg.Policies.Set(mg.Namespace), Nodes: m.caches.Nodes(), Pods: m.caches.Pods()})
	if in.Storage != nil {
		in.Storage.Disabled = !m.cfg.Transfers || !live.HasVolumeTransfers()
	}
	if live.Err() == nil && (in.Namespace == nil || (mg.Spec.Volumes != nil && in.Storage == nil)) {
		return in, fmt.Errorf("namespace %s or its volumes cannot be read", mg.Namespace)
	}
	return in, live.Err()
}

// assign places the gated pods of a Migration's workloads and removes their gates.
func (m *migrationController) assign(ctx context.Context, mg *v1alpha1.Migration, workloads []placement.Workload) {
	workloads = slices.DeleteFunc(slices.Clone(workloads), m.isStale)
	for _, a := range m.assignments(ctx, mg, workloads) {
		patch, err := assignPatch(a)
		if err == nil {
			_, err = m.cfg.Client.CoreV1().Pods(a.Pod.Namespace).Patch(ctx, a.Pod.Name, types.MergePatchType, patch,
				metav1.PatchOptions{FieldManager: v1alpha1.FieldManager})
		}
		switch {
		case err == nil:
			m.expectations[a.Pod.UID] = pendingWrite{a.Pod.ResourceVersion, m.cfg.Clock.Now()}
			m.cfg.Events.Event(a.Pod, corev1.EventTypeNormal, "Assigned", a.Why)
		case !apierrors.IsConflict(err) && !apierrors.IsNotFound(err) && ctx.Err() == nil:
			m.cfg.Log.Warn("pod not assigned", zap.String("namespace", a.Pod.Namespace), zap.String("name", a.Pod.Name), zap.Error(err))
		}
	}
}
