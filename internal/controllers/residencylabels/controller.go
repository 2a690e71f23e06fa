// Package residencylabels keeps the API server from evaluating data residency once per Peering for every pod.
//
// The admission policy spillway-residency-pods has the Peerings as parameters, and the API server can skip a policy or a
// parameter only by labels. So this controller labels the namespaces that have a rule, lists all virtual nodes in an
// annotation, and labels the Peerings whose nodes it has listed. The policies then decide as follows:
//
//	labeled namespace                          against each Peering
//	other namespace, Peering without a label   against that Peering
//	other namespace, labeled Peerings          once: a rule without the label allows no listed node
//
// Neither a rule nor the labels that it selects by are copied, so they cannot be stale. What the controller has not
// seen yet is evaluated in full or refused.
package residencylabels

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"strings"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/util/workqueue"

	"github.com/spillway-dev/spillway/internal/rules/residency"
	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/internal/runtime/loop"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	peeringclient "github.com/spillway-dev/spillway/peering/v1alpha1/client"
)

const (
	minRetryDelay = 100 * time.Millisecond
	maxRetryDelay = time.Minute
)

// Controller sets the labels and the annotation. Create it with New and call Run once.
type Controller struct {
	client        kubernetes.Interface
	peeringClient peeringclient.Peerings
	log           *zap.Logger
	namespaces    *informer.Cache[*corev1.Namespace]
	peerings      *informer.Cache[*v1alpha1.Peering]
	queue         workqueue.TypedRateLimitingInterface[struct{}]
}

// New returns a Controller that does nothing until Run.
func New(client kubernetes.Interface, peerings peeringclient.Peerings, log *zap.Logger) *Controller {
	c := &Controller{client: client, peeringClient: peerings, log: log,
		queue: workqueue.NewTypedRateLimitingQueue(workqueue.NewTypedItemExponentialFailureRateLimiter[struct{}](minRetryDelay, maxRetryDelay))}
	c.namespaces = informer.New(informer.Options[*corev1.Namespace]{
		Name: "namespaces for residency labels", ListWatch: informer.ListWatch(client, client.CoreV1().Namespaces(), nil),
		Trim: func(ns *corev1.Namespace) { *ns = corev1.Namespace{ObjectMeta: trimMeta(&ns.ObjectMeta)} },
		Changed: func(before, after *corev1.Namespace) {
			// A deletion matters too: the namespace may be one that could not be labeled.
			wasMislabeled := before != nil && hasRule(before) != isLabeled(before)
			isMislabeled := after != nil && hasRule(after) != isLabeled(after)
			isSystem := after != nil && after.Name == v1alpha1.SystemNamespace
			if wasMislabeled || isMislabeled || isSystem {
				c.queue.Add(struct{}{})
			}
		},
	})

	c.peerings = informer.New(informer.Options[*v1alpha1.Peering]{
		Name: "peerings for residency labels", ListWatch: informer.ListWatch(peerings, peerings, nil),
		Trim: func(p *v1alpha1.Peering) {
			*p = v1alpha1.Peering{ObjectMeta: trimMeta(&p.ObjectMeta), Spec: v1alpha1.PeeringSpec{Borrow: p.Spec.Borrow},
				Status: v1alpha1.PeeringStatus{Nodes: p.Status.Nodes}}
		},
		Changed: func(before, after *v1alpha1.Peering) {
			if before == nil || after == nil || !maps.Equal(before.Labels, after.Labels) ||
				!residency.VirtualNodes(before).Equal(residency.VirtualNodes(after)) {
				c.queue.Add(struct{}{})
			}
		},
	})
	return c
}

func trimMeta(o *metav1.ObjectMeta) metav1.ObjectMeta {
	only := func(all map[string]string, keys ...string) (kept map[string]string) {
		for _, key := range keys {
			if value, found := all[key]; found {
				if kept == nil {
					kept = map[string]string{}
				}
				kept[key] = value
			}
		}
		return kept
	}

	return metav1.ObjectMeta{Name: o.Name, UID: o.UID, ResourceVersion: o.ResourceVersion,
		Labels:      only(o.Labels, v1alpha1.LabelHasPeerSelector, v1alpha1.LabelNodesListed),
		Annotations: only(o.Annotations, v1alpha1.AnnotationPeerSelector, v1alpha1.AnnotationVirtualNodes)}
}

func hasRule(ns *corev1.Namespace) bool {
	return metav1.HasAnnotation(ns.ObjectMeta, v1alpha1.AnnotationPeerSelector)
}

func isLabeled(ns *corev1.Namespace) bool {
	return metav1.HasLabel(ns.ObjectMeta, v1alpha1.LabelHasPeerSelector)
}

