//go:build linux

package transfers

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/e2e/lab/realnode"
	"github.com/spillway-dev/spillway/e2e/transfers/testbed"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// seedEnv is the environment variable that repeats the directions, victims and moments of an earlier test.
const seedEnv = "SPILLWAY_SEED"

// TestFaults kills spillwayd once during a transfer.
func TestFaults(t *testing.T) { t.Run("after-eviction", killControllerAfterEviction) }

func TestFaults_Mover(t *testing.T)     { killInEveryPhase(t, killMover, false) }
func TestFaults_Spillwayd(t *testing.T) { killInEveryPhase(t, killSpillwayd, true) }
func TestFaults_Node(t *testing.T)      { killInEveryPhase(t, killNode, true) }
func TestFaults_Tunnel(t *testing.T)    { killInEveryPhase(t, killTunnel, true) }

func TestFaults_SilentSource(t *testing.T) {
	framework.SkipUnlessLong(t)
	t.Run("peer-cut-off", cutOffSourcePeer)
	t.Run("node-silent", silenceSourceNode)
}

// killControllerAfterEviction keeps spillwayd and its webhook down until the evicted pod has a successor, which no gate
// holds back. For that it removes the pod's finalizer, as an impatient administrator would.
func killControllerAfterEviction(t *testing.T) {
	f := newFixture(t, nil)
	spec := f.writerSpec(testbed.PodName)

	// The successor can run only beside the sender, which keeps the disk attached.
	spec.Affinity = &corev1.Affinity{NodeAffinity: &corev1.NodeAffinity{
		PreferredDuringSchedulingIgnoredDuringExecution: []corev1.PreferredSchedulingTerm{{
			Weight: 100, Preference: corev1.NodeSelectorTerm{MatchExpressions: []corev1.NodeSelectorRequirement{{
				Key: corev1.LabelHostname, Operator: corev1.NodeSelectorOpIn, Values: []string{home + "-real-1"},
			}}},
		}},
	}}

	f.create(testbed.StatefulSet("db", spec, lab.ClassDisk, "64Mi"))
	w := f.newWriter("db-0")
	evicted := f.expectServing(home, w)
	awaitPod := func(description string, matches func(*corev1.Pod) bool) {
		t.Helper()
		watch, err := f.Home.CoreV1().Pods(f.namespace).Watch(t.Context(),
			metav1.ListOptions{FieldSelector: "metadata.name=" + w.name, TimeoutSeconds: new(int64(timeout.Seconds()))})
		f.check(err)
		defer watch.Stop()

		for event := range watch.ResultChan() {
			if pod, ok := event.Object.(*corev1.Pod); ok && matches(pod) {
				return
			}
		}
		t.Fatalf("%s: not within %s", description, timeout)
	}

	f.migrate(statefulSet, peer, "--no-wait")
	awaitPod("the pod is evicted", func(p *corev1.Pod) bool { return p.DeletionTimestamp != nil })
	restore := f.stopController(home)
	awaitPod("the pod has stopped", func(p *corev1.Pod) bool {
		return p.UID != evicted.UID || p.Status.Phase == corev1.PodSucceeded || p.Status.Phase == corev1.PodFailed
	})

	_, err := f.Home.CoreV1().Pods(f.namespace).Patch(t.Context(), w.name, types.MergePatchType,
		[]byte(`{"metadata":{"finalizers":null}}`), metav1.PatchOptions{})
	f.check(err)
	awaitPod("the pod has a successor", func(p *corev1.Pod) bool { return p.UID != evicted.UID })
	if f.pvc(statefulPVC).Status.Phase == corev1.ClaimBound && f.transfers()[0].Status.Phase == v1alpha1.TransferStopping {
		f.expectServing(home, w) // these records must arrive too
	}

	restore()
	f.awaitEnd(v1alpha1.MigrationCompleted)
	f.expectServing(peer, w)
	f.release()
	f.expectOnlyVolumes(0, 1)
}

// A killFunc kills a part that random chooses, and returns when it is starting again.
type killFunc func(f *fixture, random *rand.Rand)

