//go:build linux

package joined

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/wait"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"
	mcsclient "sigs.k8s.io/mcs-api/pkg/client/clientset/versioned/typed/apis/v1beta1"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	peeringclient "github.com/spillway-dev/spillway/peering/v1alpha1/client"
)

// exchange is a fixture: a namespace in each cluster, with a Service "web" and one backend pod. east exchanges these
// Services with both providers.
type exchange struct {
	*testEnv
	ns      string
	mcs     map[string]mcsclient.MulticlusterV1beta1Interface
	web     map[string]*caller // the Service's backends
	clients map[string]*caller // separate pods, because hairpin traffic is masqueraded to the node's address
}

// TestExchange checks that, in each cluster, an exported Service is served by the pods of that cluster and its peers,
// and by no others. Pods that are not exported stay unreachable.
func TestExchange(t *testing.T) {
	x := newExchange(t, sharedEnv(t))
	x.export(t, west)
	if out, err := x.spillway(t.Context(), "export", "web", "-n", x.ns, "--context", east, "--timeout", waitTimeout.String()); err != nil {
		t.Fatalf("export: %v\n%s", err, out)
	}
	x.awaitBackends(t, east, east, west)
	x.awaitBackends(t, west, east, west)
	x.awaitBackends(t, far, east) // far and west have no Peering

	out, err := x.spillway(t.Context(), "status", "services", "-n", x.ns, "--context", east)
	if shown := strings.Join(strings.Fields(out), " "); err != nil || !strings.Contains(shown, "here 1, west 1 exported to far, west") {
		t.Errorf("status services: %v\n%s", err, out)
	}
	out, err = x.spillway(t.Context(), "explain", "service/web", "-n", x.ns, "--context", east)
	if err != nil || !strings.Contains(out, "is served by 2 clusters: here, west.") || strings.Count(out, " has it\n") != 2 {
		t.Errorf("explain: %v\n%s", err, out)
	}
	t.Run("NewExport", func(t *testing.T) { x.exportNew(t, "new") })
	t.Run("TypeConflict", x.testTypeConflict)
	t.Run("Names", x.testNames)
	t.Run("Offloaded", x.testOffloaded)
	t.Run("Headless", x.testHeadless)
	t.Run("Reported", x.testProblemsReported)
	t.Run("Fallback", x.testFallback)
	t.Run("PublicName", x.testPublicName)
	t.Run("UnexportedUnreachable", x.testUnexportedUnreachable)
	t.Run("ControllerRestart", x.testControllerRestart)
	t.Run("Unexport", x.testUnexport)
}

func newExchange(t testing.TB, env *testEnv) *exchange {
	t.Helper()
	x := &exchange{testEnv: env, ns: strings.ToLower(t.Name()), mcs: map[string]mcsclient.MulticlusterV1beta1Interface{},
		web: map[string]*caller{}, clients: map[string]*caller{}}
	if podNetwork(0) != "" {
		x.ns += "-other"
	}

	for name, cluster := range env.clusters {
		client, err := mcsclient.NewForConfig(cluster.Config())
		if err != nil {
			t.Fatal(err)
		}

		x.mcs[name] = client
		namespaces := cluster.Kube.CoreV1().Namespaces()
		if _, err := namespaces.Create(t.Context(), &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: x.ns}},
			metav1.CreateOptions{}); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = namespaces.Delete(context.Background(), x.ns, metav1.DeleteOptions{}) })

		service := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: "web"}, Spec: corev1.ServiceSpec{
			Selector: map[string]string{"app": "web"}, Ports: []corev1.ServicePort{{Name: "tcp", Port: podPort}},
		}}
		if _, err := cluster.Kube.CoreV1().Services(x.ns).Create(t.Context(), service, metav1.CreateOptions{}); err != nil {
			t.Fatal(err)
		}
	}

	for name := range env.clusters {
		x.web[name] = x.createPod(t, name, "web")
		x.clients[name] = x.createPod(t, name, "client")
	}

	x.setExchangedNamespaces(t, x.ns)
	t.Cleanup(func() { x.setExchangedNamespaces(t, "none") })
	return x
}

// setExchangedNamespaces sets the namespaces whose Services east exchanges with both providers.
func (x *exchange) setExchangedNamespaces(t testing.TB, services string) {
	t.Helper()
	for _, provider := range []string{west, far} {
		if out, err := x.spillway(context.Background(), "peer", "--context", east, "--remote-context", provider,
			"--services", services, "--timeout", waitTimeout.String()); err != nil {
			t.Errorf("peer --services %s: %v\n%s", services, err, out)
		}
	}
}

