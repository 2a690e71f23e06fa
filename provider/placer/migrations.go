package placer

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/internal/runtime/loop"
	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/peering/v1alpha1/client"
	"github.com/spillway-dev/spillway/provider/placement"
	"github.com/spillway-dev/spillway/provider/placement/migration"
)

const (
	// migrationSyncInterval is how often Migrations are reconciled while any exist.
	migrationSyncInterval = 500 * time.Millisecond
	// migrationExpectationsTimeout is how long a workload is skipped while the cache does not show the writes to its
	// pods.
	migrationExpectationsTimeout = 10 * time.Second
	// checkRetryDelay is the delay after the input for a Migration's checks could not be read.
	checkRetryDelay = 5 * time.Second
)

// migrationCaches is the part of Caches that the Migration controller uses.
type migrationCaches interface {
	Synced() bool
	Pods() []*corev1.Pod
	Nodes() []*corev1.Node
	Find(namespace string, kind v1alpha1.WorkloadKind, name string) (placement.Workload, bool)
	Mounts(namespace string, name v1alpha1.WorkloadName) migration.Mounts
}

// migrationController moves workloads as Migrations specify. Its only in-memory state is pending writes and gate
// results, so a restart merely restarts the soak.
type migrationController struct {
	cfg       Config
	caches    migrationCaches
	mover     Mover
	client    func(namespace string) client.Migrations
	policies  func(namespace string) client.Policies
	peerings  client.Peerings
	transfers *transferState
	clientErr error // set if a client could not be created
	cache     *informer.Cache[*v1alpha1.Migration]
	gates     *gateRunner
	wakeCh    chan struct{}

	loadNetwork  networkLoader
	reachability *reachabilityMonitor

	written       map[types.UID]writtenStatus
	expectations  map[types.UID]pendingWrite
	checkFailedAt map[types.UID]time.Time // when the input for the checks could not be read
	held          map[types.UID]heldMoves // by Migration, from the last pass
	obstacleFor   func(types.UID) string  // explains why a pod cannot be moved

	mu     sync.Mutex
	moving map[string]bool // guarded by mu; workloads being moved; nil before the first pass
}

// writtenStatus is the result of a status write that the cache may not show yet.
type writtenStatus struct {
	supersedes []string // the resourceVersions that the write supersedes
	migration  *v1alpha1.Migration
}

func newMigrationController(cfg Config, caches migrationCaches, mover Mover) *migrationController {
	m := &migrationController{
		cfg: cfg, caches: caches, mover: mover, gates: newGateRunner(cfg), wakeCh: make(chan struct{}, 1),
		written: map[types.UID]writtenStatus{}, expectations: map[types.UID]pendingWrite{}, checkFailedAt: map[types.UID]time.Time{},
		held: map[types.UID]heldMoves{}, obstacleFor: func(types.UID) string { return "" }, loadNetwork: newNetworkLoader(cfg),
	}

	migrations, errMigrations := client.NewMigrations(cfg.REST)
	peerings, errPeerings := client.New(cfg.REST)
	transfers, errTransfers := client.NewVolumeTransfers(cfg.REST)
	policies, errPolicies := client.NewPolicies(cfg.REST)

	m.clientErr = cmp.Or(errMigrations, errPeerings, errTransfers, errPolicies)
	if m.clientErr != nil {
		return m
	}

	m.client = migrations
	m.policies = policies
	m.peerings = peerings
	m.transfers = newTransferState(transfers, m.wake)
	all := m.client("")
	m.cache = informer.New(informer.Options[*v1alpha1.Migration]{
		Name: "migrations", ListWatch: informer.ListWatch(all, all, nil), Changed: func(_, _ *v1alpha1.Migration) { m.wake() },
	})
	return m
}

// wake triggers a pass. It never blocks.
func (m *migrationController) wake() { loop.Trigger(m.wakeCh) }

