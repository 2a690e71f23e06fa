// Command spillway installs Spillway, peers Kubernetes clusters, moves workloads between them and reports their status.
//
// It only reads and writes API objects, such as Peerings, the Secret with the provider's credential, and a temporary
// namespace with pods for benchmarks. The controllers and agents (spillwayd) of both clusters do the work, so kubectl
// or GitOps can do the same.
//
//	spillway peer --context home --remote-context cloud
//	spillway status
//	spillway explain pod/web-0 -n shop
//	spillway doctor cloud --remote-context cloud
//	spillway unpeer cloud
//
// Linked or copied to a file named kubectl-spillway on the PATH, it works as `kubectl spillway`.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/spillway-dev/spillway/cmd/spillway/audit"
	"github.com/spillway-dev/spillway/cmd/spillway/bench"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/doctor"
	"github.com/spillway-dev/spillway/cmd/spillway/explain"
	"github.com/spillway-dev/spillway/cmd/spillway/install"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/access"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/costreport"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/dashboard"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/drain"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/handover"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/migrate"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/offload"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/repatriate"
	"github.com/spillway-dev/spillway/cmd/spillway/peer"
	"github.com/spillway-dev/spillway/cmd/spillway/services"
	"github.com/spillway-dev/spillway/cmd/spillway/status"
	"github.com/spillway-dev/spillway/cmd/spillway/uninstall"
	"github.com/spillway-dev/spillway/cmd/spillway/unpeer"
	"github.com/spillway-dev/spillway/internal/runtime/clidoc"
)

// Exit codes.
const (
	exitOK     = 0
	exitFailed = 1
	exitUsage  = 2
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	code := run(ctx, os.Args, console.Terminal{In: os.Stdin, Out: os.Stdout, Err: os.Stderr})
	stop()
	os.Exit(code)
}

// run executes the command line args (program name first) and returns the exit code.
func run(ctx context.Context, args []string, term console.Terminal) int {
	out := &console.Output{Writer: term.Out}
	term.Out, term.Err = out, &console.Output{Writer: term.Err}
	root := rootCommand(args[0], term)
	root.PersistentPreRun = func(cmd *cobra.Command, _ []string) { out.Raw = machineFormat(cmd, args) != "" }
	root.SetOut(term.Out)
	root.SetErr(term.Err)
	cmd, err := execute(ctx, root, args[1:])
	if err == nil {
		return exitOK
	}
	if format := machineFormat(cmd, args); format != "" && !out.Written { // a printed result already includes the error
		_ = console.PrintFailure(out, format, strings.TrimPrefix(cmd.CommandPath(), cmd.Root().DisplayName()+" "), err)
	}
	style := console.StyleFor(term.Err)
	fmt.Fprintf(term.Err, "%s %s\n", style.Bad("Error:"), err)
	var failed *console.Failure
	if errors.As(err, &failed) {
		return exitFailed
	}
	return exitUsage
}

// execute runs root, unless args contain an invitation, which the message about a wrong flag or argument would repeat.
func execute(ctx context.Context, root *cobra.Command, args []string) (*cobra.Command, error) {
	if err := peer.RejectInvitationArgument(args); err != nil {
		cmd, _, _ := root.Find(args) // returns root for an unknown command
		return cmd, err
	}
	root.SetArgs(args)
	return root.ExecuteContextC(ctx)
}

// machineFormat returns json or yaml if the command line requests that output, and "" otherwise. It also scans args,
// because flag parsing may have failed.
func machineFormat(cmd *cobra.Command, args []string) string {
	format := ""
	if flag := cmd.Flag("output"); flag != nil {
		format = flag.Value.String()
	}
	for i, arg := range args {
		for _, flag := range []string{"-o", "--output"} {
			if rest, ok := strings.CutPrefix(arg, flag); ok && rest != "" {
				format = strings.TrimPrefix(rest, "=")
			} else if ok && i+1 < len(args) {
				format = args[i+1]
			}
		}
	}
	if format == console.FormatJSON || format == console.FormatYAML {
		return format
	}
	return ""
}

