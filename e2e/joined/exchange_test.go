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

// exchange is a namespace in each cluster, with a Service web and a pod behind it. east exchanges its Services with both others.
type exchange struct {
	*world
	ns   string
	mcs  map[string]mcsclient.MulticlusterV1beta1Interface
	web  map[string]*caller // behind the Service
	pods map[string]*caller // beside it: who calls himself through a Service is seen as his node
}

// TestExchange: a Service that clusters export answers in each of them from the pods of all that it is peered with, and from nobody else's. What is not
// exported stays closed.
func TestExchange(t *testing.T) {
	x := newExchange(t, theWorld(t))
	x.export(t, west)
	if out, err := x.spillway(t.Context(), "export", "web", "-n", x.ns, "--context", east, "--timeout", soon.String()); err != nil {
		t.Fatalf("export: %v\n%s", err, out)
	}
	x.answers(t, east, east, west)
	x.answers(t, west, east, west)
	x.answers(t, far, east) // far and west have no Peering

	out, err := x.spillway(t.Context(), "status", "services", "-n", x.ns, "--context", east)
	if shown := strings.Join(strings.Fields(out), " "); err != nil || !strings.Contains(shown, "here 1, west 1 exported to far, west") {
		t.Errorf("status services: %v\n%s", err, out)
	}
	out, err = x.spillway(t.Context(), "explain", "service/web", "-n", x.ns, "--context", east)
	if err != nil || !strings.Contains(out, "answers in 2 clusters: here, west.") || strings.Count(out, " has it\n") != 2 {
		t.Errorf("explain: %v\n%s", err, out)
	}
	t.Run("NewExport", func(t *testing.T) { x.exportNew(t, "new") })
	t.Run("Disagree", x.disagree)
	t.Run("Names", x.names)
	t.Run("Offloaded", x.offloaded)
	t.Run("Headless", x.headless)
	t.Run("Reported", x.reported)
	t.Run("UsualName", x.usualName)
	t.Run("PublicName", x.publicName)
	t.Run("Closed", x.closed)
	t.Run("Restarted", x.restarted)
	t.Run("Ended", x.ended)
}

func newExchange(t testing.TB, w *world) *exchange {
	t.Helper()
	x := &exchange{world: w, ns: strings.ToLower(t.Name()), mcs: map[string]mcsclient.MulticlusterV1beta1Interface{}, web: map[string]*caller{}, pods: map[string]*caller{}}
	if network(0) != "" {
		x.ns += "-other"
	}
	for name, side := range w.sides {
		client, err := mcsclient.NewForConfig(side.Config())
		if err != nil {
			t.Fatal(err)
		}
		x.mcs[name] = client
		namespaces := side.Kube.CoreV1().Namespaces()
		if _, err := namespaces.Create(t.Context(), &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: x.ns}}, metav1.CreateOptions{}); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = namespaces.Delete(context.Background(), x.ns, metav1.DeleteOptions{}) })
		service := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: "web"}, Spec: corev1.ServiceSpec{
			Selector: map[string]string{"app": "web"}, Ports: []corev1.ServicePort{{Name: "tcp", Port: podPort}},
		}}
		if _, err := side.Kube.CoreV1().Services(x.ns).Create(t.Context(), service, metav1.CreateOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	for name := range w.sides {
		x.web[name], x.pods[name] = x.pod(t, name, "web"), x.pod(t, name, "client")
	}
	x.peerWith(t, x.ns)
	t.Cleanup(func() { x.peerWith(t, "none") })
	return x
}

// peerWith has east exchange the Services of some namespaces with both others.
func (x *exchange) peerWith(t testing.TB, services string) {
	t.Helper()
	for _, provider := range []string{west, far} {
		if out, err := x.spillway(context.Background(), "peer", "--context", east, "--remote-context", provider, "--services", services, "--timeout", soon.String()); err != nil {
			t.Errorf("peer --services %s: %v\n%s", services, err, out)
		}
	}
}

