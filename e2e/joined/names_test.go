//go:build linux

package joined

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// dnsForwarderIP is the address at which nodes serve DNS to tenant pods.
const dnsForwarderIP = "169.254.83.53"

// TestHomeDNSRenamed covers a tenant namespace whose name differs from that at home. A twin must resolve home's names
// and have home's search domains, while the provider's own pods still resolve the provider's Services.
func TestHomeDNSRenamed(t *testing.T) {
	env := sharedEnv(t)
	ns := env.createNamespace(t, "front")
	home := env.createPods(t, ns, "home", "", 1)[0]
	away := env.createPods(t, ns, "front", west, 1)[0]
	remote := env.remoteNamespace(t, west, ns)
	if remote == ns {
		t.Fatalf("namespace %s is called %s at %s too", ns, remote, west)
	}
	env.createHeadlessService(t, ns)
	front := env.awaitClusterIP(t, west, remote, "front")
	ptr, err := dns.ReverseAddr(front)
	if err != nil {
		t.Fatal(err)
	}
	fqdn := "front." + ns + ".svc.cluster.local."
	wants := []struct {
		kind       uint16
		name, want string
	}{
		{dns.TypeA, "front", fqdn + " A " + front},
		{dns.TypeA, "front." + ns, fqdn + " A " + front},
		{dns.TypeA, strings.TrimSuffix(fqdn, "."), fqdn + " A " + front},
		{dns.TypeA, fqdn, fqdn + " A " + front},
		{dns.TypeA, "db-0.db", "db-0.db." + ns + ".svc.cluster.local. A " + env.awaitTwin(t, remote, "db-0").Status.PodIP},
		{dns.TypeSRV, "_port._tcp.db", "_port._tcp.db." + ns + ".svc.cluster.local. SRV 0 100 7000 db-0.db." + ns + ".svc.cluster.local."},
		{dns.TypePTR, ptr, ptr + " PTR " + fqdn},
		{dns.TypeA, "front." + remote + ".svc.cluster.local.", "front." + remote + ".svc.cluster.local. A " + front},
	}
	for _, row := range wants {
		env.awaitDNSAnswer(t, away, row.kind, row.name, row.want)
	}
	if got := away.call(call{Proto: "lookup", Name: "none", QType: dns.TypeA, ResolvConf: away.resolvConf(),
		Timeout: requestTimeout}); !strings.Contains(got.Error, "NXDOMAIN") {
		t.Errorf("lookup of a nonexistent Service: got %+v, want NXDOMAIN", got)
	}
	atHome := home.searchDomains(t)
	inTwin := away.searchDomains(t)
	if !slices.Equal(inTwin, atHome[:min(len(atHome), len(inTwin))]) {
		t.Errorf("the twin's search domains are %q, want those at home, %q", inTwin, atHome)
	}
	env.expectProviderDNSUnchanged(t, ns, env.awaitTwin(t, remote, away.pod).Spec.NodeName, "front."+ns+".svc.cluster.local.")

	node := env.awaitTwin(t, remote, away.pod).Spec.NodeName
	if err := env.agents[node].kill(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := env.agents[node].start(t.Context()); err != nil {
		t.Fatal(err)
	}
	env.awaitDNSAnswer(t, away, dns.TypeA, "front", fqdn+" A "+front)
}

// createHeadlessService creates the headless Service "db" and one backend pod that runs in west.
func (env *testEnv) createHeadlessService(t *testing.T, ns string) {
	t.Helper()
	kube := env.clusters[east].Kube
	svc := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: "db"}, Spec: corev1.ServiceSpec{
		ClusterIP: corev1.ClusterIPNone, Selector: map[string]string{"app": "db"},
		Ports: []corev1.ServicePort{{Name: "port", Port: podPort}},
	}}
	if _, err := kube.CoreV1().Services(ns).Create(t.Context(), svc, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}

	pod := appPod("db-0", "db")
	pod.Spec.Hostname = "db-0"
	pod.Spec.Subdomain = "db"
	pod.Spec.NodeSelector = framework.NodeSelector("spillway-" + west)
	pod.Spec.Tolerations = []corev1.Toleration{{Key: v1alpha1.TaintVirtualNode, Operator: corev1.TolerationOpExists}}
	if _, err := kube.CoreV1().Pods(ns).Create(t.Context(), pod, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
}

// awaitTwin waits until a pod's twin is running in west.
func (env *testEnv) awaitTwin(t *testing.T, remote, name string) *corev1.Pod {
	t.Helper()
	return awaitRunning(t, env.clusters[west].Kube.CoreV1().Pods(remote), name)
}

