package offload

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/metadata"
	"k8s.io/client-go/rest"

	"github.com/spillway-dev/spillway/internal/rules/cnipolicy"
	"github.com/spillway-dev/spillway/internal/rules/nodepool"
	"github.com/spillway-dev/spillway/internal/rules/residency"
	"github.com/spillway-dev/spillway/internal/rules/volumes"
	"github.com/spillway-dev/spillway/internal/state"
	"github.com/spillway-dev/spillway/internal/state/cached"
	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	peeringclient "github.com/spillway-dev/spillway/peering/v1alpha1/client"
)

// Policies caches the OffloadPolicies and Migrations of this cluster and evaluates them. Create it with NewPolicies and
// call Run once. It is safe for concurrent use.
type Policies struct {
	client func(namespace string) peeringclient.Policies
	reader *cached.Reader

	rebuildMu sync.Mutex // serializes rebuild, so that a stale set cannot replace a newer one

	mu       sync.RWMutex
	sets     map[string]policy.Set          // guarded by mu; by namespace; non-empty sets only
	nodes    map[string]virtualNode         // guarded by mu; by node name
	handlers map[*func(string)]func(string) // guarded by mu
}

// virtualNode is the virtual node of a peer. labelsKnown is false while the peer offers no nodes and so reports no
// labels. A missing label must then not count against running pods.
type virtualNode struct {
	policy.VirtualNode
	labelsKnown bool
}

// NewPolicies returns a Policies whose caches are empty until Run.
func NewPolicies(config *rest.Config) (*Policies, error) {
	client, err := peeringclient.NewPolicies(config)
	if err != nil {
		return nil, err
	}

	migrations, err := peeringclient.NewMigrations(config)
	if err != nil {
		return nil, err
	}

	peerings, err := peeringclient.New(config)
	if err != nil {
		return nil, err
	}

	objects, err := metadata.NewForConfig(config)
	if err != nil {
		return nil, err
	}

	kube, err := kubernetes.NewForConfig(config)
	if err != nil {
		return nil, err
	}

	transfers, err := peeringclient.NewVolumeTransfers(config)
	if err != nil {
		return nil, err
	}

	untyped, err := dynamic.NewForConfig(config)
	if err != nil {
		return nil, err
	}

	return newPolicies(client, cached.Clients{
		Policies: client(""), Migrations: migrations(""), Transfers: transfers, Peerings: peerings, Metadata: objects, Kube: kube,
		Dynamic: untyped,
		CNIKinds: func(ctx context.Context) ([]cnipolicy.Kind, error) {
			return cnipolicy.Discover(ctx, kube.Discovery().RESTClient())
		},
	}), nil
}

func newPolicies(client func(namespace string) peeringclient.Policies, c cached.Clients) *Policies {
	p := &Policies{client: client, sets: map[string]policy.Set{}, nodes: map[string]virtualNode{}, handlers: map[*func(string)]func(string){}}
	p.reader = cached.New(c, p.rebuild, p.restrictionsChanged)
	return p
}

// Run runs the informers until ctx is done.
func (p *Policies) Run(ctx context.Context) { p.reader.Run(ctx) }

// Synced reports whether the caches of policies, Migrations, data residency rules and PVCs have synced.
func (p *Policies) Synced() bool { return p.reader.Synced() }

// Migrations returns all Migrations, including inactive ones, in no particular order. Callers must not modify them.
func (p *Policies) Migrations() []*v1alpha1.Migration {
	all, _ := p.reader.Migrations(metav1.NamespaceAll)
	return all
}

func (p *Policies) all() []*v1alpha1.OffloadPolicy {
	all, _ := p.reader.Policies(metav1.NamespaceAll)
	return all
}

// Storage returns the cached PVCs, PersistentVolumes and StorageClasses.
func (p *Policies) Storage() volumes.Cache { return p.reader.Storage() }

// OnVolumeChange sets the function that is called when a PVC, PersistentVolume, StorageClass or VolumeTransfer changes.
// It replaces the previous one, and must not block.
func (p *Policies) OnVolumeChange(handler func()) { p.reader.OnVolumeChange(handler) }

// Notify calls changed with the name of a namespace whenever its policies, its transfers or the destinations of its
// Migrations change, until stop is called. changed must not block.
func (p *Policies) Notify(changed func(namespace string)) (stop func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	id := &changed
	p.handlers[id] = changed
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.handlers, id)
	}
}

// restrictionsChanged rebuilds the set of a namespace whose data residency rules may have changed. It skips namespaces
// that do not use Spillway.
func (p *Policies) restrictionsChanged(namespace string) {
	ns, found := p.reader.Namespace(namespace)
	policies, _ := p.reader.Policies(namespace)
	migrations, _ := p.reader.Migrations(namespace)
	if (found && metav1.HasLabel(ns.ObjectMeta, v1alpha1.LabelOffload)) || !p.Set(namespace).Empty() || len(policies)+len(migrations) > 0 {
		p.rebuild(namespace)
	}
}