const rootExample = `  # install Spillway in both clusters
  spillway install --context home
  spillway install --context cloud

  # let the cluster home run pods in the cluster cloud
  spillway peer --context home --remote-context cloud

  # the same, if each administrator has access to one cluster only
  spillway invite home --context cloud > invitation.txt
  spillway join invitation.txt --context home

  # let the pods of a namespace overflow to the peer
  spillway offload shop --when Burst

  # move a Deployment to the peer and back
  spillway migrate deployment/web -n shop --to cloud
  spillway migrate deployment/web -n shop --to home

  # show the peerings, their capacity and their problems
  spillway status

  # follow the same in a browser
  spillway dashboard

  # explain a pod's placement and its status in the provider
  spillway explain pod/web-0 -n shop

  # list the objects in each peer and data residency violations
  spillway audit

  # show what the pods in peers cost
  spillway cost

  # diagnose pod connectivity between the clusters
  spillway doctor

  # move a workload to a peer in steps
  spillway migrate deployment/web -n shop --to cloud --steps 10,50,100

  # export a Service to peers
  spillway export web -n shop

  # evict all pods from a peer
  spillway drain cloud

  # measure the tunnel's throughput and latency
  spillway bench network

  # bring the pods home and remove the peering
  spillway unpeer cloud

  # remove Spillway from a cluster
  spillway uninstall --context home`

func rootCommand(program string, term console.Terminal) *cobra.Command {
	root := &cobra.Command{
		Use:   "spillway",
		Short: "Lend and borrow capacity between Kubernetes clusters",
		Long: `Spillway lets independent Kubernetes clusters lend each other capacity. A peered cluster appears as a virtual node;
the scheduler binds pods to it, and they run in the peer.

The cluster whose pods run elsewhere is the consumer. The cluster that runs them is the provider.`,
		Example:       rootExample,
		SilenceErrors: true,
		SilenceUsage:  true,
		Args:          console.NoArguments,
		RunE:          func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	if strings.HasPrefix(filepath.Base(program), "kubectl-") {
		root.Annotations = map[string]string{cobra.CommandDisplayNameAnnotation: "kubectl spillway"}
	}
	root.SetFlagErrorFunc(flagError)
	root.AddCommand(subcommands(term)...)
	addCompletion(root)
	rewriteExamples(root, root.DisplayName())
	return root
}

// subcommands returns all top-level commands, in no particular order.
func subcommands(term console.Terminal) []*cobra.Command {
	statusCmd := status.Command(term)
	statusCmd.AddCommand(services.StatusCommand(term))
	return []*cobra.Command{
		peer.InviteCommand(term), peer.JoinCommand(term),
		peer.Command(term), unpeer.Command(term), statusCmd, status.CheckCommand(term), explain.Command(term),
		doctor.Command(term), bench.Command(term),
		install.Command(term), install.UpgradeCommand(term), install.RollbackCommand(term), uninstall.Command(term),
		offload.Command(term), migrate.Command(term), migrate.SwitchCommand(term), handover.Command(term), repatriate.Command(term),
		drain.CordonCommand(term), drain.UncordonCommand(term), drain.Command(term),
		access.RotateCommand(term), access.RevokeCommand(term),
		services.ExportCommand(term), services.UnexportCommand(term),
		audit.Command(term), costreport.Command(term), dashboard.Command(term), versionCommand(term), clidoc.Command(),
	}
}

// rewriteExamples replaces the program name in the examples of cmd and its subcommands.
func rewriteExamples(cmd *cobra.Command, name string) {
	cmd.Example = strings.ReplaceAll(cmd.Example, "  spillway ", "  "+name+" ")
	for _, sub := range cmd.Commands() {
		rewriteExamples(sub, name)
	}
}

// flagError converts a flag parsing error into a usage error with a suggested action.
func flagError(cmd *cobra.Command, err error) error {
	if cmd.HasSubCommands() && !takesArguments(cmd) && cmd.Flags().NArg() > 0 {
		return console.NoArguments(cmd, cmd.Flags().Args())
	}
	var value *pflag.InvalidValueError
	if errors.As(err, &value) && value.GetFlag().Value.Type() == "duration" {
		return console.Usagef("Use a duration like 90s or 2m.", "--%s %q is not a duration", value.GetFlag().Name, value.GetValue())
	}
	return console.Usagef(fmt.Sprintf("'%s --help' lists the flags.", cmd.CommandPath()), "%s", err)
}

// takesArguments reports whether cmd accepts positional arguments besides subcommand names.
func takesArguments(cmd *cobra.Command) bool { return strings.Contains(cmd.Use, " ") }