// killInEveryPhase moves a writer back and forth, with one kill for each phase.
func killInEveryPhase(t *testing.T, kill killFunc, inRelease bool) {
	framework.SkipUnlessLong(t)
	seed, err := strconv.ParseUint(os.Getenv(seedEnv), 10, 64)
	if err != nil {
		seed = rand.Uint64()
	}

	t.Logf("%s=%d", seedEnv, seed)
	parent := newFixture(t, nil)
	w, pod := parent.startDefaultWriter()
	parent.addFile(w, pod, "ballast", 16*mebibyte)

	other := map[string]string{home: peer, peer: home}
	at := home
	for i, moment := range []struct {
		phase  v1alpha1.TransferPhase
		within time.Duration // a little less than the phase takes
	}{
		{v1alpha1.TransferPreparing, 2 * time.Second}, {v1alpha1.TransferCopying, 3 * time.Second},
		{v1alpha1.TransferStopping, linger}, {v1alpha1.TransferFencing, 20 * time.Millisecond},
		{v1alpha1.TransferFinalizing, 50 * time.Millisecond}, {v1alpha1.TransferSwitching, 300 * time.Millisecond},
		{v1alpha1.TransferReleasing, 20 * time.Millisecond},
	} {
		if moment.phase == v1alpha1.TransferReleasing && !inRelease {
			continue
		}

		passed := t.Run(string(moment.phase), func(t *testing.T) {
			f := &fixture{T: t, Testbed: parent.Testbed, namespace: parent.namespace}
			name := fnv.New64()
			name.Write([]byte(t.Name()))
			random := rand.New(rand.NewPCG(seed, name.Sum64()))

			from := []string{home, peer}[(seed+uint64(i))%2]
			if at != from { // the previous run was rolled back, or filtered out
				f.migrate(statefulSet, from)
				f.finishRun(w, from)
			}

			t.Logf("from %s to %s", from, other[from])
			awaitPhase := f.watchPhases()
			f.migrate(statefulSet, other[from], "--bandwidth-limit", "4Mi", "--no-wait")
			if moment.phase == v1alpha1.TransferReleasing {
				f.awaitEnd(v1alpha1.MigrationCompleted)
				f.control("release", "--no-wait")
			}

			awaitPhase(moment.phase)
			<-time.After(time.Duration(random.Int64N(int64(moment.within))))
			t.Logf("killing in the phase %s", f.transfers()[0].Status.Phase)
			kill(f, random)
			f.awaitHealthy()

			at = from
			if f.awaitEnd(v1alpha1.MigrationCompleted, v1alpha1.MigrationRolledBack).Phase == v1alpha1.MigrationCompleted {
				at = other[from]
			}
			f.finishRun(w, at)
		})
		if !passed {
			return // keep the state for the diagnostics
		}
	}
}

// finishRun checks the data of a writer whose Migration has ended, releases the retained disk, and deletes the
// Migration.
func (f *fixture) finishRun(w *writer, cluster string) {
	f.Helper()
	f.expectServing(cluster, w)
	if slices.ContainsFunc(f.transfers(), func(t v1alpha1.VolumeTransfer) bool { return t.Status.Phase == v1alpha1.TransferCompleted }) {
		f.release()
	}
	if cluster == home {
		f.expectOnlyVolumes(1, 0)
	} else {
		f.expectOnlyVolumes(0, 1)
	}

	f.deleteMigration()
	f.expectNoTransfers()
	f.expectServing(cluster, w)
}

// watchPhases returns a function that waits until a transfer enters a phase. Polling would miss short phases.
func (f *fixture) watchPhases() func(v1alpha1.TransferPhase) {
	f.Helper()
	watch, err := f.Transfers.Watch(f.Context(), metav1.ListOptions{TimeoutSeconds: new(int64(migrationTimeout.Seconds()))})
	f.check(err)
	f.Cleanup(watch.Stop)

	return func(phase v1alpha1.TransferPhase) {
		f.Helper()
		for event := range watch.ResultChan() {
			t, ok := event.Object.(*v1alpha1.VolumeTransfer)
			switch {
			case !ok || t.Spec.Namespace != f.namespace:
			case t.Status.Phase == phase:
				return
			case isAborted(*t):
				f.Fatalf("the transfer was aborted before the phase %s: %s", phase, t.Status.Message)
			}
		}
		f.Fatalf("no transfer has entered the phase %s", phase)
	}
}

