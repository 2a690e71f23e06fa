package peer

import (
	"regexp"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
)

// Defaults of --timeout.
const (
	joinTimeout   = 2 * time.Minute
	answerTimeout = time.Hour // the provider's administrator must enter the answer
)

const joinLong = `Let this cluster run pods in the cluster that has invited it. The command reads the output of spillway invite from FILE,
or from stdin if FILE is - or omitted. It writes one Peering and one Secret, and exits when the virtual node is Ready and
the tunnel, if there is one, is up.

If you run it again with the same invitation, it continues, and only what you specify changes. With a new invitation
from the same provider, an existing Peering gets a new credential and keeps its settings, pods and volumes. If the
provider refuses the invitation, the command undoes its changes.

If the provider's API server is reached only through the tunnel, the command prints an answer for the provider's
administrator, and waits until it is entered there.

The provider can restrict an invitation to this cluster's ID. That is the value of the ClusterProperty
cluster.clusterset.k8s.io if it exists, and otherwise: kubectl get namespace kube-system -o jsonpath={.metadata.uid}`

const joinExample = `  # join, and call the provider cloud
  spillway join invitation.txt --name cloud

  # paste the invitation
  spillway join

  # see what the invitation offers, then borrow two of its pools
  spillway join invitation.txt --dry-run
  spillway join invitation.txt --pool spot --pool arm64 --pool-node-taints arm64:kubernetes.io/arch=arm64

  # print the Peering and the Secret, to keep them in Git; encrypt the Secret
  spillway join invitation.txt --dry-run -o yaml`

// JoinCommand returns `spillway join`.
func JoinCommand(term console.Terminal) *cobra.Command {
	f := &peerFlags{}
	cmd := &cobra.Command{
		Use:     "join [FILE]",
		Short:   "Run pods in a cluster that has invited this one",
		Long:    joinLong,
		Example: joinExample,
		Args:    cobra.ArbitraryArgs, // cobra's own errors would repeat the arguments
		RunE: func(cmd *cobra.Command, args []string) error {
			f.changed = cmd.Flags().Changed
			options, err := f.parseJoin(args)
			if err != nil {
				return err
			}
			return runJoin(cmd.Context(), term, options, append(args, "-")[0], f.changed("timeout"))
		},
	}

	f.registerJoin(cmd.Flags())
	return cmd
}

func (f *peerFlags) registerJoin(flags *pflag.FlagSet) {
	flags.SortFlags = false
	cluster.AddFlags(flags, &f.local, nil)
	flags.StringVar(&f.name, "name", "", "name of the Peering in this cluster (default: the one that the invitation suggests)")
	flags.StringVar(&f.remoteServer, "remote-server", "",
		"address of the provider's API server for pods of this cluster (default: no change; for a new Peering the one in the invitation)")
	f.registerBorrow(flags)

	pools := slices.Insert(borrowedPoolFlags(), 0, poolFlag{name: "pool", example: "gpu",
		usage: "borrow this pool of the provider instead of its first one (repeat it, in order of preference)"})
	pools[2].usage = "taints of a pool's virtual node"
	f.pools = registerPoolFlags(flags, pools)
	f.registerNetwork(flags, "provider", "Tunnel if the provider offers one and this cluster has a gateway, else Off")
	flags.StringVar(&f.via, "api-via", "",
		"how this cluster reaches the provider's API server: direct or tunnel (default: no change; for a new Peering as in the invitation)")
	console.DryRunVar(flags, &f.dryRun, "only run the checks and show the invitation, or with -o yaml print the Peering and the Secret")
	flags.DurationVar(&f.timeout, "timeout", joinTimeout,
		"how long to wait for the virtual node and the tunnel; 1h if the provider must enter an answer")
	console.ResultVar(flags, &f.format)
}

func (f *peerFlags) parseJoin(args []string) (peerOptions, error) {
	if len(args) > 1 {
		return peerOptions{}, console.Usagef("Give the path of the file with the invitation, or - for stdin.",
			"join takes at most one argument, but got %d", len(args))
	}

	options, err := f.parse()
	for _, pool := range options.pools {
		if pool.selector != nil {
			return options, console.Usagef("Use --pool "+pool.name+".", "only the provider can select the nodes of a pool")
		}
	}
	return options, err
}

// RejectInvitationArgument returns a usage error if a command-line argument contains an invitation. The error does not
// repeat it.
func RejectInvitationArgument(args []string) error {
	if !slices.ContainsFunc(args, regexp.MustCompile(`spillway-invitation\.v\d+\.\d+\.`).MatchString) {
		return nil
	}
	return console.Usagef("Put it into a file for spillway join FILE, or run spillway join and paste it. "+
		"If others may have seen it, ask the provider for a new one.",
		"an invitation is not accepted as an argument, because it is a secret, and the shell history and the process list would show it")
}
