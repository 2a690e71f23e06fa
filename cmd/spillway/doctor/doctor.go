// Package doctor implements `spillway doctor`, which checks the path between the pods of two clusters hop by hop and
// reports the first failure.
//
// gather.go reads a snapshot of both clusters, and canary_run.go adds the results of test pods. The checks, listed in
// checks.go, are pure functions of the snapshot.
package doctor

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// options holds the arguments and flags of the command.
type options struct {
	local, remote cluster.KubeconfigRef
	hasRemote     bool
	name          string // Peering name; if empty, the Peering with the remote cluster, or the only one
	pods          bool
	yes           bool // pools may grow
	image         string
	timeout       time.Duration
	format        string
	bundle        string // path of the archive to write
}

// Diagnosis is the output of doctor.
type Diagnosis struct {
	Command  string             `json:"command"`
	OK       bool               `json:"ok"`
	Local    *cluster.Side      `json:"local,omitempty"`
	Remote   *cluster.Side      `json:"remote,omitempty"`
	Hops     []hop              `json:"hops"`
	Failed   *hop               `json:"failed,omitempty"`   // the first failed hop
	Capacity []console.Finding  `json:"capacity,omitempty"` // virtual nodes, pools and autoscalers
	Error    *console.JSONError `json:"error,omitempty"`    // why the checks could not run, or a problem in Capacity
	Bundle   string             `json:"bundle,omitempty"`   // path of the archive that was written
	Seconds  float64            `json:"seconds"`
}

func Command(term console.Terminal) *cobra.Command {
	var opts options
	cmd := &cobra.Command{
		Use:   "doctor [NAME]",
		Short: "Find out where the network between two clusters fails",
		Long: `Check every hop between a pod here and one in the peer: Peerings, controllers, agents, kernels, gateways,
names, keys, firewall, handshake, addresses, packet size, routes, translation and probes. With --pods, two small pods
also connect to each other. The first hop that fails is the cause of all later failures. The command says how to fix it,
and exits with status 1.

--pods also runs canaries in each pool: twins that resolve a name, and call a Service and the API server at home. The
command asks before it makes a pool add a node. Without a terminal it skips such a pool, unless you give --yes.

It also checks each virtual node and pool, and whether a provider's pools suit its autoscaler. Warnings do not
change the exit status.

Specify the other cluster too (--remote-context): both ends are needed to find in which direction packets are lost. You
can omit NAME if there is only one Peering, or if --remote-context identifies it.

--bundle also writes an archive for a bug report, even if the checks fail: the result, versions, Spillway's objects,
Nodes, StorageClasses, the gateways' EndpointSlices, handover records, Events and logs. It has no Secret, token, key or
value of an environment variable. It does have names and addresses.`,
		Example: `  spillway doctor
  spillway doctor cloud --context home --remote-context cloud

  # also from pod to pod, and with canaries in each pool (in a temporary namespace)
  spillway doctor cloud --remote-context cloud --pods

  # for a bug report
  spillway doctor --remote-context cloud --bundle spillway.tar.gz`,
		Args: console.AtMostOneName,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 1 {
				opts.name = args[0]
			}
			if err := opts.complete(); err != nil {
				return err
			}
			return runDoctor(cmd.Context(), term, opts)
		},
	}
	flags := cmd.Flags()
	flags.SortFlags = false
	cluster.AddFlags(flags, &opts.local, &opts.remote)
	cluster.AddClusterAPIFlags(flags, &opts.remote)
	flags.BoolVar(&opts.pods, "pods", false, "also run canaries in each pool, and test the connection between a pod here and one in the peer")
	flags.BoolVarP(&opts.yes, "yes", "y", false, "let pools add a node for a canary, without asking")
	flags.StringVar(&opts.image, "image", "",
		"image of those pods; must accept the arguments of spillwayd (default: this cluster's spillwayd image)")
	flags.StringVar(&opts.bundle, "bundle", "", "also write a tar.gz `file` for a bug report")
	flags.DurationVar(&opts.timeout, "timeout", 2*time.Minute, "time limit for the checks, and again for each stage of --pods; a new node also gets its pool's startsWithin")
	flags.StringVarP(&opts.format, "output", "o", "", "print json or yaml")
	return cmd
}

// complete validates the flags and sets defaults.
func (o *options) complete() error {
	if o.name != "" {
		if err := peerings.CheckName("NAME", o.name); err != nil {
			return err
		}
	}
	if err := console.CheckTimeout(o.timeout); err != nil {
		return err
	}

	o.hasRemote = o.remote != cluster.KubeconfigRef{}
	o.remote = cluster.RemoteRef(o.local, o.remote)
	return console.CheckFormat(o.format, console.FormatJSON, console.FormatYAML)
}

// runner holds the state of one run.
type runner struct {
	opts          options
	steps         *console.Steps
	home, remote  *cluster.Cluster // remote is nil without --remote-context
	homePeering   *v1alpha1.Peering
	remotePeering *v1alpha1.Peering
}

