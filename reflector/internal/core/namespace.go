package core

import (
	"cmp"
	"context"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/internal/rules/residency"
	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// RemoteNamespace caches the objects with our origin label in one tenant namespace. It runs once, until stop is called.
type RemoteNamespace struct {
	Pair          *Pair
	Local, Remote string // names of the namespace at home and in the peer
	Twins         *RemoteCache[*corev1.Pod]
	Copies        map[Kind]CopyCache // immutable

	kinds    map[Kind]*kindState       // immutable; has the twins and all copies
	synced   atomic.Bool               // all caches have synced
	closed   atomic.Bool               // the tenant namespace is no longer watched
	listedAt atomic.Pointer[time.Time] // when the kinds without a watch were last listed

	mu            sync.Mutex
	ctx           context.Context    // guarded by mu; nil unless it is running
	cancel        context.CancelFunc // guarded by mu
	skipListQueue func()             // guarded by mu; lets the first list start at once
}

func newRemoteNamespace(p *Pair, local, remote string) *RemoteNamespace {
	ns := &RemoteNamespace{Pair: p, Local: local, Remote: remote, kinds: map[Kind]*kindState{}}
	client := p.Config.Remote
	ns.Twins = AddCache(ns, KindPod, false, func() informer.Options[*corev1.Pod] {
		return informer.Options[*corev1.Pod]{
			Name: "twins in " + remote, ListWatch: informer.ListWatch(client, client.CoreV1().Pods(remote), ns.OriginSelector(nil)),
			Trim:    p.Pods.trimTwin,
			Changed: func(before, after *corev1.Pod) { p.Hooks.OnTwinChange(ns, before, after) },
		}
	})

	ns.Copies = make(map[Kind]CopyCache, len(p.Home.Copiers))
	for k, c := range p.Home.Copiers {
		ns.Copies[k] = c.NewCopyCache(ns)
	}
	return ns
}

// OriginSelector narrows a watch to objects with our origin label and the extra labels.
func (ns *RemoteNamespace) OriginSelector(extra labels.Set) func(*metav1.ListOptions) {
	selector := labels.Merge(labels.Set{v1alpha1.LabelOrigin: ns.Pair.Home.Config.Origin}, extra).String()
	return func(o *metav1.ListOptions) { o.LabelSelector = selector }
}

// Env returns the input for translating objects other than pods into this tenant namespace.
func (ns *RemoteNamespace) Env() translate.Env {
	state := ns.Pair.State()
	env := translate.Env{
		Origin: ns.Pair.Home.Config.Origin, NodeName: ns.Pair.Config.Node, NodeIPs: state.NodeIPs, RemoteNamespace: ns.Remote,
		HomeAPI: state.HomeAPI, IngressClass: state.IngressClass, HostnameOverride: state.HostnameOverride,
		DNS: translate.DNS{Nameservers: state.Nameservers, Domain: state.ClusterDomain},
	}

	env.InPeer = ns.Pair.Pods.HasNode
	env.Virtual = func(node string) bool { return ns.Pair.Home.Pair(node) != nil }
	for _, n := range state.Networks {
		env.Networks = append(env.Networks, translate.View{Home: n.Range, Peer: n.As})
	}

	grant := ns.Pair.Grant(ns.Local)
	if len(state.Networks) > 0 || state.HomeZones { // nothing else reads the label
		env.NamespaceClosed = residency.Decide(grant, residency.Object{Kind: residency.Pod, Wanted: true}) == residency.Remove
	}
	if grant.None[string(residency.Token)] {
		env.HomeAPI = netip.AddrPort{} // the API server is useless without tokens
	}

	if own := state.OwnAddresses; own != nil {
		env.MapOwn = func(local netip.Addr) netip.Addr {
			mapped, _ := own.Map(local)
			return mapped
		}
	}

	if peer := state.Addresses; peer != nil {
		env.HasAliases = peer.HasAliases()
		env.HasNeighbors = peer.HasNeighbors
		env.MapIP = func(remote netip.Addr) netip.Addr {
			local, _ := peer.Map(remote) // an unmapped address is invalid, and is not shown
			return local
		}
	}

	env.OtherName = func(secret bool, name string) string {
		if secret {
			return ns.Copies[KindSecret].RemoteName(name)
		}
		return ns.Copies[KindConfigMap].RemoteName(name)
	}

	terms := state.Terms
	env.Terms = translate.Terms{
		PriorityClass: terms.PriorityClass, Nodes: terms.Nodes, Grace: terms.Grace, Taints: terms.Taints,
		Readiness: terms.Readiness, Namespace: terms.Namespaces[ns.Remote], BudgetPools: terms.BudgetPools, Protection: terms.Protection,
	}
	ns.Pair.Home.Hooks.CompleteEnv(ns, &env)
	return env
}

// PodEnv is Env for a pod: it has the pod's own node, and the terms of that node's pool.
func (ns *RemoteNamespace) PodEnv(local *corev1.Pod) translate.Env {
	env := ns.Env()
	env.NodeName = local.Spec.NodeName
	env.Image = func(image string) string {
		rules := ns.Pair.PodRules(local)
		return translate.MirrorImage(image, rules.PolicyMirrors, rules.PeeringMirrors)
	}

	pool := ns.Pair.Pool(env.NodeName)
	env.NodeLabels = pool.NodeLabels
	if pool.Name != "" {
		env.PoolHasLabel = func(key string, values []string) bool { return pool.Terms.HasLabel(key, values, pool.StartsWithin > 0) }
		env.Terms.PriorityClass = pool.Terms.PriorityClass
		env.Terms.Nodes = pool.Terms.NodeSelector
		env.Pool = translate.Pool{Name: pool.Name, Taints: pool.Terms.Taints, Grows: pool.StartsWithin > 0}
	}
	return env
}

// PeerMessage returns the message of an error from the peer, with the tenant namespace replaced by the local one.
func (ns *RemoteNamespace) PeerMessage(err error) string {
	return translate.LocalizeMessage(StatusMessage(err), ns.Remote, ns.Local)
}

// TrackRunning enqueues the objects that only running pods keep in the peer, when a twin starts or terminates.
func (ns *RemoteNamespace) TrackRunning(before, after *corev1.Pod) {
	p := ns.Pair
	wasRunning := before != nil && !podstatus.IsTerminal(before)
	running := after != nil && !podstatus.IsTerminal(after)
	if before == nil || after == nil || wasRunning != running {
		p.MarkInventoryStale()
	}
	if wasRunning == running || !ns.HasSynced() {
		return
	}

	open := residency.Decide(p.Grant(ns.Local), residency.Object{Kind: residency.Pod, Wanted: true}) == residency.Sync
	if !open && running == p.HasRunningPods(ns.Local) {
		ns.enqueueAll()
		p.NotifyWantedChanged()
	}
	if local, ok := p.Pods.Get(ns.Local, cmp.Or(after, before).Name); ok && p.PodRefusal(local, p.PodRules(local)) != "" {
		p.EnqueueReferences(local)
	}
}

// OnCopyChange enqueues a copied object and the pods that wait for it.
func (ns *RemoteNamespace) OnCopyChange(k Kind, o metav1.Object) {
	p := ns.Pair
	name := translate.OriginName(o)
	k = KindOfCopy(k, name)
	p.MarkInventoryStale()
	p.Home.Queue.Add(p.KeyFor(k, ns.Local, name))
	if k == KindSecret && name != o.GetName() {
		p.Home.Copiers[KindIngress].EnqueueLocal(ns) // an Ingress may reference the Secret by its fallback name
	}

	if k == KindToken {
		if pod := p.TokenOwner(ns.Local, name); pod != nil {
			p.Home.Queue.Add(p.PodKey(pod.Namespace, pod.Name))
		}
		return
	}

	for _, pod := range p.ReferencingPods(k, ns.Local, name) {
		if _, ok := ns.Twins.Get(ns.Remote, pod.Name); !ok {
			p.Home.Queue.Add(p.PodKey(pod.Namespace, pod.Name))
		}
	}
}

// enqueueAll enqueues everything in the tenant namespace, and the local objects that belong there.
func (ns *RemoteNamespace) enqueueAll() {
	queue := ns.Pair.Home.Queue
	ns.Pair.MarkInventoryStale()
	for _, twin := range ns.Twins.List() {
		queue.Add(ns.Pair.PodKey(ns.Local, twin.Name))
	}

	for k, copies := range ns.Copies {
		for _, name := range copies.LocalNames() {
			queue.Add(ns.Pair.KeyFor(KindOfCopy(k, name), ns.Local, name))
		}
		ns.Pair.Home.Copiers[k].EnqueueLocal(ns)
	}
}

// KindOfCopy distinguishes token Secrets, which have no counterpart at home, from copies of Secrets.
func KindOfCopy(k Kind, name string) Kind {
	if k == KindSecret && translate.IsTokenSecret(name) {
		return KindToken
	}
	return k
}

// HasSynced reports whether all caches of the tenant namespace have synced.
func (ns *RemoteNamespace) HasSynced() bool { return ns.synced.Load() }
