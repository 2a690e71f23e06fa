// Package explain is `spillway explain`: why a pod is where it is, what the provider says of it, and what to do next; and which clusters use a
// Service of which.
//
// gather.go reads the facts from both clusters. The verdict is made of them alone, so that testdata can show one case per story. What is about
// Services is in the files service_*.go, in the same order.
package explain

import (
	"context"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
)

// explainTimeout bounds all that explain reads.
const explainTimeout = 30 * time.Second

// explainWish is what a user wants explained.
type explainWish struct {
	local, remote cluster.KubeconfigRef
	remoteGiven   bool
	namespace     string // empty: that of the context
	kind          string // kindPod or kindService
	name          string
	format        string
}

// kindPod is one of the kinds that explain knows; kindService is the other.
const kindPod = "pod"

// howToName is what to type.
const howToName = "Name it like kubectl does: pod/NAME or service/NAME, with -n NAMESPACE."

func Command(term console.Terminal) *cobra.Command {
	var wish explainWish
	cmd := &cobra.Command{
		Use:   "explain pod/NAME|service/NAME",
		Short: "Explain why a pod is where it is, or which clusters use a Service",
		Long: `Show where a pod runs and why: its node or what keeps it from one, whether it may leave the cluster, its twin
in the peer, the ConfigMaps and Secrets that follow it, the state of the peering, and the last events. If something is
wrong, the command says what to do.

With --remote-context you also see the twin itself, its node and what has arrived for it.

For a Service, show whether it is exported, which peers have it and why others do not, the clusters whose pods answer, and
where its names lead. At the end, the command says what to type to change that. The Service may also be one that only other
clusters have.

The command only reads, and never the contents of Secrets.`,
		Example: `  spillway explain pod/web-0 -n shop
  spillway explain pod/web-0 -n shop --context home --remote-context cloud

  # which peers have this Service, and whose pods answer?
  spillway explain service/web -n shop

  # for a script
  spillway explain pod/web-0 -n shop -o json`,
		Args: oneObject,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := wish.complete(args); err != nil {
				return err
			}
			return console.AsFailure(runExplain(cmd.Context(), term, wish))
		},
	}
	flags := cmd.Flags()
	flags.SortFlags = false
	flags.StringVarP(&wish.namespace, "namespace", "n", "", "namespace of the pod or Service (default: that of the context)")
	cluster.AddFlags(flags, &wish.local, &wish.remote)
	flags.StringVarP(&wish.format, "output", "o", "", "print json or yaml")
	return cmd
}

// oneObject refuses anything but the name of one pod or Service with a sentence.
func oneObject(_ *cobra.Command, args []string) error {
	switch {
	case len(args) == 0:
		return console.Usagef(howToName, "there is no pod or Service to explain")
	case len(args) > 2, len(args) == 2 && (kindOf(args[0]) == "" || strings.Contains(args[1], "/")):
		return console.Usagef(howToName, "explain takes one pod or Service, but got %q", args)
	}
	return nil
}

// kindOf is the kind that a word stands for, as kubectl understands it; empty: one that explain does not know.
func kindOf(word string) string {
	switch strings.ToLower(word) {
	case "pod", "pods", "po":
		return kindPod
	case "service", "services", "svc":
		return kindService
	}
	return ""
}

// complete reads the arguments, checks the flags and fills in what follows from others.
func (w *explainWish) complete(args []string) error {
	kind, name, named := strings.Cut(strings.Join(args, "/"), "/")
	if !named {
		kind, name = kindPod, kind
	}
	if w.kind, w.name = kindOf(kind), name; w.kind == "" {
		return console.Usagef(howToName, "explain knows pods and Services only, but got %q", kind+"/"+name)
	}
	if len(validation.IsDNS1123Subdomain(w.name)) > 0 {
		return console.Usagef(howToName, "%q cannot be the name of a %s", w.name, w.kind)
	}
	if w.namespace != "" && len(validation.IsDNS1123Label(w.namespace)) > 0 {
		return console.Usagef("Use lower-case letters, digits and hyphens.", "--namespace %q cannot be the name of a namespace", w.namespace)
	}
	w.remoteGiven = w.remote != cluster.KubeconfigRef{}
	if w.remoteGiven && w.kind == kindService {
		return console.Usagef("To see the Service from the other cluster, name that with --context.", "--remote-context is for pods only")
	}
	w.remote = cluster.RemoteRef(w.local, w.remote)
	return console.CheckFormat(w.format, console.FormatJSON, console.FormatYAML)
}

// told is a story of any kind.
type told interface{ print(io.Writer) error }

func runExplain(ctx context.Context, term console.Terminal, wish explainWish) error {
	ctx, cancel := context.WithTimeout(ctx, explainTimeout)
	defer cancel()
	story, err := explain(ctx, wish)
	if err != nil {
		return err
	}
	if wish.format != "" {
		return console.Print(term.Out, wish.format, story)
	}
	return story.print(term.Out)
}

func explain(ctx context.Context, wish explainWish) (told, error) {
	if wish.kind == kindService {
		facts, err := gatherService(ctx, wish)
		if err != nil {
			return nil, err
		}
		return tellService(facts), nil
	}
	facts, err := gatherPod(ctx, wish)
	if err != nil {
		return nil, err
	}
	return tell(facts), nil
}