// rebuild recomputes the set of a namespace from the caches.
func (p *Policies) rebuild(namespace string) {
	p.rebuildMu.Lock()
	set := state.PolicySet(p.reader, namespace)
	p.mu.Lock()
	if set.Empty() {
		delete(p.sets, namespace)
	} else {
		p.sets[namespace] = set
	}
	p.mu.Unlock()
	p.rebuildMu.Unlock()
	p.notifyHandlers(namespace)
}

// notifyHandlers calls the handlers of Notify for each namespace.
func (p *Policies) notifyHandlers(namespaces ...string) {
	p.mu.RLock()
	handlers := slices.Collect(maps.Values(p.handlers))
	p.mu.RUnlock()
	for _, namespace := range namespaces {
		for _, handler := range handlers {
			handler(namespace)
		}
	}
}

// Set returns the policies and Migrations of a namespace.
func (p *Policies) Set(namespace string) policy.Set {
	p.mu.RLock()
	defer p.mu.RUnlock()
	if set, governed := p.sets[namespace]; governed {
		return set
	}
	return policy.Set{}.WithVolumes(p.Storage()) // pods may still wait for a volume that has just come home
}

// Governed returns, by namespace, the sets that steer pods, including those with a Migration that has not started yet.
func (p *Policies) Governed() map[string]policy.Set {
	p.mu.RLock()
	defer p.mu.RUnlock()
	return maps.Clone(p.sets)
}

// SetVirtualNode records the labels of a peer's virtual node. labelsKnown is false while the peer reports no labels.
// Size labels are ignored: policies do not select them, and each change would reconcile every namespace.
func (p *Policies) SetVirtualNode(peer, node string, reported map[string]string, labelsKnown bool) {
	labels := map[string]string{corev1.LabelHostname: node, corev1.LabelOSStable: "linux"}
	maps.Copy(labels, nodepool.WithoutSizeLabels(reported))
	labels[v1alpha1.LabelPeer] = peer
	p.mu.Lock()
	oldObj, known := p.nodes[node]
	p.nodes[node] = virtualNode{policy.VirtualNode{Peer: peer, Labels: labels}, labelsKnown}

	governed := slices.Collect(maps.Keys(p.sets))
	p.mu.Unlock()

	if !known || oldObj.labelsKnown != labelsKnown || !maps.Equal(oldObj.Labels, labels) {
		p.notifyHandlers(governed...)
	}
}

// DeleteVirtualNode forgets a virtual node.
func (p *Policies) DeleteVirtualNode(node string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.nodes, node)
}

// evaluate returns the verdict of the policies for a pod on a virtual node. certain is false if the verdict must not be
// used against a running pod, because the node's labels are unknown or the namespace's data residency rule is invalid.
func (p *Policies) evaluate(namespace *corev1.Namespace, pod *corev1.Pod, node string) (verdict policy.Verdict, certain bool) {
	p.mu.RLock()
	set := p.sets[namespace.Name]
	vnode := p.nodes[node]
	p.mu.RUnlock()
	valid := residency.Check(namespace, &metav1.ObjectMeta{}).Verdict != residency.Invalid && !residency.IsMistyped(namespace)
	return set.Evaluate(namespace, pod, vnode.VirtualNode), vnode.labelsKnown && valid
}

// Misfit returns why a pod must leave its virtual node because its policy has misfits: Evict, or "". The pods of an
// unreadable policy stay.
func (p *Policies) Misfit(namespace *corev1.Namespace, pod *corev1.Pod) string {
	p.mu.RLock()
	governing := p.sets[namespace.Name].For(pod.Labels)
	p.mu.RUnlock()
	if governing == nil || governing.Spec.Misfits != v1alpha1.MisfitsEvict || v1alpha1.Unreadable(governing, "") != "" {
		return ""
	}

	verdict, certain := p.evaluate(namespace, pod, pod.Spec.NodeName)
	if !certain || verdict.Policy != governing.Name {
		return ""
	}
	return verdict.Refusal
}

// Grant returns what a namespace allows towards the peer of a virtual node. It reads the data residency rule from the
// given namespace.
func (p *Policies) Grant(ns *corev1.Namespace, node string) residency.Grant {
	p.mu.RLock()
	set := p.sets[ns.Name]
	vnode := p.nodes[node]
	p.mu.RUnlock()

	peering, known := p.reader.Peering(vnode.Peer)
	if !known {
		g := set.Grant(ns, &v1alpha1.Peering{}, vnode.VirtualNode, false)
		g.Rule = residency.Rule{Verdict: residency.Invalid, Message: "the Peering of " + node + " is not known yet"}
		return g
	}
	return set.Grant(ns, peering, vnode.VirtualNode, vnode.labelsKnown)
}

