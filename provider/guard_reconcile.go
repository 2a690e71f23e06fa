package provider

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/util/retry"

	"github.com/spillway-dev/spillway/internal/runtime/loop"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector"
)

// guardRetryInterval is the delay after a failed reconcile.
const guardRetryInterval = 10 * time.Second

var errNotSynced = errors.New("namespaces and offload policies have not synced yet")

// guardReconciler reconciles the guard pods of one virtual node.
type guardReconciler struct {
	manager    *guardManager
	peer, node string
	poolSuffix string // what the node's name adds to that of the peer's own node: "" or ".POOL"
	owner      *nodeController
	wake       chan struct{} // capacity 1; triggers a reconcile

	revision     atomic.Int32 // how often the namespace guard was renewed, including by earlier processes
	needsRenewal atomic.Bool  // the namespace guard must be recreated
	podCount     atomic.Int32 // the number of guards, which count against the node's allocatable pods

	lastLabels map[string]string // the result of nodeLabels in the last reconcile
	deleted    []*corev1.Pod     // cached guards that were deleted
}

// enqueue triggers a reconcile. It does not block.
func (g *guardReconciler) enqueue() {
	if g != nil {
		loop.Trigger(g.wake)
	}
}

// run reconciles until ctx is done.
func (g *guardReconciler) run(ctx context.Context) {
	if g == nil || !receive(ctx, g.manager.ready) || !receive(ctx, g.owner.observed().Synced()) {
		return
	}

	for ctx.Err() == nil {
		var requeue <-chan time.Time
		rejected, next := g.manager.home.RejectedTemplates(g.node)
		if !next.IsZero() {
			requeue = time.After(time.Until(next))
		}

		err := g.reconcile(ctx, rejected)
		if err != nil {
			requeue = time.After(guardRetryInterval)
		}
		if !errors.Is(err, errNotSynced) && ctx.Err() == nil {
			g.report(err)
		}

		select {
		case <-ctx.Done():
		case <-g.wake:
		case <-requeue:
		}
	}
}

// report publishes the result of a reconcile, and logs a new error.
func (g *guardReconciler) report(err error) {
	if g.owner.setGuardErr(err) && err != nil {
		g.manager.cfg.Log.Warn("cannot reconcile the guards of a virtual node", zap.String("node", g.node), zap.Error(err))
	}
}

// nodeLabels returns the labels that the desired and the existing guards need on the node. The label of an existing
// guard overrides the user's until that guard is deleted, because real nodes may have the user's value.
func (g *guardReconciler) nodeLabels(userLabels map[string]string) map[string]string {
	if g == nil {
		return nil
	}

	keys := []string{topologyKey(g.manager.karpenter.Load(), userLabels)}
	for _, pod := range g.manager.pods.Index(indexByNode, g.node) {
		for _, term := range antiAffinityTerms(pod) {
			keys = append(keys, term.TopologyKey)
		}
	}

	labels := map[string]string{}
	for _, key := range karpenterTopologyKeys() {
		if slices.Contains(keys, key) {
			labels[key] = g.topologyValue(key)
		}
	}
	return labels
}

// input reads the caches. It returns errNotSynced until the namespaces have synced.
func (g *guardReconciler) input(rejected []reflector.Template) (guardInput, error) {
	open, known := g.manager.home.Open()
	if !known {
		return guardInput{}, errNotSynced
	}
	labels := g.owner.labels()
	return guardInput{
		topologyKey: topologyKey(g.manager.karpenter.Load(), labels), hasNodeLabel: labels[v1alpha1.LabelNode] == g.node,
		open: open, excluded: g.manager.home.Excluded(g.node), rejected: rejected,
		tolerating: g.manager.boundPods.Index(indexTolerating, indexTolerating),
	}, nil
}

// createBeforeNode creates the namespace guard of a node that does not exist yet, so that the scheduler never sees the
// node without it. If the API server returns an error, the node is registered anyway, and run retries.
func (g *guardReconciler) createBeforeNode(ctx context.Context) error {
	in, err := g.input(nil)
	if err != nil || in.topologyKey == "" {
		return err
	}

	err = g.execute(ctx, guardStep{guardCreate, g.desiredPods(in)[0]})
	if statusCode(err) == 0 {
		return err
	}

	g.report(err)
	g.enqueue()
	return nil
}

