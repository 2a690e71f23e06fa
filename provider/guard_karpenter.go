package provider

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/client-go/tools/cache"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector"
)

// Karpenter reads anti-affinity more strictly than kube-scheduler does. For a pod that a guard selects, it considers
// only nodes whose value of the topology key is one that a NodePool can produce. In a cluster with Karpenter, guards
// therefore differ in two ways:
//
//   - Their topology key is a label that every NodePool has. With LabelPeer, Karpenter would provision no node.
//     kubernetes.io/hostname would suit Karpenter, but hard spreads over hosts would count the virtual node.
//   - They select bound pods only if those tolerate the taint. Otherwise Karpenter would not consolidate any pod onto
//     a node that it does not manage.

const (
	karpenterAPI       = "karpenter.sh/v1"
	karpenterNodePools = "nodepools"
	labelCapacityType  = "karpenter.sh/capacity-type"
	// karpenterPollInterval bounds how long a newly installed Karpenter is blocked by guards.
	karpenterPollInterval = 10 * time.Second

	// labelBound distinguishes bound pods from pending ones: since Kubernetes 1.35, the API server copies it from the
	// node at binding (KEP-4742), and all of Karpenter's nodes have it. Guards treat a pod without it as pending.
	labelBound = corev1.LabelTopologyZone
	// indexTolerating is both the name and the only value of the index of pods that tolerate the taint.
	indexTolerating = "tolerating"
	// maxGuardedTemplates limits the size of a guard. Beyond it, the guard selects whole namespaces.
	maxGuardedTemplates = 200
)

var errNoTopologyKey = fmt.Errorf("guards need the node label %s or %s in a cluster with Karpenter, but the labels in spec.borrow set both",
	corev1.LabelInstanceTypeStable, labelCapacityType)

// karpenterTopologyKeys returns the keys that guards can use with Karpenter. Pods are rarely spread by the first.
// A hard spread over the key in use counts the virtual node as an empty domain, unless it has nodeTaintsPolicy: Honor.
func karpenterTopologyKeys() []string {
	return []string{corev1.LabelInstanceTypeStable, labelCapacityType}
}

// topologyKey returns the topology key of a node's guards, or "" if there is none. It avoids labels that the user sets
// on the node: if real nodes had the same value, the guard would keep pods off them too.
func topologyKey(karpenter bool, userLabels map[string]string) string {
	if !karpenter {
		return v1alpha1.LabelPeer
	}
	for _, key := range karpenterTopologyKeys() {
		if _, taken := userLabels[key]; !taken {
			return key
		}
	}
	return ""
}

// topologyValue returns the value of a topology key on the node. Those of karpenterTopologyKeys are unique to it.
func (g *guardReconciler) topologyValue(key string) string {
	if key == v1alpha1.LabelPeer {
		return g.peer
	}
	return "spillway." + g.peer + g.poolSuffix
}

// pollKarpenter updates g.karpenter until ctx is done, and starts the cache of bound pods once Karpenter is found. It
// closes g.ready after the first successful discovery.
func (g *guardManager) pollKarpenter(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()

	startCache := sync.OnceFunc(func() {
		wg.Go(func() { g.boundPods.Run(ctx) })
		wg.Go(func() {
			if receive(ctx, g.boundPods.Synced()) {
				g.enqueueAll()
			}
		})
	})

	markReady := sync.OnceFunc(func() { close(g.ready) })
	for {
		interval := karpenterPollInterval
		if found, err := servesResource(ctx, g.cfg.Client.Discovery(), karpenterAPI, karpenterNodePools); err != nil {
			interval = registerRetryInterval
			g.cfg.Log.Debug("cannot discover Karpenter", zap.Error(err))
		} else {
			if found {
				startCache()
			}
			if g.karpenter.Swap(found) != found {
				g.enqueueAll()
			}
			markReady()
		}

		if !receive(ctx, time.After(interval)) {
			return
		}
	}
}

