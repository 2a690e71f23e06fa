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

	"github.com/spillway-dev/spillway/peering/network"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	peeringclient "github.com/spillway-dev/spillway/peering/v1alpha1/client"
)

// statusWriter writes the status of Peerings, and knows what it wrote before the watch shows it. The controller's own writes cause no pass. So a pass
// that compared with the watch alone could find nothing to take back, and a condition that held for a moment would stay. It belongs to the worker.
type statusWriter struct {
	client peeringclient.Peerings
	wrote  map[string]*v1alpha1.Peering // by name: the API server's last answer, until the watch has caught up
	unsure map[string]bool              // by name: a write failed, and may have been stored all the same
}

func newStatusWriter(client peeringclient.Peerings) *statusWriter {
	return &statusWriter{client: client, wrote: map[string]*v1alpha1.Peering{}, unsure: map[string]bool{}}
}

// newest returns the Peering of the watch, or the result of a write that the watch has not shown yet.
func (w *statusWriter) newest(watched *v1alpha1.Peering) *v1alpha1.Peering {
	if mine := w.wrote[watched.Name]; mine != nil && mine.UID == watched.UID {
		if order, err := resourceversion.CompareResourceVersion(mine.ResourceVersion, watched.ResourceVersion); err == nil && order > 0 {
			return mine
		}
	}
	delete(w.wrote, watched.Name)
	return watched
}

// forget drops what is known of a Peering that is gone.
func (w *statusWriter) forget(name string) {
	delete(w.wrote, name)
	delete(w.unsure, name)
}

// write makes status that of p if it differs, by a merge patch of the difference.
func (w *statusWriter) write(ctx context.Context, p *v1alpha1.Peering, status *v1alpha1.PeeringStatus) error {
	name, have := p.Name, &p.Status
	if w.unsure[name] {
		stored, err := w.client.Get(ctx, name, metav1.GetOptions{})
		if err := w.note(name, stored, err); err != nil {
			return fmt.Errorf("read status of Peering %s: %w", name, err)
		}
		if err != nil || stored.UID != p.UID {
			return nil // gone; the watch will say so
		}
		have = stored.Status.DeepCopy()
		if have.Tunnel != nil { // the paths are the gateways', and stay as they are stored
			have.Tunnel.Paths = network.Paths(status)
		}
	}
	if apiequality.Semantic.DeepEqual(have, status) {
		return nil
	}
	patch, err := statusPatch(have, status)
	if err != nil || string(patch) == "{}" {
		return err
	}
	stored, err := w.client.Patch(ctx, name, types.MergePatchType, patch, metav1.PatchOptions{FieldManager: v1alpha1.FieldManager}, "status")
	if err := w.note(name, stored, err); err != nil {
		return fmt.Errorf("write status of Peering %s: %w", name, err)
	}
	return nil
}

// note takes an answer of the API server. A Peering that is gone is no error.
func (w *statusWriter) note(name string, stored *v1alpha1.Peering, err error) error {
	switch {
	case apierrors.IsNotFound(err):
		w.forget(name)
	case err != nil:
		w.unsure[name] = true
		return err
	default:
		trimPeering(stored)
		w.wrote[name] = stored
		delete(w.unsure, name)
	}
	return nil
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
