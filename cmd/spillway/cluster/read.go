package cluster

import (
	"context"

	"github.com/spillway-dev/spillway/internal/state"
)

// Read returns a reader of c for one decision. Its errors are console.Problems.
func (c *Cluster) Read(ctx context.Context) *state.Live {
	return state.NewLive(ctx, state.Clients{
		Kube: c.Kube, Peerings: c.Peerings, Policies: c.Policies, Migrations: c.Migrations, VolumeTransfers: c.VolumeTransfers,
		WrapError: func(operation string, err error) error { return WrapError(c, operation, err) },
	})
}
