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
	"cmp"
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
	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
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
	"github.com/spillway-dev/spillway/internal/version"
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
	term.Out = out
	term.Err = &console.Output{Writer: term.Err}
	root := rootCommand(args[0], term)
	verbose := root.PersistentFlags().Bool("verbose", false, "log each API request to stderr")
	root.PersistentPreRun = func(cmd *cobra.Command, _ []string) {
		out.Raw = machineFormat(cmd, args) != ""
		if *verbose {
			cmd.SetContext(cluster.WithRequestLog(cmd.Context(), term.Err))
		}
		login(cmd)
	}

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

// login gets the credentials of the clusters that cmd names, before any of its timeouts starts.
func login(cmd *cobra.Command) {
	// version does not need a cluster, and the dashboard shows the wait on its page.
	if cmd.Flag("context") == nil || cmd.Name() == "version" || cmd.Name() == "dashboard" {
		return
	}
	if flagValue(cmd, "prometheus") != "" && cmd.Name() == "cost" {
		return
	}

	local := cluster.KubeconfigRef{Kubeconfig: flagValue(cmd, "kubeconfig"), Context: flagValue(cmd, "context")}
	cluster.Login(local)
	remote := cluster.KubeconfigRef{Kubeconfig: flagValue(cmd, "remote-kubeconfig"),
		Context: cmp.Or(flagValue(cmd, "remote-context"), flagValue(cmd, "management-context"))}
	if remote != (cluster.KubeconfigRef{}) {
		cluster.Login(cluster.RemoteRef(local, remote))
	}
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

const rootExample = `  # install Spillway in two clusters, and let home run pods in cloud
  spillway install --context home
  spillway install --context cloud
  spillway peer --context home --remote-context cloud

  # let the pods of a namespace overflow to the peer, and see where they run
  spillway offload shop --when Burst
  spillway status`

func rootCommand(program string, term console.Terminal) *cobra.Command {
	root := &cobra.Command{
		Use:   "spillway",
		Short: "Lend and borrow capacity between Kubernetes clusters",
		Long: `Spillway lets independent Kubernetes clusters lend each other capacity. A peered cluster appears as a virtual node;
the scheduler binds pods to it, and they run in the peer.

The cluster whose pods run elsewhere is the consumer. The cluster that runs them is the provider.`,
		Example:       rootExample,
		Version:       version.Version(),
		SilenceErrors: true,
		SilenceUsage:  true,
		Args:          console.NoArguments,
		RunE:          func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	if strings.HasPrefix(filepath.Base(program), "kubectl-") {
		root.Annotations = map[string]string{cobra.CommandDisplayNameAnnotation: "kubectl spillway"}
	}
	root.SetFlagErrorFunc(flagError)
	root.SetVersionTemplate("spillway {{.Version}}\n")
	root.Flags().Bool("version", false, "print the client version") // without cobra's -v, which is kubectl's log level
	for _, group := range commandGroups(term) {
		root.AddGroup(&cobra.Group{ID: group.title, Title: group.title + ":"})
		for _, cmd := range group.commands {
			cmd.GroupID = group.title
			root.AddCommand(cmd)
		}
	}
	root.AddCommand(versionCommand(term), clidoc.Command())
	addCompletion(root)
	adjust(root, root.DisplayName())
	return root
}

// commandGroup is a section of the help.
type commandGroup struct {
	title    string
	commands []*cobra.Command
}

// commandGroups returns the top-level commands by task.
func commandGroups(term console.Terminal) []commandGroup {
	statusCmd := status.Command(term)
	statusCmd.AddCommand(services.StatusCommand(term))
	return []commandGroup{
		{"Getting started", []*cobra.Command{install.Command(term), peer.Command(term), offload.Command(term), statusCmd}},
		{"Observing and troubleshooting", []*cobra.Command{dashboard.Command(term), explain.Command(term), doctor.Command(term),
			status.CheckCommand(term), audit.Command(term), costreport.Command(term), bench.Command(term)}},
		{"Moving workloads", []*cobra.Command{migrate.Command(term), migrate.SwitchCommand(term), handover.Command(term), repatriate.Command(term),
			drain.CordonCommand(term), drain.UncordonCommand(term), drain.Command(term)}},
		{"Exporting Services", []*cobra.Command{services.ExportCommand(term), services.UnexportCommand(term)}},
		{"Managing peers and access", []*cobra.Command{peer.InviteCommand(term), peer.JoinCommand(term),
			access.RotateCommand(term), access.RevokeCommand(term), unpeer.Command(term)}},
		{"Managing the installation", []*cobra.Command{install.UpgradeCommand(term), install.RollbackCommand(term), uninstall.Command(term)}},
	}
}

// adjust replaces the program name in the examples of cmd and its subcommands, and lets their durations have days.
func adjust(cmd *cobra.Command, name string) {
	cmd.Example = strings.ReplaceAll(cmd.Example, "  spillway ", "  "+name+" ")
	console.AcceptDays(cmd.Flags())
	for _, sub := range cmd.Commands() {
		adjust(sub, name)
	}
}

// flagError converts a flag parsing error into a usage error with a suggested action.
func flagError(cmd *cobra.Command, err error) error {
	if cmd.HasSubCommands() && !takesArguments(cmd) && cmd.Flags().NArg() > 0 {
		return console.NoArguments(cmd, cmd.Flags().Args())
	}
	var value *pflag.InvalidValueError
	if errors.As(err, &value) && value.GetFlag().Value.Type() == "duration" {
		return console.Usagef("Use a duration like 90s, 2m or 7d.", "--%s %q is not a duration", value.GetFlag().Name, value.GetValue())
	}
	return console.Usagef(fmt.Sprintf("'%s --help' lists the flags.", cmd.CommandPath()), "%s", err)
}

// takesArguments reports whether cmd accepts positional arguments besides subcommand names.
func takesArguments(cmd *cobra.Command) bool { return strings.Contains(cmd.Use, " ") }