func (env *testEnv) awaitClusterIP(t *testing.T, cluster, namespace, name string) string {
	t.Helper()
	var svc *corev1.Service
	framework.Eventually(t, waitTimeout, "Service "+name+" exists in "+cluster, func(ctx context.Context) (err error) {
		svc, err = env.clusters[cluster].Kube.CoreV1().Services(namespace).Get(ctx, name, metav1.GetOptions{})
		return err
	})
	return svc.Spec.ClusterIP
}

// expectProviderDNSUnchanged creates a provider namespace with the name that a tenant uses at home. A pod in it must
// resolve the provider's Service, even when it queries its node's DNS forwarder.
func (env *testEnv) expectProviderDNSUnchanged(t *testing.T, ns, node, name string) {
	t.Helper()
	kube := env.clusters[west].Kube
	_, err := kube.CoreV1().Namespaces().Create(t.Context(), &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: ns}},
		metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = kube.CoreV1().Namespaces().Delete(context.Background(), ns, metav1.DeleteOptions{}) })

	svc := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: "front"},
		Spec: corev1.ServiceSpec{Ports: []corev1.ServicePort{{Port: podPort}}}}
	if svc, err = kube.CoreV1().Services(ns).Create(t.Context(), svc, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}

	framework.Eventually(t, waitTimeout, "the ServiceAccount of the provider's namespace", func(ctx context.Context) error {
		_, err := kube.CoreV1().ServiceAccounts(ns).Get(ctx, "default", metav1.GetOptions{})
		return err
	})
	pod := appPod(ns+"-own", "own")
	pod.Spec.NodeName = node
	if _, err := kube.CoreV1().Pods(ns).Create(t.Context(), pod, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}

	own := enterPod(t, kube.CoreV1().Pods(ns), pod.Name)
	want := name + " A " + svc.Spec.ClusterIP
	env.awaitDNSAnswer(t, own, dns.TypeA, name, want) // through the cluster's DNS server
	got := own.call(call{Proto: "lookup", Name: name, QType: dns.TypeA,
		To: netip.MustParseAddrPort(dnsForwarderIP + ":53"), Timeout: requestTimeout})
	if got.Source != want {
		t.Errorf("in the provider's own pod: %s is %+v, want %s", name, got, want)
	}
}

// awaitDNSAnswer waits until a lookup with the pod's resolver configuration returns want.
func (env *testEnv) awaitDNSAnswer(t *testing.T, c *caller, kind uint16, name, want string) {
	t.Helper()
	framework.Eventually(t, waitTimeout, c.pod+" resolves "+name, func(context.Context) error {
		if got := c.call(call{Proto: "lookup", Name: name, QType: kind, ResolvConf: c.resolvConf()}); got.Source != want {
			return fmt.Errorf("%s is %q, want %q: %s", name, got.Source, want, got.Error)
		}
		return nil
	})
}

// resolvConf returns the host path of the pod's resolv.conf.
func (c *caller) resolvConf() string { return "/proc/" + strconv.Itoa(c.pid) + "/root/etc/resolv.conf" }

func (c *caller) searchDomains(t *testing.T) []string {
	t.Helper()
	config, err := dns.ClientConfigFromFile(c.resolvConf())
	if err != nil {
		text, _ := os.ReadFile(c.resolvConf())
		t.Fatalf("%v: %s", err, text)
	}
	return config.Search
}

// lookup queries like the pod's resolver: it tries the search list at the first nameserver. Without ResolvConf, it
// queries c.To for the exact name.
func (c call) lookup() callResult {
	names := []string{c.Name}
	server := c.To.String()
	if c.ResolvConf != "" {
		config, err := dns.ClientConfigFromFile(c.ResolvConf)
		if err != nil {
			return callResult{Error: err.Error()}
		}
		names = config.NameList(c.Name)
		server = net.JoinHostPort(config.Servers[0], config.Port)
	}

	client := dns.Client{Timeout: cmp.Or(c.Timeout, 5*time.Second)}
	last := ""
	for _, name := range names {
		answer, _, err := client.Exchange((&dns.Msg{}).SetQuestion(name, c.QType), server)
		if err != nil {
			return callResult{Error: fmt.Sprintf("%s at %s: %v", name, server, err)}
		}

		if len(answer.Answer) > 0 {
			if c.LastRecord {
				slices.Reverse(answer.Answer)
			}
			fields := strings.Fields(answer.Answer[0].String()) // name, TTL, class, type, data
			return callResult{Source: strings.Join(append(fields[:1:1], fields[3:]...), " ")}
		}
		last += name + " " + dns.RcodeToString[answer.Rcode] + ", "
	}

	return callResult{Error: last + "at " + server}
}
