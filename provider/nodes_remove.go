package provider

import (
	"context"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/internal/rules/nodepool"
	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/internal/rules/removal"
	"github.com/spillway-dev/spillway/internal/runtime/eviction"
	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector"
)

// Remove cordons a peer's virtual nodes, deletes their pods, and then deletes the nodes. nodeName is the peer's own node.
// With force, it deletes the pods immediately, without waiting for the peer. Each call makes one pass and returns the
// number of pods left; call it again until gone is true. The nodes stay while the peer has Volumes, even with force.
// It ignores PodDisruptionBudgets, so the peering controller evicts the pods of users first.
// Remove is idempotent, and also handles nodes for which Ensure has not been called since a restart.
func (n *Nodes) Remove(ctx context.Context, name, nodeName string, force bool) (gone bool, left int, err error) {
	v, running := n.snapshot(name)
	nodeNames, err := n.nodeNames(ctx, v, name, nodeName)
	if err != nil {
		return false, 0, err
	}
	if left, err = n.drain(ctx, v.pair, nodeNames, force); err != nil || left > 0 {
		return false, left, err
	}
	if volumes, known := n.home.Volumes(name); !known || len(volumes) > 0 {
		return false, 0, nil
	}

	if running {
		n.mu.Lock()
		delete(n.peers, name)
		n.mu.Unlock()
		for _, node := range v.nodes {
			node.stop()
		}
		v.stopPair()
	}

	for _, nodeName := range nodeNames {
		if err := n.deleteNode(ctx, nodeName); err != nil {
			return false, 0, err
		}
	}

	reflector.DeletePeerMetrics(name)
	return true, 0, nil
}

// RemovePool deletes the node of a removed pool, with its guards and its kubelet API, unless it has pods that have not
// terminated. Call it again until gone is true. It never deletes the peer's own node, and must not be called
// concurrently with Ensure for the same peer.
func (n *Nodes) RemovePool(ctx context.Context, peer, nodeName string) (gone bool, err error) {
	node := n.takeEmptyNode(peer, nodeName)
	if node == nil {
		return false, nil
	}
	node.stop()
	err = n.deleteNode(ctx, nodeName) // after an error, the next Ensure starts the node again
	return err == nil, err
}

// takeEmptyNode removes an extra node from its peer if it is removed and empty, and otherwise returns nil.
func (n *Nodes) takeEmptyNode(peer, nodeName string) *virtualNode {
	n.mu.Lock()
	defer n.mu.Unlock()

	v := n.peers[peer]
	if v == nil || nodeName == v.peer.NodeName {
		return nil
	}

	node := v.node(nodeName)
	pods, synced := v.pair.PodsOn(nodeName)
	if node == nil || !node.pool.Removed || !synced ||
		slices.ContainsFunc(pods, func(pod *corev1.Pod) bool { return !podstatus.IsTerminal(pod) }) {
		return nil
	}

	v.nodes = slices.DeleteFunc(slices.Clone(v.nodes), func(other *virtualNode) bool { return other == node })
	v.pair.Set(n.reflectorStateLocked(v))
	return node
}

// nodeNames returns the names of a peer's nodes. If none is running, it looks for those of an earlier process.
func (n *Nodes) nodeNames(ctx context.Context, v runningPeer, peer, ownNode string) (names []string, err error) {
	if v.pair != nil {
		for _, node := range v.nodes {
			names = append(names, node.controller.name)
		}
		return names, nil
	}

	list, err := n.cfg.Client.CoreV1().Nodes().List(ctx, metav1.ListOptions{LabelSelector: v1alpha1.LabelPeer + "=" + peer})
	if err != nil {
		return nil, fmt.Errorf("list the virtual nodes of peer %s: %w", peer, err)
	}

	names = []string{ownNode}
	for i := range list.Items {
		if nodepool.IsExtraNode(&list.Items[i], peer, ownNode) {
			names = append(names, list.Items[i].Name)
		}
	}
	return names, nil
}

