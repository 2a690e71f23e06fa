package placer

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"go.uber.org/zap"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/internal/runtime/eviction"
	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/peering/v1alpha1/client"
	"github.com/spillway-dev/spillway/provider/placement/migration"
)

// transferCache holds the VolumeTransfers that Migrations have created.
type transferCache interface {
	Run(ctx context.Context)
	HasSynced() bool
	List() []*v1alpha1.VolumeTransfer
}

// transferState is what the Migration controller knows about VolumeTransfers.
type transferState struct {
	client client.VolumeTransfers
	cache  transferCache
	// watching is true once the cache runs, and inheritedNone once it is known that no earlier process left a transfer.
	watching, inheritedNone bool
	// unfinished is true if the last pass has to be repeated even without a Migration.
	unfinished bool
	refusals   map[string]transferRefusal // by the name of the transfer
}

// transferRefusal records why a transfer was not created.
type transferRefusal struct {
	why string
	at  time.Time
}

func newTransferState(c client.VolumeTransfers, changed func()) *transferState {
	ofMigrations := func(o *metav1.ListOptions) { o.LabelSelector = v1alpha1.LabelMigration }
	return &transferState{
		client: c, refusals: map[string]transferRefusal{},
		cache: informer.New(informer.Options[*v1alpha1.VolumeTransfer]{
			Name:      "volume transfers of migrations",
			ListWatch: informer.IfServed(informer.IfAllowed(informer.ListWatch(c, c, ofMigrations))),
			Changed:   func(_, _ *v1alpha1.VolumeTransfer) { changed() },
		}),
	}
}

// needsTransferWatch reports whether the cache of transfers has to start: a Migration has spec.volumes, or one that was
// deleted while no controller ran has left a transfer to abort.
func (m *migrationController) needsTransferWatch(ctx context.Context, all []*v1alpha1.Migration) bool {
	s := m.transfers
	if s.watching || !m.cfg.Transfers {
		return false
	}
	if slices.ContainsFunc(all, func(mg *v1alpha1.Migration) bool { return mg.Spec.Volumes != nil }) {
		return true
	}
	if s.inheritedNone {
		return false
	}

	list, err := s.client.List(ctx, metav1.ListOptions{LabelSelector: v1alpha1.LabelMigration, Limit: 1})
	s.inheritedNone = isUnavailable(err) || (err == nil && len(list.Items) == 0)
	return err == nil && !s.inheritedNone
}

// isUnavailable reports whether a list failed because the resource is not served or not granted.
func isUnavailable(err error) bool { return apierrors.IsNotFound(err) || apierrors.IsForbidden(err) }

// transfersKnown reports whether the cache of transfers can be used.
func (m *migrationController) transfersKnown() bool {
	return !m.cfg.Transfers || m.transfers.cache.HasSynced()
}

// byMigration groups transfers by the UID of their Migration, in a stable order.
func byMigration(transfers []*v1alpha1.VolumeTransfer) map[types.UID][]*v1alpha1.VolumeTransfer {
	out := map[types.UID][]*v1alpha1.VolumeTransfer{}
	slices.SortFunc(transfers, func(a, b *v1alpha1.VolumeTransfer) int { return cmp.Compare(a.Name, b.Name) })
	for _, t := range transfers {
		if uid := types.UID(t.Labels[v1alpha1.LabelMigration]); uid != "" {
			out[uid] = append(out[uid], t)
		}
	}
	return out
}

// transfersOf returns the transfers of a Migration, in a stable order.
func transfersOf(mg *v1alpha1.Migration, all map[types.UID][]*v1alpha1.VolumeTransfer) (owned []*v1alpha1.VolumeTransfer) {
	for _, transfers := range all {
		if transfers[0].Spec.Namespace != mg.Namespace {
			continue
		}
		for _, t := range transfers {
			if migration.Owns(mg, t) {
				owned = append(owned, t)
			}
		}
	}

	slices.SortFunc(owned, func(a, b *v1alpha1.VolumeTransfer) int { return cmp.Compare(a.Name, b.Name) })
	return owned
}

