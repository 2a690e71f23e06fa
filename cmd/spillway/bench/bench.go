// Package bench implements `spillway bench`, which measures the pod network through the tunnel and, as a baseline,
// within the cluster.
//
// `spillway doctor --pods` also uses its Fixture.
package bench

import (
	"context"
	"fmt"
	"io"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/internal/network/netbench"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

type options struct {
	local    cluster.KubeconfigRef
	name     string // name of the Peering; if empty, the only one that borrows
	image    string
	duration time.Duration
	count    int
	timeout  time.Duration
	format   string
}

const formatTable = "table"

// Result is what bench network prints.
type Result struct {
	Command string             `json:"command"`
	OK      bool               `json:"ok"`
	Peering string             `json:"peering,omitempty"`
	Image   string             `json:"image,omitempty"`
	Tunnel  *measurement       `json:"tunnel,omitempty"` // from a local pod to a pod in the peer
	Beside  *measurement       `json:"beside,omitempty"` // baseline between two local pods
	Steps   []console.Step     `json:"steps"`
	Error   *console.JSONError `json:"error,omitempty"`
	Seconds float64            `json:"seconds"`
}

// measurement holds the results for one pair of pods.
type measurement struct {
	Client string `json:"client"` // node name
	Server string `json:"server"` // node name
	netbench.Measurements
}

// Command returns `spillway bench`.
func Command(term console.Terminal) *cobra.Command {
	bench := &cobra.Command{
		Use:   "bench",
		Short: "Measure the network performance of a peering",
		Args:  console.NoArguments,
		RunE:  func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	var opts options
	network := &cobra.Command{
		Use:   "network [NAME]",
		Short: "Measure throughput and round trips between pods, through the tunnel and without it",
		Long: `Measure the network between a pod here and one in the peer, and between two pods here for comparison: TCP
throughput in both directions, and round trips of TCP and UDP. The pods run in a temporary namespace, which is removed
at the end, also if you press Ctrl-C. Other traffic at the same time changes the result.

The pods use Spillway's own image, unless you specify another with --image.`,
		Example: `  spillway bench network
  spillway bench network cloud --duration 10s
  spillway bench network cloud --image registry.example.org/spillwayd:v1 -o json`,
		Args: console.AtMostOneName,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 1 {
				opts.name = args[0]
			}
			if err := opts.validate(); err != nil {
				return err
			}
			return runBench(cmd.Context(), term, opts)
		},
	}
	flags := network.Flags()
	flags.SortFlags = false
	cluster.AddFlags(flags, &opts.local, nil)
	flags.StringVar(&opts.image, "image", "",
		"image of the pods; must accept the arguments of spillwayd (default: this cluster's spillwayd image)")
	flags.DurationVar(&opts.duration, "duration", 5*time.Second, "duration of each throughput test")
	flags.IntVar(&opts.count, "count", 1000, "number of round trips for each of TCP and UDP")
	flags.DurationVar(&opts.timeout, "timeout", 3*time.Minute, "time limit for the whole benchmark")
	flags.StringVarP(&opts.format, "output", "o", formatTable, "table, json or yaml (with json or yaml, progress goes to stderr)")
	bench.AddCommand(network)
	return bench
}

func (o *options) validate() error {
	if o.name != "" {
		if err := peerings.CheckName("NAME", o.name); err != nil {
			return err
		}
	}

	switch {
	case o.duration < 100*time.Millisecond || o.duration > time.Minute:
		return console.Usagef("Use a duration from 100ms to 1m.", "--duration %s is out of range", o.duration)
	case o.count < 10 || o.count > 100000:
		return console.Usagef("Use a number from 10 to 100000.", "--count %d is out of range", o.count)
	case o.timeout <= 0:
		return console.Usagef("Use a duration like 60s or 2m.", "--timeout %s must be positive", o.timeout)
	}

	return console.CheckFormat(o.format, formatTable, console.FormatJSON, console.FormatYAML)
}

// runner holds the state of one run of bench network.
type runner struct {
	opts    options
	steps   *console.Steps
	home    *cluster.Cluster
	fixture *Fixture
	result  Result
}

func runBench(ctx context.Context, term console.Terminal, opts options) error {
	ctx, cancel := context.WithTimeout(ctx, opts.timeout)
	defer cancel()

	r := &runner{opts: opts, steps: console.NewSteps(term, opts.format), result: Result{Command: "bench network"}}
	err := r.run(ctx)
	format := opts.format
	if format == formatTable {
		format = ""
		if err == nil {
			err = r.result.print(term.Out)
		}
	}
	return console.Finish(term, r.steps, format, &r.result, err)
}

// Ended records the steps and the error of the command.
func (r *Result) Ended(s *console.Steps, failure *console.JSONError) {
	r.OK = failure == nil
	r.Error = failure
	r.Steps = s.Done
	r.Seconds = console.Seconds(s.Elapsed())
}

func (r *runner) run(ctx context.Context) (err error) {
	if r.home, err = cluster.Open(r.opts.local, "consumer"); err != nil {
		return err
	}

	var peering *v1alpha1.Peering
	err = r.steps.Run("the Peering exists", func() (result string, err error) {
		peering, err = r.findPeering(ctx)
		if err != nil {
			return "", err
		}
		r.result.Peering = peering.Name
		return peering.Name, nil
	})
	if err != nil {
		return err
	}
	defer func() {
		if r.fixture == nil || r.fixture.namespace == "" {
			return
		}
		cleanupErr := r.steps.Run("temporary namespace is gone", func() (string, error) { return "", r.fixture.Cleanup(ctx) })
		if err == nil {
			err = cleanupErr
		}
	}()

	err = r.steps.Run("temporary namespace", func() (result string, err error) {
		r.fixture, err = NewFixture(ctx, r.home, peering, r.opts.image, r.steps)
		r.result.Image = r.fixture.image
		return r.fixture.namespace, err
	})
	if err != nil {
		return err
	}
	return r.measure(ctx)
}

// findPeering selects the Peering, and checks the user's permissions and the tunnel.
func (r *runner) findPeering(ctx context.Context) (*v1alpha1.Peering, error) {
	if err := cluster.Probe(ctx, r.home); err != nil {
		return nil, err
	}

	permissions := []cluster.Permission{{Verb: "create", Resource: "namespaces"},
		{Verb: "delete", Resource: "namespaces"}, {Verb: "create", Resource: "pods"},
		{Verb: "watch", Resource: "pods"}}
	if err := cluster.CheckPermissions(ctx, r.home, permissions); err != nil {
		return nil, err
	}

	peerings, err := peerings.List(ctx, r.home, r.opts.name)
	if err != nil {
		return nil, err
	}

	peering, err := pickBorrowing(r.home, peerings)
	if err != nil {
		return nil, err
	}
	return peering, checkTunnel(r.home.Flags, peering)
}

// pickBorrowing returns the only Peering that borrows.
func pickBorrowing(c *cluster.Cluster, all []v1alpha1.Peering) (*v1alpha1.Peering, error) {
	var found []v1alpha1.Peering
	for _, p := range all {
		if p.Spec.Borrow != nil {
			found = append(found, p)
		}
	}

	switch {
	case len(found) == 1:
		return &found[0], nil
	case len(found) > 1:
		return nil, console.Problemf("Name one of: "+peerings.Names(found)+".", "%s borrows from %d clusters", c.Title(), len(found))
	}
	return nil, console.Problemf(peerings.HowToPeer(c.Ref()), "%s does not borrow from any peer, so it cannot run pods in one", c.Title())
}

// checkTunnel returns an error if pods of the two clusters cannot reach each other.
func checkTunnel(ref cluster.KubeconfigRef, p *v1alpha1.Peering) error {
	switch {
	case peerings.ModeOf(p) == v1alpha1.TunnelModeOff:
		return console.Problemf("Enable the tunnel: spillway peer --tunnel Tunnel with both contexts.",
			"the tunnel of Peering %q is Off, so pods in the peer are unreachable", p.Name)
	case peerings.ModeOf(p) == v1alpha1.TunnelModeTunnel && !peerings.IsConditionTrue(p, v1alpha1.ConditionTunnelUp):
		what, do := peerings.ExplainNotReady(ref, p, []string{v1alpha1.ConditionTunnelUp})
		return console.Problemf(do, "the tunnel of Peering %q is not up: %s", p.Name, what)
	}
	return nil
}

// measure creates the servers, then measures the baseline and the tunnel in turn from the same node.
func (r *runner) measure(ctx context.Context) error {
	servers := map[string]*measurement{localServer: {}, remoteServer: {}}
	for _, name := range []string{localServer, remoteServer} {
		err := r.steps.Run("pod "+name+" is created", func() (string, error) {
			return "", r.fixture.createPod(ctx, podOptions{name: name, args: []string{"serve"}, remote: name == remoteServer})
		})
		if err != nil {
			return err
		}
	}

	node := ""
	for _, run := range []struct {
		server string
		title  string
		result **measurement
	}{{localServer, "measured without the tunnel", &r.result.Beside}, {remoteServer, "measured through the tunnel", &r.result.Tunnel}} {
		var server = servers[run.server]
		err := r.steps.Run(run.title, func() (string, error) {
			pod, err := r.fixture.waitForRunning(ctx, run.server)
			if err != nil {
				return "", err
			}

			address, err := podIP(pod)
			if err != nil {
				return "", err
			}

			server.Server = pod.Spec.NodeName
			args := []string{"--duration", r.opts.duration.String(), "--count", fmt.Sprint(r.opts.count)}
			got, client, err := r.fixture.measure(ctx, podOptions{name: run.server + "-client", args: args, node: node}, address)
			if err != nil {
				return "", err
			}

			node = client.Spec.NodeName
			server.Client = node
			server.Measurements = got
			*run.result = server
			return fmt.Sprintf("%s up, %s down", bitRate(got.UpBitsPerSecond), bitRate(got.DownBitsPerSecond)), nil
		})
		if err != nil {
			return err
		}
	}

	return nil
}

// print writes r as a table.
func (r Result) print(w io.Writer) error {
	fmt.Fprintf(w, "\nFrom a pod on %s to one on %s (through the tunnel) and to one on %s (beside it):\n\n",
		r.Tunnel.Client, r.Tunnel.Server, r.Beside.Server)
	table := tabwriter.NewWriter(w, 0, 0, 3, ' ', 0)
	fmt.Fprintln(table, "\tTUNNEL\tBESIDE\tRATIO")

	for _, line := range []struct {
		name   string
		get    func(*measurement) float64
		format func(float64) string
	}{
		{"TCP to the peer", func(m *measurement) float64 { return m.UpBitsPerSecond }, bitRate},
		{"TCP from the peer", func(m *measurement) float64 { return m.DownBitsPerSecond }, bitRate},
		{"TCP round trip, median", func(m *measurement) float64 { return m.TCP.MedianMicros }, micros},
		{"TCP round trip, p99", func(m *measurement) float64 { return m.TCP.P99Micros }, micros},
		{"UDP round trip, median", func(m *measurement) float64 { return m.UDP.MedianMicros }, micros},
		{"UDP round trip, p99", func(m *measurement) float64 { return m.UDP.P99Micros }, micros},
		{"UDP lost", func(m *measurement) float64 { return 100 * float64(m.UDP.Lost) / float64(max(m.UDP.Count, 1)) },
			func(v float64) string { return fmt.Sprintf("%.1f %%", v) }},
	} {
		a := line.get(r.Tunnel)
		b := line.get(r.Beside)
		ratio := "-"
		if b > 0 {
			ratio = fmt.Sprintf("%.2f", a/b)
		}
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\n", line.name, line.format(a), line.format(b), ratio)
	}

	return table.Flush()
}

func micros(v float64) string { return console.Milliseconds(time.Duration(v) * time.Microsecond) }

// bitRate formats bits per second like "940 Mbit/s" or "3.1 Gbit/s".
func bitRate(v float64) string {
	for _, unit := range []string{"bit/s", "kbit/s", "Mbit/s"} {
		if v < 1000 {
			return fmt.Sprintf("%.0f %s", v, unit)
		}
		v /= 1000
	}
	return fmt.Sprintf("%.1f Gbit/s", v)
}
