package objects

import (
	"cmp"
	"context"
	"maps"
	"net/netip"
	"slices"
	"sync"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/client-go/tools/cache"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// homePodCache caches the pods of home that NetworkPolicies may select. The watch starts only when a policy needs it,
// because it is the only one that grows with all pods of the cluster.
type homePodCache struct {
	*informer.Cache[*corev1.Pod]
	once      sync.Once
	requested chan struct{}
}

func newHomePodCache(c *Controller) *homePodCache {
	notTerminal := fields.AndSelectors(
		fields.OneTermNotEqualSelector("status.phase", string(corev1.PodSucceeded)),
		fields.OneTermNotEqualSelector("status.phase", string(corev1.PodFailed)),
	).String()
	return &homePodCache{requested: make(chan struct{}), Cache: informer.New(informer.Options[*corev1.Pod]{
		Name: "pods that policies name",
		ListWatch: informer.ListWatch(c.home.Config.Client, c.home.Config.Client.CoreV1().Pods(""), func(o *metav1.ListOptions) {
			o.FieldSelector = notTerminal
		}),
		Indexers: cache.Indexers{cache.NamespaceIndex: cache.MetaNamespaceIndexFunc},
		Trim:     trimHomePod, Changed: c.onHomePodChange, PageSize: informer.UserPageSize,
	})}
}

// request starts the watch. It is idempotent.
func (p *homePodCache) request() { p.once.Do(func() { close(p.requested) }) }

func (p *homePodCache) run(ctx context.Context) {
	select {
	case <-p.requested:
		p.Run(ctx)
	case <-ctx.Done():
	}
}

// trimHomePod keeps a pod's identity, labels and addresses.
func trimHomePod(pod *corev1.Pod) {
	*pod = corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{
			Namespace: pod.Namespace, Name: pod.Name, UID: pod.UID, ResourceVersion: pod.ResourceVersion, Labels: pod.Labels,
		},
		Spec:   corev1.PodSpec{NodeName: pod.Spec.NodeName, HostNetwork: pod.Spec.HostNetwork},
		Status: corev1.PodStatus{Phase: pod.Status.Phase, PodIPs: pod.Status.PodIPs},
	}
}

// isAddressable reports whether a policy can select a pod on a real node by its IPs. A host-network pod has the node's
// IPs, and those of a terminal pod may have been reused.
func (c *Controller) isAddressable(pod *corev1.Pod) bool {
	if pod == nil {
		return false
	}

	hasOwnIPs := len(pod.Status.PodIPs) > 0 && !pod.Spec.HostNetwork && !podstatus.IsTerminal(pod)
	return hasOwnIPs && c.home.Pair(pod.Spec.NodeName) == nil
}

// podAddresses returns the IPs, as home sees them, of the selected pods on real nodes.
func (c *Controller) podAddresses(namespace string, selector labels.Selector) []netip.Addr {
	var out []netip.Addr
	for _, pod := range c.pods.Index(cache.NamespaceIndex, namespace) {
		if !c.isAddressable(pod) || !selector.Matches(labels.Set(pod.Labels)) {
			continue
		}
		for _, ip := range pod.Status.PodIPs {
			if a, err := netip.ParseAddr(ip.IP); err == nil {
				out = append(out, a)
			}
		}
	}

	return out
}

// onHomePodChange enqueues the policies that may select a pod, if its labels or IPs have changed.
func (c *Controller) onHomePodChange(before, after *corev1.Pod) {
	wasAddressable := c.isAddressable(before)
	addressable := c.isAddressable(after)
	if !wasAddressable && !addressable {
		return
	}

	unchanged := wasAddressable && addressable &&
		maps.Equal(before.Labels, after.Labels) && slices.Equal(before.Status.PodIPs, after.Status.PodIPs)
	if unchanged {
		return
	}
	namespace := cmp.Or(after, before).Namespace
	for _, policy := range c.policies.Local.Index(cache.NamespaceIndex, namespace) {
		if translate.SelectsPods(policy) {
			c.enqueuePolicy(policy)
		}
	}
	var set labels.Set
	if ns, ok := c.home.Namespaces.Get("", namespace); ok {
		set = ns.Labels
	}
	c.enqueueNamespacePolicies(func(policy *networkingv1.NetworkPolicy) bool { return translate.MatchesNamespace(policy, set) })
}