// createPod creates a pod of an app on a cluster's first node and starts a caller in it.
func (x *exchange) createPod(t testing.TB, cluster, app string) *caller {
	t.Helper()
	pods := x.clusters[cluster].Kube.CoreV1().Pods(x.ns)
	node := x.clusters[cluster].Nodes[0]
	pod := appPod(x.ns+"-"+app+"-"+cluster, app)
	pod.Spec.NodeName = node
	framework.Eventually(t, waitTimeout, "pod "+pod.Name+" is created", func(ctx context.Context) error {
		_, err := pods.Create(ctx, pod, metav1.CreateOptions{}) // fails until the namespace has its ServiceAccount
		return err
	})
	return enterPod(t, pods, pod.Name)
}

func (x *exchange) export(t *testing.T, cluster string) {
	t.Helper()
	export := &mcs.ServiceExport{ObjectMeta: metav1.ObjectMeta{Name: "web"}}
	if _, err := x.mcs[cluster].ServiceExports(x.ns).Create(t.Context(), export, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
}

// importAddr returns the address of the ServiceImport "web" in a cluster.
func (x *exchange) importAddr(ctx context.Context, cluster string) (netip.AddrPort, error) {
	imported, err := x.mcs[cluster].ServiceImports(x.ns).Get(ctx, "web", metav1.GetOptions{})
	if err != nil {
		return netip.AddrPort{}, err
	}
	if len(imported.Spec.IPs) == 0 {
		return netip.AddrPort{}, errors.New("the ServiceImport has no address")
	}
	a, err := netip.ParseAddr(imported.Spec.IPs[0])
	return netip.AddrPortFrom(a, podPort), err
}

// awaitBackends waits until calls to the import in a cluster reach the pods of exactly the clusters in from. The source
// address that a backend sees identifies its cluster.
func (x *exchange) awaitBackends(t *testing.T, cluster string, from ...string) {
	t.Helper()
	c := x.clients[cluster]
	want := map[string]bool{}
	for _, backend := range from {
		seen := c.addr
		if backend != cluster {
			seen = x.aliasOf(t, backend, cluster, c.addr)
		}
		want[seen.String()] = true
	}

	if len(want) != len(from) {
		t.Fatalf("several clusters see the same source address: %v", want)
	}

	framework.Eventually(t, waitTimeout, fmt.Sprintf("%v answer in %s", from, cluster), func(ctx context.Context) error {
		to, err := x.importAddr(ctx, cluster)
		if err != nil {
			return err
		}

		got := map[string]bool{}
		for range 12 {
			a := c.call(call{Proto: "tcp", To: to, Size: 10, Brief: true})
			if a.Error != "" {
				return errors.New(a.Error)
			}
			got[a.Source] = true
		}

		if !maps.Equal(got, want) {
			return fmt.Errorf("the caller was seen as %v, want %v", slices.Sorted(maps.Keys(got)), slices.Sorted(maps.Keys(want)))
		}
		return nil
	})
}

// testTypeConflict checks that a newer export of another type leaves the import's type unchanged and reports a
// conflict. It also checks that an export restricted to another peer is not imported.
func (x *exchange) testTypeConflict(t *testing.T) {
	services := x.clusters[far].Kube.CoreV1().Services(x.ns)
	if err := services.Delete(t.Context(), "web", metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}

	older, err := x.mcs[east].ServiceExports(x.ns).Get(t.Context(), "web", metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}

	// A creationTimestamp has whole seconds, and the cluster ID breaks a tie.
	framework.Eventually(t, waitTimeout, "a new export would be newer than that of east", func(context.Context) error {
		if time.Since(older.CreationTimestamp.Time) < time.Second {
			return errors.New("it would have the same creationTimestamp")
		}
		return nil
	})

	x.export(t, far) // before its Service exists
	x.awaitExportCondition(t, far, mcs.ServiceExportConditionValid, metav1.ConditionFalse, string(mcs.ServiceExportReasonNoService))
	headless := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: "web"}, Spec: corev1.ServiceSpec{
		ClusterIP: corev1.ClusterIPNone, Selector: map[string]string{"app": "web"},
		Ports: []corev1.ServicePort{{Name: "tcp", Port: podPort}},
	}}
	if _, err := services.Create(t.Context(), headless, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}

	x.awaitExportCondition(t, far, mcs.ServiceExportConditionConflict, metav1.ConditionTrue, string(mcs.ServiceExportReasonTypeConflict))
	x.awaitExportCondition(t, far, mcs.ServiceExportConditionReady, metav1.ConditionTrue, string(mcs.ServiceExportReasonExported))
	x.awaitImportedFrom(t, east, east, west, far)
	x.awaitBackends(t, west, east, west)
	if _, err := x.importAddr(t.Context(), far); err != nil {
		t.Fatalf("the newer export has changed the import in its own cluster: %v", err)
	}

	export, err := x.mcs[far].ServiceExports(x.ns).Get(t.Context(), "web", metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}

	export.Annotations = map[string]string{v1alpha1.AnnotationExportTo: "nobody"}
	if _, err := x.mcs[far].ServiceExports(x.ns).Update(t.Context(), export, metav1.UpdateOptions{}); err != nil {
		t.Fatal(err)
	}
	x.awaitImportedFrom(t, east, east, west)
}

