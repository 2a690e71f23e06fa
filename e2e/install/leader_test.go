//go:build linux

package install

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/rand"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	peeringclient "github.com/spillway-dev/spillway/peering/v1alpha1/client"
)

const (
	// Dry-run pods only exercise the webhook. Real pods are rarer, because each starts a container on this host.
	dryRunInterval  = 100 * time.Millisecond
	realPodInterval = 2 * time.Second
)

// TestLeader_Killed kills the leader's process and force-deletes its pod. Another replica must take over without
// waiting for the Lease to expire, the virtual node must stay Ready, and new pods must start.
func TestLeader_Killed(t *testing.T) {
	env := sharedEnv(t)
	env.ensurePeered(t)
	ns := env.strictNamespace(t)
	node := env.watchNode(t)
	if _, released := env.killLeader(t); !released {
		t.Error("the Lease went to the next leader without being released: the standby waited for it to expire")
	}

	after := offloadedPod("after")
	// the webhook Service briefly still lists the dead replica
	framework.Eventually(t, waitTimeout, "a new pod is admitted", func(ctx context.Context) error {
		_, err := env.home.Kube.CoreV1().Pods(ns).Create(ctx, after, metav1.CreateOptions{})
		return err
	})
	env.awaitReady(t, ns, after.Name)
	node.expectAlwaysReady(t)
	env.awaitTwoReplicas(t)
}

// killLeader kills the leader's process, deletes its pod by force, and returns the time until another replica holds the
// Lease. released reports whether the Lease had no holder in between. An expired Lease goes directly from one holder to
// the next.
func (env *testEnv) killLeader(t testing.TB) (takeover time.Duration, released bool) {
	t.Helper()
	env.awaitTwoReplicas(t)
	leader := env.leader(t)
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()

	leases, err := env.home.Kube.CoordinationV1().Leases(lab.SpillwayNamespace).Watch(ctx,
		metav1.ListOptions{FieldSelector: "metadata.name=" + v1alpha1.ControllerLease})
	if err != nil {
		t.Fatal(err)
	}
	defer leases.Stop()

	<-leases.ResultChan() // the current state: the watch is established
	began := time.Now()
	env.killController(t, leader)
	if err := env.home.Kube.CoreV1().Pods(lab.SpillwayNamespace).Delete(ctx, leader.Name, *metav1.NewDeleteOptions(0)); err != nil {
		t.Fatal(err)
	}

	for event := range leases.ResultChan() {
		lease, ok := event.Object.(*coordinationv1.Lease)
		if !ok {
			t.Fatalf("watch the Lease: %v", event.Object)
		}

		switch holder := ptr.Deref(lease.Spec.HolderIdentity, ""); holder {
		case leader.Name:
		case "":
			released = true
		default:
			return time.Since(began), released
		}
	}

	t.Fatalf("no other replica took the Lease from %s: %v", leader.Name, ctx.Err())
	return 0, false
}

// TestLeader_Stopped deletes the leader's pod and then restarts all replicas, while the webhook is called up to ten
// times a second. Every call must succeed, offloaded pods must start, and the virtual node must stay Ready.
func TestLeader_Stopped(t *testing.T) {
	env := sharedEnv(t)
	env.ensurePeered(t)
	ns := env.strictNamespace(t)
	env.awaitTwoReplicas(t)
	node := env.watchNode(t)
	creator := env.startPodCreator(t, ns)

	leader := env.leader(t)
	env.mustKubectl(t, "--context", homeName, "-n", lab.SpillwayNamespace, "delete", "pod", leader.Name, "--wait=false")
	framework.Eventually(t, waitTimeout, "another replica leads",
		func(ctx context.Context) error { return env.checkLeaderChanged(ctx, leader.Name) })
	env.awaitTwoReplicas(t)

	env.mustKubectl(t, "--context", homeName, "-n", lab.SpillwayNamespace, "rollout", "restart", "deployment/spillway-controller")
	env.mustKubectl(t, "--context", homeName, "-n", lab.SpillwayNamespace, "rollout", "status",
		"deployment/spillway-controller", "--timeout", "5m")
	env.awaitTwoReplicas(t)
	creator.stopAndVerify(t)
	node.expectAlwaysReady(t)
}