func either(random *rand.Rand) string { return []string{home, peer}[random.IntN(2)] }

// outage waits for a time between least and twice that.
func (f *fixture) outage(random *rand.Rand, least time.Duration) {
	f.Helper()
	framework.Sleep(f, least+time.Duration(random.Int64N(int64(least))))
}

func killMover(f *fixture, random *rand.Rand) {
	cluster := either(random)
	f.eventually("a mover is killed in "+cluster, func(ctx context.Context) error {
		err := errors.New("none runs")
		for _, mover := range f.Movers(f.namespace) {
			if mover.Cluster == cluster {
				err = f.Lab.RealNodes().KillContainer(ctx, mover.Pod)
			}
		}
		if err != nil && f.transfers()[0].Status.Phase.IsCommitted() {
			f.Log("the mover had already ended")
			return nil
		}

		return err
	})
}

func killSpillwayd(f *fixture, random *rand.Rand) {
	restore := f.stopController(home)
	if random.IntN(2) == 0 {
		defer f.stopController(peer)()
	}
	f.outage(random, 5*time.Second)
	restore()
}

// stopController kills all replicas of a cluster's controller, and keeps them down until restore or the test's end.
func (f *fixture) stopController(cluster string) (restore func()) {
	f.Helper()
	ctx := context.Background()
	kube := f.Kube(cluster)
	selector := metav1.ListOptions{LabelSelector: "app.kubernetes.io/component=controller"}
	pods, err := kube.CoreV1().Pods(lab.SpillwayNamespace).List(ctx, selector)
	f.check(err)

	for _, pod := range pods.Items {
		f.check(f.Lab.RealNodes().KillContainer(ctx, &pod))
	}

	scale := func(replicas int) {
		_, err := kube.AppsV1().Deployments(lab.SpillwayNamespace).Patch(ctx, controllerDeployment, types.MergePatchType,
			fmt.Appendf(nil, `{"spec":{"replicas":%d}}`, replicas), metav1.PatchOptions{})
		f.check(err)
	}

	restore = sync.OnceFunc(func() { scale(len(pods.Items)) })
	f.Cleanup(func() {
		restore()
		f.awaitHealthy()
	})
	scale(0) // or the kubelet would restart them at once
	return restore
}

const controllerDeployment = "spillway-controller"

// killNode powers off the node of the workload's pod or of a mover.
func killNode(f *fixture, random *rand.Rand) {
	cluster := either(random)
	node := cluster + "-real-1"
	for _, pod := range f.RunningPods(f.namespace) {
		if pod.Cluster == cluster {
			node = pod.Spec.NodeName
		}
	}

	f.Log("killing node", node)
	restart := sync.OnceFunc(func() { f.check(f.Lab.RealNodes().Restart(context.Background(), node)) })
	f.Cleanup(restart)
	f.check(f.Lab.RealNodes().Kill(f.Context(), node))
	f.outage(random, 3*time.Second)

	restarted := time.Now()
	restart()
	f.eventually("the kubelet of "+node+" runs again", func(ctx context.Context) error {
		lease, err := f.Kube(cluster).CoordinationV1().Leases(corev1.NamespaceNodeLease).Get(ctx, node, metav1.GetOptions{})
		if err == nil && lease.Spec.RenewTime.Time.Before(restarted) {
			err = errors.New("it has not renewed its Lease")
		}
		return err
	})
}

func killTunnel(f *fixture, random *rand.Rand) {
	const least = 15 * time.Second
	f.check(f.CutTunnel(f.Context(), least+time.Duration(random.Int64N(int64(least)))))
}

