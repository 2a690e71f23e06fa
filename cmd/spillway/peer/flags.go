package peer

import (
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Special values of --endpoint and --remote-endpoint.
const (
	endpointNone = "none" // the cluster is not reachable, so it initiates the tunnel
	endpointAuto = "auto" // use the endpoints that the controller detects
)

// peerFlags holds the unparsed flags of peer. invite and join each register a part of them.
type peerFlags struct {
	local, remote         cluster.KubeconfigRef
	remoteServer          string
	name, consumerName    string
	share, shareResources string
	upTo                  string
	nodeSelector          string
	podSecurity           string
	sameNamespaces        bool
	ingressClass          string
	priorityClass         string
	maxGrace              string
	terms                 termFlags
	nodeName, nodeLabels  string
	pools                 poolFlags
	home                  homeFlags
	dryRun                bool
	tunnel, via           string
	endpoints             []string
	remoteEndpoints       []string
	acceptCIDRs           []string
	services              string
	timeout               time.Duration
	format                string
	changed               func(flag string) bool // reports whether the user set a flag
}

// peerOptions holds the parsed flags of peer. A nil pointer, map or slice means that the flag was not set, and keeps
// the existing value.
type peerOptions struct {
	local, remote      cluster.KubeconfigRef
	remoteServer       string // empty means the kubeconfig's server
	name, consumerName string // empty means derived from the context names
	percent            *int32
	resources          *corev1.ResourceList
	upTo               corev1.ResourceList
	nodeSelector       map[string]string
	podSecurity        *v1alpha1.PodSecurityLevel
	namespaceNames     *v1alpha1.NamespaceNames
	ingressClass       *string // empty means none
	priorityClass      *string // empty means the installation's default
	maxGrace           *int64  // in seconds; 0 means no limit
	terms              termOptions
	nodeName           string // empty means the existing name, or spillway-NAME
	nodeLabels         map[string]string
	pools              []poolOptions
	home               homeOptions
	dryRun             bool
	tunnel             *v1alpha1.TunnelMode
	via                *v1alpha1.APIRoute
	endpoints          []string // empty means auto
	remoteEndpoints    []string // like endpoints, for the provider
	acceptCIDRs        []string // pod CIDRs of the peer that need no alias
	services           []string // empty means none
	timeout            time.Duration
	format             string
}

// printsManifests reports whether the command prints objects to apply, instead of its Result.
func (o peerOptions) printsManifests() bool { return o.dryRun && o.format == console.FormatYAML }

const peerExample = `  # borrow everything that is free in the cluster of context cloud
  spillway peer --context home --remote-context cloud

  # burst: its autoscaler may add nodes for pods that request up to 32 CPUs in all
  spillway peer --remote-context cloud --up-to cpu=32

  # at most 80 % of what its pool "lend" has free, and never more than 32 CPUs
  spillway peer --remote-context cloud --share 80% --share-resources cpu=32 --share-node-selector pool=lend

  # see which pools it proposes, then take two; the provider's autoscaler may add nodes to "spot"
  spillway peer --remote-context cloud --dry-run
  spillway peer --remote-context cloud --pool spot --pool-up-to spot:cpu=200,memory=800Gi --pool arm64

  # both clusters are yours: offloaded pods rank with the provider's own, and are protected like them on all nodes
  spillway peer --remote-context cloud --trusted

  # a pool of tainted GPU nodes that grows from zero
  spillway peer --remote-context cloud --pool a100:gpu=a100 --pool-taints a100:nvidia.com/gpu \
    --pool-up-to a100:cpu=384,memory=4Ti,nvidia.com/gpu=32 --pool-node-size a100:cpu=94,memory=1Ti,nvidia.com/gpu=8 \
    --pool-node-labels a100:gpu=a100

  # the provider has its own kubeconfig, and the consumer's pods reach it at a different address
  spillway peer --remote-kubeconfig cloud.yaml --remote-server https://203.0.113.7:6443

  # a tunnel to a provider behind a load balancer; home is behind NAT and initiates; the API server needs no open port
  spillway peer --remote-context cloud --tunnel Tunnel --endpoint none --remote-endpoint vpn.example.org:51840 --api-via tunnel

  # Services of the namespace shop that one cluster exports can be used in the other
  spillway peer --remote-context cloud --services shop

  # twins reach a database on this cluster's network, by its name and its address
  spillway peer --remote-context cloud --home-network 192.168.77.10:5432 --home-dns-zone corp.internal

  # print the Peerings of both clusters, to keep them in Git
  spillway peer --remote-context cloud --dry-run -o yaml

  # for a script
  spillway peer --context home --remote-context cloud -o json`

// Command returns `spillway peer`.
func Command(term console.Terminal) *cobra.Command {
	f := &peerFlags{}
	cmd := &cobra.Command{
		Use:   "peer",
		Short: "Let this cluster run pods in another one",
		Long: `Let the cluster of --context run pods in the cluster of --remote-context, which then appears as a virtual
node. Spillway must run in both. The command writes one Peering in each cluster and one Secret in the first, and exits
when the virtual node is Ready.

If both clusters have gateways, a tunnel also joins their pod networks, and the command waits until packets pass in both
directions. Use --tunnel External if your networks are joined already, and --tunnel Off if the pods need not reach each
other.

Without pools, the provider offers what its untainted nodes have free. A pool is a group of similar nodes with its own
virtual node, such as GPU, arm64 or spot nodes. With --pool-up-to, it grows on demand, also from zero nodes. The command
proposes pools from the provider's nodes and Karpenter's NodePools, and shares only those that you name with --pool. If
you add the first pools later, the nodes that they leave out stay offered, in the pool "default".

If you run it again, only what you specify changes. To lend in the other direction too, run it again with the contexts
swapped. Without a kubeconfig for both clusters, use invite and join instead.`,
		Example: peerExample,
		Args:    console.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			f.changed = cmd.Flags().Changed
			if f.remote == (cluster.KubeconfigRef{}) {
				return console.Usagef("Name its kubeconfig context: --remote-context NAME (and --remote-kubeconfig FILE if it is in another file).",
					"there is no cluster to peer with")
			}
			options, err := f.parse()
			if err != nil {
				return err
			}
			return runPeer(cmd.Context(), term, options)
		},
	}
	f.register(cmd)
	return cmd
}

