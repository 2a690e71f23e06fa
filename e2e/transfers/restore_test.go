//go:build linux

package transfers

import (
	"context"
	"errors"
	"fmt"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func (f *fixture) labelNamespace(offload string) {
	f.Helper()
	_, err := f.Home.CoreV1().Namespaces().Patch(f.Context(), f.namespace, types.MergePatchType,
		fmt.Appendf(nil, `{"metadata":{"labels":{%q:%q}}}`, v1alpha1.LabelOffload, offload), metav1.PatchOptions{})
	f.check(err)
}

// restoreRecords replaces the completed Migration and its transfer as a restore with Velero does: they have no status, and
// the UIDs that they refer to are outdated.
func (f *fixture) restoreRecords() {
	f.Helper()
	ctx := f.Context()
	migrations := f.Migrations(f.namespace)
	t := f.awaitTransfer("has recorded its status", func(t v1alpha1.VolumeTransfer) bool { return t.Annotations[v1alpha1.AnnotationFinalStatus] != "" })
	var m *v1alpha1.Migration
	f.eventually("the Migration has recorded its status", func(ctx context.Context) (err error) {
		if m, err = migrations.Get(ctx, migration, metav1.GetOptions{}); err == nil && m.Annotations[v1alpha1.AnnotationFinalStatus] == "" {
			err = errors.New("it has no annotation")
		}
		return err
	})

	f.check(errors.Join(migrations.Delete(ctx, m.Name, metav1.DeleteOptions{}), f.Transfers.Delete(ctx, t.Name, metav1.DeleteOptions{})))
	if _, err := f.Transfers.Patch(ctx, t.Name, types.MergePatchType, []byte(`{"metadata":{"finalizers":null}}`), metav1.PatchOptions{}); !apierrors.IsNotFound(err) {
		f.check(err)
	}

	t.ResourceVersion = ""
	m.ResourceVersion = ""
	t.Spec.PVCs[0].UID = "before-the-restore"
	_, transferErr := f.Transfers.Create(ctx, &t, metav1.CreateOptions{})
	_, migrationErr := migrations.Create(ctx, m, metav1.CreateOptions{})
	f.check(errors.Join(transferErr, migrationErr))
	f.awaitTransfer("is Completed again", func(now v1alpha1.VolumeTransfer) bool {
		return now.Status.Phase == v1alpha1.TransferCompleted && now.Status.Volumes[0].RetainedVolume == t.Status.Volumes[0].RetainedVolume
	})
	if status := f.awaitEnd(v1alpha1.MigrationCompleted); !status.StartTime.Equal(m.Status.StartTime) {
		f.Errorf("the restored Migration has started again at %s", status.StartTime)
	}
}
