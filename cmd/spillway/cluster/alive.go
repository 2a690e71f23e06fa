package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	// leaseSlack is how much older than its duration the controller's Lease may be: a busy API server delays
	// renewals, and the server's clock is known to a second only.
	leaseSlack = 5 * time.Second
	// A controller whose last sign of life is younger than returnWindow is given returnTimeout to come back: two
	// periods of its leader election.
	returnWindow  = 3 * time.Minute
	returnTimeout = 20 * time.Second
)

// Alive says whether a spillwayd controller works in c, and if not, why one thinks so. With patience, one
// that worked a moment ago is waited for: its API server may have been away, or a replica takes over.
func Alive(ctx context.Context, c *Cluster, patience bool) (alive bool, why string, err error) {
	ctx, cancel := context.WithTimeout(ctx, returnTimeout)
	defer cancel()
	err = Follow(ctx, leasesOf(c), Named(v1alpha1.ControllerLease), func(leases map[string]*coordinationv1.Lease) bool {
		lease := leases[leaseName().String()]
		alive, why = JudgeLease(lease, c.Clock.Now())
		return alive || !patience || !mayReturn(lease, c.Clock.Now())
	})
	if err != nil && !errors.Is(err, context.DeadlineExceeded) || why == "" && !alive {
		return false, "", Explain(c, fmt.Sprintf("read the Lease %s", leaseName()), err)
	}
	return alive, why, nil
}

// mayReturn says whether the controller that renewed lease worked so lately that it may be back in a moment.
func mayReturn(lease *coordinationv1.Lease, now time.Time) bool {
	return lease != nil && lease.Spec.RenewTime != nil && now.Sub(lease.Spec.RenewTime.Time) < returnWindow
}

func leaseName() types.NamespacedName {
	return types.NamespacedName{Namespace: v1alpha1.SystemNamespace, Name: v1alpha1.ControllerLease}
}

// JudgeLease says whether whoever renews lease was alive at now, and if not, why. lease may be nil: there is none.
func JudgeLease(lease *coordinationv1.Lease, now time.Time) (alive bool, why string) {
	switch {
	case lease == nil:
		return false, fmt.Sprintf("there is no Lease %s", leaseName())
	case lease.Spec.RenewTime == nil:
		return false, fmt.Sprintf("the Lease %s was never renewed", leaseName())
	case lease.Spec.HolderIdentity != nil && *lease.Spec.HolderIdentity == "":
		return false, fmt.Sprintf("the Lease %s has no holder", leaseName())
	}
	var valid time.Duration
	if lease.Spec.LeaseDurationSeconds != nil {
		valid = time.Duration(*lease.Spec.LeaseDurationSeconds) * time.Second
	}
	age := now.Sub(lease.Spec.RenewTime.Time)
	if age > valid+leaseSlack {
		return false, fmt.Sprintf("the Lease %s was last renewed %s ago", leaseName(), age.Round(time.Second))
	}
	return true, ""
}

// NoController is the problem that no controller works in c.
func NoController(c *Cluster, why string) *console.Problem {
	return console.Problemf(fmt.Sprintf("Install one: %s (or, beside the cluster: spillwayd controller --context %s).", c.Ref().Spillway("install"), c.Context),
		"no spillwayd controller is running in %s: %s", c.Title(), why)
}

// RequireController is nil when a controller works in c.
func RequireController(ctx context.Context, c *Cluster) error {
	alive, why, err := Alive(ctx, c, true)
	if err != nil {
		return err
	}
	if !alive {
		return NoController(c, why)
	}
	return nil
}

// RequireControllerIfVisible is RequireController, but succeeds if the user may not read the controller's Lease.
func RequireControllerIfVisible(ctx context.Context, c *Cluster) error {
	if err := RequireController(ctx, c); !apierrors.IsForbidden(err) {
		return err
	}
	return nil
}
