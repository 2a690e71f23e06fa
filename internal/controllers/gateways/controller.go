package gateways

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/record"

	"github.com/spillway-dev/spillway/internal/rules/autoscaler"
	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/internal/runtime/loop"
	"github.com/spillway-dev/spillway/peering/network"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	// minInterval is the minimum time between two reconciles, so that a burst of changes causes only one.
	minInterval = 500 * time.Millisecond
	// retryInterval is the delay after a failure.
	retryInterval    = 2 * time.Second
	reconcileTimeout = 30 * time.Second
)

// Config configures a Controller. All fields are required.
type Config struct {
	Policy
	Client kubernetes.Interface
	Events record.EventRecorder
	Log    *zap.Logger
}

// Controller labels the gateways. Create it with New and call Run once.
type Controller struct {
	cfg     Config
	nodes   *informer.Cache[*corev1.Node]
	agents  *informer.Cache[*corev1.Pod]
	changed chan struct{}

	since   map[types.UID]time.Time // when this process first saw each gateway
	written map[string]string       // the resourceVersions that patches have outdated, by node name
}

// New returns a Controller that does nothing until Run.
func New(cfg Config) *Controller {
	c := &Controller{cfg: cfg, changed: make(chan struct{}, 1), written: map[string]string{}}
	core := cfg.Client.CoreV1()
	c.nodes = informer.New(informer.Options[*corev1.Node]{
		Name: "nodes for gateways", Trim: trimNode,
		ListWatch: informer.ListWatch(cfg.Client, core.Nodes(), func(o *metav1.ListOptions) { o.LabelSelector = "!" + v1alpha1.LabelPeer }),
		Changed: func(before, after *corev1.Node) {
			if before == nil || after == nil || !maps.Equal(before.Labels, after.Labels) ||
				(node{Node: before}).isStaying() != (node{Node: after}).isStaying() {
				c.wake()
			}
		},
	})

	c.agents = informer.New(informer.Options[*corev1.Pod]{
		Name: "agents", Trim: trimAgent, Changed: func(_, _ *corev1.Pod) { c.wake() },
		ListWatch: informer.ListWatch(cfg.Client, core.Pods(v1alpha1.AgentNamespace), func(o *metav1.ListOptions) {
			o.LabelSelector = "app.kubernetes.io/component=node"
		}),
	})
	return c
}

func trimNode(n *corev1.Node) {
	*n = corev1.Node{
		ObjectMeta: metav1.ObjectMeta{Name: n.Name, UID: n.UID, ResourceVersion: n.ResourceVersion, Labels: n.Labels,
			CreationTimestamp: n.CreationTimestamp, DeletionTimestamp: n.DeletionTimestamp},
		Spec:   corev1.NodeSpec{Unschedulable: autoscaler.IsDraining(n)},
		Status: corev1.NodeStatus{Conditions: slices.DeleteFunc(n.Status.Conditions, func(c corev1.NodeCondition) bool { return c.Type != corev1.NodeReady })},
	}
}

// trimAgent keeps the identity of an agent, its node and its Ready condition.
func trimAgent(pod *corev1.Pod) {
	*pod = corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Name: pod.Name, Namespace: pod.Namespace, UID: pod.UID, ResourceVersion: pod.ResourceVersion,
			DeletionTimestamp: pod.DeletionTimestamp},
		Spec:   corev1.PodSpec{NodeName: pod.Spec.NodeName},
		Status: corev1.PodStatus{Conditions: slices.DeleteFunc(pod.Status.Conditions, func(c corev1.PodCondition) bool { return c.Type != corev1.PodReady })},
	}
}

func isAgentReady(pod *corev1.Pod) bool {
	return pod.DeletionTimestamp == nil && podstatus.IsReady(pod)
}

func (c *Controller) wake() { loop.Trigger(c.changed) }

// Run reconciles the gateways until ctx is done.
func (c *Controller) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()

	wg.Go(func() { c.nodes.Run(ctx) })
	wg.Go(func() { c.agents.Run(ctx) })
	for ctx.Err() == nil {
		after, err := c.reconcile(ctx, time.Now())
		if err != nil && ctx.Err() == nil {
			c.cfg.Log.Warn("failed to reconcile the gateways", zap.Error(err))
			after = retryInterval
		}

		var requeue <-chan time.Time
		if after > 0 {
			requeue = time.After(after)
		}

		pause := time.After(minInterval)
		select {
		case <-ctx.Done():
		case <-requeue:
		case <-c.changed:
			select {
			case <-ctx.Done():
			case <-pause:
			}
		}
	}
}