// awaitHealthy waits until the nodes and controllers of both clusters are Ready.
func (f *fixture) awaitHealthy() {
	f.Helper()
	f.eventually("both clusters are healthy", func(ctx context.Context) error {
		for _, cluster := range []string{home, peer} {
			d, err := f.Kube(cluster).AppsV1().Deployments(lab.SpillwayNamespace).Get(ctx, controllerDeployment, metav1.GetOptions{})
			if err != nil {
				return err
			}
			if d.Status.ObservedGeneration < d.Generation || d.Status.ReadyReplicas != *d.Spec.Replicas {
				return fmt.Errorf("%d controllers are Ready in %s", d.Status.ReadyReplicas, cluster)
			}

			nodes, err := f.Kube(cluster).CoreV1().Nodes().List(ctx, metav1.ListOptions{})
			if err != nil {
				return err
			}
			if i := slices.IndexFunc(nodes.Items, func(n corev1.Node) bool { return !isReady(&n) }); i >= 0 {
				return fmt.Errorf("node %s is not Ready", nodes.Items[i].Name)
			}
		}

		return nil
	})
}

func isReady(node *corev1.Node) bool {
	return slices.ContainsFunc(node.Status.Conditions, func(c corev1.NodeCondition) bool {
		return c.Type == corev1.NodeReady && c.Status == corev1.ConditionTrue
	})
}

// cutOffSourcePeer cuts home off from the API server of the peer that has the volume. The twin goes on writing, and the
// movers still reach each other.
func cutOffSourcePeer(t *testing.T) {
	f := newFixture(t, nil)
	w, _ := f.startDefaultWriter()
	f.migrate(statefulSet, peer)
	f.finishRun(w, peer)
	f.migrateUntilStop(statefulSet, home)

	link := f.Lab.Cluster(peer).Link()
	restore := func() { f.check(link.Restore()) }
	t.Cleanup(restore)
	f.check(link.Cut(lab.Blackhole))
	f.expectNoCommitWithoutProof(w, peer, home, restore)
}

// silenceSourceNode kills the kubelet of the pod's node. The pod goes on writing, and the sender reading.
func silenceSourceNode(t *testing.T) {
	f := newFixture(t, nil)
	w, pod := f.startDefaultWriter()
	f.migrateUntilStop(statefulSet, peer)

	nodes := f.Lab.RealNodes()
	node := pod.Spec.NodeName
	restore := sync.OnceFunc(func() { f.check(nodes.RestartComponent(context.Background(), node, realnode.Kubelet)) })
	t.Cleanup(restore)
	f.check(nodes.KillComponent(t.Context(), node, realnode.Kubelet))
	f.expectNoCommitWithoutProof(w, home, peer, restore)
}

// expectNoCommitWithoutProof lets a transfer stop a pod that cannot be reached, and then deletes that pod by force. The
// transfer must not commit before restore, and must end with all data afterwards.
func (f *fixture) expectNoCommitWithoutProof(w *writer, from, to string, restore func()) {
	f.Helper()
	notCommitted := func(ctx context.Context) error {
		transfers, err := f.TransfersOf(ctx, f.namespace)
		for _, t := range transfers {
			if t.Status.Phase.IsCommitted() {
				return fmt.Errorf("%s is %s", t.Name, t.Status.Phase)
			}
		}
		return err
	}
	f.allowStop()
	framework.Consistently(f, 20*time.Second, "no commit while the pod cannot be stopped", notCommitted)
	f.check(f.Home.CoreV1().Pods(f.namespace).Delete(f.Context(), w.name, *metav1.NewDeleteOptions(0)))
	since := time.Now()
	// longer than the pod's grace period and the time after which its node counts as unreachable
	framework.Consistently(f, 2*time.Minute, "no commit after the pod was deleted by force", notCommitted)
	f.check(testbed.CheckAcknowledged(&w.ledger, from, since))

	restore()
	f.awaitHealthy()
	if f.awaitEnd(v1alpha1.MigrationCompleted, v1alpha1.MigrationRolledBack).Phase == v1alpha1.MigrationRolledBack {
		to = from
	}
	f.finishRun(w, to)
}
