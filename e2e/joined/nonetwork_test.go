//go:build linux

package joined

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"path/filepath"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/e2e/lab/realnode"
	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/peering/network"
)

const (
	// nodeMonitorGracePeriod is how long Kubernetes leaves the pods of a partitioned node in their Services.
	nodeMonitorGracePeriod = 50 * time.Second
	// quietPeriod is long enough for a false alarm to show.
	quietPeriod = network.OutageGracePeriod + 10*time.Second

	doctorImage = "spillway.dev/lab/spillwayd:doctor"
)

// outageEnv has a Service with a pod at home, one on a gateway of west, and one on west's worker.
type outageEnv struct {
	*testEnv
	namespace, worker   string
	service             netip.AddrPort
	client              *caller
	onGateway, onWorker *caller
}

// TestNoNetwork checks that offloaded pods leave their Services at home while they have no network, and only then. It has
// its own lab, because it needs a node that is not a gateway.
func TestNoNetwork(t *testing.T) {
	env := newOutageEnv(t)

	t.Run("NodeJoinsWithClosedPorts", func(t *testing.T) {
		env.setWorkerFirewall(t, "udp dport 5380", "udp dport 7947", "iif != lo tcp dport 9640")
		if err := env.agents[env.worker].start(t.Context()); err != nil {
			t.Fatal(err)
		}

		env.expectOutage(t, "UDP 5380", env.onWorker)
		env.expectDiagnosis(t)
	})
	env.setWorkerFirewall(t)
	env.awaitNetwork(t)

	t.Run("GatewayFailover", func(t *testing.T) {
		holder := env.agents[env.slotHolder(t, west)]
		if err := holder.kill(t.Context()); err != nil {
			t.Fatal(err)
		}

		framework.Consistently(t, quietPeriod, "all pods stay Ready", env.areReady(env.onGateway, env.onWorker))
		if err := holder.start(t.Context()); err != nil {
			t.Fatal(err)
		}
	})

	t.Run("PortClosesLater", func(t *testing.T) {
		env.setWorkerFirewall(t, "udp dport 5380")
		env.expectOutage(t, "UDP 5380", env.onWorker)
		if err := env.areReady(env.onGateway)(t.Context()); err != nil {
			t.Error(err)
		}
	})
	env.setWorkerFirewall(t)
	env.awaitNetwork(t)

	// Only west can report this outage. Its worker still reaches a gateway, and must not blame a port.
	gateway := env.agents[env.clusters[east].Nodes[0]]
	t.Run("OnlyGatewayFails", func(t *testing.T) {
		if err := gateway.kill(t.Context()); err != nil {
			t.Fatal(err)
		}

		env.expectOutage(t, "the tunnel to west is down", env.onGateway, env.onWorker)
		if out, _ := env.spillway(t.Context(), "status", "--context", west); strings.Contains(out, "UDP 5380") {
			t.Errorf("west blames a port that is open:\n%s", out)
		}
	})
	if err := gateway.start(t.Context()); err != nil {
		t.Fatal(err)
	}
	env.awaitNetwork(t)
}

