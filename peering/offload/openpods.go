package offload

import (
	"slices"

	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// OpenPods returns status.openPodNamespaces for the namespaces that are open to a peer. before is the field's previous
// value. Policies cannot be evaluated while none of the peer's virtual nodes is known, so entries are then only
// removed.
func (p *Policies) OpenPods(peering *v1alpha1.Peering, namespaces []string, before []v1alpha1.OpenPodNamespace) (out []v1alpha1.OpenPodNamespace) {
	var nodes []policy.VirtualNode
	p.mu.RLock()
	for _, n := range p.nodes {
		if n.Peer == peering.Name {
			nodes = append(nodes, n.VirtualNode)
		}
	}
	p.mu.RUnlock()

	if len(nodes) == 0 {
		return slices.DeleteFunc(slices.Clone(before), func(o v1alpha1.OpenPodNamespace) bool { return !slices.Contains(namespaces, o.Name) })
	}

	disabledDigests := p.reader.DisabledDigests()
	for _, name := range namespaces {
		ns, found := p.reader.Namespace(name)
		if !found {
			continue
		}
		if rules, open := p.Set(name).OpenPodRules(ns, peering.Name, nodes); open {
			out = append(out, v1alpha1.OpenPodNamespace{Name: name, Rules: slices.Clip(rules), DisabledDigests: disabledDigests[name]})
		}
	}

	return out
}