func runDoctor(ctx context.Context, term console.Terminal, opts options) error {
	checkCtx, cancel := context.WithTimeout(ctx, opts.timeout)
	defer cancel()

	d := &runner{opts: opts, steps: console.NewSteps(term, opts.format)}
	d.steps.W = term.Err // progress goes to stderr, results to stdout
	d.steps.Style = console.StyleFor(term.Err)
	snap, err := d.gather(checkCtx)
	if err == nil && opts.pods && checkPeerings(snap).outcome == hopOK {
		d.runTestPods(ctx, term, &snap)
		err = ctx.Err() // interrupted canaries have no verdict
	}

	result := Diagnosis{Command: "doctor", Hops: []hop{}}
	if d.homePeering != nil {
		result.Local = cluster.SideOf(d.home, d.homePeering.Name)
	}
	if d.remotePeering != nil {
		result.Remote = cluster.SideOf(d.remote, d.remotePeering.Name)
	}
	if err == nil {
		result.Hops, result.Failed = runChecks(snap)
		result.Capacity = checkCapacity(snap)
		err = result.err()
	}

	if opts.bundle != "" {
		if bundleErr := d.writeBundle(ctx, term.Err, result, err); bundleErr != nil {
			result.Failed = nil
			err = bundleErr
		} else {
			result.Bundle = opts.bundle
		}
	}

	if opts.format == "" {
		d.steps.Clear()
		printErr := result.print(term.Out)
		if err == nil {
			err = printErr
		}
	}
	return console.Finish(term, d.steps, opts.format, &result, err)
}

// Ended records the outcome of the command. A failed hop is reported in Failed, not in Error.
func (d *Diagnosis) Ended(s *console.Steps, failure *console.JSONError) {
	d.OK = failure == nil
	d.Seconds = console.Seconds(s.Elapsed())
	if d.Failed == nil {
		d.Error = failure
	}
}

// err returns the error for the first failed hop, or else for the first problem with capacity, or nil.
func (d Diagnosis) err() error {
	if d.Failed != nil {
		return console.Problemf(d.Failed.Fix, "the path fails at %q: %s", d.Failed.Name, d.Failed.Message)
	}
	for _, f := range d.Capacity {
		if f.Level == console.LevelProblem {
			return console.Problemf(f.Action, "%s", f.Message)
		}
	}
	return nil
}

func (d *Diagnosis) print(w io.Writer) error {
	style := console.StyleFor(w)
	marks := map[string]string{hopOK: style.Good("✓"), hopFailed: style.Bad("✗"), hopSkipped: style.Dim("–")}
	for _, h := range d.Hops {
		if _, err := fmt.Fprintf(w, "%s %-22s %s\n", marks[h.Outcome], h.Name, h.Message); err != nil {
			return err
		}
	}

	if len(d.Hops) > 0 && d.Failed == nil {
		if _, err := fmt.Fprintln(w, "All checked hops work."); err != nil {
			return err
		}
	}

	for _, f := range d.Capacity {
		mark := style.Bad("✗")
		text := f.String()
		switch f.Level {
		case console.LevelOK:
			mark = style.Good("✓")
			text = f.Message
		case console.LevelWarning:
			mark = style.Warn("!")
		}

		if _, err := fmt.Fprintf(w, "%s %-22s %s\n", mark, f.Check, text); err != nil {
			return err
		}
	}

	return nil
}

// gather reads the snapshot that the checks need.
func (d *runner) gather(ctx context.Context) (snap snapshot, err error) {
	if d.home, err = cluster.Open(d.opts.local, "cluster"); err != nil {
		return snap, err
	}
	if d.opts.hasRemote {
		if d.remote, err = cluster.OpenRemote(ctx, d.opts.remote, "other cluster"); err != nil {
			return snap, err
		}
	}
	if err := d.findPeerings(ctx); err != nil {
		return snap, err
	}

	snap.clusters = []clusterState{{context: d.home.Context, flags: d.home.Flags, peering: d.homePeering}}
	clients := []*agentClient{{cluster: d.home}}
	if d.remote != nil {
		snap.clusters = append(snap.clusters, clusterState{context: d.remote.Context, flags: d.remote.Flags, peering: d.remotePeering})
		clients = append(clients, &agentClient{cluster: d.remote})
	}

	for i, a := range clients {
		d.steps.Current("inspecting " + a.cluster.Title())
		if snap.clusters[i].peering == nil {
			continue
		}
		if err := snap.clusters[i].gather(ctx, a); err != nil {
			return snap, err
		}
	}

	if snap.hasPathDown() {
		d.steps.Current(fmt.Sprintf("counting packets for %s", trafficSampleDuration))
		if err := snap.sampleTraffic(ctx, clients); err != nil {
			return snap, err
		}
	}

	snap.now = d.home.Clock.Now()
	return snap, nil
}

// findPeerings finds the Peering of each cluster for the other.
func (d *runner) findPeerings(ctx context.Context) error {
	for _, c := range []*cluster.Cluster{d.home, d.remote} {
		if c == nil {
			continue
		}
		if err := cluster.Probe(ctx, c); err != nil {
			return err
		}
		if err := cluster.ReadID(ctx, c); err != nil {
			return err
		}
	}

	list, err := d.home.Peerings.List(ctx, metav1.ListOptions{})
	if err != nil {
		return cluster.WrapError(d.home, "list Peerings", err)
	}
	if len(list.Items) == 0 {
		return console.Problemf(peerings.HowToPeer(d.home.Ref()), "%s is not peered with any cluster", d.home.Title())
	}
	if d.homePeering, err = peerings.Pick(d.home, list.Items, d.opts.name, d.remote); err != nil || d.remote == nil {
		return err
	}

	remoteList, err := d.remote.Peerings.List(ctx, metav1.ListOptions{})
	if err != nil {
		return cluster.WrapError(d.remote, "list Peerings", err)
	}

	for i := range remoteList.Items {
		if remoteList.Items[i].Spec.ClusterID == d.home.ID {
			d.remotePeering = &remoteList.Items[i]
		}
	}
	return nil
}