// newOutageEnv returns an outageEnv whose worker has no agent yet, and has never reached a gateway.
func newOutageEnv(t *testing.T) *outageEnv {
	env := &outageEnv{testEnv: newEnv(t, lab.ClusterOptions{Name: east, Real: 1, PodCIDR: "10.1.0.0/16"},
		lab.ClusterOptions{Name: west, Real: 3, PodCIDR: "10.1.0.0/16"})}
	nodes := env.clusters[west].Nodes
	env.worker = nodes[2]
	env.loadDoctorImage(t)
	if err := env.agents[env.worker].kill(t.Context()); err != nil {
		t.Fatal(err)
	}
	if out, err := env.peer(t.Context(), west); err != nil {
		t.Fatalf("peer: %v\n%s", err, out)
	}

	env.namespace = env.createNamespace(t, "web")
	inService := func(pod *corev1.Pod) { pod.Labels["app"] = "web" }
	env.client = env.createPods(t, env.namespace, "client", "", 1)[0]
	env.createPods(t, env.namespace, "home", "", 1, inService)
	env.cordonAllBut(t, nodes[0])
	env.onGateway = env.createPods(t, env.namespace, "gateway", west, 1, inService)[0]
	env.cordonAllBut(t, env.worker)
	env.onWorker = env.createPods(t, env.namespace, "worker", west, 1, inService)[0]
	framework.Eventually(t, waitTimeout, "all pods are Ready", env.areReady(env.onGateway, env.onWorker))

	service, err := env.clusters[east].Kube.CoreV1().Services(env.namespace).Get(t.Context(), "web", metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	env.service = netip.AddrPortFrom(netip.MustParseAddr(service.Spec.ClusterIP), podPort)
	return env
}

func (env *outageEnv) loadDoctorImage(t *testing.T) {
	image := realnode.Image{Name: doctorImage, Program: filepath.Join(env.bin, "spillwayd")}
	for _, node := range []string{env.clusters[east].Nodes[0], env.worker} {
		if err := env.lab.RealNodes().Load(t.Context(), node, image); err != nil {
			t.Fatal(err)
		}
	}
}

func (env *outageEnv) cordonAllBut(t *testing.T, open string) {
	provider := env.clusters[west]
	for _, node := range provider.Nodes {
		patch := fmt.Appendf(nil, `{"spec":{"unschedulable":%t}}`, node != open)
		if _, err := provider.Kube.CoreV1().Nodes().Patch(t.Context(), node, types.MergePatchType, patch, metav1.PatchOptions{}); err != nil {
			t.Fatal(err)
		}
	}
}

// setWorkerFirewall makes the worker drop the incoming packets that match, and no others.
func (env *outageEnv) setWorkerFirewall(t *testing.T, matches ...string) {
	t.Helper()
	rules := []string{"add table inet firewall", "delete table inet firewall", "add table inet firewall",
		"add chain inet firewall ports { type filter hook input priority -50; }"}
	for _, match := range matches {
		rules = append(rules, "add rule inet firewall ports "+match+" drop")
	}

	if out, err := env.nodeShell(t.Context(), env.worker, "nft '"+strings.Join(rules, "; ")+"'"); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
}

// hasReadyCondition checks the Ready condition of pods at home.
func (env *outageEnv) hasReadyCondition(status corev1.ConditionStatus, message string, pods []*caller) func(context.Context) error {
	return func(ctx context.Context) error {
		for _, c := range pods {
			pod, err := env.clusters[east].Kube.CoreV1().Pods(env.namespace).Get(ctx, c.pod, metav1.GetOptions{})
			if err != nil {
				return err
			}

			ready := podstatus.Condition(pod, corev1.PodReady)
			if ready == nil || ready.Status != status || !strings.Contains(ready.Message, message) {
				return fmt.Errorf("pod %s has the condition %v", pod.Name, ready)
			}
		}
		return nil
	}
}

func (env *outageEnv) areReady(pods ...*caller) func(context.Context) error {
	return env.hasReadyCondition(corev1.ConditionTrue, "", pods)
}

// callService makes enough requests to reach every endpoint of the Service.
func (env *outageEnv) callService(context.Context) error {
	for range 40 {
		if result := env.client.call(call{Proto: "tcp", To: env.service, Size: 100}); result.Error != "" {
			return errors.New(result.Error)
		}
	}
	return nil
}

// expectOutage checks that pods leave the Service no later than those of a partitioned node, and that no request fails
// from then on.
func (env *outageEnv) expectOutage(t *testing.T, cause string, pods ...*caller) {
	t.Helper()
	took := framework.Eventually(t, nodeMonitorGracePeriod, "the pods are not Ready", env.hasReadyCondition(corev1.ConditionFalse, cause, pods))
	t.Logf("the pods were not Ready after %s", took.Round(time.Second))

	framework.Eventually(t, requestTimeout, "kube-proxy drops the endpoints", env.callService)
	neverFails(t, 8*time.Second, "a request through the Service", env.callService)
}

func (env *outageEnv) expectDiagnosis(t *testing.T) {
	t.Helper()
	cause := "node " + env.worker + " cannot reach a gateway on UDP 5380"
	for _, cluster := range []string{east, west} {
		out, _ := env.spillway(t.Context(), "status", "--context", cluster)
		t.Log(out)
		if !strings.Contains(out, cause) {
			t.Errorf("the status of %s lacks %q", cluster, cause)
		}
	}

	out, err := env.spillway(t.Context(), "doctor", "--context", east, "--remote-context", west, "--pods", "--image", doctorImage)
	t.Log(out)
	if want := `the path fails at "node to gateway": east: in the peer, ` + cause; err == nil || !strings.Contains(out, want) {
		t.Errorf("doctor does not fail with %q", want)
	}
}

// awaitNetwork waits until the offloaded pods are Ready and reachable. A replaced twin would lack its caller, and not answer.
func (env *outageEnv) awaitNetwork(t *testing.T) {
	t.Helper()
	framework.Eventually(t, waitTimeout, "all pods are Ready again", env.areReady(env.onGateway, env.onWorker))
	env.awaitConnectivity(t, []*caller{env.client}, []*caller{env.onGateway, env.onWorker})
}
