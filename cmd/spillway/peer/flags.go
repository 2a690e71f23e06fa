package peer

import (
	"time"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Words for endpoints that are no address.
const (
	endpointNone = "none" // this cluster cannot be reached; it begins itself
	endpointAuto = "auto" // those that the controller finds
)

// peerFlags are the flags of peer as they were typed.
type peerFlags struct {
	local, remote         cluster.KubeconfigRef
	remoteServer          string
	name, consumerName    string
	share, shareResources string
	nodeSelector          string
	podSecurity           string
	sameNamespaces        bool
	ingressClass          string
	priorityClass         string
	maxGrace              string
	nodeName, nodeLabels  string
	tunnel, via           string
	endpoints             []string
	remoteEndpoints       []string
	services              string
	timeout               time.Duration
	format                string
	given                 func(flag string) bool // whether a flag was typed at all
}

// peerWish is what a user wants of a peering. A nil pointer or map was not said and leaves alone what is there.
type peerWish struct {
	local, remote      cluster.KubeconfigRef
	remoteServer       string // empty: as in the kubeconfig
	name, consumerName string // empty: from the names of the contexts
	percent            *int32
	resources          *corev1.ResourceList
	nodeSelector       map[string]string
	podSecurity        *v1alpha1.PodSecurityLevel
	namespaceNames     *v1alpha1.NamespaceNames
	ingressClass       *string // empty: none
	priorityClass      *string // empty: that of the installation
	maxGrace           *int64  // seconds; 0: no bound
	nodeName           string  // empty: as it is, or spillway- and the name
	nodeLabels         map[string]string
	tunnel             *v1alpha1.TunnelMode
	via                *v1alpha1.APIRoute
	endpoints          []string // nil: not said; empty: those that are found
	remoteEndpoints    []string // likewise, of the provider
	services           []string // nil: not said; empty: none
	timeout            time.Duration
	format             string
}

func Command(term console.Terminal) *cobra.Command {
	f := &peerFlags{}
	cmd := &cobra.Command{
		Use:   "peer",
		Short: "Let this cluster run pods in another one",
		Long: `Let the cluster of --context run pods in the cluster of --remote-context, which then appears as a virtual
node. Spillway must run in both. The command writes one Peering in each cluster and one Secret in the first, and ends
when the virtual node is Ready.

If both clusters have gateways, a tunnel also joins their pod networks, and the command waits until packets pass in both
directions. Use --tunnel External if your networks are joined already, and --tunnel Off if the pods need not reach each
other.

If you run it again, only what you specify changes. To lend in the other direction too, run it again with the contexts
exchanged.`,
		Example: `  # borrow everything that is free in the cluster of context cloud
  spillway peer --context home --remote-context cloud

  # at most 80 % of what its pool "lend" has free, and never more than 32 CPUs
  spillway peer --remote-context cloud --share 80% --share-resources cpu=32 --share-node-selector pool=lend

  # the provider in a file of its own, reached by the consumer's pods at another address than from here
  spillway peer --remote-kubeconfig cloud.yaml --remote-server https://203.0.113.7:6443

  # a tunnel to a provider behind a load balancer; home is behind NAT and begins; the API server needs no open port
  spillway peer --remote-context cloud --tunnel Tunnel --endpoint none --remote-endpoint vpn.example.org:51840 --api-via tunnel

  # Services of the namespace shop that one cluster exports can be used in the other
  spillway peer --remote-context cloud --services shop

  # for a script
  spillway peer --context home --remote-context cloud -o json`,
		Args: console.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			f.given = cmd.Flags().Changed
			wish, err := f.parse()
			if err != nil {
				return err
			}
			return runPeer(cmd.Context(), term, wish)
		},
	}
	f.register(cmd)
	return cmd
}

func (f *peerFlags) register(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.SortFlags = false
	cluster.AddFlags(flags, &f.local, &f.remote)
	flags.StringVar(&f.remoteServer, "remote-server", "", "address of the provider's API server for pods of this cluster (default: the one in the kubeconfig)")
	flags.StringVar(&f.name, "name", "", "name of the Peering in this cluster (default: from the remote context's name)")
	flags.StringVar(&f.consumerName, "consumer-name", "", "name of the Peering in the provider (default: from the local context's name)")
	flags.StringVar(&f.share, "share", "", "percent of what is free that the provider shares, for example 80 (default 100)")
	flags.StringVar(&f.shareResources, "share-resources", "", "the most that the provider shares, for example cpu=32,memory=64Gi (default: no limit)")
	flags.StringVar(&f.nodeSelector, "share-node-selector", "", "labels of the nodes the provider shares, for example pool=lend (default: all nodes)")
	flags.StringVar(&f.priorityClass, "share-priority-class", "",
		"PriorityClass of this cluster's pods at the provider, with a value below 0 so that the provider's own pods come first (default spillway-tenant)")
	flags.StringVar(&f.maxGrace, "share-max-grace", "",
		"the longest time that this cluster's pods may take to end at the provider, for example 10m (default: no limit)")
	flags.StringVar(&f.podSecurity, "pod-security", "", "Pod Security level at the provider: privileged, baseline or restricted (default baseline)")
	flags.BoolVar(&f.sameNamespaces, "same-namespaces", false, "use the same names for namespaces at the provider, if they are free there")
	flags.StringVar(&f.ingressClass, "ingress-class", "",
		"Ingress class at the provider for this cluster's Ingresses, which then follow (default: they stay at home)")
	flags.StringVar(&f.nodeName, "node-name", "", "name of the virtual node (default: spillway- and the name of the Peering)")
	flags.StringVar(&f.nodeLabels, "node-labels", "", "labels for the virtual node, for example tier=remote,cost=low")
	flags.StringVar(&f.tunnel, "tunnel", "",
		"how to join the pod networks: Tunnel, External or Off (default: no change; for a new peering Tunnel if both clusters have gateways, else Off)")
	flags.StringArrayVar(&f.endpoints, "endpoint", nil,
		"where the provider reaches this cluster's gateways: HOST:PORT (repeat it for further gateways), none if it cannot reach them, or auto (default auto)")
	flags.StringArrayVar(&f.remoteEndpoints, "remote-endpoint", nil, "the same for the provider's gateways")
	flags.StringVar(&f.via, "api-via", "", "how this cluster reaches the provider's API server: direct or tunnel (default: no change; for a new peering direct)")
	flags.StringVar(&f.services, "services", "",
		"namespaces whose exported Services both clusters use, such as shop,web, or '*' for all, or none (default: no change; for a new peering none)")
	flags.DurationVar(&f.timeout, "timeout", time.Minute, "how long to wait for the virtual node and the tunnel")
	flags.StringVarP(&f.format, "output", "o", "", "print one object at the end, as json or yaml (the steps then go to stderr)")
}

