package podnet

import (
	"context"

	"k8s.io/client-go/rest"
)

type (
	// Deprecated: Use NodeAddrs.
	Seat = NodeAddrs
)

// Deprecated: Use AssignCIDRs.
func Divide(in Input) Network { return AssignCIDRs(in) }

// Deprecated: Use LoadCNIObjects.
func Look(ctx context.Context, config *rest.Config, finder *Finder) error {
	return LoadCNIObjects(ctx, config, finder)
}

// Deprecated: Use EffectiveSource.
func (n Network) Told() Source { return n.EffectiveSource() }
