package placer

import (
	"context"
	"encoding/json"

	"go.uber.org/zap"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/internal/runtime/eviction"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement/migration"
)

// recordFinalStatus keeps v1alpha1.AnnotationFinalStatus of a Migration up to date.
func (m *migrationController) recordFinalStatus(ctx context.Context, mg *v1alpha1.Migration, pass migrationPass) {
	want := migration.FinalStatus(mg, func(w v1alpha1.WorkloadName) bool {
		owner := pass.owners[workloadKey(mg.Namespace, w)]
		return owner == nil || owner.UID == mg.UID
	})
	failedAt, failed := m.checkFailedAt[mg.UID]
	if want == mg.Annotations[v1alpha1.AnnotationFinalStatus] || mg.Status.Phase == "" || (failed && m.cfg.Clock.Since(failedAt) < checkRetryDelay) {
		return
	}

	var value any
	if want != "" {
		value = want
	}

	patch, err := json.Marshal(map[string]any{
		"metadata": map[string]any{"uid": mg.UID, "annotations": map[string]any{v1alpha1.AnnotationFinalStatus: value}},
	})
	if err == nil {
		_, err = m.client(mg.Namespace).Patch(ctx, mg.Name, types.MergePatchType, patch, metav1.PatchOptions{FieldManager: v1alpha1.FieldManager})
	}
	if err != nil && !eviction.IsObsolete(err) && ctx.Err() == nil {
		m.checkFailedAt[mg.UID] = m.cfg.Clock.Now()
		m.cfg.Log.Warn("cannot annotate Migration", zap.String("namespace", mg.Namespace), zap.String("name", mg.Name), zap.Error(err))
	}
}
