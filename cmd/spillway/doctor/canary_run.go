package doctor

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/bench"
	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/internal/network/netbench"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	// canaryName is the name of the Service that canaries call, and the value of their label.
	canaryName = "canary"
	// canaryWait is how long a canary retries each test. On a new node it can start before the agent.
	canaryWait        = 30 * time.Second
	canaryWaitNewNode = 90 * time.Second
)

// podRunner runs the pods of --pods.
type podRunner struct {
	consumer, provider *cluster.Cluster // provider is nil if it is not inspected
	timeout            time.Duration    // of each stage
	steps              *console.Steps
	fixture            *bench.Fixture
	server             *bench.Server
	state              canaryState
}

// runTestPods runs the canaries, and then tests connections in both directions. It adds the results to snap.
func (d *runner) runTestPods(ctx context.Context, term console.Terminal, snap *snapshot) {
	r := &podRunner{consumer: d.home, provider: d.remote, timeout: d.opts.timeout, steps: d.steps}
	consumer := snap.clusters[0]
	if d.homePeering.Spec.Borrow == nil {
		if d.remotePeering == nil || d.remotePeering.Spec.Borrow == nil {
			snap.pods = &bench.Connectivity{SetupError: "this cluster does not borrow from the peer, so it cannot run pods there; try it from the other cluster"}
			return
		}
		r.consumer, r.provider = r.provider, r.consumer
		consumer = snap.clusters[1]
	}

	pools := planCanaries(consumer, d.mayGrow(ctx, term, poolsThatNeedNodes(consumer)))
	r.state = canaryState{peering: consumer.peering, pools: pools}
	if err := r.start(ctx, d.opts.image); err != nil {
		snap.pods = bench.NotStarted(err)
	} else {
		r.runCanaries(ctx)
		snap.pods = r.checkConnectivity(ctx)
	}
	snap.canaries = r.state

	d.steps.Current("deleting the pods")
	if err := r.fixture.Cleanup(ctx); err != nil && snap.pods.SetupError == "" {
		snap.pods.SetupError = err.Error()
	}
}

// mayGrow reports whether the user allows new nodes. pools are those that need one.
func (d *runner) mayGrow(ctx context.Context, term console.Terminal, pools []string) bool {
	if d.opts.yes || len(pools) == 0 || !console.IsInteractive() {
		return d.opts.yes
	}
	return console.Confirm(ctx, term, d.steps,
		fmt.Sprintf("The canary needs a new node in %s. Nodes cost money. Let pools grow?", strings.Join(pools, ", ")))
}

// start creates the namespace, the server at home and its Service.
func (r *podRunner) start(ctx context.Context, image string) (err error) {
	ctx, cancel := context.WithTimeout(ctx, r.timeout)
	defer cancel()

	r.steps.Current("creating pods")
	r.fixture, err = bench.NewFixture(ctx, r.consumer, r.state.peering, image, r.steps)
	if err != nil {
		return err
	}

	var growthTimeout time.Duration
	for _, test := range r.state.pools {
		growthTimeout = max(growthTimeout, test.growthTimeout)
	}
	r.server, err = r.fixture.StartServer(ctx, r.timeout+growthTimeout)
	if err != nil {
		return err
	}

	pod := r.server.Pod
	r.state.serverNode = pod.Spec.NodeName
	_, err = r.consumer.Kube.CoreV1().Services(pod.Namespace).Create(ctx, &corev1.Service{
		ObjectMeta: metav1.ObjectMeta{Name: canaryName, Namespace: pod.Namespace},
		Spec: corev1.ServiceSpec{Selector: map[string]string{v1alpha1.LabelBench: pod.Name},
			Ports: []corev1.ServicePort{{Port: netbench.DefaultPort}}},
	}, metav1.CreateOptions{})
	return cluster.WrapError(r.consumer, "create Service "+canaryName, err)
}

// runCanaries runs the canaries of all pools concurrently.
func (r *podRunner) runCanaries(ctx context.Context) {
	r.steps.Current("waiting for the canaries")
	var group sync.WaitGroup
	var mu sync.Mutex // guards the results in the tests
	for i, test := range r.state.pools {
		for j := range test.canaries {
			group.Go(func() {
				pod, err := r.runCanary(ctx, test, fmt.Sprintf("%s-%d-%d", canaryName, i, j))

				mu.Lock()
				defer mu.Unlock()
				if err != nil {
					test.errors = append(test.errors, err.Error())
					return
				}
				test.pods = append(test.pods, pod)
			})
		}
	}

	group.Wait()
	r.state.nodeNames = r.readNodeNames(ctx)
}

