// Package explain implements `spillway explain`. For a pod, it reports where the pod runs and why, its state in the
// provider, and what to do next. For a Service, it reports which clusters export and import it.
//
// gather.go reads the facts from both clusters. The verdict is a pure function of the facts, so each case can be tested
// against a golden file. The files service_*.go do the same for Services.
package explain

import (
	"context"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"k8s.io/apimachinery/pkg/util/validation"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
)

// explainTimeout bounds all API requests of one run.
const explainTimeout = 30 * time.Second

// options holds the arguments and flags of the command.
type options struct {
	local, remote cluster.KubeconfigRef
	hasRemote     bool
	namespace     string // defaults to the context's namespace
	kind          string // kindPod, kindService or a result of workloadKind
	name          string
	format        string
}

// kindPod and kindService are the kinds that can be explained.
const kindPod = "pod"

const usageHint = "Specify it as for kubectl: pod/NAME, deployment/NAME or service/NAME, with -n NAMESPACE."

func Command(term console.Terminal) *cobra.Command {
	var opts options
	cmd := &cobra.Command{
		Use:   "explain pod/NAME|WORKLOAD/NAME|service/NAME",
		Short: "Explain why a pod is where it is, or which clusters use a Service",
		Long: `Show where a pod runs and why: its node or why it is unscheduled, whether it may be offloaded, its twin
in the peer, the ConfigMaps and Secrets that it uses, the state of the peering, and recent Events. If something is
wrong, the command says what to do.

For a Deployment, StatefulSet, DaemonSet, ReplicaSet, Job or CronJob, show where its pods run, and explain one of them: one
that is not Ready, or else one in a peer.

With --remote-context you also see the twin itself, its node and which objects were copied for it.

For a Service, show whether it is exported, which peers have it and why others do not, which clusters have ready
endpoints, and where its DNS names route to. The output ends with the commands that change this. The Service may also
exist only in other clusters.

The command changes nothing and never reads the contents of Secrets.`,
		Example: `  spillway explain pod/web-0 -n shop
  spillway explain pod/web-0 -n shop --context home --remote-context cloud

  # where do the pods of a workload run, and why?
  spillway explain deployment/web -n shop

  # which peers have this Service, and which clusters serve it?
  spillway explain service/web -n shop

  # for a script
  spillway explain pod/web-0 -n shop -o json`,
		Args: validateArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := opts.complete(args); err != nil {
				return err
			}
			return console.AsFailure(runExplain(cmd.Context(), term, opts))
		},
	}
	flags := cmd.Flags()
	flags.SortFlags = false
	flags.StringVarP(&opts.namespace, "namespace", "n", "", "namespace of the pod or Service (default: the context's namespace)")
	cluster.AddFlags(flags, &opts.local, &opts.remote)
	flags.StringVarP(&opts.format, "output", "o", "", "print json or yaml")
	return cmd
}

// validateArgs accepts exactly one pod or Service, as NAME, KIND/NAME or KIND NAME.
func validateArgs(_ *cobra.Command, args []string) error {
	switch {
	case len(args) == 0:
		return console.Usagef(usageHint, "there is no pod or Service to explain")
	case len(args) > 2, len(args) == 2 && (parseKind(args[0]) == "" || strings.Contains(args[1], "/")):
		return console.Usagef(usageHint, "explain takes one pod or Service, but got %q", args)
	}
	return nil
}

// parseKind returns the kind for a resource name or short name as kubectl accepts it, or "" if it is not supported.
func parseKind(word string) string {
	switch strings.ToLower(word) {
	case "pod", "pods", "po":
		return kindPod
	case "service", "services", "svc":
		return kindService
	}
	return workloadKind(strings.ToLower(word))
}

// complete parses the arguments, validates the flags and sets defaults.
func (o *options) complete(args []string) error {
	kind, name, hasKind := strings.Cut(strings.Join(args, "/"), "/")
	if !hasKind {
		name = kind
		kind = kindPod
	}

	o.kind = parseKind(kind)
	o.name = name
	if o.kind == "" {
		return console.Usagef(usageHint, "explain supports only pods, workloads and Services, but got %q", kind+"/"+name)
	}
	if len(validation.IsDNS1123Subdomain(o.name)) > 0 {
		return console.Usagef(usageHint, "%q cannot be the name of a %s", o.name, o.kind)
	}
	if o.namespace != "" && len(validation.IsDNS1123Label(o.namespace)) > 0 {
		return console.Usagef("Use lower-case letters, digits and hyphens.",
			"--namespace %q cannot be the name of a namespace", o.namespace)
	}

	o.hasRemote = o.remote != cluster.KubeconfigRef{}
	if o.hasRemote && o.kind == kindService {
		return console.Usagef("To see the Service from the other cluster, select that cluster with --context.",
			"--remote-context is for pods only")
	}

	o.remote = cluster.RemoteRef(o.local, o.remote)
	return console.CheckFormat(o.format, console.FormatJSON, console.FormatYAML)
}

// printer is the report about a pod, a workload or a Service.
type printer interface{ print(io.Writer) error }

func runExplain(ctx context.Context, term console.Terminal, opts options) error {
	ctx, cancel := context.WithTimeout(ctx, explainTimeout)
	defer cancel()
	report, err := explain(ctx, opts)
	if err != nil {
		return err
	}
	if opts.format != "" {
		return console.Print(term.Out, opts.format, report)
	}
	return report.print(term.Out)
}

func explain(ctx context.Context, opts options) (printer, error) {
	if opts.kind == kindService {
		facts, err := gatherService(ctx, opts)
		if err != nil {
			return nil, err
		}
		return newServiceReport(facts), nil
	}

	if opts.kind != kindPod {
		return explainWorkload(ctx, opts)
	}

	facts, err := gatherPod(ctx, opts)
	if err != nil {
		return nil, err
	}
	return newPodReport(facts), nil
}

// Pod explains a pod of home, without accessing the provider. kubeconfig is used to suggest the provider's context.
func Pod(ctx context.Context, kubeconfig *clientcmdapi.Config, home *cluster.Cluster, namespace, name string) (PodReport, error) {
	ctx, cancel := context.WithTimeout(ctx, explainTimeout)
	defer cancel()
	facts, err := readPodFacts(ctx, kubeconfig, home, options{namespace: namespace, name: name})
	if err != nil {
		return PodReport{}, err
	}
	return newPodReport(facts), nil
}