// newBoundPods returns a cache of the pods that pendingPods does not select. It calls changed when the set of pods that
// tolerate the taint changes.
func newBoundPods(cfg *Config, changed func()) *informer.Cache[*corev1.Pod] {
	return informer.New(informer.Options[*corev1.Pod]{
		Name: "bound pods",
		ListWatch: informer.ListWatch(cfg.Client, cfg.Client.CoreV1().Pods(metav1.NamespaceAll), func(o *metav1.ListOptions) {
			o.LabelSelector = labelBound + ",!" + labelGeneration + ",!" + v1alpha1.LabelGuard
		}),
		Trim:     trimBoundPod,
		PageSize: informer.UserPageSize,
		Indexers: cache.Indexers{indexTolerating: func(obj any) ([]string, error) {
			if toleratesTaint(obj.(*corev1.Pod)) {
				return []string{indexTolerating}, nil
			}
			return nil, nil
		}},
		Changed: func(oldPod, newPod *corev1.Pod) {
			if tolerates := toleratesTaint(newPod); tolerates != toleratesTaint(oldPod) ||
				(tolerates && !maps.Equal(oldPod.Labels, newPod.Labels)) {
				changed()
			}
		},
	})
}

// trimBoundPod keeps only what toleratesTaint and toleratingPodTerms read.
func trimBoundPod(pod *corev1.Pod) {
	trimmed := corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: pod.Namespace, Name: pod.Name, UID: pod.UID,
		ResourceVersion: pod.ResourceVersion}}
	if toleratesTaint(pod) && !podstatus.IsTerminal(pod) {
		trimmed.Spec.Tolerations = []corev1.Toleration{{Operator: corev1.TolerationOpExists}}
		if t, ok := revisionOf(pod); ok {
			trimmed.Labels = map[string]string{t.Label: t.Value}
		}
	}
	*pod = trimmed
}

// toleratesTaint reports whether a pod, which may be nil, tolerates the taint of any virtual node.
func toleratesTaint(pod *corev1.Pod) bool {
	return pod != nil && slices.ContainsFunc(pod.Spec.Tolerations, func(t corev1.Toleration) bool {
		return (t.Key == "" || t.Key == v1alpha1.TaintVirtualNode) && (t.Effect == "" || t.Effect == corev1.TaintEffectNoSchedule)
	})
}

// revisionOf identifies the template of a Deployment's or StatefulSet's pod. Jobs are left out, because each Job would
// replace the guard.
func revisionOf(pod *corev1.Pod) (reflector.Template, bool) {
	for _, label := range []string{appsv1.DefaultDeploymentUniqueLabelKey, appsv1.ControllerRevisionHashLabelKey} {
		if value := pod.Labels[label]; value != "" {
			return reflector.Template{Namespace: pod.Namespace, Label: label, Value: value}, true
		}
	}
	return reflector.Template{}, false
}

// pendingPods selects the pods that are not bound and belong to no DaemonSet.
func pendingPods() *metav1.LabelSelector {
	selector := nonDaemonSetPods()
	selector.MatchExpressions = append(selector.MatchExpressions,
		metav1.LabelSelectorRequirement{Key: labelBound, Operator: metav1.LabelSelectorOpDoesNotExist})
	return selector
}

// toleratingPodTerms selects the bound pods that tolerate the taint but may not use the peer. Without these terms,
// Karpenter would expect them to fit on the virtual node, and delete their nodes.
func toleratingPodTerms(in guardInput) []corev1.PodAffinityTerm {
	allowed := sets.New[string]()
	for _, ns := range in.open {
		allowed.Insert(ns.Name)
	}

	allowed.Delete(in.excluded...)
	templates := sets.New[reflector.Template]()
	namespaces := sets.New[string]()
	for _, pod := range in.tolerating {
		switch t, ok := revisionOf(pod); {
		case allowed.Has(pod.Namespace):
		case ok:
			templates.Insert(t)
		default:
			namespaces.Insert(pod.Namespace)
		}
	}

	if len(templates) > maxGuardedTemplates {
		for t := range templates {
			namespaces.Insert(t.Namespace)
		}
		clear(templates)
	}

	terms := templateTerms(templates.UnsortedList())
	if len(namespaces) > 0 {
		terms = append(terms, corev1.PodAffinityTerm{LabelSelector: nonDaemonSetPods(), Namespaces: sets.List(namespaces)})
	}
	return terms
}
