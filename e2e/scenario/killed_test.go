//go:build linux

package scenario

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/internal/runtime/informer"
)

const (
	seedEnv        = "SPILLWAY_SEED" // set to reproduce a run
	steadyPods     = 60
	wavePods       = 60
	jobCount       = 4
	jobCompletions = 10
	barePods       = 40
)

// killCount is how often a test kills spillwayd.
func killCount() int { return framework.ShortOrLong(6, 20) }

// newRand returns a generator with a new seed, which it logs so that the run can be reproduced. Each test uses its own
// stream.
func (s *scenario) newRand(stream uint64) *rand.Rand {
	seed := uint64(time.Now().UnixNano())
	if text := os.Getenv(seedEnv); text != "" {
		var err error
		seed, err = strconv.ParseUint(text, 10, 64)
		s.must(err)
	}
	s.Logf("repeat with %s=%d", seedEnv, seed)
	return rand.New(rand.NewPCG(seed, stream))
}

// TestKilledController kills the consumer's spillwayd at random moments while 200 pods start, run and stop. No pod may
// be lost, duplicated, replaced or failed as a result.
func TestKilledController(t *testing.T) {
	s := newScenario(t)
	random := s.newRand(1)
	local := s.recordPods(s.consumer, s.ns, func(pod *corev1.Pod) types.UID { return pod.UID })
	remote := s.recordPods(s.provider, s.awaitTenantNamespace(s.ns), originUID)

	s.createRemoteDeployment("steady", steadyPods)
	s.createRemoteDeployment("wave", 0)
	for i := range jobCount {
		s.createRemoteJob(fmt.Sprintf("job-%d", i), jobCompletions, 4, time.Duration(500+random.IntN(2500))*time.Millisecond)
	}
	for i := range barePods {
		s.createPod(s.remotePod(fmt.Sprintf("bare-%d", i), barePodVariant(i)))
	}
	deletedByTest := map[string]bool{}
	start := time.Now()
	for i := range killCount() {
		framework.Sleep(s, time.Duration(random.IntN(4000))*time.Millisecond)
		s.must(s.consumer.spillwayd.Restart()) // sends SIGKILL and starts a new process
		switch i % 4 {
		case 0:
			s.must(s.scale("wave", random.Int32N(wavePods+1)))
		case 2:
			name := fmt.Sprintf("bare-%d", random.IntN(barePods))
			if !deletedByTest[name] {
				s.deletePod(name, metav1.DeleteOptions{})
				deletedByTest[name] = true
			}
		}
	}
	t.Logf("%d kills within %s", killCount(), time.Since(start).Round(time.Second))
	s.must(s.scale("wave", wavePods/2))
	s.eventually(longTimeout, "all workloads settle", func(ctx context.Context) error { return s.checkSettled(ctx, deletedByTest) })
	s.expectValidHistory(local, remote, deletedByTest)
}

// barePodVariant cycles through the restart policies for pods without a controller. Every fourth pod exits on its own.
func barePodVariant(i int) func(*corev1.Pod) {
	return func(pod *corev1.Pod) {
		switch i % 4 {
		case 0:
			pod.Spec.RestartPolicy = corev1.RestartPolicyNever
		case 1:
			pod.Spec.RestartPolicy = corev1.RestartPolicyOnFailure
		case 2:
			pod.Spec.RestartPolicy = corev1.RestartPolicyNever
			pod.Annotations = runFor(2 * time.Second)
		}
	}
}

// checkSettled returns an error until all workloads have reached their final state.
func (s *scenario) checkSettled(ctx context.Context, deletedByTest map[string]bool) error {
	if err := errors.Join(s.checkReplicas(ctx, "steady", steadyPods), s.checkReplicas(ctx, "wave", wavePods/2)); err != nil {
		return err
	}

	for i := range jobCount {
		job, err := s.consumer.Kube.BatchV1().Jobs(s.ns).Get(ctx, fmt.Sprintf("job-%d", i), getOptions())
		if err != nil {
			return err
		}
		if job.Status.Succeeded != jobCompletions || job.Status.CompletionTime == nil {
			return fmt.Errorf("job %s: %d of %d pods have succeeded, %d failed", job.Name, job.Status.Succeeded,
				jobCompletions, job.Status.Failed)
		}
	}

	pods, err := s.listPods(ctx)
	if err != nil {
		return err
	}
	if want := steadyPods + wavePods/2 + jobCount*jobCompletions + barePods - len(deletedByTest); len(pods) != want {
		return fmt.Errorf("%d pods, want %d%s", len(pods), want, s.describeTerminating(ctx, pods))
	}

	for i := range pods {
		if err := checkReady(&pods[i]); err != nil && pods[i].Status.Phase != corev1.PodSucceeded {
			return err
		}
	}
	return s.checkOneTwinEach(ctx, pods)
}

// describeTerminating lists the terminating pods and their twins.
func (s *scenario) describeTerminating(ctx context.Context, pods []corev1.Pod) string {
	text := ""
	for _, pod := range pods {
		if pod.DeletionTimestamp == nil {
			continue
		}

		text += fmt.Sprintf("\npod %s (%s, %s) has deletionTimestamp %s, now %s", pod.Name, pod.UID, pod.Status.Phase,
			pod.DeletionTimestamp.Format(time.TimeOnly), time.Now().Format(time.TimeOnly))
		if twin, err := s.getTwin(ctx, pod.UID); err != nil {
			text += "; " + err.Error()
		} else {
			text += fmt.Sprintf("; its twin is %s, deletionTimestamp %v", twin.Status.Phase, twin.DeletionTimestamp)
		}
	}

	return text
}

