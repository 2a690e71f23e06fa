package dashboard

import (
	"time"

	"github.com/spillway-dev/spillway/cmd/spillway/status"
	"github.com/spillway-dev/spillway/internal/cost"
)

// state is the JSON document that the page renders. Empty lists are omitted.
type state struct {
	Context string `json:"context"`
	Version string `json:"version,omitempty"` // installed Spillway version
	// Loading is true until the watches have listed their objects. Only Context and Stale are set.
	Loading bool       `json:"loading,omitempty"`
	Stale   *staleness `json:"stale,omitempty"`
	// Namespaces is set if the state covers only these namespaces.
	Namespaces []string `json:"namespaces,omitempty"`
	// Forbidden lists the resources that the user may not watch at all, such as "nodes" or "peerings".
	Forbidden []string `json:"forbidden,omitempty"`

	Problems    []status.Problem  `json:"problems,omitempty"` // errors first
	Home        home              `json:"home"`
	Peers       []peer            `json:"peers,omitempty"`
	PeerCommand string            `json:"peerCommand,omitempty"` // set if there are no peers
	Pools       []pool            `json:"pools,omitempty"`
	Workloads   []workload        `json:"workloads,omitempty"`  // sorted by namespace and name
	Migrations  []migration       `json:"migrations,omitempty"` // active ones first, then the latest finished ones
	Services    []service         `json:"services,omitempty"`
	Tenants     []tenantNamespace `json:"tenants,omitempty"`
	Policies    []policy          `json:"policies,omitempty"`
	Handovers   []string          `json:"handovers,omitempty"` // sentences, as in `spillway status`
	Cost        []cost.Rate       `json:"cost,omitempty"`
}

// staleness describes why the state may no longer match the cluster.
type staleness struct {
	Since  time.Time `json:"since"` // on this machine's clock
	Reason string    `json:"reason"`
}

type home struct {
	Nodes       int `json:"nodes"` // without virtual nodes
	ReadyNodes  int `json:"readyNodes"`
	Pods        int `json:"pods"`        // non-terminal pods on these nodes
	Unscheduled int `json:"unscheduled"` // pods without a node
}

type peer struct {
	Name     string  `json:"name"`
	Role     string  `json:"role"`             // borrow, share or both, as in `spillway status`
	Ready    string  `json:"ready"`            // True, False or Unknown
	Reason   string  `json:"reason,omitempty"` // of the Ready condition, unless it is True
	Removing bool    `json:"removing,omitempty"`
	Cordoned bool    `json:"cordoned,omitempty"`
	Pods     int     `json:"pods"`   // this cluster's pods in the peer
	Hosted   int     `json:"hosted"` // the peer's pods in this cluster
	Tunnel   *tunnel `json:"tunnel,omitempty"`
	// Unreachable is true if it is unknown whether Pods run.
	Unreachable bool `json:"unreachable,omitempty"`
}

// tenantNamespace counts the pods that another cluster runs in one namespace of this one.
type tenantNamespace struct {
	Tenant    string  `json:"tenant"`
	Namespace string  `json:"namespace"`
	Origin    string  `json:"origin,omitempty"` // the namespace in the tenant's cluster
	Pods      int     `json:"pods"`
	Ready     int     `json:"ready"`
	CPU       float64 `json:"cpu"`    // requested cores
	Memory    float64 `json:"memory"` // requested bytes
}

type policy struct {
	Namespace  string `json:"namespace"`
	Name       string `json:"name"`
	When       string `json:"when"`
	RemotePods int32  `json:"remotePods"`
	Ready      string `json:"ready"` // True, False or Unknown
	Message    string `json:"message,omitempty"`
}

// tunnel sums up the paths of one Peering.
type tunnel struct {
	State         string `json:"state"` // up, down or starting; or the mode, if it is not Tunnel
	Paths         int    `json:"paths"`
	PathsUp       int    `json:"pathsUp"`
	Transport     string `json:"transport,omitempty"`
	RTTMicros     int64  `json:"rttMicros,omitempty"` // of the slowest path that is up
	LossPercent   int32  `json:"lossPercent"`
	ReceivedBytes int64  `json:"receivedBytes"`
	SentBytes     int64  `json:"sentBytes"`
}