// run reconciles Migrations until ctx is done, and waits for its goroutines.
func (m *migrationController) run(ctx context.Context) {
	if m.clientErr != nil {
		m.cfg.Log.Error("cannot watch Migrations", zap.Error(m.clientErr))
		return
	}

	var wg sync.WaitGroup
	wg.Go(func() { m.cache.Run(ctx) })
	defer wg.Wait()
	defer m.gates.shutdown()
	defer scraped.Add(m.collectMetrics)()

	for first := true; ; {
		var tick <-chan time.Time
		if first || m.cache.Len() > 0 || m.transfers.unfinished {
			tick = m.cfg.Clock.After(migrationSyncInterval)
		}

		select {
		case <-ctx.Done():
			return
		case <-m.wakeCh:
		case <-tick:
		}

		if m.cache.HasSynced() && m.caches.Synced() && m.cfg.Policies.Synced() {
			start := m.cfg.Clock.Now()
			all := m.cache.List()
			if m.needsTransferWatch(ctx, all) {
				m.transfers.watching = true
				wg.Go(func() { m.transfers.cache.Run(ctx) })
			}
			m.reconcileAll(ctx, all)
			observePass("migration", m.cfg.Clock.Since(start))
			first = false
		}
	}
}

// isMoving reports whether a Migration is moving a workload, and thus handles its released pods. It is safe to call
// concurrently with run.
func (m *migrationController) isMoving(w placement.Workload) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.moving == nil {
		return m.clientErr == nil // not known yet
	}
	return m.moving[workloadKey(w.Namespace, v1alpha1.WorkloadName{Kind: v1alpha1.WorkloadKind(w.Kind), Name: w.Name})]
}

// reconcileAll reconciles every Migration once.
func (m *migrationController) reconcileAll(ctx context.Context, all []*v1alpha1.Migration) {
	all = m.latest(all)
	pass := migrationPass{all: all, owners: migrationOwners(all), gated: map[string][]*corev1.Pod{}, moving: map[string]bool{},
		pvcs: m.pvcsByNamespace(all), capacity: sync.OnceValue(m.freeCapacity)}
	transfersKnown := m.transfersKnown() // before the list, which is incomplete until then
	pass.transfers = byMigration(m.transfers.cache.List())
	if len(all) > 0 {
		for _, pod := range m.caches.Pods() {
			if placement.Gated(pod) {
				pass.gated[pod.Namespace] = append(pass.gated[pod.Namespace], pod)
			}
		}
	}

	for _, mg := range all {
		if mg.DeletionTimestamp != nil {
			m.gates.stop(mg.UID)
			continue
		}
		if mg.Spec.Volumes == nil || transfersKnown {
			m.reconcile(ctx, mg, pass)
		}
	}

	m.abortOrphans(ctx, pass)
	m.prune(all)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.moving = pass.moving
}

// migrationPass is the state that all Migrations share during one pass.
type migrationPass struct {
	all    []*v1alpha1.Migration
	owners map[string]*v1alpha1.Migration // by namespace and workload
	gated  map[string][]*corev1.Pod       // by namespace
	moving map[string]bool                // by namespace and workload; filled during the pass

	pvcs      map[string][]*corev1.PersistentVolumeClaim // by namespace; only for Migrations with spec.volumes
	transfers map[types.UID][]*v1alpha1.VolumeTransfer   // by Migration

	capacity func() *placement.Capacity // computed on first use
}

// markMoving records the workloads that a Migration moves. While it waits for a data residency rule, Sweep evicts the
// pods that it has released.
func (s migrationPass) markMoving(mg *v1alpha1.Migration, workloads []placement.Workload) {
	if migration.WaitsForRule(mg) {
		return
	}
	switch mg.Status.Phase {
	case v1alpha1.MigrationMoving, v1alpha1.MigrationGating, v1alpha1.MigrationRollingBack:
		for _, w := range workloads {
			s.moving[workloadKey(w.Namespace, v1alpha1.WorkloadName{Kind: v1alpha1.WorkloadKind(w.Kind), Name: w.Name})] = true
		}
	}
}