// awaitImportedFrom waits until the import in a cluster lists exactly the clusters in from.
func (x *exchange) awaitImportedFrom(t *testing.T, cluster string, from ...string) {
	t.Helper()
	var want []string
	for _, name := range from {
		id, err := peeringclient.OwnID(t.Context(), x.clusters[name].Kube)
		if err != nil {
			t.Fatal(err)
		}
		want = append(want, id)
	}

	slices.Sort(want)
	framework.Eventually(t, waitTimeout, fmt.Sprintf("%s imports from %v", cluster, from), func(ctx context.Context) error {
		imported, err := x.mcs[cluster].ServiceImports(x.ns).Get(ctx, "web", metav1.GetOptions{})
		if err != nil {
			return err
		}

		var got []string
		for _, c := range imported.Status.Clusters {
			got = append(got, c.Cluster)
		}

		if !slices.Equal(got, want) {
			return fmt.Errorf("got clusters %v, want %v", got, want)
		}
		return nil
	})
}

func (x *exchange) awaitExportCondition(t *testing.T, cluster string, kind mcs.ServiceExportConditionType,
	status metav1.ConditionStatus, reason string) {
	t.Helper()
	framework.Eventually(t, waitTimeout, fmt.Sprintf("the export of %s is %s=%s, %s", cluster, kind, status, reason),
		func(ctx context.Context) error {
			export, err := x.mcs[cluster].ServiceExports(x.ns).Get(ctx, "web", metav1.GetOptions{})
			if err != nil {
				return err
			}
			if c := meta.FindStatusCondition(export.Status.Conditions, string(kind)); c == nil || c.Status != status || c.Reason != reason {
				return fmt.Errorf("got conditions %+v", export.Status.Conditions)
			}
			return nil
		})
}

// testNames checks that CoreDNS resolves imports once it is configured for clusterset.local. So does each node's agent,
// for clusters whose DNS server cannot.
func (x *exchange) testNames(t *testing.T) {
	kube := x.clusters[east].Kube
	configs := kube.CoreV1().ConfigMaps(metav1.NamespaceSystem)
	config, err := configs.Get(t.Context(), "coredns", metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}

	config.Data["Corefile"] = strings.Replace(config.Data["Corefile"], "kubernetes cluster.local",
		"kubernetes clusterset.local cluster.local", 1)
	config.Data["Corefile"] = strings.Replace(config.Data["Corefile"], "ttl 5", "multicluster clusterset.local\n        ttl 5", 1)
	if !strings.Contains(config.Data["Corefile"], "multicluster") {
		t.Fatalf("unexpected Corefile in the lab: %s", config.Data["Corefile"])
	}
	if _, err := configs.Update(t.Context(), config, metav1.UpdateOptions{}); err != nil {
		t.Fatal(err)
	}

	x.clusters[east].replaceDNS(t)
	c := x.clients[east]
	framework.Eventually(t, waitTimeout, "the import's name resolves", func(ctx context.Context) error {
		to, err := x.importAddr(ctx, east)
		if err != nil {
			return err
		}
		if got := c.call(call{Proto: "lookup", Name: "web." + x.ns + ".svc.clusterset.local.", QType: dns.TypeA,
			ResolvConf: c.resolvConf()}); !strings.HasSuffix(got.Source, " A "+to.Addr().String()) {
			return fmt.Errorf("the name resolves to %q, want the ServiceImport's address %s: %s", got.Source, to.Addr(), got.Error)
		}
		return nil
	})

	servers := map[string]call{"": {ResolvConf: c.resolvConf()},
		" through the agent": {To: netip.MustParseAddrPort(v1alpha1.SetNameserver4)}}
	headless := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: "direct",
		Labels: map[string]string{"mirror.linkerd.io/exported": "true"}}, Spec: corev1.ServiceSpec{
		ClusterIP: corev1.ClusterIPNone, Selector: map[string]string{"app": "web"},
		Ports: []corev1.ServicePort{{Name: "tcp", Port: podPort}},
	}}

	services := x.clusters[west].Kube.CoreV1().Services(x.ns)
	if _, err := services.Create(t.Context(), headless, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}

	id, err := peeringclient.OwnID(t.Context(), x.clusters[west].Kube)
	if err != nil {
		t.Fatal(err)
	}

	pod := x.aliasOf(t, east, west, x.web[west].addr).String()
	zone := "." + x.ns + ".svc.clusterset.local."
	for _, row := range []struct {
		name string
		kind uint16
		want string
	}{
		{"_tcp._tcp.web" + zone, dns.TypeSRV, fmt.Sprintf(" %d web%s", podPort, zone)},
		{"direct" + zone, dns.TypeA, " A " + pod},
		{strings.ReplaceAll(x.web[west].addr.String(), ".", "-") + "." + id + ".direct" + zone, dns.TypeA, " A " + pod},
	} {
		for via, query := range servers {
			query.Proto = "lookup"
			query.Name = row.name
			query.QType = row.kind
			framework.Eventually(t, waitTimeout, row.name+" resolves"+via, func(context.Context) error {
				if got := c.call(query); !strings.HasSuffix(got.Source, row.want) {
					return fmt.Errorf("%q, want %q: %s", got.Source, row.want, got.Error)
				}
				return nil
			})
		}
	}

	if a := c.call(call{Proto: "tcp", To: netip.AddrPortFrom(netip.MustParseAddr(pod), podPort), Size: 10,
		Timeout: requestTimeout}); a.Error != "" {
		t.Errorf("the pod of a headless Service does not answer: %s", a.Error)
	}
	if err := services.Delete(t.Context(), "direct", metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
}

