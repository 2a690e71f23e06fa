package peering

import (
	"context"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/util/sets"
	corev1ac "k8s.io/client-go/applyconfigurations/core/v1"
	metav1ac "k8s.io/client-go/applyconfigurations/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/spillway-dev/spillway/internal/rules/residency"
	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const inventoryRetryInterval = 10 * time.Second

// reportAccess records in the status of a consumer's Peering what the peer may access, and stores the inventory.
func (c *Controller) reportAccess(ctx context.Context, p *v1alpha1.Peering, status *v1alpha1.PeeringStatus, obs *observation) {
	node := obs.node
	hasNode := obs.hasNode
	if !hasNode {
		node, hasNode = c.cfg.Nodes.State(p.Name)
	}
	if !hasNode && p.Status.OpenServices != "" && len(p.Status.OpenNamespaces) > 0 {
		node.Reachable = c.reachableWithoutNode(ctx, p)
		c.queue.AddAfter(p.Name, inventoryRetryInterval) // without a virtual node, rule changes trigger no reconcile
	}

	status.UnenforcedPolicies = v1alpha1.UnenforcedPoliciesOf(p)
	setAccess(p, status, node)
	c.reportOpenPods(p, status)
	if err := c.inventories.write(ctx, p, node.Inventory); err != nil {
		c.cfg.Log.Warn("failed to write inventory", zap.String("peer", p.Name), zap.Error(err))
		c.queue.AddAfter(p.Name, inventoryRetryInterval)
	}
}

// reachableWithoutNode computes NodeState.Reachable for a peer without a running virtual node, which happens if the
// credential or the offer is missing. It opens no namespace, and closes those that are no longer allowed and have no
// running pod in the peer. It returns nil while the result is unknown.
func (c *Controller) reachableWithoutNode(ctx context.Context, p *v1alpha1.Peering) map[string]bool {
	if !c.cfg.Policies.Synced() {
		return nil
	}

	reachable := map[string]bool{}
	for _, name := range p.Status.OpenNamespaces {
		ns, known := c.cfg.Nodes.Namespace(name)
		keep := !known || residency.Decide(c.cfg.Policies.GrantWithoutNode(ns, p).WithActive(true),
			residency.Object{Kind: residency.Traffic}) != residency.Remove
		if !keep {
			var err error
			if keep, err = c.hasPodsInPeer(ctx, p, name); err != nil {
				c.cfg.Log.Warn("failed to list the pods of a virtual node", zap.String("peer", p.Name),
					zap.String("namespace", name), zap.Error(err))
				return nil
			}
		}

		if keep {
			reachable[name] = false
		}
	}

	return reachable
}

// hasPodsInPeer asks the API server whether a namespace has a running pod on any virtual node of a Peering.
func (c *Controller) hasPodsInPeer(ctx context.Context, p *v1alpha1.Peering, namespace string) (found bool, err error) {
	nodes := sets.New(nodeNames(p)...)
	for _, n := range p.Status.Nodes {
		nodes.Insert(n.Name)
	}

	for node := range nodes {
		onNode := metav1.ListOptions{FieldSelector: fields.OneTermEqualSelector("spec.nodeName", node).String()}
		err = informer.Each(ctx, c.cfg.Client.CoreV1().Pods(namespace).List, onNode, func(pod *corev1.Pod) bool {
			found = runsInPeer(pod)
			return !found
		})
		if found || err != nil {
			break
		}
	}

	return found, err
}

// runsInPeer reports whether the status of a pod on a virtual node shows a twin that has not terminated.
func runsInPeer(pod *corev1.Pod) bool {
	owner := metav1.GetControllerOfNoCopy(pod)
	started := pod.Status.Phase == corev1.PodRunning || (pod.Status.Phase == corev1.PodPending && pod.Status.StartTime != nil)
	return started && (owner == nil || owner.Kind != "DaemonSet")
}

// setAccess records in status what the peer may reach and which data residency rules are violated.
func setAccess(p *v1alpha1.Peering, status *v1alpha1.PeeringStatus, node NodeState) {
	// Agents take status.openServices as the sign that status.openNamespaces is complete, so an existing Peering gets
	// both together.
	if node.Reachable != nil || len(p.Status.Nodes) == 0 {
		status.OpenServices = v1alpha1.OpenServicesOf(p)
	}

	if node.Reachable != nil {
		status.OpenNamespaces = nil
		for namespace, always := range node.Reachable {
			if always || slices.Contains(p.Status.OpenNamespaces, namespace) {
				status.OpenNamespaces = append(status.OpenNamespaces, namespace)
			}
		}
		slices.Sort(status.OpenNamespaces)
	}

	if node.Inventory == nil {
		return
	}

	status.Violations = nil
	for _, ns := range node.Inventory.Namespaces {
		if len(ns.Violations) == 0 || len(status.Violations) == v1alpha1.MaxViolations {
			continue
		}

		v := v1alpha1.Violation{Namespace: ns.Namespace, Message: ns.Violations[0].Message}
		for _, violation := range ns.Violations {
			if violation.Kind == residency.Pod {
				v.Pods = int32(violation.Count)
			}
		}
		status.Violations = append(status.Violations, v)
	}
}

// inventoryWriter maintains the ConfigMaps that `spillway audit` reads. Only the worker uses it.
type inventoryWriter struct {
	client  kubernetes.Interface
	written map[string]*residency.Inventory // by Peering name
}

func newInventoryWriter(client kubernetes.Interface) inventoryWriter {
	return inventoryWriter{client: client, written: map[string]*residency.Inventory{}}
}

// write stores an inventory if it has changed. The ConfigMap is owned by the Peering.
func (w *inventoryWriter) write(ctx context.Context, p *v1alpha1.Peering, inventory *residency.Inventory) error {
	before, known := w.written[p.Name]
	if inventory == nil || inventory == before {
		return nil
	}

	configMaps := w.client.CoreV1().ConfigMaps(v1alpha1.SystemNamespace)
	name := v1alpha1.InventoryPrefix + p.Name
	if !known {
		have, err := configMaps.Get(ctx, name, metav1.GetOptions{})
		if err != nil && !apierrors.IsNotFound(err) {
			return fmt.Errorf("get ConfigMap %s: %w", name, err)
		}

		var stored residency.Inventory
		decoded := err == nil && metav1.IsControlledBy(have, p) && json.Unmarshal([]byte(have.Data[residency.InventoryKey]), &stored) == nil
		sameNamespaces := len(stored.Namespaces) == len(inventory.Namespaces) &&
			(len(stored.Namespaces) == 0 || reflect.DeepEqual(stored.Namespaces, inventory.Namespaces))
		if decoded && sameNamespaces {
			w.written[p.Name] = inventory
			return nil
		}
	}

	data, err := inventory.Encode()
	if err != nil {
		return err
	}

	owner := metav1ac.OwnerReference().WithAPIVersion(v1alpha1.GroupVersion.String()).WithKind("Peering").WithName(p.Name).WithUID(p.UID).WithController(true)
	want := corev1ac.ConfigMap(name,
		v1alpha1.SystemNamespace).WithOwnerReferences(owner).WithData(map[string]string{residency.InventoryKey: string(data)})
	if _, err := configMaps.Apply(ctx, want, metav1.ApplyOptions{FieldManager: v1alpha1.FieldManager, Force: true}); err != nil {
		return fmt.Errorf("apply ConfigMap %s: %w", name, err)
	}

	w.written[p.Name] = inventory
	return nil
}
