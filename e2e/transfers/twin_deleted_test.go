//go:build linux

package transfers

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// TestTwinPVCDeleted deletes the twin PVC that has the only copy of a database, as a tool in the provider might. The pod
// restarts with all rows, and deleting the PVC at home still frees the disk.
func TestTwinPVCDeleted(t *testing.T) {
	t.Parallel()
	f := newFixture(t, nil)
	db := f.startDatabase()
	f.migrate(statefulSet, peer)
	f.release()
	f.expectOnlyVolumes(0, 1)
	disks := f.disks(peer)

	twin := f.awaitProtectedTwin("")
	f.expectText(twin.Annotations["argocd.argoproj.io/sync-options"], "Delete=false")
	f.check(f.Provider.CoreV1().PersistentVolumeClaims(twin.Namespace).Delete(t.Context(), twin.Name, metav1.DeleteOptions{}))

	f.awaitPVCEvent("VolumeRetained")
	f.eventually("spillway status reports the twin", func(ctx context.Context) error {
		out, err := f.RunCLI(ctx, timeout, home, "status")
		if !strings.Contains(out, "PVC "+f.namespace+"/"+statefulPVC+": Its twin was deleted") {
			return errors.Join(fmt.Errorf("it prints:\n%s", out), err)
		}
		return nil
	})

	db.underLoad(peer, func() {
		f.check(f.Home.CoreV1().Pods(f.namespace).Delete(t.Context(), "db-0", metav1.DeleteOptions{}))
		f.awaitProtectedTwin(twin.UID)
	})
	f.awaitPVCEvent("VolumeRestored")
	f.expectOnlyVolumes(0, 1)
	f.expectDisks(peer, disks)

	f.scale("db", 0)
	f.check(f.Home.CoreV1().PersistentVolumeClaims(f.namespace).Delete(t.Context(), statefulPVC, metav1.DeleteOptions{}))
	f.expectOnlyVolumes(0, 0)
}

// awaitProtectedTwin waits for a bound twin PVC that has the provider's finalizer, and not the UID deleted.
func (f *fixture) awaitProtectedTwin(deleted types.UID) (twin corev1.PersistentVolumeClaim) {
	f.Helper()
	f.eventually("the provider protects the twin PVC", func(ctx context.Context) error {
		twins, err := f.Provider.CoreV1().PersistentVolumeClaims(f.NamespaceIn(peer, f.namespace)).List(ctx, metav1.ListOptions{})
		if err != nil {
			return err
		}
		if len(twins.Items) != 1 {
			return fmt.Errorf("there are %d twins", len(twins.Items))
		}

		twin = twins.Items[0]
		if twin.UID == deleted || twin.Status.Phase != corev1.ClaimBound || !slices.Contains(twin.Finalizers, v1alpha1.FinalizerRetainDisk) {
			return fmt.Errorf("twin %s is %s, and has the finalizers %v", twin.UID, twin.Status.Phase, twin.Finalizers)
		}
		return nil
	})
	return twin
}

// awaitPVCEvent waits for an Event on the database's PVC at home.
func (f *fixture) awaitPVCEvent(reason string) {
	f.Helper()
	selector := "involvedObject.name=" + statefulPVC + ",reason=" + reason
	f.eventually("the PVC has the Event "+reason, func(ctx context.Context) error {
		events, err := f.Home.CoreV1().Events(f.namespace).List(ctx, metav1.ListOptions{FieldSelector: selector})
		if err == nil && len(events.Items) == 0 {
			return errors.New("it has none")
		}
		return err
	})
}
