// Package evacuation empties the virtual nodes of a peer. It reads the input of placement.Vacate, for `spillway drain` and
// for the removal of a Peering, and carries out the steps of the latter.
//
// It reads from the API server and keeps no cache, because a peer is left rarely.
package evacuation

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/internal/rules/removal"
	"github.com/spillway-dev/spillway/internal/runtime/eviction"
	"github.com/spillway-dev/spillway/internal/state"
	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
)

// stepsTimeout limits how long a pass starts new requests, because other Peerings wait for it.
const stepsTimeout = 2 * time.Second

// Options are the circumstances of a pass. placement.Departure describes Unreachable and Force.
type Options struct {
	Peer               string
	Unreachable, Force bool
}

// Result is the outcome of a pass.
type Result struct {
	// Left is the number of pods that need another pass. It omits those that only have to stop.
	Left int
	// Held maps the namespace/name of a pod to what it waits for.
	Held map[string]string
	// Progressed is true if a step was carried out.
	Progressed bool
}

// IsStuck reports whether a pod is held because its replacement cannot start.
func (r Result) IsStuck() bool {
	for _, cause := range r.Held {
		if placement.Hold(cause).YieldsToForce() {
			return true
		}
	}
	return false
}

// Evacuator removes the pods of peers from which this cluster no longer borrows.
type Evacuator struct {
	Client    kubernetes.Interface
	Policies  func(namespace string) policy.Set
	Namespace func(name string) (*corev1.Namespace, bool)
}

// Pass cordons the peer's nodes and removes the pods that may leave now. Call it again until none is left.
func (e Evacuator) Pass(ctx context.Context, opts Options, now time.Time) (Result, error) {
	live := state.NewLive(ctx, state.Clients{Kube: e.Client}).Required()
	nodes, _ := state.List[corev1.Node](live, "the virtual nodes of peer "+opts.Peer, "", e.Client.CoreV1().Nodes().List,
		metav1.ListOptions{LabelSelector: v1alpha1.LabelPeer + "=" + opts.Peer})
	if err := e.cordon(ctx, nodes); err != nil {
		return Result{}, err
	}

	d := placement.Departure{Pods: e.userPods(live, nodes), Unreachable: true}
	if !opts.Unreachable {
		d = ReadDeparture(live, e.Client, d.Pods, now)
		d.Stranded = func(pod *corev1.Pod) bool { return e.isStranded(live, opts, pod) }
		d.Reserve = Reserver(live, d.Pods, func(namespace string) Places { return e.places(live, opts, namespace) }, now)
	}
	d.Force = opts.Force
	d.Why = "This cluster no longer borrows from " + opts.Peer + "."

	steps, held := placement.Vacate(d)
	if err := live.Err(); err != nil {
		return Result{}, err
	}

	result := Result{Left: len(steps), Held: e.apply(ctx, live, steps)}
	result.Progressed = len(result.Held) < len(steps)
	for _, pod := range d.Pods {
		if hold := held[pod.UID]; hold != "" && hold != placement.HoldTerminating {
			result.Left++
			result.Held[pod.Namespace+"/"+pod.Name] = string(hold)
		}
	}
	return result, nil
}

func (e Evacuator) cordon(ctx context.Context, nodes []*corev1.Node) error {
	for _, node := range nodes {
		if node.Spec.Unschedulable {
			continue
		}

		_, err := e.Client.CoreV1().Nodes().Patch(ctx, node.Name, types.MergePatchType, []byte(`{"spec":{"unschedulable":true}}`),
			metav1.PatchOptions{FieldManager: v1alpha1.FieldManager})
		if err != nil && !apierrors.IsNotFound(err) {
			return fmt.Errorf("cordon node %s: %w", node.Name, err)
		}
	}
	return nil
}

// userPods returns the pods on nodes, except those that are deleted with the nodes: guards, movers, pods of DaemonSets
// and pods that have finished.
func (e Evacuator) userPods(live *state.Live, nodes []*corev1.Node) (pods []*corev1.Pod) {
	for _, node := range nodes {
		bound, _ := state.List[corev1.Pod](live, "the pods on node "+node.Name, "", e.Client.CoreV1().Pods(metav1.NamespaceAll).List,
			metav1.ListOptions{FieldSelector: "spec.nodeName=" + node.Name, LabelSelector: "!" + v1alpha1.LabelGuard + ",!" + v1alpha1.LabelVolumeTransfer})
		for _, pod := range bound {
			kind, _, _ := placement.ControllerOf(pod)
			if kind != "DaemonSet" && !podstatus.IsTerminal(pod) {
				pods = append(pods, pod)
			}
		}
	}
	return pods
}

func (e Evacuator) isStranded(live *state.Live, opts Options, pod *corev1.Pod) bool {
	switch {
	case pod.DeletionTimestamp != nil, placement.Released(pod):
		return false
	case metav1.GetControllerOfNoCopy(pod) == nil:
		return opts.Force // the pod waits for no place, but no replacement will restore its budget either
	}

	return e.places(live, opts, pod.Namespace).WhyStranded(pod) != ""
}

func (e Evacuator) places(live *state.Live, opts Options, namespace string) Places {
	nodes, _ := live.Nodes()
	object, _ := e.Namespace(namespace)
	return Places{Peer: opts.Peer, Nodes: nodes, Namespace: object, Policies: e.Policies(namespace).WithoutPeer(opts.Peer)}
}

// apply carries out steps, and returns what blocks them by pod. The order is random, so that slow refusals cannot use up
// every pass.
func (e Evacuator) apply(ctx context.Context, live *state.Live, steps []removal.Step) map[string]string {
	blocked := map[string]string{}
	start := time.Now()
	for _, i := range rand.Perm(len(steps)) {
		if time.Since(start) > stepsTimeout {
			break
		}

		pod := steps[i].Pod
		if err := eviction.Remove(ctx, e.Client, steps[i]); err != nil && !eviction.IsObsolete(err) {
			blocked[pod.Namespace+"/"+pod.Name] = e.describeRefusal(live, pod, err)
		}
	}
	return blocked
}

func (e Evacuator) describeRefusal(live *state.Live, pod *corev1.Pod, err error) string {
	budgets, _ := state.List[policyv1.PodDisruptionBudget](live, "PodDisruptionBudgets", pod.Namespace,
		e.Client.PolicyV1().PodDisruptionBudgets(pod.Namespace).List, metav1.ListOptions{})
	names := placement.MatchingPDBs(state.Values(budgets), pod.Labels)
	if eviction.IsBlocked(err) && len(names) > 0 {
		return "PodDisruptionBudget " + strings.Join(names, " and ")
	}
	return fmt.Sprintf("the API server to allow its removal (%.200s)", err)
}