func (f *peerFlags) register(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.SortFlags = false
	cluster.AddFlags(flags, &f.local, &f.remote)
	cluster.AddClusterAPIFlags(flags, &f.remote)
	flags.StringVar(&f.remoteServer, "remote-server", "",
		"address of the provider's API server for pods of this cluster (default: the one in the kubeconfig)")
	flags.StringVar(&f.name, "name", "", "name of the Peering in this cluster (default: from the remote context's name)")
	flags.StringVar(&f.consumerName, "consumer-name", "", "name of the Peering in the provider (default: from the local context's name)")
	f.registerShare(flags)
	f.registerBorrow(flags)

	f.pools = registerPoolFlags(flags, poolFlagTable())
	flags.StringVar(&f.tunnel, "tunnel", "",
		"how to join the pod networks: Tunnel, External or Off (default: no change; for a new peering Tunnel if both clusters have gateways, else Off)")
	flags.StringArrayVar(&f.endpoints, "endpoint", nil,
		"where the provider reaches this cluster's gateways: HOST:PORT (repeat it for further gateways), none if it cannot reach them, or auto (default auto)")
	flags.StringArrayVar(&f.remoteEndpoints, "remote-endpoint", nil, "the same for the provider's gateways")
	flags.StringVar(&f.via, "api-via", "",
		"how this cluster reaches the provider's API server: direct or tunnel (default: no change; for a new peering direct)")
	flags.StringVar(&f.services, "services", "",
		"namespaces whose exported Services both clusters use, such as shop,web, or '*' for all, or none (default: no change; for a new peering none)")
	console.DryRunVar(flags, &f.dryRun, "only run the checks, and print the pools and the proposal, or with -o yaml the Peerings")
	flags.DurationVar(&f.timeout, "timeout", time.Minute, "how long to wait for the virtual node and the tunnel")
	console.ResultVar(flags, &f.format)
}

