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
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/metadata"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/cache"

	"github.com/spillway-dev/spillway/internal/informer"
	"github.com/spillway-dev/spillway/internal/residency"
	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	peeringclient "github.com/spillway-dev/spillway/peering/v1alpha1/client"
)

// Policies follows the OffloadPolicies and Migrations of this cluster and answers what they mean. Make it with NewPolicies, then Run
// it once. Safe for concurrent use.
type Policies struct {
	client     func(namespace string) peeringclient.Policies
	cache      *informer.Cache[*v1alpha1.OffloadPolicy]
	migrations *informer.Cache[*v1alpha1.Migration]
	residency  *restrictions
	storage    *storage

	reading sync.Mutex // held while a set is made of both caches, so that none made of older objects replaces it

	mu      sync.RWMutex
	sets    map[string]policy.Set          // guarded by mu; by namespace; only those that steer pods
	places  map[string]place               // guarded by mu; by name of the virtual node
	changed map[*func(string)]func(string) // guarded by mu; whom to tell
}

// place is a virtual node. sure is false while the peer offers no node: it then tells no labels either, and nothing follows from
// their absence for pods that run.
type place struct {
	policy.Place
	sure bool
}

// NewPolicies returns Policies that know nothing before Run.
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
	return newPolicies(client, migrations(""), peerings, objects, kube), nil
}

func newPolicies(client func(namespace string) peeringclient.Policies, migrations peeringclient.Migrations, peerings peeringclient.Peerings, objects metadata.Interface, kube kubernetes.Interface) *Policies {
	p := &Policies{
		client: client, sets: map[string]policy.Set{}, places: map[string]place{}, changed: map[*func(string)]func(string){},
	}
	all := client("")
	p.cache = informer.New(informer.Options[*v1alpha1.OffloadPolicy]{
		Name: "offload policies", ListWatch: informer.ListWatch(all, all, nil),
		Indexers: cache.Indexers{cache.NamespaceIndex: cache.MetaNamespaceIndexFunc}, Trim: keepTimes,
		Changed: func(before, now *v1alpha1.OffloadPolicy) {
			if before == nil || now == nil || before.Generation != now.Generation || before.UID != now.UID ||
				before.Annotations[v1alpha1.AnnotationRepatriate] != now.Annotations[v1alpha1.AnnotationRepatriate] {
				p.read(cmp.Or(now, before).Namespace)
			}
		},
	})
	p.migrations = followMigrations(migrations, p.read)
	p.residency = newRestrictions(objects, peerings, p.restrictionsChanged)
	p.storage = newStorage(kube, objects)
	return p
}

// keepTimes drops who wrote which field of a policy, and keeps when: pods that were steered before that may have to be made anew.
func keepTimes(p *v1alpha1.OffloadPolicy) {
	var times []metav1.ManagedFieldsEntry
	for _, e := range p.ManagedFields {
		times = append(times, metav1.ManagedFieldsEntry{Time: e.Time, Subresource: e.Subresource})
	}
	p.ManagedFields = times
}

// followMigrations is a cache of Migrations that tells namespaces in which one has come, gone, or sends pods another way. A cluster
// that has an older installation, without the kind or the right to see it, has none.
func followMigrations(all peeringclient.Migrations, changed func(namespace string)) *informer.Cache[*v1alpha1.Migration] {
	return informer.New(informer.Options[*v1alpha1.Migration]{
		Name: "migrations", ListWatch: informer.IfServed(informer.IfAllowed(informer.ListWatch(all, all, nil))),
		Indexers: cache.Indexers{cache.NamespaceIndex: cache.MetaNamespaceIndexFunc},
		Changed: func(before, now *v1alpha1.Migration) {
			if before == nil || now == nil || before.Generation != now.Generation || before.UID != now.UID || !policy.SameCourse(before, now) {
				changed(cmp.Or(now, before).Namespace)
			}
		},
	})
}

// Run watches until ctx ends.
func (p *Policies) Run(ctx context.Context) {
	var wg sync.WaitGroup
	wg.Go(func() { p.migrations.Run(ctx) })
	wg.Go(func() { p.residency.run(ctx) })
	wg.Go(func() { p.storage.run(ctx) })
	p.cache.Run(ctx)
	wg.Wait()
}

