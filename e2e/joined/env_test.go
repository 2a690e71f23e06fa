//go:build linux

package joined

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	typedcore "k8s.io/client-go/kubernetes/typed/core/v1"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/e2e/lab/realnode"
	"github.com/spillway-dev/spillway/internal/network/address"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	east = "east" // the consumer
	west = "west" // a provider with the same CIDRs as east
	far  = "far"  // a provider whose pod CIDR partly overlaps theirs

	// waitTimeout bounds every wait. It allows for saturated CPUs.
	waitTimeout = 2 * time.Minute
	// requestTimeout is the timeout of a request that has to succeed and is not retried.
	requestTimeout = 30 * time.Second

	labImage = "spillway.dev/lab/app:v1"
)

var shared = framework.SharedFixture[*testEnv]{
	Start: startEnv, Down: func(ctx context.Context, env *testEnv) error { return env.down(ctx) },
}

func TestMain(m *testing.M) {
	switch os.Getenv(roleEnvVar) {
	case "pod":
		os.Exit(podMain())
	case "forget":
		os.Exit(flushConntrackMain())
	}
	os.Exit(shared.Main(m))
}

type testEnv struct {
	lab      *lab.Lab
	bin      string // directory with spillway and spillwayd
	clusters map[string]*testCluster
	agents   map[string]*nodeAgent // by node
}

type testCluster struct {
	*framework.ClusterClients
}

// sharedEnv returns the shared lab, starting it on first use. Each cluster has one gateway slot. With the default pod
// network, every node is a gateway.
func sharedEnv(t testing.TB) *testEnv {
	t.Helper()
	framework.SkipUnlessRealNodes(t)
	env := shared.Get(t)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(env.diagnostics())
		}
	})
	return env
}

func startEnv(ctx context.Context) (env *testEnv, err error) {
	env = &testEnv{clusters: map[string]*testCluster{}, agents: map[string]*nodeAgent{}}
	defer func() {
		if err != nil {
			err = errors.Join(err, env.down(ctx))
			env = nil
		}
	}()

	if env.bin, err = lab.BuildSpillway(ctx, os.Stderr); err != nil {
		return env, err
	}

	clusters := []lab.ClusterOptions{
		{Name: east, Real: 2, PodCIDR: "10.1.0.0/16", ServiceCIDR: "10.2.0.0/16", Network: podNetwork(0)},
		{Name: west, Real: 2, PodCIDR: "10.1.0.0/16", ServiceCIDR: "10.2.0.0/16", Network: podNetwork(1)},
		{Name: far, Real: 1, PodCIDR: "10.1.128.0/17", ServiceCIDR: "10.3.0.0/16",
			Network: cmp.Or(podNetwork(2), realnode.Flannel), Policies: podNetwork(2) != ""},
	}

	for i := range clusters {
		clusters[i].KubeProxy = realnode.ProxyMode(os.Getenv(proxyModeEnvVar))
	}

	if env.lab, err = lab.Up(ctx, lab.Options{Progress: os.Stderr, Clusters: clusters}); err != nil {
		return env, err
	}

	options := lab.SpillwayOptions{
		Binary: filepath.Join(env.bin, "spillwayd"), Services: true,
		Args: []string{"--alias-pools", sharedAliasPools()},
	}
	if err := env.lab.StartSpillway(ctx, options); err != nil {
		return env, err
	}

	gateways := 2
	if podNetwork(0) != "" {
		gateways = 1 // cover non-gateway nodes, which know less about these pod networks
	}

	for _, c := range env.lab.Clusters() {
		if err := env.addCluster(ctx, c, gateways); err != nil {
			return env, err
		}
	}

	for _, provider := range []string{west, far} {
		if out, err := env.peer(ctx, provider); err != nil {
			return env, fmt.Errorf("peer: %w\n%s\n%s", err, out, env.agentLogs())
		}
	}
	return env, nil
}

// sharedAliasPools returns pools that make all clusters pick the same aliases at first. That forces conflicts, also for
// transit CIDRs.
func sharedAliasPools() string {
	var pools []string
	for i := range 12 {
		pools = append(pools, fmt.Sprintf("100.%d.0.0/16", 64+i))
	}
	return strings.Join(append(pools, "100.64.0.0/10"), ",")
}

// peer peers east with a provider. Only far uses the same namespace names as home.
func (env *testEnv) peer(ctx context.Context, provider string) (string, error) {
	return env.spillway(ctx, "peer", "--context", east, "--remote-context", provider, "--timeout", waitTimeout.String(),
		fmt.Sprintf("--same-namespaces=%v", provider == far))
}

