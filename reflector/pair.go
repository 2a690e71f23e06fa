package reflector

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/internal/rules/removal"
	"github.com/spillway-dev/spillway/internal/rules/residency"
	"github.com/spillway-dev/spillway/internal/runtime/eviction"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/internal/core"
	"github.com/spillway-dev/spillway/reflector/internal/inventory"
	"github.com/spillway-dev/spillway/reflector/internal/pods"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// Pair reconciles the pods on the virtual nodes of one peer, and the objects that they use, with their twins. The nodes
// share one Pair because they share the tenant namespaces. It is safe for concurrent use.
type Pair struct {
	home      *Home
	core      *core.Pair
	pods      *pods.Controller
	inventory *inventory.Controller
}

func newPair(h *Home, cfg PairConfig) *Pair {
	p := &Pair{home: h, core: core.NewPair(h.core, cfg)}
	p.pods = pods.New(pods.Config{Pair: p.core, Objects: h.objects, Volumes: h.volumes})
	p.inventory = inventory.New(p.core)
	p.core.Hooks = core.PairHooks{
		TrimPod: p.pods.TrimPod,
		OnPodChange: func(before, after *corev1.Pod) {
			h.events.OnPodChange(p.core, before, after)
			p.pods.OnPodChange(before, after)
		},
		OnTwinChange: p.pods.OnTwinChange,
		OnWatchStart: h.events.OnWatchStart,
		HasVolumes:   h.volumes.HasVolumes,
	}
	return p
}

// Run watches the local pods, and the tenant namespaces that Set names, until ctx is canceled. It returns when all its
// goroutines have stopped, and must be called only once.
func (p *Pair) Run(ctx context.Context) {
	var wg sync.WaitGroup
	wg.Go(func() { p.inventory.Run(ctx) })
	p.core.Run(ctx)
	wg.Wait()
}

// Set updates the state of the peer and enqueues what depends on the changes. Call it before Run with all nodes that
// exist, or the copies that their pods use are deleted. It must not be called concurrently.
func (p *Pair) Set(state State) {
	before := p.core.State()
	if p.core.Set(state) {
		p.home.objects.OnTenantNamespacesChange(p.core)
	}
	p.pods.OnOffersChange(before.Offers, state.Offers)
}

// reconcile passes a key to its controller, once the caches that all decisions depend on have synced.
func (p *Pair) reconcile(ctx context.Context, k core.Key) (time.Duration, error) {
	if !p.home.core.HasSynced() || !p.core.Pods.HasSynced() {
		return time.Second / 10, nil
	}

	ctx, cancel := context.WithTimeout(ctx, core.ReconcileTimeout)
	defer cancel()

	p.core.Changes.BeginReconcile(k)
	if k.Kind == core.KindPod {
		return p.pods.Reconcile(ctx, k)
	}

	switch ns := p.core.Namespace(k.Namespace); {
	case p.core.IsLoadingPods(k.Namespace):
		return core.ReloadInterval, nil
	case ns == nil || !ns.HasSynced() || p.core.IsLost():
		return 0, nil // all keys of the namespace are requeued when that changes
	case k.Kind == core.KindToken:
		if translate.CanDeliverTokens(ns.Env()) {
			ns.Watch(core.KindSecret)
		}
		return p.home.objects.ReconcileToken(ctx, ns, k)
	default:
		return p.home.core.Copiers[k.Kind].Reconcile(ctx, ns, k)
	}
}

// Err returns an error while the watches of the peer are suspended because it has exceeded its memory budget.
func (p *Pair) Err() error { return p.core.Err() }

// Inventory returns the last count of the objects in the peer, or nil before the first. The pointer changes only when
// the content does. The caller must not modify it.
func (p *Pair) Inventory() *residency.Inventory { return p.inventory.Inventory() }

// Pods lists the pods on all virtual nodes of the peer, except idle ones. The caller must not modify them. The second
// result is false until the cache has synced, and for a moment after Set has added a node.
func (p *Pair) Pods() ([]*corev1.Pod, bool) {
	synced := p.core.Pods.HasSynced()
	return slices.DeleteFunc(p.core.Pods.List(), core.IsIdle), synced
}

