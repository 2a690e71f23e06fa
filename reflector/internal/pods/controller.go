package pods

import (
	"cmp"
	"context"
	"maps"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/reflector/internal/core"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// statusDebounce is how long an intermediate status of a twin is delayed, so that the next one can be merged into the
// same write. Ready and terminal statuses are written at once.
const statusDebounce = 75 * time.Millisecond

// Objects answers questions about the ConfigMaps and Secrets that pods reference.
type Objects interface {
	// HasKey implements translate.Env.HasKey for the pods of a local namespace.
	HasKey(namespace string) func(secret bool, name, key string) bool
}

// Volumes answers questions about the PVCs that pods mount.
type Volumes interface {
	// TwinPVCName returns the name that a local PVC has in a tenant namespace.
	TwinPVCName(ns *core.RemoteNamespace, name string) string
	// MissingEphemeralPVC names a PVC of the pod's ephemeral volumes that is not bound at home yet, or returns "".
	MissingEphemeralPVC(pod *corev1.Pod) string
	// EphemeralClasses implements translate.Env.EphemeralClass for the pods of a local namespace.
	EphemeralClasses(namespace string) func(pvc string) (class string, known bool)
	// ConfirmMounts returns an error unless a live read shows that the pod's PVCs lead to the data that twin mounts.
	// If markUsed is not nil, it must succeed before the twin is created.
	ConfirmMounts(ctx context.Context, p *core.Pair, local, twin *corev1.Pod) (markUsed func(context.Context) error, err error)
}

// Config has the dependencies of a Controller. All are required.
type Config struct {
	Pair    *core.Pair
	Objects Objects
	Volumes Volumes
}

// Controller reconciles the pods on a peer's virtual nodes with their twins. It is safe for concurrent use.
type Controller struct {
	home    *core.Home
	pair    *core.Pair
	objects Objects
	volumes Volumes
	started time.Time

	history   *writeHistory
	traces    *startupTraces
	leaving   podTimers   // since when the templates of pods that are taken back are kept off their nodes
	rejected  templateSet // templates that the peer rejects
	takenBack templateSet // templates of pods that were taken back
	intact    templateSet // templates of which the peer drops no field
	quota     quotaWaiters

	mu           sync.RWMutex
	deletedTwins map[types.UID]twinDeletion // guarded by mu; by local pod UID
}

// twinDeletion records why a twin was deleted.
type twinDeletion struct {
	message string
	cause   *corev1.PodCondition // nil unless the twin was terminated on a node
}

// New returns the Controller of a pair.
func New(cfg Config) *Controller {
	return &Controller{
		home: cfg.Pair.Home, pair: cfg.Pair, objects: cfg.Objects, volumes: cfg.Volumes, started: time.Now(),
		history: newWriteHistory(), traces: newStartupTraces(cfg.Pair), deletedTwins: map[types.UID]twinDeletion{},
	}
}

// OnPodChange is called for each change of a local pod. Either pod may be nil.
func (c *Controller) OnPodChange(before, after *corev1.Pod) {
	pod := cmp.Or(after, before)
	c.forgetResult(before, after)
	if before != nil && (after == nil || before.UID != after.UID) {
		c.forget(before)
		c.pair.EnqueueReferences(before)
	}
	if after == nil {
		c.home.Budget.Release(core.LocalPodKey(before))
	}

	if before == nil {
		c.pair.EnqueueReferences(after)
		c.traces.begin(after)
	} else if after != nil && (core.IsStub(before) || !maps.Equal(before.Labels, after.Labels) ||
		len(before.Spec.EphemeralContainers) != len(after.Spec.EphemeralContainers)) {
		c.pair.EnqueueReferences(after) // a different policy may select the pod now
	}

	k := c.pair.PodKey(pod.Namespace, pod.Name)
	c.pair.Changes.RecordChange(k, core.SideHome)
	c.home.Queue.Add(k)
	if after == nil || (core.IsReportedRunning(before) && !core.IsReportedRunning(after)) {
		c.pair.NotifyWantedChanged()
	}
}

// OnTwinChange is called for each change of a twin. Either pod may be nil.
func (c *Controller) OnTwinChange(ns *core.RemoteNamespace, before, after *corev1.Pod) {
	c.observeResult(ns.Local, cmp.Or(after, before))
	if before != nil && (after == nil || before.UID != after.UID) {
		c.recordTwinDeleted(ns.Local, before)
	}

	ns.TrackRunning(before, after)
	queue := c.home.Queue
	k := c.pair.PodKey(ns.Local, cmp.Or(after, before).Name)
	c.pair.Changes.RecordChange(k, core.SidePeer)
	if after != nil {
		c.traces.onTwinChange(after)
	}
	if after != nil && !isSettled(after) {
		queue.AddAfter(k, statusDebounce)
		return
	}

	queue.Add(k)
	if after == nil {
		c.pair.NotifyWantedChanged()
	}
	if before != nil && !podstatus.IsTerminal(before) && (after == nil || podstatus.IsTerminal(after)) {
		c.onQuotaReleased() // a terminal twin is kept for its logs, but no longer counts against the quota
	}
}

// recordTwinDeleted remembers that the watch has reported the deletion of a twin, and the provider's reason, for as
// long as the local pod exists.
func (c *Controller) recordTwinDeleted(namespace string, twin *corev1.Pod) {
	uid := core.OriginUID(twin)
	if local, ok := c.pair.Pods.Get(namespace, twin.Name); !ok || local.UID != uid {
		return
	}

	deletion := twinDeletion{message: "it no longer exists at the provider"}
	if isTerminating(twin) {
		cause := translate.DeletionCause(twin, namespace)
		deletion.message = cause.Message
		if twin.Spec.NodeName != "" {
			deletion.cause = &cause
		}
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	c.deletedTwins[uid] = deletion
}

// twinDeletion returns why the twin of a local pod was deleted, or the zero value if no deletion was observed.
func (c *Controller) twinDeletion(uid types.UID) twinDeletion {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.deletedTwins[uid]
}

// forget drops all state of a deleted local pod.
func (c *Controller) forget(local *corev1.Pod) {
	c.traces.abort(local.UID)
	c.leaving.observe(local.UID, false, time.Time{})
	k := c.pair.PodKey(local.Namespace, local.Name)
	c.history.forget(k)
	c.pair.StatusLimiter.Forget(k)
	c.forgetTwinDeleted(local.UID)
}

func (c *Controller) forgetTwinDeleted(uid types.UID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.deletedTwins, uid)
}
