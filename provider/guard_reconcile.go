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

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector"
)

// guardRetry is the delay after a failed reconcile.
const guardRetry = 10 * time.Second

var errUnknown = errors.New("the namespaces and their policies are not known yet")

// guard reconciles the guard pods of one virtual node.
type guard struct {
	all        *guards
	peer, node string
	owner      *node
	wake       chan struct{} // capacity 1: something may have changed

	turn   atomic.Int32 // how often the first guard was renewed, also by earlier processes
	stale  atomic.Bool  // the first guard is to be renewed
	places atomic.Int32 // the number of guards, which count against the node's allocatable pods

	lastLabels map[string]string // the result of nodeLabels in the last reconcile
}

// look triggers a reconcile. It does not block.
func (g *guard) look() {
	if g == nil {
		return
	}
	select {
	case g.wake <- struct{}{}:
	default:
	}
}

// run reconciles until ctx ends.
func (g *guard) run(ctx context.Context) {
	if g == nil || !receive(ctx, g.all.ready) || !receive(ctx, g.owner.observed().Synced()) {
		return
	}
	for ctx.Err() == nil {
		var again <-chan time.Time
		refused, next := g.all.home.Unwelcome(g.node)
		if !next.IsZero() {
			again = time.After(time.Until(next))
		}
		err := g.reconcile(ctx, refused)
		if err != nil {
			again = time.After(guardRetry)
		}
		if !errors.Is(err, errUnknown) && ctx.Err() == nil {
			g.report(err)
		}
		select {
		case <-ctx.Done():
		case <-g.wake:
		case <-again:
		}
	}
}

// report publishes the result of a reconcile, and logs a new error.
func (g *guard) report(err error) {
	if g.owner.setGuardErr(err) && err != nil {
		g.all.cfg.Log.Warn("cannot reconcile the guards of a virtual node", zap.String("node", g.node), zap.Error(err))
	}
}

// nodeLabels returns the labels that the desired and the existing guards need on the node. The label of an existing
// guard overrides the user's until that guard is deleted, because real nodes may have the user's value.
func (g *guard) nodeLabels(userLabels map[string]string) map[string]string {
	if g == nil {
		return nil
	}
	keys := []string{topologyKey(g.all.karpenter.Load(), userLabels)}
	for _, pod := range g.all.pods.Index(guardPeer, g.peer) {
		for _, term := range antiAffinityTerms(pod) {
			keys = append(keys, term.TopologyKey)
		}
	}
	labels := map[string]string{}
	for _, key := range karpenterTopologyKeys() {
		if slices.Contains(keys, key) {
			labels[key] = topologyValue(key, g.peer)
		}
	}
	return labels
}

// input reads the caches. It returns errUnknown until the namespaces have synced.
func (g *guard) input(refused []reflector.Template) (guardInput, error) {
	open, known := g.all.home.Open()
	if !known {
		return guardInput{}, errUnknown
	}
	return guardInput{
		topologyKey: topologyKey(g.all.karpenter.Load(), g.owner.labels()),
		open:        open, excluded: g.all.home.Excluded(g.node), refused: refused,
		tolerating: g.all.boundPods.Index(indexTolerating, indexTolerating),
	}, nil
}

// createBeforeNode creates the first guard of a node that does not exist yet, so that the scheduler never sees the node
// without it. If the API server answers with an error, the node is registered anyway, and run retries.
func (g *guard) createBeforeNode(ctx context.Context) error {
	in, err := g.input(nil)
	if err != nil || in.topologyKey == "" {
		return err
	}
	err = g.do(ctx, guardStep{guardMake, g.pods(in)[0]})
	if statusCode(err) == 0 {
		return err
	}
	g.report(err)
	g.look()
	return nil
}

// reconcile makes at most one successful write, whose event triggers the next reconcile.
func (g *guard) reconcile(ctx context.Context, refused []reflector.Template) error {
	podsSynced := g.all.boundPods.HasSynced()
	in, err := g.input(refused)
	if err != nil {
		return err
	}
	if !g.syncNodeLabels(in.topologyKey) || in.topologyKey != v1alpha1.LabelPeer && !podsSynced {
		return nil // an event follows
	}
	if in.topologyKey == "" {
		err = errNoTopologyKey
	}
	have := g.all.pods.Index(guardPeer, g.peer)
	g.turn.Store(nextTurn(g.turn.Load(), have, g.stale.Swap(false)))
	want := g.pods(in)
	for {
		step := planGuards(want, have)
		stepErr := g.do(ctx, step)
		if err = cmp.Or(err, stepErr); step.deed != guardMake || !isDenied(stepErr) {
			break
		}
		want = withoutDenied(want, have, step.pod)
	}
	if now := int32(len(want)); g.places.Swap(now) != now {
		g.owner.signal()
	}
	return err
}

