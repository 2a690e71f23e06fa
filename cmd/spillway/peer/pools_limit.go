package peer

import (
	"cmp"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/nodegroups"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// parseUpTo parses --up-to, which becomes share.resources and lets pools grow.
func (f *peerFlags) parseUpTo(options *peerOptions) (err error) {
	if !f.changed("up-to") {
		return nil
	}
	if f.changed("share-resources") {
		return console.Usagef("List all limits in --up-to.", "--up-to cannot be combined with --share-resources")
	}
	if options.upTo, err = parseResources("--up-to", f.upTo); err != nil {
		return err
	}
	if options.upTo.Cpu().Sign() <= 0 && options.upTo.Memory().Sign() <= 0 {
		return console.Usagef("Use a limit like cpu=32 or cpu=32,memory=128Gi.", "--up-to %q allows no cpu or memory", f.upTo)
	}

	return nil
}

// withLimit returns the options that let pools grow up to limit: those that --pool names, or else all ordinary ones.
func (p *poolPlan) withLimit(options []poolOptions, limit corev1.ResourceList) []poolOptions {
	options = slices.Clone(options)
	if !slices.ContainsFunc(options, func(o poolOptions) bool { return o.chosen }) {
		options = p.adoptOrdinary(options)
	}

	for i := range options {
		o := &options[i]
		growth := p.growthOf(*o)
		if !o.chosen || o.upTo != nil || growth == nil {
			continue
		}
		o.upTo = limitGrowth(growth, limit)
		o.nodeSize = merged(nodegroups.Clamp(growth.NodeSize, o.upTo), o.nodeSize)
	}

	return options
}

// adoptOrdinary returns the given options with the pools for ordinary pods marked as chosen, as if --pool had named
// them. These are the shared pools that grow, and the proposed pools that have nodes or can grow.
func (p *poolPlan) adoptOrdinary(given []poolOptions) (options []poolOptions) {
	var names []string
	for _, pool := range p.share.Pools {
		if pool.Grows != nil && len(pool.Taints) == 0 && len(p.archTaints(pool)) == 0 && len(pool.Grows.UpTo) <= 2 {
			names = append(names, pool.Name)
		}
	}

	proposed := p.proposed()
	for _, g := range p.groups {
		isNew := slices.ContainsFunc(proposed, func(o nodegroups.Group) bool { return o.Name == g.Name })
		hasCapacity := g.Nodes > 0 || g.Grows != nil
		sharedAndGrows := g.Grows != nil && p.sharedIndex(g.Name) >= 0
		offers := (isNew && hasCapacity) || sharedAndGrows
		if offers && g.IsOrdinary(p.homeArchs) && !p.withholds(g) && !slices.Contains(names, g.Name) {
			names = append(names, g.Name)
		}
	}

	for _, name := range names {
		o := poolOptions{name: name}
		if i := slices.IndexFunc(given, func(o poolOptions) bool { return o.name == name }); i >= 0 {
			o = given[i]
			given = slices.Delete(given, i, i+1)
		}
		o.chosen = true
		options = append(options, o)
	}

	return append(options, given...)
}

// growthOf returns the node size of a pool, and in UpTo the limit of its autoscaler if that is known. It returns nil if no
// autoscaler is known to add nodes.
func (p *poolPlan) growthOf(o poolOptions) *v1alpha1.PoolGrowth {
	pool, _, err := p.findPool(o)
	if err != nil {
		return nil // apply reports it
	}

	var growth v1alpha1.PoolGrowth
	if groups := p.groupsOf(pool); len(groups) == 1 && groups[0].Grows != nil {
		growth = *groups[0].Grows
		if slices.Contains(groups[0].Guessed, "upTo") {
			growth.UpTo = nil
		}
	}

	if pool.Grows != nil && (growth.NodeSize == nil || !isClamped(pool.Grows)) {
		growth.NodeSize = pool.Grows.NodeSize // the user may have corrected it
	}

	growth.NodeSize = merged(growth.NodeSize, o.nodeSize)
	if growth.NodeSize.Cpu().IsZero() || growth.NodeSize.Memory().IsZero() {
		return nil
	}
	return &growth
}

// isClamped reports whether a pool's node size may have been lowered to its limit.
func isClamped(g *v1alpha1.PoolGrowth) bool {
	return g.NodeSize.Cpu().Equal(*g.UpTo.Cpu()) || g.NodeSize.Memory().Equal(*g.UpTo.Memory())
}

// limitGrowth returns a pool's upTo for the limit of --up-to, capped by the autoscaler's own limit. A resource that
// limit omits is scaled by the node size: a limit with the CPU of three nodes also gives the memory of three nodes.
func limitGrowth(g *v1alpha1.PoolGrowth, limit corev1.ResourceList) corev1.ResourceList {
	const mebibyte = 1 << 20
	by := corev1.ResourceCPU
	if limit.Cpu().IsZero() {
		by = corev1.ResourceMemory
	}

	nodes := limit.Name(by, resource.DecimalSI).AsApproximateFloat64() / g.NodeSize.Name(by, resource.DecimalSI).AsApproximateFloat64()
	upTo := corev1.ResourceList{}
	for name, size := range g.NodeSize {
		q, listed := limit[name]
		n := min(size.AsApproximateFloat64()*nodes, v1alpha1.MaxPoolQuantity)
		switch {
		case listed:
		case name == corev1.ResourceMemory:
			q = *resource.NewQuantity(int64(n/mebibyte+0.5)*mebibyte, resource.BinarySI)
		default:
			q = *resource.NewQuantity(max(1, int64(n+0.5)), cmp.Or(size.Format, resource.DecimalSI))
		}

		if most, known := g.UpTo[name]; known && most.Cmp(q) < 0 {
			q = most
		}
		upTo[name] = q
	}

	return upTo
}

// reportLimit prints what --up-to allows, or warns that it lets no pool grow.
func (p *peerRun) reportLimit() []console.Finding {
	switch {
	case p.options.upTo == nil:
	case slices.ContainsFunc(p.plan.share.Pools, func(pool v1alpha1.SharedPool) bool { return pool.Grows != nil }):
		p.steps.DeferNote("Pods may request up to %s in all pools together. New nodes cost money.", formatResources(p.plan.share.Resources))
	default:
		return []console.Finding{console.Warn("pools",
			"If it has an autoscaler, describe a node group: --pool NAME:LABEL=VALUE --pool-node-size NAME:cpu=N,memory=N",
			"no node group of %s is known to grow, so --up-to only limits the use of its existing nodes", p.provider.Context)}
	}
	return nil
}