// registerShare registers the flags for spec.share, except those for pools.
func (f *peerFlags) registerShare(flags *pflag.FlagSet) {
	flags.StringVar(&f.upTo, "up-to", "", "let the provider's autoscaler add nodes for requests up to this sum, for example cpu=32; "+
		"shares the proposed pools without taints or accelerators, unless --pool names some (default: no node is added)")
	flags.StringVar(&f.share, "share", "", "percentage of its free capacity that the provider shares, for example 80 (default 100)")
	flags.StringVar(&f.shareResources, "share-resources", "",
		"maximum resources that the provider shares, for example cpu=32,memory=64Gi (default: no limit)")
	flags.StringVar(&f.nodeSelector, "share-node-selector", "",
		"labels of the nodes the provider shares, for example pool=lend (default: all nodes)")
	flags.StringVar(&f.priorityClass, "share-priority-class", "",
		"PriorityClass of the consumer's pods at the provider, with a value below 0 so that the provider's own pods come first (default spillway-tenant)")
	flags.StringVar(&f.maxGrace, "share-max-grace", "",
		"maximum termination grace period of the consumer's pods at the provider, for example 10m (default: no limit)")
	f.terms.register(flags)
	flags.StringVar(&f.podSecurity, "pod-security", "",
		"Pod Security level at the provider: privileged, baseline or restricted (default baseline)")
	flags.BoolVar(&f.sameNamespaces, "same-namespaces", false, "use the same names for namespaces at the provider, if they are free there")
	flags.StringVar(&f.ingressClass, "ingress-class", "",
		"Ingress class at the provider for the consumer's Ingresses, which are then copied there (default: they stay at home)")
}

// registerBorrow registers the flags for spec.borrow, except those for pools.
func (f *peerFlags) registerBorrow(flags *pflag.FlagSet) {
	flags.StringVar(&f.nodeName, "node-name", "", "name of the virtual node (default: spillway- and the name of the Peering)")
	flags.StringVar(&f.nodeLabels, "node-labels", "", "labels for the virtual node, for example tier=remote,cost=low")
	f.home.register(flags)
}

// registerNetwork registers the network flags of invite and join. peer is the role of the other cluster.
func (f *peerFlags) registerNetwork(flags *pflag.FlagSet, peer, defaultMode string) {
	flags.StringVar(&f.tunnel, "tunnel", "",
		"how to join the pod networks: Tunnel, External or Off (default: no change; for a new Peering "+defaultMode+")")
	flags.StringArrayVar(&f.endpoints, "endpoint", nil, "where the "+peer+
		" reaches this cluster's gateways: HOST:PORT (repeat it for further gateways), none if it cannot reach them, or auto (default auto)")
	flags.StringSliceVar(&f.acceptCIDRs, "accept-cidrs", nil,
		"pod CIDRs of the "+peer+" to route without translation if they are unused here, for example 10.101.0.0/16 (default: all get aliases)")
	flags.StringVar(&f.services, "services", "", "namespaces in which exported Services are exchanged if the "+peer+
		" names them too, such as shop,web, or '*' for all, or none (default: no change; for a new Peering none)")
}