// strictNamespace creates a namespace whose OffloadPolicy rejects pods while the webhook is unavailable.
func (env *testEnv) strictNamespace(t *testing.T) string {
	t.Helper()
	ns := env.testNamespace(t, offloadLabels())
	policies, err := peeringclient.NewPolicies(env.home.Config())
	if err != nil {
		t.Fatal(err)
	}

	_, err = policies(ns).Create(t.Context(), &v1alpha1.OffloadPolicy{
		ObjectMeta: metav1.ObjectMeta{Name: "away", Namespace: ns},
		Spec:       v1alpha1.OffloadPolicySpec{Peers: []v1alpha1.PeerChoice{{Name: awayName}}, FailurePolicy: v1alpha1.FailurePolicyFail},
	}, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}

	env.startPod(t, ns, offloadedPod("before"))
	return ns
}

// awaitTwoReplicas waits until there are exactly two controller replicas, both are Ready, and one leads.
func (env *testEnv) awaitTwoReplicas(t testing.TB) {
	t.Helper()
	framework.Eventually(t, waitTimeout, "two replicas are ready", func(ctx context.Context) error {
		list, err := env.home.Kube.CoreV1().Pods(lab.SpillwayNamespace).List(ctx,
			metav1.ListOptions{LabelSelector: "app.kubernetes.io/component=controller"})
		if err != nil {
			return err
		}

		for _, pod := range list.Items {
			if _, err := readyPod(ctx, env.home.Kube, pod.Namespace, pod.Name); err != nil {
				return err
			}
		}

		if len(list.Items) != 2 {
			return fmt.Errorf("%d replicas", len(list.Items))
		}

		_, err = env.leaseHolder(ctx)
		return err
	})
}

// leaseHolder returns the name of the leader, or an error if there is none.
func (env *testEnv) leaseHolder(ctx context.Context) (string, error) {
	lease, err := env.home.Kube.CoordinationV1().Leases(lab.SpillwayNamespace).Get(ctx, v1alpha1.ControllerLease, metav1.GetOptions{})
	if err != nil {
		return "", err
	}
	if lease.Spec.HolderIdentity == nil || *lease.Spec.HolderIdentity == "" {
		return "", fmt.Errorf("no replica leads")
	}
	return *lease.Spec.HolderIdentity, nil
}

func (env *testEnv) checkLeaderChanged(ctx context.Context, previous string) error {
	current, err := env.leaseHolder(ctx)
	if err == nil && current == previous {
		err = fmt.Errorf("%s is still the leader", current)
	}
	return err
}

