package cluster

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	// leaseSlack is how long the controller's Lease may be expired and still count as held. A busy API server delays
	// renewals, and the server's clock is only known to the second.
	leaseSlack = 5 * time.Second
	// If the Lease was renewed within recoveryWindow, the controller gets recoveryTimeout (two leader election periods)
	// to renew it again.
	recoveryWindow  = 3 * time.Minute
	recoveryTimeout = 20 * time.Second
)

// ControllerAlive reports whether a spillwayd controller is running in c, and if not, why. With wait, it waits for a
// controller that was running recently: the API server may have been down, or another replica may be taking over.
func ControllerAlive(ctx context.Context, c *Cluster, wait bool) (alive bool, reason string, err error) {
	ctx, cancel := context.WithTimeout(ctx, recoveryTimeout)
	defer cancel()

	err = WatchUntil(ctx, leaseSource(c), ByName(v1alpha1.ControllerLease), func(leases map[string]*coordinationv1.Lease) bool {
		lease := leases[leaseName().String()]
		alive, reason = CheckLease(lease, c.Clock.Now())
		return alive || !wait || !renewedRecently(lease, c.Clock.Now())
	})

	requestFailed := err != nil && !errors.Is(err, context.DeadlineExceeded)
	if requestFailed || (reason == "" && !alive) {
		return false, "", WrapError(c, fmt.Sprintf("read the Lease %s", leaseName()), err)
	}
	return alive, reason, nil
}

func renewedRecently(lease *coordinationv1.Lease, now time.Time) bool {
	return lease != nil && lease.Spec.RenewTime != nil && now.Sub(lease.Spec.RenewTime.Time) < recoveryWindow
}

func leaseName() types.NamespacedName {
	return types.NamespacedName{Namespace: v1alpha1.SystemNamespace, Name: v1alpha1.ControllerLease}
}

// CheckLease reports whether the holder of lease is alive at now, and if not, why. lease is nil if it does not exist.
func CheckLease(lease *coordinationv1.Lease, now time.Time) (alive bool, reason string) {
	switch {
	case lease == nil:
		return false, fmt.Sprintf("there is no Lease %s", leaseName())
	case lease.Spec.RenewTime == nil:
		return false, fmt.Sprintf("the Lease %s was never renewed", leaseName())
	case lease.Spec.HolderIdentity != nil && *lease.Spec.HolderIdentity == "":
		return false, fmt.Sprintf("the Lease %s has no holder", leaseName())
	}

	var duration time.Duration
	if lease.Spec.LeaseDurationSeconds != nil {
		duration = time.Duration(*lease.Spec.LeaseDurationSeconds) * time.Second
	}

	age := now.Sub(lease.Spec.RenewTime.Time)
	if age > duration+leaseSlack {
		return false, fmt.Sprintf("the Lease %s was last renewed %s ago", leaseName(), age.Round(time.Second))
	}
	return true, ""
}

// NoControllerError returns the error for a cluster without a running controller.
func NoControllerError(c *Cluster, reason string) *console.Problem {
	return console.Problemf(fmt.Sprintf("Install one: %s (or run it outside the cluster: spillwayd controller %s).",
		c.Ref().Spillway("install"), strings.Join(c.Ref().flags("--"), " ")),
		"no spillwayd controller is running in %s: %s", c.Title(), reason)
}

// RequireController returns an error unless a controller is running in c.
func RequireController(ctx context.Context, c *Cluster) error {
	alive, reason, err := ControllerAlive(ctx, c, true)
	if err != nil {
		return err
	}
	if !alive {
		return NoControllerError(c, reason)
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
