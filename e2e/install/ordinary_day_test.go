//go:build linux

package install

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/charts"
	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/internal/runtime/eviction"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// slowServer stops serving 4 s after its deletion, and has a container that uses the whole grace period.
const slowServer = `---
{apiVersion: v1, kind: Service, metadata: {name: web, namespace: %[1]s}, spec: {selector: {app: web}, ports: [{port: 8080}]}}
---
{apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {name: web, namespace: %[1]s},
 spec: {maxUnavailable: 1, selector: {matchLabels: {app: web}}}}
---
{apiVersion: apps/v1, kind: Deployment, metadata: {name: web, namespace: %[1]s}, spec: {replicas: 3, selector: {matchLabels: {app: web}},
 template: {metadata: {labels: {app: web}}, spec: {terminationGracePeriodSeconds: 10, %[2]s, containers: [
  {name: web, image: "%[3]s", args: [serve], lifecycle: {preStop: {sleep: {seconds: 4}}},
   readinessProbe: {httpGet: {path: /healthz, port: 8080}, periodSeconds: 1, timeoutSeconds: 30}},
  {name: slow, image: "%[3]s", args: [ignore-term]}]}}}}
`

// servedWorkload is a Deployment at home under a request loop.
type servedWorkload struct {
	namespace    string
	runsIn       *testCluster
	podNamespace string // the namespace of the running pods in the cluster runsIn
	client       *loadClient
}

// ordinaryDay is the fixture of TestOrdinaryDay. It has an offloaded workload, and an identical one at home as a
// control.
type ordinaryDay struct {
	*testEnv
	offloaded, control servedWorkload
}

// TestOrdinaryDay puts two clusters through routine disruptions, such as evictions, drains and restarts. The offloaded
// workload may lose no more requests than the control. The long form stops the controllers for ten minutes.
func TestOrdinaryDay(t *testing.T) {
	env := sharedEnv(t)
	env.ensurePeered(t)
	t.Log(env.spillway(t, "peer", "--context", homeName, "--remote-context", awayName, "--trusted"))
	d := &ordinaryDay{testEnv: env}
	d.offloaded = d.serve(t, "day-offloaded", env.away,
		"nodeSelector: {spillway.dev/peer: away}, tolerations: [{key: spillway.dev/virtual-node, operator: Exists}]")
	d.control = d.serve(t, "day-control", env.home, "nodeSelector: {}")
	for _, step := range []struct {
		name string
		run  func(*testing.T)
	}{{"Evict", d.evict}, {"Drain", d.drain}, {"ReplaceGateways", d.replaceGateways}, {"Streams", d.restartDuringExec}, {"NoController", d.stopControllers}} {
		t.Run(step.name, func(t *testing.T) {
			began := time.Now()
			step.run(t)
			d.control.client.expectNoFailures(t, "the control", began)
			if sum := d.offloaded.client.expectNoFailures(t, "offloaded", began); len(sum.Stalled()) > 0 {
				t.Error(sum.DescribeSlow())
			}
		})
	}
	t.Run("NoControllerAndNoTunnel", d.cutTunnel)
}

func (d *ordinaryDay) serve(t *testing.T, namespace string, runsIn *testCluster, spec string) servedWorkload {
	w := servedWorkload{namespace: namespace, runsIn: runsIn, podNamespace: namespace}
	t.Cleanup(func() { d.deleteNamespace(namespace) })

	d.createNamespace(t, namespace, offloadLabels())
	if err := d.home.Apply(t.Context(), fmt.Appendf(nil, slowServer, namespace, spec, appImage)); err != nil {
		t.Fatal(err)
	}

	d.awaitEndpoints(t, w, 3, 0)
	if runsIn == d.away {
		w.podNamespace = d.remoteNamespace(t, namespace)
	}

	service, err := d.home.Kube.CoreV1().Services(namespace).Get(t.Context(), "web", metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}

	w.client = d.startLoad(t, namespace, "http://"+service.Spec.ClusterIP+":8080/")
	return w
}

func (d *ordinaryDay) hasEndpoints(w servedWorkload, ready, notReady int) func(context.Context) error {
	return func(ctx context.Context) error {
		list, err := d.home.Kube.DiscoveryV1().EndpointSlices(w.namespace).List(ctx, metav1.ListOptions{LabelSelector: discoveryv1.LabelServiceName + "=web"})
		if err != nil {
			return err
		}

		count := map[bool]int{}
		for _, slice := range list.Items {
			for _, e := range slice.Endpoints {
				count[*e.Conditions.Ready]++
			}
		}

		if count[true] != ready || count[false] != notReady {
			return fmt.Errorf("%d are ready, and %d are not", count[true], count[false])
		}
		return nil
	}
}

