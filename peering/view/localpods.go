package view

import (
	"context"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"

	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// localPodCache holds this node's pods that are not twins, and the namespaces of ingress controllers. Its watches start
// with the first Peering that is provider-only or opens pods.
type localPodCache struct {
	pods              *boundedCache[*corev1.Pod]
	ingressNamespaces *informer.Cache[*corev1.Namespace]

	once    sync.Once
	started atomic.Bool
	start   chan struct{} // closed to start the watches
}

func newLocalPodCache(cfg Config) *localPodCache {
	core := cfg.Client.CoreV1()
	return &localPodCache{
		start: make(chan struct{}),
		pods: newBoundedCache(cfg, "other pods on this node",
			informer.ListWatch(cfg.Client, core.Pods(metav1.NamespaceAll), func(o *metav1.ListOptions) {
				o.FieldSelector = fields.OneTermEqualSelector("spec.nodeName", cfg.Node).String()
				o.LabelSelector = "!" + v1alpha1.LabelOrigin
			}), trimLocalPod),
		ingressNamespaces: newWatchCache(cfg, "namespaces of ingress controllers", informer.ListWatch(cfg.Client, core.Namespaces(),
			func(o *metav1.ListOptions) { o.LabelSelector = v1alpha1.LabelIngressController }), trimNamespace),
	}
}

// startIfNeeded starts the watches if the Peering needs them.
func (n *localPodCache) startIfNeeded(p *v1alpha1.Peering) {
	if (isProviderOnly(p) || len(p.Status.OpenPodNamespaces)+len(networkNamespaces(p)) > 0) && hasTunnel(p) {
		n.once.Do(func() {
			n.started.Store(true)
			close(n.start)
		})
	}
}

func (n *localPodCache) run(ctx context.Context) {
	if !waitClosed(ctx, n.start) {
		return
	}
	var wg sync.WaitGroup
	wg.Go(func() { n.pods.run(ctx) })
	n.ingressNamespaces.Run(ctx)
	wg.Wait()
}

// hasSynced reports whether the caches have synced or are not needed.
func (n *localPodCache) hasSynced() bool {
	return !n.started.Load() || (n.pods.hasSynced() && n.ingressNamespaces.HasSynced())
}

// isProviderOnly reports whether this cluster lends to the peer without borrowing from it. Only the peer's own pods may
// then connect to it. If this cluster also borrows, all of its pods must reach their twins in the peer.
func isProviderOnly(p *v1alpha1.Peering) bool { return p.Spec.Share != nil && p.Spec.Borrow == nil }

// nonTenantPodIPs returns the addresses of this node's pods that are neither in the peer's tenant namespaces, nor in those
// that may use its networks, nor in the namespace of its ingress controller.
func nonTenantPodIPs(p *v1alpha1.Peering, in input) []netip.Addr {
	if !isProviderOnly(p) || p.Status.Tenant == nil {
		return nil
	}

	allowedNamespaces := map[string]bool{}
	for _, ns := range p.Status.Tenant.Namespaces {
		allowedNamespaces[ns.RemoteName] = true
	}

	for _, name := range networkNamespaces(p) {
		allowedNamespaces[name] = true
	}

	if class := p.Spec.Share.IngressClassName; class != "" {
		found := false
		for _, ns := range in.ingressNamespaces {
			if ns.Labels[v1alpha1.LabelIngressController] == class {
				allowedNamespaces[ns.Name] = true
				found = true
			}
		}

		if !found {
			return nil // the ingress controller's namespace is not labelled, so any pod may be the controller
		}
	}

	var out []netip.Addr
	for addr, pod := range podsByIP(slices.Concat(in.pods, in.localPods)) {
		if !allowedNamespaces[pod.Namespace] {
			out = append(out, addr)
		}
	}

	slices.SortFunc(out, netip.Addr.Compare)
	return out
}