// parse turns what was typed into a wish that cannot be wrong in itself.
func (f *peerFlags) parse() (peerWish, error) {
	wish := peerWish{
		local: f.local, remote: cluster.RemoteRef(f.local, f.remote), remoteServer: f.remoteServer, timeout: f.timeout, format: f.format,
		name: f.name, consumerName: f.consumerName, nodeName: f.nodeName,
	}
	if f.remote == (cluster.KubeconfigRef{}) {
		return wish, console.Usagef("Name its kubeconfig context: --remote-context NAME (and --remote-kubeconfig FILE if it is in another file).",
			"there is no cluster to peer with")
	}
	if f.timeout <= 0 {
		return wish, console.Usagef("Give a time like 60s or 2m.", "--timeout %s is not a time to wait", f.timeout)
	}
	for _, err := range []error{console.CheckFormat(f.format, console.FormatJSON, console.FormatYAML), f.checkNames(), f.parseShare(&wish), f.parseTunnel(&wish)} {
		if err != nil {
			return wish, err
		}
	}
	if f.given("node-labels") {
		labels, err := parseLabels("--node-labels", f.nodeLabels)
		if err != nil {
			return wish, err
		}
		wish.nodeLabels = labels
	}
	if f.given("services") {
		services, err := parseServices(f.services)
		if err != nil {
			return wish, err
		}
		wish.services = services
	}
	return wish, nil
}

func (f *peerFlags) checkNames() error {
	if f.given("name") {
		if err := peerings.CheckName("--name", f.name); err != nil {
			return err
		}
	}
	if f.given("consumer-name") {
		if err := peerings.CheckName("--consumer-name", f.consumerName); err != nil {
			return err
		}
	}
	if f.given("node-name") {
		if err := checkNodeName(f.nodeName); err != nil {
			return err
		}
	}
	if f.given("remote-server") {
		if err := checkServer("--remote-server", f.remoteServer); err != nil {
			return console.Usagef("Give an address like https://203.0.113.7:6443.", "--remote-server %q is not an https address", f.remoteServer)
		}
	}
	return nil
}

func (f *peerFlags) parseShare(wish *peerWish) error {
	if f.given("share") {
		percent, err := parsePercent(f.share)
		if err != nil {
			return err
		}
		wish.percent = &percent
	}
	if f.given("share-resources") {
		resources, err := parseResources("--share-resources", f.shareResources)
		if err != nil {
			return err
		}
		wish.resources = &resources
	}
	if f.given("share-node-selector") {
		selector, err := parseLabels("--share-node-selector", f.nodeSelector)
		if err != nil {
			return err
		}
		wish.nodeSelector = selector
	}
	if f.given("pod-security") {
		level, err := parsePodSecurity(f.podSecurity)
		if err != nil {
			return err
		}
		wish.podSecurity = &level
	}
	if f.given("same-namespaces") {
		names := v1alpha1.NamespaceNamesSuffixed
		if f.sameNamespaces {
			names = v1alpha1.NamespaceNamesSameIfFree
		}
		wish.namespaceNames = &names
	}
	if f.given("ingress-class") {
		if err := checkIngressClass(f.ingressClass); err != nil {
			return err
		}
		wish.ingressClass = &f.ingressClass
	}
	return f.parseTerms(wish)
}

// parseTerms reads what the provider asks of pods.
func (f *peerFlags) parseTerms(wish *peerWish) error {
	if f.given("share-priority-class") {
		if err := checkPriorityClass(f.priorityClass); err != nil {
			return err
		}
		wish.priorityClass = &f.priorityClass
	}
	if f.given("share-max-grace") {
		seconds, err := parseGrace(f.maxGrace)
		if err != nil {
			return err
		}
		wish.maxGrace = &seconds
	}
	return nil
}

func (f *peerFlags) parseTunnel(wish *peerWish) (err error) {
	if f.given("tunnel") {
		mode, err := parseMode(f.tunnel)
		if err != nil {
			return err
		}
		wish.tunnel = &mode
	}
	if f.given("api-via") {
		via, err := parseVia(f.via)
		if err != nil {
			return err
		}
		wish.via = &via
	}
	if f.given("endpoint") {
		if wish.endpoints, err = parseEndpoints("--endpoint", f.endpoints); err != nil {
			return err
		}
	}
	if f.given("remote-endpoint") {
		wish.remoteEndpoints, err = parseEndpoints("--remote-endpoint", f.remoteEndpoints)
	}
	return err
}
