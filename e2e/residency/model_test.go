package residency

import (
	"math/rand/v2"
	"slices"
	"strings"
)

var (
	peerNames      = []string{"cloud", "edge", "lab"}
	namespaceNames = []string{"shop", "blog", "bank"}
	// dataNames are the Secrets and ConfigMaps of each namespace. The Ingress refers to the last one.
	dataNames = []string{"secrets/a", "secrets/b", "configmaps/c", "secrets/tls"}
	// selectors are the data residency rules, and the regions that each allows.
	selectors = map[string][]string{
		"": {"eu", "us", "asia"}, "region=eu": {"eu"}, "region!=eu": {"us", "asia"}, "region in (eu,us)": {"eu", "us"},
		"!region": {}, invalidSelector: {},
	}
)

const (
	invalidSelector = "region: eu"
	tlsKey          = "secrets/tls"
	rootCA          = "configmaps/kube-root-ca.crt"
)

// model is the configuration and the pods that administrators and users have created.
type model struct {
	peers      map[string]*modelPeer
	namespaces map[string]*modelNamespace
	pods       []*modelPod
}

type modelPeer struct {
	region      string
	allServices bool
}

type modelNamespace struct {
	label, selector string
	policies        []modelPolicy
	disabled        map[string]bool
}

type modelPolicy struct {
	app               string // empty: all pods
	never, reflectAll bool
	peers             []string // empty: all
}

type modelPod struct {
	namespace, name, app, peer string
	uses                       []string
	running                    bool // it has a twin
}

func pick[T any](r *rand.Rand, from ...T) T { return from[r.IntN(len(from))] }

func some(r *rand.Rand, from []string) []string {
	return slices.DeleteFunc(slices.Clone(from), func(string) bool { return r.IntN(3) > 0 })
}

func (p modelPolicy) targets(peer string) bool {
	return !p.never && (len(p.peers) == 0 || slices.Contains(p.peers, peer))
}

func (n *modelNamespace) isOpenTo(peer string) bool {
	return n.label == "enabled" || (n.label == "" && slices.ContainsFunc(n.policies, func(p modelPolicy) bool { return p.targets(peer) }))
}

// copiesAll reports whether a policy asks for all Secrets and ConfigMaps in a peer.
func (n *modelNamespace) copiesAll(peer string) bool {
	onlyNever := !slices.ContainsFunc(n.policies, func(p modelPolicy) bool { return !p.never })
	return slices.ContainsFunc(n.policies, func(p modelPolicy) bool { return p.reflectAll && (p.targets(peer) || onlyNever) })
}

// allows reports whether the data residency rule allows new objects in a peer.
func (m *model) allows(namespace, peer string) bool {
	return slices.Contains(selectors[m.namespaces[namespace].selector], m.peers[peer].region)
}

// selected reports whether policies and labels send a pod to its peer.
func (m *model) selected(pod *modelPod) bool {
	n := m.namespaces[pod.namespace]
	if !n.isOpenTo(pod.peer) || slices.ContainsFunc(pod.uses, func(name string) bool { return n.disabled[name] }) {
		return false
	}
	for _, p := range n.policies {
		if p.app == "" || p.app == pod.app {
			return p.targets(pod.peer)
		}
	}
	return n.label == "enabled"
}

func (m *model) anyPod(namespace, peer string, match func(*modelPod) bool) bool {
	return slices.ContainsFunc(m.pods, func(pod *modelPod) bool { return pod.namespace == namespace && pod.peer == peer && match(pod) })
}

// granted reports whether policies and labels send an object, "resource/name", to a peer. "services" also stands for
// the tenant namespace and the packet filter.
func (m *model) granted(namespace, peer, object string) bool {
	n := m.namespaces[namespace]
	switch object {
	case "services/web", "endpointslices/web":
		active := slices.ContainsFunc(m.pods, func(pod *modelPod) bool { return pod.peer == peer && pod.running }) ||
			slices.ContainsFunc(namespaceNames, func(other string) bool {
				return m.namespaces[other].isOpenTo(peer) && (m.allows(other, peer) || m.namespaces[other].selector == invalidSelector)
			})
		return n.isOpenTo(peer) || n.label == "services" ||
			(m.peers[peer].allServices && active && slices.ContainsFunc(peerNames, n.isOpenTo))
	case "networkpolicies/web", "ingresses/web":
		return n.isOpenTo(peer)
	}

	used := m.anyPod(namespace, peer, func(pod *modelPod) bool { return m.selected(pod) && slices.Contains(pod.uses, object) })
	return n.isOpenTo(peer) && !n.disabled[object] && (used || object == tlsKey || n.copiesAll(peer))
}

// kept reports whether a running pod keeps an object in a peer.
func (m *model) kept(namespace, peer, object string) bool {
	return m.anyPod(namespace, peer, func(pod *modelPod) bool {
		return pod.running && (slices.Contains(pod.uses, object) || object == tlsKey || strings.HasSuffix(object, "/web"))
	})
}

// mayHave and mustHave are the upper and lower bounds on whether a peer has an object. had is whether it had the object
// before the last change.
func (m *model) mayHave(namespace, peer, object string) bool {
	notExcluded := m.allows(namespace, peer) || m.namespaces[namespace].selector == invalidSelector
	return (m.granted(namespace, peer, object) && notExcluded) || m.kept(namespace, peer, object)
}

func (m *model) mustHave(namespace, peer, object string, had bool) bool {
	return (m.granted(namespace, peer, object) && m.allows(namespace, peer)) || (had && m.mayHave(namespace, peer, object))
}