// testFallback checks that a local Service falls back to the other cluster while it has no ready endpoint, and switches
// back automatically. west exports its Service with Cilium's annotation.
func (x *exchange) testFallback(t *testing.T) {
	service := func(cluster, app string, annotations map[string]string) *corev1.Service {
		created, err := x.clusters[cluster].Kube.CoreV1().Services(x.ns).Create(t.Context(), &corev1.Service{
			ObjectMeta: metav1.ObjectMeta{Name: "both", Annotations: annotations},
			Spec: corev1.ServiceSpec{Selector: map[string]string{"app": app},
				Ports: []corev1.ServicePort{{Name: "tcp", Port: podPort}}},
		}, metav1.CreateOptions{})
		if err != nil {
			t.Fatal(err)
		}
		return created
	}

	service(west, "web", map[string]string{"service.cilium.io/global": "true"})
	local := service(east, "both", map[string]string{v1alpha1.AnnotationJoin: v1alpha1.JoinFallback})
	to := netip.AddrPortFrom(netip.MustParseAddr(local.Spec.ClusterIP), podPort)
	c := x.clients[east]
	alias := x.aliasOf(t, west, east, c.addr)

	answers := func(from netip.Addr) func(context.Context) error {
		return func(context.Context) error {
			for range 5 {
				if a := c.call(call{Proto: "tcp", To: to, Size: 10, Brief: true}); a.Source != from.String() {
					return fmt.Errorf("the caller was seen as %s, want %s: %s", a.Source, from, a.Error)
				}
			}
			return nil
		}
	}

	framework.Eventually(t, waitTimeout, "the other cluster answers", answers(alias))
	own := x.createPod(t, east, "both")
	framework.Eventually(t, waitTimeout, "the local pod answers", answers(c.addr))
	if err := x.clusters[east].Kube.CoreV1().Pods(x.ns).Delete(t.Context(), own.pod, metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}

	framework.Eventually(t, waitTimeout, "the other cluster answers again", answers(alias))
	for _, cluster := range []string{west, east} { // testUnexport expects no remaining exports
		if err := x.clusters[cluster].Kube.CoreV1().Services(x.ns).Delete(t.Context(), "both", metav1.DeleteOptions{}); err != nil {
			t.Fatal(err)
		}
	}
}

// testUnexportedUnreachable checks that a pod behind no exported Service is unreachable, even though its cluster
// exports other Services.
func (x *exchange) testUnexportedUnreachable(t *testing.T) {
	private := x.createPod(t, east, "private")
	to := netip.AddrPortFrom(x.aliasOf(t, west, east, private.addr), podPort)
	if a := x.clients[west].call(call{Proto: "tcp", To: to, Size: 10, Brief: true}); a.Error == "" {
		t.Errorf("a pod of %s reaches %s, which is not exported", west, to)
	}
}

