package migrate

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/duration"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/transfers"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// controlOptions holds the options of the subcommands that act on existing Migrations.
type controlOptions struct {
	local           cluster.KubeconfigRef
	namespace, name string
	allNamespaces   bool
	wait            console.WaitFlags // only for commands that write
	yes             bool              // only for rollback and release
	format          string
}

// Row is the printed form of a Migration.
type Row struct {
	Namespace string                      `json:"namespace"`
	Name      string                      `json:"name"`
	To        string                      `json:"to"`
	Phase     string                      `json:"phase"`
	Step      int32                       `json:"step,omitempty"`
	Steps     []int32                     `json:"steps"`
	Share     int32                       `json:"share"`
	Moved     int32                       `json:"moved"`
	Pods      int32                       `json:"pods"`
	Message   string                      `json:"message,omitempty"`
	Workloads []v1alpha1.MigratedWorkload `json:"workloads,omitempty"`
	Transfers []v1alpha1.MigratedVolumes  `json:"transfers,omitempty"`
	Since     *time.Time                  `json:"since,omitempty"`
	// Unreadable lists the fields that cannot be parsed, and their valid values. The Migration is paused while there
	// are any.
	Unreadable string `json:"unreadable,omitempty"`

	Progress string `json:"-"` // only in text output
}

// NewRow returns the Row for m.
func NewRow(m *v1alpha1.Migration) Row {
	r := Row{Namespace: m.Namespace, Name: m.Name, To: destinationOf(m), Phase: string(phaseOf(m)), Step: m.Status.Step, Steps: stepsOf(m),
		Share: m.Status.Share, Message: m.Status.Message, Workloads: m.Status.Workloads, Transfers: m.Status.Transfers,
		Since: console.TimeOf(m.CreationTimestamp), Progress: formatProgress(m,
			false),
		Unreadable: v1alpha1.Unreadable(m, "")}
	r.Moved, r.Pods = countMoved(m)
	return r
}

// controlCommand completes cmd as a subcommand that takes the name of one Migration.
func controlCommand(cmd *cobra.Command, opts *controlOptions, run func(context.Context) error) *cobra.Command {
	cmd.Args = func(_ *cobra.Command, args []string) error {
		if len(args) != 1 {
			return console.Usagef("To list them: spillway migrate list", "%s takes the name of one Migration, but got %d",
				cmd.Name(), len(args))
		}
		return checkMigrationName(args[0])
	}

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		opts.name = args[0]
		if err := opts.validate(); err != nil {
			return err
		}
		return run(cmd.Context())
	}

	opts.addFlags(cmd)
	return cmd
}

func (w *controlOptions) validate() error {
	if err := cluster.CheckNamespace(w.namespace); err != nil {
		return err
	}
	return console.CheckFormat(w.format, console.FormatJSON, console.FormatYAML)
}

func (w *controlOptions) addFlags(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.SortFlags = false
	flags.StringVarP(&w.namespace, "namespace", "n", "", "namespace of the Migration (default: that of the context)")
	flags.StringVarP(&w.format, "output", "o", "", "print json or yaml")
	cluster.AddFlags(flags, &w.local, nil)
}

func statusCommand(term console.Terminal) *cobra.Command {
	var opts controlOptions
	return controlCommand(&cobra.Command{
		Use:   "status NAME",
		Short: "Show the progress of a Migration, and what it waits for",
		Example: `  spillway migrate status web-to-cloud -n shop
  spillway migrate status web-to-cloud -n shop -o json`,
	}, &opts, func(ctx context.Context) error {
		c, m, err := opts.getMigration(ctx)
		if err != nil {
			return console.AsFailure(err)
		}
		if opts.format != "" {
			return console.AsFailure(console.Print(term.Out, opts.format, NewRow(m)))
		}
		return console.AsFailure(printMigration(term.Out, c.Flags, m, c.Clock.Now()))
	})
}