func (d *ordinaryDay) awaitEndpoints(t *testing.T, w servedWorkload, ready, notReady int) {
	t.Helper()
	framework.Eventually(t, waitTimeout, fmt.Sprintf("%s has %d ready endpoints and %d others", w.namespace, ready, notReady), d.hasEndpoints(w, ready, notReady))
}

// runningPods returns the pods that have containers: the twins, if the workload is offloaded.
func (w servedWorkload) runningPods(t *testing.T) []corev1.Pod {
	t.Helper()
	list, err := w.runsIn.Kube.CoreV1().Pods(w.podNamespace).List(t.Context(), metav1.ListOptions{LabelSelector: "app=web"})
	if err != nil {
		t.Fatal(err)
	}
	return list.Items
}

func (d *ordinaryDay) evict(t *testing.T) {
	for _, w := range []servedWorkload{d.offloaded, d.control} {
		pod := &w.runningPods(t)[0]
		framework.Eventually(t, waitTimeout, "the eviction is allowed", func(ctx context.Context) error { return eviction.Evict(ctx, w.runsIn.Kube, pod, nil) })
		framework.Eventually(t, waitTimeout, "the pod is gone", func(context.Context) error {
			if slices.ContainsFunc(w.runningPods(t), func(p corev1.Pod) bool { return p.UID == pod.UID }) {
				return errors.New("it is terminating")
			}
			return nil
		})
		d.awaitEndpoints(t, w, 3, 0)
	}
}

// drain drains the two nodes of each workload's cluster in turn. The second node then has all pods, so that the
// PodDisruptionBudget must delay its drain. At home, the pods that send the requests are not evicted.
func (d *ordinaryDay) drain(t *testing.T) {
	for _, w := range []servedWorkload{d.offloaded, d.control} {
		for _, node := range w.runsIn.Nodes {
			args := []string{"--context", w.runsIn.Name(), "drain", node, "--ignore-daemonsets", "--delete-emptydir-data", "--timeout", waitTimeout.String()}
			if w.runsIn == d.home {
				args = append(args, "--pod-selector", "app=web")
			}

			out := d.mustKubectl(t, args...)
			if node == w.runsIn.Nodes[1] && !strings.Contains(out, `pods/"web-`) {
				t.Errorf("no PodDisruptionBudget has delayed the drain of %s:\n%s", node, out)
			}

			d.awaitEndpoints(t, w, 3, 0)
			d.mustKubectl(t, "--context", w.runsIn.Name(), "uncordon", node)
		}
	}
}

// replaceGateways cordons each gateway of both clusters in turn, and leaves the labels to the controller.
func (d *ordinaryDay) replaceGateways(t *testing.T) {
	for _, c := range d.clusters() {
		for _, node := range c.Nodes {
			d.awaitKeys(t, node, v1alpha1.MaxSlots)
			d.mustKubectl(t, "--context", c.Name(), "cordon", node)
			d.awaitKeys(t, node, 0)

			// Otherwise the other cluster's handover would begin during this one, and a request would wait for both.
			framework.Eventually(t, waitTimeout, "another gateway carries the traffic", func(ctx context.Context) error {
				list, err := c.Peerings.List(ctx, metav1.ListOptions{})
				if err != nil {
					return err
				}
				if paths := list.Items[0].Status.Tunnel.Paths; !slices.ContainsFunc(paths, func(p v1alpha1.TunnelPath) bool { return p.Up && p.Node != node }) {
					return fmt.Errorf("the paths are %+v", paths)
				}
				return nil
			})

			d.mustKubectl(t, "--context", c.Name(), "uncordon", node)
			d.awaitKeys(t, node, v1alpha1.MaxSlots)
		}
	}
}

func (d *ordinaryDay) awaitKeys(t *testing.T, node string, want int) {
	t.Helper()
	framework.Eventually(t, waitTimeout, fmt.Sprintf("%s has %d keys", node, want), func(ctx context.Context) error { return d.hasStoredKeys(ctx, node, want) })
}

// startExec starts a command in an offloaded pod. It runs until its input is closed.
func (d *ordinaryDay) startExec(t *testing.T) (*exec.Cmd, io.Closer) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), d.kubectl, "--kubeconfig", d.lab.Kubeconfig(), "--context", homeName, "-n", d.offloaded.namespace,
		"exec", "-i", "deployment/web", "-c", "web", "--", "/app", "copy")
	cmd.Stderr = t.Output()

	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	err := errors.Join(inErr, outErr, cmd.Start())
	if err == nil {
		_, _ = io.WriteString(in, "x")
		_, err = out.Read(make([]byte, 1))
	}
	if err != nil {
		t.Fatal(err)
	}

	return cmd, in
}

