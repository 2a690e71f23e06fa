//go:build linux

package soak

import (
	"errors"
	"fmt"
	"time"

	"github.com/spillway-dev/spillway/e2e/invariants"
	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	policyName = "policy"
	secretName = "settings"
)

// user owns a namespace with the Deployment web and the StatefulSet db. One goroutine at a time may use it.
type user struct {
	namespace
	random random

	// These fields are fixed for the round.
	strategy, podManagement string
	annotations             string // of the pods
	hasBudgets              bool
	recreatesLostPods       bool // the user's policies set onPeerLost

	replicas, revision int
	peer               string // that the last policy or Migration preferred
	migrations         int    // how many the user has created
	migrationSpec      string // empty if the last Migration was deleted
}

func newUser(n namespace) *user {
	random := n.round.random.fork()
	u := &user{
		namespace: n, random: random,
		strategy: pick(random, "rollingUpdate: {maxUnavailable: 0, maxSurge: 1}", "rollingUpdate: {maxUnavailable: 1, maxSurge: 1}",
			"type: RollingUpdate", "type: Recreate"),
		podManagement:     pick(random, "Parallel", "Parallel", "OrderedReady"),
		annotations:       fmt.Sprintf("%s: %s", lab.StartAfterAnnotation, random.between(1500*time.Millisecond, 3*time.Second)),
		hasBudgets:        random.chance(65),
		recreatesLostPods: random.chance(20),
		peer:              n.round.peer,
	}

	if random.chance(20) {
		u.annotations += ", " + lab.IgnoreSIGTERMAnnotation + ": ignore"
	}
	if random.chance(20) {
		u.peer = otherPeer(u.peer)
	}
	return u
}

func otherPeer(peer string) string {
	if peer == cloud {
		return edge
	}
	return cloud
}

// setUp places the workloads before it scales them up, so that little time goes into moving them.
func (u *user) setUp() error {
	u.record("%s, %s, budgets: %t", u.strategy, u.podManagement, u.hasBudgets)
	if err := errors.Join(u.create(), u.apply(secrets, secretName, "stringData: {key: value}"), u.applyWorkloads()); err != nil {
		return err
	}
	if err := u.place(); err != nil {
		return err
	}

	u.replicas = 2
	return errors.Join(u.applyWorkloads(), u.applyBudget("web"), u.applyBudget("db"))
}

// place gives the namespace a policy, a completed Migration or neither.
func (u *user) place() error {
	if u == u.round.control || u.random.chance(10) {
		return nil
	}

	if u.random.chance(35) {
		return u.completeMigration()
	}

	if err := u.applyPolicy(); err != nil {
		return err
	}
	return u.awaitCondition(policies, policyName, v1alpha1.ConditionReady)
}

// completeMigration moves one pod of each workload, because a Migration without pods waits.
func (u *user) completeMigration() error {
	if err := u.scale(1); err != nil {
		return err
	}
	if !u.round.await(stallTimeout, func() bool { return u.findPod(invariants.Settled) != nil }) {
		return fmt.Errorf("no pod of %s starts", u.name)
	}

	if err := u.applyMigration("peer: " + u.peer); err != nil {
		return err
	}
	return u.awaitCondition(migrations, u.migrationName(), v1alpha1.ConditionCompleted)
}

const workloadSpec = `spec:
  %[2]s
  replicas: %[3]d
  selector: {matchLabels: {app: %[1]s}}
  template:
    metadata: {labels: {app: %[1]s}, annotations: {revision: "%[4]d", %[5]s}}
    spec:
      terminationGracePeriodSeconds: 4
      containers:
      - {name: app, image: app, resources: {requests: {cpu: 10m}}, envFrom: [{secretRef: {name: ` + secretName + `}}]}`

func (u *user) applyWorkloads() error {
	apply := func(r resource, name, field string) error {
		return u.apply(r, name, fmt.Sprintf(workloadSpec, name, field, u.replicas, u.revision, u.annotations))
	}
	return errors.Join(
		apply(deployments, "web", "strategy: {"+u.strategy+"}"),
		apply(statefulSets, "db", "podManagementPolicy: "+u.podManagement),
	)
}

func (u *user) applyBudget(app string) error {
	if !u.hasBudgets {
		return nil
	}
	return u.apply(budgets, app, "spec: {maxUnavailable: 1, selector: {matchLabels: {app: "+app+"}}}")
}

// applyPolicy writes a random policy that prefers u.peer. Each allows a place that has capacity when no fault lasts.
func (u *user) applyPolicy() error {
	peers := "{name: " + u.peer + "}"
	if u.peer == cloud && u.random.chance(40) {
		peers = fmt.Sprintf("{name: cloud, selector: {matchLabels: {%s: %s}}}", v1alpha1.LabelPool, pick(u.random, "a", "b"))
	}
	if u.random.chance(20) {
		peers += ", {name: " + otherPeer(u.peer) + "}"
	}

	burst := fmt.Sprintf("Burst, burst: {after: 1s, threshold: {pods: %d}, comeHome: {stabilization: 1s}}", pick(u.random, 0, 1, 20))
	when := pick(u.random, "Always", "Always", "Always", "Allowed", burst, burst)
	spec := fmt.Sprintf("when: %s, peers: [%s], misfits: %s", when, peers, pick(u.random, "Keep", "Evict"))
	if u.recreatesLostPods {
		spec += ", onPeerLost: {action: RecreateAfter, after: 10s}"
	}

	u.record("policy: %s", spec)
	return u.apply(policies, policyName, "spec: {"+spec+"}")
}

func (u *user) migrationName() string { return fmt.Sprint("move-", u.migrations) }

func (u *user) applyMigration(destination string) error {
	u.migrations++
	u.migrationSpec = fmt.Sprintf("to: {%s}, steps: [%s], workloads: {all: true}, gate: {soak: 0s}, maxConcurrent: %d",
		destination, pick(u.random, "100", "50, 100"), pick(u.random, 2, 4))
	u.record("Migration: %s", u.migrationSpec)
	return u.apply(migrations, u.migrationName(), "spec: {"+u.migrationSpec+"}")
}

func (u *user) deleteMigration() error {
	u.migrationSpec = ""
	return u.delete(migrations, u.migrationName())
}

// optOut deletes the policy and the Migration. Running pods stay where they are, and new ones run at home.
func (u *user) optOut() error {
	return errors.Join(u.deleteMigration(), u.delete(policies, policyName))
}
