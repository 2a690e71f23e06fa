package objects

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"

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

// newHomePodCache caches the pods of home that NetworkPolicies may select.
func newHomePodCache(c *Controller) *lazyCache[*corev1.Pod] {
	notTerminal := fields.AndSelectors(
		fields.OneTermNotEqualSelector("status.phase", string(corev1.PodSucceeded)),
		fields.OneTermNotEqualSelector("status.phase", string(corev1.PodFailed)),
	).String()
	return newLazyCache(informer.Options[*corev1.Pod]{
		Name: "pods that policies name",
		ListWatch: informer.ListWatch(c.home.Config.Client, c.home.Config.Client.CoreV1().Pods(""), func(o *metav1.ListOptions) {
			o.FieldSelector = notTerminal
		}),
		Indexers: cache.Indexers{cache.NamespaceIndex: cache.MetaNamespaceIndexFunc},
		Trim:     trimHomePod, Changed: c.onHomePodChange, PageSize: informer.UserPageSize,
	})
}

// trimHomePod keeps a pod's identity, labels, addresses and named ports.
func trimHomePod(pod *corev1.Pod) {
	ports := namedPorts(pod)
	*pod = corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{
			Namespace: pod.Namespace, Name: pod.Name, UID: pod.UID, ResourceVersion: pod.ResourceVersion, Labels: pod.Labels,
		},
		Spec:   corev1.PodSpec{NodeName: pod.Spec.NodeName, HostNetwork: pod.Spec.HostNetwork},
		Status: corev1.PodStatus{Phase: pod.Status.Phase, PodIPs: pod.Status.PodIPs},
	}
	if len(ports) > 0 {
		pod.Spec.Containers = []corev1.Container{{Ports: ports}}
	}
}

// namedPorts returns the named ports of a pod's containers and sidecars.
func namedPorts(pod *corev1.Pod) []corev1.ContainerPort {
	var ports []corev1.ContainerPort
	for i := range pod.Spec.Containers {
		ports = append(ports, pod.Spec.Containers[i].Ports...)
	}

	for i := range pod.Spec.InitContainers {
		if c := &pod.Spec.InitContainers[i]; c.RestartPolicy != nil && *c.RestartPolicy == corev1.ContainerRestartPolicyAlways {
			ports = append(ports, c.Ports...)
		}
	}
	return slices.DeleteFunc(ports, func(p corev1.ContainerPort) bool { return p.Name == "" })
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

// selectPods returns the selected pods on real nodes.
func (c *Controller) selectPods(namespace string, selector labels.Selector) []*corev1.Pod {
	var out []*corev1.Pod
	for _, pod := range c.pods.Index(cache.NamespaceIndex, namespace) {
		if c.isAddressable(pod) && selector.Matches(labels.Set(pod.Labels)) {
			out = append(out, pod)
		}
	}
	return out
}

// podAddresses returns the IPs, as home sees them, of the selected pods on real nodes.
func (c *Controller) podAddresses(namespace string, selector labels.Selector) []netip.Addr {
	var out []netip.Addr
	for _, pod := range c.selectPods(namespace, selector) {
		out = append(out, podIPs(pod)...)
	}
	return out
}

// podPorts returns the named ports of the selected pods on real nodes.
func (c *Controller) podPorts(namespace string, selector labels.Selector) []translate.PodPort {
	var out []translate.PodPort
	for _, pod := range c.selectPods(namespace, selector) {
		for _, addr := range podIPs(pod) {
			for _, port := range namedPorts(pod) {
				out = append(out, translate.PodPort{Namespace: namespace, Addr: addr, Port: port})
			}
		}
	}
	return out
}

func podIPs(pod *corev1.Pod) []netip.Addr {
	var out []netip.Addr
	for _, ip := range pod.Status.PodIPs {
		if addr, err := netip.ParseAddr(ip.IP); err == nil {
			out = append(out, addr)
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

	unchanged := wasAddressable && addressable && before.UID == after.UID &&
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
	c.enqueueNamespacePolicies(func(policy *networkingv1.NetworkPolicy) bool {
		return translate.MatchesNamespace(policy, set) || translate.ResolvesPortsEverywhere(policy)
	})
}