// HasPods reports whether Pods would list a pod.
func (p *Pair) HasPods() bool {
	return len(p.core.Pods.NamespacesWith(func(pod *corev1.Pod) bool { return !core.IsIdle(pod) })) > 0
}

// PodsOn is Pods for one virtual node. The second result is also false if the node is not one of the pair's.
func (p *Pair) PodsOn(node string) ([]*corev1.Pod, bool) {
	list, synced := p.core.Pods.ListOn(node)
	return slices.DeleteFunc(list, core.IsIdle), synced
}

// Pod returns a pod on any of the virtual nodes, idle or not. The caller must not modify it.
func (p *Pair) Pod(namespace, name string) (*corev1.Pod, bool) {
	return p.core.Pods.Get(namespace, name)
}

// RemoteNamespace returns the tenant namespace of a local namespace, or false if it has none.
func (p *Pair) RemoteNamespace(local string) (remote string, ok bool) {
	if ns := p.core.Namespace(local); ns != nil {
		return ns.Remote, true
	}
	return "", false
}

// Absent reports whether a pod has no twin. A pod of the same name at the peer then belongs to an earlier pod or is
// foreign. It returns false until the twins have synced.
func (p *Pair) Absent(pod *corev1.Pod) bool {
	ns := p.core.Namespace(pod.Namespace)
	if ns == nil || !ns.Twins.HasSynced() {
		return core.IsIdle(pod) // an idle pod never has a twin
	}
	twin, ok := ns.Twins.Get(ns.Remote, pod.Name)
	return !ok || core.OriginUID(twin) != pod.UID
}

// Twins returns the number of twins in the tenant namespaces that have synced.
func (p *Pair) Twins() int {
	n := 0
	for _, ns := range p.core.SyncedNamespaces() {
		n += ns.Twins.Len()
	}
	return n
}

// Drain deletes the pods that are left on the virtual nodes, regardless of their PodDisruptionBudgets. With force, it
// removes the pod objects at once, which is for an unreachable peer. It returns how many pods are left; call it again
// until none is. Without force, movers stay while the peer has volumes, so that those can still be copied home.
func (p *Pair) Drain(ctx context.Context, force bool) (left int, err error) {
	var errs []error
	pods, synced := p.Pods()
	if !synced {
		return 0, fmt.Errorf("drain node %s: the pod cache has not synced yet", p.core.Config.Node)
	}

	volumes, _ := p.home.Volumes(p.core.Config.Peer)
	for _, pod := range pods {
		if !force && (pod.DeletionTimestamp != nil || (len(volumes) > 0 && pod.Labels[v1alpha1.LabelVolumeTransfer] != "")) {
			continue
		}

		step := removal.Step{Pod: pod, Method: removal.Delete}
		if force {
			step.Method = removal.ForceDelete
		}

		err := eviction.Remove(ctx, p.core.Home.Config.Client, step)
		if err != nil && !eviction.IsObsolete(err) {
			errs = append(errs, fmt.Errorf("delete pod %s/%s: %w", pod.Namespace, pod.Name, err))
		}
	}

	if !force && len(pods) == 0 && p.core.IsListing() && !p.core.IsLost() {
		return 0, fmt.Errorf("drain node %s: the tenant namespaces have not been listed yet", p.core.Config.Node)
	}
	return len(pods), errors.Join(errs...)
}

// Idle reports whether a pod on a virtual node runs nowhere: it is a DaemonSet pod, or a guard pod that keeps other pods
// off the node. Nothing should wait for such a pod, because its controller recreates it as long as the node exists.
func Idle(pod *corev1.Pod) bool { return core.IsIdle(pod) }

// DeletePeerMetrics deletes all metric series of a peer that was removed.
func DeletePeerMetrics(peer string) { core.DeleteMetrics(peer) }
