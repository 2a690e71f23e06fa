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
		{"build/docs", []string{"charts", "internal/clidoc"}, build},
		{"build/image", nil, build},
		{"build/images", []string{"build/binary", "build/image", "build/internal/thirdparty"}, build},
		{"build/internal/thirdparty", nil, build},
		{"build/release", []string{"build/binary", "build/internal/thirdparty", "charts"}, build},
		{"charts", nil, "charts embeds and renders the chart"},
		{"cmd/spillway", []string{
			"charts", "cmd/spillway/cluster", "cmd/spillway/console", "cmd/spillway/exchanged",
			"cmd/spillway/nodegroups", "cmd/spillway/peerings", "internal/address", "internal/clidoc", "internal/cost",
			"internal/eviction", "internal/httpserver", "internal/netbench", "internal/nodepool", "internal/podaffinity", "internal/podstatus",
			"internal/reachability", "internal/residency", "internal/version", "internal/volumes", "peering/clusterset",
			"internal/invitation", "peering/podnet", "peering/policy", "peering/v1alpha1", "provider/placement",
			"provider/placement/migration", "reflector/translate", "tunnel/report",
		}, "the CLI only reads and writes API objects, so that everything works without it"},
		{"cmd/spillway/cluster", []string{
			"cmd/spillway/console", "internal/podstatus", "internal/version", "peering/v1alpha1",
		}, "cluster builds clients and does not interpret Peerings"},
		{"cmd/spillway/console", nil, "console formats output and does not access clusters"},
		{"cmd/spillway/exchanged", []string{
			"cmd/spillway/cluster", "cmd/spillway/console", "peering/clusterset", "peering/v1alpha1",
		}, "exchanged names exported Services for all commands and imports no command"},
		{"cmd/spillway/nodegroups", []string{"cmd/spillway/cluster", "cmd/spillway/console", "internal/autoscaler", "peering/v1alpha1"},
			"nodegroups proposes and checks pools for all commands and imports no command"},
		{"cmd/spillway/peerings", []string{
			"cmd/spillway/cluster", "cmd/spillway/console", "internal/residency", "internal/volumes",
			"peering/policy", "peering/v1alpha1",
		}, "peerings interprets Peerings for all commands and imports no command"},
		{"cmd/spillwayd", []string{
			"internal/address", "internal/agent", "internal/clidoc", "internal/clusterprofile", "internal/health", "internal/httpserver",
			"internal/cost/meter", "internal/gateways", "internal/leader", "internal/metrics", "internal/mover", "internal/netbench", "internal/nodeclean",
			"internal/oneport", "internal/predelete", "internal/recovery", "internal/residency", "internal/resolvconf",
			"internal/scratchdata", "internal/serverclock", "internal/tracing", "internal/transfer/controller",
			"internal/transfer/movers", "internal/version", "peering", "peering/network",
			"peering/offload", "peering/ready", "peering/v1alpha1", "provider", "provider/logs", "provider/placer",
			"tunnel", "tunnel/report",
		}, "cmd/spillwayd is flags and wiring"},
		{"internal/address", nil, library},
		{"internal/agent", []string{
			"internal/address", "internal/health", "internal/httpserver", "internal/metrics", "peering",
			"peering/clusterset", "peering/v1alpha1", "tunnel", "tunnel/report",
		}, "agent connects peering/view to tunnel on one node"},
		{"internal/autoscaler", nil, library},
		{"internal/clidoc", nil, library},
		{"internal/clusterprofile", []string{"internal/informer", "peering/v1alpha1"},
			"clusterprofile reads Peerings and virtual nodes, and does not access peers"},
		{"internal/cost", []string{"internal/podstatus", "peering/v1alpha1"}, "cost is pure: the controller and the CLI share it"},
		{"internal/cost/meter", []string{"internal/cost", "internal/metrics", "peering/v1alpha1"},
			"meter counts cost, and is given the changes of pods and Peerings"},
		{"internal/eviction", nil, library},
		{"internal/exposition", nil, library},
		{"internal/fairqueue", []string{"internal/metrics"}, library},
		{"internal/firewall", nil, library},
		{"internal/gateways", []string{"internal/autoscaler", "internal/informer", "peering/network", "peering/v1alpha1"},
			"gateways labels nodes, and does not read Peerings"},
		{"internal/golden", nil, library},
		{"internal/health", []string{"internal/httpserver", "internal/metrics"}, library},
		{"internal/httpserver", []string{"internal/recovery"}, library},
		{"internal/informer", nil, library},
		{"internal/invitation", []string{"peering/clusterset", "peering/v1alpha1"},
			"invitation is pure: the controller and the CLI share it"},
		{"internal/leader", []string{"internal/podstatus"}, library},
		{"internal/metrics", []string{"internal/version"}, library},
		{"internal/mover", []string{"internal/httpserver"}, "mover copies directories and does not access clusters"},
		{"internal/netbench", nil, library},
		{"internal/nodeclean", []string{"internal/health", "internal/httpserver"},
			"nodeclean is given the function that cleans a node"},
		{"internal/nodepool", []string{"peering/v1alpha1"}, "nodepool is pure: the controller and the CLI share it"},
		{"internal/oneport", []string{"internal/httpserver", "peering", "provider"},
			"oneport only routes requests to existing servers"},
		{"internal/podaffinity", nil, "podaffinity is pure: it evaluates required pod affinity"},
		{"internal/podstatus", nil, library},
		{"internal/predelete", []string{"peering/v1alpha1"}, "predelete only lists Peerings"},
		{"internal/reachability", []string{"peering/v1alpha1"},
			"reachability finds what would cut off offloaded pods, and does not place them"},
		{"internal/recovery", []string{"internal/metrics"}, library},
		{"internal/residency", []string{"peering/v1alpha1"},
			"residency is pure: the controller and the CLI share it"},
		{"internal/resolvconf", nil, library},
		{"internal/scratchdata", nil, library},
		{"internal/serverclock", nil, library},
		{"internal/tracing", []string{"internal/metrics"}, library},
		{"internal/transfer", []string{"internal/mover", "internal/podstatus", "internal/volumes", "peering/v1alpha1"},
			"transfer is pure: it plans the next step of a VolumeTransfer"},
		{"internal/transfer/controller", []string{
			"internal/eviction", "internal/informer", "internal/metrics", "internal/residency", "internal/serverclock",
			"internal/transfer", "internal/transfer/movers", "peering/v1alpha1",
		}, "controller applies the steps of transfers and is given its clients for peers"},
		{"internal/transfer/movers", []string{
			"internal/mover", "internal/nodepool", "internal/podstatus", "peering/policy", "peering/v1alpha1",
			"reflector/translate",
		}, "movers runs the Jobs of a transfer and does not decide its steps"},
		{"internal/version", nil, library},
		{"internal/volumes", []string{"peering/v1alpha1", "reflector/translate"},
			"volumes is pure: the controller and the CLI share it"},
		{"peering", []string{
			"internal/address", "internal/exposition", "internal/httpserver", "internal/informer", "internal/metrics",
			"internal/nodepool", "internal/podstatus", "internal/residency", "internal/volumes", "peering/clusterset",
			"peering/exchange", "peering/internal/netcontroller", "peering/link", "peering/network", "peering/offload",
			"internal/invitation", "peering/internal/credential", "peering/podnet", "peering/policy", "peering/tenant", "peering/v1alpha1",
		}, "peering reconciles Peerings and does not manage nodes, pods or the tunnel"},
		{"peering/clusterset", []string{"peering/v1alpha1"},
			"clusterset is pure: it merges the exports of several clusters"},
		{"peering/exchange", []string{
			"internal/address", "internal/fairqueue", "internal/informer", "internal/residency",
			"peering/clusterset", "peering/v1alpha1",
		}, "exchange syncs exports and is given its clients"},
		{"peering/internal/credential", []string{"internal/invitation", "peering/internal/handover", "peering/v1alpha1"},
			"credential is given its link, and does not reconcile Peerings"},
		{"peering/internal/handover", nil, "handover is pure: the consumer and the provider share it"},
		{"peering/internal/netcontroller", []string{
			"internal/address", "internal/informer", "peering/network", "peering/podnet", "peering/tenant",
			"peering/v1alpha1",
		}, "netcontroller negotiates networks and is given its links to peers"},
		{"peering/link", []string{
			"internal/informer", "internal/metrics", "internal/tracing", "peering/network", "peering/v1alpha1",
		}, "link connects to one peer; package peering acts on its state"},
		{"peering/network", []string{"internal/address", "peering/v1alpha1"},
			"network is pure: it computes aliases and keys from the CIDRs of both clusters"},
		{"peering/offload", []string{
			"internal/eviction", "internal/informer", "internal/nodepool", "internal/podstatus", "internal/residency",
			"internal/volumes", "peering/policy", "peering/v1alpha1",
		}, "offload reconciles policies and knows a peer only by the labels of its virtual node"},
		{"peering/podnet", []string{
			"internal/address", "internal/informer", "internal/podstatus", "peering/v1alpha1",
		}, "podnet discovers pod CIDRs and does not act on them"},
		{"peering/policy", []string{
			"internal/nodepool", "internal/podaffinity", "internal/residency", "internal/volumes", "peering/v1alpha1",
			"reflector/translate",
		}, "policy is pure: it evaluates OffloadPolicies for a pod"},
		{"peering/ready", []string{"internal/informer", "peering/clusterset", "peering/v1alpha1"},
			"ready reports which Services have ready endpoints; the caller serves the result"},
		{"peering/tenant", []string{
			"internal/autoscaler", "internal/fairqueue", "internal/informer", "internal/metrics", "internal/podstatus", "peering/network",
			"internal/invitation", "peering/internal/handover", "peering/podnet", "peering/v1alpha1",
		}, "tenant creates the objects of a tenant and never connects to the consumer"},
		{"peering/v1alpha1", nil, "the API types do not depend on their users"},
		{"provider", []string{
			"internal/address", "internal/exposition", "internal/httpserver", "internal/informer", "internal/metrics",
			"internal/nodepool", "internal/podstatus", "internal/residency", "peering/v1alpha1", "reflector",
		}, "provider manages virtual nodes and leaves twins to reflector"},
		{"provider/logs", []string{"internal/informer", "internal/metrics", "reflector"},
			"logs reads pod logs through home's API server and does not access peers"},
		{"provider/placement", []string{
			"internal/nodepool", "internal/podaffinity", "internal/podstatus", "internal/volumes", "peering/v1alpha1",
		}, "placement is pure: it decides where pods run"},
		{"provider/placement/migration", []string{
			"internal/nodepool", "internal/podstatus", "internal/reachability", "internal/volumes", "peering/v1alpha1",
			"provider/placement", "reflector/translate",
		}, "migration is pure: it validates and advances Migrations"},
		{"provider/placer", []string{
			"internal/eviction", "internal/informer", "internal/metrics", "internal/podaffinity",
			"internal/podstatus", "internal/reachability", "internal/volumes", "peering/policy", "peering/v1alpha1",
			"provider/placement", "provider/placement/migration", "reflector/translate",
		}, "placer applies placement decisions and does not access peers"},
		{"reflector", []string{
			"internal/residency", "peering/v1alpha1", "reflector/internal/core", "reflector/internal/events",
			"reflector/internal/inventory", "reflector/internal/objects", "reflector/internal/pods",
			"reflector/internal/volumes", "reflector/translate",
		}, "reflector syncs twins and does not decide where pods run"},
		{"reflector/internal/copier", []string{
			"internal/informer", "internal/residency", "peering/v1alpha1", "reflector/internal/core",
			"reflector/translate",
		}, "copier is generic and imports no loop"},
		{"reflector/internal/core", []string{
			"internal/address", "internal/fairqueue", "internal/informer", "internal/metrics", "internal/nodepool",
			"internal/podstatus", "internal/residency", "peering/v1alpha1", "reflector/translate",
		}, "core has the state that the loops share, and imports no loop"},
		{"reflector/internal/events", []string{"internal/informer", "reflector/internal/core", "reflector/translate"},
			"a reflector loop imports the core, and never another loop"},
		{"reflector/internal/inventory", []string{"internal/residency", "reflector/internal/core"},
			"a reflector loop imports the core, and never another loop"},
		{"reflector/internal/objects", []string{
			"internal/informer", "internal/podstatus", "internal/residency", "peering/v1alpha1",
			"reflector/internal/copier", "reflector/internal/core", "reflector/translate",
		}, "a reflector loop imports the core, and never another loop"},
		{"reflector/internal/pods", []string{
			"internal/eviction", "internal/informer", "internal/nodepool", "internal/podstatus", "internal/residency",
			"internal/serverclock", "internal/tracing", "peering/v1alpha1", "reflector/internal/core",
			"reflector/translate",
		}, "a reflector loop imports the core, and never another loop"},
		{"reflector/internal/volumes", []string{
			"internal/informer", "internal/residency", "internal/serverclock", "internal/volumes", "peering/v1alpha1",
			"reflector/internal/copier", "reflector/internal/core", "reflector/translate",
		}, "a reflector loop imports the core, and never another loop"},
		{"reflector/translate", []string{"internal/autoscaler", "internal/podstatus", "peering/v1alpha1"},
			"translate is pure: it builds a twin from a local object"},
		{"tunnel", []string{
			"internal/address", "internal/firewall", "internal/recovery", "tunnel/report",
		}, "tunnel turns a desired topology into kernel state"},
		{"tunnel/report", nil, "report has only the types that agents and their clients share"},
	}
}