// getMigration returns the named Migration.
func (w controlOptions) getMigration(ctx context.Context) (*cluster.Cluster, *v1alpha1.Migration, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*cluster.RequestTimeout)
	defer cancel()

	c, namespace, err := w.open(ctx)
	if err != nil {
		return nil, nil, err
	}

	m, err := c.Migrations(namespace).Get(ctx, w.name, metav1.GetOptions{})
	if err == nil {
		return c, m, nil
	}
	if !apierrors.IsNotFound(err) {
		return nil, nil, cluster.WrapError(c, "read Migration "+w.name, err)
	}
	return nil, nil, w.notFoundError(ctx, c, namespace)
}

// open connects to the cluster, and returns the namespace with its default applied.
func (w controlOptions) open(ctx context.Context) (c *cluster.Cluster, namespace string, err error) {
	if c, namespace, err = cluster.OpenWithNamespace(w.local, w.namespace); err != nil {
		return nil, "", err
	}
	return c, namespace, cluster.Probe(ctx, c)
}

// notFoundError says that the named Migration does not exist, and lists those that do.
func (w controlOptions) notFoundError(ctx context.Context, c *cluster.Cluster, namespace string) error {
	others, err := listMigrations(ctx, c, namespace)
	if err != nil {
		return err
	}

	var names []string
	for i := range others {
		names = append(names, others[i].Name)
	}

	action := "The namespace has none. To list those of all namespaces: " + c.Flags.Spillway("migrate list --all-namespaces")
	if len(names) > 0 {
		action = "There are: " + console.JoinNames(names, 10) + "."
	}
	return console.Problemf(action, "there is no Migration %q in namespace %q of %s", w.name, namespace, c.Title())
}

func printMigration(w io.Writer, ref cluster.KubeconfigRef, m *v1alpha1.Migration, now time.Time) error {
	var text strings.Builder
	fmt.Fprintf(&text, "Migration %s/%s to %s: %s\n", m.Namespace, m.Name, destinationOf(m), formatProgress(m, true))
	if unreadable := v1alpha1.Unreadable(m, ""); unreadable != "" {
		fmt.Fprintf(&text, "  It is paused until it can be read: %s\n  → Fix it: %s\n", unreadable,
			ref.Kubectl("edit migration", m.Name, "-n", m.Namespace))
	} else if action := NextAction(ref, m); action != "" {
		fmt.Fprintf(&text, "  → %s\n", action)
	}

	if m.Status.StepTime != nil && !IsFinished(m) {
		fmt.Fprintf(&text, "  this step started %s ago\n", duration.HumanDuration(now.Sub(m.Status.StepTime.Time)))
	}

	for _, c := range m.Status.Conditions {
		fmt.Fprintf(&text, "  %-14s %s (%s): %s\n", c.Type, c.Status, c.Reason, console.OrDash(c.Message))
	}

	if len(m.Status.Workloads) > 0 {
		table := tabwriter.NewWriter(&text, 0, 0, 3, ' ', 0)
		fmt.Fprintln(table, "\nWORKLOAD\tFROM\tMOVED")
		for _, moved := range m.Status.Workloads {
			from := moved.From
			from = cmp.Or(from, peerings.Home)
			fmt.Fprintf(table, "%s\t%s\t%d/%d\n", formatWorkload(moved.WorkloadName), from, moved.Moved, moved.Replicas)
		}

		if err := table.Flush(); err != nil {
			return fmt.Errorf("print workloads: %w", err)
		}
	}

	if len(m.Status.Transfers) > 0 {
		text.WriteString("\n")
	}

	for _, t := range m.Status.Transfers {
		fmt.Fprintf(&text, "PVC %s\n", transfers.Describe(t))
	}

	if retained := describeRetained(ref, m, reportedDisks(ref, m)); retained != "" {
		fmt.Fprintf(&text, "\n%s\n", retained)
	}

	_, err := io.WriteString(w, text.String())
	return err
}

