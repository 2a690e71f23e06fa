package view

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"

	"github.com/spillway-dev/spillway/internal/informer"
	"github.com/spillway-dev/spillway/peering/podnet"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// places is where the pods of other nodes are, as the controller tells gateways. Other nodes do not watch it.
type places struct {
	onDemand
	cfg  Config
	told atomic.Pointer[informer.Cache[*corev1.ConfigMap]]
}

func newPlaces(cfg Config) *places { return &places{cfg: cfg, onDemand: newOnDemand()} }

// run watches while needed says so, until ctx ends.
func (p *places) run(ctx context.Context, needed func() bool) {
	p.onDemand.run(ctx, needed, func(ctx context.Context) {
		told := watched(p.cfg, "where pods are", informer.ListWatch(p.cfg.Client, p.cfg.Client.CoreV1().ConfigMaps(v1alpha1.SystemNamespace),
			func(o *metav1.ListOptions) {
				o.FieldSelector = fields.OneTermEqualSelector("metadata.name", v1alpha1.PodsConfigMap).String()
			}), trimConfigMap)
		p.told.Store(told)
		var wg sync.WaitGroup
		wg.Go(func() {
			if closed(ctx, told.Synced()) {
				p.cfg.Changed()
			}
		})
		told.Run(ctx)
		wg.Wait()
		p.told.Store(nil)
	})
}

func (p *places) synced() bool {
	told := p.told.Load()
	return told != nil && told.HasSynced()
}

// nodes has the ranges of each node under its name, as text.
func (p *places) nodes() map[string]string {
	if told := p.told.Load(); told != nil {
		if cm, ok := told.Get(v1alpha1.SystemNamespace, v1alpha1.PodsConfigMap); ok {
			return cm.Data
		}
	}
	return nil
}

// needsPlaces says whether this node is a gateway, and the Nodes do not say where pods are.
func (v *View) needsPlaces() bool {
	return told(v.peerings.List()) && gateway(v.cfg.Node, v.nodes.List())
}

// told says whether only the controller knows where pods are.
func told(peerings []*v1alpha1.Peering) bool {
	return slices.ContainsFunc(peerings, func(p *v1alpha1.Peering) bool {
		return joined(p) && p.Status.Tunnel.PodSource != "" && p.Status.Tunnel.PodSource != string(podnet.PodCIDRs)
	})
}