// parse validates the flags and converts them to peerOptions.
func (f *peerFlags) parse() (peerOptions, error) {
	options := peerOptions{
		local: f.local, remote: cluster.RemoteRef(f.local, f.remote), remoteServer: f.remoteServer, timeout: f.timeout, format: f.format,
		name: f.name, consumerName: f.consumerName, nodeName: f.nodeName, dryRun: f.dryRun,
	}
	if err := console.CheckTimeout(f.timeout); err != nil {
		return options, err
	}

	for _, err := range []error{console.CheckFormat(f.format, console.FormatJSON, console.FormatYAML), f.checkNames(),
		f.parseShare(&options), f.parseUpTo(&options), f.parseTunnel(&options)} {
		if err != nil {
			return options, err
		}
	}

	if f.changed("node-labels") {
		labels, err := parseLabels("--node-labels", f.nodeLabels)
		if err != nil {
			return options, err
		}
		options.nodeLabels = labels
	}

	if f.changed("services") {
		services, err := parseServices(f.services)
		if err != nil {
			return options, err
		}
		options.services = services
	}

	var err error
	if options.home, err = f.home.parse(); err != nil {
		return options, err
	}

	options.pools, err = f.pools.parse()
	return options, err
}

func (f *peerFlags) checkNames() error {
	if f.changed("name") {
		if err := peerings.CheckName("--name", f.name); err != nil {
			return err
		}
	}
	if f.changed("consumer-name") {
		if err := peerings.CheckName("--consumer-name", f.consumerName); err != nil {
			return err
		}
	}
	if f.changed("node-name") {
		if err := checkNodeName(f.nodeName); err != nil {
			return err
		}
	}

	if f.changed("remote-server") {
		return checkServer("--remote-server", f.remoteServer)
	}
	return nil
}

func (f *peerFlags) parseShare(options *peerOptions) error {
	if f.changed("share") {
		percent, err := parsePercent(f.share)
		if err != nil {
			return err
		}
		options.percent = &percent
	}

	if f.changed("share-resources") {
		resources, err := parseResources("--share-resources", f.shareResources)
		if err != nil {
			return err
		}
		options.resources = &resources
	}

	if f.changed("share-node-selector") {
		selector, err := parseLabels("--share-node-selector", f.nodeSelector)
		if err != nil {
			return err
		}
		options.nodeSelector = selector
	}

	if f.changed("pod-security") {
		level, err := parsePodSecurity(f.podSecurity)
		if err != nil {
			return err
		}
		options.podSecurity = &level
	}

	if f.changed("same-namespaces") {
		names := v1alpha1.NamespaceNamesSuffixed
		if f.sameNamespaces {
			names = v1alpha1.NamespaceNamesSameIfFree
		}
		options.namespaceNames = &names
	}

	if f.changed("ingress-class") {
		if err := checkIngressClass(f.ingressClass); err != nil {
			return err
		}
		options.ingressClass = &f.ingressClass
	}
	return f.parsePodLimits(options)
}

// parsePodLimits parses the priority class and the maximum grace period that the provider imposes on pods.
func (f *peerFlags) parsePodLimits(options *peerOptions) error {
	if f.changed("share-priority-class") {
		if err := checkPriorityClass(f.priorityClass); err != nil {
			return err
		}
		options.priorityClass = &f.priorityClass
	}

	if f.changed("share-max-grace") {
		seconds, err := parseGrace(f.maxGrace)
		if err != nil {
			return err
		}
		options.maxGrace = &seconds
	}
	return f.parseTerms(options)
}

func (f *peerFlags) parseTunnel(options *peerOptions) (err error) {
	if f.changed("tunnel") {
		mode, err := parseMode(f.tunnel)
		if err != nil {
			return err
		}
		options.tunnel = &mode
	}

	if f.changed("api-via") {
		via, err := parseVia(f.via)
		if err != nil {
			return err
		}
		options.via = &via
	}

	if options.acceptCIDRs, err = parseCIDRs(f.acceptCIDRs); err != nil {
		return err
	}
	if f.changed("endpoint") {
		if options.endpoints, err = parseEndpoints("--endpoint", f.endpoints); err != nil {
			return err
		}
	}
	if f.changed("remote-endpoint") {
		options.remoteEndpoints, err = parseEndpoints("--remote-endpoint", f.remoteEndpoints)
	}

	return err
}
