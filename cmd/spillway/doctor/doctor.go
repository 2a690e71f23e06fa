// Package doctor is `spillway doctor`: it walks the path between the pods of two clusters, hop by hop, and names the first that fails.
//
// gather.go looks at both clusters; walk, in checks.go, goes through the checks, which judge what it saw and read nothing themselves.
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

// doctorWish is what a user wants examined.
type doctorWish struct {
	local, remote cluster.KubeconfigRef
	remoteGiven   bool
	name          string // of the Peering; empty: the one with the remote, or the only one
	pods          bool
	image         string
	timeout       time.Duration
	format        string
}

// Diagnosis is what doctor prints.
type Diagnosis struct {
	Command string             `json:"command"`
	OK      bool               `json:"ok"`
	Local   *cluster.Side      `json:"local,omitempty"`
	Remote  *cluster.Side      `json:"remote,omitempty"`
	Hops    []hop              `json:"hops"`
	Failed  *hop               `json:"failed,omitempty"` // the first that failed
	Error   *console.JSONError `json:"error,omitempty"`  // why the path could not be walked
	Seconds float64            `json:"seconds"`
}

func Command(term console.Terminal) *cobra.Command {
	var wish doctorWish
	cmd := &cobra.Command{
		Use:   "doctor [NAME]",
		Short: "Find out where the network between two clusters fails",
		Long: `Check every hop between a pod here and one in the peer: Peerings, controllers, agents, kernels, gateways,
names, keys, firewall, handshake, addresses, packet size, routes, translation and probes. With --pods, two small pods
also talk to each other. The first hop that fails is the cause of all later failures. The command says how to repair it,
and ends with exit status 1.

Name the other cluster too (--remote-context): only both ends together can tell in which direction packets get lost. You
can leave out NAME if there is only one Peering, or if --remote-context says which.`,
		Example: `  spillway doctor
  spillway doctor cloud --context home --remote-context cloud

  # also from pod to pod, both ways (in a temporary namespace)
  spillway doctor cloud --remote-context cloud --pods`,
		Args: console.AtMostOneName,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 1 {
				wish.name = args[0]
			}
			if err := wish.complete(); err != nil {
				return err
			}
			return runDoctor(cmd.Context(), term, wish)
		},
	}
	flags := cmd.Flags()
	flags.SortFlags = false
	cluster.AddFlags(flags, &wish.local, &wish.remote)
	flags.BoolVar(&wish.pods, "pods", false, "also start a small pod here and one in the peer, and let them talk to each other")
	flags.StringVar(&wish.image, "image", "", "image of those pods, which takes the arguments of spillwayd (default: the one that spillwayd runs in this cluster)")
	flags.DurationVar(&wish.timeout, "timeout", 2*time.Minute, "how long all of it may take")
	flags.StringVarP(&wish.format, "output", "o", "", "print json or yaml")
	return cmd
}

// complete checks the flags and fills in what follows from others.
func (w *doctorWish) complete() error {
	if w.name != "" {
		if err := peerings.CheckName("NAME", w.name); err != nil {
			return err
		}
	}
	if w.timeout <= 0 {
		return console.Usagef("Give a time like 60s or 2m.", "--timeout %s is not a time to wait", w.timeout)
	}
	w.remoteGiven = w.remote != cluster.KubeconfigRef{}
	w.remote = cluster.RemoteRef(w.local, w.remote)
	return console.CheckFormat(w.format, console.FormatJSON, console.FormatYAML)
}

// doctorRun is one run of doctor.
type doctorRun struct {
	wish         doctorWish
	steps        *console.Steps
	home, remote *cluster.Cluster // remote nil: not named
	atHome       *v1alpha1.Peering
	atRemote     *v1alpha1.Peering
}

