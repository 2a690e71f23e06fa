package reflector

import (
	"cmp"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/reflector/translate"
)

// Rules decides what may leave the cluster, and how. Its methods are called often and concurrently, and must not block.
type Rules interface {
	// Synced reports whether the rules are known. Nothing is reconciled before that.
	Synced() bool
	// Namespace returns the rules of a namespace.
	Namespace(*corev1.Namespace) NamespaceRules
	// Pod returns the rules of a pod on a virtual node.
	Pod(namespace *corev1.Namespace, pod *corev1.Pod, node string) PodRules
	// StorageClass returns the peer's StorageClass for the volumes that a namespace gets on a virtual node, or "" if no
	// policy sets one.
	StorageClass(namespace, node string) string
}

// NamespaceRules describes which objects of a namespace may leave the cluster.
type NamespaceRules struct {
	// Refusal is why no pod may be offloaded; empty if pods may.
	Refusal string
	// Serves is true if pods in peers may use the namespace's Services, although its own pods stay at home.
	Serves bool
	// All has the lower-case kinds of which every object is copied: configmap, secret. None has those of which no
	// object is copied: service, endpointslice, ingress, networkpolicy, and token for ServiceAccount tokens. The maps
	// must not be modified.
	All, None map[string]bool
}

// PodRules describes whether and how a pod may run on a virtual node. Its maps, slices and pointers must not be
// modified.
type PodRules struct {
	// Refusal is why the pod may not run there; empty if it may.
	Refusal string
	// NodeSelector, Tolerations, RuntimeClassName and Env are added to the twin, and take precedence over the pod's
	// own.
	NodeSelector     map[string]string
	Tolerations      []corev1.Toleration
	RuntimeClassName *string
	Env              map[string]string
	// RecreateAfter is how long the peer must be unreachable before the pod is removed, so that its controller creates
	// a replacement elsewhere. Zero means never.
	RecreateAfter time.Duration
}

func (r PodRules) patch() translate.TwinPatch {
	return translate.TwinPatch{NodeSelector: r.NodeSelector, Tolerations: r.Tolerations, RuntimeClassName: r.RuntimeClassName, Env: r.Env}
}

// RulesChanged enqueues everything in a namespace whose Rules may have changed. It does not block.
func (h *Home) RulesChanged(namespace string) {
	h.notifyOpenChanged()
	h.forEachPair(func(p *Pair) {
		p.enqueueNamespace(namespace)
		p.notifyWantedChanged()
	})
}

// Namespace returns a cached namespace of home. It has only the annotations for data residency and OpenShift's
// allocations. The caller must not modify it.
func (h *Home) Namespace(name string) (*corev1.Namespace, bool) { return h.namespaces.Get("", name) }

// podRules returns the rules of a pod. A pod is refused while its namespace is not cached.
func (p *Pair) podRules(local *corev1.Pod) PodRules {
	ns, ok := p.home.namespaces.Get("", local.Namespace)
	if !ok {
		return PodRules{Refusal: "namespace " + local.Namespace + " is not known yet"}
	}
	return p.home.cfg.Rules.Pod(ns, local, p.cfg.Node)
}

// recreateIn returns how much longer the peer may be unreachable before the pod is removed. A negative value means now.
// Zero means never: the peer is reachable, the policy keeps the pod, or the pod has no controller.
func (p *Pair) recreateIn(local *corev1.Pod, rules PodRules, now time.Time) time.Duration {
	peer := p.state.Load()
	if !peer.Lost || rules.RecreateAfter == 0 || metav1.GetControllerOf(local) == nil {
		return 0
	}
	left := peer.Since.Add(rules.RecreateAfter).Sub(now)
	left = cmp.Or(left, -1)
	return left
}