// latest returns the Migrations, oldest first, with stale cache entries replaced by the result of the last write.
func (m *migrationController) latest(cached []*v1alpha1.Migration) []*v1alpha1.Migration {
	out := make([]*v1alpha1.Migration, 0, len(cached))
	for _, mg := range cached {
		if w, ok := m.written[mg.UID]; ok && slices.Contains(w.supersedes, mg.ResourceVersion) {
			mg = w.migration
		}
		out = append(out, mg)
	}

	slices.SortFunc(out, func(a, b *v1alpha1.Migration) int {
		return cmp.Or(a.CreationTimestamp.Compare(b.CreationTimestamp.Time), cmp.Compare(b.Name, a.Name),
			cmp.Compare(a.Namespace, b.Namespace))
	})
	return out
}

// migrationOwners returns the Migration that controls each workload: the newest that has started, or the first by name
// among those created in the same second. Admission uses the same rule.
func migrationOwners(all []*v1alpha1.Migration) map[string]*v1alpha1.Migration {
	owners := map[string]*v1alpha1.Migration{}
	for _, mg := range all { // the last one wins
		if mg.DeletionTimestamp != nil || mg.Status.Phase == v1alpha1.MigrationRefused {
			continue
		}
		for _, w := range mg.Status.Workloads {
			owners[workloadKey(mg.Namespace, w.WorkloadName)] = mg
		}
	}
	return owners
}

func workloadKey(namespace string, w v1alpha1.WorkloadName) string {
	return fmt.Sprintf("%s/%s/%s", namespace, w.Kind, w.Name)
}

// reconcile advances one Migration.
func (m *migrationController) reconcile(ctx context.Context, mg *v1alpha1.Migration, pass migrationPass) {
	effective := pauseIfUnreadable(mg)
	view, workloads := m.view(ctx, effective, pass)
	defer func() { pass.markMoving(mg, workloads) }()

	status, placements := m.advance(ctx, effective, &view)
	m.reachability.updateCondition(&status.Conditions, mg)
	propagated := true
	if !apiequality.Semantic.DeepEqual(status, mg.Status) {
		updated, err := m.patchStatus(ctx, mg, status)
		if err != nil {
			if !apierrors.IsConflict(err) && !apierrors.IsNotFound(err) && ctx.Err() == nil {
				m.cfg.Log.Warn("cannot update Migration status", zap.String("namespace", mg.Namespace),
					zap.String("name", mg.Name), zap.Error(err))
			}
			return
		}

		m.recordEvents(mg, updated, view)
		if !policy.SameMigrationPlacement(mg, updated) {
			// admission must see the new status first
			placements = nil
			propagated = false
		}
		mg = updated
	}

	m.recordFinalStatus(ctx, mg, pass)
	m.gates.sync(ctx, mg)
	m.assign(ctx, mg, workloads)
	if propagated {
		for _, move := range migration.StrandedWithVolumes(mg, slices.DeleteFunc(slices.Clone(workloads), m.isStale), view.PodVolumes) {
			m.move(ctx, move)
		}
	}

	m.syncTransfers(ctx, mg, view)
	m.held[mg.UID] = m.applyPlacements(ctx, placements, pass)
}

// pauseIfUnreadable returns a paused copy of a Migration that has an unreadable field, and otherwise the Migration
// itself. New pods are still split by the current share.
func pauseIfUnreadable(mg *v1alpha1.Migration) *v1alpha1.Migration {
	if v1alpha1.Unreadable(mg, "") == "" {
		return mg
	}
	mg = mg.DeepCopy()
	mg.Spec.Paused = true
	return mg
}

