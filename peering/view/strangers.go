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

	"github.com/spillway-dev/spillway/internal/informer"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// neighbours are this node's pods that nobody's cluster has sent here, and the namespaces of ingress controllers. They are watched from the first
// guarded Peering on.
type neighbours struct {
	pods        *boundedCache[*corev1.Pod]
	controllers *informer.Cache[*corev1.Namespace]

	once  sync.Once
	asked atomic.Bool
	start chan struct{} // closed when they are to run
}

func newNeighbours(cfg Config) *neighbours {
	core := cfg.Client.CoreV1()
	return &neighbours{
		start: make(chan struct{}),
		pods: newBoundedCache(cfg, "other pods on this node", informer.ListWatch(cfg.Client, core.Pods(metav1.NamespaceAll), func(o *metav1.ListOptions) {
			o.FieldSelector = fields.OneTermEqualSelector("spec.nodeName", cfg.Node).String()
			o.LabelSelector = "!" + v1alpha1.LabelOrigin
		}), trimPod),
		controllers: watched(cfg, "namespaces of ingress controllers", informer.ListWatch(cfg.Client, core.Namespaces(),
			func(o *metav1.ListOptions) { o.LabelSelector = v1alpha1.LabelIngressController }), trimNamespace),
	}
}

// ask has them watched if a Peering needs them.
func (n *neighbours) ask(p *v1alpha1.Peering) {
	if guarded(p) && joined(p) {
		n.once.Do(func() { n.asked.Store(true); close(n.start) })
	}
}

func (n *neighbours) run(ctx context.Context) {
	if !closed(ctx, n.start) {
		return
	}
	var wg sync.WaitGroup
	wg.Go(func() { n.pods.run(ctx) })
	n.controllers.Run(ctx)
	wg.Wait()
}

// synced says whether they are known, if anybody has to know them.
func (n *neighbours) synced() bool {
	return !n.asked.Load() || n.pods.hasSynced() && n.controllers.HasSynced()
}

// guarded says whether nobody but its own pods may reach the peer: where both lend, our pods there are reached by all of ours.
func guarded(p *v1alpha1.Peering) bool { return p.Spec.Share != nil && p.Spec.Borrow == nil }

// strangers are the addresses of this node's pods that are neither in the peer's namespaces nor serve its Ingresses.
func strangers(p *v1alpha1.Peering, in input) []netip.Addr {
	if !guarded(p) || p.Status.Tenant == nil {
		return nil
	}
	friends := map[string]bool{}
	for _, ns := range p.Status.Tenant.Namespaces {
		friends[ns.RemoteName] = true
	}
	if class := p.Spec.Share.IngressClassName; class != "" {
		serves := false
		for _, ns := range in.controllers {
			if ns.Labels[v1alpha1.LabelIngressController] == class {
				friends[ns.Name], serves = true, true
			}
		}
		if !serves {
			return nil // nobody has said which pods serve the Ingresses, and they do
		}
	}
	var out []netip.Addr
	for addr, pod := range owners(slices.Concat(in.pods, in.neighbours)) {
		if !friends[pod.Namespace] {
			out = append(out, addr)
		}
	}
	slices.SortFunc(out, netip.Addr.Compare)
	return out
}
