package access

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// An API server authorizes a watch only when it is opened, and lets the client choose its timeout. So only a restart ends
// the watches of a revoked tenant. Each process of an API server holds a Lease with a new holderIdentity (KEP-1965).
const (
	apiServerLeases = "apiserver.kubernetes.io/identity=kube-apiserver"
	// apiServerTimeout is how long after the last renewal of its Lease an API server counts as stopped. The Lease is
	// renewed every 10 s. That it exists proves nothing, because it is deleted only after an hour.
	apiServerTimeout = 2 * time.Minute
)

// runningAPIServers returns the identities of the API server processes.
func (r *revocation) runningAPIServers(ctx context.Context) (identities []string, _ error) {
	leases, err := r.cluster.Kube.CoordinationV1().Leases(metav1.NamespaceSystem).List(ctx, metav1.ListOptions{LabelSelector: apiServerLeases})
	if err != nil {
		return nil, err
	}

	for _, l := range leases.Items {
		if l.Spec.HolderIdentity != nil && l.Spec.RenewTime != nil && r.cluster.Clock.Now().Sub(l.Spec.RenewTime.Time) < apiServerTimeout {
			identities = append(identities, *l.Spec.HolderIdentity)
		}
	}

	if len(identities) == 0 {
		return nil, errors.New("no API server has a Lease in kube-system")
	}
	return identities, nil
}

// earlierAPIServers returns the running API server processes that may have accepted a watch of the tenant. The first
// call after a revocation stores the time of the revocation and the running processes in an annotation of the
// Peering. Later calls return those of the stored processes that still run.
func (r *revocation) earlierAPIServers(ctx context.Context) ([]string, error) {
	running, err := r.runningAPIServers(ctx)
	if err != nil {
		return nil, err
	}

	since := peerings.Condition(r.peering, v1alpha1.ConditionTenantReady).LastTransitionTime.UTC().Format(time.RFC3339)
	if recorded := strings.Fields(r.peering.Annotations[v1alpha1.AnnotationRevokedAt]); len(recorded) > 1 && recorded[0] == since {
		return slices.DeleteFunc(running, func(identity string) bool { return !slices.Contains(recorded, identity) }), nil
	}

	patched, err := r.patch(ctx, fmt.Appendf(nil, `{"metadata":{"uid":%q,"annotations":{%q:%q}}}`, r.peering.UID, v1alpha1.AnnotationRevokedAt,
		since+" "+strings.Join(running, " ")))
	if err != nil {
		return nil, err
	}

	r.peering = patched
	r.steps.Changed = true
	return running, nil
}

// checkRestarted returns an error unless every API server has restarted since the revocation.
func (r *revocation) checkRestarted(ctx context.Context) (string, error) {
	const risk = "a watch that was opened with the stolen credential would receive the new Secrets"
	if r.force {
		r.steps.DeferNote("Unless the API servers have restarted since the revocation, %s.", risk)
		return "not checked", nil
	}
	if err := r.waitForAccessEnded(ctx); err != nil {
		return "", err
	}

	switch earlier, err := r.earlierAPIServers(ctx); {
	case err != nil:
		return "", console.Problemf("Restart every API server, and then add --force.",
			"cannot tell whether the API servers of %s have restarted (%s), and %s", r.cluster.Title(), cluster.StatusMessage(err), risk)
	case len(earlier) > 0:
		return "", console.Problemf("Restart every API server now, for example by updating the control plane, and repeat the command. "+
			"If you have done that since the revocation, or if nothing was stolen, add --force.",
			"%s of %s may not have restarted since the revocation, and %s", console.Plural(len(earlier), "API server"), r.cluster.Title(), risk)
	}

	return "the API servers have restarted", nil
}