func (env *testEnv) leader(t testing.TB) *corev1.Pod {
	t.Helper()
	name, err := env.leaseHolder(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	pod, err := env.home.Kube.CoreV1().Pods(lab.SpillwayNamespace).Get(t.Context(), name, metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	return pod
}

// killController sends SIGKILL to the process of a controller replica.
func (env *testEnv) killController(t testing.TB, pod *corev1.Pod) {
	t.Helper()
	const script = `for p in /proc/[0-9]*; do
  case "$(tr '\0' ' ' <$p/cmdline 2>/dev/null)" in "/spillwayd controller"*) tr '\0' '\n' <$p/environ | grep -qx "POD_NAME=$0" && kill -9 ${p#/proc/} && exit 0;; esac
done; exit 1`

	cmd, err := env.lab.RealNodes().Command(t.Context(), pod.Spec.NodeName, "sh", "-c", script, pod.Name)
	if err == nil {
		_, err = cmd.Output()
	}
	if err != nil {
		t.Fatalf("kill the process of %s on %s: %v", pod.Name, pod.Spec.NodeName, err)
	}
}

// nodeWatch records when the virtual node was not Ready.
type nodeWatch struct {
	mu       sync.Mutex
	notReady []string // guarded by mu
	seen     int      // guarded by mu
}

// watchNode watches the virtual node until the test ends.
func (env *testEnv) watchNode(t *testing.T) *nodeWatch {
	t.Helper()
	watcher, err := env.home.Kube.CoreV1().Nodes().Watch(t.Context(), metav1.ListOptions{FieldSelector: "metadata.name=" + virtualNode})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(watcher.Stop)

	n := &nodeWatch{}
	go func() {
		for event := range watcher.ResultChan() {
			node, ok := event.Object.(*corev1.Node)
			if !ok {
				continue
			}

			n.mu.Lock()
			n.seen++
			if i := slices.IndexFunc(node.Status.Conditions,
				func(c corev1.NodeCondition) bool { return c.Type == corev1.NodeReady }); i < 0 ||
				node.Status.Conditions[i].Status != corev1.ConditionTrue {
				n.notReady = append(n.notReady, fmt.Sprintf("%s: %+v", time.Now().Format(time.TimeOnly), node.Status.Conditions))
			}
			n.mu.Unlock()
		}
	}()
	return n
}

func (n *nodeWatch) expectAlwaysReady(t *testing.T) {
	t.Helper()
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.seen == 0 || len(n.notReady) > 0 {
		t.Errorf("the virtual node was seen %d times, and not Ready %d times: %s", n.seen, len(n.notReady), strings.Join(n.notReady, "; "))
	}
}

// podCreator creates pods continuously and records the results.
type podCreator struct {
	env   *testEnv
	ns    string
	stop  context.CancelFunc
	loops sync.WaitGroup

	mu       sync.Mutex
	attempts int      // guarded by mu
	rejected []string // guarded by mu
	created  []string // guarded by mu
}

// startPodCreator creates pods until stopAndVerify is called: dry-run pods at most every dryRunInterval, and real pods
// at most every realPodInterval. Each loop waits for its previous pod, so that the load adapts to the machine.
func (env *testEnv) startPodCreator(t *testing.T, ns string) *podCreator {
	t.Helper()
	ctx, stop := context.WithCancel(t.Context())
	c := &podCreator{env: env, ns: ns, stop: stop}
	t.Cleanup(stop)

	c.loops.Go(func() {
		wait.NonSlidingUntil(func() { c.create(t.Context(), "dry-run", false) }, dryRunInterval, ctx.Done())
	})
	c.loops.Go(func() {
		wait.NonSlidingUntil(func() {
			name := "made-" + rand.String(5)
			c.create(t.Context(), name, true)
			// stopAndVerify reports a pod that does not start
			_ = framework.PollUntil(ctx, waitTimeout, func(ctx context.Context) error {
				_, err := readyPod(ctx, env.home.Kube, ns, name)
				return err
			})
		}, realPodInterval, ctx.Done())
	})
	return c
}

func (c *podCreator) create(ctx context.Context, name string, start bool) {
	o := metav1.CreateOptions{}
	if !start {
		o.DryRun = []string{metav1.DryRunAll}
	}

	began := time.Now()
	_, err := c.env.home.Kube.CoreV1().Pods(c.ns).Create(ctx, offloadedPod(name), o)
	c.mu.Lock()
	defer c.mu.Unlock()

	c.attempts++
	switch {
	case err != nil:
		c.rejected = append(c.rejected, fmt.Sprintf("%s: %v", began.Format(time.TimeOnly), err))
	case start:
		c.created = append(c.created, name)
	}
}

// stopAndVerify stops creating pods, and fails the test if any was rejected, does not start or has restarted.
func (c *podCreator) stopAndVerify(t *testing.T) {
	t.Helper()
	c.stop()
	c.loops.Wait()
	c.mu.Lock()
	defer c.mu.Unlock()

	t.Logf("%d create requests, %d real pods created", c.attempts, len(c.created))
	if len(c.rejected) > 0 {
		t.Errorf("%d pods were rejected:\n%s", len(c.rejected), strings.Join(c.rejected, "\n"))
	}

	for _, name := range c.created {
		var pod *corev1.Pod
		framework.Eventually(t, waitTimeout, "pod "+name+" is Ready", func(ctx context.Context) (err error) {
			pod, err = readyPod(ctx, c.env.home.Kube, c.ns, name)
			return err
		})
		if n := restartCount(pod); n > 0 {
			t.Errorf("pod %s was restarted %d times", name, n)
		}
	}
}