// drain cordons nodes and deletes their pods. It returns the number of pods and twins to wait for. Without a pair, the
// peer was never reached, so it does not wait for the peer.
func (n *Nodes) drain(ctx context.Context, pair *reflector.Pair, nodeNames []string, force bool) (left int, err error) {
	for _, name := range nodeNames {
		if err := n.cordon(ctx, name); err != nil {
			return 0, err
		}
	}

	if pair != nil {
		left, err = pair.Drain(ctx, force)
		if !force {
			left = max(left, pair.Twins())
		}
		return left, err
	}

	for _, name := range nodeNames {
		deleted, err := n.forceDeletePods(ctx, name, isWorkloadPod)
		left += deleted
		if err != nil {
			return left, err
		}
	}
	return left, nil
}

func (n *Nodes) cordon(ctx context.Context, nodeName string) error {
	_, err := n.cfg.Client.CoreV1().Nodes().Patch(ctx, nodeName, types.MergePatchType,
		[]byte(`{"spec":{"unschedulable":true}}`), metav1.PatchOptions{FieldManager: "spillway"})
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("cordon node %s: %w", nodeName, err)
	}
	return nil
}

// deleteNode deletes a Node that is not running, and releases its port. Its Lease is garbage collected.
func (n *Nodes) deleteNode(ctx context.Context, nodeName string) error {
	n.guards.remove(nodeName)
	err := n.cfg.Client.CoreV1().Nodes().Delete(ctx, nodeName, metav1.DeleteOptions{})
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("delete node %s: %w", nodeName, err)
	}
	if n.cfg.Kubelet != nil {
		n.cfg.Kubelet.Forget(nodeName)
	}
	_, err = n.forceDeletePods(ctx, nodeName, anyPod) // pods that do not run; pod garbage collection would take too long
	return err
}

func anyPod(*corev1.Pod) bool { return true }

// isWorkloadPod is false for pods that never run at the peer, which would be recreated as long as the node exists.
func isWorkloadPod(pod *corev1.Pod) bool { return !reflector.Idle(pod) }

// forceDeletePods deletes the matching pods of a node without a grace period, and returns their number.
func (n *Nodes) forceDeletePods(ctx context.Context, nodeName string, matches func(*corev1.Pod) bool) (deleted int, err error) {
	var pods []metav1.ObjectMeta
	if err := informer.Each(ctx, n.cfg.Client.CoreV1().Pods(metav1.NamespaceAll).List,
		metav1.ListOptions{FieldSelector: "spec.nodeName=" + nodeName}, func(pod *corev1.Pod) bool {
			if matches(pod) {
				pods = append(pods, metav1.ObjectMeta{Namespace: pod.Namespace, Name: pod.Name, UID: pod.UID})
			}
			return true
		}); err != nil {
		return 0, fmt.Errorf("list pods on node %s: %w", nodeName, err)
	}

	for _, pod := range pods {
		err := eviction.Remove(ctx, n.cfg.Client, removal.Step{Pod: &corev1.Pod{ObjectMeta: pod}, Method: removal.ForceDelete})
		if err != nil && !eviction.IsObsolete(err) {
			return 0, fmt.Errorf("delete pod %s/%s: %w", pod.Namespace, pod.Name, err)
		}
		deleted++
	}

	return deleted, nil
}

// Volumes returns the sorted names of the volumes whose data is in a peer: the PVC's namespace/name, or the
// PersistentVolume's name if it has no PVC.
func (n *Nodes) Volumes(peer string) []string {
	names, _ := n.home.Volumes(peer)
	return names
}

// AbandonVolumes does one round of deleting the PersistentVolumes of a peer, without contacting it. Call it again while
// there are Volumes.
func (n *Nodes) AbandonVolumes(ctx context.Context, peer string) error {
	_, err := n.home.DropVolumes(ctx, peer)
	return err
}
