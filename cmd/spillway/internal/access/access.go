// Package access implements `spillway rotate` and `spillway revoke`, which replace a consumer's credential, and end or
// restore a tenant's access.
//
// Both commands need only one cluster. They change its Peering and follow the status; the controllers do the work. They
// never read a credential.
package access

import (
	"context"
	"errors"
	"time"

	"github.com/spf13/pflag"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/wait"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// fieldManager differs from the managers of `spillway peer`, so that peering again keeps a revocation.
const fieldManager = "spillway-cli-access"

// options holds the argument and the flags that both commands have.
type options struct {
	local   cluster.KubeconfigRef
	name    string
	timeout time.Duration
	format  string
}

func (o *options) addOutputFlags(flags *pflag.FlagSet) {
	flags.DurationVar(&o.timeout, "timeout", 2*time.Minute, "how long to wait")
	console.ResultVar(flags, &o.format)
}

// setName takes the name of the Peering from the arguments.
func (o *options) setName(args []string) error {
	if len(args) > 0 {
		o.name = peerings.ParseName(args[0])
	}
	if o.name == "" {
		return console.Usagef("`"+o.local.Spillway("status")+"` lists the peers.", "the name of the peer is missing")
	}
	return peerings.CheckName("PEER", o.name)
}

func (o *options) validate() error {
	return console.CheckRunFlags(o.timeout, o.format)
}

// outcome holds the fields that the results of both commands have.
type outcome struct {
	Command string `json:"command"`
	Peer    string `json:"peer,omitempty"`
	console.Outcome
}

// target is the Peering that a command acts on.
type target struct {
	options
	steps   *console.Steps
	cluster *cluster.Cluster
	peering *v1alpha1.Peering // as last read
}

// connect opens the cluster and checks that it has Spillway.
func (t *target) connect(ctx context.Context) (err error) {
	if t.cluster, err = cluster.Open(t.local, "cluster"); err != nil {
		return err
	}
	return cluster.ProbeStep(ctx, t.cluster, t.steps)
}

// find connects and reads the Peering.
func (t *target) find(ctx context.Context) error {
	if err := t.connect(ctx); err != nil {
		return err
	}

	return t.steps.Run("the Peering exists", func() (string, error) {
		ctx, cancel := context.WithTimeout(ctx, cluster.RequestTimeout)
		defer cancel()
		found, err := peerings.List(ctx, t.cluster, t.name)
		if err != nil {
			return "", err
		}
		t.peering = &found[0]
		return t.name + " (" + peerings.RoleOf(t.peering) + ")", nil
	})
}

// patch sends a merge patch for the Peering, and returns the result. An older CRD silently prunes unknown fields, so
// the caller has to check it.
func (t *target) patch(ctx context.Context, patch []byte, dryRun ...string) (*v1alpha1.Peering, error) {
	patched, err := t.cluster.Peerings.Patch(ctx, t.name, types.MergePatchType, patch,
		metav1.PatchOptions{FieldManager: fieldManager, FieldValidation: metav1.FieldValidationIgnore, DryRun: dryRun})
	return patched, cluster.WrapError(t.cluster, "change Peering "+t.name, err)
}

// tooOld returns the error for a cluster whose Spillway lacks a feature.
func (t *target) tooOld(feature string) error {
	return console.Problemf("Upgrade it: "+t.cluster.Ref().Spillway("upgrade"), "Spillway in %s is too old to %s", t.cluster.Title(), feature)
}

// pending is what a wait is still waiting for.
type pending struct {
	message string
	action  string // suggested if the wait fails
	failed  bool   // waiting longer is pointless
}

// poll calls check until nothing is pending, and shows the progress. It retries after an error, unless the request was
// denied or the object is gone. operation describes the requests of check.
func (t *target) poll(ctx context.Context, operation string, check func(context.Context) (*pending, error)) error {
	last := &pending{message: "the API server has not responded", action: "Increase --timeout."}
	err := wait.PollUntilContextCancel(ctx, cluster.PollInterval, true, func(ctx context.Context) (bool, error) {
		current, err := check(ctx)
		switch {
		case apierrors.IsForbidden(err), apierrors.IsUnauthorized(err), apierrors.IsNotFound(err):
			return false, err
		case err != nil && isEnding(ctx): // the previous reason is more useful than the timeout
			return false, nil
		case err != nil:
			current = &pending{message: "cannot " + operation + ": " + cluster.StatusMessage(err)}
		case current == nil:
			return true, nil
		case current.failed:
			return false, console.Problemf(current.action, "%s", current.message)
		}

		last = current
		t.steps.Progress("%s", last.message)
		return false, nil
	})
	if errors.Is(err, context.DeadlineExceeded) {
		return console.Problemf(last.action, "after %s, %s", t.timeout, last.message)
	}

	return cluster.WrapError(t.cluster, operation, err)
}

// isEnding reports whether ctx is done or about to be. client-go rejects a request shortly before its deadline.
func isEnding(ctx context.Context) bool {
	deadline, ok := ctx.Deadline()
	return ctx.Err() != nil || (ok && time.Until(deadline) < cluster.PollInterval)
}

// waitForPeering polls the Peering until check finds nothing pending.
func (t *target) waitForPeering(ctx context.Context, check func(*v1alpha1.Peering) *pending) error {
	return t.poll(ctx, "read Peering "+t.name, func(ctx context.Context) (*pending, error) {
		latest, err := t.cluster.Peerings.Get(ctx, t.name, metav1.GetOptions{})
		if err != nil {
			return nil, err
		}
		if latest.UID != t.peering.UID {
			return &pending{message: "the Peering " + t.name + " was deleted and created again", failed: true}, nil
		}
		t.peering = latest
		return check(latest), nil
	})
}

// notTrue describes a condition of p that is not True.
func notTrue(ref cluster.KubeconfigRef, p *v1alpha1.Peering, conditionType string) *pending {
	message, action := peerings.ExplainNotReady(ref, p, []string{conditionType})
	return &pending{message: message, action: action}
}