// addCluster labels the first nodes of a cluster as gateways and starts an agent on every node.
func (env *testEnv) addCluster(ctx context.Context, c *lab.Cluster, gateways int) error {
	found, err := framework.NewClusterClients(ctx, c, "joined")
	if err != nil {
		return err
	}

	s := &testCluster{found}
	env.clusters[c.Name()] = s
	for i, node := range s.Nodes {
		label := []byte(`{"metadata":{"labels":{"spillway.dev/gateway":""}}}`)
		if i >= gateways {
			label = []byte(`{}`)
		}
		if _, err := s.Kube.CoreV1().Nodes().Patch(ctx, node, types.MergePatchType, label, metav1.PatchOptions{}); err != nil {
			return err
		}

		a := &nodeAgent{env: env, side: s, node: node}
		env.agents[node] = a
		if err := errors.Join(a.install(ctx), a.start(ctx)); err != nil {
			return fmt.Errorf("start the agent of %s: %w", node, err)
		}
	}

	return nil
}

// neverFails calls request repeatedly for a duration. Unlike framework.Consistently, it also counts a request that
// fails after the duration is over.
func neverFails(t testing.TB, during time.Duration, what string, request func(context.Context) error) {
	t.Helper()
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for end := time.Now().Add(during); time.Now().Before(end); <-tick.C {
		if err := request(t.Context()); err != nil {
			t.Fatalf("%s: %v", what, err)
		}
	}
}

// diagnostics returns the logs and reports of all agents.
func (env *testEnv) diagnostics() string {
	text := env.agentLogs()
	for node := range env.agents {
		r, err := env.agentReport(context.Background(), node)
		text += fmt.Sprintf("%s: routes %q, peers %+v, refused %v\n", node, r.Tunnel.Routes, r.Tunnel.Peers, r.Tunnel.Refused)
		text += fmt.Sprintf("%s: %v offline %v slots %v of %v, members %v, reachable %d, problems %v, last error %q, missing %v, paths %+v, samples %+v\n",
			node, err, r.Offline, r.Slots, r.Holders, r.Members, r.Tunnel.Reachable, r.Problems, r.Tunnel.LastError,
			r.Tunnel.Missing, r.Paths, r.Samples)
	}
	return text
}

// agentLogs returns the tail of each agent's log.
func (env *testEnv) agentLogs() string {
	text := ""
	for node := range env.agents {
		data, _ := os.ReadFile(filepath.Join(env.lab.Dir(), "log", node+"-agent.log"))
		text += node + ": " + string(data[max(0, len(data)-2500):]) + "\n"
	}
	return text
}

func (env *testEnv) down(ctx context.Context) error {
	if env.lab == nil {
		return nil
	}
	return env.lab.Down(ctx)
}

// spillway runs the CLI and returns its combined output.
func (env *testEnv) spillway(ctx context.Context, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, filepath.Join(env.bin, "spillway"), args...)
	cmd.Env = append(os.Environ(), "KUBECONFIG="+env.lab.Kubeconfig())
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// tunnelStatus returns the status of a Peering's TunnelUp condition, and its reason and message.
func (s *testCluster) tunnelStatus(ctx context.Context, peering string) (bool, string, error) {
	p, err := s.Peerings.Get(ctx, peering, metav1.GetOptions{})
	if err != nil {
		return false, "", err
	}
	c := meta.FindStatusCondition(p.Status.Conditions, v1alpha1.ConditionTunnelUp)
	if c == nil {
		return false, "", errors.New("the Peering has no TunnelUp condition")
	}
	return c.Status == metav1.ConditionTrue, c.Reason + ": " + c.Message, nil
}

func (s *testCluster) tunnelUpIs(want bool, peering string) func(context.Context) error {
	return func(ctx context.Context) error {
		up, message, err := s.tunnelStatus(ctx, peering)
		if err == nil && up != want {
			err = fmt.Errorf("TunnelUp is %v: %s", up, message)
		}
		return err
	}
}

// aliasOf returns the address under which the viewer cluster sees an address of the owner cluster.
func (env *testEnv) aliasOf(t testing.TB, viewer, owner string, a netip.Addr) netip.Addr {
	t.Helper()
	p, err := env.clusters[viewer].Peerings.Get(t.Context(), owner, metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}

	for _, alias := range p.Spec.Tunnel.Aliases {
		from := netip.MustParsePrefix(alias.Range)
		to := netip.MustParsePrefix(alias.As)
		if out, ok := address.Map(a, from, to); ok {
			return out
		}
	}
	return a
}

