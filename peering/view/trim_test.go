package view

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/rest"
	"k8s.io/utils/ptr"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"

	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/internal/runtime/informer/informertest"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// trimmed returns the input as the caches would hold it.
func trimmed(in input) input {
	isReal := func(name string) bool {
		return slices.ContainsFunc(in.nodes, func(n *corev1.Node) bool { return n.Name == name && n.Labels[v1alpha1.LabelPeer] == "" })
	}
	slice := func(s *discoveryv1.EndpointSlice) int { return trimSlice(s, in.self, isReal) }
	in.peerings = trimAll(in.peerings, alwaysKeep(trimPeering))
	in.nodes = trimAll(in.nodes,
		alwaysKeep(trimNode))
	in.ingressNamespaces = trimAll(in.ingressNamespaces, alwaysKeep(trimNamespace))
	in.pods = trimAll(in.pods, trimPod)
	in.localPods = trimAll(in.localPods,
		trimPod)
	in.tenantServices = trimAll(in.tenantServices, trimTenantService)
	in.slices = trimAll(in.slices, slice)
	in.apiSlices = trimAll(in.apiSlices,
		slice)
	in.exchangeSlices = trimAll(in.exchangeSlices, slice)
	in.tenantSlices = trimAll(in.tenantSlices, slice)
	return in
}

func alwaysKeep[T any](trim func(T)) func(T) int {
	return func(o T) int {
		trim(o)
		return 1
	}
}

// trimAll returns the objects that a cache would keep. It trims twice, as a streaming list does.
func trimAll[T informer.Object](objects []T, trim func(T) int) (out []T) {
	for _, o := range objects {
		o = o.DeepCopyObject().(T)
		if first := trim(o); first > 0 && trim(o) > 0 {
			out = append(out, o)
		}
	}
	return out
}

// TestView_KeepsOnlyWhatItReads checks that no cache holds labels, annotations, finalizers or other fields that the
// agent does not read.
func TestView_KeepsOnlyWhatItReads(t *testing.T) {
	const unread = "unread"
	meta := func(namespace, name string, labels ...string) metav1.ObjectMeta {
		m := metav1.ObjectMeta{
			Namespace: namespace, Name: name, Labels: map[string]string{unread: ""},
			Annotations: map[string]string{unread: "", v1alpha1.AnnotationOriginAddress: "10.96.0.7"},
			Finalizers:  []string{unread}, OwnerReferences: []metav1.OwnerReference{{Name: unread}},
		}
		for pair := range slices.Chunk(labels, 2) {
			m.Labels[pair[0]] = pair[1]
		}
		return m
	}

	slice := func(m metav1.ObjectMeta) *discoveryv1.EndpointSlice {
		return &discoveryv1.EndpointSlice{ObjectMeta: m, Ports: []discoveryv1.EndpointPort{{Name: ptr.To(unread)}},
			Endpoints: []discoveryv1.Endpoint{
				{Addresses: []string{"10.1.1.9"}, NodeName: ptr.To("worker-1"), Hostname: ptr.To(unread),
					TargetRef: &corev1.ObjectReference{Kind: "Pod", Name: unread}},
			}}
	}

	elsewhere := slice(meta("shop", unread))
	elsewhere.Endpoints[0].NodeName = ptr.To("worker-2")
	running := corev1.PodStatus{PodIPs: []corev1.PodIP{{IP: "10.1.1.5"}}, Message: unread}
	service := corev1.ServiceSpec{ClusterIP: "10.96.0.9", Selector: map[string]string{unread: ""}}
	local := meta("shop", "local")
	local.Labels = nil // the rules for open pods may select any

	client := informertest.NewClientset(
		&corev1.Node{ObjectMeta: meta("", "worker-2"), Spec: corev1.NodeSpec{ProviderID: unread}},
		&corev1.Namespace{ObjectMeta: meta("", "shop", v1alpha1.LabelOffload, v1alpha1.OffloadEnabled,
			v1alpha1.LabelIngressController, "public")},
		&corev1.Secret{ObjectMeta: meta(v1alpha1.SystemNamespace, v1alpha1.TunnelSecret)},
		&corev1.Pod{ObjectMeta: meta("shop", "twin", v1alpha1.LabelOrigin, "id-west"), Status: running},
		&corev1.Pod{ObjectMeta: local, Status: running},
		&corev1.Pod{ObjectMeta: meta("shop", unread, v1alpha1.LabelOrigin, "id-west"),
			Status: corev1.PodStatus{PodIPs: running.PodIPs, Phase: corev1.PodSucceeded}},
		&corev1.Service{ObjectMeta: meta(dnsNamespace, dnsService), Spec: service},
		&corev1.Service{ObjectMeta: meta("shop", "web", v1alpha1.LabelByAddress, "true"), Spec: service},
		slice(meta("default", "kubernetes", discoveryv1.LabelServiceName, "kubernetes")),
		slice(meta("shop", "web", mcs.LabelSourceCluster, "id-east")), elsewhere,
	)

	borrows := exampleInput().peerings[0]
	shares := exampleInput().peerings[0]
	borrows.Spec.API = &v1alpha1.APIEndpoint{Server: unread}
	borrows.Status.Offer = corev1.ResourceList{unread: resource.MustParse("1")}
	shares.ObjectMeta = meta("",
		"north")
	shares.Spec.Borrow = nil
	shares.Spec.Services = &v1alpha1.ServiceExchange{Namespaces: []string{"shop"}}

	v := runView(t, Config{Client: client, Node: "worker-1", DNS: true, Changed: func() {}}, borrows, shares)
	for name, objects := range map[string]any{
		"peerings": v.peerings.List(), "nodes": v.nodes.List(), "secrets": v.secrets.List(),
		"namespaces": v.namespaces.List(), "dns": v.dns.List(),
		"pods": v.pods.list(), "apiSlices": v.apiSlices.list(), "slices": v.slices.list(), "tenantServices": v.tenantServices.list(),
		"exchangeSlices": v.exchangeSlices.slices.list(), "localPods": v.localPods.pods.list(),
		"ingressNamespaces": v.localPods.ingressNamespaces.List(),
	} {
		t.Run(name, func(t *testing.T) {
			if text, err := json.Marshal(objects); err != nil || !strings.Contains(string(text), "metadata") ||
				strings.Contains(string(text), unread) {
				t.Errorf("cache %s holds %s (%v), want objects without unread fields", name, text, err)
			}
		})
	}
}