// syncNodeLabels requests an update of the Node if the guards need other labels. It returns false while the Node lacks
// the right value of the topology key: new guards would not protect it yet, so the old ones have to stay.
func (g *guard) syncNodeLabels(key string) bool {
	node, exists := g.owner.observed().Get("", g.node)
	synced := !exists || key == "" || node.Labels[key] == topologyValue(key, g.peer)
	if labels := g.nodeLabels(g.owner.labels()); !synced || !maps.Equal(labels, g.lastLabels) {
		g.lastLabels = labels
		g.owner.signal()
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
	return code >= http.StatusBadRequest && code < http.StatusInternalServerError && code != http.StatusTooManyRequests
}

// withoutDenied replaces a guard that cannot be created with an existing one of the same anti-affinity, if there is
// one. Other old guards are not kept: they would block Karpenter, or a namespace that has been opened.
func withoutDenied(want, have []*corev1.Pod, denied *corev1.Pod) []*corev1.Pod {
	want = slices.DeleteFunc(slices.Clone(want), func(pod *corev1.Pod) bool { return pod == denied })
	for _, pod := range have {
		if apiequality.Semantic.DeepEqual(antiAffinityTerms(pod), antiAffinityTerms(denied)) {
			want = append(want, pod)
		}
	}
	return want
}

// guardDeed is what to do next about the guard of a node.
type guardDeed string

const (
	guardNone   guardDeed = ""
	guardMake   guardDeed = "create"
	guardRemove guardDeed = "remove" // one that keeps off other namespaces
	guardShow   guardDeed = "show"   // as running: it has no kubelet
	guardBind   guardDeed = "bind"   // to its node, with which it goes
)

type guardStep struct {
	deed guardDeed
	pod  *corev1.Pod
}

// planGuards decides the one next step from the guards that should be there and those that are. Whom a pod keeps off cannot be changed, so
// another takes its place, and is made first: while there are two, a namespace that was just opened is kept off for a moment longer, and
// its pods are tried again as soon as the old guard is gone. The other way round, any pod could be scheduled in between.
func planGuards(want, have []*corev1.Pod) guardStep {
	find := func(list []*corev1.Pod, name string) *corev1.Pod {
		if i := slices.IndexFunc(list, func(pod *corev1.Pod) bool { return pod.Name == name }); i >= 0 {
			return list[i]
		}
		return nil
	}
	for _, pod := range want {
		if find(have, pod.Name) == nil {
			return guardStep{guardMake, pod}
		}
	}
	for _, pod := range have {
		if find(want, pod.Name) == nil && pod.DeletionTimestamp == nil {
			return guardStep{guardRemove, pod}
		}
	}
	for _, pod := range want {
		switch there := find(have, pod.Name); {
		case there.DeletionTimestamp != nil: // it is made again when it is gone
		case there.Status.Phase != corev1.PodRunning:
			return guardStep{guardShow, there}
		case len(there.OwnerReferences) == 0:
			return guardStep{guardBind, there}
		}
	}
	return guardStep{}
}

func (g *guard) do(ctx context.Context, s guardStep) error {
	if s.deed == guardNone {
		return nil
	}
	pods := g.all.cfg.Client.CoreV1().Pods(g.all.cfg.VolumeNamespace)
	var err error
	switch s.deed {
	case guardMake:
		_, err = pods.Create(ctx, s.pod, metav1.CreateOptions{FieldManager: "spillway"})
		if apierrors.IsAlreadyExists(err) {
			return nil
		}
	case guardRemove:
		err = pods.Delete(ctx, s.pod.Name, metav1.DeleteOptions{
			GracePeriodSeconds: new(int64), Preconditions: metav1.NewUIDPreconditions(string(s.pod.UID)),
		})
	case guardShow:
		err = g.patch(ctx, s.pod, map[string]any{"status": guardStatus(s.pod, metav1.Now())}, "status")
	case guardBind:
		var node *corev1.Node
		if node, err = g.all.cfg.Client.CoreV1().Nodes().Get(ctx, g.node, metav1.GetOptions{}); err == nil {
			err = g.patch(ctx, s.pod, map[string]any{"metadata": map[string]any{"ownerReferences": []metav1.OwnerReference{
				{APIVersion: "v1", Kind: "Node", Name: node.Name, UID: node.UID, Controller: new(true)},
			}}})
		}
	}
	if err != nil && !apierrors.IsNotFound(err) && !apierrors.IsConflict(err) {
		return fmt.Errorf("%s guard %s: %w", s.deed, s.pod.Name, err)
	}
	return nil
}

func (g *guard) patch(ctx context.Context, pod *corev1.Pod, what map[string]any, subresources ...string) error {
	raw, err := json.Marshal(what)
	if err != nil {
		return err
	}
	_, err = g.all.cfg.Client.CoreV1().Pods(pod.Namespace).Patch(ctx, pod.Name, types.StrategicMergePatchType, raw,
		metav1.PatchOptions{FieldManager: "spillway"}, subresources...)
	return err
}
