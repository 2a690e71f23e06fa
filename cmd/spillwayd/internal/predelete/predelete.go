// Package predelete implements the chart's Helm pre-delete hook. It blocks the deletion of the release while there are
// Peerings, because only a running controller can remove them.
//
//	err := predelete.Check(ctx, peerings, 3*time.Minute)
package predelete

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/wait"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	peeringclient "github.com/spillway-dev/spillway/peering/v1alpha1/client"
)

// pollInterval is how often Check lists the Peerings while it waits.
const pollInterval = time.Second

// advice is appended to each error. Helm has marked the release as uninstalling by then, and does not undo that.
const advice = `Without spillwayd, virtual nodes, their pods and the namespaces of tenants cannot be removed.
To remove Spillway: run spillway uninstall; or run spillway unpeer NAME for each Peering, then delete the release again.
To keep Spillway: it still runs. If Helm lists the release as uninstalling, run spillway upgrade --force.
To skip this check: helm uninstall --no-hooks.`

// Check returns nil once there is no Peering. It waits, for at most timeout, only while the API server is unavailable or
// all Peerings are being deleted, as when a GitOps tool deletes them together with the release.
func Check(ctx context.Context, peerings peeringclient.Peerings, timeout time.Duration) error {
	var names []string
	var listErr error
	err := wait.PollUntilContextTimeout(ctx, pollInterval, timeout, true, func(ctx context.Context) (bool, error) {
		list, err := peerings.List(ctx, metav1.ListOptions{})
		if apierrors.IsNotFound(err) { // the CRD is gone
			list = &v1alpha1.PeeringList{}
			err = nil
		}

		listErr = err
		if err != nil {
			return false, nil
		}

		names = nil
		active := false
		for i := range list.Items {
			names = append(names, list.Items[i].Name)
			active = active || list.Items[i].DeletionTimestamp == nil
		}
		return len(names) == 0 || active, nil
	})
	switch {
	case len(names) > 0 && err == nil:
		return fmt.Errorf("the release is not deleted, because this cluster has Peerings: %s\n%s", strings.Join(names, ", "), advice)
	case len(names) > 0:
		return fmt.Errorf("the release is not deleted, because the deletion of these Peerings has not finished after %s (kubectl describe peering says why): %s\n%s",
			timeout, strings.Join(names, ", "), advice)
	case err != nil:
		return fmt.Errorf("the release is not deleted, because the Peerings cannot be listed: %w\n%s", cmp.Or(listErr, err), advice)
	}

	return nil
}
