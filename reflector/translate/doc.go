// Package translate says what a local object looks like in the peer, and what the peer's answer looks like at home.
//
// It knows the fields of pods, ConfigMaps, Secrets, Services, EndpointSlices, NetworkPolicies, Ingresses and Events. It knows no client, clock,
// logger or global: every function is pure, safe for concurrent use, and gives the same bytes for the same input. fields.md beside this file says, field by
// field, what is copied, dropped, changed or kept following, and why; a test fails on a field that is not in it.
//
//	twin := translate.Twin(local, env)                          // create it
//	patch, sub, err := translate.Drift(local, twin, env)        // patch it, while patch is not nil
//	want := translate.PodStatus(local, twin, env)               // what home should show
//	patch, err := translate.StatusPatch(local, want)            // patch pods/status, if not nil
package translate

import (
	"net/netip"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
)

// Names that this package writes on, or reads from, objects. Those that are API have the same value in peering/v1alpha1,
// which this package may not import; a test compares them.
const (

	// IsolatedIngress is the value of LabelIsolated.
	IsolatedIngress = "ingress"

	// TermsKept is the value of LabelTerms.
	TermsKept = "kept"

	// HeldSeconds is how long pods on virtual nodes tolerate that their node is away, once Spillway has said so: a hundred years,
	// in seconds, which tells it from what a user says. What is above it is what the user had said, see Held.
	HeldSeconds = 100 * 365 * 24 * 3600

	// FieldManager is the manager under which twins are written. The API server's record of what it wrote
	// (managedFields) is what Drift goes by when a label or annotation disappears at home.
	FieldManager = "spillway"
)

// Reasons of conditions and statuses that this package makes up.
const (
	// ReasonUnschedulable (of ConditionOffloaded): the provider's scheduler finds no node for the twin.
	ReasonUnschedulable = "Unschedulable"

	// ReasonDeletionByProvider (of DisruptionTarget): the twin was deleted in the provider, not from home.
	ReasonDeletionByProvider = "DeletionByProvider"
)

// TwinPatch is what the twin of a pod has beside, and before, what its pod has. Shared: it is not changed.
type TwinPatch struct {
	NodeSelector     map[string]string   // of the peer's nodes
	Tolerations      []corev1.Toleration // of taints of the peer's nodes
	RuntimeClassName *string             // nil: the pod's own
	Env              map[string]string   // variables of all containers
}

// Terms are what the peer asks of twins. They are taken when a twin is made.
type Terms struct {
	PriorityClass string            // that it names; empty: none
	Nodes         map[string]string // labels of the nodes on which it may run; empty: all. Shared: it is not changed
	Grace         int64             // how many seconds it may take to end; 0: as many as it wants
	Taints        []string          // of nodes that it may tolerate, as KEY or KEY=VALUE. Shared: it is not changed
	Readiness     bool              // that home says whether a pod with readiness gates is ready, see ConditionReadyAtHome
	Namespace     types.UID         // of the tenant namespace; empty: not known
}

// Env is what the translation of one virtual node's objects depends on. Copy it freely.
type Env struct {
	// Origin is the consumer's cluster id.
	Origin string

	// NodeName is the virtual node. Twins of ConfigMaps and Secrets do not depend on it.
	NodeName string

	// RemoteNamespace is the twin of the local object's namespace.
	RemoteNamespace string

	// NodeIPs are the addresses that local pods show as hostIP and hostIPs, best first; those of the virtual node. The
	// twin's own are the peer's and mean nothing at home. Empty: local pods show none.
	NodeIPs []netip.Addr

	// MapIP gives the address under which home reaches a pod of the peer. Nil: unchanged. An invalid result hides the
	// address. It must be pure.
	MapIP func(netip.Addr) netip.Addr

	// MapOwn gives the address under which the peer reaches an address of home. Nil: unchanged. An invalid result: not at
	// all. It must be pure.
	MapOwn func(netip.Addr) netip.Addr

	// HomeAPI is where twins reach home's API server; not valid when they do not. Pods then get no tokens.
	HomeAPI netip.AddrPort

	// HasKey says whether a ConfigMap or Secret in the namespace of the local object has a key. Nil: none has.
	HasKey func(secret bool, name, key string) bool

	// OtherName gives the name at the peer of a ConfigMap or Secret in the namespace of the local object: another one where its own is
	// taken. Nil: all have their own. It must be pure.
	OtherName func(secret bool, name string) string

	// Patch is how the twin of a pod differs in this peer. It is taken when the twin is made.
	Patch TwinPatch

	// Terms are what the peer asks of the twin of a pod.
	Terms Terms

	// IngressClass is the class by which the peer serves Ingresses of home; empty: it serves none.
	IngressClass string

	// OnlyName says whether a Service in the namespace of an Ingress is of type ExternalName, and the peer does not let Ingresses lead to such. Nil:
	// it lets them.
	OnlyName func(service string) bool

	// EphemeralClass gives the class (empty: the default one) that the peer has for the claim of an ephemeral volume, which
	// home knows by this name in the pod's namespace. Known is false for classes that travel as they are. Nil: all do. It
	// must be pure.
	EphemeralClass func(claim string) (class string, known bool)

	// ClaimName gives the name of the twin that holds the data of a PVC in the namespace of the local object. Nil: all twins have
	// the name of their PVC. It must be pure.
	ClaimName func(name string) string

	// DNS answers twins under the names of home where namespaces have others at the peer.
	DNS DNS

	// Skip are subresources that Drift passes over, since the peer has just refused what it would send there: one refusal does
	// not hold up the rest.
	Skip []string

	// Virtual says whether a node of home is a virtual one. Nil: none but NodeName is.
	Virtual func(node string) bool

	// Isolated says whether a NetworkPolicy for Ingress at home selects a pod with these labels, in the namespace of the local
	// object. Nil: none does.
	Isolated func(podLabels map[string]string) bool

	// Views are the ranges that look different from both sides. They do not overlap each other, neither as home sees them nor
	// as the peer does. Nil: every address is the same for both.
	Views func() []View

	// HomePods are the addresses, as home sees them, of the pods on real nodes of home in a namespace that match: with a
	// network of their own, and not ended. Nil: none.
	HomePods func(namespace string, pods labels.Selector) []netip.Addr

	// HomeRanges are ranges, as home sees them, in which every address is one that HomePods may name. Where all pods of home are
	// named they stand for those in them, so that a policy does not change with every pod. Nil: not known.
	HomeRanges func() []netip.Prefix

	// Namespaces are the names of the namespaces of home that match. Nil: none.
	Namespaces func(labels.Selector) []string

	// TenantNamespace is how a namespace of home is called at the peer; false when it has none there. Nil: none has.
	TenantNamespace func(local string) (remote string, ok bool)
}

// View is a range of pods, of home or of the peer, as both see it: of one size and family, host bits are the same.
type View struct{ Home, Peer netip.Prefix }
