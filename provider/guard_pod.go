package provider

import (
	"cmp"
	"encoding/json"
	"fmt"
	"hash/fnv"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/sets"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector"
)

const (
	// labelGeneration is set on DaemonSet pods only. Guards let those pods through, because a DaemonSet never becomes
	// fully ready without a pod on every node that it tolerates.
	labelGeneration = "pod-template-generation"
)

// guardInput determines the guards of one virtual node.
type guardInput struct {
	topologyKey  string               // empty: the node cannot have guards
	hasNodeLabel bool                 // the node has v1alpha1.LabelNode, as those of pools do
	open         []*corev1.Namespace  // open for offloading
	excluded     []string             // namespaces whose data residency rule excludes the peer, sorted
	rejected     []reflector.Template // templates whose pods the peer rejects
	tolerating   []*corev1.Pod        // with Karpenter: bound pods that tolerate the taint
}

// desiredPods returns the desired guards; the first is the namespace guard, which repels closed namespaces. Each has a
// single term, because after a guard's deletion the scheduler requeues only pods that match all of its terms.
func (g *guardReconciler) desiredPods(in guardInput) []*corev1.Pod {
	if in.topologyKey == "" {
		return nil
	}

	selector := nonDaemonSetPods()
	terms := templateTerms(in.rejected)
	if in.topologyKey != v1alpha1.LabelPeer {
		selector = pendingPods()
		terms = append(terms, toleratingPodTerms(in)...)
	} else if in.hasNodeLabel {
		for i := range terms {
			terms[i].TopologyKey = v1alpha1.LabelNode // the template may still use the peer's other pools
		}
	}

	if len(in.excluded) > 0 {
		// For pods that the webhook has not seen, the scheduler would keep choosing this node and have each binding
		// refused.
		terms = append(terms, corev1.PodAffinityTerm{LabelSelector: selector, Namespaces: in.excluded})
	}

	out := []*corev1.Pod{g.newPod(in.topologyKey,
		corev1.PodAffinityTerm{LabelSelector: selector, NamespaceSelector: closedNamespaces(in.open)}, g.revision.Load())}
	for _, term := range terms {
		out = append(out, g.newPod(in.topologyKey, term, 0))
	}
	return out
}

// templateTerms selects the pods of the templates, with one term for each label. It does not depend on their order.
func templateTerms(templates []reflector.Template) (terms []corev1.PodAffinityTerm) {
	namespaces := map[string][]string{}
	values := map[string][]string{}
	for _, t := range templates {
		namespaces[t.Label] = append(namespaces[t.Label], t.Namespace)
		values[t.Label] = append(values[t.Label], t.Value)
	}

	for _, label := range slices.Sorted(maps.Keys(values)) {
		terms = append(terms, corev1.PodAffinityTerm{
			Namespaces: sets.List(sets.New(namespaces[label]...)),
			LabelSelector: &metav1.LabelSelector{MatchExpressions: []metav1.LabelSelectorRequirement{
				{Key: label, Operator: metav1.LabelSelectorOpIn, Values: sets.List(sets.New(values[label]...))},
			}},
		})
	}

	return terms
}

func nonDaemonSetPods() *metav1.LabelSelector {
	return &metav1.LabelSelector{MatchExpressions: []metav1.LabelSelectorRequirement{{Key: labelGeneration,
		Operator: metav1.LabelSelectorOpDoesNotExist}}}
}

// antiAffinityTerms returns the required anti-affinity of a guard.
func antiAffinityTerms(pod *corev1.Pod) []corev1.PodAffinityTerm {
	if a := pod.Spec.Affinity; a != nil && a.PodAntiAffinity != nil {
		return a.PodAntiAffinity.RequiredDuringSchedulingIgnoredDuringExecution
	}
	return nil
}

// newPod returns a guard that repels the pods selected by term. topologyKey applies unless term has one. The guard's
// name contains a hash of its spec, which includes the revision.
func (g *guardReconciler) newPod(topologyKey string, term corev1.PodAffinityTerm, revision int32) *corev1.Pod {
	pod := g.manager.template.DeepCopy()
	pod.Namespace = g.manager.cfg.VolumeNamespace
	pod.Labels[v1alpha1.LabelGuard] = g.peer
	pod.Spec.NodeName = g.node
	term.TopologyKey = cmp.Or(term.TopologyKey, topologyKey)
	pod.Spec.Affinity = &corev1.Affinity{PodAntiAffinity: &corev1.PodAntiAffinity{
		RequiredDuringSchedulingIgnoredDuringExecution: []corev1.PodAffinityTerm{term},
	}}
	if revision > 0 {
		pod.Spec.Containers[0].Env = []corev1.EnvVar{{Name: revisionEnvVar, Value: fmt.Sprint(revision)}}
	}

	hash := fnv.New32a()
	_ = json.NewEncoder(hash).Encode(pod.Spec) // encoding a PodSpec into a hash cannot fail
	pod.Name = fmt.Sprintf("guard-%s-%08x", g.peer, hash.Sum32())
	return pod
}

// closedNamespaces selects the namespaces that are not open for offloading. Those opened by label are not listed by
// name, so a new one is admitted without replacing the guard.
func closedNamespaces(open []*corev1.Namespace) *metav1.LabelSelector {
	selector := &metav1.LabelSelector{MatchExpressions: []metav1.LabelSelectorRequirement{
		{Key: v1alpha1.LabelOffload, Operator: metav1.LabelSelectorOpNotIn, Values: []string{v1alpha1.OffloadEnabled}},
	}}
	var names []string
	for _, ns := range open {
		if ns.Labels[v1alpha1.LabelOffload] != v1alpha1.OffloadEnabled {
			names = append(names, ns.Name)
		}
	}

	slices.Sort(names)
	if len(names) > 0 {
		selector.MatchExpressions = append(selector.MatchExpressions, metav1.LabelSelectorRequirement{
			Key: corev1.LabelMetadataName, Operator: metav1.LabelSelectorOpNotIn, Values: names,
		})
	}
	return selector
}

// guardStatus returns the status that a kubelet would report for a running guard.
func guardStatus(pod *corev1.Pod, now metav1.Time) corev1.PodStatus {
	s := corev1.PodStatus{Phase: corev1.PodRunning, StartTime: &now}
	for _, conditionType := range []corev1.PodConditionType{corev1.PodScheduled, corev1.PodInitialized,
		corev1.ContainersReady, corev1.PodReady} {
		s.Conditions = append(s.Conditions, corev1.PodCondition{Type: conditionType, Status: corev1.ConditionTrue, LastTransitionTime: now})
	}

	for _, c := range pod.Spec.Containers {
		s.ContainerStatuses = append(s.ContainerStatuses, corev1.ContainerStatus{
			Name: c.Name, Image: c.Image, Ready: true, Started: new(true),
			State: corev1.ContainerState{Running: &corev1.ContainerStateRunning{StartedAt: now}},
		})
	}
	return s
}
