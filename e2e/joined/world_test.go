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
	"github.com/spillway-dev/spillway/internal/address"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	root = "../.." // of the module
	east = "east"  // the consumer
	west = "west"  // a provider with the ranges of east
	far  = "far"   // a provider whose pod range overlaps theirs in part

	// soon is the deadline of a wait. It allows for saturated cores.
	soon = 2 * time.Minute
	// requestTimeout is the timeout of a request that has to succeed and is not retried.
	requestTimeout = 30 * time.Second

	labImage = "spillway.dev/lab/app:v1"
)

var shared = framework.Shared[*world]{
	Start: newWorld, Down: func(ctx context.Context, w *world) error { return w.down(ctx) },
}

func TestMain(m *testing.M) {
	switch os.Getenv(roleVariable) {
	case "pod":
		os.Exit(podMain())
	case "forget":
		os.Exit(forgetMain())
	}
	os.Exit(shared.Main(m))
}

type world struct {
	lab    *lab.Lab
	bin    string // folder with spillway and spillwayd
	sides  map[string]*side
	agents map[string]*nodeAgent // by node
}

type side struct {
	*framework.Side
}

// theWorld starts the lab once: every node but that of far is a gateway, and each cluster has one slot.
func theWorld(t testing.TB) *world {
	t.Helper()
	framework.NeedsRealNodes(t)
	w := shared.Get(t)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(w.explain())
		}
	})
	return w
}

func newWorld(ctx context.Context) (w *world, err error) {
	w = &world{sides: map[string]*side{}, agents: map[string]*nodeAgent{}}
	defer func() {
		if err != nil {
			err = errors.Join(err, w.down(ctx))
			w = nil
		}
	}()
	if w.bin, err = lab.Programs(ctx, os.Stderr); err != nil {
		return w, err
	}
	clusters := []lab.ClusterOptions{
		{Name: east, Real: 2, PodCIDR: "10.1.0.0/16", ServiceCIDR: "10.2.0.0/16", Network: network(0)},
		{Name: west, Real: 2, PodCIDR: "10.1.0.0/16", ServiceCIDR: "10.2.0.0/16", Network: network(1)},
		{Name: far, Real: 1, PodCIDR: "10.1.128.0/17", ServiceCIDR: "10.3.0.0/16", Network: cmp.Or(network(2), realnode.Flannel), Policies: network(2) != ""},
	}
	for i := range clusters {
		clusters[i].KubeProxy = realnode.ProxyMode(os.Getenv(proxyVariable))
	}
	if w.lab, err = lab.Up(ctx, lab.Options{Progress: os.Stderr, Clusters: clusters}); err != nil {
		return w, err
	}
	options := lab.SpillwayOptions{
		Binary: filepath.Join(w.bin, "spillwayd"), Services: true,
		Args: []string{"--alias-pools", samePools()},
	}
	if err := w.lab.StartSpillway(ctx, options); err != nil {
		return w, err
	}
	gateways := 2
	if network(0) != "" {
		gateways = 1 // on other networks, ordinary nodes know less than gateways
	}
	for _, c := range w.lab.Clusters() {
		if err := w.addSide(ctx, c, gateways); err != nil {
			return w, err
		}
	}
	for _, provider := range []string{west, far} {
		if out, err := w.peer(ctx, provider); err != nil {
			return w, fmt.Errorf("peer: %w\n%s\n%s", err, out, w.agentLogs())
		}
	}
	return w, nil
}

// samePools have all clusters choose the same aliases at first, so that one has to give way, also for the pods of others.
func samePools() string {
	var pools []string
	for i := range 12 {
		pools = append(pools, fmt.Sprintf("100.%d.0.0/16", 64+i))
	}
	return strings.Join(append(pools, "100.64.0.0/10"), ",")
}

// peer joins east with a provider, which calls namespaces as home does if it is far.
func (w *world) peer(ctx context.Context, provider string) (string, error) {
	return w.spillway(ctx, "peer", "--context", east, "--remote-context", provider, "--timeout", soon.String(), fmt.Sprintf("--same-namespaces=%v", provider == far))
}

// addSide labels the first nodes of a cluster as gateways, and starts an agent on every node.
func (w *world) addSide(ctx context.Context, c *lab.Cluster, gateways int) error {
	found, err := framework.NewSide(ctx, c, "joined")
	if err != nil {
		return err
	}
	s := &side{found}
	w.sides[c.Name()] = s
	for i, node := range s.Nodes {
		label := []byte(`{"metadata":{"labels":{"spillway.dev/gateway":""}}}`)
		if i >= gateways {
			label = []byte(`{}`)
		}
		if _, err := s.Kube.CoreV1().Nodes().Patch(ctx, node, types.MergePatchType, label, metav1.PatchOptions{}); err != nil {
			return err
		}
		a := &nodeAgent{w: w, side: s, node: node}
		w.agents[node] = a
		if err := errors.Join(a.install(ctx), a.start(ctx)); err != nil {
			return fmt.Errorf("start the agent of %s: %w", node, err)
		}
	}
	return nil
}

// neverFails calls request repeatedly for a duration. Unlike framework.Always, it also counts a request that fails after the duration is over.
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