// view collects the input of migration.Advance. It also returns the workloads that the Migration controls.
func (m *migrationController) view(ctx context.Context, mg *v1alpha1.Migration, pass migrationPass) (migration.View, []placement.Workload) {
	set := m.cfg.Policies.Set(mg.Namespace)
	v := migration.View{Unpeered: m.unpeered(mg), Residency: migrationRules{set, mg.Namespace}, PodVolumes: set.Volumes}
	idle := mg.Status.Phase == v1alpha1.MigrationRolledBack || (mg.Status.Phase == v1alpha1.MigrationCompleted && !mg.Spec.Rollback)
	if mg.Spec.Volumes != nil { // its PVCs can follow, and those that stay behind are reported even after the end
		v.Residency = set
		v.Volumes = m.volumeView(mg, pass)
		idle = false
	}

	for _, w := range mg.Status.Workloads {
		if owner := pass.owners[workloadKey(mg.Namespace, w.WorkloadName)]; owner != nil && owner.UID != mg.UID {
			v.TakenOver = fmt.Sprintf("Migration %s is newer and moves %s %s: delete one of them", owner.Name, w.Kind, w.Name)
			continue
		}
		if idle && len(pass.gated[mg.Namespace])+len(v.Unpeered) == 0 {
			continue
		}
		if found, ok := m.workload(mg.Namespace, w.WorkloadName, pass); ok {
			v.Workloads = append(v.Workloads, found)
		}
	}

	if mg.Status.StartTime == nil && mg.Status.CompletionTime == nil && !mg.Spec.Paused && !mg.Spec.Rollback {
		v.Verdict = m.check(ctx, mg)
	}

	v.Gate, v.Restarted = m.gates.view(mg)
	v.Budget = m.held[mg.UID].refused
	v.Stays = cmp.Or(m.firstObstacle(v.Workloads), m.held[mg.UID].noCapacity)
	return v, v.Workloads
}

// firstObstacle explains why a pod of the workloads cannot be moved, or returns "".
func (m *migrationController) firstObstacle(workloads []placement.Workload) string {
	for _, w := range workloads {
		for _, member := range w.Members {
			if why := m.obstacleFor(member.UID); why != "" {
				return why
			}
		}
	}
	return ""
}

// workload returns a workload with its pods. For a CronJob, those are the gated pods of its Jobs.
func (m *migrationController) workload(namespace string, name v1alpha1.WorkloadName, pass migrationPass) (placement.Workload, bool) {
	if name.Kind != v1alpha1.WorkloadCronJob {
		return m.caches.Find(namespace, name.Kind, name.Name)
	}
	w := placement.Workload{Namespace: namespace, Kind: string(name.Kind), Name: name.Name}
	for _, pod := range pass.gated[namespace] {
		if migration.BelongsToCronJob(pod, name.Name) {
			w.Members = append(w.Members, placement.Member{Pod: pod})
		}
	}
	return w, true
}

// unpeered returns the Migration's peers that this cluster no longer borrows from. While that is unknown, it returns
// the value in the status.
func (m *migrationController) unpeered(mg *v1alpha1.Migration) []string {
	if m.cfg.Borrows == nil {
		return nil
	}

	places := map[string]bool{mg.Spec.To.Peer: true}
	for _, w := range mg.Status.Workloads {
		places[w.From] = true
	}

	delete(places, placement.Home)
	var out []string
	for _, peer := range slices.Sorted(maps.Keys(places)) {
		borrows, known := m.cfg.Borrows(peer)
		if !known {
			return mg.Status.Unpeered
		}
		if !borrows {
			out = append(out, peer)
		}
	}

	return out
}

// isStale reports whether the cache has yet to show a write to a pod of the workload.
func (m *migrationController) isStale(w placement.Workload) bool {
	return slices.ContainsFunc(w.Members, func(member placement.Member) bool {
		t, ok := m.expectations[member.UID]
		return ok && t.resourceVersion == member.ResourceVersion && m.cfg.Clock.Since(t.at) < migrationExpectationsTimeout
	})
}

// prune drops the state of deleted Migrations, and expired expectations.
func (m *migrationController) prune(all []*v1alpha1.Migration) {
	live := map[types.UID]bool{}
	for _, mg := range all {
		live[mg.UID] = true
	}
	maps.DeleteFunc(m.written, func(uid types.UID, _ writtenStatus) bool { return !live[uid] })
	maps.DeleteFunc(m.checkFailedAt, func(uid types.UID, _ time.Time) bool { return !live[uid] })
	maps.DeleteFunc(m.held, func(uid types.UID, _ heldMoves) bool { return !live[uid] })
	maps.DeleteFunc(m.expectations,
		func(_ types.UID, t pendingWrite) bool { return m.cfg.Clock.Since(t.at) >= migrationExpectationsTimeout })
	m.gates.prune(live)
}
