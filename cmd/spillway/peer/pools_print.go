package peer

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/nodegroups"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// PoolResult is a shared pool and, if it is borrowed, its virtual node.
type PoolResult struct {
	v1alpha1.SharedPool `json:",inline"`
	Node                string            `json:"node,omitempty"`
	NodeLabels          map[string]string `json:"nodeLabels,omitempty"`
	NodeTaints          []string          `json:"nodeTaints,omitempty"`
}

// Proposal lists pools that the provider could share too.
type Proposal struct {
	Pools []nodegroups.Group `json:"pools"`
	// Args are the flags that choose all of them.
	Args []string `json:"args"`
	// Command is the command line that adds them. It is absent in a dry run, whose other flags are not applied yet.
	Command string `json:"command,omitempty"`
}

// describeShared describes the provider's side of the pool.
func (r PoolResult) describeShared() string {
	text := describePool(r.SharedPool)
	if r.Grows != nil {
		text += "; grows up to " + formatResources(r.Grows.UpTo) + " with nodes of " + formatResources(r.Grows.NodeSize)
	}
	return text
}

func (r PoolResult) String() string {
	text := r.describeShared()
	if r.Node == "" {
		return text + "; not borrowed"
	}
	text += "; virtual node " + r.Node
	if len(r.NodeTaints) > 0 {
		text += ", for pods that tolerate " + strings.Join(r.NodeTaints, ",")
	}
	return text
}

func describePool(pool v1alpha1.SharedPool) string {
	text := pool.Name + ": " + labels.Set(pool.NodeSelector).String()
	if len(pool.Taints) > 0 {
		text += ", tainted " + strings.Join(pool.Taints, ",")
	}
	return text
}

func formatResources(list corev1.ResourceList) string {
	var pairs []string
	for _, name := range slices.Sorted(maps.Keys(list)) {
		q := list[name]
		pairs = append(pairs, fmt.Sprintf("%s=%s", name, q.String()))
	}
	return strings.Join(pairs, ",")
}

func (p *peerRun) poolResults() []PoolResult {
	var results []PoolResult
	borrowed := p.plan.borrow.Pools
	for i, pool := range p.plan.share.Pools {
		r := PoolResult{SharedPool: pool}
		if p.consumer == nil { // the consumer chooses its virtual nodes when it joins
			results = append(results, r)
			continue
		}

		if j := slices.IndexFunc(borrowed, func(b v1alpha1.BorrowedPool) bool { return b.Name == pool.Name }); j >= 0 {
			r.Node = v1alpha1.PoolNodeOf(p.name, p.plan.borrow, pool.Name)
			r.NodeLabels = borrowed[j].Labels
			r.NodeTaints = borrowed[j].Taints
		} else if i == 0 && len(borrowed) == 0 {
			r.Node = v1alpha1.VirtualNodeOf(p.name, p.plan.borrow)
		}
		results = append(results, r)
	}

	return results
}

// proposed returns the groups that are not shared yet, or none if pools would change nothing.
func (p *poolPlan) proposed() []nodegroups.Group {
	if len(p.groups) == 1 && p.groups[0].Grows == nil && len(p.groups[0].Taints) == 0 {
		return nil
	}
	groups := slices.DeleteFunc(slices.Clone(p.groups), func(g nodegroups.Group) bool {
		return p.sharedIndex(g.Name) >= 0 || p.covers(g.SharedPool) ||
			len(v1alpha1.ValidatePools([]v1alpha1.SharedPool{g.SharedPool})) > 0
	})
	return groups[:max(0, min(len(groups), v1alpha1.MaxPools-len(p.share.Pools)))]
}

// poolArgs returns the flags that choose a group. They spell out its limits, so that the user sees what may be bought.
func poolArgs(g nodegroups.Group) []string {
	args := []string{"--pool", g.Name}
	if g.Grows != nil {
		args = append(args, "--pool-up-to", g.Name+":"+formatResources(g.Grows.UpTo),
			"--pool-node-size", g.Name+":"+formatResources(g.Grows.NodeSize))
	}
	return args
}

// proposal returns nil if there is nothing to propose, or the user has just chosen pools.
func (p *peerRun) proposal() *Proposal {
	groups := p.plan.proposed()
	if len(groups) == 0 || len(p.options.pools) > 0 {
		return nil
	}

	proposal := &Proposal{Pools: groups}
	for _, g := range groups {
		proposal.Args = append(proposal.Args, poolArgs(g)...)
	}

	if !p.options.dryRun {
		proposal.Command = p.peerCommand() + " " + strings.Join(proposal.Args, " ")
	}
	return proposal
}

// peerCommand returns the command that changes this peering.
func (p *peerRun) peerCommand() string {
	if p.consumer == nil {
		return p.inviteCommand()
	}

	args := []string{"peer"}
	if p.options.name != "" {
		args = append(args, "--name", p.name)
	}
	if p.options.consumerName != "" {
		args = append(args, "--consumer-name", p.consumerName)
	}
	return p.consumer.Ref().SpillwayWithRemote(p.provider.Ref(), args...)
}

// inviteCommand returns the command that issues another invitation with the same address.
func (p *peerRun) inviteCommand() string {
	args := []string{"invite", p.consumerName}
	if p.options.remoteServer != "" {
		args = append(args, "--server", p.options.remoteServer)
	}
	if desiredVia(nil, p.tunnel, p.options.via) == v1alpha1.APIViaTunnel {
		args = append(args, "--api-via tunnel")
	}
	return p.provider.Ref().Spillway(args...)
}

func (p *peerRun) printProposal() {
	proposal := p.proposal()
	if proposal == nil {
		return
	}

	p.steps.Headline("%s could share these pools, each as a virtual node:", p.provider.Context)
	var lines []string
	cost := ""
	for _, g := range proposal.Pools {
		text := describePool(g.SharedPool) + "; " + console.Plural(g.Nodes, "node")
		if g.Grows != nil {
			text = text + ", can grow"
			cost = " (--pool-up-to lets your pods add nodes, which may cost money)"
		}
		if len(g.Guessed) > 0 {
			text += " (guessed: " + strings.Join(g.Guessed, ", ") + ")"
		}

		p.steps.Note("%s", text)
		lines = append(lines, strings.Join(poolArgs(g), " "))
	}

	if p.options.dryRun {
		p.steps.Headline("Add the flags of those that you want%s:\n  %s", cost, strings.Join(lines, " \\\n  "))
		return
	}

	p.steps.Headline("Keep the lines of those that you want%s:\n  %s \\\n    %s", cost, p.peerCommand(),
		strings.Join(lines, " \\\n    "))
}
