package unpeer

import (
	"context"
	"maps"
	"slices"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/handover"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// guardHandovers prints what handed-over namespaces still get from the consumer of r, and refuses while it owns one.
func (u *Run) guardHandovers(ctx context.Context, r removal) error {
	s, err := handover.Summarize(ctx, r.cluster, r.peering)
	if err != nil || s == nil {
		return err
	}
	u.handovers = s
	for _, line := range s.Lines() {
		u.Steps.Note("%s", line)
	}
	if len(s.Unfinished) == 0 || u.Options.Force {
		return nil
	}
	return console.Problemf("Run spillway handover finish or rollback first. If one of the clusters is lost, use --force.",
		"the handover of %s is not finished", console.JoinNames(slices.Sorted(maps.Keys(s.Unfinished)), 5))
}

// unlinkHandovers removes the exports, namesakes and annotations of handovers, once the exchange of Services has ended.
func (u *Run) unlinkHandovers(ctx context.Context, r removal) {
	if !r.endsExchange() {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), max(u.Options.Timeout, cluster.RequestTimeout))
	defer cancel()
	switch found, err := handover.Unlink(ctx, r.cluster, r.peering); {
	case err != nil:
		u.Steps.Note("The Services and ServiceExports with the label %s=%s were not all removed: %s", v1alpha1.LabelHandoverLink, r.peering.Name, err)
	case found:
		u.Steps.OK(r.cluster.Role+": the links of handovers are removed", "")
	}
}