// NextAction suggests what the user can do about m, or returns "".
func NextAction(ref cluster.KubeconfigRef, m *v1alpha1.Migration) string {
	switch phaseOf(m) {
	case v1alpha1.MigrationPaused:
		return "To continue: " + subcommand(ref, "resume", m) + "; to roll back: " + subcommand(ref, "rollback", m)
	case v1alpha1.MigrationRefused:
		return "Nothing has moved. Fix the cause and migrate again."
	case v1alpha1.MigrationRolledBack:
		return "The workloads are back where they were. Fix the cause and migrate again."
	}

	if isRollbackBlocked(m) {
		return "Fix the cause and try again: " + subcommand(ref, "resume", m)
	}
	return downtimeAction(ref, m)
}

// HasFailed reports whether m was refused, has paused or rolled back although the user did not ask for it, or cannot
// roll back.
func HasFailed(m *v1alpha1.Migration) bool {
	switch m.Status.Phase {
	case v1alpha1.MigrationRefused:
		return true
	case v1alpha1.MigrationPaused:
		return !m.Spec.Paused && m.Status.ObservedGeneration >= m.Generation
	case v1alpha1.MigrationRollingBack, v1alpha1.MigrationRolledBack:
		return !m.Spec.Rollback || isRollbackBlocked(m)
	}
	return false
}

func listCommand(term console.Terminal) *cobra.Command {
	var opts controlOptions
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List the Migrations of a namespace",
		Example: `  spillway migrate list -n shop
  spillway migrate list --all-namespaces`,
		Args: console.NoArguments,
	}

	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := opts.validate(); err != nil {
			return err
		}
		return console.AsFailure(runList(cmd.Context(), term, opts))
	}

	opts.addFlags(cmd)
	cmd.Flags().BoolVarP(&opts.allNamespaces, "all-namespaces", "A", false, "list the Migrations of all namespaces")
	return cmd
}

func runList(ctx context.Context, term console.Terminal, opts controlOptions) error {
	ctx, cancel := context.WithTimeout(ctx, 2*cluster.RequestTimeout)
	defer cancel()

	c, namespace, err := opts.open(ctx)
	if err != nil {
		return err
	}
	if opts.allNamespaces {
		namespace = metav1.NamespaceAll
	}

	list, err := listMigrations(ctx, c, namespace)
	if err != nil {
		return err
	}

	rows := []Row{}
	for i := range list {
		rows = append(rows, NewRow(&list[i]))
	}

	slices.SortFunc(rows, func(a, b Row) int { return strings.Compare(a.Namespace+"/"+a.Name, b.Namespace+"/"+b.Name) })
	if opts.format != "" {
		return console.Print(term.Out, opts.format, rows)
	}
	return printMigrations(term.Out, c.Flags, rows, namespace, c.Clock.Now())
}

func printMigrations(w io.Writer, ref cluster.KubeconfigRef, rows []Row, namespace string, now time.Time) error {
	if len(rows) == 0 {
		scope := "in this cluster"
		if namespace != "" {
			scope = "in namespace " + namespace
		}
		_, err := fmt.Fprintf(w, "There is no Migration %s. Create one with: %s\n", scope,
			ref.Spillway("migrate deployment/NAME --to PEER"))
		return err
	}

	table := tabwriter.NewWriter(w, 0, 0, 3, ' ', 0)
	fmt.Fprintln(table, "NAMESPACE\tNAME\tTO\tPHASE\tSHARE\tMOVED\tAGE")
	for _, r := range rows {
		age := "-"
		if r.Since != nil {
			age = duration.HumanDuration(now.Sub(*r.Since))
		}
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%d%%\t%d/%d\t%s\n", r.Namespace, r.Name, r.To, r.Phase, r.Share, r.Moved, r.Pods, age)
	}
	return table.Flush()
}