// startView runs a View until the test ends.
func startView(t *testing.T, cfg Config, peerings ...*v1alpha1.Peering) *View {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		switch query := r.URL.Query(); {
		case query.Has("sendInitialEvents"):
			w.WriteHeader(http.StatusBadRequest)
		case query.Has("watch"):
			<-r.Context().Done()
		default:
			_ = json.NewEncoder(w).Encode(map[string]any{"apiVersion": v1alpha1.GroupVersion.String(),
				"kind": "PeeringList", "items": peerings})
		}
	}))
	t.Cleanup(server.Close)

	cfg.REST = &rest.Config{Host: server.URL}
	v, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}

	var wg sync.WaitGroup
	wg.Go(func() { v.Run(t.Context()) })
	t.Cleanup(wg.Wait)
	return v
}

// runView runs a View until all its caches are filled.
func runView(t *testing.T, cfg Config, peerings ...*v1alpha1.Peering) *View {
	t.Helper()
	v := startView(t, cfg, peerings...)
	if err := wait.PollUntilContextTimeout(t.Context(), 10*time.Millisecond, 20*time.Second, true, func(context.Context) (bool, error) {
		_, ok := v.Snapshot()
		return ok && v.dns.HasSynced() && v.tenantServices.hasSynced(), nil
	}); err != nil {
		t.Fatalf("wait for the caches: %v", err)
	}
	return v
}

// TestTrimPeering_Changes checks that only a change that can alter the Snapshot is reported.
func TestTrimPeering_Changes(t *testing.T) {
	for name, row := range map[string]struct {
		edit func(*v1alpha1.Peering)
		same bool
	}{
		"the offer":            {func(p *v1alpha1.Peering) { p.Status.Offer = corev1.ResourceList{"pods": resource.MustParse("7")} }, true},
		"the capacity by node": {func(p *v1alpha1.Peering) { p.Status.Capacity = &v1alpha1.PoolCapacity{Nodes: 7} }, true},
		"the offered pools":    {func(p *v1alpha1.Peering) { p.Status.Pools = []v1alpha1.PoolStatus{{Name: "gpu"}} }, true},
		"the share": {func(p *v1alpha1.Peering) {
			p.Generation = 2
			p.Spec.Share.Resources = corev1.ResourceList{"pods": resource.MustParse("7")}
		}, true},
		"traffic counters": {func(p *v1alpha1.Peering) { p.Status.Tunnel.Paths[0].SentBytes = 7 }, true},
		"condition Ready":  {func(p *v1alpha1.Peering) { p.Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionReady}} }, true},
		"condition TunnelUp": {func(p *v1alpha1.Peering) {
			p.Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionTunnelUp}}
		}, false},
		"the MTU":         {func(p *v1alpha1.Peering) { p.Status.Tunnel.Paths[0].MTU = 1300 }, false},
		"open namespaces": {func(p *v1alpha1.Peering) { p.Status.OpenNamespaces = []string{"shop"} }, false},
	} {
		t.Run(name, func(t *testing.T) {
			before := exampleInput().peerings[0]
			now := exampleInput().peerings[0]
			now.ResourceVersion = "2"
			row.edit(now)
			trimPeering(before)
			trimPeering(now)
			if got := sameContent(before, now); got != row.same {
				t.Errorf("%s: same content %t, want %t", name, got, row.same)
			}
		})
	}
}

