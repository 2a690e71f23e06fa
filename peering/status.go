package peering

import (
	"context"
	"encoding/json"
	"fmt"

	jsonpatch "gopkg.in/evanphx/json-patch.v4"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/resourceversion"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	peeringclient "github.com/spillway-dev/spillway/peering/v1alpha1/client"
)

// statusWriter writes the status of Peerings, and knows when the watch has not shown a write yet. The controller's own writes cause no pass. So a pass
// that compared with the watch alone could find nothing to take back, and a condition that held for a moment would stay. It belongs to the worker.
type statusWriter struct {
	client peeringclient.Peerings
	wrote  map[string]string // by name: the version in the API server's last answer, until the watch has caught up
	unsure map[string]error  // by name: why it is not known what is stored; a write that failed may have been stored all the same
}

func newStatusWriter(client peeringclient.Peerings) *statusWriter {
	return &statusWriter{client: client, wrote: map[string]string{}, unsure: map[string]error{}}
}

// current returns the Peering of the watch, or reads it if the watch may lack a write. Keeping the answer to the write would not do: an API server that
// came back from a backup counts its versions from an earlier one. If reading fails, the pass goes on with the watch and write reports it.
func (w *statusWriter) current(ctx context.Context, watched *v1alpha1.Peering) *v1alpha1.Peering {
	name := watched.Name
	order, err := resourceversion.CompareResourceVersion(w.wrote[name], watched.ResourceVersion)
	if behind := err == nil && order > 0; !behind && w.unsure[name] == nil {
		w.forget(name)
		return watched
	}
	stored, err := w.client.Get(ctx, name, metav1.GetOptions{})
	w.note(name, "read", stored, err)
	if err != nil || stored.UID != watched.UID {
		return watched
	}
	trimPeering(stored)
	return stored
}

// forget drops what is known of a Peering.
func (w *statusWriter) forget(name string) {
	delete(w.wrote, name)
	delete(w.unsure, name)
}

// write makes status that of p if it differs, by a merge patch of the difference. After an error the Peering needs another pass.
func (w *statusWriter) write(ctx context.Context, p *v1alpha1.Peering, status *v1alpha1.PeeringStatus) error {
	if w.unsure[p.Name] != nil || apiequality.Semantic.DeepEqual(&p.Status, status) {
		return w.unsure[p.Name]
	}
	patch, err := statusPatch(&p.Status, status)
	if err != nil || string(patch) == "{}" {
		return err
	}
	stored, err := w.client.Patch(ctx, p.Name, types.MergePatchType, patch, metav1.PatchOptions{FieldManager: v1alpha1.FieldManager}, "status")
	w.note(p.Name, "write", stored, err)
	return w.unsure[p.Name]
}

// note takes an answer of the API server. A Peering that is gone is no error.
func (w *statusWriter) note(name, verb string, stored *v1alpha1.Peering, err error) {
	w.forget(name)
	switch {
	case err == nil:
		w.wrote[name] = stored.ResourceVersion
	case !apierrors.IsNotFound(err):
		w.unsure[name] = fmt.Errorf("%s status of Peering %s: %w", verb, name, err)
	}
}

func statusPatch(have, want *v1alpha1.PeeringStatus) ([]byte, error) {
	before, err := json.Marshal(v1alpha1.Peering{Status: *have})
	if err != nil {
		return nil, err
	}
	after, err := json.Marshal(v1alpha1.Peering{Status: *want})
	if err != nil {
		return nil, err
	}
	return jsonpatch.CreateMergePatch(before, after)
}
