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

// space is one tenant namespace at the peer: what carries our origin label there. Its caches are made once and run
// until stop.
type space struct {
	pair          *Pair
	local, remote string // names of the namespace here and there
	twins         *informer.Cache[*corev1.Pod]
	copies        map[kind]objectCopies // never changed
	ready         atomic.Bool           // all caches are complete
	closed        atomic.Bool           // the tenant namespace is no longer watched
	normal        normalEvents
	hasVolumes    chan struct{}      // receives a value when the tenant namespace has a volume; capacity 1
	stop          context.CancelFunc // ends the caches
}

func newSpace(p *Pair, local, remote string) *space {
	s := &space{pair: p, local: local, remote: remote, stop: func() {}, normal: newNormalEvents(), hasVolumes: make(chan struct{}, 1)}
	client, core := p.cfg.Remote, p.cfg.Remote.CoreV1()
	s.twins = watchedCopies(s, kindPod, informer.Options[*corev1.Pod]{
		Name: "twins in " + remote, ListWatch: informer.ListWatch(client, core.Pods(remote), s.ours(nil)),
		Trim: translate.TrimTwin, Changed: s.twinChanged,
	})
	s.copies = make(map[kind]objectCopies, len(p.home.loops))
	for k, l := range p.home.loops {
		s.copies[k] = l.open(s)
	}
	return s
}

// ours narrows a watch to what carries our origin label, and mark.
func (s *space) ours(mark labels.Set) func(*metav1.ListOptions) {
	selector := labels.Merge(labels.Set{v1alpha1.LabelOrigin: s.pair.home.cfg.Origin}, mark).String()
	return func(o *metav1.ListOptions) { o.LabelSelector = selector }
}

func (s *space) env() translate.Env {
	now := s.pair.state.Load()
	env := translate.Env{
		Origin: s.pair.home.cfg.Origin, NodeName: s.pair.cfg.Node, NodeIPs: now.NodeIPs, RemoteNamespace: s.remote,
		HomeAPI: now.HomeAPI, IngressClass: now.IngressClass, DNS: translate.DNS{Nameservers: now.Nameservers, Domain: now.ClusterDomain, AtHome: s.pair.home.answersDNS},
	}
	env.Virtual = func(node string) bool { return s.pair.home.pair(node) != nil }
	if s.pair.grant(s.local).None[string(residency.Token)] {
		env.HomeAPI = netip.AddrPort{} // without tokens it is no use
	}
	if own := now.OwnAddresses; own != nil {
		env.MapOwn = func(here netip.Addr) netip.Addr {
			there, _ := own.Map(here)
			return there
		}
	}
	if seen := now.Addresses; seen != nil {
		env.MapIP = func(remote netip.Addr) netip.Addr {
			here, _ := seen.Map(remote) // one that is not mapped is not valid, and not shown
			return here
		}
	}
	env.OtherName = func(secret bool, name string) string {
		if secret {
			return s.copies[kindSecret].called(name)
		}
		return s.copies[kindConfigMap].called(name)
	}
	if now.NoIngressToNames {
		env.OnlyName = func(service string) bool { return s.pair.home.onlyName(s.local, service) }
	}
	s.policyEnv(&env)
	s.termsEnv(&env)
	return env
}

// words are those of the peer about an error, as home says them.
func (s *space) words(err error) string { return translate.AtHome(rootMessage(err), s.remote, s.local) }

func (s *space) twinChanged(before, now *corev1.Pod) {
	if before != nil && (now == nil || before.UID != now.UID) {
		s.pair.noteGone(s.local, before)
	}
	s.trackRunning(before, now)
	queue, k := s.pair.home.queue, s.pair.podKey(s.local, cmp.Or(now, before).Name)
	s.pair.changes.noted(k, atPeer)
	if now != nil {
		s.pair.ways.sawTwin(now)
	}
	if now != nil && !settled(now) {
		queue.AddAfter(k, holdStatus)
		return
	}
	queue.Add(k)
	if now == nil {
		s.pair.noteWanted()
	}
	if before != nil && !terminal(before) && (now == nil || terminal(now)) {
		s.pair.placeFree() // the quota no longer counts it, although a twin that has ended stays for its logs
	}
}

// trackRunning looks again at what only running pods keep in the peer, when a twin starts or terminates.
func (s *space) trackRunning(before, now *corev1.Pod) {
	p, was, is := s.pair, before != nil && !terminal(before), now != nil && !terminal(now)
	if before == nil || now == nil || was != is {
		p.recount()
	}
	if was == is || !s.ready.Load() {
		return
	}
	open := residency.Decide(p.grant(s.local), residency.Object{Kind: residency.Pod, Wanted: true}) == residency.Sync
	if !open && is == p.runsIn(s.local) {
		s.enqueueAll()
		p.noteWanted()
	}
	if local, ok := p.local.Get(s.local, cmp.Or(now, before).Name); ok && p.refusal(local, p.podRules(local)) != "" {
		p.enqueueReferences(local)
	}
}

// objectChanged looks again at a reflected object, and at the pods that wait for it.
func (s *space) objectChanged(k kind, o metav1.Object) {
	p, name := s.pair, translate.OriginName(o)
	k = kindOfCopy(k, name)
	p.recount()
	p.home.queue.Add(key{p.cfg.Node, k, s.local, name})
	if k == kindSecret && name != o.GetName() {
		s.enqueueFollowers(kindIngress) // some may name it
	}
	if k == kindToken {
		if pod := p.tokenUser(s.local, name); pod != nil {
			p.home.queue.Add(p.podKey(pod.Namespace, pod.Name))
		}
		return
	}
	for _, pod := range p.users(k, s.local, name) {
		if _, ok := s.twins.Get(s.remote, pod.Name); !ok {
			p.home.queue.Add(p.podKey(pod.Namespace, pod.Name))
		}
	}
}

// enqueueAll looks again at everything in the tenant namespace.
func (s *space) enqueueAll() {
	queue, node := s.pair.home.queue, s.pair.cfg.Node
	s.pair.recount()
	for _, twin := range s.twins.List() {
		queue.Add(s.pair.podKey(s.local, twin.Name))
	}
	for k, copies := range s.copies {
		for _, name := range copies.names() {
			queue.Add(key{node, kindOfCopy(k, name), s.local, name})
		}
		s.enqueueFollowers(k)
	}
	for _, pv := range s.pair.home.volumes.of(s.pair.cfg.Peer) {
		if namespaceOf(pv) == s.local || stateOf(pv) == twinUnrecorded {
			queue.Add(key{kind: kindVolume, name: pv.Name})
		}
	}
}

// kindOfCopy tells Secrets with tokens, which have no counterpart at home, from the twins of Secrets.
func kindOfCopy(k kind, name string) kind {
	if k == kindSecret && translate.IsTokenSecret(name) {
		return kindToken
	}
	return k
}

// enqueueFollowers looks again at the local objects of a kind that follow by themselves, and at the Secrets that they name.
func (s *space) enqueueFollowers(k kind) {
	queue, node, loop := s.pair.home.queue, s.pair.cfg.Node, s.pair.home.loops[k]
	for _, name := range loop.names(s.pair, s.local) {
		queue.Add(key{node, k, s.local, name})
	}
	for _, name := range loop.named(s.local) {
		queue.Add(key{node, kindSecret, s.local, name})
	}
}
