package reflector

import (
	"cmp"
	"context"
	"net/netip"
	"sync/atomic"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/spillway-dev/spillway/internal/informer"
	"github.com/spillway-dev/spillway/internal/residency"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// remoteNamespace caches the objects with our origin label in one tenant namespace. Its caches run once, until stop is
// called.
type remoteNamespace struct {
	pair          *Pair
	local, remote string // names of the namespace at home and in the peer
	twins         *informer.Cache[*corev1.Pod]
	copies        map[kind]copyCache // immutable
	synced        atomic.Bool        // all caches have synced
	closed        atomic.Bool        // the tenant namespace is no longer watched
	normal        normalEvents
	hasVolumes    chan struct{}      // receives a value when the tenant namespace has a volume; capacity 1
	stop          context.CancelFunc // stops the caches
}

func newRemoteNamespace(p *Pair, local, remote string) *remoteNamespace {
	s := &remoteNamespace{pair: p, local: local, remote: remote, stop: func() {}, normal: newNormalEvents(), hasVolumes: make(chan struct{}, 1)}
	client, core := p.cfg.Remote, p.cfg.Remote.CoreV1()
	s.twins = newRemoteCache(s, kindPod, informer.Options[*corev1.Pod]{
		Name: "twins in " + remote, ListWatch: informer.ListWatch(client, core.Pods(remote), s.originSelector(nil)),
		Trim: translate.TrimTwin, Changed: s.onTwinChange,
	})
	s.copies = make(map[kind]copyCache, len(p.home.copiers))
	for k, l := range p.home.copiers {
		s.copies[k] = l.NewCopyCache(s)
	}
	return s
}

// originSelector narrows a watch to objects with our origin label and the extra labels.
func (s *remoteNamespace) originSelector(extra labels.Set) func(*metav1.ListOptions) {
	selector := labels.Merge(labels.Set{v1alpha1.LabelOrigin: s.pair.home.cfg.Origin}, extra).String()
	return func(o *metav1.ListOptions) { o.LabelSelector = selector }
}

func (s *remoteNamespace) env() translate.Env {
	state := s.pair.state.Load()
	env := translate.Env{
		Origin: s.pair.home.cfg.Origin, NodeName: s.pair.cfg.Node, NodeIPs: state.NodeIPs, RemoteNamespace: s.remote,
		HomeAPI: state.HomeAPI, IngressClass: state.IngressClass, DNS: translate.DNS{Nameservers: state.Nameservers, Domain: state.ClusterDomain, AtHome: s.pair.home.isHomeNameserver},
	}
	env.Virtual = func(node string) bool { return s.pair.home.pair(node) != nil }
	if s.pair.grant(s.local).None[string(residency.Token)] {
		env.HomeAPI = netip.AddrPort{} // the API server is useless without tokens
	}
	if own := state.OwnAddresses; own != nil {
		env.MapOwn = func(local netip.Addr) netip.Addr {
			mapped, _ := own.Map(local)
			return mapped
		}
	}
	if peer := state.Addresses; peer != nil {
		env.MapIP = func(remote netip.Addr) netip.Addr {
			local, _ := peer.Map(remote) // an unmapped address is invalid, and is not shown
			return local
		}
	}
	env.OtherName = func(secret bool, name string) string {
		if secret {
			return s.copies[kindSecret].RemoteName(name)
		}
		return s.copies[kindConfigMap].RemoteName(name)
	}
	if state.NoIngressToNames {
		env.OnlyName = func(service string) bool { return s.pair.home.isExternalName(s.local, service) }
	}
	s.policyEnv(&env)
	s.termsEnv(&env)
	return env
}

// peerMessage returns the message of an error from the peer, with the tenant namespace replaced by the local one.
func (s *remoteNamespace) peerMessage(err error) string {
	return translate.AtHome(statusMessage(err), s.remote, s.local)
}

func (s *remoteNamespace) onTwinChange(before, now *corev1.Pod) {
	if before != nil && (now == nil || before.UID != now.UID) {
		s.pair.recordTwinDeleted(s.local, before)
	}
	s.trackRunning(before, now)
	queue, k := s.pair.home.queue, s.pair.podKey(s.local, cmp.Or(now, before).Name)
	s.pair.changes.recordChange(k, sidePeer)
	if now != nil {
		s.pair.traces.onTwinChange(now)
	}
	if now != nil && !isSettled(now) {
		queue.AddAfter(k, statusDebounce)
		return
	}
	queue.Add(k)
	if now == nil {
		s.pair.notifyWantedChanged()
	}
	if before != nil && !terminal(before) && (now == nil || terminal(now)) {
		s.pair.onQuotaReleased() // a terminal twin is kept for its logs, but no longer counts against the quota
	}
}

// trackRunning enqueues the objects that only running pods keep in the peer, when a twin starts or terminates.
func (s *remoteNamespace) trackRunning(before, now *corev1.Pod) {
	p, wasRunning, running := s.pair, before != nil && !terminal(before), now != nil && !terminal(now)
	if before == nil || now == nil || wasRunning != running {
		p.markInventoryStale()
	}
	if wasRunning == running || !s.synced.Load() {
		return
	}
	open := residency.Decide(p.grant(s.local), residency.Object{Kind: residency.Pod, Wanted: true}) == residency.Sync
	if !open && running == p.hasRunningPods(s.local) {
		s.enqueueAll()
		p.notifyWantedChanged()
	}
	if local, ok := p.pods.Get(s.local, cmp.Or(now, before).Name); ok && p.podRefusal(local, p.podRules(local)) != "" {
		p.enqueueReferences(local)
	}
}

// onCopyChange enqueues a copied object and the pods that wait for it.
func (s *remoteNamespace) onCopyChange(k kind, o metav1.Object) {
	p, name := s.pair, translate.OriginName(o)
	k = kindOfCopy(k, name)
	p.markInventoryStale()
	p.home.queue.Add(key{p.cfg.Node, k, s.local, name})
	if k == kindSecret && name != o.GetName() {
		s.enqueueFollowers(kindIngress) // an Ingress may reference the Secret by its fallback name
	}
	if k == kindToken {
		if pod := p.tokenOwner(s.local, name); pod != nil {
			p.home.queue.Add(p.podKey(pod.Namespace, pod.Name))
		}
		return
	}
	for _, pod := range p.referencingPods(k, s.local, name) {
		if _, ok := s.twins.Get(s.remote, pod.Name); !ok {
			p.home.queue.Add(p.podKey(pod.Namespace, pod.Name))
		}
	}
}

// enqueueAll enqueues everything in the tenant namespace, and the local objects that belong there.
func (s *remoteNamespace) enqueueAll() {
	queue, node := s.pair.home.queue, s.pair.cfg.Node
	s.pair.markInventoryStale()
	for _, twin := range s.twins.List() {
		queue.Add(s.pair.podKey(s.local, twin.Name))
	}
	for k, copies := range s.copies {
		for _, name := range copies.LocalNames() {
			queue.Add(key{node, kindOfCopy(k, name), s.local, name})
		}
		s.enqueueFollowers(k)
	}
	for _, pv := range s.pair.home.volumes.inPeer(s.pair.cfg.Peer) {
		if namespaceOf(pv) == s.local || stateOf(pv) == twinUnrecorded {
			queue.Add(key{kind: kindVolume, name: pv.Name})
		}
	}
}

// kindOfCopy distinguishes token Secrets, which have no counterpart at home, from copies of Secrets.
func kindOfCopy(k kind, name string) kind {
	if k == kindSecret && translate.IsTokenSecret(name) {
		return kindToken
	}
	return k
}

// enqueueFollowers looks again at the local objects of a kind that follow by themselves, and at the Secrets that they name.
func (s *remoteNamespace) enqueueFollowers(k kind) {
	queue, node, loop := s.pair.home.queue, s.pair.cfg.Node, s.pair.home.copiers[k]
	for _, name := range loop.names(s.pair, s.local) {
		queue.Add(key{node, k, s.local, name})
	}
	for _, name := range loop.named(s.local) {
		queue.Add(key{node, kindSecret, s.local, name})
	}
}
