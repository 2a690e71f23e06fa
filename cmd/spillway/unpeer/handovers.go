package unpeer

import (
	"context"
	"fmt"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/handover"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// guardHandovers prints what handed-over namespaces still get from the consumer of r. It returns an error if a
// handover is unfinished, because the consumer still owns that namespace.
func (u *Run) guardHandovers(ctx context.Context, r removal) error {
	s, err := handover.Summarize(ctx, r.cluster, r.peering)
	if err != nil || s == nil {
		return err
	}

	u.handovers = s
	for _, line := range s.Lines() {
		u.Steps.Note("%s", line)
	}

	if u.Options.Force {
		return nil
	}
	return u.withForceEffects(s.RequireFinished())
}

// unlinkHandovers removes the exports, mirror Services and annotations of handovers, once the exchange of Services has ended.
func (u *Run) unlinkHandovers(ctx context.Context, r removal) {
	if !r.endsExchange() {
		return
	}

	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), max(u.Options.Timeout, cluster.RequestTimeout))
	defer cancel()

	switch found, err := handover.Unlink(ctx, r.cluster, r.peering); {
	case err != nil:
		u.linkErrors = append(u.linkErrors, fmt.Sprintf("%s may still have objects of handovers (%s). To list them: %s", r.cluster.Title(), err,
			r.cluster.Ref().Kubectl("get services,serviceexports,configmaps -A -l", v1alpha1.LabelHandoverLink+"="+r.peering.Name)))
	case found:
		u.Steps.OK(r.cluster.Role+": the links of handovers are removed", "")
	}
}
