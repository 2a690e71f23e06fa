package transfer

import (
	"slices"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const auditFailedMessage = "the retained disks differ from what was copied, so the final copy may have missed a write, and they " +
	"are kept: compare them with the current data; to release them anyway, run spillway migrate release --skip-checks=Audit"

// audit returns the next step in comparing the retained source disks with the digest of the final round, or nil if
// none is left. The comparison detects a write that the final round has skipped. The target cannot be used for that,
// because the pod has changed it since.
func (p *planner) audit() *Step {
	switch {
	case !p.needsAudit():
		return p.cancelAudit()
	case p.status.Audit == v1alpha1.AuditFailed:
		return wait(v1alpha1.ReasonTransferAuditFailed, auditFailedMessage)
	}

	p.status.Audit = v1alpha1.AuditRunning
	waiting := wait(v1alpha1.ReasonTransferAuditing, "the release waits for the audit of the retained disks")
	if p.transfer.Status.Audit != v1alpha1.AuditRunning {
		return waiting // AuditRunning is stored first, so that other transfers and admission see it before the audit starts
	}

	for _, v := range p.volumes() {
		if isLive(v.retained) && v.sourcePVC == nil && isReservedFor(v.retained, p.spec.Namespace, v.SourcePVC) {
			return p.createPVCFor(v.retained, v.SourcePVC)
		}
	}

	if step := need(p.facts.RunAudit, Step{Kind: RunAudit, Movers: p.moverSpec()}); step != nil {
		return step
	}

	result := p.facts.RunAudit.Value
	if result.Digest == "" {
		waiting.message += detail(result.Waiting)
		return waiting
	}
	if step := need(p.facts.StopMovers, Step{Kind: StopMovers}); step != nil {
		return step
	}
	if result.Digest != p.status.Digest {
		p.status.Audit = v1alpha1.AuditFailed
		return wait(v1alpha1.ReasonTransferAuditFailed, auditFailedMessage)
	}

	p.status.Audit = v1alpha1.AuditPassed
	return wait("", "the retained disks match the digest")
}

// needsAudit reports whether an audit is outstanding and still possible. That takes a volume whose PVC exists, and
// whose retained disk is neither deleted nor overwritten.
func (p *planner) needsAudit() bool {
	if p.status.Audit == "" || p.status.Audit == v1alpha1.AuditPassed || p.spec.Skips(v1alpha1.TransferCheckAudit) {
		return false
	}
	return slices.ContainsFunc(p.volumes(), func(v *volume) bool {
		return isLive(v.pvc) && isLive(v.retained) && v.retained.Annotations[v1alpha1.AnnotationOverwrittenBy] == ""
	})
}

// cancelAudit stops an audit that is running.
func (p *planner) cancelAudit() *Step {
	if p.status.Audit != v1alpha1.AuditRunning {
		return nil
	}
	if step := need(p.facts.StopMovers, Step{Kind: StopMovers}); step != nil {
		return step
	}
	if p.facts.StopMovers.Value {
		p.status.Audit = v1alpha1.AuditRequired
	}
	return wait(v1alpha1.ReasonTransferAuditing, "stopping the audit")
}
