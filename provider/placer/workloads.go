package placer

import (
	"cmp"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
)

const (
	kindReplicaSet  = "ReplicaSet"
	kindDeployment  = string(v1alpha1.WorkloadDeployment)
	kindStatefulSet = string(v1alpha1.WorkloadStatefulSet)
)

var _ Workloads = (*Caches)(nil)

// Of returns a pod's workload with all its members, including released pods. It returns false if the pod has no
// controller, has one whose pods are not moved, such as a Job or DaemonSet, or if the controller is not in the cache.
func (c *Caches) Of(pod *corev1.Pod) (placement.Workload, bool) {
	if formerOwner := pod.Labels[v1alpha1.LabelMoving]; formerOwner != "" {
		return c.workloadOfReplicaSet(types.UID(formerOwner))
	}

	owner := metav1.GetControllerOfNoCopy(pod)
	switch {
	case owner == nil:
		return placement.Workload{}, false
	case isApps(owner, kindReplicaSet):
		return c.workloadOfReplicaSet(owner.UID)
	case isApps(owner, kindStatefulSet):
		if set, ok := c.statefulSets.Get(pod.Namespace, owner.Name); ok && set.UID == owner.UID {
			return c.statefulSet(set), true
		}
	}

	return placement.Workload{}, false
}

// Find returns a Deployment or StatefulSet with its members. It returns false for a missing object and for other kinds.
func (c *Caches) Find(namespace string, kind v1alpha1.WorkloadKind, name string) (placement.Workload, bool) {
	switch kind {
	case v1alpha1.WorkloadDeployment:
		if d, ok := c.deployments.Get(namespace, name); ok {
			return c.deployment(d), true
		}
	case v1alpha1.WorkloadStatefulSet:
		if set, ok := c.statefulSets.Get(namespace, name); ok {
			return c.statefulSet(set), true
		}
	}

	return placement.Workload{}, false
}

func isApps(owner *metav1.OwnerReference, kind string) bool {
	return owner.Kind == kind && owner.APIVersion == appsv1.SchemeGroupVersion.String()
}

// workloadOfReplicaSet returns the Deployment that owns a ReplicaSet, or the ReplicaSet itself if no Deployment does.
func (c *Caches) workloadOfReplicaSet(uid types.UID) (placement.Workload, bool) {
	rs, ok := c.replicaSetByUID(uid)
	if !ok {
		return placement.Workload{}, false
	}

	owner := metav1.GetControllerOfNoCopy(rs)
	if owner == nil || !isApps(owner, kindDeployment) {
		return placement.Workload{
			Namespace: rs.Namespace, Kind: kindReplicaSet, Name: rs.Name, Replicas: replicasOf(rs.Spec.Replicas),
			NoSurge: !selectsTemplateHash(rs), Members: c.membersOf(rs), MinReady: time.Duration(rs.Spec.MinReadySeconds) * time.Second,
			Pinned: selectsPeer(&rs.Spec.Template),
		}, true
	}

	d, ok := c.deployments.Get(rs.Namespace, owner.Name)
	if !ok || d.UID != owner.UID {
		return placement.Workload{}, false
	}
	return c.deployment(d), true
}

func (c *Caches) deployment(d *appsv1.Deployment) placement.Workload {
	w := placement.Workload{
		Namespace: d.Namespace, Kind: kindDeployment, Name: d.Name, Replicas: replicasOf(d.Spec.Replicas),
		NoSurge:  d.Spec.Strategy.Type == appsv1.RecreateDeploymentStrategyType,
		MinReady: time.Duration(d.Spec.MinReadySeconds) * time.Second,
		Pinned:   selectsPeer(&d.Spec.Template),
	}

	for _, rs := range c.replicaSets.Index(indexOwner, string(d.UID)) {
		w.Members = append(w.Members, c.membersOf(rs)...)
		w.NoSurge = w.NoSurge || !selectsTemplateHash(rs)
		w.Refused = cmp.Or(w.Refused, replicaFailure(rs))
	}
	return w
}

// replicaFailure returns the message of a ReplicaSet's ReplicaFailure condition, or "".
func replicaFailure(rs *appsv1.ReplicaSet) string {
	for _, c := range rs.Status.Conditions {
		if c.Type == appsv1.ReplicaSetReplicaFailure && c.Status == corev1.ConditionTrue {
			return c.Message
		}
	}
	return ""
}

// selectsTemplateHash reports whether a ReplicaSet orphans a pod whose pod-template-hash label changes.
func selectsTemplateHash(rs *appsv1.ReplicaSet) bool {
	return rs.Spec.Selector != nil && rs.Spec.Selector.MatchLabels[appsv1.DefaultDeploymentUniqueLabelKey] != ""
}

// membersOf returns a ReplicaSet's pods, including released pods and orphans that it is about to adopt.
func (c *Caches) membersOf(rs *appsv1.ReplicaSet) []placement.Member {
	members := c.members(rs.UID)
	if !selectsTemplateHash(rs) {
		return members
	}

	selector, err := metav1.LabelSelectorAsSelector(rs.Spec.Selector)
	if err != nil {
		return members // the API server rejects such a ReplicaSet
	}

	hash := rs.Spec.Selector.MatchLabels[appsv1.DefaultDeploymentUniqueLabelKey]
	for _, pod := range c.pods.Index(indexOrphan, rs.Namespace+"/"+hash) {
		if selector.Matches(labels.Set(pod.Labels)) {
			members = c.appendMember(members, pod)
		}
	}
	return members
}

func (c *Caches) statefulSet(set *appsv1.StatefulSet) placement.Workload {
	return placement.Workload{
		Namespace: set.Namespace, Kind: kindStatefulSet, Name: set.Name, Replicas: replicasOf(set.Spec.Replicas),
		Members: c.members(set.UID), Pinned: selectsPeer(&set.Spec.Template), MinReady: time.Duration(set.Spec.MinReadySeconds) * time.Second,
	}
}

// selectsPeer reports whether a template selects a peer, or a pool, which only peers have.
func selectsPeer(template *corev1.PodTemplateSpec) bool {
	return template.Spec.NodeSelector[v1alpha1.LabelPeer] != "" || template.Spec.NodeSelector[v1alpha1.LabelPool] != ""
}

func (c *Caches) members(controller types.UID) []placement.Member {
	var members []placement.Member
	for _, pod := range c.pods.Index(indexOwner, string(controller)) {
		members = c.appendMember(members, pod)
	}
	return members
}

func (c *Caches) appendMember(members []placement.Member, pod *corev1.Pod) []placement.Member {
	if podstatus.IsTerminal(pod) {
		return members
	}
	return append(members, placement.Member{Pod: pod, Place: placement.PlaceOf(pod, c.PeerOf)})
}

func replicasOf(n *int32) int32 {
	if n == nil {
		return 1
	}
	return *n
}
