// Command spillway peers Kubernetes clusters, un-peers them and shows how their peerings are.
//
// It only writes and reads objects: Peerings, the Secret with the credential that a provider hands out, and, for a
// measurement, a temporary namespace with pods. The controllers and agents (spillwayd) of both clusters do the work;
// everything done here can be done with kubectl or GitOps too.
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
	"github.com/spillway-dev/spillway/cmd/spillway/internal/drain"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/migrate"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/repatriate"
	"github.com/spillway-dev/spillway/cmd/spillway/peer"
	"github.com/spillway-dev/spillway/cmd/spillway/services"
	"github.com/spillway-dev/spillway/cmd/spillway/status"
	"github.com/spillway-dev/spillway/cmd/spillway/uninstall"
	"github.com/spillway-dev/spillway/cmd/spillway/unpeer"
	"github.com/spillway-dev/spillway/internal/clidoc"
)

// Exit codes.
const (
	exitOK     = 0
	exitFailed = 1
	exitUsage  = 2
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	code := run(ctx, os.Args, console.Terminal{Out: os.Stdout, Err: os.Stderr})
	stop()
	os.Exit(code)
}

// run executes the command line args (program name first) and returns the exit code.
func run(ctx context.Context, args []string, term console.Terminal) int {
	out := &console.Output{Writer: term.Out}
	term.Out, term.Err = out, &console.Output{Writer: term.Err}
	root := rootCommand(args[0], term)
	root.PersistentPreRun = func(cmd *cobra.Command, _ []string) { out.Raw = machineFormat(cmd, args) != "" }
	root.SetArgs(args[1:])
	root.SetOut(term.Out)
	root.SetErr(term.Err)
	cmd, err := root.ExecuteContextC(ctx)
	if err == nil {
		return exitOK
	}
	if format := machineFormat(cmd, args); format != "" && !out.Written { // else the result says it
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

// machineFormat is json or yaml when a machine reads along, also where the command line is wrong; else it is empty.
func machineFormat(cmd *cobra.Command, args []string) string {
	said := ""
	if flag := cmd.Flag("output"); flag != nil {
		said = flag.Value.String()
	}
	for i, arg := range args {
		for _, flag := range []string{"-o", "--output"} {
			if rest, ok := strings.CutPrefix(arg, flag); ok && rest != "" {
				said = strings.TrimPrefix(rest, "=")
			} else if ok && i+1 < len(args) {
				said = args[i+1]
			}
		}
	}
	if said == console.FormatJSON || said == console.FormatYAML {
		return said
	}
	return ""
}

const rootExample = `  # put Spillway into both clusters
  spillway install --context home
  spillway install --context cloud

  # the cluster of context home may run pods in the cluster of context cloud
  spillway peer --context home --remote-context cloud

  # run the pods of a Deployment there, and home again
  spillway migrate deployment/web -n shop --to cloud
  spillway migrate deployment/web -n shop --to home

  # which peerings are there, what do they offer, what is wrong
  spillway status

  # why is this pod where it is, and what does the provider say of it
  spillway explain pod/web-0 -n shop

  # what is in which peer, and does it violate a data residency rule
  spillway audit

  # do pods reach each other? if not, which hop fails, and how to mend it
  spillway doctor

  # move a workload to a peer in steps
  spillway migrate deployment/web -n shop --to cloud --steps 10,50,100

  # let peers use a Service
  spillway export web -n shop

  # take all pods away from a peer
  spillway drain cloud

  # what does the tunnel carry
  spillway bench network

  # bring the pods home and forget the peer
  spillway unpeer cloud

  # take Spillway out of a cluster
  spillway uninstall --context home`

func rootCommand(program string, term console.Terminal) *cobra.Command {
	root := &cobra.Command{
		Use:   "spillway",
		Short: "Lend and borrow capacity between Kubernetes clusters",
		Long: `Spillway lets independent Kubernetes clusters lend each other capacity. A peered cluster appears as a virtual node;
the scheduler binds pods to it, and they run in the peer.

The cluster whose pods run elsewhere is the consumer, the one that runs them the provider.`,
		Example:       rootExample,
		SilenceErrors: true,
		SilenceUsage:  true,
		Args:          console.NoArguments,
		RunE:          func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	if strings.HasPrefix(filepath.Base(program), "kubectl-") {
		root.Annotations = map[string]string{cobra.CommandDisplayNameAnnotation: "kubectl spillway"}
	}
	root.SetFlagErrorFunc(explainFlag)
	root.AddCommand(commands(term)...)
	addCompletion(root)
	rename(root, root.DisplayName())
	return root
}

// commands are all there are, in no order.
func commands(term console.Terminal) []*cobra.Command {
	showing := status.Command(term)
	showing.AddCommand(services.StatusCommand(term))
	return []*cobra.Command{
		peer.Command(term), unpeer.Command(term), showing, status.CheckCommand(term), explain.Command(term), doctor.Command(term), bench.Command(term),
		install.Command(term), install.UpgradeCommand(term), install.RollbackCommand(term), uninstall.Command(term),
		migrate.Command(term), migrate.SwitchCommand(term), repatriate.Command(term),
		drain.CordonCommand(term), drain.UncordonCommand(term), drain.Command(term),
		services.ExportCommand(term), services.UnexportCommand(term),
		audit.Command(term), versionCommand(term), clidoc.Command(),
	}
}

// rename makes the examples of cmd and what is below it say how the program is called.
func rename(cmd *cobra.Command, name string) {
	cmd.Example = strings.ReplaceAll(cmd.Example, "  spillway ", "  "+name+" ")
	for _, below := range cmd.Commands() {
		rename(below, name)
	}
}

// explainFlag turns what is wrong with a flag into a sentence.
func explainFlag(cmd *cobra.Command, err error) error {
	if cmd.HasSubCommands() && !takesArguments(cmd) && cmd.Flags().NArg() > 0 {
		return console.NoArguments(cmd, cmd.Flags().Args())
	}
	var value *pflag.InvalidValueError
	if errors.As(err, &value) && value.GetFlag().Value.Type() == "duration" {
		return console.Usagef("Write it like 90s or 2m.", "--%s %q is not a time", value.GetFlag().Name, value.GetValue())
	}
	return console.Usagef(fmt.Sprintf("'%s --help' lists the flags.", cmd.CommandPath()), "%s", err)
}

// takesArguments says whether cmd does something with arguments, besides having commands below it.
func takesArguments(cmd *cobra.Command) bool { return strings.Contains(cmd.Use, " ") }