// pool is a borrowed or shared pool. A peer without pools has one without a name.
type pool struct {
	Peer      string     `json:"peer"`
	Name      string     `json:"name,omitempty"`
	Role      string     `json:"role"`  // borrow or share
	State     string     `json:"state"` // fixed, grows, exhausted or removed
	Cordoned  bool       `json:"cordoned,omitempty"`
	Nodes     *int32     `json:"nodes,omitempty"` // the provider's nodes that exist, if known
	Pods      int        `json:"pods"`
	Resources []capacity `json:"resources"` // cpu, memory, then extended resources
	// FreeAtMost is true if Free is an upper bound: the provider does not publish what the existing nodes of a pool that
	// grows have free, and Used omits the namespaces that the state does not cover.
	FreeAtMost bool `json:"freeAtMost,omitempty"`
}

// capacity is one resource of a pool, in cores, bytes or devices.
type capacity struct {
	Name      string  `json:"name"`
	Used      float64 `json:"used"`
	Free      float64 `json:"free"`                // on the nodes that exist
	CanGrowTo float64 `json:"canGrowTo,omitempty"` // the total, including Used and Free
}

// workload counts the non-terminal pods of one controller. The pods of a namespace that have no controller are one
// workload of kind Pod, without a name.
type workload struct {
	Namespace   string         `json:"namespace"`
	Kind        string         `json:"kind"`
	Name        string         `json:"name,omitempty"`
	Pods        int            `json:"pods"`
	Ready       int            `json:"ready"`
	Unknown     int            `json:"unknown,omitempty"` // in unreachable peers; these do not count as Ready
	Home        int            `json:"home"`
	Unscheduled int            `json:"unscheduled"`
	Peers       map[string]int `json:"peers,omitempty"`
}

// podList is a part of the pods of one workload. Pods that are not ready come first.
type podList struct {
	Total int      `json:"total"` // pods that match the request
	Pods  []podRow `json:"pods"`
}

type podRow struct {
	Name   string `json:"name"`
	Node   string `json:"node,omitempty"`
	Peer   string `json:"peer,omitempty"`
	Ready  bool   `json:"ready"`
	Status string `json:"status"` // the phase or a reason, such as Running, Terminating or ImagePullBackOff
}

// explanation is the result of `spillway explain` for a pod.
type explanation struct {
	OK      bool     `json:"ok"`
	Verdict string   `json:"verdict"`
	Next    []string `json:"next,omitempty"`
	Details string   `json:"details"` // the rest of the command's text output
	Command string   `json:"command"` // prints the same
}

type migration struct {
	Namespace string     `json:"namespace"`
	Name      string     `json:"name"`
	To        string     `json:"to"`
	Phase     string     `json:"phase"`
	Finished  bool       `json:"finished,omitempty"`
	Message   string     `json:"message,omitempty"`
	Moved     int32      `json:"moved"`
	Pods      int32      `json:"pods"`
	Steps     []step     `json:"steps"`
	Gates     []gate     `json:"gates,omitempty"`
	Transfers []transfer `json:"transfers,omitempty"`
}

type step struct {
	Percent int32  `json:"percent"`
	State   string `json:"state"` // done, current, failed or pending
}

type gate struct {
	Kind  string `json:"kind"` // Soak, HTTP, Prometheus or Job
	Check string `json:"check"`
	State string `json:"state,omitempty"` // checking, passed or failed, if the status shows it
}

type transfer struct {
	Name        string   `json:"name"`
	PVCs        []string `json:"pvcs,omitempty"`
	Phase       string   `json:"phase"`
	CopiedBytes int64    `json:"copiedBytes"`
	TotalBytes  int64    `json:"totalBytes,omitempty"`
	Message     string   `json:"message,omitempty"`
}

// service is an exported or imported Service.
type service struct {
	Namespace string         `json:"namespace"`
	Name      string         `json:"name"`
	Exported  string         `json:"exported,omitempty"`  // state of this cluster's ServiceExport
	IPs       []string       `json:"ips,omitempty"`       // of the ServiceImport
	Endpoints map[string]int `json:"endpoints,omitempty"` // ready endpoints by cluster
	Problems  []string       `json:"problems,omitempty"`
}