// createPods creates pods in east and starts a caller in each. They run on the provider's virtual node or, if provider
// is empty, one per node of east. Each is an endpoint of the Service called name.
func (env *testEnv) createPods(t testing.TB, namespace, name, provider string, count int, changes ...func(*corev1.Pod)) []*caller {
	t.Helper()
	home := env.clusters[east]
	var out []*caller
	for i := range count {
		pod := appPod(fmt.Sprintf("%s-%s-%d", namespace, name, i), name)
		if provider == "" {
			pod.Spec.NodeName = home.Nodes[i]
		} else {
			pod.Spec.NodeSelector = framework.NodeSelector("spillway-" + provider)
			pod.Spec.Tolerations = []corev1.Toleration{{Key: v1alpha1.TaintVirtualNode, Operator: corev1.TolerationOpExists}}
		}

		for _, change := range changes {
			change(pod)
		}

		if _, err := home.Kube.CoreV1().Pods(namespace).Create(t.Context(), pod, metav1.CreateOptions{}); err != nil {
			t.Fatal(err)
		}
		out = append(out, &caller{pod: pod.Name})
	}

	for i, c := range out {
		out[i] = enterPod(t, home.Kube.CoreV1().Pods(namespace), c.pod)
	}
	return out
}

// awaitRunning waits until a pod is running and has an IP.
func awaitRunning(t testing.TB, pods typedcore.PodInterface, name string) *corev1.Pod {
	t.Helper()
	var pod *corev1.Pod
	framework.Eventually(t, waitTimeout, "pod "+name+" runs", func(ctx context.Context) (err error) {
		if pod, err = pods.Get(ctx, name, metav1.GetOptions{}); err == nil &&
			(pod.Status.PodIP == "" || pod.Status.Phase != corev1.PodRunning) {
			err = fmt.Errorf("phase %s, address %q %s %s", pod.Status.Phase, pod.Status.PodIP, pod.Status.Reason, pod.Status.Message)
		}
		return err
	})
	return pod
}

// enterPod waits until a pod runs, and starts a caller in it.
func enterPod(t testing.TB, pods typedcore.PodInterface, name string) *caller {
	t.Helper()
	pod := awaitRunning(t, pods, name)
	return startCaller(t, name, pod.Spec.NodeName, netip.MustParseAddr(pod.Status.PodIP))
}

func appPod(name, app string) *corev1.Pod {
	grace := int64(1)
	return &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{"app": app}},
		Spec: corev1.PodSpec{TerminationGracePeriodSeconds: &grace, Containers: []corev1.Container{{
			Name: "app", Image: labImage, ImagePullPolicy: corev1.PullNever, Args: []string{"serve"},
		}}},
	}
}

// createNamespace creates a namespace in east with offloading enabled and one Service per app. It is deleted when the
// test ends.
func (env *testEnv) createNamespace(t testing.TB, apps ...string) string {
	t.Helper()
	kube := env.clusters[east].Kube
	name := strings.ToLower(strings.ReplaceAll(t.Name(), "/", "-"))
	if podNetwork(0) != "" {
		name += "-other" // podPID finds pods by name across the whole host, where another lab may be running
	}

	ns := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: name,
		Labels: map[string]string{v1alpha1.LabelOffload: v1alpha1.OffloadEnabled}}}
	if _, err := kube.CoreV1().Namespaces().Create(t.Context(), ns, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = kube.CoreV1().Namespaces().Delete(context.Background(), name, metav1.DeleteOptions{}) })

	for _, app := range apps {
		svc := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: app}, Spec: corev1.ServiceSpec{
			Selector: map[string]string{"app": app},
			Ports:    []corev1.ServicePort{{Name: "tcp", Port: podPort}, {Name: "udp", Port: podPort, Protocol: corev1.ProtocolUDP}},
		}}
		if _, err := kube.CoreV1().Services(name).Create(t.Context(), svc, metav1.CreateOptions{}); err != nil {
			t.Fatal(err)
		}
	}

	framework.Eventually(t, waitTimeout, "the ServiceAccount of namespace "+name, func(ctx context.Context) error {
		_, err := kube.CoreV1().ServiceAccounts(name).Get(ctx, "default", metav1.GetOptions{})
		return err
	})
	return name
}
