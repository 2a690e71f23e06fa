package peer

import (
	"cmp"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/nodegroups"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// restPool is the pool that keeps offering the other nodes when a peering gets its first pools.
const restPool = "default"

// poolPlan holds the desired share and borrow, and what is known about the clusters' nodes.
type poolPlan struct {
	share     *v1alpha1.Share
	borrow    *v1alpha1.Borrow
	peered    bool // the provider already has a share for this consumer
	inventory nodegroups.Inventory
	groups    []nodegroups.Group
	homeArchs []string

	addedRest bool // restPool was added
}

// apply adds and changes pools. It removes none, and keeps the pool of each virtual node.
func (p *poolPlan) apply(options []poolOptions) error {
	before := p.share.DeepCopy()
	if len(p.borrow.Pools) == 0 && len(before.Pools) > 0 {
		p.borrow.Pools = []v1alpha1.BorrowedPool{{Name: before.Pools[0].Name}} // what it has borrowed implicitly
	}

	for _, o := range options {
		pool, labels, err := p.findPool(o)
		if err != nil {
			return err
		}
		if err := p.applyGrowth(&pool, o); err != nil {
			return err
		}

		p.setShared(pool)
		if err := p.setBorrowed(pool, labels, o); err != nil {
			return err
		}
	}

	if p.peered && len(before.Pools) == 0 {
		p.keepOffering(before)
	}
	if errs := v1alpha1.ValidatePools(p.share.Pools); len(errs) > 0 {
		return console.Problemf("", "%s", errs[0])
	}
	if len(p.borrow.Pools) > v1alpha1.MaxPools {
		return console.Problemf("Remove some from spec.borrow.pools.", "at most %d pools can be borrowed", v1alpha1.MaxPools)
	}
	return nil
}

// findPool returns the shared, proposed or new pool that o names, with o's selector and taints. labels are proposed for
// its virtual node. A proposed pool does not grow, because only the user may decide to buy nodes.
func (p *poolPlan) findPool(o poolOptions) (pool v1alpha1.SharedPool, labels map[string]string, err error) {
	shared := p.sharedIndex(o.name)
	proposed := slices.IndexFunc(p.groups, func(g nodegroups.Group) bool { return g.Name == o.name })
	switch {
	case shared >= 0:
		pool = p.share.Pools[shared]
	case !o.chosen:
		return pool, nil, console.Problemf("Correct the name, or add --pool "+o.name+".", "pool %q is not shared", o.name)
	case o.selector != nil:
		pool.Name = o.name
	case proposed >= 0:
		pool = p.groups[proposed].SharedPool
		labels = p.groups[proposed].Labels
		pool.Grows = nil
	default:
		action := "Select its nodes with --pool " + o.name + ":LABEL=VALUE"
		if names := p.knownNames(); len(names) > 0 {
			action += ", or use one of these: " + console.JoinNames(names, 2*v1alpha1.MaxPools)
		}
		return pool, nil, console.Problemf(action, "the provider has no pool %q", o.name)
	}

	if o.selector != nil {
		pool.NodeSelector = o.selector
	}
	if o.taints != nil {
		pool.Taints = o.taints
	}
	return pool, labels, nil
}

func (p *poolPlan) sharedIndex(name string) int {
	return slices.IndexFunc(p.share.Pools, func(s v1alpha1.SharedPool) bool { return s.Name == name })
}

func (p *poolPlan) knownNames() []string {
	var names []string
	for _, pool := range p.share.Pools {
		names = append(names, pool.Name)
	}
	for _, g := range p.groups {
		names = append(names, g.Name)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// groupsOf returns the groups that a pool selects. Unlike nodes, they exist while the pool is scaled to zero.
func (p *poolPlan) groupsOf(pool v1alpha1.SharedPool) []nodegroups.Group {
	return slices.DeleteFunc(slices.Clone(p.groups), func(g nodegroups.Group) bool {
		known := maps.Clone(g.NodeSelector)
		maps.Copy(known, g.Labels)
		return !pool.Selects(known, g.Taints)
	})
}

func (p *poolPlan) nodesOf(pool v1alpha1.SharedPool) []corev1.Node {
	return p.inventory.Offered(&v1alpha1.Share{NodeSelector: p.share.NodeSelector, Pools: []v1alpha1.SharedPool{pool}})
}

func (p *poolPlan) applyGrowth(pool *v1alpha1.SharedPool, o poolOptions) error {
	if o.upTo == nil && o.nodeSize == nil && o.startsWithin == nil {
		return nil
	}
	if o.upTo == nil && pool.Grows == nil {
		return console.Problemf("Set its limit too: --pool-up-to "+o.name+":cpu=N,memory=N", "pool %s does not grow", o.name)
	}

	g := cmp.Or(pool.Grows, &v1alpha1.PoolGrowth{})
	g.UpTo = merged(g.UpTo, o.upTo)
	g.NodeSize = merged(g.NodeSize, o.nodeSize)
	g.StartsWithin = cmp.Or(o.startsWithin, g.StartsWithin)
	if pool.Grows == nil {
		size := p.inventory.NodeSize(p.nodesOf(*pool))
		if groups := p.groupsOf(*pool); len(groups) == 1 && groups[0].Grows != nil {
			size = groups[0].Grows.NodeSize
		}
		if size == nil && o.nodeSize == nil {
			return console.Problemf("Say what a new node has free for a pod: --pool-node-size "+o.name+":cpu=N,memory=N",
				"pool %s has no node from which to estimate the size of a new one", o.name)
		}
		g.NodeSize = merged(nodegroups.Clamp(size, g.UpTo), o.nodeSize)
	}

	pool.Grows = g
	return nil
}

// setShared replaces a pool or adds it. A new pool goes last, unless another would then take all its nodes.
func (p *poolPlan) setShared(pool v1alpha1.SharedPool) {
	if i := p.sharedIndex(pool.Name); i >= 0 {
		p.share.Pools[i] = pool
		return
	}
	i := p.coveringIndex(pool)
	if i < 0 {
		i = len(p.share.Pools)
	}
	p.share.Pools = slices.Insert(p.share.Pools, i, pool)
}

func (p *poolPlan) setBorrowed(pool v1alpha1.SharedPool, labels map[string]string, o poolOptions) error {
	i := slices.IndexFunc(p.borrow.Pools, func(b v1alpha1.BorrowedPool) bool { return b.Name == pool.Name })
	if i < 0 {
		if !o.chosen && o.nodeLabels == nil && o.nodeTaints == nil {
			return nil // only the provider's side changes
		}
		i = len(p.borrow.Pools)
		p.borrow.Pools = append(p.borrow.Pools, v1alpha1.BorrowedPool{Name: pool.Name, Labels: labels, Taints: p.archTaints(pool)})
	}

	b := &p.borrow.Pools[i]
	b.Labels = merged(b.Labels, o.nodeLabels)
	if o.nodeTaints != nil {
		b.Taints = o.nodeTaints
	}

	// The taints of both sides follow the same rules.
	if errs := v1alpha1.ValidatePools([]v1alpha1.SharedPool{linuxPool(restPool, b.Taints)}); len(errs) > 0 {
		return console.Problemf("", "--pool-node-taints %s: %s", b.Name, errs[0].Message)
	}
	return nil
}

// archTaints returns the taint that keeps home's images off a pool of another architecture.
func (p *poolPlan) archTaints(pool v1alpha1.SharedPool) []string {
	archs := nodegroups.Architectures(p.nodesOf(pool))
	for _, g := range p.groupsOf(pool) {
		archs = append(archs, g.NodeSelector[corev1.LabelArchStable])
	}

	if arch := cmp.Or(pool.NodeSelector[corev1.LabelArchStable], p.share.NodeSelector[corev1.LabelArchStable]); arch != "" {
		archs = []string{arch}
	}
	if len(archs) == 0 || slices.ContainsFunc(archs, func(a string) bool { return a == "" || slices.Contains(p.homeArchs, a) }) {
		return nil
	}
	return []string{corev1.LabelArchStable + "=" + archs[0]}
}

// keepOffering adds restPool for the nodes that were offered before and are in no pool now. It gets the existing
// virtual node, whose pods run on these nodes.
func (p *poolPlan) keepOffering(before *v1alpha1.Share) {
	offered := map[string]bool{}
	for _, n := range p.inventory.Offered(p.share) {
		offered[n.Name] = true
	}

	lost := slices.DeleteFunc(p.inventory.Offered(before), func(n corev1.Node) bool { return offered[n.Name] })
	rest := linuxPool(restPool, nil)
	unknown := len(p.inventory.Nodes) == 0 // the user may not list nodes
	if len(lost) == 0 && (!unknown || p.covers(rest)) {
		return
	}
	if p.sharedIndex(rest.Name) >= 0 {
		rest.Name += "-rest"
	}
	if archs := nodegroups.Architectures(lost); len(archs) == 1 {
		rest.NodeSelector[corev1.LabelArchStable] = archs[0]
	}

	// Running twins count towards the first pool, so rest goes as far to the front as it can without taking nodes.
	at := 0
	for i, pool := range p.share.Pools {
		if len(pool.Taints) == 0 {
			at = i + 1
		}
	}

	p.share.Pools = slices.Insert(p.share.Pools, at, rest)
	p.borrow.Pools = slices.Insert(p.borrow.Pools, 0, v1alpha1.BorrowedPool{Name: rest.Name, Taints: p.archTaints(rest)})
	p.addedRest = true
}

// covers reports whether a shared pool selects all nodes of pool.
func (p *poolPlan) covers(pool v1alpha1.SharedPool) bool { return p.coveringIndex(pool) >= 0 }

func (p *poolPlan) coveringIndex(pool v1alpha1.SharedPool) int {
	return slices.IndexFunc(p.share.Pools, func(s v1alpha1.SharedPool) bool {
		return s.Selects(pool.NodeSelector, pool.Taints)
	})
}

func linuxPool(name string, taints []string) v1alpha1.SharedPool {
	return v1alpha1.SharedPool{Name: name, NodeSelector: map[string]string{corev1.LabelOSStable: "linux"}, Taints: taints}
}

// checkNodes returns an error if a pool's virtual node cannot have its name. nodes are the consumer's.
func (p *poolPlan) checkNodes(peering string, nodes []corev1.Node) error {
	for _, pool := range p.borrow.Pools {
		name := v1alpha1.PoolNodeOf(peering, p.borrow, pool.Name)
		if len(name) > validation.DNS1123LabelMaxLength {
			return console.Problemf("Give the pool a shorter name.",
				"the virtual node of pool %s would be called %s, which has more than 63 characters", pool.Name, name)
		}
		if slices.ContainsFunc(nodes, func(n corev1.Node) bool { return n.Name == name && n.Labels[v1alpha1.LabelPeer] != peering }) {
			return console.Problemf("Give the pool another name.",
				"there is already a node %q, and it is not a virtual node of Peering %q", name, peering)
		}
	}

	return nil
}

// merged returns base with the entries of changes, or nil if there are none.
func merged[M ~map[K]V, K comparable, V any](base, changes M) M {
	if len(base)+len(changes) == 0 {
		return nil
	}
	out := M{}
	maps.Copy(out, base)
	maps.Copy(out, changes)
	return out
}