// Synced says whether all policies, Migrations, data residency rules and PVCs are known.
func (p *Policies) Synced() bool {
	return p.cache.HasSynced() && p.migrations.HasSynced() && p.residency.synced() && p.storage.synced()
}

// Migrations returns all there are, in no order, those that govern nothing too. Shared: do not change them.
func (p *Policies) Migrations() []*v1alpha1.Migration { return p.migrations.List() }

// Notify has changed called, with the name of the namespace, when its policies have changed, or where its Migrations send pods, until
// the returned function is called. It must not block.
func (p *Policies) Notify(changed func(namespace string)) (stop func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	id := &changed
	p.changed[id] = changed
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.changed, id)
	}
}

// restrictionsChanged is read for a namespace whose data residency rules may have changed. It skips those that do not use Spillway.
func (p *Policies) restrictionsChanged(namespace string) {
	ns, found := p.residency.namespaces.Get("", namespace)
	if found && ns.Labels[v1alpha1.LabelOffload] != "" || !p.Set(namespace).Empty() || len(p.cache.Index(cache.NamespaceIndex, namespace)) > 0 ||
		len(p.migrations.Index(cache.NamespaceIndex, namespace)) > 0 {
		p.read(namespace)
	}
}

// read rebuilds the set of a namespace.
func (p *Policies) read(namespace string) {
	p.reading.Lock()
	set := policy.NewSet(p.cache.Index(cache.NamespaceIndex, namespace), p.migrations.Index(cache.NamespaceIndex, namespace))
	set = p.residency.apply(namespace, set).WithVolumes(p.storage)
	p.mu.Lock()
	if set.Empty() {
		delete(p.sets, namespace)
	} else {
		p.sets[namespace] = set
	}
	p.mu.Unlock()
	p.reading.Unlock()
	p.tell(namespace)
}

// tell tells everybody that the policies of namespaces mean something else now.
func (p *Policies) tell(namespaces ...string) {
	p.mu.RLock()
	changed := slices.Collect(maps.Values(p.changed))
	p.mu.RUnlock()
	for _, namespace := range namespaces {
		for _, tell := range changed {
			tell(namespace)
		}
	}
}

// Set returns the policies and Migrations of a namespace.
func (p *Policies) Set(namespace string) policy.Set {
	p.mu.RLock()
	defer p.mu.RUnlock()
	return p.sets[namespace]
}

// Governed returns the sets of all namespaces in which pods are steered, by a policy or a Migration, or will be once it begins, by
// namespace.
func (p *Policies) Governed() map[string]policy.Set {
	p.mu.RLock()
	defer p.mu.RUnlock()
	return maps.Clone(p.sets)
}

// SetPlace says which labels the virtual node of a peer has, to those who ask where pods may be.
func (p *Policies) SetPlace(peer, node string, told map[string]string, sure bool) {
	labels := map[string]string{corev1.LabelHostname: node, corev1.LabelOSStable: "linux"}
	maps.Copy(labels, told)
	labels[v1alpha1.LabelPeer] = peer
	p.mu.Lock()
	before, known := p.places[node]
	p.places[node] = place{policy.Place{Peer: peer, Labels: labels}, sure}
	governed := slices.Collect(maps.Keys(p.sets))
	p.mu.Unlock()
	if !known || before.sure != sure || !maps.Equal(before.Labels, labels) {
		p.tell(governed...)
	}
}

// DropPlace forgets a virtual node that is gone.
func (p *Policies) DropPlace(node string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.places, node)
}

// judge says what the policies say about a pod on a virtual node. sure is false while too little is known of the node to hold its
// labels against a pod that runs, and while the namespace's data residency rule is invalid.
func (p *Policies) judge(namespace *corev1.Namespace, pod *corev1.Pod, node string) (verdict policy.Verdict, sure bool) {
	p.mu.RLock()
	g, at := p.sets[namespace.Name], p.places[node]
	p.mu.RUnlock()
	_, err := residency.Parse(namespace.Annotations[residency.Annotation])
	_, restricted := namespace.Annotations[residency.Annotation]
	return g.Judge(namespace, pod, at.Place), at.sure && (!restricted || err == nil)
}