// checkOneTwinEach returns an error unless each pod has exactly one twin and each twin has a pod.
func (s *scenario) checkOneTwinEach(ctx context.Context, pods []corev1.Pod) error {
	all, err := s.listTwins(ctx)
	if err != nil {
		return err
	}

	count := map[types.UID]int{}
	for i := range all {
		count[originUID(&all[i])]++
	}

	var problems []string
	for i := range pods {
		if n := count[pods[i].UID]; n != 1 {
			problems = append(problems, fmt.Sprintf("pod %s (%s) has %d twins", pods[i].Name, pods[i].Status.Phase, n))
		}
		delete(count, pods[i].UID)
	}

	for i := range all {
		if twin := &all[i]; count[originUID(twin)] > 0 {
			problems = append(problems, fmt.Sprintf("twin %s has no pod: %s on node %q, deletionTimestamp %v, grace period %d",
				twin.Name, twin.Status.Phase, twin.Spec.NodeName, twin.DeletionTimestamp, ptr.Deref(twin.DeletionGracePeriodSeconds, -1)))
		}
	}

	if len(problems) > 0 {
		return errors.New(strings.Join(problems, "\n"))
	}
	return nil
}

// podRecord is the observed history of one pod.
type podRecord struct {
	name              string
	app               string
	origin            types.UID // UID of the local pod
	ran               bool
	failed            bool
	deletionRequested bool
	gone              bool
	phases            []corev1.PodPhase
	deletedPhase      corev1.PodPhase
}

// podRecorder records the history of all pods in a namespace. It is safe for concurrent use.
type podRecorder struct {
	mu      sync.Mutex
	records map[types.UID]*podRecord // guarded by mu
}

// recordPods records the pods of a namespace until the test ends.
func (s *scenario) recordPods(cluster *testCluster, namespace string, origin func(*corev1.Pod) types.UID) *podRecorder {
	s.Helper()
	recorder := &podRecorder{records: map[types.UID]*podRecord{}}
	pods := informer.New(informer.Options[*corev1.Pod]{
		Name: "pods of " + namespace, ListWatch: informer.ListWatch(cluster.Kube, cluster.Kube.CoreV1().Pods(namespace), nil),
		Changed: func(before, current *corev1.Pod) { recorder.observe(before, current, origin) },
	})
	s.startWatch(pods.Run, pods.Synced())
	return recorder
}

func (recorder *podRecorder) observe(before, current *corev1.Pod, origin func(*corev1.Pod) types.UID) {
	recorder.mu.Lock()
	defer recorder.mu.Unlock()

	if before != nil && (current == nil || current.UID != before.UID) {
		recorder.records[before.UID].gone = true
	}
	if current == nil {
		return
	}

	record := recorder.records[current.UID]
	if record == nil {
		record = &podRecord{name: current.Name, app: current.Labels["app"], origin: origin(current)}
		recorder.records[current.UID] = record
	}

	phase := current.Status.Phase
	if len(record.phases) == 0 || record.phases[len(record.phases)-1] != phase {
		record.phases = append(record.phases, phase)
	}

	record.ran = record.ran || phase == corev1.PodRunning
	record.failed = record.failed || phase == corev1.PodFailed
	if current.DeletionTimestamp != nil && !record.deletionRequested {
		record.deletionRequested = true
		record.deletedPhase = phase
	}
}

// snapshot returns all records, sorted by name.
func (recorder *podRecorder) snapshot() []podRecord {
	recorder.mu.Lock()
	defer recorder.mu.Unlock()
	var out []podRecord
	for _, uid := range slices.Sorted(maps.Keys(recorder.records)) {
		out = append(out, *recorder.records[uid])
	}
	slices.SortStableFunc(out, func(a, b podRecord) int { return strings.Compare(a.name, b.name) })
	return out
}

// expectValidHistory fails the test if an invariant was violated at any time.
func (s *scenario) expectValidHistory(local, remote *podRecorder, deletedByTest map[string]bool) {
	s.Helper()
	byName := map[string]podRecord{}
	steady := 0
	workers := 0
	deleted := map[types.UID]bool{} // local pods that were deleted
	for _, record := range local.snapshot() {
		if record.failed {
			s.Errorf("pod %s was Failed: %v", record.name, record.phases)
		}
		if other, twice := byName[record.name]; twice {
			s.Errorf("pod %s existed twice: %+v and %+v", record.name, other, record)
		}

		byName[record.name] = record
		deleted[record.origin] = record.deletionRequested || record.gone
		switch {
		case record.app == "steady":
			steady++
		case strings.HasPrefix(record.name, "job-"):
			workers++
		}

		if mayBeDeleted := record.app == "wave" || deletedByTest[record.name]; (record.deletionRequested || record.gone) && !mayBeDeleted {
			s.Errorf("pod %s was deleted unexpectedly: %+v", record.name, record)
		}
	}

	if steady != steadyPods || workers != jobCount*jobCompletions {
		s.Errorf("there were %d pods of Deployment steady and %d of Jobs, want %d and %d", steady, workers, steadyPods,
			jobCount*jobCompletions)
	}

	ran := map[types.UID]podRecord{}
	for _, record := range remote.snapshot() {
		if record.failed {
			s.Errorf("the twin of %s was Failed: %v", record.name, record.phases)
		}
		if !record.ran {
			continue
		}
		if other, twice := ran[record.origin]; twice {
			s.Errorf("pod %s ran as two twins: %+v and %+v", record.name, other, record)
		}

		ran[record.origin] = record
		if (record.deletionRequested || record.gone) && !deleted[record.origin] {
			s.Errorf("the twin of pod %s was deleted although the pod was not: %+v", record.name, record)
		}
	}
	s.Logf("%d pods existed, %d twins ran", len(byName), len(ran))
}
