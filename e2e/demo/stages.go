//go:build linux

package main

import (
	"context"
	"fmt"
	"os"
	"slices"
)

// step is one step of the demo. It returns an error if its outcome cannot be verified.
type step struct {
	name string
	run  func(*demo, context.Context) error
}

// stage is a sequence of steps that run on one pair of clusters.
type stage struct {
	realNodes bool
	steps     []step
}

// basicSteps show pods running in another cluster. Simulated nodes are sufficient for them.
func basicSteps() []step {
	return []step{{"clusters", (*demo).createClusters}, {"install", (*demo).install}, {"peer", (*demo).peer}, {"deploy", (*demo).deploy},
		{"scale up", (*demo).scaleUp}, {"heal", (*demo).heal}, {"scale down", (*demo).scaleDown}}
}

// advancedSteps cover bursting, migration and unpeering. They show more on real nodes, where pods serve requests.
func advancedSteps() []step {
	return []step{{"peak", (*demo).burst}, {"come home", (*demo).comeHome}, {"migrate", (*demo).migrate}, {"status", (*demo).status},
		{"unpeer", (*demo).unpeer}, {"proof", (*demo).verifyCleanup}}
}

// networkSteps require real nodes.
func networkSteps() []step {
	return []step{{"tunnel", (*demo).checkTunnel}, {"exchange", (*demo).exportService}}
}

// realSteps are networkSteps and advancedSteps, with a database that follows the migration.
func realSteps() []step {
	steps := slices.Concat(networkSteps(), advancedSteps())
	migrate := slices.IndexFunc(steps, func(p step) bool { return p.name == "migrate" })
	return slices.Insert(steps, migrate+1, step{"database", (*demo).moveDatabase})
}

// setupSteps bring new clusters to the state that basicSteps end in, without repeating the scaling and healing steps.
func setupSteps() []step {
	return slices.DeleteFunc(basicSteps(), func(p step) bool { return p.name == "scale up" || p.name == "heal" || p.name == "scale down" })
}

// hostInfo holds the facts that determine which stages run.
type hostInfo struct {
	simulated bool     // -simulated was passed
	root      bool     // running as root
	missing   []string // messages about missing prerequisites of real nodes
	unbuilt   []string // binaries for real nodes that are not compiled yet
}

// stages returns the stages to run, in order, and an explanation for the user.
func (f hostInfo) stages() ([]stage, string) {
	const simulated = "The nodes are simulated: "
	const caveat = "\nAPI servers, schedulers and Spillway are real, but the pods are not processes."
	all := stage{steps: slices.Concat(basicSteps(), advancedSteps())}
	switch {
	case f.simulated:
		return []stage{all}, simulated + "you used -simulated." + caveat
	case !f.root:
		return []stage{all}, simulated + "real ones need root. To see them: sudo make demo" + caveat
	case len(f.missing) > 0:
		return []stage{all}, simulated + f.missing[0] + "." + caveat
	case len(f.unbuilt) > 0:
		return []stage{{steps: basicSteps()}, {realNodes: true, steps: slices.Concat(setupSteps(), realSteps())}},
			"The demo begins with simulated nodes, whose pods are not processes. Meanwhile the programs for real nodes compile in the\n" +
				"background. Then it continues with real ones."
	default:
		return []stage{{realNodes: true, steps: slices.Concat(basicSteps(), realSteps())}},
			"The nodes are real: kubelet and containerd in network namespaces. The pods are processes of this machine."
	}
}

// run runs all stages.
func (d *demo) run(ctx context.Context) error {
	d.out.line("%s\n", d.out.bold("Spillway runs pods of one Kubernetes cluster in another one"))
	stages, err := d.prepare(ctx)
	if err != nil {
		return err
	}

	for i, a := range stages {
		if i > 0 {
			if err := d.switchToRealNodes(ctx); err != nil {
				return err
			}
		}

		d.realNodes = a.realNodes
		d.name = d.labName(i == len(stages)-1)
		for _, p := range a.steps {
			if err := p.run(d, ctx); err != nil {
				return err
			}
			if news := d.background.takeProgress(); news != "" {
				d.out.line("\n%s", d.out.dim(news))
			}
		}
	}

	return nil
}

// switchToRealNodes tears down the simulated clusters and waits for the binaries that real nodes need.
func (d *demo) switchToRealNodes(ctx context.Context) error {
	if err := d.tearDown(ctx); err != nil {
		return err
	}
	d.basicsShown = true
	return d.background.wait(ctx, func(line string) { d.out.line("%s", d.out.dim(line)) })
}

// labName returns the name of a stage's lab. With KEEP=1, the last lab gets a fixed name so that the user can find it.
func (d *demo) labName(last bool) string {
	if d.keep && last {
		return keptLabName
	}
	return fmt.Sprintf("demo-%d", os.Getpid())
}
