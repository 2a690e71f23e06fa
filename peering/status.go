package peering

import (
	"context"
	"errors"
	"fmt"
	"time"

	apiequality "k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/resourceversion"

	"github.com/spillway-dev/spillway/internal/runtime/statuspatch"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	peeringclient "github.com/spillway-dev/spillway/peering/v1alpha1/client"
)

// statusWriter writes the status of Peerings and tracks writes that the cache has not observed yet. The controller's
// own writes trigger no reconcile, so comparing only with a stale cache could skip a needed update and leave a
// transient condition in place. Only the worker uses it.
type statusWriter struct {
	client   peeringclient.Peerings
	versions map[string]string // by Peering name: the last resourceVersion from the API server, until the cache catches up
	errs     map[string]error  // by Peering name: the last failed request; a failed write may still have been stored
}

func newStatusWriter(client peeringclient.Peerings) *statusWriter {
	return &statusWriter{client: client, versions: map[string]string{}, errs: map[string]error{}}
}

// current returns the cached Peering, or gets it from the API server if the cache may be missing a write. Keeping the
// response to the write is not enough, because resource versions go backwards after an etcd restore. If the request
// fails, current returns the cached Peering and write reports the error.
func (w *statusWriter) current(ctx context.Context, cached *v1alpha1.Peering) *v1alpha1.Peering {
	name := cached.Name
	order, err := resourceversion.CompareResourceVersion(w.versions[name], cached.ResourceVersion)
	if stale := err == nil && order > 0; !stale && w.errs[name] == nil {
		w.forget(name)
		return cached
	}

	stored, err := w.client.Get(ctx, name, metav1.GetOptions{})
	w.recordResponse(name, "read", stored, err)
	if err != nil || stored.UID != cached.UID {
		return cached
	}

	trimPeering(stored)
	return stored
}

func (w *statusWriter) forget(name string) {
	delete(w.versions, name)
	delete(w.errs, name)
}

// write sends a merge patch if status differs from p.Status. After an error the caller must requeue the Peering.
func (w *statusWriter) write(ctx context.Context, p *v1alpha1.Peering, status *v1alpha1.PeeringStatus) error {
	if w.errs[p.Name] != nil || apiequality.Semantic.DeepEqual(&p.Status, status) {
		return w.errs[p.Name]
	}

	patch, err := statuspatch.Diff(&p.Status, status)
	if err != nil || string(patch) == "{}" {
		return err
	}
	if errors.Is(ctx.Err(), context.DeadlineExceeded) { // a slow reconcile still publishes what it has achieved
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(context.WithoutCancel(ctx), lateWriteTimeout)
		defer cancel()
	}

	stored, err := statuspatch.Apply(ctx, w.client, p.Name, patch)
	w.recordResponse(p.Name, "write", stored, err)
	return w.errs[p.Name]
}

// recordResponse records the result of an API request. NotFound is not an error.
func (w *statusWriter) recordResponse(name, verb string, stored *v1alpha1.Peering, err error) {
	w.forget(name)
	switch {
	case err == nil:
		w.versions[name] = stored.ResourceVersion
	case !apierrors.IsNotFound(err):
		w.errs[name] = fmt.Errorf("%s status of Peering %s: %w", verb, name, err)
	}
}

// lateWriteTimeout limits a status write after the reconcile has timed out.
const lateWriteTimeout = 10 * time.Second