// restartDuringExec replaces the controllers, with a smaller node group for the gateways. A command that ends within the
// grace period succeeds, and a longer one fails.
func (d *ordinaryDay) restartDuringExec(t *testing.T) {
	short, input := d.startExec(t)
	long, _ := d.startExec(t)
	leader := d.leader(t)
	outside := d.home.Nodes[1]
	d.mustKubectl(t, "--context", homeName, "label", "node", d.home.Nodes[0], "pool=edge")
	d.spillway(t, "upgrade", "--context", homeName, "--chart", d.chart, "--no-wait", "--set", "network.gatewayNodeSelector.pool=edge")
	framework.Eventually(t, waitTimeout, "another replica leads", func(ctx context.Context) error {
		lease, err := d.home.Kube.CoordinationV1().Leases(lab.SpillwayNamespace).Get(ctx, v1alpha1.ControllerLease, metav1.GetOptions{})
		if err == nil && slices.Contains([]string{"", leader.Name}, ptr.Deref(lease.Spec.HolderIdentity, "")) {
			err = errors.New("the Lease has no new holder")
		}
		return err
	})
	if err := errors.Join(input.Close(), short.Wait()); err != nil {
		t.Errorf("a command that ends after the handover: %v", err)
	}
	if err := long.Wait(); err == nil {
		t.Error("kubectl reports success for a command that was cut")
	}

	d.awaitKeys(t, outside, 0)
	kubelet := rest.CopyConfig(d.home.Config())
	kubelet.Impersonate = rest.ImpersonationConfig{UserName: "system:node:" + outside, Groups: []string{"system:nodes", "system:authenticated"}}
	_, err := kubernetes.NewForConfigOrDie(kubelet).CoreV1().Nodes().Patch(t.Context(), outside, types.MergePatchType,
		[]byte(`{"metadata":{"labels":{"pool":"edge"}}}`), metav1.PatchOptions{})
	if err == nil || !strings.Contains(err.Error(), "must not add its node to the group of the gateways") {
		t.Errorf("a kubelet joins the group: %v", err)
	}
	d.mustKubectl(t, "--context", homeName, "label", "node", outside, "pool=edge")
	d.awaitKeys(t, outside, v1alpha1.MaxSlots)
}

func (d *ordinaryDay) scaleControllers(t *testing.T, replicas int) {
	t.Helper()
	d.mustKubectl(t, "--context", homeName, "-n", lab.SpillwayNamespace, "scale", "deployment/spillway-controller", "--replicas", strconv.Itoa(replicas))
}

// stopControllers scales the controllers to zero, and checks that the offloaded pods stay in their Service for longer
// than the 50 s after which Kubernetes gives up on a node without heartbeats. The controllers remain stopped.
func (d *ordinaryDay) stopControllers(t *testing.T) {
	d.scaleControllers(t, 0)
	framework.Consistently(t, framework.ShortOrLong(75*time.Second, 10*time.Minute), "the offloaded pods stay in their Service", d.hasEndpoints(d.offloaded, 3, 0))
}

// cutTunnel blocks the tunnel, and checks that the offloaded pods leave their Service until it is back. It must follow
// stopControllers, and starts the controllers again.
func (d *ordinaryDay) cutTunnel(t *testing.T) {
	nft := func(script string) {
		for _, node := range d.away.Nodes {
			pid, err := d.lab.RealNodes().PID(node)
			if err != nil {
				t.Fatal(err)
			}
			if out, err := exec.CommandContext(t.Context(), "nsenter", "-t", strconv.Itoa(pid), "--net", "nft", script).CombinedOutput(); err != nil {
				t.Fatalf("%v: %s", err, out)
			}
		}
	}

	nft(fmt.Sprintf(`add table inet cut; add chain inet cut in { type filter hook input priority -50; };
		add rule inet cut in meta l4proto { tcp, udp } th dport %[1]d drop; add rule inet cut in meta l4proto { tcp, udp } th sport %[1]d drop`, charts.Port))
	d.awaitEndpoints(t, d.offloaded, 0, 3)
	d.scaleControllers(t, 2)

	isMarked := func(want bool) func(context.Context) error {
		return func(ctx context.Context) error {
			node, err := d.home.Kube.CoreV1().Nodes().Get(ctx, virtualNode, metav1.GetOptions{})
			if err == nil && metav1.HasAnnotation(node.ObjectMeta, v1alpha1.AnnotationTunnelDown) != want {
				err = fmt.Errorf("it has the annotations %v", node.Annotations)
			}
			return err
		}
	}

	framework.Eventually(t, waitTimeout, "the virtual node takes no bursts", isMarked(true))
	nft("delete table inet cut")
	framework.Eventually(t, waitTimeout, "the virtual node takes bursts again", isMarked(false))
	d.awaitEndpoints(t, d.offloaded, 3, 0)
}