// testControllerRestart checks that a controller that starts while the peer's API server is down keeps the imports from
// that peer.
func (x *exchange) testControllerRestart(t *testing.T) {
	if err := x.clusters[west].Kill(t.Context(), lab.APIServer); err != nil {
		t.Fatal(err)
	}

	restartAPIServer := func() error { return x.clusters[west].Restart(context.Background(), lab.APIServer) }
	to, err := x.importAddr(t.Context(), east)
	if err := errors.Join(err, x.clusters[east].Restart(t.Context(), lab.Spillwayd)); err != nil {
		t.Fatal(errors.Join(err, restartAPIServer()))
	}
	defer func() {
		if err := restartAPIServer(); err != nil {
			t.Fatal(err)
		}
		x.awaitBackends(t, east, east, west)
		x.clusters[west].resetAPIClients(t)
	}()

	neverFails(t, 5*time.Second, "calls are answered", func(context.Context) error {
		if a := x.clients[east].call(call{Proto: "tcp", To: to, Size: 10, Timeout: requestTimeout}); a.Error != "" {
			return errors.New(a.Error)
		}
		return nil
	})
}

// testUnexport checks that deleting an export removes it from all clusters and makes its pods unreachable again.
func (x *exchange) testUnexport(t *testing.T) {
	if err := x.mcs[east].ServiceExports(x.ns).Delete(t.Context(), "web", metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}

	x.awaitBackends(t, west, west)
	x.awaitBackends(t, east, west)
	to := netip.AddrPortFrom(x.aliasOf(t, west, east, x.web[east].addr), podPort)
	framework.Eventually(t, waitTimeout, "the pod is unreachable", func(context.Context) error {
		if a := x.clients[west].call(call{Proto: "tcp", To: to, Size: 10, Brief: true}); a.Error == "" {
			return fmt.Errorf("the pod still answers at %s", to)
		}
		return nil
	})

	if err := x.mcs[west].ServiceExports(x.ns).Delete(t.Context(), "web", metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}

	for cluster, client := range x.mcs {
		framework.Eventually(t, waitTimeout, cluster+" imports nothing", func(ctx context.Context) error {
			list, err := client.ServiceImports(x.ns).List(ctx, metav1.ListOptions{})
			if err == nil && len(list.Items) > 0 && !(cluster == far && len(list.Items[0].Status.Clusters) == 1) {
				err = fmt.Errorf("%+v", list.Items[0].Status)
			}
			return err
		})
	}
}

// exportNew exports a new Service from west, waits until it answers in east, and deletes the export. It returns the
// time until the answer.
func (x *exchange) exportNew(t testing.TB, name string) time.Duration {
	t.Helper()
	service := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: corev1.ServiceSpec{
		Selector: map[string]string{"app": "web"}, Ports: []corev1.ServicePort{{Name: "tcp", Port: podPort}},
	}}
	if _, err := x.clusters[west].Kube.CoreV1().Services(x.ns).Create(t.Context(), service, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}

	exports := x.mcs[west].ServiceExports(x.ns)
	began := time.Now()
	if _, err := exports.Create(t.Context(), &mcs.ServiceExport{ObjectMeta: metav1.ObjectMeta{Name: name}},
		metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}

	problem := ""
	if err := wait.PollUntilContextTimeout(t.Context(), 10*time.Millisecond, waitTimeout, true, func(ctx context.Context) (bool, error) {
		imported, err := x.mcs[east].ServiceImports(x.ns).Get(ctx, name, metav1.GetOptions{})
		if err != nil || len(imported.Spec.IPs) == 0 {
			problem = fmt.Sprintf("no ServiceImport with an address: %v", err)
			return false, nil
		}

		// The timeout grows with the wait: a dropped SYN adds little to the result, and a slow machine still gets its
		// answer.
		to := netip.AddrPortFrom(netip.MustParseAddr(imported.Spec.IPs[0]), podPort)
		timeout := max(20*time.Millisecond,
			time.Since(began)/20)
		problem = x.clients[east].call(call{Proto: "tcp", To: to, Size: 10, Timeout: timeout}).Error
		return problem == "", nil
	}); err != nil {
		t.Fatalf("%s does not answer: %v: %s", name, err, problem)
	}

	took := time.Since(began)
	if err := exports.Delete(t.Context(), name, metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	return took
}
