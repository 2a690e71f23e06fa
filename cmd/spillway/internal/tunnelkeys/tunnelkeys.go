// Package tunnelkeys implements `spillway rotate --tunnel-keys`. It requests a rotation of a cluster's WireGuard keys
// with an annotation, and follows it in the status of the Peerings. The controller does the work, so the package reads
// no Secret.
//
//	result, err := tunnelkeys.Rotate(ctx, c, steps, tunnelkeys.Options{Timeout: 2 * time.Minute})
package tunnelkeys

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// forceDelay is how long a forced rotation waits, so that the peers that can acknowledge the keys keep their tunnels.
const forceDelay = 10 * time.Second

// forceCost says what happens to a peer that has not acknowledged the keys.
const forceCost = "its tunnel is down until it learns the new keys. If an API server is reached only through that tunnel, " +
	"run `spillway peer` again"

// Options configures Rotate.
type Options struct {
	// Force switches to the new keys even if some peers have not acknowledged them.
	Force bool
	// Timeout bounds the whole rotation. It must be positive.
	Timeout time.Duration
}

// Result is the outcome of a rotation, for -o json.
type Result struct {
	Switched bool   `json:"switched"` // the cluster uses the new keys
	Peers    []Peer `json:"peers"`    // the peers with a tunnel, sorted by name
}

// Rotate replaces the WireGuard keys of c, and waits until its peers use the new ones. It continues a rotation that is
// in progress. The Result is never nil. After an error the controller carries on with a rotation that was requested.
func Rotate(ctx context.Context, c *cluster.Cluster, steps *console.Steps, o Options) (*Result, error) {
	ctx, cancel := context.WithTimeout(ctx, o.Timeout)
	defer cancel()

	r := &rotation{cluster: c, steps: steps, options: o, result: Result{Peers: []Peer{}}}
	for _, step := range []struct {
		name string
		run  func(context.Context) (string, error)
	}{
		{"new tunnel keys are requested", r.start},
		{"this cluster uses the new keys", r.waitForSwitch},
		{"peers use the new keys", r.waitForPeers},
	} {
		if err := steps.Run(step.name, func() (string, error) { return step.run(ctx) }); err != nil {
			return &r.result, err
		}
	}

	for _, p := range r.result.Peers {
		if p.Forced && p.State != v1alpha1.PeerKeysAcknowledged {
			steps.Warned("peer "+p.Name, "has not acknowledged the keys: "+forceCost)
		}
	}
	return &r.result, nil
}

// rotation is the state of one call of Rotate.
type rotation struct {
	cluster *cluster.Cluster
	steps   *console.Steps
	options Options

	request string   // the value of v1alpha1.AnnotationRotateKeys
	wasUp   []string // the peers whose tunnels were up at the start
	forced  []string // the peers that the switch did not wait for
	result  Result
}

// start requests a rotation, or adopts the one in progress.
func (r *rotation) start(ctx context.Context) (string, error) {
	c := r.cluster
	all, err := peerings.List(ctx, c, "")
	if err != nil {
		return "", err
	}

	namespace, err := c.Kube.CoreV1().Namespaces().Get(ctx, v1alpha1.AgentNamespace, metav1.GetOptions{})
	if err != nil && !apierrors.IsNotFound(err) {
		return "", cluster.WrapError(c, "read the namespace "+v1alpha1.AgentNamespace, err)
	}
	if err != nil || !slices.ContainsFunc(cluster.Pointers(all), isReconciled) {
		return "", console.Problemf("`"+c.Ref().Spillway("status")+"` shows the tunnel of each peer.",
			"%s has no tunnel, so it uses no tunnel keys", c.Title())
	}
	if err := cluster.RequireControllerIfVisible(ctx, c); err != nil {
		return "", err
	}

	r.request = namespace.Annotations[v1alpha1.AnnotationRotateKeys]
	before := summarize(cluster.Pointers(all), r.request)
	for _, p := range before.Peers {
		if p.TunnelUp {
			r.wasUp = append(r.wasUp, p.Name)
		}
	}

	outcome := "continuing an earlier request"
	if r.request == "" || before.Switched {
		r.request = rand.Text()
		outcome = ""
	}
	return outcome, r.annotate(ctx, nil)
}

