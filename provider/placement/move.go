package placement

import (
	"encoding/json"
	"slices"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/internal/rules/removal"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// MovingSuffix is appended to a pod's pod-template-hash label by a Release, so that its ReplicaSet no longer selects
// it.
const MovingSuffix = "-moving"

// Moving is the JSON value of AnnotationMoving on a pod that was released from its ReplicaSet.
type Moving struct {
	// Controller is the name of the ReplicaSet, and Hash the pod's original pod-template-hash label.
	Controller string `json:"controller"`
	Hash       string `json:"hash"`
	// To is the destination of the replacement. It is empty for Home.
	To string `json:"to"`
	// Why is the reason for the move, as a sentence.
	Why string `json:"why"`
	// At is the time of the release.
	At time.Time `json:"at"`
	// Replicas is the size of the workload at that time, or zero if it is unknown.
	Replicas int32 `json:"replicas,omitempty"`
}

// Member is a pod that a workload owns or that was released from it.
type Member struct {
	*corev1.Pod
	// Place is where the pod runs or was sent. It is Home for a pending pod that was not sent to a peer.
	Place string
}

// Workload is a Deployment, StatefulSet or ReplicaSet with its non-terminal pods.
type Workload struct {
	Namespace, Kind, Name string
	Replicas              int32
	// NoSurge is true if a move must not add a pod (strategy Recreate), or if pods cannot be released because the
	// selector has no pod-template-hash.
	NoSurge bool
	// MinReady is how long a new pod has to be Ready before it counts as available (minReadySeconds).
	MinReady time.Duration
	// Refused is the API server's error if the controller cannot create pods now, for example because of a quota.
	Refused string
	// Pinned is true if the pod template selects a peer or a pool, so that the pods can run nowhere else.
	Pinned  bool
	Members []Member
}

// DesiredPlacement is where the pods of a workload should run.
type DesiredPlacement struct {
	// To is the destination for pods from all other places.
	To string
	// Count is how many pods should be at To, capped at the number of replicas. A lower Count never moves pods away
	// from To.
	Count int
	// Only, if not nil, lists the UIDs of the pods that may move, in order of preference.
	Only []types.UID
	// AtOnce is the maximum number of concurrent moves. It is at least 1. The Ready pods of StatefulSets, and of
	// Deployments without surge, move one at a time.
	AtOnce int
	// Back marks a rollback, in which pods that are not Ready move even during a rolling update.
	Back bool
	// Why is the reason for the moves, as a sentence.
	Why string
}

// MoveKind is the kind of a Move.
type MoveKind string

// The kinds of a Move.
const (
	// Release detaches a pod from its ReplicaSet, which then creates a replacement while the pod still serves (surge).
	Release MoveKind = "Release"
	// Evict evicts a pod through the Eviction API. Because a cache may be stale, it applies only if the pod's readiness
	// and released state are unchanged.
	Evict MoveKind = "Evict"
	// Restore returns a released pod to its ReplicaSet.
	Restore MoveKind = "Restore"
)

// Move is the next step of one pod.
type Move struct {
	Kind   MoveKind
	Pod    *corev1.Pod
	Moving *Moving // for Release: the annotation to write
	// Instead, for Restore, is the pod that the ReplicaSet should delete as surplus. It is nil if there is no surplus.
	Instead *corev1.Pod
	// Unwanted, for Evict, marks a released pod that its ReplicaSet would have deleted. It is deleted regardless of
	// budgets, which may never allow an eviction after a workload has shrunk.
	Unwanted bool
	// Why is the message for the Event.
	Why string
}

// StopsFirst reports whether the move stops a pod that serves before its replacement exists. It must wait until there is
// capacity for that replacement.
func (m Move) StopsFirst() bool { return m.Kind == Evict && Ready(m.Pod) && !Released(m.Pod) }

// Step returns the request that carries out a Release or an Evict.
//
// A Release changes the pod's pod-template-hash label. The ReplicaSet then orphans the pod and creates a replacement.
// Services still select the pod, because their selectors do not use that label.
func (m Move) Step() removal.Step {
	switch {
	case m.Unwanted:
		return removal.Step{Pod: m.Pod, Method: removal.Delete, IfUnchanged: true}
	case m.Kind != Release:
		return removal.Step{Pod: m.Pod, Method: removal.Evict, IfUnchanged: Released(m.Pod)} // it may have been restored
	}

	moving, _ := json.Marshal(m.Moving) // cannot fail
	return removal.Step{
		Pod: m.Pod, Method: removal.Release,
		Labels: map[string]string{
			appsv1.DefaultDeploymentUniqueLabelKey: m.Moving.Hash + MovingSuffix,
			v1alpha1.LabelMoving:                   string(controllerUID(m.Pod)),
		},
		Annotations: map[string]string{
			v1alpha1.AnnotationMoving: string(moving), v1alpha1.AnnotationPlacement: m.Why,
			// Without an owner, Argo CD would take the pod for an object of its application that is no longer in Git.
			"argocd.argoproj.io/compare-options": "IgnoreExtraneous", "argocd.argoproj.io/sync-options": "Prune=false",
		},
	}
}

// Next returns the moves that bring a workload closer to the desired placement. Where possible, it keeps the number of
// Ready pods at the replica count. It returns no moves if the placement is reached or moves are in progress. done is
// true if the placement is reached and all pods are Ready.
//
// Next is stateless. It reads the moves in progress from the pods, so another process can continue after a crash. The
// same pods yield the same moves, so a stale cache repeats a move instead of starting an additional one.
func Next(w Workload, desired DesiredPlacement, now time.Time) (moves []Move, done bool) {
	return newMoveView(w, desired, now).next()
}

func (v *moveView) next() (moves []Move, done bool) {
	if v.Kind == kindStatefulSet {
		return v.nextForStatefulSet()
	}
	return v.nextForReplicaSet()
}

// CleanupMoves evicts the released pods of a workload that has no desired placement any more, once its controller has
// all replicas available. It is stricter than Next, so it is safe even if the workload does have a desired placement,
// but it may evict a pod that Next would restore. If a quota blocks new pods, it evicts the surplus immediately,
// because those pods use the quota that the replacements need.
func CleanupMoves(w Workload, now time.Time) []Move {
	v := newMoveView(w, DesiredPlacement{}, now)
	if hash, uniform := v.templateHash(); uniform {
		if restores := v.restoreUnreplaced(hash); len(restores) > 0 {
			return restores
		}
	}
	if v.available() < int(w.Replicas) && w.Refused == "" {
		v.released = slices.DeleteFunc(v.released, func(m Member) bool { return Ready(m.Pod) })
	}
	return v.evictReleased()
}

const (
	kindDeployment  = "Deployment"
	kindStatefulSet = "StatefulSet"
)

// ControllerOf returns the controller that replaces a pod, if one does. That of a released pod is its former ReplicaSet.
func ControllerOf(pod *corev1.Pod) (kind, name string, found bool) {
	if Released(pod) {
		var moving Moving
		_ = json.Unmarshal([]byte(pod.Annotations[v1alpha1.AnnotationMoving]), &moving) // the name is only for messages
		return "ReplicaSet", moving.Controller, true
	}
	if owner := metav1.GetControllerOfNoCopy(pod); owner != nil {
		return owner.Kind, owner.Name, true
	}
	return "", "", false
}
