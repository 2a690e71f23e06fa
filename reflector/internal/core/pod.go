package core

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/tools/cache"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// IsIdle reports whether a pod on a virtual node runs nowhere: it is a DaemonSet pod or a guard pod.
func IsIdle(pod *corev1.Pod) bool {
	_, isGuard := pod.Labels[v1alpha1.LabelGuard]
	owner := metav1.GetControllerOfNoCopy(pod)
	return isGuard || (owner != nil && owner.Kind == "DaemonSet")
}

// HasStarted reports whether a twin of this pod has ever run. Only then can a missing twin mean that it was deleted.
func HasStarted(local *corev1.Pod) bool {
	if local.Status.Phase == corev1.PodRunning {
		return true
	}

	for _, list := range [][]corev1.ContainerStatus{local.Status.InitContainerStatuses, local.Status.ContainerStatuses} {
		for _, c := range list {
			if c.ContainerID != "" {
				return true
			}
		}
	}
	return false
}

// IsReportedRunning reports whether a pod's status says that it has a twin.
func IsReportedRunning(pod *corev1.Pod) bool {
	if pod == nil || IsIdle(pod) || podstatus.IsTerminal(pod) {
		return false
	}
	return HasStarted(pod) && !isNotAllowed(pod)
}

func isNotAllowed(pod *corev1.Pod) bool {
	c := podstatus.Condition(pod, v1alpha1.PodConditionOffloaded)
	return c != nil && c.Reason == ReasonNotAllowed
}

// OriginUID returns the UID of the local object that a twin or copy was created for.
func OriginUID(twin metav1.Object) types.UID {
	return types.UID(twin.GetAnnotations()[v1alpha1.AnnotationOriginUID])
}

// TwinOf returns the twin of a pod, or nil.
func (p *Pair) TwinOf(pod *corev1.Pod) *corev1.Pod {
	if ns := p.Namespace(pod.Namespace); ns != nil && !IsIdle(pod) {
		if twin, ok := ns.Twins.Get(ns.Remote, pod.Name); ok && OriginUID(twin) == pod.UID {
			return twin
		}
	}
	return nil
}

// IsRunning reports whether a pod has a twin that has not terminated.
func (p *Pair) IsRunning(pod *corev1.Pod) bool {
	twin := p.TwinOf(pod)
	return twin != nil && !podstatus.IsTerminal(twin)
}

// HasRunningPods reports whether a pod of a namespace runs in the peer. It starts from the local pods, because a
// provider can forge twins. Until the twins have synced, it uses the statuses of the local pods.
func (p *Pair) HasRunningPods(namespace string) bool {
	running := IsReportedRunning
	if ns := p.Namespace(namespace); ns != nil && ns.HasSynced() {
		running = p.IsRunning
	}
	return p.Pods.Any(cache.NamespaceIndex, namespace, running)
}

// IsLoadingPods reports whether a pod of a namespace has a twin and is still a stub, as after a restart. Its references
// are not known yet.
func (p *Pair) IsLoadingPods(namespace string) bool {
	return slices.ContainsFunc(p.Pods.Index(indexStubs, namespace), func(pod *corev1.Pod) bool { return p.TwinOf(pod) != nil })
}

// ForEachReference calls do for each ConfigMap, Secret and PVC that a pod references.
func ForEachReference(pod *corev1.Pod, do func(k Kind, name string)) {
	configMaps, secrets := translate.References(&pod.Spec)
	for _, name := range configMaps {
		do(KindConfigMap, name)
	}
	for _, name := range secrets {
		do(KindSecret, name)
	}
	for _, name := range translate.Claims(&pod.Spec) {
		do(KindPVC, name)
	}
}

// ReferencingPods returns the pods on the virtual nodes that reference an object. It returns nil for kinds that pods do
// not reference, such as Services.
func (p *Pair) ReferencingPods(k Kind, namespace, name string) []*corev1.Pod {
	switch k {
	case KindToken:
		if pod := p.TokenOwner(namespace, name); pod != nil {
			return []*corev1.Pod{pod}
		}
		return nil
	case KindConfigMap, KindSecret, KindPVC:
	default:
		return nil
	}

	return p.Pods.Index(string(k), namespace+"/"+name)
}

// TokenOwner returns the local pod that a token Secret belongs to, or nil.
func (p *Pair) TokenOwner(namespace, name string) *corev1.Pod {
	for _, pod := range p.Pods.Index(string(KindToken), namespace+"/"+name) {
		return pod
	}
	return nil
}

// skipIdle wraps an index so that it omits idle pods, whose references are not copied.
func skipIdle(index cache.IndexFunc) cache.IndexFunc {
	return func(obj any) ([]string, error) {
		if IsIdle(obj.(*corev1.Pod)) {
			return nil, nil
		}
		return index(obj)
	}
}

// referenceIndex indexes pods by namespace/name of the ConfigMaps or Secrets that they reference.
func referenceIndex(pick func(configMaps, secrets []string) []string) cache.IndexFunc {
	return func(obj any) ([]string, error) {
		pod := obj.(*corev1.Pod)
		names := pick(translate.References(&pod.Spec))
		keys := make([]string, len(names))
		for i, name := range names {
			keys[i] = pod.Namespace + "/" + name
		}
		return keys, nil
	}
}

// pvcIndex indexes pods by namespace/name of the PVCs that they mount.
func pvcIndex(obj any) ([]string, error) {
	pod := obj.(*corev1.Pod)
	keys := translate.Claims(&pod.Spec)
	for i := range keys {
		keys[i] = pod.Namespace + "/" + keys[i]
	}
	return keys, nil
}

// tokenIndex indexes the pods that need a token Secret by namespace/name of that Secret.
func tokenIndex(obj any) ([]string, error) {
	pod := obj.(*corev1.Pod)
	if !translate.NeedsTokenSecret(&pod.Spec) {
		return nil, nil
	}
	return []string{pod.Namespace + "/" + translate.TokenSecretName(pod.UID)}, nil
}

// indexStubs indexes pod stubs by namespace.
const indexStubs = "stubs"

func stubIndex(obj any) ([]string, error) {
	if pod := obj.(*corev1.Pod); IsStub(pod) {
		return []string{pod.Namespace}, nil
	}
	return nil, nil
}