// reconcile creates and deletes guards, or else makes one update. The events of its writes trigger the next reconcile.
func (g *guardReconciler) reconcile(ctx context.Context, rejected []reflector.Template) error {
	podsSynced := g.manager.boundPods.HasSynced()
	in, err := g.input(rejected)
	if err != nil {
		return err
	}
	if !g.syncNodeLabels(in.topologyKey) || (in.topologyKey != v1alpha1.LabelPeer && !podsSynced) {
		return nil // an event follows
	}
	if in.topologyKey == "" {
		err = errNoTopologyKey
	}

	have := g.manager.pods.Index(indexByNode, g.node)
	g.deleted = stillCached(g.deleted, have)
	g.revision.Store(nextRevision(g.revision.Load(), have, g.needsRenewal.Swap(false)))

	want := g.desiredPods(in)
	heldErr := heldGuardError(want, have)
	count, applyErr := g.apply(ctx, want, have)
	if g.podCount.Swap(count) != count {
		g.owner.requestUpdate()
	}
	return cmp.Or(err, applyErr, heldErr)
}

// apply executes the steps of planGuards, and returns the number of desired guards that were not denied. It completes a
// replacement before the input is read again: while namespaces keep being opened, each reconcile would otherwise only
// create a guard, and the old ones would block them all.
func (g *guardReconciler) apply(ctx context.Context, want, have []*corev1.Pod) (count int32, err error) {
	for wrote := false; ; {
		have = slices.DeleteFunc(have, func(pod *corev1.Pod) bool { return slices.Contains(g.deleted, pod) })
		step := planGuards(want, have)
		replaces := step.action == guardCreate || step.action == guardDelete
		if wrote && !replaces {
			return int32(len(want)), err
		}

		stepErr := g.execute(ctx, step)
		err = cmp.Or(err, stepErr)
		switch {
		case step.action == guardCreate && isDenied(stepErr):
			want = withoutDenied(want, have, step.pod)
		case stepErr != nil || !replaces:
			return int32(len(want)), err
		case step.action == guardCreate:
			have = append(have, step.pod)
			wrote = true
		default:
			g.deleted = append(g.deleted, step.pod)
			wrote = true
		}
	}
}

// syncNodeLabels requests an update of the Node if the guards need other labels. It returns false while the Node lacks
// the right value of the topology key: new guards would not protect it yet, so the old ones have to stay.
func (g *guardReconciler) syncNodeLabels(key string) bool {
	node, exists := g.owner.observed().Get("", g.node)
	synced := !exists || key == "" || node.Labels[key] == g.topologyValue(key)
	if labels := g.nodeLabels(g.owner.labels()); !synced || !maps.Equal(labels, g.lastLabels) {
		g.lastLabels = labels
		g.owner.requestUpdate()
	}
	return synced
}

// statusCode returns the HTTP status of an API error, and 0 for any other error.
func statusCode(err error) int32 {
	if status, ok := errors.AsType[*apierrors.StatusError](err); ok {
		return status.Status().Code
	}
	return 0
}

// isDenied reports whether admission rejected a request. Policy engines choose their own status codes.
func isDenied(err error) bool {
	code := statusCode(err)
	return code >= http.StatusBadRequest && code < http.StatusInternalServerError && code != http.StatusTooManyRequests &&
		code != http.StatusConflict
}

// withoutDenied replaces a guard that cannot be created with an existing one of the same anti-affinity, if there is
// one. Other old guards are not kept: they would block Karpenter, or a namespace that has been opened.
func withoutDenied(want, have []*corev1.Pod, denied *corev1.Pod) []*corev1.Pod {
	want = slices.DeleteFunc(slices.Clone(want), func(pod *corev1.Pod) bool { return pod == denied })
	for _, pod := range have {
		if !isHalfDeleted(pod) && apiequality.Semantic.DeepEqual(antiAffinityTerms(pod), antiAffinityTerms(denied)) {
			want = append(want, pod)
		}
	}
	return want
}