// abortOrphans aborts the uncommitted transfers of Migrations that were deleted.
func (m *migrationController) abortOrphans(ctx context.Context, pass migrationPass) {
	s := m.transfers
	s.unfinished = m.cfg.Transfers && !s.inheritedNone && !s.cache.HasSynced()
	for uid, transfers := range pass.transfers {
		if slices.ContainsFunc(pass.all, func(mg *v1alpha1.Migration) bool { return mg.UID == uid && mg.DeletionTimestamp == nil }) {
			continue
		}

		for _, t := range transfers {
			// A restored transfer has the UID of its Migration from before the backup.
			if migration.CanAbort(t) && !metav1.HasAnnotation(t.ObjectMeta, v1alpha1.AnnotationFinalStatus) {
				spec := t.Spec
				spec.Abort = true
				s.unfinished = true
				m.updateTransfer(ctx, migration.TransferUpdate{Transfer: t, Spec: spec})
			}
		}
	}
	maps.DeleteFunc(s.refusals, func(_ string, r transferRefusal) bool { return m.cfg.Clock.Since(r.at) > 2*checkRetryDelay })
}

// syncTransfers creates and updates the transfers of a Migration whose status is stored.
func (m *migrationController) syncTransfers(ctx context.Context, mg *v1alpha1.Migration, view migration.View) {
	now := m.cfg.Clock.Now()
	create, update := migration.Transfers(mg, view, now)
	for _, u := range update {
		m.updateTransfer(ctx, u)
	}

	for _, t := range create {
		if r, refused := m.transfers.refusals[t.Name]; refused && now.Sub(r.at) < checkRetryDelay {
			continue
		}
		delete(m.transfers.refusals, t.Name)
		if why := m.createTransfer(ctx, mg, t); why != "" {
			m.transfers.refusals[t.Name] = transferRefusal{why: why, at: now}
		}
	}
}

// createTransfer creates a transfer if live reads confirm what the caches have shown. Otherwise it returns why not.
func (m *migrationController) createTransfer(ctx context.Context, mg *v1alpha1.Migration, t *v1alpha1.VolumeTransfer) string {
	var names []string
	for _, p := range t.Spec.PVCs {
		names = append(names, p.Name)
	}

	storage, err := m.readVolumes(ctx, mg.Namespace, names)
	if err == nil {
		err = m.readRoutes(ctx, storage)
	}
	switch {
	case err != nil:
		return err.Error()
	case storage.Disabled:
		return migration.DisabledMessage
	case slices.ContainsFunc(storage.Transfers, func(o v1alpha1.VolumeTransfer) bool { return o.Name == t.Name }):
		return "" // the cache is stale
	}

	t, why := migration.PrepareTransfer(mg, t, storage)
	if why != "" {
		return why
	}

	_, err = m.transfers.client.Create(ctx, t, metav1.CreateOptions{FieldManager: v1alpha1.FieldManager})
	if err != nil && !apierrors.IsAlreadyExists(err) {
		return fmt.Sprintf("create VolumeTransfer %s: %v", t.Name, err)
	}
	return ""
}

// updateTransfer patches the spec of a transfer. The next pass retries.
func (m *migrationController) updateTransfer(ctx context.Context, u migration.TransferUpdate) {
	patch, err := transferPatch(u)
	if err == nil {
		_, err = m.transfers.client.Patch(ctx, u.Transfer.Name, types.MergePatchType, patch,
			metav1.PatchOptions{FieldManager: v1alpha1.FieldManager})
	}
	if err != nil && !eviction.IsObsolete(err) && ctx.Err() == nil {
		m.cfg.Log.Warn("cannot update VolumeTransfer", zap.String("name", u.Transfer.Name), zap.Error(err))
	}
}

// transferPatch has no resourceVersion, because an abort must not lose against the frequent reports of progress. It
// therefore sets abort and release only if they change.
func transferPatch(u migration.TransferUpdate) ([]byte, error) {
	s := &u.Spec
	spec := map[string]any{"paused": s.Paused, "maxDowntime": s.MaxDowntime, "bandwidthLimit": s.BandwidthLimit}
	if !apiequality.Semantic.DeepEqual(s.TransferOptions, u.Transfer.Spec.TransferOptions) {
		maps.Copy(spec, map[string]any{"readLimit": s.ReadLimit, "finalCopy": nil, "offlineCopy": s.OfflineCopy,
			"runAsWorkloadUser": s.RunAsWorkloadUser, "skipChecks": s.SkipChecks})
		if s.FinalCopy != "" {
			spec["finalCopy"] = s.FinalCopy
		}
	}

	if s.Abort != u.Transfer.Spec.Abort {
		spec["abort"] = s.Abort
	}
	if s.Release != u.Transfer.Spec.Release {
		spec["release"] = s.Release
	}

	metadata := map[string]any{"uid": u.Transfer.UID}
	if u.AdoptedBy != "" {
		metadata["labels"] = map[string]any{v1alpha1.LabelMigration: u.AdoptedBy}
	}
	return json.Marshal(map[string]any{"metadata": metadata, "spec": spec})
}
