package transfer

import (
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const defaultMaxDowntime = 5 * time.Minute

func (p *planner) maxDowntime() time.Duration {
	if p.spec.MaxDowntime == nil {
		return defaultMaxDowntime
	}
	return p.spec.MaxDowntime.Duration
}

// copiesLive reports whether the transfer waits for rounds before it stops the pod.
func (p *planner) copiesLive() bool { return p.copies() && !p.status.PodDown && !p.isOffline() }

// isOffline reports whether the sender must not mount the source until the pod has stopped.
func (p *planner) isOffline() bool {
	if !p.needsPod() && len(p.users()) == 0 {
		return false
	}
	return p.spec.OfflineCopy || p.isExclusive() || slices.ContainsFunc(p.volumes(), func(v *volume) bool { return v.Offline })
}

// isExclusive reports whether a PVC is ReadWriteOncePod.
func (p *planner) isExclusive() bool {
	return slices.ContainsFunc(p.volumes(), func(v *volume) bool {
		return slices.Contains(v.pvc.Spec.AccessModes, corev1.ReadWriteOncePod)
	})
}

// needsPod reports whether the workload should have a pod that mounts the PVCs.
func (p *planner) needsPod() bool {
	return slices.ContainsFunc(p.specPVCs(), func(pvc string) bool { return p.facts.Workload.desiredPods(pvc) > 0 })
}

func (p *planner) copy() *Step {
	if step := p.awaitReadyToStop(); step != nil {
		return step
	}
	return p.enter(v1alpha1.TransferStopping, "stopping the pod")
}

// awaitReadyToStop waits for everything that would otherwise prolong the downtime.
func (p *planner) awaitReadyToStop() *Step {
	if step := p.syncMovers(); step != nil {
		return step
	}
	if p.spec.Paused {
		return waitPaused()
	}

	return first(p.awaitShortRound, p.awaitOfflineLimit, p.awaitReceiver, func() *Step {
		if cause := p.sharing(); cause != "" {
			return wait(v1alpha1.ReasonTransferPVCShared, "%s", cause)
		}
		return p.awaitGonePods()
	})
}

func waitPaused() *Step {
	return wait(v1alpha1.ReasonTransferPaused, "nothing is copied, and the pod is not stopped, while spec.paused is set")
}