// annotate writes the request. force is the value of v1alpha1.AnnotationForceKeys; nil removes it.
func (r *rotation) annotate(ctx context.Context, force *string) error {
	patch, err := json.Marshal(map[string]any{"metadata": map[string]any{"annotations": map[string]*string{
		v1alpha1.AnnotationRotateKeys: &r.request, v1alpha1.AnnotationForceKeys: force,
	}}})
	if err != nil {
		return err
	}
	_, err = r.cluster.Kube.CoreV1().Namespaces().Patch(ctx, v1alpha1.AgentNamespace, types.MergePatchType, patch, metav1.PatchOptions{})
	r.steps.Changed = r.steps.Changed || err == nil
	return cluster.WrapError(r.cluster, "annotate the namespace "+v1alpha1.AgentNamespace, err)
}

func (r *rotation) waitForSwitch(ctx context.Context) (string, error) {
	if r.options.Force {
		if err := r.forceAfterDelay(ctx); err != nil {
			return "", err
		}
	}

	err := r.waitUntilNone(ctx, r.pendingBeforeSwitch)
	if !errors.Is(err, context.DeadlineExceeded) {
		return "", cluster.WrapError(r.cluster, "list Peerings", err)
	}

	ref := r.cluster.Ref()
	action := fmt.Sprintf("The old keys stay in use, and the controller switches by itself once all peers have acknowledged. To cancel: %s.",
		ref.Kubectl("annotate namespace", v1alpha1.AgentNamespace, v1alpha1.AnnotationRotateKeys+"-"))
	if !r.options.Force {
		action += " --force does not wait for such a peer, but " + forceCost + "."
	}
	return "", console.Problemf(action, "after %s, the rotation is still waiting for %s", r.options.Timeout, join(r.pendingBeforeSwitch()))
}

// forceAfterDelay forces the switch, unless it happens within forceDelay.
func (r *rotation) forceAfterDelay(ctx context.Context) error {
	delayCtx, cancel := context.WithTimeout(ctx, min(forceDelay, r.options.Timeout/2))
	defer cancel()

	if err := r.waitUntilNone(delayCtx, r.pendingBeforeSwitch); !errors.Is(err, context.DeadlineExceeded) {
		return cluster.WrapError(r.cluster, "list Peerings", err)
	}

	for _, p := range r.result.Peers {
		if p.delaysSwitch() {
			r.forced = append(r.forced, p.Name)
			r.steps.Note("Not waiting for %s.", p.describe())
		}
	}
	return r.annotate(ctx, &r.request)
}

func (r *rotation) waitForPeers(ctx context.Context) (string, error) {
	err := r.waitUntilNone(ctx, r.pendingAfterSwitch)
	if errors.Is(err, context.DeadlineExceeded) {
		return "", console.Problemf("`"+r.cluster.Ref().Spillway("doctor")+"` checks each hop of the tunnel.",
			"the new keys are in use, but after %s there is no confirmation from %s", r.options.Timeout, join(r.pendingAfterSwitch()))
	}

	var names []string
	for _, p := range r.result.Peers {
		if p.State == v1alpha1.PeerKeysAcknowledged {
			names = append(names, p.Name)
		}
	}
	return console.JoinNames(names, maxNames), cluster.WrapError(r.cluster, "list Peerings", err)
}

// waitUntilNone keeps the result up to date, and shows what is pending until nothing is.
func (r *rotation) waitUntilNone(ctx context.Context, pending func() []string) error {
	// Progress drops lines that follow each other closely, so the Peerings are polled and the last state is shown too.
	ticker := time.NewTicker(cluster.PollInterval)
	defer ticker.Stop()

	for {
		list, err := r.cluster.Peerings.List(ctx, metav1.ListOptions{})
		switch {
		case apierrors.IsForbidden(err), apierrors.IsUnauthorized(err):
			return err
		case err == nil:
			r.result = summarize(cluster.Pointers(list.Items), r.request)
			for i, p := range r.result.Peers {
				r.result.Peers[i].Forced = slices.Contains(r.forced, p.Name)
			}
			if len(pending()) == 0 {
				return nil
			}
			r.steps.Progress("waiting for %s", join(pending()))
		case ctx.Err() == nil:
			r.steps.Progress("waiting for the API server: %s", cluster.StatusMessage(err))
		}

		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-ticker.C:
		}
	}
}

func (r *rotation) pendingBeforeSwitch() []string { return r.result.pendingBeforeSwitch() }
func (r *rotation) pendingAfterSwitch() []string  { return r.result.pendingAfterSwitch(r.wasUp) }
