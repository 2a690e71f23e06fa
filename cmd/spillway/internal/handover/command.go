// Package handover implements `spillway handover`. It reads both clusters, and applies the steps of internal/handover.
package handover

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/internal/handover"
)

type options struct {
	handover.Options
	goal          handover.Goal
	namespace     string
	local, remote cluster.KubeconfigRef
	filenames     []string // files, directories, or - for stdin
	recursive     bool
	skipChecks    []string
	skip          []handover.Precondition // the parsed skipChecks
	dryRun, yes   bool
	timeout       time.Duration
	format        string
}

// Command returns `spillway handover`.
func Command(term console.Terminal) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "handover",
		Short: "Let a provider run a namespace natively, to end a migration",
		Long: `Hand a namespace over to a provider, the cloud, so that it no longer needs this cluster, home. The commands need
administrator access to both. Each one continues where it stopped if you repeat it.`,
		Example: `  spillway handover start shop --remote-context cloud
  spillway handover finish shop --remote-context cloud`,
		Args: console.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(startCommand(term), newCommand(term, &options{goal: handover.Rollback}, &cobra.Command{
		Short: "Return a namespace that is being handed over",
		Long: `Run the workloads through home again, on the same disks, so that no write is lost, and delete their copies in the
cloud. If the copies were changed, the command lists the differences and asks. It keeps Secrets and ConfigMaps that were
edited in the cloud. This works until spillway handover finish.

The command stops no pod whose replacement could not start, as while the cloud is cordoned. If a rollback does not
complete, spillway handover start runs the workloads in the cloud again.`,
		Example: "  spillway handover rollback shop --remote-context cloud",
	}), newCommand(term, &options{goal: handover.Finish}, &cobra.Command{
		Short: "Delete the workloads of a handed-over namespace at home",
		Long: `Delete the workloads, HPAs, PVCs and Migrations of the namespace at home. Its Services stay for their callers, and
the disks stay in the cloud. This cannot be undone; at a terminal, the command asks first. Afterwards, point kubectl, Helm,
Argo CD or Flux at the cloud: an admission policy, the fence, keeps them from starting the workloads at home again.

The command refuses if a native pod is not Ready, or if a workload was added or configuration has changed at home.`,
		Example: "  spillway handover finish shop --remote-context cloud",
	}), fenceCommand(term))
	return cmd
}

func startCommand(term console.Terminal) *cobra.Command {
	o := &options{goal: handover.Start}
	cmd := newCommand(term, o, &cobra.Command{
		Short: "Run the workloads of a namespace natively in a provider",
		Long: `Create the namespace in the cloud, with its Services and configuration, and move its Deployments, StatefulSets and
CronJobs there, one at a time. Each Service leads to the pods of both clusters meanwhile, and afterwards.

A Deployment is Ready in the cloud before it stops at home, unless it has a PVC, a RoleBinding or the strategy Recreate.
Each pod of a StatefulSet restarts once, on the disk that spillway migrate --volumes has filled. If a pod that had to stop
is not Ready again within --timeout, the command rolls back.

Repeat the command to copy Secrets and ConfigMaps that have changed at home, or to restore what was deleted in the cloud.
Ingresses, load balancers, cluster-scoped objects and custom resources are not copied.`,
		Example: `  spillway handover start shop --remote-context cloud --dry-run
  spillway handover start shop --remote-context cloud

  # with the manifests for the cloud, and without a DaemonSet
  helm get values shop -n shop -o yaml > values.yaml
  helm template shop ./chart -n shop -f values.yaml -f cloud.yaml |
    spillway handover start shop --remote-context cloud -f - --leave daemonset/logs`,
	})
	flags := cmd.Flags()
	flags.StringArrayVarP(&o.filenames, "filename", "f", nil,
		"rendered manifests that replace the objects of the same name: a `FILE`, a directory, or - for stdin (repeatable)")
	flags.BoolVarP(&o.recursive, "recursive", "R", false, "also read the subdirectories of -f")
	flags.StringSliceVar(&o.ReplaceSecrets, "replace-secret", nil, "give the Secret `NAME` the data of its manifest instead of home's (repeatable)")
	flags.StringSliceVar(&o.Leave, "leave", nil, "keep `KIND/NAME` at home (repeatable)")
	flags.BoolVar(&o.GitOpsPaused, "gitops-paused", false, "confirm that Argo CD or Flux neither syncs nor prunes the namespace")
	return cmd
}

