package controller

import (
	"cmp"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/internal/runtime/metrics"
	"github.com/spillway-dev/spillway/internal/runtime/serverclock"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

var (
	transitionsTotal = metrics.NewCounter(metrics.Spec{
		Name: "spillway_volume_transfer_transitions_total", Help: "Transitions of VolumeTransfers to another phase.",
		In: metrics.Controller, Labels: []string{"phase"},
	})
	stopDuration = metrics.NewHistogram(metrics.Spec{
		Name: "spillway_volume_transfer_stop_duration_seconds",
		Help: "Time from the eviction of a pod until its VolumeTransfer has completed.",
		In:   metrics.Controller, Buckets: []float64{1, 2.5, 5, 10, 30, 60, 120, 300, 900, 3600},
	})

	scrape = metrics.NewCollector()

	transferCount = scrape.Gauge(metrics.Spec{
		Name: "spillway_volume_transfers", Help: "VolumeTransfers in the cluster, by phase. Completed ones retain disks.",
		In: metrics.Controller, Labels: []string{"phase"},
	})

	scraped = scrape.Register() // after all of the above are declared
)

func (c *Controller) collectMetrics(s *metrics.Sink) {
	phases := map[v1alpha1.TransferPhase]int{}
	for _, t := range c.transfers.List() {
		phases[cmp.Or(t.Status.Phase, v1alpha1.TransferPreparing)]++
	}
	for phase, n := range phases {
		s.Set(transferCount, float64(n), string(phase))
	}
}

// announce reports a new phase, and a wait that needs the user, with an Event on each PVC.
func (c *Controller) announce(before, after *v1alpha1.VolumeTransfer) {
	old := &before.Status
	status := &after.Status
	kind := corev1.EventTypeNormal
	reason := "Transfer" + string(status.Phase)
	switch {
	case status.Phase != old.Phase:
		transitionsTotal.WithLabelValues(string(status.Phase)).Inc()
		c.cfg.Log.Info("VolumeTransfer changed its phase", zap.String("name", after.Name), zap.String("namespace", after.Spec.Namespace),
			zap.String("phase", string(status.Phase)), zap.String("message", status.Message))
		if old.Phase == v1alpha1.TransferSwitching && status.StopTime != nil {
			stopDuration.WithLabelValues().Observe(serverclock.Home.Now().Sub(status.StopTime.Time).Seconds())
		}
		if status.AbortCause != "" {
			kind = corev1.EventTypeWarning
		}
	case status.Reason != old.Reason && needsUser(status.Reason):
		kind = corev1.EventTypeWarning
		reason = "Transfer" + status.Reason
	default:
		return
	}

	for _, pvc := range after.Spec.PVCs {
		c.cfg.Events.Eventf(&corev1.ObjectReference{
			APIVersion: "v1", Kind: "PersistentVolumeClaim", Namespace: after.Spec.Namespace, Name: pvc.Name, UID: pvc.UID,
		}, kind, reason, "VolumeTransfer %s: %s", after.Name, status.Message)
	}
}

func needsUser(reason string) bool {
	switch reason {
	case v1alpha1.ReasonTransferDowntimeTooLong, v1alpha1.ReasonTransferPVCShared, v1alpha1.ReasonTransferForeignVolume,
		v1alpha1.ReasonTransferTargetLost, v1alpha1.ReasonTransferPVCDeleted, v1alpha1.ReasonTransferNotDetached,
		v1alpha1.ReasonTransferAuditFailed:
		return true
	}
	return false
}