// sizedService returns a Service that bySize reports to have the given size.
func sizedService(namespace string, n, size int) *corev1.Service {
	return &corev1.Service{ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: fmt.Sprint(n), Generation: int64(size)}}
}

func bySize(s *corev1.Service) int { return int(s.Generation) }

// TestBoundedCache_Limits checks, for events and for lists, that one namespace cannot fill the cache and that a full
// cache still accepts small namespaces.
func TestBoundedCache_Limits(t *testing.T) {
	var objects []any
	for _, namespace := range []string{"a", "b", "c", "d"} {
		for n := range 20 {
			objects = append(objects, sizedService(namespace, n, 1<<20))
		}
	}

	objects = append(objects, sizedService("small", 0, objectBytes), sizedService("unneeded", 0, 0))
	for name, fill := range map[string]func(*boundedCache[*corev1.Service]){
		"events": func(c *boundedCache[*corev1.Service]) {
			for _, o := range objects {
				_ = c.Add(o)
			}
		},
		"a list": func(c *boundedCache[*corev1.Service]) { _ = c.Replace(objects, "") },
		"a streaming list": func(c *boundedCache[*corev1.Service]) {
			var collected []any
			total := 0
			for _, o := range objects {
				o, _ = c.Transformer()(o)
				collected = append(collected, o)
				total = total + bySize(o.(*corev1.Service))
			}

			if total > maxCacheBytes+reservedBytes {
				t.Errorf("the Reflector collects %d bytes", total)
			}
			_ = c.Replace(collected, "")
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newBoundedCache(Config{Changed: func() {}}, "Services", nil, bySize)
			fill(c)
			for namespace, want := range map[string]int{"a": 8, "b": 8, "c": 8, "d": 0, "small": 1, "unneeded": 0} {
				if got := len(c.inNamespace(namespace)); got != want {
					t.Errorf("%s: %d objects in namespace %s, want %d", name, got, namespace, want)
				}
			}
		})
	}
}

// TestBoundedCache_Watch checks that only changes of stored objects are reported, and that a refused object is stored
// once it fits.
func TestBoundedCache_Watch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := informertest.NewClientset(sizedService("shop", 0, maxNamespaceBytes))
		services := client.CoreV1().Services("shop")
		var changes atomic.Int32 // the relist is woken by a timer, which does not order it after a read
		c := newBoundedCache(Config{Changed: func() { changes.Add(1) }}, "Services", informer.ListWatch(client, services, nil), bySize)
		go c.run(t.Context())

		expect := func(what string, err error, wantChanges int32, want ...string) {
			t.Helper()
			synctest.Wait()
			var got []string
			for _, s := range c.list() {
				got = append(got, s.Name)
			}
			if err != nil || changes.Load() != wantChanges || !slices.Equal(got, want) {
				t.Fatalf("%s: objects %v after %d changes (%v), want %v after %d", what, got, changes.Load(), err, want, wantChanges)
			}
		}

		expect("the list", nil, 1, "0")
		_, err := services.Update(t.Context(), sizedService("shop", 0, maxNamespaceBytes), metav1.UpdateOptions{})
		expect("an update without effect", err, 1, "0")
		_, err = services.Create(t.Context(), sizedService("shop", 1, 0), metav1.CreateOptions{})
		expect("an object that is not needed", err, 1, "0")
		_, err = services.Create(t.Context(), sizedService("shop", 2, objectBytes), metav1.CreateOptions{})
		expect("an object beyond the limit", err, 1, "0")
		expect("a deletion", services.Delete(t.Context(), "0", metav1.DeleteOptions{}), 2)
		<-time.After(relistInterval)
		expect("the next list", nil, 3, "2")
		<-time.After(relistInterval)
		expect("no list while everything fits", nil, 3, "2")
	})
}

// Only the status of an earlier release opens all namespaces, not that of a Peering which has just begun to borrow.
func TestTrimPeering_NewBorrowOpensNothing(t *testing.T) {
	in := input{slices: []*discoveryv1.EndpointSlice{{ObjectMeta: metav1.ObjectMeta{Namespace: "shop"}}}}
	for want, nodes := range [][]v1alpha1.VirtualNode{nil, {{Name: "spillway-cloud"}}} {
		p := &v1alpha1.Peering{Spec: v1alpha1.PeeringSpec{Borrow: &v1alpha1.Borrow{}}, Status: v1alpha1.PeeringStatus{Nodes: nodes}}
		trimPeering(p)
		if got := len(openSlices(p, in)); got != want {
			t.Errorf("with the nodes %v, %d EndpointSlices are open, want %d", nodes, got, want)
		}
	}
}