func runDoctor(ctx context.Context, term console.Terminal, wish doctorWish) error {
	ctx, cancel := context.WithTimeout(ctx, wish.timeout)
	defer cancel()
	d := &doctorRun{wish: wish, steps: console.NewSteps(term, wish.format)}
	d.steps.W = term.Err // what is shown on the way there; the findings go to out
	d.steps.Style = console.StyleFor(term.Err)
	in, err := d.examine(ctx)
	result := Diagnosis{Command: "doctor", Hops: []hop{}}
	if d.atHome != nil {
		result.Local = cluster.SideOf(d.home, d.atHome.Name)
	}
	if d.atRemote != nil {
		result.Remote = cluster.SideOf(d.remote, d.atRemote.Name)
	}
	if err == nil {
		result.Hops, result.Failed = walk(in)
		err = result.verdict()
	}
	if wish.format == "" {
		d.steps.Clear()
		if printErr := result.print(term.Out); err == nil {
			err = printErr
		}
	}
	return console.Finish(term, d.steps, wish.format, &result, err)
}

// Ended adds how the command went. That a hop fails is no error of its own.
func (d *Diagnosis) Ended(s *console.Steps, bad *console.JSONError) {
	if d.OK, d.Seconds = bad == nil, console.Seconds(s.Elapsed()); d.Failed == nil {
		d.Error = bad
	}
}

// verdict is the error that the first failing hop makes.
func (d Diagnosis) verdict() error {
	if d.Failed == nil {
		return nil
	}
	return console.Problemf(d.Failed.Fix, "the path fails at %q: %s", d.Failed.Name, d.Failed.What)
}

func (d *Diagnosis) print(w io.Writer) error {
	style := console.StyleFor(w)
	marks := map[string]string{hopOK: style.Good("✓"), hopFailed: style.Bad("✗"), hopSkipped: style.Dim("–")}
	for _, h := range d.Hops {
		if _, err := fmt.Fprintf(w, "%s %-22s %s\n", marks[h.Outcome], h.Name, h.What); err != nil {
			return err
		}
	}
	if len(d.Hops) > 0 && d.Failed == nil {
		_, err := fmt.Fprintln(w, "All checked hops work.")
		return err
	}
	return nil
}

// examine gathers what the checks look at.
func (d *doctorRun) examine(ctx context.Context) (in inspection, err error) {
	if d.home, err = cluster.Open(d.wish.local, "cluster"); err != nil {
		return in, err
	}
	if d.wish.remoteGiven {
		if d.remote, err = cluster.Open(d.wish.remote, "other cluster"); err != nil {
			return in, err
		}
	}
	if err := d.find(ctx); err != nil {
		return in, err
	}
	in.sides = []sideView{{context: d.home.Context, flags: d.home.Flags, peering: d.atHome}}
	clusters := []*agents{{cluster: d.home}}
	if d.remote != nil {
		in.sides = append(in.sides, sideView{context: d.remote.Context, flags: d.remote.Flags, peering: d.atRemote})
		clusters = append(clusters, &agents{cluster: d.remote})
	}
	for i, a := range clusters {
		d.steps.Current("looking at " + a.cluster.Title())
		if in.sides[i].peering == nil {
			continue
		}
		if err := in.sides[i].gather(ctx, a); err != nil {
			return in, err
		}
	}
	if in.anyDown() {
		d.steps.Current(fmt.Sprintf("counting packets for %s", countFor))
		if err := in.count(ctx, clusters); err != nil {
			return in, err
		}
	}
	if d.wish.pods && in.mode() != v1alpha1.TunnelModeOff {
		d.steps.Current("making pods")
		in.pods = d.tryPods(ctx)
	}
	in.now = d.home.Clock.Now()
	return in, nil
}

// find reads the Peerings of both clusters.
func (d *doctorRun) find(ctx context.Context) error {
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
	if d.atHome, err = peerings.Pick(d.home, list.Items, d.wish.name, d.remote); err != nil || d.remote == nil {
		return err
	}
	there, err := d.remote.Peerings.List(ctx, metav1.ListOptions{})
	if err != nil {
		return cluster.WrapError(d.remote, "list Peerings", err)
	}
	for i := range there.Items {
		if there.Items[i].Spec.ClusterID == d.home.ID {
			d.atRemote = &there.Items[i]
		}
	}
	return nil
}