// guardAction is the kind of write that a guardStep performs.
type guardAction string

const (
	guardNone       guardAction = ""
	guardCreate     guardAction = "create"
	guardDelete     guardAction = "delete"
	guardSetRunning guardAction = "update status of" // no kubelet reports a guard's status
	guardSetOwner   guardAction = "set owner of"     // so that the guard is garbage collected with its Node
)

type guardStep struct {
	action guardAction
	pod    *corev1.Pod
}

// planGuards returns the next step from the existing guards to the desired ones. A pod's anti-affinity is immutable, so
// a guard is replaced, and the new one is created first: in the opposite order, any pod could be scheduled in between.
// While both exist, a newly opened namespace stays blocked; its pods are retried as soon as the old guard is deleted.
func planGuards(want, have []*corev1.Pod) guardStep {
	find := func(list []*corev1.Pod, name string) *corev1.Pod {
		if i := slices.IndexFunc(list, func(pod *corev1.Pod) bool { return pod.Name == name }); i >= 0 {
			return list[i]
		}
		return nil
	}

	for _, pod := range want {
		if find(have, pod.Name) == nil {
			return guardStep{guardCreate, pod}
		}
	}

	for _, pod := range have {
		if isHalfDeleted(pod) || (find(want, pod.Name) == nil && !isHeld(pod)) {
			return guardStep{guardDelete, pod}
		}
	}

	for _, pod := range want {
		switch existing := find(have, pod.Name); {
		case isHeld(existing): // it still applies, and is recreated once it is gone
		case existing.Status.Phase != corev1.PodRunning:
			return guardStep{guardSetRunning, existing}
		case len(existing.OwnerReferences) == 0:
			return guardStep{guardSetOwner, existing}
		}
	}

	return guardStep{}
}

func (g *guardReconciler) execute(ctx context.Context, s guardStep) error {
	if s.action == guardNone {
		return nil
	}

	pods := g.manager.cfg.Client.CoreV1().Pods(g.manager.cfg.VolumeNamespace)
	var err error
	switch s.action {
	case guardCreate:
		// A conflict is about the status of the guards' ResourceQuota, so no pod event follows it.
		err = retry.RetryOnConflict(retry.DefaultBackoff, func() error {
			_, err := pods.Create(ctx, s.pod, metav1.CreateOptions{FieldManager: "spillway"})
			return err
		})
		if apierrors.IsAlreadyExists(err) {
			return nil
		}
	case guardDelete:
		err = pods.Delete(ctx, s.pod.Name, metav1.DeleteOptions{
			GracePeriodSeconds: new(int64), Preconditions: metav1.NewUIDPreconditions(string(s.pod.UID)),
		})
	case guardSetRunning:
		err = g.patch(ctx, s.pod, map[string]any{"status": guardStatus(s.pod, metav1.Now())}, "status")
	case guardSetOwner:
		var node *corev1.Node
		if node, err = g.manager.cfg.Client.CoreV1().Nodes().Get(ctx, g.node, metav1.GetOptions{}); err == nil {
			err = g.patch(ctx, s.pod, map[string]any{"metadata": map[string]any{"ownerReferences": []metav1.OwnerReference{
				{APIVersion: "v1", Kind: "Node", Name: node.Name, UID: node.UID, Controller: new(true)},
			}}})
		}
	}
	if err != nil && !apierrors.IsNotFound(err) && (s.action == guardCreate || !apierrors.IsConflict(err)) {
		return fmt.Errorf("%s guard %s: %w", s.action, s.pod.Name, err)
	}

	return nil
}

func (g *guardReconciler) patch(ctx context.Context, pod *corev1.Pod, patch map[string]any, subresources ...string) error {
	raw, err := json.Marshal(patch)
	if err != nil {
		return err
	}
	_, err = g.manager.cfg.Client.CoreV1().Pods(pod.Namespace).Patch(ctx, pod.Name, types.StrategicMergePatchType, raw,
		metav1.PatchOptions{FieldManager: "spillway"}, subresources...)
	return err
}