// Grant returns what a namespace allows towards the peer of a virtual node. It reads the data residency rule from the given namespace.
func (p *Policies) Grant(ns *corev1.Namespace, node string) residency.Grant {
	p.mu.RLock()
	set, at := p.sets[ns.Name], p.places[node]
	p.mu.RUnlock()
	peering, known := p.residency.peerings.Get("", at.Peer)
	if !known {
		g := set.Grant(ns, &v1alpha1.Peering{}, at.Place, false)
		g.Rule = residency.Rule{Verdict: residency.Invalid, Message: "the Peering of " + node + " is not known yet"}
		return g
	}
	return set.Grant(ns, peering, at.Place, at.sure)
}

// GrantWithoutNode is Grant for a Peering whose virtual node is not reconciled, so that its labels are not known.
func (p *Policies) GrantWithoutNode(ns *corev1.Namespace, peering *v1alpha1.Peering) residency.Grant {
	p.mu.RLock()
	set := p.sets[ns.Name]
	p.mu.RUnlock()
	return set.Grant(ns, peering, policy.Place{Peer: peering.Name}, false)
}

// NamespaceRules says what of a namespace may leave this cluster. Kinds are in lower case. Shared: do not change its maps.
type NamespaceRules struct {
	Refusal   string
	Serves    bool // pods in peers may use its Services, although its own stay
	All, None map[string]bool
}

// Namespace says what of a namespace may leave this cluster.
func (p *Policies) Namespace(ns *corev1.Namespace) NamespaceRules {
	p.mu.RLock()
	g := p.sets[ns.Name]
	p.mu.RUnlock()
	if ns.Labels[v1alpha1.LabelOffload] == v1alpha1.OffloadServices {
		return NamespaceRules{Refusal: g.Closed(ns), Serves: true, None: map[string]bool{"ingress": true, "networkpolicy": true}}
	}
	all, none := g.Kinds()
	return NamespaceRules{Refusal: g.Closed(ns), All: all, None: none}
}

// Open names, sorted, the namespaces that policies or Migrations open, and no label. The argument gives a namespace; false while it is not known.
//
// Deprecated: A namespace is open towards some peers only. Use Grant.
func (p *Policies) Open(lookup func(name string) (*corev1.Namespace, bool)) []string {
	var out []string
	for name, set := range p.Governed() {
		ns, ok := lookup(name)
		if ok && ns.Labels[v1alpha1.LabelOffload] != v1alpha1.OffloadEnabled && set.Closed(ns) == "" {
			out = append(out, name)
		}
	}
	slices.Sort(out)
	return out
}

// PodRules says whether a pod may run on a virtual node, and what follows from its being there. What it points at is shared: do
// not change it.
type PodRules struct {
	Refusal          string
	NodeSelector     map[string]string
	Tolerations      []corev1.Toleration
	RuntimeClassName *string
	Env              map[string]string
	RecreateAfter    time.Duration
}

// Pod says whether policies and Migrations let a pod run on a virtual node, and what follows from its being there. Grant has the data
// residency rule.
func (p *Policies) Pod(ns *corev1.Namespace, pod *corev1.Pod, node string) PodRules {
	p.mu.RLock()
	set, at := p.sets[ns.Name], p.places[node]
	p.mu.RUnlock()
	v := set.JudgeByPolicies(ns, pod, at.Place) // the scheduler went by the labels that the node has
	rules := PodRules{Refusal: v.Refusal, RecreateAfter: v.RecreateAfter}
	if v.Patch != nil {
		rules.NodeSelector, rules.Tolerations = v.Patch.NodeSelector, v.Patch.Tolerations
		rules.RuntimeClassName, rules.Env = v.Patch.RuntimeClassName, v.Patch.Env
	}
	return rules
}

// StorageClass is the peer's class for claims of a namespace whose volumes are made at a virtual node; empty when no policy says.
func (p *Policies) StorageClass(namespace, node string) string {
	p.mu.RLock()
	defer p.mu.RUnlock()
	return p.sets[namespace].StorageClass(p.places[node].Place)
}

// Wishes says how the namespaces that a peer is asked for want to be called there.
func (p *Policies) Wishes(namespaces []string) map[string]string {
	out := make(map[string]string, len(namespaces))
	for _, name := range namespaces {
		out[name] = v1alpha1.NamespaceWish(p.Set(name).Remote())
	}
	return out
}
