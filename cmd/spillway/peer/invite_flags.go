package peer

import (
	"slices"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/internal/rules/invitation"
)

// Range and default of --ttl. The API server issues no token for less than minTTL.
const (
	minTTL     = 10 * time.Minute
	defaultTTL = 24 * time.Hour
	maxTTL     = 7 * 24 * time.Hour
)

// inviteOptions holds the flags that only invite has.
type inviteOptions struct {
	clusterID string
	ttl       time.Duration
	answer    string // path of the consumer's answer; "-" means stdin
	withdraw  bool
}

const inviteLong = `Invite another cluster to run pods in this one. The command writes the Peering NAME, and prints an invitation, which
the other cluster's administrator passes to spillway join. Neither of you needs a kubeconfig of the other's cluster.

The invitation is a secret: the first cluster that redeems it gets access. It works once, expires after --ttl, and
replaces the previous invitation for NAME. Only the invitation goes to stdout.

If the Peering exists, only what you specify changes, so it can come from Git. A consumer that has lost its credential,
for example in a restore, recovers with a new invitation and keeps its pods and volumes. Its earlier credentials become
invalid when the invitation is redeemed.

With --api-via tunnel, the API server needs no open port, but there is one more step: join prints an answer, which you
pass to --answer.`

const inviteExample = `  # offer at most 32 CPUs to a cluster that you call research
  spillway invite research --share-resources cpu=32 > invitation.txt

  # only for the cluster with this ID, for an hour, at an address that its pods reach
  spillway invite research --cluster-id 3f2c9a1e-7b44-4d0c-9a55-0e6f1c2b8d17 --ttl 1h --server https://203.0.113.7:6443

  # the API server is reached only through the tunnel
  spillway invite research --api-via tunnel --endpoint vpn.example.org:51840 > invitation.txt
  spillway invite research --answer answer.txt

  # print the Peering, to keep it in Git; once it is applied, issue the invitation
  spillway invite research --share 80% --dry-run -o yaml
  spillway invite research

  # withdraw an invitation that has not been redeemed
  spillway invite research --withdraw`

// InviteCommand returns `spillway invite`.
func InviteCommand(term console.Terminal) *cobra.Command {
	f := &peerFlags{}
	own := &inviteOptions{}
	cmd := &cobra.Command{
		Use:     "invite NAME",
		Short:   "Invite another cluster to run pods in this one",
		Long:    inviteLong,
		Example: inviteExample,
		Args:    console.AtMostOneName,
		RunE: func(cmd *cobra.Command, args []string) error {
			options, err := own.parse(f, cmd.Flags(), args)
			if err != nil {
				return err
			}
			return runInvite(cmd.Context(), term, options, *own)
		},
	}

	own.register(f, cmd.Flags())
	return cmd
}

func (o *inviteOptions) register(f *peerFlags, flags *pflag.FlagSet) {
	flags.SortFlags = false
	cluster.AddFlags(flags, &f.local, nil)
	flags.StringVar(&o.clusterID, "cluster-id", "", "ID of the only cluster that may join (default: the first that redeems the invitation)")
	flags.DurationVar(&o.ttl, "ttl", defaultTTL, "how long the invitation is valid, 10m to 7d")
	flags.StringVar(&f.remoteServer, "server", "",
		"address of this cluster's API server for pods of the consumer (default: the one in the kubeconfig)")
	f.registerShare(flags)

	pools := sharedPoolFlags()
	pools[0].usage = "pool to share: NAME of a proposed pool, or NAME:NODE_LABELS (repeat it for further pools)"
	f.pools = registerPoolFlags(flags, pools)
	f.registerNetwork(flags, "consumer", "Tunnel if this cluster has a gateway, else Off")
	flags.StringVar(&f.via, "api-via", "", "how the consumer reaches this cluster's API server: direct or tunnel (default direct)")
	flags.StringVar(&o.answer, "answer", "", "read the answer that join has printed from this file, or - for stdin, and issue no invitation")
	flags.BoolVar(&o.withdraw, "withdraw", false, "withdraw the open invitation, and keep the Peering")
	console.DryRunVar(flags, &f.dryRun, "only run the checks, and print the pools and the proposal, or with -o yaml the Peering")
	flags.DurationVar(&f.timeout, "timeout", time.Minute, "how long to wait for the controller")
	flags.StringVarP(&f.format, "output", "o", "", "print one object at the end, as json or yaml, with the invitation in the field token")
}

// parse validates the command line. In the result, this cluster is the remote one, as the provider is for peer.
func (o *inviteOptions) parse(f *peerFlags, flags *pflag.FlagSet, args []string) (peerOptions, error) {
	f.changed = flags.Changed
	options, err := f.parse()
	switch {
	case err != nil:
		return options, err
	case len(args) == 0 || peerings.ParseName(args[0]) == "":
		return options, console.Usagef("Choose a name for it, as in: spillway invite research.", "there is no cluster to invite")
	case o.ttl < minTTL || o.ttl > maxTTL:
		return options, console.Usagef("Use a duration from 10m to 168h.", "--ttl %s is out of range", o.ttl)
	case f.changed("cluster-id") && !invitation.IsValidID(o.clusterID):
		return options, console.Usagef("Ask the other cluster's administrator for it: spillway join --help shows how to find it.",
			"--cluster-id %q is not a cluster ID", o.clusterID)
	case f.changed("answer") && o.answer == "":
		return options, console.Usagef("Give the path of a file, or - for stdin.", "--answer is empty")
	case f.changed("server") && !isHTTPS(f.remoteServer):
		return options, checkServer("--server", f.remoteServer)
	case o.withdraw:
		err = allowOnly(flags, "withdraw")
	case o.answer != "":
		err = allowOnly(flags, "answer", "accept-cidrs")
	}
	if err != nil {
		return options, err
	}

	options.consumerName = peerings.ParseName(args[0])
	options.remote = options.local
	options.remoteEndpoints = options.endpoints
	options.endpoints = nil
	return options, peerings.CheckName("the name", options.consumerName)
}

// allowOnly rejects the flags that have no effect together with the flag names[0].
func allowOnly(flags *pflag.FlagSet, names ...string) (err error) {
	allowed := append([]string{"context", "kubeconfig", "timeout", "output"}, names...)
	flags.Visit(func(flag *pflag.Flag) {
		if !slices.Contains(allowed, flag.Name) {
			err = console.Usagef("Omit one of them.", "--%s cannot be combined with --%s", names[0], flag.Name)
		}
	})
	return err
}
