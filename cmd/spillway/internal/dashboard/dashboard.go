// Package dashboard implements `spillway dashboard`, which serves a read-only page on the loopback address.
//
// A monitor keeps a cache in sync with the cluster, with the user's own credentials. buildState turns a snapshot of the
// cache into the state that the page renders, using the code of `spillway status`. The handler serves the embedded page
// and streams each new state to it.
package dashboard

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"os/exec"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/spf13/cobra"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/klog/v2"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/explain"
	"github.com/spillway-dev/spillway/internal/runtime/httpserver"
)

const loopback = "127.0.0.1"

// options holds the parsed command line.
type options struct {
	local      cluster.KubeconfigRef
	namespaces []string
	port       int
	noBrowser  bool
	format     string

	intervals intervals
}

// Command returns `spillway dashboard`.
func Command(term console.Terminal) *cobra.Command {
	opts := options{intervals: defaultIntervals()}
	cmd := &cobra.Command{
		Use:   "dashboard",
		Short: "Open a page that shows where pods run, the free capacity of peers, and the cost",
		Long: `Serve a read-only page with the cluster's problems, peers, pools, workloads, tenants, policies, Migrations, handovers,
exported Services and cost. The page follows the cluster until you interrupt the command.

Nothing is installed in the cluster. The command uses your kubeconfig and your permissions: if you may see only some
namespaces, the page shows those. If you also may not list namespaces, it shows your context's. It never reads the
contents of Secrets, and the page loads nothing from the network.

The server listens on 127.0.0.1 only. The printed URL contains a random token: any user of this machine who has the URL
can see the page.`,
		Example: `  spillway dashboard
  spillway dashboard --context home -n shop,batch

  # on a remote machine, behind ssh -L 8080:127.0.0.1:8080
  spillway dashboard --port 8080 --no-browser`,
		Args: console.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := opts.complete(); err != nil {
				return err
			}
			klog.SetLogger(klog.Logger{}) // client-go logs broken connections, which the page reports
			return console.AsFailure(run(cmd.Context(), term, opts))
		},
	}
	flags := cmd.Flags()
	flags.SortFlags = false
	cluster.AddFlags(flags, &opts.local, nil)
	flags.StringSliceVarP(&opts.namespaces, "namespace", "n", nil, "only these namespaces (default: all that you may see)")
	flags.IntVar(&opts.port, "port", 0, "port on 127.0.0.1 (default: a free one)")
	flags.BoolVar(&opts.noBrowser, "no-browser", false, "only print the URL")
	flags.StringVarP(&opts.format, "output", "o", "", "print the URL as json or yaml")
	return cmd
}

// complete validates the flags and sorts the namespaces.
func (o *options) complete() error {
	if o.port < 0 || o.port > math.MaxUint16 {
		return console.Usagef("Use a number from 1 to 65535, or omit the flag to get a free port.", "--port %d is not a port", o.port)
	}

	slices.Sort(o.namespaces)
	o.namespaces = slices.DeleteFunc(slices.Compact(o.namespaces), func(name string) bool { return name == "" })
	for _, name := range o.namespaces {
		if err := cluster.CheckNamespace(name); err != nil {
			return err
		}
	}

	if len(o.namespaces) > maxNamespaces {
		return console.Usagef("Name fewer, or omit the flag.", "--namespace takes at most %d namespaces", maxNamespaces)
	}
	return console.CheckFormat(o.format, console.FormatJSON, console.FormatYAML)
}

// run serves the page until ctx is done.
func run(ctx context.Context, term console.Terminal, opts options) error {
	kubeconfig, err := cluster.Load(opts.local.Kubeconfig)
	if err != nil {
		return err
	}
	c, err := cluster.OpenContext(kubeconfig, opts.local, "cluster")
	if err != nil {
		return err
	}
	m, err := newMonitor(c, opts, cmp.Or(kubeconfig.Contexts[c.Context].Namespace, metav1.NamespaceDefault))
	if err != nil {
		return err
	}
	listener, err := net.Listen("tcp4", net.JoinHostPort(loopback, strconv.Itoa(opts.port)))
	if err != nil {
		return console.Problemf("Choose another --port, or omit it to get a free one.", "cannot listen on port %d: %s",
			opts.port, cmp.Or(errors.Unwrap(err), err))
	}
	defer listener.Close()

	states := newPublisher(m.cache)
	h := newHandler(listener.Addr().(*net.TCPAddr).Port, states)
	h.explain = func(ctx context.Context, namespace, name string) (explanation, error) {
		home := *c // explain may set the cluster's ID
		report, err := explain.Pod(ctx, kubeconfig, &home, namespace, name)
		if err != nil {
			return explanation{}, err
		}
		return explanation{OK: report.OK, Verdict: report.Verdict, Next: report.Next,
			Details: strings.Trim(report.Details(console.Style{}), "\n"), Command: c.Flags.Spillway("explain", "pod/"+name, "-n", namespace)}, nil
	}
	if err := announce(term, opts, c.Context, h); err != nil {
		return err
	}
	var group sync.WaitGroup
	defer group.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go m.run(ctx) // not awaited: a credential plugin that waits for a login ignores ctx
	group.Go(func() { states.run(ctx, opts.intervals.publish) })
	return serve(ctx, listener, h, term.Err)
}

// serve serves h until ctx is done. It logs only panics, to errOut.
func serve(ctx context.Context, listener net.Listener, h http.Handler, errOut io.Writer) error {
	limits := httpserver.SmallLimits()
	// all clients have the same address
	limits.WriteTimeout = writeTimeout
	limits.MaxConnsPerClient = limits.MaxConns
	log := zap.New(zapcore.NewCore(zapcore.NewConsoleEncoder(zap.NewDevelopmentEncoderConfig()),
		zapcore.Lock(zapcore.AddSync(errOut)), zapcore.ErrorLevel))
	return httpserver.Run(ctx, listener, httpserver.Config{Handler: h, Limits: limits, Log: log})
}

// announce prints the URL, and opens it if the user is at a terminal.
func announce(term console.Terminal, opts options, contextName string, h *handler) error {
	if opts.format != "" {
		return console.Print(term.Out, opts.format, map[string]string{"url": h.url()})
	}
	if _, err := fmt.Fprintln(term.Out, h.url()); err != nil {
		return fmt.Errorf("print the URL: %w", err)
	}

	fmt.Fprintf(term.Err, "Serving the dashboard of context %s. Press Ctrl-C to stop.\n", contextName)
	if opts.noBrowser || !console.StyleFor(term.Out).TTY {
		return nil
	}

	// Other users can read a process's arguments, so they must not contain the token.
	browser := browserCommand(runtime.GOOS, h.newOneTimeURL())
	if err := browser.Start(); err != nil {
		fmt.Fprintf(term.Err, "Open the URL in a browser (%s).\n", err)
		return nil
	}

	go func() { _ = browser.Wait() }() // the user has the URL if it fails
	return nil
}

func browserCommand(goos, url string) *exec.Cmd {
	switch goos {
	case "darwin":
		return exec.Command("open", url)
	case "windows":
		return exec.Command("rundll32", "url.dll,FileProtocolHandler", url)
	}
	return exec.Command("xdg-open", url)
}