func newCommand(term console.Terminal, o *options, cmd *cobra.Command) *cobra.Command {
	cmd.Use = string(o.goal) + " NAMESPACE --remote-context CONTEXT"
	cmd.Args = cobra.ArbitraryArgs
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := o.complete(args); err != nil {
			return err
		}

		r := &run{options: *o, term: term, steps: console.NewSteps(term, o.format)}
		r.result = result{Command: "handover " + string(o.goal), Namespace: o.namespace, DryRun: o.dryRun}
		err := r.run(cmd.Context())
		if r.rolledBack {
			return console.Finish(term, r.steps, o.format, &r.result, err)
		}
		return console.FinishChange(term, r.steps, o.format, &r.result, err)
	}

	flags := cmd.Flags()
	flags.SortFlags = false
	cluster.AddFlags(flags, &o.local, &o.remote)
	console.DryRunVar(flags, &o.dryRun, "only check, and print what would happen")
	if o.goal != handover.Start {
		flags.BoolVarP(&o.yes, "yes", "y", false, "do not ask for confirmation")
	}

	flags.StringSliceVar(&o.skipChecks, "skip-checks", nil, "checks to override: "+checkNames(o.goal))
	flags.DurationVar(&o.timeout, "timeout", 5*time.Minute, "how long to wait for each step")
	console.ResultVar(flags, &o.format)
	return cmd
}

func (o *options) complete(args []string) error {
	usage := "Usage: spillway handover " + string(o.goal) + " NAMESPACE --remote-context CONTEXT"
	if err := o.setNamespace(args, usage); err != nil {
		return err
	}
	if o.remote == (cluster.KubeconfigRef{}) {
		return console.Usagef(usage, "--remote-context must name the provider")
	}
	o.remote = cluster.RemoteRef(o.local, o.remote)
	short := map[string]string{"deploy": "deployment", "sts": "statefulset", "cj": "cronjob", "ds": "daemonset", "svc": "service",
		"cm": "configmap", "pvc": "persistentvolumeclaim", "hpa": "horizontalpodautoscaler", "pdb": "poddisruptionbudget"}
	for i, value := range o.Leave {
		kind, name, _ := strings.Cut(value, "/")
		if kind == "" || name == "" {
			return console.Usagef("Use a kind and a name, like daemonset/logs.", "--leave %q is not KIND/NAME", value)
		}
		kind, _, _ = strings.Cut(strings.ToLower(kind), ".") // kubectl get -o name adds the group
		o.Leave[i] = cmp.Or(short[kind], kind) + "/" + name
	}
	slices.Sort(o.Leave)
	o.Leave = slices.Compact(o.Leave)

	for i, name := range o.ReplaceSecrets {
		o.ReplaceSecrets[i] = strings.TrimPrefix(name, "secret/")
	}
	slices.Sort(o.ReplaceSecrets)
	o.ReplaceSecrets = slices.Compact(o.ReplaceSecrets)

	if slices.Contains(o.filenames, "") {
		return console.Usagef("Give a file, a directory, or - for stdin.", "-f is empty")
	}
	if err := o.parseSkipChecks(); err != nil {
		return err
	}
	return console.CheckRunFlags(o.timeout, o.format)
}

func (o *options) setNamespace(args []string, usage string) error {
	if len(args) != 1 || args[0] == "" {
		return console.Usagef(usage, "handover takes one namespace")
	}
	o.namespace = args[0]
	return cluster.CheckNamespace(o.namespace)
}

func (o *options) parseSkipChecks() error {
	known := handover.Preconditions(o.goal)
	for _, value := range o.skipChecks {
		i := slices.IndexFunc(known, func(check handover.Precondition) bool {
			return strings.EqualFold(string(check), strings.TrimSpace(value))
		})
		if i < 0 {
			return console.Usagef(fmt.Sprintf("The checks of %s are: %s.", o.goal, checkNames(o.goal)), "--skip-checks %q is unknown", value)
		}
		o.skip = append(o.skip, known[i])
	}

	return nil
}

func checkNames(goal handover.Goal) string {
	var names []string
	for _, check := range handover.Preconditions(goal) {
		names = append(names, string(check))
	}
	return strings.Join(names, ", ")
}

// result is what the commands print with -o json or yaml.
type result struct {
	Command   string `json:"command"`
	Namespace string `json:"namespace"`
	DryRun    bool   `json:"dryRun,omitempty"`
	// Phase is empty if there is no handover, as after a rollback.
	Phase        handover.Phase         `json:"phase,omitempty"`
	Workloads    []handover.Workload    `json:"workloads,omitempty"`
	Disks        []handover.Disk        `json:"disks,omitempty"`
	Refusals     []handover.Refusal     `json:"refusals,omitempty"`
	Warnings     []string               `json:"warnings,omitempty"`
	Manifests    *handover.ManifestUse  `json:"manifests,omitempty"`
	NotCopied    []string               `json:"notCopied,omitempty"`
	Differences  []string               `json:"differences,omitempty"`
	Dependencies *handover.Dependencies `json:"dependencies,omitempty"`
	console.Outcome
}
