//go:build linux

package main

import (
	"context"
	"fmt"
	"os"
	"slices"
)

// part is one step of the story. It returns an error when what it claims has not come true.
type part struct {
	name string
	play func(*demo, context.Context) error
}

// act is what is told on one pair of clusters.
type act struct {
	real  bool // the nodes are
	parts []part
}

// beginning shows pods that run in another cluster; simulated nodes are enough for that.
func beginning() []part {
	return []part{{"clusters", (*demo).twoClusters}, {"install", (*demo).install}, {"peer", (*demo).peer}, {"deploy", (*demo).deploy},
		{"scale up", (*demo).scaleUp}, {"heal", (*demo).heal}, {"scale down", (*demo).scaleDown}}
}

// conclusion shows what is worth more with pods that answer each other.
func conclusion() []part {
	return []part{{"peak", (*demo).peak}, {"come home", (*demo).comeHome}, {"migrate", (*demo).migrate}, {"status", (*demo).status},
		{"unpeer", (*demo).unpeer}, {"proof", (*demo).proof}}
}

// tunnel is for real nodes only.
func tunnel() []part {
	return []part{{"tunnel", (*demo).tunnel}, {"exchange", (*demo).exchange}}
}

// again leads to the same point as the beginning, when that has been told.
func again() []part {
	return slices.DeleteFunc(beginning(), func(p part) bool { return p.name == "scale up" || p.name == "heal" || p.name == "scale down" })
}

// findings are what decides how the story is told.
type findings struct {
	simulated bool     // asked for
	root      bool     // the user is
	missing   []string // what real nodes lack on this machine, as sentences
	unbuilt   []string // programs that real nodes need and that have yet to be compiled
}

// acts says on which clusters the story is told, one pair after the other, and why.
func (f findings) acts() ([]act, string) {
	const simulated = "The nodes are simulated: "
	const means = "\nAPI servers, schedulers and Spillway are real, but the pods are not processes."
	all := act{parts: slices.Concat(beginning(), conclusion())}
	switch {
	case f.simulated:
		return []act{all}, simulated + "you used -simulated." + means
	case !f.root:
		return []act{all}, simulated + "real ones need root. To see them: sudo make demo" + means
	case len(f.missing) > 0:
		return []act{all}, simulated + f.missing[0] + "." + means
	case len(f.unbuilt) > 0:
		return []act{{parts: beginning()}, {real: true, parts: slices.Concat(again(), tunnel(), conclusion())}},
			"The demo begins with simulated nodes, whose pods are not processes. Meanwhile the programs for real nodes compile in the\n" +
				"background. Then it continues with real ones."
	default:
		return []act{{real: true, parts: slices.Concat(beginning(), tunnel(), conclusion())}},
			"The nodes are real: kubelet and containerd in network namespaces. The pods are processes of this machine."
	}
}

// play tells the story.
func (d *demo) play(ctx context.Context) error {
	d.show.plain("%s\n", d.show.strong("Spillway runs pods of one Kubernetes cluster in another one"))
	acts, err := d.prepare(ctx)
	if err != nil {
		return err
	}
	for i, a := range acts {
		if i > 0 {
			if err := d.change(ctx); err != nil {
				return err
			}
		}
		d.real, d.name = a.real, d.nameOf(i == len(acts)-1)
		for _, p := range a.parts {
			if err := p.play(d, ctx); err != nil {
				return err
			}
			if news := d.behind.news(); news != "" {
				d.show.plain("\n%s", d.show.dim(news))
			}
		}
	}
	return nil
}

// change takes the simulated clusters away, and waits until there can be real ones.
func (d *demo) change(ctx context.Context) error {
	if err := d.takeAway(ctx); err != nil {
		return err
	}
	d.told = true
	return d.behind.wait(ctx, func(line string) { d.show.plain("%s", d.show.dim(line)) })
}

// nameOf is the name of a lab: that of the last one is known to who keeps it.
func (d *demo) nameOf(last bool) string {
	if d.keep && last {
		return keptName
	}
	return fmt.Sprintf("demo-%d", os.Getpid())
}
