//go:build linux

package scenario

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/podhistory"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	peeringclient "github.com/spillway-dev/spillway/peering/v1alpha1/client"
)

const (
	burstPods    = 20
	homeCapacity = 8 // how many fit at home next to the ballast: two per node
	migratedPods = 10
)

// TestKilledDuringBurstAndMigration kills the consumer's spillwayd at random moments while one Deployment bursts and
// returns, and another migrates to the peer and back. The result must be the same as without the kills, and no pod may
// move twice.
func TestKilledDuringBurstAndMigration(t *testing.T) {
	s := newScenario(t)
	random := s.newRand(2)
	history := s.trackPods()
	s.createBurstPolicy()
	s.createBallast()
	s.runAtHome("site", migratedPods, "10m")
	s.awaitPlacement(history, "site", migratedPods, 0)
	s.createStrictPolicy("site", v1alpha1.OffloadPolicySpec{When: v1alpha1.OffloadAllowed})

	s.createSizedDeployment("peak", burstPods, "1")
	s.migrate("forward", v1alpha1.MigrationSpec{To: v1alpha1.Destination{Peer: west}, Steps: []int32{10, 50, 100}})
	s.killRandomly(random, killCount()/2)
	s.awaitMigrationResult("forward", v1alpha1.MigrationCompleted)
	s.awaitPlacement(history, "site", 0, migratedPods)
	s.awaitPlacement(history, "peak", homeCapacity, burstPods-homeCapacity)
	s.expectTotalPods(history, "site", migratedPods, migratedPods)
	s.expectTotalPods(history, "peak", homeCapacity, burstPods-homeCapacity)

	s.must(s.scale("ballast", 0))
	s.migrate("back", v1alpha1.MigrationSpec{To: v1alpha1.Destination{Home: true}, Steps: []int32{10, 50, 100}})
	s.killRandomly(random, killCount()/2)
	s.awaitMigrationResult("back", v1alpha1.MigrationCompleted)
	s.awaitPlacement(history, "site", migratedPods, 0)
	s.awaitPlacement(history, "peak", burstPods, 0)
	framework.Consistently(s, 3*time.Second, "the pods stay at home", func(context.Context) error {
		return errors.Join(checkPlacement(history, "site", migratedPods, 0), checkPlacement(history, "peak", burstPods, 0))
	})
	s.expectTotalPods(history, "site", 2*migratedPods, migratedPods)
	s.expectTotalPods(history, "peak", burstPods, burstPods-homeCapacity)
	s.eventually(shortTimeout, "no twin is left", func(ctx context.Context) error {
		twins, err := s.listTwins(ctx)
		if err == nil && len(twins) > 0 {
			err = fmt.Errorf("found %d", len(twins))
		}
		return err
	})
}

// killRandomly kills and restarts the consumer's spillwayd at random moments.
func (s *scenario) killRandomly(random *rand.Rand, times int) {
	s.Helper()
	for range times {
		framework.Sleep(s, time.Duration(random.IntN(3000))*time.Millisecond)
		s.must(s.consumer.spillwayd.Restart())
	}
	s.ensureSpillwaydRunning(s.consumer)
}

// trackPods records the history of the namespace's pods, and logs it with diagnostics if the test fails.
func (s *scenario) trackPods() *podhistory.Recorder {
	s.Helper()
	s.invariants = s.checkInvariants()
	history := podhistory.New(s.consumer.Kube, s.ns)
	s.startWatch(history.Run, history.Synced())
	s.Cleanup(func() {
		if s.Failed() {
			s.Log(history.String() + podhistory.DumpNamespace(s.ctx, s.consumer.Config(), s.ns))
		}
	})
	return history
}

// createBurstPolicy lets the pods of the app "peak" burst.
func (s *scenario) createBurstPolicy() {
	s.Helper()
	s.createStrictPolicy("peak", v1alpha1.OffloadPolicySpec{When: v1alpha1.OffloadBurst, Burst: &v1alpha1.Burst{
		After:    &metav1.Duration{Duration: time.Second},
		ComeHome: v1alpha1.ComeHome{Stabilization: &metav1.Duration{Duration: time.Second}, MaxConcurrent: ptr.To[int32](3)},
	}})
}

// createStrictPolicy creates a policy for an app with failurePolicy Fail. Otherwise, a pod meant for the peer could be
// created at home while spillwayd is down, and would have to move again.
func (s *scenario) createStrictPolicy(app string, spec v1alpha1.OffloadPolicySpec) {
	s.Helper()
	spec.PodSelector = metav1.LabelSelector{MatchLabels: map[string]string{"app": app}}
	spec.FailurePolicy = v1alpha1.FailurePolicyFail
	spec.Peers = []v1alpha1.PeerChoice{{Name: west}}
	client := s.policies()
	_, err := client.Create(s.ctx,
		&v1alpha1.OffloadPolicy{ObjectMeta: metav1.ObjectMeta{Name: app, Namespace: s.ns}, Spec: spec}, metav1.CreateOptions{})
	s.must(err)

	s.eventually(shortTimeout, "the policy is observed", func(ctx context.Context) error {
		p, err := client.Get(ctx, app, getOptions())
		if err == nil && p.Status.ObservedGeneration != p.Generation {
			err = fmt.Errorf("observedGeneration is %d, want %d", p.Status.ObservedGeneration, p.Generation)
		}
		return err
	})
}

// createBallast fills home until 2 of the 32 cores of each node remain.
func (s *scenario) createBallast() {
	s.Helper()
	s.createSizedDeployment("ballast", len(s.realNodes()), "29900m") // no two fit on one node
	s.eventually(shortTimeout, "the ballast runs",
		func(ctx context.Context) error { return s.checkReplicas(ctx, "ballast", int32(len(s.realNodes()))) })
}