// Run reconciles until ctx is done.
func (c *Controller) Run(ctx context.Context) {
	loop.RunAll(ctx, c.namespaces.Run, c.peerings.Run, loop.Workers[struct{}]{
		Queue: c.queue, Count: 1,
		Synced:    func() bool { return c.namespaces.HasSynced() && c.peerings.HasSynced() },
		Reconcile: func(ctx context.Context, _ struct{}) (time.Duration, error) { return 0, c.reconcile(ctx) },
		OnError: func(_ struct{}, _ int, err error) {
			c.log.Warn("failed to set the labels for data residency; admission evaluates each pod against every Peering", zap.Error(err))
		},
	}.Run)
}

// reconcile orders its writes so that a Peering has the label only while its nodes are listed.
func (c *Controller) reconcile(ctx context.Context) error {
	peerings := c.peerings.List()
	if err := c.labelNamespaces(ctx); err != nil {
		// While the annotation lists virtual nodes, admission keeps a namespace that has a rule but no label from all peers.
		// So go back to evaluating each Peering: remove their labels, and then empty the list.
		if errPeerings := c.labelPeerings(ctx, peerings, false); errPeerings != nil {
			return errors.Join(err, errPeerings)
		}
		return errors.Join(err, c.listNodes(ctx, nil))
	}

	if err := c.listNodes(ctx, peerings); err != nil {
		return errors.Join(err, c.labelPeerings(ctx, peerings, false))
	}
	return c.labelPeerings(ctx, peerings, true)
}

// labelNamespaces tries all namespaces, and returns the first error.
func (c *Controller) labelNamespaces(ctx context.Context) (first error) {
	for _, ns := range c.namespaces.List() {
		if hasRule(ns) == isLabeled(ns) {
			continue
		}
		patched, err := c.client.CoreV1().Namespaces().Patch(ctx, ns.Name, types.MergePatchType, labelPatch(ns, v1alpha1.LabelHasPeerSelector, hasRule(ns)), patchOptions())
		if err == nil {
			c.namespaces.Swap(ns, patched)
		} else if first == nil && !apierrors.IsNotFound(err) {
			first = fmt.Errorf("label namespace %s: %w", ns.Name, err)
		}
	}

	return first
}

// labelPeerings tries all Peerings, and returns the first error.
func (c *Controller) labelPeerings(ctx context.Context, peerings []*v1alpha1.Peering, listed bool) (first error) {
	for _, p := range peerings {
		if metav1.HasLabel(p.ObjectMeta, v1alpha1.LabelNodesListed) == listed {
			continue
		}
		patched, err := c.peeringClient.Patch(ctx, p.Name, types.MergePatchType, labelPatch(p, v1alpha1.LabelNodesListed, listed), patchOptions())
		if err == nil {
			c.peerings.Swap(p, patched)
		} else if first == nil && !apierrors.IsNotFound(err) {
			first = fmt.Errorf("label Peering %s: %w", p.Name, err)
		}
	}

	return first
}

func (c *Controller) listNodes(ctx context.Context, peerings []*v1alpha1.Peering) error {
	nodes := sets.New[string]()
	for _, p := range peerings {
		maps.Copy(nodes, residency.VirtualNodes(p))
	}

	ns, found := c.namespaces.Get("", v1alpha1.SystemNamespace)
	if !found {
		return fmt.Errorf("namespace %s does not exist", v1alpha1.SystemNamespace)
	}

	list := strings.Join(sets.List(nodes), ",")
	if ns.Annotations[v1alpha1.AnnotationVirtualNodes] == list {
		return nil
	}

	patched, err := c.client.CoreV1().Namespaces().Patch(ctx, ns.Name, types.MergePatchType, mergePatch(ns, "annotations", v1alpha1.AnnotationVirtualNodes, list), patchOptions())
	if err != nil {
		return fmt.Errorf("annotate namespace %s: %w", ns.Name, err)
	}

	c.namespaces.Swap(ns, patched)
	return nil
}

func patchOptions() metav1.PatchOptions {
	return metav1.PatchOptions{FieldManager: v1alpha1.FieldManager}
}

func labelPatch(o metav1.Object, key string, present bool) []byte {
	if present {
		return mergePatch(o, "labels", key, "true")
	}
	return mergePatch(o, "labels", key, "")
}

// mergePatch sets a key of the labels or annotations, or removes it if value is empty. It fails for a recreated object.
func mergePatch(o metav1.Object, field, key, value string) []byte {
	entry := map[string]any{key: nil}
	if value != "" {
		entry[key] = value
	}
	patch, _ := json.Marshal(map[string]any{"metadata": map[string]any{"uid": o.GetUID(), field: entry}}) // strings always encode
	return patch
}