// GrantWithoutNode is Grant for a Peering whose virtual node is not reconciled, so that its labels are not known.
func (p *Policies) GrantWithoutNode(ns *corev1.Namespace, peering *v1alpha1.Peering) residency.Grant {
	p.mu.RLock()
	set := p.sets[ns.Name]
	p.mu.RUnlock()
	return set.Grant(ns, peering, policy.VirtualNode{Peer: peering.Name}, false)
}

// NamespaceRules describes which objects of a namespace may leave this cluster. Kinds are in lower case. Callers must
// not modify the maps.
type NamespaceRules struct {
	Refusal   string
	Serves    bool // pods in peers may use its Services, although its own pods stay at home
	All, None map[string]bool
}

// Namespace returns which objects of a namespace may leave this cluster.
func (p *Policies) Namespace(ns *corev1.Namespace) NamespaceRules {
	p.mu.RLock()
	set := p.sets[ns.Name]
	p.mu.RUnlock()
	if ns.Labels[v1alpha1.LabelOffload] == v1alpha1.OffloadServices {
		return NamespaceRules{Refusal: set.ClosedReason(ns), Serves: true, None: map[string]bool{"ingress": true, "networkpolicy": true}}
	}
	all, none := set.Kinds()
	return NamespaceRules{Refusal: set.ClosedReason(ns), All: all, None: none}
}

// Open returns the sorted names of the namespaces that allow offloading through a policy or Migration rather than a
// label. lookup returns false for an unknown namespace.
//
// Deprecated: A namespace may be open to only some peers. Use Grant.
func (p *Policies) Open(lookup func(name string) (*corev1.Namespace, bool)) []string {
	var out []string
	for name, set := range p.Governed() {
		ns, ok := lookup(name)
		if ok && ns.Labels[v1alpha1.LabelOffload] != v1alpha1.OffloadEnabled && set.ClosedReason(ns) == "" {
			out = append(out, name)
		}
	}
	slices.Sort(out)
	return out
}

// PodRules describes whether a pod may run on a virtual node, and the settings that apply to it there. Callers must not
// modify the values that it references.
type PodRules struct {
	Refusal          string
	NodeSelector     map[string]string
	Tolerations      []corev1.Toleration
	RuntimeClassName *string
	Env              map[string]string
	PolicyMirrors    []v1alpha1.ImageMirror
	PeeringMirrors   []v1alpha1.ImageMirror
	RecreateAfter    time.Duration
	Exempt           bool
}

// Pod evaluates the policies and Migrations for a pod on a virtual node. It ignores the data residency rule; see Grant.
func (p *Policies) Pod(ns *corev1.Namespace, pod *corev1.Pod, node string) PodRules {
	p.mu.RLock()
	set := p.sets[ns.Name]
	vnode := p.nodes[node]
	p.mu.RUnlock()

	v := set.EvaluatePolicies(ns, pod, vnode.VirtualNode) // the scheduler used the node's current labels
	refusal := cmp.Or(v.Refusal, gapRefusal(set, pod, vnode.Peer))
	rules := PodRules{Refusal: refusal, RecreateAfter: v.RecreateAfter, Exempt: set.IsExempt(pod, vnode.Peer)}
	if v.Patch != nil {
		rules.NodeSelector = v.Patch.NodeSelector
		rules.Tolerations = v.Patch.Tolerations
		rules.RuntimeClassName = v.Patch.RuntimeClassName
		rules.Env = v.Patch.Env
		rules.PolicyMirrors = v.Patch.ImageMirrors
	}

	if peering, known := p.reader.Peering(vnode.Peer); known && peering.Spec.Borrow != nil {
		rules.PeeringMirrors = peering.Spec.Borrow.ImageMirrors
	}
	return rules
}

// StorageClass returns the peer's StorageClass for PVCs of a namespace that are provisioned on a virtual node, or "" if
// no policy sets one.
func (p *Policies) StorageClass(namespace, node string) string {
	p.mu.RLock()
	defer p.mu.RUnlock()
	return p.sets[namespace].StorageClass(p.nodes[node].VirtualNode)
}

// NamespaceRequests returns, for each namespace, the encoded request for its name in a peer.
func (p *Policies) NamespaceRequests(namespaces []string) map[string]string {
	out := make(map[string]string, len(namespaces))
	for _, name := range namespaces {
		out[name] = v1alpha1.NamespaceRequest(p.Set(name).Remote())
	}
	return out
}
