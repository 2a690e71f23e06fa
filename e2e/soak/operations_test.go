//go:build linux

package soak

import (
	"errors"
	"fmt"
	"slices"
	"time"

	policyv1 "k8s.io/api/policy/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/e2e/invariants"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	maxStarters = 4               // for each user and round
	aimTimeout  = 2 * time.Second // how long a user waits for a pod to aim at
)

// operation is one thing that a user does. It sets either do or doToPod.
type operation struct {
	name    string
	do      func(*user) error
	doToPod func(*user, *invariants.Pod) error
	// optsIn keeps the operation out of the control namespace.
	optsIn bool
	// aimsAt are the states of a pod that provoke a reaction.
	aimsAt []invariants.State
}

// allStarters returns the operations that set pods in motion.
func allStarters() []operation {
	return []operation{
		{name: "migrate to the other peer", do: (*user).migrateAway, optsIn: true},
		{name: "migrate home", do: func(u *user) error { return u.migrate("home: true") }, optsIn: true},
		{name: "point the policy at the other peer", do: (*user).repoint, optsIn: true},
		{name: "rewrite the policy", do: (*user).applyPolicy, optsIn: true},
		{name: "scale up", do: func(u *user) error { return u.scale(u.replicas + 1) }},
		{name: "restart", do: (*user).restart},
		{name: "delete a pod", doToPod: (*user).deletePod},
		{name: "the provider evicts a twin", doToPod: (*user).evictTwin},
	}
}

// allReactions returns the operations that interfere with a pod in motion.
func allReactions() []operation {
	moving := []invariants.State{invariants.Moving}
	waiting := []invariants.State{invariants.WithoutTwin, invariants.Gated, invariants.Unbound}
	either := slices.Concat(moving, waiting)

	return []operation{
		{name: "delete the workloads", do: (*user).deleteWorkloads, aimsAt: moving},
		{name: "scale to zero", do: func(u *user) error { return u.scale(0) }, aimsAt: moving},
		{name: "scale to one", do: func(u *user) error { return u.scale(1) }, aimsAt: moving},
		{name: "restart", do: (*user).restart, aimsAt: moving},
		{name: "roll back any Migration", do: (*user).rollBack, aimsAt: moving},
		{name: "delete that pod", doToPod: (*user).deletePod, aimsAt: either},
		{name: "delete the policy and the Migration", do: (*user).optOut, aimsAt: either},
		{name: "point the policy at the other peer", do: (*user).repoint, aimsAt: waiting, optsIn: true},
		{name: "keep the Secret at home", do: (*user).keepSecretAtHome, aimsAt: waiting, optsIn: true},
	}
}

// operate usually stops after the first reaction, because a later operation can free a pod that is stuck.
func (u *user) operate() error {
	pause(u.round.ctx, u.random.between(time.Second, 3*time.Second))
	for range maxStarters {
		if err := u.runOneOf(u.round.starters, u.findPod(invariants.Settled)); err != nil {
			return err
		}

		pause(u.round.ctx, u.random.between(200*time.Millisecond, time.Second))
		target, state := u.aim()
		if target == nil {
			continue
		}

		u.record("%s is %s", target.Name, state)
		aimed := slices.DeleteFunc(slices.Clone(u.round.reactions), func(o operation) bool { return !slices.Contains(o.aimsAt, state) })
		if err := u.runOneOf(aimed, target); err != nil {
			return err
		}
		if u.random.chance(75) {
			break
		}
	}
	return nil
}

// aim waits briefly for a pod in motion, and returns nil if there is none. Rarer states come first.
func (u *user) aim() (target *invariants.Pod, state invariants.State) {
	u.round.await(aimTimeout, func() bool {
		for _, state = range []invariants.State{invariants.Moving, invariants.WithoutTwin, invariants.Gated, invariants.Unbound} {
			target = u.findPod(state)
			if target != nil {
				return true
			}
		}
		return false
	})
	return target, state
}

// findPod returns a random pod in a state, or nil.
func (u *user) findPod(state invariants.State) *invariants.Pod {
	history := u.round.recorder.Objects()
	found := slices.DeleteFunc(history.Pods, func(pod *invariants.Pod) bool {
		return pod.Namespace != u.name || !pod.Exists() || history.StateOf(pod) != state
	})
	if len(found) == 0 {
		return nil
	}
	return pick(u.random, found...)
}

// runOneOf runs one of the operations that are possible. The pod may be nil.
func (u *user) runOneOf(operations []operation, pod *invariants.Pod) error {
	possible := slices.DeleteFunc(slices.Clone(operations), func(o operation) bool {
		return (o.optsIn && u == u.round.control) || (o.doToPod != nil && pod == nil)
	})
	if len(possible) == 0 {
		return nil
	}

	o := pick(u.random, possible...)
	if o.doToPod != nil {
		u.record("%s: %s", o.name, pod.Name)
		return o.doToPod(u, pod)
	}

	u.record("%s", o.name)
	return o.do(u)
}

func (u *user) migrate(destination string) error {
	return errors.Join(u.deleteMigration(), u.applyMigration(destination))
}

func (u *user) migrateAway() error {
	u.peer = otherPeer(u.peer)
	return u.migrate("peer: " + u.peer)
}

func (u *user) rollBack() error {
	if u.migrationSpec == "" {
		return nil
	}
	return u.apply(migrations, u.migrationName(), "spec: {rollback: true, "+u.migrationSpec+"}")
}

// repoint also deletes the Migration, which would override the policy.
func (u *user) repoint() error {
	u.peer = otherPeer(u.peer)
	return errors.Join(u.applyPolicy(), u.deleteMigration())
}

func (u *user) scale(replicas int) error {
	u.replicas = replicas
	return u.applyWorkloads()
}

func (u *user) restart() error {
	u.revision++
	return u.applyWorkloads()
}

func (u *user) deleteWorkloads() error {
	return errors.Join(u.delete(deployments, "web"), u.delete(statefulSets, "db"))
}

func (u *user) deletePod(pod *invariants.Pod) error { return u.delete(pods, pod.Name) }

func (u *user) keepSecretAtHome() error {
	patch := fmt.Appendf(nil, `{"metadata": {"labels": {%q: %q}}}`, v1alpha1.LabelOffload, v1alpha1.OffloadDisabled)
	_, err := u.kube.CoreV1().Secrets(u.name).Patch(u.round.ctx, secretName, types.MergePatchType, patch, metav1.PatchOptions{})
	return err
}

// evictTwin evicts the pod itself if it runs at home. A budget may refuse either.
func (u *user) evictTwin(pod *invariants.Pod) error {
	if twins := u.round.recorder.Objects().TwinsOf(pod); len(twins) > 0 {
		pod = twins[len(twins)-1]
	}

	eviction := &policyv1.Eviction{ObjectMeta: metav1.ObjectMeta{Namespace: pod.Namespace, Name: pod.Name}}
	err := u.round.clusters[pod.Cluster].Kube.CoreV1().Pods(pod.Namespace).EvictV1(u.round.ctx, eviction)
	if apierrors.IsTooManyRequests(err) {
		return nil
	}
	return ignoreNotFound(err)
}