// explain says what agents see.
func (w *world) explain() string {
	text := w.agentLogs()
	for node := range w.agents {
		r, err := w.report(context.Background(), node)
		text += fmt.Sprintf("%s: routes %q, peers %+v, refused %v\n", node, r.Tunnel.Routes, r.Tunnel.Peers, r.Tunnel.Refused)
		text += fmt.Sprintf("%s: %v offline %v slots %v of %v, members %v, reachable %d, problems %v, last error %q, missing %v, paths %+v, samples %+v\n",
			node, err, r.Offline, r.Slots, r.Holders, r.Members, r.Tunnel.Reachable, r.Problems, r.Tunnel.LastError, r.Tunnel.Missing, r.Paths, r.Samples)
	}
	return text
}

// agentLogs are the last words of all agents.
func (w *world) agentLogs() string {
	text := ""
	for node := range w.agents {
		data, _ := os.ReadFile(filepath.Join(w.lab.Dir(), "log", node+"-agent.log"))
		text += node + ": " + string(data[max(0, len(data)-2500):]) + "\n"
	}
	return text
}

func (w *world) down(ctx context.Context) error {
	if w.lab == nil {
		return nil
	}
	return w.lab.Down(ctx)
}

// spillway runs the command line.
func (w *world) spillway(ctx context.Context, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, filepath.Join(w.bin, "spillway"), args...)
	cmd.Env = append(os.Environ(), "KUBECONFIG="+w.lab.Kubeconfig())
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// up says whether the tunnel of a Peering is up, as its condition says.
func (s *side) up(ctx context.Context, peering string) (bool, string, error) {
	p, err := s.Peerings.Get(ctx, peering, metav1.GetOptions{})
	if err != nil {
		return false, "", err
	}
	c := meta.FindStatusCondition(p.Status.Conditions, v1alpha1.ConditionTunnelUp)
	if c == nil {
		return false, "", errors.New("there is no condition TunnelUp")
	}
	return c.Status == metav1.ConditionTrue, c.Reason + ": " + c.Message, nil
}

func (s *side) is(want bool, peering string) func(context.Context) error {
	return func(ctx context.Context) error {
		up, words, err := s.up(ctx, peering)
		if err == nil && up != want {
			err = fmt.Errorf("TunnelUp is %v: %s", up, words)
		}
		return err
	}
}

// seen maps an address of one cluster to what another sees.
func (w *world) seen(t testing.TB, by, of string, a netip.Addr) netip.Addr {
	t.Helper()
	p, err := w.sides[by].Peerings.Get(t.Context(), of, metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	for _, alias := range p.Spec.Tunnel.Aliases {
		from, to := netip.MustParsePrefix(alias.Range), netip.MustParsePrefix(alias.As)
		if out, ok := address.Map(a, from, to); ok {
			return out
		}
	}
	return a
}

// pods makes one pod per node of a cluster, or pods of east on the virtual node of a provider, each an endpoint of the
// Service of its name, and enters them.
func (w *world) pods(t testing.TB, namespace, name, provider string, count int, changes ...func(*corev1.Pod)) []*caller {
	t.Helper()
	home := w.sides[east]
	var out []*caller
	for i := range count {
		pod := appPod(fmt.Sprintf("%s-%s-%d", namespace, name, i), name)
		if provider == "" {
			pod.Spec.NodeName = home.Nodes[i]
		} else {
			pod.Spec.NodeSelector = framework.On("spillway-" + provider)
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

// running waits until a pod runs and has an address.
func running(t testing.TB, pods typedcore.PodInterface, name string) *corev1.Pod {
	t.Helper()
	var pod *corev1.Pod
	framework.Eventually(t, soon, "pod "+name+" runs", func(ctx context.Context) (err error) {
		if pod, err = pods.Get(ctx, name, metav1.GetOptions{}); err == nil && (pod.Status.PodIP == "" || pod.Status.Phase != corev1.PodRunning) {
			err = fmt.Errorf("phase %s, address %q %s %s", pod.Status.Phase, pod.Status.PodIP, pod.Status.Reason, pod.Status.Message)
		}
		return err
	})
	return pod
}

// enterPod waits until a pod runs, and starts a caller in it.
func enterPod(t testing.TB, pods typedcore.PodInterface, name string) *caller {
	t.Helper()
	pod := running(t, pods, name)
	return enter(t, name, pod.Spec.NodeName, netip.MustParseAddr(pod.Status.PodIP))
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

// namespace makes one that may leave, with a Service per app, and takes it away at the end.
func (w *world) namespace(t testing.TB, apps ...string) string {
	t.Helper()
	kube := w.sides[east].Kube
	name := strings.ToLower(strings.ReplaceAll(t.Name(), "/", "-"))
	if network(0) != "" {
		name += "-other" // pods are found by their names among all of the machine, and another lab may run
	}
	ns := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{v1alpha1.LabelOffload: v1alpha1.OffloadEnabled}}}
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
	framework.Eventually(t, soon, "the ServiceAccount of namespace "+name, func(ctx context.Context) error {
		_, err := kube.CoreV1().ServiceAccounts(name).Get(ctx, "default", metav1.GetOptions{})
		return err
	})
	return name
}