// realNodes returns the names of home's nodes, without virtual nodes.
func (s *scenario) realNodes() []string {
	s.Helper()
	list, err := s.consumer.Kube.CoreV1().Nodes().List(s.ctx, metav1.ListOptions{LabelSelector: "!" + v1alpha1.LabelPeer})
	s.must(err)
	var names []string
	for _, n := range list.Items {
		names = append(names, n.Name)
	}
	return names
}

// createSizedDeployment creates a Deployment whose pods request cpu and do not mention virtual nodes.
func (s *scenario) createSizedDeployment(name string, replicas int, cpu string) {
	s.Helper()
	s.createSizedDeploymentWith(name, replicas, cpu, func(*corev1.PodSpec) {})
}

func (s *scenario) createSizedDeploymentWith(name string, replicas int, cpu string, mutate func(*corev1.PodSpec)) {
	s.Helper()
	labels := map[string]string{"app": name}
	spec := remoteSpec()
	spec.NodeSelector = nil
	spec.Tolerations = nil
	spec.Containers[0].Resources.Requests[corev1.ResourceCPU] = resource.MustParse(cpu)
	mutate(&spec)

	_, err := s.consumer.Kube.AppsV1().Deployments(s.ns).Create(s.ctx, &appsv1.Deployment{
		ObjectMeta: metav1.ObjectMeta{Name: name, Namespace: s.ns, Labels: labels},
		Spec: appsv1.DeploymentSpec{
			Replicas: ptr.To(int32(replicas)), Selector: &metav1.LabelSelector{MatchLabels: labels},
			Template: corev1.PodTemplateSpec{ObjectMeta: metav1.ObjectMeta{Labels: labels}, Spec: spec},
		},
	}, metav1.CreateOptions{})
	s.must(err)
}

// runAtHome calls createSizedDeployment and waits until the pods are Ready.
func (s *scenario) runAtHome(name string, replicas int, cpu string) {
	s.Helper()
	s.createSizedDeployment(name, replicas, cpu)
	s.eventually(shortTimeout, name+" runs", func(ctx context.Context) error { return s.checkReplicas(ctx, name, int32(replicas)) })
}

// migrations returns a client for the scenario's namespace.
func (s *scenario) migrations() peeringclient.Migrations {
	s.Helper()
	client, err := peeringclient.NewMigrations(s.consumer.Config())
	s.must(err)
	return client(s.ns)
}

// migrate creates a Migration with a soak time of one second. The workload defaults to the Deployment "site".
func (s *scenario) migrate(name string, spec v1alpha1.MigrationSpec) {
	s.Helper()
	if spec.Workloads.Names == nil {
		spec.Workloads.Names = []v1alpha1.WorkloadName{{Kind: v1alpha1.WorkloadDeployment, Name: "site"}}
	}
	spec.Gate.Soak = &metav1.Duration{Duration: time.Second}
	_, err := s.migrations().Create(s.ctx,
		&v1alpha1.Migration{ObjectMeta: metav1.ObjectMeta{Name: name, Namespace: s.ns}, Spec: spec}, metav1.CreateOptions{})
	s.must(err)
}

// awaitMigrationResult waits until a Migration finishes or pauses, and fails the test unless it is in the given phase.
func (s *scenario) awaitMigrationResult(name string, want v1alpha1.MigrationPhase) *v1alpha1.Migration {
	s.Helper()
	var m *v1alpha1.Migration
	final := []v1alpha1.MigrationPhase{v1alpha1.MigrationRefused, v1alpha1.MigrationRolledBack,
		v1alpha1.MigrationCompleted, v1alpha1.MigrationPaused}
	s.eventually(longTimeout, "Migration "+name+" finishes", func(ctx context.Context) (err error) {
		if m, err = s.migrations().Get(ctx, name, getOptions()); err != nil || slices.Contains(final, m.Status.Phase) {
			return err
		}
		return fmt.Errorf("it is %q, share %d, moved %s: %s", m.Status.Phase, m.Status.Share, m.Status.Moved, m.Status.Message)
	})

	if m.Status.Phase != want {
		s.Fatalf("Migration %s is %s, want %s: %s", name, m.Status.Phase, want, m.Status.Message)
	}
	return m
}

func checkPlacement(history *podhistory.Recorder, app string, home, remote int) error {
	if h, a, others := history.CurrentCounts(app); h != home || a != remote || others > 0 {
		return fmt.Errorf("%s has %d Ready pods at home and %d in the peer, want %d and %d; %d others are pending, starting or terminating",
			app, h, a, home, remote, others)
	}
	return nil
}

// awaitPlacement waits until an app has the given numbers of Ready pods at home and in the peer, and no other pods.
func (s *scenario) awaitPlacement(history *podhistory.Recorder, app string, home, remote int) {
	s.Helper()
	s.eventually(longTimeout, fmt.Sprintf("%d pods of %s at home, %d in the peer", home, app, remote), func(context.Context) error {
		return checkPlacement(history, app, home, remote)
	})
}

// expectTotalPods fails the test unless the given numbers of pods were ever created at home and in the peer. Each move
// creates one pod.
func (s *scenario) expectTotalPods(history *podhistory.Recorder, app string, home, remote int) {
	s.Helper()
	if created, h, a := history.Count(app); created != home+remote || h != home || a != remote {
		s.Errorf("%s had %d pods in total, %d at home and %d in the peer; want %d: %d and %d", app, created, h, a,
			home+remote, home, remote)
	}
}