// runCanary creates a canary, and returns its state once the verdict is final.
func (r *podRunner) runCanary(ctx context.Context, test *poolTest, name string) (*corev1.Pod, error) {
	timeout := r.timeout + test.growthTimeout
	waitCtx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	namespace := r.server.Pod.Namespace
	last, err := r.consumer.Kube.CoreV1().Pods(namespace).Create(waitCtx, r.newCanary(test, name), metav1.CreateOptions{})
	if err != nil {
		return nil, cluster.WrapError(r.consumer, "create a canary", err)
	}

	graceTimer := time.AfterFunc(timeout, cancel)
	defer graceTimer.Stop()

	var grace time.Duration
	err = cluster.WatchUntil(waitCtx, cluster.NamespacedPodSource(r.consumer, namespace), cluster.ByName(name), func(pods map[string]*corev1.Pod) bool {
		last = cmp.Or(pods[namespace+"/"+name], last)
		v := r.state.judge(test, last)
		if v.grace != grace {
			grace = v.grace
			graceTimer.Reset(cmp.Or(grace, timeout))
		}
		return v.final
	})
	if err != nil && waitCtx.Err() == nil {
		return nil, cluster.WrapError(r.consumer, "watch a canary", err)
	}

	// An autoscaler would add a node for a twin that stays Pending. If this deletion fails, Cleanup repeats it.
	deleteCtx, cancelDelete := context.WithTimeout(ctx, cluster.RequestTimeout)
	defer cancelDelete()
	_ = r.fixture.DeletePod(deleteCtx, name)
	return last, nil
}

// newCanary returns a canary. It has no requests and only prefers a node of its own, so it fits the existing nodes.
func (r *podRunner) newCanary(test *poolTest, name string) *corev1.Pod {
	pod := r.fixture.PoolPod(name, test.node)
	pod.Labels["app"] = canaryName // twins lose Spillway's own labels
	pod.Spec.AutomountServiceAccountToken = new(true)
	pod.Spec.Affinity.PodAntiAffinity = &corev1.PodAntiAffinity{PreferredDuringSchedulingIgnoredDuringExecution: []corev1.WeightedPodAffinityTerm{{
		Weight: 100, PodAffinityTerm: corev1.PodAffinityTerm{TopologyKey: corev1.LabelHostname,
			LabelSelector: &metav1.LabelSelector{MatchLabels: map[string]string{"app": canaryName}}},
	}}}

	wait := canaryWait
	if test.needsNode {
		wait = canaryWaitNewNode
	}

	// In a twin, spec.nodeName is the virtual node, and only status.hostIP identifies the real one.
	container := &pod.Spec.Containers[0]
	container.Env = []corev1.EnvVar{{Name: "HOST_IP", ValueFrom: &corev1.EnvVarSource{FieldRef: &corev1.ObjectFieldSelector{FieldPath: "status.hostIP"}}}}
	container.Args = []string{"canary", "--target=" + r.server.Alias.String(), "--service=" + canaryName, "--host-ip=$(HOST_IP)",
		"--wait=" + min(wait, (r.timeout+test.growthTimeout)/2).String()}
	return pod
}

// readNodeNames returns the provider's nodes by address, including those that were added for canaries.
func (r *podRunner) readNodeNames(ctx context.Context) map[string]string {
	if r.provider == nil {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, r.timeout)
	defer cancel()
	list, err := r.provider.Kube.CoreV1().Nodes().List(ctx, metav1.ListOptions{LabelSelector: "!" + v1alpha1.LabelPeer})
	if err != nil {
		return nil // messages then have the address
	}

	names := map[string]string{}
	for _, node := range list.Items {
		for _, address := range node.Status.Addresses {
			names[address.Address] = node.Name
		}
	}
	return names
}

func (r *podRunner) checkConnectivity(ctx context.Context) *bench.Connectivity {
	pool := r.state.usablePool()
	if pool == nil {
		return &bench.Connectivity{Skipped: "it needs a pool whose canaries pass"}
	}

	ctx, cancel := context.WithTimeout(ctx, r.timeout)
	defer cancel()
	r.steps.Current("connecting pods")
	return r.fixture.CheckPool(ctx, pool)
}
