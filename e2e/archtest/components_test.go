package archtest

// A component is a directory whose packages may import each other and the components in mayImport.
type component struct {
	path      string // includes the packages below it, unless another component has a longer matching path
	mayImport []string
	reason    string // reported for an import that mayImport does not allow
}

// components returns the import table.
func components() []component {
	const (
		library = "a shared library does not depend on its callers"
		build   = "build tools do not depend on controllers"
	)
	return []component{
		{"build/binary", nil, build},
		{"build/docs", []string{"charts", "internal/runtime/clidoc"}, build},
		{"build/image", nil, build},
		{"build/images", []string{"build/binary", "build/image", "build/internal/thirdparty"}, build},
		{"build/internal/thirdparty", nil, build},
		{"build/release", []string{"build/binary", "build/internal/thirdparty", "charts"}, build},
		{"charts", nil, "charts embeds and renders the chart"},
		{"cmd/spillway", []string{
			"charts", "cmd/spillway/cluster", "cmd/spillway/console", "cmd/spillway/exchanged", "cmd/spillway/nodegroups",
			"cmd/spillway/internal/gatewayadvice",
			"cmd/spillway/peerings", "internal/cost", "internal/handover", "internal/network/address", "internal/network/netbench",
			"internal/rules/autoscaler", "internal/rules/fit", "internal/rules/invitation", "internal/rules/nodepool",
			"internal/rules/nodestatus", "internal/rules/podaffinity", "internal/rules/podstatus", "internal/rules/portability",
			"internal/rules/reachability", "internal/rules/residency", "internal/rules/volumes", "internal/runtime/clidoc",
			"internal/runtime/eviction", "internal/runtime/httpserver", "internal/state", "internal/version", "peering/clusterset",
			"peering/podnet", "peering/policy", "peering/v1alpha1", "provider/placement", "provider/placement/migration",
			"reflector/translate", "tunnel/report",
			"internal/evacuation", "internal/rules/removal",
		}, "the CLI only reads and writes API objects, so that everything works without it"},
		{"cmd/spillway/cluster", []string{
			"cmd/spillway/console", "internal/rules/nodestatus", "internal/rules/podstatus", "internal/state", "internal/version",
			"peering/v1alpha1",
		}, "cluster builds clients and does not interpret Peerings"},
		{"cmd/spillway/console", nil, "console formats output and does not access clusters"},
		{"cmd/spillway/exchanged", []string{
			"cmd/spillway/cluster", "cmd/spillway/console", "peering/clusterset", "peering/v1alpha1",
		}, "exchanged names exported Services for all commands and imports no command"},
		{"cmd/spillway/nodegroups", []string{
			"cmd/spillway/cluster", "cmd/spillway/console", "internal/rules/autoscaler", "internal/rules/fit", "peering/v1alpha1",
		},
			"nodegroups proposes and checks pools for all commands and imports no command"},
		{"cmd/spillway/peerings", []string{
			"cmd/spillway/cluster", "cmd/spillway/console", "internal/rules/residency", "internal/rules/volumes", "internal/state",
			"internal/network/address", "peering/policy", "peering/v1alpha1",
			"cmd/spillway/internal/gatewayadvice",
		}, "peerings interprets Peerings for all commands and imports no command"},
		{"cmd/spillway/internal/gatewayadvice", []string{"cmd/spillway/cluster", "peering/v1alpha1"}, "gatewayadvice only builds messages"},
		{"cmd/spillwayd", []string{
			"cmd/spillwayd/internal/nodeclean", "cmd/spillwayd/internal/oneport", "cmd/spillwayd/internal/predelete",
			"cmd/spillwayd/internal/resolvconf", "internal/agent", "internal/controllers/clusterprofile", "internal/controllers/gateways",
			"internal/controllers/residencylabels", "internal/cost/meter", "internal/network/address", "internal/network/netbench",
			"internal/rules/residency", "internal/runtime/clidoc", "internal/runtime/health", "internal/runtime/httpserver",
			"internal/runtime/leader", "internal/runtime/loop", "internal/runtime/metrics", "internal/runtime/recovery",
			"internal/runtime/serverclock", "internal/runtime/tracing", "internal/transfer/controller", "internal/transfer/mover",
			"internal/transfer/movers", "internal/transfer/scratchdata", "internal/version", "peering", "peering/network",
			"peering/offload", "peering/ready", "peering/v1alpha1", "peering/v1alpha1/client", "provider", "provider/logs",
			"provider/placer", "tunnel", "tunnel/report", "internal/controllers/twindisks", "internal/controllers/placeholders",
		}, "cmd/spillwayd is flags and wiring"},
		{"internal/network/address", nil, library},
		{"internal/agent", []string{
			"internal/network/address", "internal/runtime/health", "internal/runtime/httpserver", "internal/runtime/loop",
			"internal/runtime/metrics", "peering", "peering/clusterset", "peering/v1alpha1", "tunnel", "tunnel/report",
		}, "agent connects peering/view to tunnel on one node"},
		{"internal/rules/cnipolicy", []string{"peering/v1alpha1"}, "cnipolicy finds the policies that cannot follow a pod, and does not place it"},
		{"internal/rules/autoscaler", nil, library},
		{"internal/runtime/clidoc", nil, library},
		{"internal/controllers/clusterprofile", []string{"internal/runtime/informer", "internal/runtime/loop", "peering/v1alpha1"},
			"clusterprofile reads Peerings and virtual nodes, and does not access peers"},
		{"internal/cost", []string{"internal/rules/podstatus", "peering/v1alpha1"}, "cost is pure: the controller and the CLI share it"},
		{"internal/cost/meter", []string{
			"internal/cost", "internal/runtime/loop", "internal/runtime/metrics", "peering/v1alpha1",
		},
			"meter counts cost, and is given the changes of pods and Peerings"},
		{"internal/runtime/eviction", []string{"internal/rules/removal", "peering/v1alpha1"}, library},
		{"internal/rules/removal", nil, "removal is pure: the controller and the CLI share it"},
		{"internal/evacuation", []string{
			"internal/rules/fit", "internal/rules/nodepool", "internal/rules/podstatus", "internal/rules/removal", "internal/runtime/eviction",
			"internal/state", "peering/policy", "peering/v1alpha1", "provider/placement", "provider/placement/migration",
		}, "evacuation empties the virtual nodes of a peer: the controller and the CLI share it"},
		{"internal/runtime/exposition", nil, library},
		{"internal/runtime/fairqueue", []string{"internal/runtime/metrics"}, library},
		{"internal/network/firewall", nil, library},
		{"internal/controllers/residencylabels", []string{
			"internal/rules/residency", "internal/runtime/informer", "internal/runtime/loop", "peering/v1alpha1", "peering/v1alpha1/client",
		},
			"residencylabels serves admission policies, and decides nothing"},
		{"internal/controllers/placeholders", []string{
			"internal/rules/podstatus", "internal/runtime/informer", "internal/runtime/loop", "peering/v1alpha1",
		}, "placeholders runs in the provider, and knows a transfer only by the labels of its twins"},
		{"internal/controllers/twindisks", []string{"internal/runtime/informer", "internal/runtime/loop", "peering/v1alpha1"},
			"twindisks runs in the provider, and never connects to the consumer"},
		{"internal/controllers/gateways", []string{
			"internal/rules/autoscaler", "internal/rules/nodestatus", "internal/rules/podstatus", "internal/runtime/informer",
			"internal/runtime/loop", "peering/network", "peering/v1alpha1",
		},
			"gateways labels nodes, and does not read Peerings"},
		{"internal/handover", []string{
			"peering/network",
			"internal/rules/cnipolicy",
			"internal/rules/fit", "internal/rules/nodepool", "internal/rules/podstatus", "internal/rules/portability", "internal/rules/residency",
			"internal/rules/volumes", "peering/clusterset", "peering/policy", "peering/v1alpha1", "reflector/translate",
		}, "handover is pure: it plans the next step of a handover"},
		{"internal/testing/golden", nil, library},
		{"internal/runtime/health", []string{"internal/runtime/httpserver", "internal/runtime/metrics"}, library},
		{"internal/runtime/httpserver", []string{"internal/runtime/recovery"}, library},
		{"internal/runtime/informer", nil, library},
		{"internal/rules/invitation", []string{"peering/clusterset", "peering/v1alpha1"},
			"invitation is pure: the controller and the CLI share it"},
		{"internal/runtime/leader", []string{"internal/rules/podstatus"}, library},
		{"internal/runtime/metrics", []string{"internal/version"}, library},
		{"internal/transfer/mover", []string{"internal/runtime/httpserver"}, "mover copies directories and does not access clusters"},
		{"internal/network/netbench", nil, library},
		{"cmd/spillwayd/internal/nodeclean", []string{"internal/runtime/health", "internal/runtime/httpserver"},
			"nodeclean is given the function that cleans a node"},
		{"internal/rules/fit", []string{
			"internal/rules/nodepool", "internal/rules/nodestatus", "internal/rules/volumes", "peering/v1alpha1",
		}, "fit is pure: the controller and the CLI share it"},
		{"internal/runtime/loop", nil, library},
		{"internal/runtime/statuspatch", []string{"peering/v1alpha1"}, library},
		{"internal/state", []string{
			"internal/rules/cnipolicy",
			"internal/handover", "internal/rules/reachability", "internal/rules/residency", "internal/rules/volumes", "peering/policy",
			"peering/v1alpha1", "provider/placement/migration",
		}, "state builds the input of planners, and decides nothing"},
		{"internal/state/cached", []string{
			"internal/rules/cnipolicy",
			"internal/rules/residency", "internal/rules/volumes", "internal/runtime/informer", "internal/runtime/loop", "internal/state",
			"peering/policy", "peering/v1alpha1",
		}, "cached only watches the input of state.PolicySet"},
		{"internal/rules/nodepool", []string{"peering/v1alpha1"}, "nodepool is pure: the controller and the CLI share it"},
		{"cmd/spillwayd/internal/oneport", []string{"internal/runtime/httpserver", "peering", "provider"},
			"oneport only routes requests to existing servers"},
		{"internal/rules/nodestatus", nil, "nodestatus is pure: it has the predicates on a node's status"},
		{"internal/rules/podaffinity", nil, "podaffinity is pure: it evaluates required pod affinity"},
		{"internal/rules/podstatus", nil, library},
		{"internal/rules/twinresult", []string{"internal/rules/podstatus"}, "twinresult is pure: the consumer and the provider share it"},
		{"internal/rules/portability", []string{"peering/v1alpha1", "reflector/translate"}, "portability is pure: the controller and the CLI share it"},
		{"internal/network/proxydial", nil, library},
		{"cmd/spillwayd/internal/predelete", []string{"peering/v1alpha1"}, "predelete only lists Peerings"},
		{"internal/rules/podcidr", []string{"internal/network/address", "peering/v1alpha1"}, "podcidr is pure: the reflector and the warnings share it"},
		{"internal/rules/reachability", []string{"internal/rules/podcidr", "peering/v1alpha1", "peering/network", "reflector/translate"},
			"reachability finds what would cut off offloaded pods, and does not place them"},
		{"internal/runtime/recovery", []string{"internal/runtime/metrics"}, library},
		{"internal/rules/residency", []string{"peering/v1alpha1"},
			"residency is pure: the controller and the CLI share it"},
		{"cmd/spillwayd/internal/resolvconf", nil, library},
		{"internal/transfer/scratchdata", nil, library},
		{"internal/runtime/serverclock", nil, library},
		{"internal/runtime/tracing", []string{"internal/runtime/metrics"}, library},
		{"internal/transfer", []string{
			"internal/rules/podstatus", "internal/rules/volumes", "internal/transfer/mover", "internal/transfer/movers", "peering/v1alpha1",
		},
			"transfer is pure: it plans the next step of a VolumeTransfer"},
		{"internal/transfer/controller", []string{
			"internal/rules/residency", "internal/runtime/eviction", "internal/runtime/informer", "internal/runtime/metrics",
			"internal/runtime/serverclock", "internal/runtime/statuspatch", "internal/transfer", "internal/transfer/movers",
			"peering/v1alpha1",
		}, "controller applies the steps of transfers and is given its clients for peers"},
		{"internal/transfer/movers", []string{
			"internal/rules/nodepool", "internal/rules/podstatus", "internal/rules/volumes", "internal/transfer/mover", "peering/policy",
			"peering/v1alpha1", "reflector/translate",
		}, "movers runs the Jobs of a transfer and does not decide its steps"},
		{"internal/version", nil, library},
		{"internal/rules/volumes", []string{"peering/v1alpha1", "reflector/translate"},
			"volumes is pure: the controller and the CLI share it"},
		{"peering", []string{
			"internal/rules/podcidr",
			"internal/network/address", "internal/rules/invitation", "internal/rules/nodepool", "internal/rules/podstatus",
			"internal/rules/residency", "internal/rules/volumes", "internal/runtime/exposition", "internal/runtime/httpserver",
			"internal/runtime/informer", "internal/runtime/loop", "internal/runtime/metrics", "internal/runtime/statuspatch",
			"peering/clusterset", "peering/exchange", "peering/internal/credential", "peering/internal/netcontroller", "peering/link",
			"peering/network", "peering/offload", "peering/podnet", "peering/policy", "peering/tenant", "peering/v1alpha1",
			"reflector/translate",
			"internal/evacuation", "internal/runtime/serverclock",
		}, "peering reconciles Peerings and does not manage nodes, pods or the tunnel"},
		{"peering/clusterset", []string{"peering/v1alpha1"},
			"clusterset is pure: it merges the exports of several clusters"},
		{"peering/exchange", []string{
			"internal/network/address", "internal/rules/residency", "internal/runtime/fairqueue", "internal/runtime/informer",
			"internal/runtime/loop", "peering/clusterset", "peering/v1alpha1",
		}, "exchange syncs exports and is given its clients"},
		{"peering/internal/credential", []string{
			"internal/rules/invitation", "internal/runtime/loop", "peering/internal/credentialdelivery", "peering/v1alpha1",
		},
			"credential is given its link, and does not reconcile Peerings"},
		{"peering/internal/credentialdelivery", nil, "credentialdelivery is pure: the consumer and the provider share it"},
		{"peering/internal/netcontroller", []string{
			"internal/network/address", "internal/runtime/informer", "internal/runtime/loop", "peering/clusterset", "peering/network",
			"peering/podnet", "peering/tenant", "peering/v1alpha1", "internal/rules/podstatus",
		}, "netcontroller negotiates networks and is given its links to peers"},
		{"peering/link", []string{
			"internal/runtime/informer", "internal/runtime/loop", "internal/runtime/metrics", "internal/runtime/tracing", "peering/network",
			"peering/v1alpha1",
		}, "link connects to one peer; package peering acts on its state"},
		{"peering/network", []string{
			"internal/network/address", "internal/rules/nodestatus", "peering/v1alpha1",
		},
			"network is pure: it computes aliases and keys from the CIDRs of both clusters"},
		{"peering/offload", []string{
			"internal/rules/cnipolicy",
			"internal/rules/nodepool", "internal/rules/podstatus", "internal/rules/portability", "internal/rules/residency",
			"internal/rules/volumes", "internal/runtime/informer", "internal/runtime/loop",
			"internal/runtime/statuspatch", "internal/state", "internal/state/cached", "peering/policy", "peering/v1alpha1",
		}, "offload reconciles policies and knows a peer only by the labels of its virtual node"},
		{"peering/podnet", []string{
			"internal/network/address", "internal/runtime/informer", "internal/rules/podstatus", "peering/v1alpha1",
		}, "podnet discovers pod CIDRs and does not act on them"},
		{"peering/policy", []string{
			"internal/rules/cnipolicy",
			"internal/rules/fit", "internal/rules/nodepool", "internal/rules/podaffinity", "internal/rules/residency",
			"internal/rules/volumes", "peering/v1alpha1", "reflector/translate",
			"internal/rules/podstatus",
		}, "policy is pure: it evaluates OffloadPolicies for a pod"},
		{"peering/ready", []string{"internal/runtime/informer", "peering/clusterset", "peering/v1alpha1"},
			"ready reports which Services have ready endpoints; the caller serves the result"},
		{"peering/tenant", []string{
			"internal/rules/autoscaler", "internal/rules/invitation", "internal/rules/nodepool", "internal/rules/podstatus",
			"internal/rules/volumes", "internal/runtime/fairqueue", "internal/runtime/informer", "internal/runtime/loop", "internal/runtime/metrics",
			"peering/internal/credentialdelivery", "peering/network", "peering/podnet", "peering/v1alpha1", "internal/rules/twinresult",
		}, "tenant creates the objects of a tenant and never connects to the consumer"},
		{"peering/v1alpha1", nil, "the API types do not depend on their users"},
		{"provider", []string{
			"internal/rules/podcidr",
			"internal/network/address", "internal/network/proxydial", "internal/rules/nodepool", "internal/rules/podstatus",
			"internal/rules/portability", "internal/rules/residency", "internal/runtime/exposition", "internal/runtime/httpserver",
			"internal/runtime/informer", "internal/runtime/loop", "internal/runtime/metrics", "peering/v1alpha1", "reflector",
			"internal/rules/removal", "internal/runtime/eviction",
		}, "provider manages virtual nodes and leaves twins to reflector"},
		{"provider/logs", []string{
			"internal/runtime/informer", "internal/runtime/loop", "internal/runtime/metrics", "reflector",
		},
			"logs reads pod logs through home's API server and does not access peers"},
		{"provider/placement", []string{
			"internal/rules/autoscaler", "internal/rules/fit", "internal/rules/nodepool", "internal/rules/nodestatus",
			"internal/rules/podaffinity", "internal/rules/podstatus", "internal/rules/volumes", "peering/v1alpha1",
			"internal/rules/removal",
		}, "placement is pure: it decides where pods run"},
		{"provider/placement/migration", []string{
			"internal/rules/cnipolicy",
			"internal/rules/fit", "internal/rules/nodepool", "internal/rules/nodestatus", "internal/rules/podstatus",
			"internal/rules/portability", "internal/rules/reachability", "internal/rules/volumes", "peering/v1alpha1", "provider/placement",
			"reflector/translate",
		}, "migration is pure: it validates and advances Migrations"},
		{"provider/placer", []string{
			"internal/rules/autoscaler", "internal/rules/fit", "internal/rules/nodepool", "internal/rules/podaffinity",
			"internal/rules/podstatus", "internal/rules/reachability", "internal/rules/volumes", "internal/runtime/eviction",
			"internal/runtime/informer", "internal/runtime/loop", "internal/runtime/metrics", "internal/runtime/statuspatch",
			"internal/state", "peering/policy", "peering/v1alpha1", "provider/placement", "provider/placement/migration",
			"reflector/translate",
			"internal/rules/removal",
		}, "placer applies placement decisions and does not access peers"},
		{"reflector", []string{
			"internal/rules/residency", "peering/v1alpha1", "reflector/internal/core", "reflector/internal/events",
			"reflector/internal/inventory", "reflector/internal/objects", "reflector/internal/pods",
			"reflector/internal/volumes", "reflector/translate",
			"internal/rules/removal", "internal/runtime/eviction",
		}, "reflector syncs twins and does not decide where pods run"},
		{"reflector/internal/copier", []string{
			"internal/runtime/informer", "internal/rules/residency", "peering/v1alpha1", "reflector/internal/core",
			"reflector/translate",
		}, "copier is generic and imports no loop"},
		{"reflector/internal/core", []string{
			"internal/rules/podcidr",
			"internal/network/address", "internal/rules/nodepool", "internal/rules/podstatus", "internal/rules/residency",
			"internal/runtime/fairqueue", "internal/runtime/informer", "internal/runtime/loop", "internal/runtime/metrics",
			"peering/v1alpha1", "reflector/translate",
			"internal/rules/removal",
		}, "core has the state that the loops share, and imports no loop"},
		{"reflector/internal/events", []string{
			"internal/rules/autoscaler", "internal/runtime/informer", "internal/runtime/loop", "reflector/internal/core",
			"reflector/translate",
		},
			"a reflector loop imports the core, and never another loop"},
		{"reflector/internal/inventory", []string{"internal/rules/residency", "reflector/internal/core"},
			"a reflector loop imports the core, and never another loop"},
		{"reflector/internal/objects", []string{
			"internal/runtime/informer", "internal/rules/podstatus", "internal/rules/residency", "peering/v1alpha1",
			"reflector/internal/copier", "reflector/internal/core", "reflector/translate",
		}, "a reflector loop imports the core, and never another loop"},
		{"reflector/internal/pods", []string{
			"internal/runtime/eviction", "internal/runtime/informer", "internal/rules/podstatus", "internal/rules/residency",
			"internal/runtime/serverclock", "internal/runtime/tracing", "peering/v1alpha1", "reflector/internal/core",
			"reflector/translate", "internal/rules/removal", "internal/rules/twinresult",
		}, "a reflector loop imports the core, and never another loop"},
		{"reflector/internal/volumes", []string{
			"internal/runtime/informer", "internal/rules/residency", "internal/runtime/serverclock", "internal/rules/volumes", "peering/v1alpha1",
			"reflector/internal/copier", "reflector/internal/core", "reflector/translate",
		}, "a reflector loop imports the core, and never another loop"},
		{"reflector/translate", []string{"internal/rules/autoscaler", "internal/rules/podcidr", "internal/rules/podstatus", "peering/v1alpha1"},
			"translate is pure: it builds a twin from a local object"},
		{"tunnel", []string{
			"internal/network/address", "internal/network/firewall", "internal/network/proxydial", "internal/runtime/recovery",
			"tunnel/report",
		}, "tunnel turns a desired topology into kernel state"},
		{"tunnel/report", nil, "report has only the types that agents and their clients share"},
	}
}
