package view

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"

	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/peering/podnet"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// podCIDRCache watches the ConfigMap in which the controller publishes the pod CIDRs of each node. Only gateways watch
// it.
type podCIDRCache struct {
	onDemand
	cfg        Config
	configMaps atomic.Pointer[informer.Cache[*corev1.ConfigMap]]
}

func newPodCIDRCache(cfg Config) *podCIDRCache {
	return &podCIDRCache{cfg: cfg, onDemand: newOnDemand()}
}

// run watches the ConfigMap while needed returns true, until ctx is done.
func (p *podCIDRCache) run(ctx context.Context, needed func() bool) {
	p.onDemand.run(ctx, needed, func(ctx context.Context) {
		configMaps := newWatchCache(p.cfg, "pod CIDRs",
			informer.ListWatch(p.cfg.Client, p.cfg.Client.CoreV1().ConfigMaps(v1alpha1.SystemNamespace),
				func(o *metav1.ListOptions) {
					o.FieldSelector = fields.OneTermEqualSelector("metadata.name", v1alpha1.PodsConfigMap).String()
				}), trimConfigMap)

		p.configMaps.Store(configMaps)
		var wg sync.WaitGroup
		wg.Go(func() {
			if waitClosed(ctx, configMaps.Synced()) {
				p.cfg.Changed()
			}
		})

		configMaps.Run(ctx)
		wg.Wait()
		p.configMaps.Store(nil)
	})
}

func (p *podCIDRCache) hasSynced() bool {
	configMaps := p.configMaps.Load()
	return configMaps != nil && configMaps.HasSynced()
}

// byNode returns the unparsed pod CIDRs of each node.
func (p *podCIDRCache) byNode() map[string]string {
	if configMaps := p.configMaps.Load(); configMaps != nil {
		if cm, ok := configMaps.Get(v1alpha1.SystemNamespace, v1alpha1.PodsConfigMap); ok {
			return cm.Data
		}
	}
	return nil
}

// needsPodCIDRs reports whether this node is a gateway that must read the pod CIDRs from the ConfigMap.
func (v *View) needsPodCIDRs() bool {
	return usesPodCIDRConfigMap(v.peerings.List()) && isGateway(v.cfg.Node, v.nodes.List())
}

// usesPodCIDRConfigMap reports whether the pod CIDRs come from the controller's ConfigMap instead of the Node objects.
func usesPodCIDRConfigMap(peerings []*v1alpha1.Peering) bool {
	return slices.ContainsFunc(peerings, func(p *v1alpha1.Peering) bool {
		return hasTunnel(p) && p.Status.Tunnel.PodSource != "" && p.Status.Tunnel.PodSource != string(podnet.PodCIDRs)
	})
}