// pod is one of a cluster itself, of an app.
func (x *exchange) pod(t testing.TB, cluster, app string) *caller {
	t.Helper()
	pods, node := x.sides[cluster].Kube.CoreV1().Pods(x.ns), x.sides[cluster].Nodes[0]
	pod := appPod(x.ns+"-"+app+"-"+cluster, app)
	pod.Spec.NodeName = node
	framework.Eventually(t, soon, "pod "+pod.Name+" can be made", func(ctx context.Context) error {
		_, err := pods.Create(ctx, pod, metav1.CreateOptions{}) // the ServiceAccount comes a moment after the namespace
		return err
	})
	return enterPod(t, pods, pod.Name)
}

func (x *exchange) export(t *testing.T, cluster string) {
	t.Helper()
	wish := &mcs.ServiceExport{ObjectMeta: metav1.ObjectMeta{Name: "web"}}
	if _, err := x.mcs[cluster].ServiceExports(x.ns).Create(t.Context(), wish, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
}

// address is that of the import in a cluster.
func (x *exchange) address(ctx context.Context, cluster string) (netip.AddrPort, error) {
	of, err := x.mcs[cluster].ServiceImports(x.ns).Get(ctx, "web", metav1.GetOptions{})
	if err != nil {
		return netip.AddrPort{}, err
	}
	if len(of.Spec.IPs) == 0 {
		return netip.AddrPort{}, errors.New("the ServiceImport has no address")
	}
	a, err := netip.ParseAddr(of.Spec.IPs[0])
	return netip.AddrPortFrom(a, podPort), err
}

// answers waits until calls to the import in a cluster reach the pods of these clusters, all of them and no others. Who answers shows by how
// it sees the caller.
func (x *exchange) answers(t *testing.T, cluster string, from ...string) {
	t.Helper()
	c, want := x.pods[cluster], map[string]bool{}
	for _, by := range from {
		seen := c.addr
		if by != cluster {
			seen = x.seen(t, by, cluster, c.addr)
		}
		want[seen.String()] = true
	}
	if len(want) != len(from) {
		t.Fatalf("clusters see the caller alike: %v", want)
	}
	framework.Eventually(t, soon, fmt.Sprintf("%v answer in %s", from, cluster), func(ctx context.Context) error {
		to, err := x.address(ctx, cluster)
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

// disagree: a younger export of another type changes nothing, and its ServiceExport says so. One that names another peer stays at home.
func (x *exchange) disagree(t *testing.T) {
	services := x.sides[far].Kube.CoreV1().Services(x.ns)
	if err := services.Delete(t.Context(), "web", metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	x.export(t, far) // before its Service
	x.says(t, far, mcs.ServiceExportConditionValid, metav1.ConditionFalse, string(mcs.ServiceExportReasonNoService))
	headless := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: "web"}, Spec: corev1.ServiceSpec{
		ClusterIP: corev1.ClusterIPNone, Selector: map[string]string{"app": "web"}, Ports: []corev1.ServicePort{{Name: "tcp", Port: podPort}},
	}}
	if _, err := services.Create(t.Context(), headless, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	x.says(t, far, mcs.ServiceExportConditionConflict, metav1.ConditionTrue, string(mcs.ServiceExportReasonTypeConflict))
	x.says(t, far, mcs.ServiceExportConditionReady, metav1.ConditionTrue, string(mcs.ServiceExportReasonExported))
	x.comesFrom(t, east, east, west, far)
	x.answers(t, west, east, west)
	wish, err := x.mcs[far].ServiceExports(x.ns).Get(t.Context(), "web", metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	wish.Annotations = map[string]string{v1alpha1.AnnotationExportTo: "nobody"}
	if _, err := x.mcs[far].ServiceExports(x.ns).Update(t.Context(), wish, metav1.UpdateOptions{}); err != nil {
		t.Fatal(err)
	}
	x.comesFrom(t, east, east, west)
}

// comesFrom waits until an import has the exports of these clusters and no others.
func (x *exchange) comesFrom(t *testing.T, cluster string, from ...string) {
	t.Helper()
	var want []string
	for _, name := range from {
		id, err := peeringclient.OwnID(t.Context(), x.sides[name].Kube)
		if err != nil {
			t.Fatal(err)
		}
		want = append(want, id)
	}
	slices.Sort(want)
	framework.Eventually(t, soon, fmt.Sprintf("%s imports from %v", cluster, from), func(ctx context.Context) error {
		of, err := x.mcs[cluster].ServiceImports(x.ns).Get(ctx, "web", metav1.GetOptions{})
		if err != nil {
			return err
		}
		var got []string
		for _, c := range of.Status.Clusters {
			got = append(got, c.Cluster)
		}
		if !slices.Equal(got, want) {
			return fmt.Errorf("it has %v, want %v", got, want)
		}
		return nil
	})
}

func (x *exchange) says(t *testing.T, cluster string, kind mcs.ServiceExportConditionType, status metav1.ConditionStatus, reason string) {
	t.Helper()
	framework.Eventually(t, soon, fmt.Sprintf("the export of %s is %s=%s, %s", cluster, kind, status, reason), func(ctx context.Context) error {
		wish, err := x.mcs[cluster].ServiceExports(x.ns).Get(ctx, "web", metav1.GetOptions{})
		if err != nil {
			return err
		}
		if c := meta.FindStatusCondition(wish.Status.Conditions, string(kind)); c == nil || c.Status != status || c.Reason != reason {
			return fmt.Errorf("it says %+v", wish.Status.Conditions)
		}
		return nil
	})
}

// names: the cluster's own DNS, told to serve clusterset.local, finds the import by its name. So does the agent of each node, for DNS servers that cannot.
func (x *exchange) names(t *testing.T) {
	kube := x.sides[east].Kube
	configs := kube.CoreV1().ConfigMaps(metav1.NamespaceSystem)
	config, err := configs.Get(t.Context(), "coredns", metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	config.Data["Corefile"] = strings.Replace(config.Data["Corefile"], "kubernetes cluster.local", "kubernetes clusterset.local cluster.local", 1)
	config.Data["Corefile"] = strings.Replace(config.Data["Corefile"], "ttl 5", "multicluster clusterset.local\n        ttl 5", 1)
	if !strings.Contains(config.Data["Corefile"], "multicluster") {
		t.Fatalf("the DNS of the lab is configured otherwise than this test knows: %s", config.Data["Corefile"])
	}
	if _, err := configs.Update(t.Context(), config, metav1.UpdateOptions{}); err != nil {
		t.Fatal(err)
	}
	x.sides[east].replaceDNS(t)
	c := x.pods[east]
	framework.Eventually(t, soon, "the import has a name", func(ctx context.Context) error {
		to, err := x.address(ctx, east)
		if err != nil {
			return err
		}
		if got := c.call(call{Proto: "lookup", Name: "web." + x.ns + ".svc.clusterset.local.", Kind: dns.TypeA, Resolv: c.resolv()}); !strings.HasSuffix(got.Source, " A "+to.Addr().String()) {
			return fmt.Errorf("the name leads to %q, the ServiceImport to %s: %s", got.Source, to.Addr(), got.Error)
		}
		return nil
	})
	servers := map[string]call{"": {Resolv: c.resolv()}, " to agents": {To: netip.MustParseAddrPort(v1alpha1.SetNameserver4)}}
	headless := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: "direct", Labels: map[string]string{"mirror.linkerd.io/exported": "true"}}, Spec: corev1.ServiceSpec{
		ClusterIP: corev1.ClusterIPNone, Selector: map[string]string{"app": "web"}, Ports: []corev1.ServicePort{{Name: "tcp", Port: podPort}},
	}}
	services := x.sides[west].Kube.CoreV1().Services(x.ns)
	if _, err := services.Create(t.Context(), headless, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	id, err := peeringclient.OwnID(t.Context(), x.sides[west].Kube)
	if err != nil {
		t.Fatal(err)
	}
	pod, zone := x.seen(t, east, west, x.web[west].addr).String(), "."+x.ns+".svc.clusterset.local."
	for _, row := range []struct {
		name string
		kind uint16
		want string
	}{
		{"_tcp._tcp.web" + zone, dns.TypeSRV, fmt.Sprintf(" %d web%s", podPort, zone)},
		{"direct" + zone, dns.TypeA, " A " + pod},
		{strings.ReplaceAll(x.web[west].addr.String(), ".", "-") + "." + id + ".direct" + zone, dns.TypeA, " A " + pod},
	} {
		for to, ask := range servers {
			ask.Proto, ask.Name, ask.Kind = "lookup", row.name, row.kind
			framework.Eventually(t, soon, row.name+" is known"+to, func(context.Context) error {
				if got := c.call(ask); !strings.HasSuffix(got.Source, row.want) {
					return fmt.Errorf("%q, want %q: %s", got.Source, row.want, got.Error)
				}
				return nil
			})
		}
	}
	if a := c.call(call{Proto: "tcp", To: netip.AddrPortFrom(netip.MustParseAddr(pod), podPort), Size: 10, Timeout: requestTimeout}); a.Error != "" {
		t.Errorf("the pod of a headless Service does not answer: %s", a.Error)
	}
	if err := services.Delete(t.Context(), "direct", metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
}

// usualName: a Service of home leads to the other cluster while it has no ready endpoint, and comes back by itself. west exports its Service by the
// annotation that users of Cilium have.
func (x *exchange) usualName(t *testing.T) {
	service := func(cluster, app string, notes map[string]string) *corev1.Service {
		made, err := x.sides[cluster].Kube.CoreV1().Services(x.ns).Create(t.Context(), &corev1.Service{
			ObjectMeta: metav1.ObjectMeta{Name: "both", Annotations: notes},
			Spec:       corev1.ServiceSpec{Selector: map[string]string{"app": app}, Ports: []corev1.ServicePort{{Name: "tcp", Port: podPort}}},
		}, metav1.CreateOptions{})
		if err != nil {
			t.Fatal(err)
		}
		return made
	}
	service(west, "web", map[string]string{"service.cilium.io/global": "true"})
	at := service(east, "both", map[string]string{v1alpha1.AnnotationJoin: v1alpha1.JoinFallback})
	to, c := netip.AddrPortFrom(netip.MustParseAddr(at.Spec.ClusterIP), podPort), x.pods[east]
	far := x.seen(t, west, east, c.addr)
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
	framework.Eventually(t, soon, "the other cluster answers", answers(far))
	own := x.pod(t, east, "both")
	framework.Eventually(t, soon, "the own pod answers", answers(c.addr))
	if err := x.sides[east].Kube.CoreV1().Pods(x.ns).Delete(t.Context(), own.pod, metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	framework.Eventually(t, soon, "the other cluster answers again", answers(far))
	for _, cluster := range []string{west, east} { // the end of the test sees no export
		if err := x.sides[cluster].Kube.CoreV1().Services(x.ns).Delete(t.Context(), "both", metav1.DeleteOptions{}); err != nil {
			t.Fatal(err)
		}
	}
}

// closed: a pod that nobody exports is not reached, although the cluster exports others.
func (x *exchange) closed(t *testing.T) {
	private := x.pod(t, east, "private")
	to := netip.AddrPortFrom(x.seen(t, west, east, private.addr), podPort)
	if a := x.pods[west].call(call{Proto: "tcp", To: to, Size: 10, Brief: true}); a.Error == "" {
		t.Errorf("a pod of %s reaches %s, which is not exported", west, to)
	}
}

// restarted: a controller that begins while the peer's API server does not answer takes nothing away of what came from there.
func (x *exchange) restarted(t *testing.T) {
	if err := x.sides[west].Kill(t.Context(), lab.APIServer); err != nil {
		t.Fatal(err)
	}
	back := func() error { return x.sides[west].Restart(context.Background(), lab.APIServer) }
	to, err := x.address(t.Context(), east)
	if err := errors.Join(err, x.sides[east].Restart(t.Context(), lab.Spillwayd)); err != nil {
		t.Fatal(errors.Join(err, back()))
	}
	defer func() {
		if err := back(); err != nil {
			t.Fatal(err)
		}
		x.answers(t, east, east, west)
		x.sides[west].beginAnew(t)
	}()
	neverFails(t, 5*time.Second, "calls are answered", func(context.Context) error {
		if a := x.pods[east].call(call{Proto: "tcp", To: to, Size: 10, Timeout: requestTimeout}); a.Error != "" {
			return errors.New(a.Error)
		}
		return nil
	})
}

// ended: what is exported no longer goes everywhere, and its pods are closed again.
func (x *exchange) ended(t *testing.T) {
	if err := x.mcs[east].ServiceExports(x.ns).Delete(t.Context(), "web", metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	x.answers(t, west, west)
	x.answers(t, east, west)
	to := netip.AddrPortFrom(x.seen(t, west, east, x.web[east].addr), podPort)
	framework.Eventually(t, soon, "the pod is closed", func(context.Context) error {
		if a := x.pods[west].call(call{Proto: "tcp", To: to, Size: 10, Brief: true}); a.Error == "" {
			return fmt.Errorf("it answers at %s", to)
		}
		return nil
	})
	if err := x.mcs[west].ServiceExports(x.ns).Delete(t.Context(), "web", metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	for cluster, client := range x.mcs {
		framework.Eventually(t, soon, cluster+" imports nothing", func(ctx context.Context) error {
			list, err := client.ServiceImports(x.ns).List(ctx, metav1.ListOptions{})
			if err == nil && len(list.Items) > 0 && !(cluster == far && len(list.Items[0].Status.Clusters) == 1) {
				err = fmt.Errorf("%+v", list.Items[0].Status)
			}
			return err
		})
	}
}

// exportNew exports a new Service from west, waits until it answers in east, and deletes the export. It returns the time until the answer.
func (x *exchange) exportNew(t testing.TB, name string) time.Duration {
	t.Helper()
	service := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: corev1.ServiceSpec{
		Selector: map[string]string{"app": "web"}, Ports: []corev1.ServicePort{{Name: "tcp", Port: podPort}},
	}}
	if _, err := x.sides[west].Kube.CoreV1().Services(x.ns).Create(t.Context(), service, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	exports, began := x.mcs[west].ServiceExports(x.ns), time.Now()
	if _, err := exports.Create(t.Context(), &mcs.ServiceExport{ObjectMeta: metav1.ObjectMeta{Name: name}}, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	problem := ""
	if err := wait.PollUntilContextTimeout(t.Context(), 10*time.Millisecond, soon, true, func(ctx context.Context) (bool, error) {
		imported, err := x.mcs[east].ServiceImports(x.ns).Get(ctx, name, metav1.GetOptions{})
		if err != nil || len(imported.Spec.IPs) == 0 {
			problem = fmt.Sprintf("no ServiceImport with an address: %v", err)
			return false, nil
		}
		// The timeout grows with the wait: a dropped SYN adds little to the result, and a slow machine still gets its answer.
		to, timeout := netip.AddrPortFrom(netip.MustParseAddr(imported.Spec.IPs[0]), podPort), max(20*time.Millisecond, time.Since(began)/20)
		problem = x.pods[east].call(call{Proto: "tcp", To: to, Size: 10, Timeout: timeout}).Error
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
