// Package offload implements `spillway offload`, which writes the OffloadPolicy of a namespace and predicts its effect.
package offload

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// options are the parsed flags. An empty when, or nil peers or selector, keeps the value of an existing policy.
type options struct {
	local           cluster.KubeconfigRef
	namespace, name string
	when            v1alpha1.OffloadWhen
	peers           []string
	selector        *metav1.LabelSelector
	dryRun          bool
	timeout         time.Duration
	format          string
}

// Result is what offload prints with -o json or yaml.
type Result struct {
	Command string                  `json:"command"`
	Policy  *v1alpha1.OffloadPolicy `json:"policy,omitempty"`
	// Workloads are those that the policy selects.
	Workloads []Workload `json:"workloads"`
	// PendingPods are the unscheduled pods that follow the policy only once the user has created them again.
	PendingPods []PendingPod `json:"pendingPods,omitempty"`
	console.Outcome
}

// Command returns `spillway offload`.
func Command(term console.Terminal) *cobra.Command {
	var opts options
	var when, selector string
	cmd := &cobra.Command{
		Use:   "offload NAMESPACE",
		Short: "Let the pods of a namespace run in peers",
		Long: `Create or update the OffloadPolicy of a namespace, and list the workloads that will stay at home, with reasons.
The policy applies to new pods; spillway migrate moves running ones. Fields without a flag keep their values.`,
		Example: `  # run pods in peers while home is full
  spillway offload shop --when Burst

  # run the workers only in cloud
  spillway offload shop --when Always --to cloud --selector app=worker --name workers

  # print the policy for Git
  spillway offload shop --when Burst --dry-run -o yaml`,
		Args: console.AtMostOneName,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := opts.parse(args, when, selector, cmd.Flags().Changed("selector")); err != nil {
				return err
			}
			return run(cmd.Context(), term, opts)
		},
	}
	flags := cmd.Flags()
	flags.SortFlags = false
	flags.StringVar(&when, "when", "", "where new pods run: Burst (in peers while home is full), Always (in peers), Allowed (anywhere) or Never "+
		"(default: no change; for a new policy Burst)")
	flags.StringSliceVar(&opts.peers, "to", nil, "peers in order of preference, or '*' for any (default: no change; for a new policy any)")
	flags.StringVarP(&selector, "selector", "l", "", "label selector for the pods, for example app=web (default: all pods)")
	flags.StringVar(&opts.name, "name", "", "name of the policy (default: the one with that selector, or else "+defaultName+")")
	console.DryRunVar(flags, &opts.dryRun, "only list what would stay at home, or with -o yaml print the policy")
	flags.DurationVar(&opts.timeout, "timeout", time.Minute, "how long to wait for the policy to be Ready")
	console.ResultVar(flags, &opts.format)
	cluster.AddFlags(flags, &opts.local, nil)
	return cmd
}

func (o *options) parse(args []string, when, selector string, hasSelector bool) (err error) {
	if len(args) == 0 || args[0] == "" {
		return console.Usagef("Name one, as in: spillway offload shop --when Burst.", "there is no namespace to offload")
	}

	o.namespace = args[0]
	if len(validation.IsDNS1123Label(o.namespace)) > 0 {
		return console.Usagef("To list them: kubectl get namespaces", "%q is not a valid namespace name", o.namespace)
	}
	if o.name != "" && len(validation.IsDNS1123Subdomain(o.name)) > 0 {
		return console.Usagef("Use lower-case letters, digits and dashes.", "--name %q is not a valid OffloadPolicy name", o.name)
	}

	values := []v1alpha1.OffloadWhen{v1alpha1.OffloadBurst, v1alpha1.OffloadAlways, v1alpha1.OffloadAllowed, v1alpha1.OffloadNever}
	if i := slices.IndexFunc(values, func(v v1alpha1.OffloadWhen) bool { return strings.EqualFold(string(v), when) }); i >= 0 {
		o.when = values[i]
	} else if when != "" {
		return console.Usagef("Use Burst, Always, Allowed or Never.", "--when %q is not known", when)
	}
	if hasSelector {
		if o.selector, err = metav1.ParseToLabelSelector(selector); err != nil {
			return console.Usagef("Use a selector like app=web or 'tier notin (db)'.", "--selector %q is not valid: %v", selector, err)
		}
	}

	return console.CheckRunFlags(o.timeout, o.format)
}

func run(ctx context.Context, term console.Terminal, opts options) error {
	ctx, cancel := context.WithTimeout(ctx, opts.timeout)
	defer cancel()
	r := &runner{opts: opts, steps: console.NewSteps(term, opts.format), result: Result{Command: "offload", Workloads: []Workload{}}}
	err := r.run(ctx)
	if err == nil && opts.dryRun && opts.format == console.FormatYAML {
		r.steps.Clear()
		return console.AsFailure(console.Print(term.Out, opts.format, r.result.Policy))
	}
	return console.Finish(term, r.steps, opts.format, &r.result, err)
}