// reconcile applies the result of plan once. It returns the delay after which it must run again even if no object
// changes, or 0.
func (c *Controller) reconcile(ctx context.Context, now time.Time) (time.Duration, error) {
	if !c.nodes.HasSynced() || !c.agents.HasSynced() || c.isCacheStale() {
		return minInterval, nil
	}

	ctx, cancel := context.WithTimeout(ctx, reconcileTimeout)
	defer cancel()

	nodes, requeueAfter := c.observe(now)
	add, remove := plan(c.cfg.Policy, nodes)
	if len(add) > 0 {
		if err := c.findTwins(ctx, nodes); err != nil {
			return 0, err
		}
		add, remove = plan(c.cfg.Policy, nodes)
	}

	for _, n := range nodes {
		if isAdded := slices.Contains(add, n.Name); isAdded || slices.Contains(remove, n.Name) {
			if err := c.setLabel(ctx, n.Node, isAdded); err != nil {
				return 0, err
			}
		}
	}
	return requeueAfter, nil
}

// isCacheStale reports whether the cache lacks one of this controller's patches.
func (c *Controller) isCacheStale() bool {
	maps.DeleteFunc(c.written, func(name, version string) bool {
		n, exists := c.nodes.Get("", name)
		return !exists || n.ResourceVersion != version
	})
	return len(c.written) > 0
}

// observe returns the real nodes as the input of plan. requeueAfter is the time until all new gateways have finished
// their warmUp, or 0 if they have.
func (c *Controller) observe(now time.Time) (nodes []node, requeueAfter time.Duration) {
	ready := map[string]bool{}
	since := map[types.UID]time.Time{}
	for _, pod := range c.agents.List() {
		ready[pod.Spec.NodeName] = ready[pod.Spec.NodeName] || isAgentReady(pod)
	}

	for _, n := range c.nodes.List() {
		left := warmUp
		if network.IsGateway(n) {
			first, known := c.since[n.UID]
			if !known {
				first = now
			}
			since[n.UID] = first
			left = first.Add(warmUp).Sub(now)
			requeueAfter = max(requeueAfter, left)
		}
		nodes = append(nodes, node{Node: n, agentReady: ready[n.Name], warm: left <= 0})
	}

	c.since = since
	return nodes, requeueAfter
}

// findTwins sets hasTwins on the nodes that run a twin. It lists the twins from the API server, because a gateway is
// chosen too rarely to justify a cache.
func (c *Controller) findTwins(ctx context.Context, nodes []node) error {
	used := map[string]bool{}
	err := informer.Each(ctx, c.cfg.Client.CoreV1().Pods(metav1.NamespaceAll).List, metav1.ListOptions{LabelSelector: v1alpha1.LabelOrigin},
		func(pod *corev1.Pod) bool {
			used[pod.Spec.NodeName] = true
			return true
		})
	if err != nil {
		return fmt.Errorf("list twins: %w", err)
	}

	for i := range nodes {
		nodes[i].hasTwins = used[nodes[i].Name]
	}
	return nil
}

// setLabel adds or removes the gateway label, unless the node has changed.
func (c *Controller) setLabel(ctx context.Context, n *corev1.Node, isGateway bool) error {
	var value any
	reason := "GatewayRemoved"
	message := "the node is no longer a gateway of the tunnel, and its agent discards the keys"
	if isGateway {
		value = v1alpha1.GatewayManaged
		reason = "GatewayAdded"
		message = "the node is now a gateway of the tunnel"
	}

	patch, err := json.Marshal(map[string]any{
		"metadata": map[string]any{"resourceVersion": n.ResourceVersion, "labels": map[string]any{v1alpha1.LabelGateway: value}},
	})
	if err == nil {
		_, err = c.cfg.Client.CoreV1().Nodes().Patch(ctx, n.Name, types.MergePatchType, patch, metav1.PatchOptions{FieldManager: v1alpha1.FieldManager})
	}
	if err != nil {
		return fmt.Errorf("change the label %s of node %s: %w", v1alpha1.LabelGateway, n.Name, err)
	}

	c.written[n.Name] = n.ResourceVersion
	c.cfg.Events.Event(n, corev1.EventTypeNormal, reason, message)
	c.cfg.Log.Info(message, zap.String("node", n.Name))
	return nil
}
