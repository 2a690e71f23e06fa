package install

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"helm.sh/helm/v3/pkg/chart"
	"helm.sh/helm/v3/pkg/release"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/clustertest"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/internal/rules/residency"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// shop is the peer edge and a namespace whose policy names only the peer cloud. It has a Service, a NetworkPolicy and
// two Secrets.
type shop struct {
	edge       legacyPeer
	ns         *homeNamespace
	namespaces map[string]*homeNamespace
}

func newShop() *shop {
	peering := &v1alpha1.Peering{ObjectMeta: metav1.ObjectMeta{Name: "edge"}, Spec: v1alpha1.PeeringSpec{Borrow: &v1alpha1.Borrow{}}}
	peering.Status.Nodes = []v1alpha1.VirtualNode{{Name: "spillway-edge"}}
	peering.Spec.Tunnel = &v1alpha1.Tunnel{Mode: v1alpha1.TunnelModeTunnel}
	node := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "spillway-edge",
		Labels: map[string]string{v1alpha1.LabelPeer: "edge", corev1.LabelArchStable: "amd64"}}}

	ns := &homeNamespace{
		Namespace: &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "shop", Labels: map[string]string{}}},
		policies:  []*v1alpha1.OffloadPolicy{{Spec: v1alpha1.OffloadPolicySpec{Peers: []v1alpha1.PeerChoice{{Name: "cloud"}}}}},
		objects: map[objectRef]objectFlags{{residency.Service, "web"}: {}, {residency.NetworkPolicy, "deny"}: {},
			{residency.Secret, "db"}: {}, {residency.Secret, "tls"}: {}},
	}

	edge := legacyPeer{peering, node, map[string][]*corev1.Pod{}, map[string]bool{}, map[string]bool{}}
	return &shop{edge, ns, map[string]*homeNamespace{"shop": ns}}
}

func (s *shop) spec() *v1alpha1.OffloadPolicySpec { return &s.ns.policies[0].Spec }
func (s *shop) allowEdge()                        { s.spec().Peers = nil }
func (s *shop) copyAllSecrets()                   { s.spec().Reflect.Secrets = v1alpha1.ReflectAll }
func (s *shop) label(value string)                { s.ns.Labels[v1alpha1.LabelOffload] = value }

// bind adds a pod on edge that refers to Secrets.
func (s *shop) bind(phase corev1.PodPhase, secrets ...string) *corev1.Pod {
	pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", UID: "u"}, Status: corev1.PodStatus{Phase: phase}}
	for _, name := range secrets {
		pod.Spec.Volumes = append(pod.Spec.Volumes,
			corev1.Volume{VolumeSource: corev1.VolumeSource{Secret: &corev1.SecretVolumeSource{SecretName: name}}})
	}
	s.edge.pods["shop"] = append(s.edge.pods["shop"], pod)
	return pod
}

func (s *shop) addIngress() {
	s.ns.ingresses = []*networkingv1.Ingress{{ObjectMeta: metav1.ObjectMeta{Name: "www"},
		Spec: networkingv1.IngressSpec{TLS: []networkingv1.IngressTLS{{SecretName: "tls"}, {SecretName: "absent"}}}}}
}

// activateEdge adds a namespace that may run pods in every peer.
func (s *shop) activateEdge() {
	s.namespaces["batch"] = &homeNamespace{Namespace: &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "batch",
		Labels: map[string]string{v1alpha1.LabelOffload: v1alpha1.OffloadEnabled}}}}
}

func TestObsoleteCopies(t *testing.T) {
	const everything = "namespace/shop networkpolicy/deny service/web"
	const withDB = "namespace/shop networkpolicy/deny secret/db service/web"
	byZone := []v1alpha1.PeerChoice{{Selector: &metav1.LabelSelector{MatchLabels: map[string]string{"zone": "a"}}}}
	for name, test := range map[string]struct {
		change func(*shop)
		want   string // ? marks what depends on the peer's serving Ingresses
	}{
		"a peer that no policy names": {func(*shop) {}, everything},
		"a peer that a policy allows": {func(s *shop) {
			s.allowEdge()
			s.copyAllSecrets()
			s.addIngress()
			s.bind(corev1.PodPending, "db")
		}, ""},
		"a closed namespace": {func(s *shop) { s.label(v1alpha1.OffloadDisabled) }, ""},
		"the label for Services": {func(s *shop) {
			s.label(v1alpha1.OffloadServices)
			s.addIngress()
		}, ""},
		"a terminating namespace":       {func(s *shop) { s.ns.DeletionTimestamp = &metav1.Time{} }, ""},
		"an active peer keeps Services": {(*shop).activateEdge, "networkpolicy/deny"},
		"None was never copied": {func(s *shop) { s.spec().Reflect.Services = v1alpha1.ReflectNone },
			"namespace/shop networkpolicy/deny"},
		"All went to every peer, without ServiceAccount tokens": {func(s *shop) {
			s.copyAllSecrets()
			s.ns.objects[objectRef{residency.Secret, "tls"}] = objectFlags{onlyIfWanted: true}
		}, withDB},
		"the label allows pods, but not All": {func(s *shop) {
			s.label(v1alpha1.OffloadEnabled)
			s.copyAllSecrets()
		},
			"secret/db secret/tls"},
		"an Ingress and its key": {(*shop).addIngress,
			"ingress/www? namespace/shop networkpolicy/deny secret/tls? service/web"},
		"a refused pod in a closed namespace": {func(s *shop) {
			s.label(v1alpha1.OffloadDisabled)
			s.bind(corev1.PodPending, "db", "absent")
		}, withDB},
		"a pod that no policy selects, and its token": {func(s *shop) {
			s.allowEdge()
			s.spec().PodSelector.MatchLabels = map[string]string{"app": "other"}
			pod := s.bind(corev1.PodPending, "db")
			pod.Spec.Volumes = append(pod.Spec.Volumes,
				corev1.Volume{VolumeSource: corev1.VolumeSource{Projected: &corev1.ProjectedVolumeSource{
					Sources: []corev1.VolumeProjection{{ServiceAccountToken: &corev1.ServiceAccountTokenProjection{Path: "token"}}}}}})
		}, "secret/db token/" + translate.TokenSecretName("u")},
		"a running pod keeps what it uses": {func(s *shop) {
			s.copyAllSecrets()
			s.bind(corev1.PodRunning, "db")
		}, "secret/tls"},
		"an Ingress of running pods keeps its key": {func(s *shop) {
			s.addIngress()
			s.bind(corev1.PodRunning)
		}, ""},
		"a rule makes the peer inactive": {func(s *shop) {
			s.activateEdge()
			s.namespaces["batch"].Annotations = map[string]string{residency.Annotation: "region=eu"}
		}, "namespace/batch " + everything},
		"an unschedulable twin keeps what it uses": {func(s *shop) {
			s.bind(corev1.PodPending, "db").Status.Conditions = []corev1.PodCondition{{Type: v1alpha1.PodConditionOffloaded,
				Reason: v1alpha1.ReasonTwinUnschedulable}}
		}, ""},
		"a terminated pod keeps nothing": {func(s *shop) { s.bind(corev1.PodSucceeded, "db").Status.StartTime = &metav1.Time{} }, withDB},
		"a DaemonSet's pod uses nothing": {func(s *shop) {
			s.bind(corev1.PodRunning,
				"db").OwnerReferences = []metav1.OwnerReference{*metav1.NewControllerRef(&metav1.ObjectMeta{},
				corev1.SchemeGroupVersion.WithKind("DaemonSet"))}
		}, everything},
		"a volume keeps the tenant namespace": {func(s *shop) { s.edge.volumes["shop"] = true }, "networkpolicy/deny service/web"},
		"a transferred volume keeps everything": {func(s *shop) {
			s.edge.volumes["shop"] = true
			s.edge.transferred["shop"] = true
		}, ""},
		"a waiting pod needs a disabled Secret": {func(s *shop) {
			s.allowEdge()
			s.ns.objects[objectRef{residency.Secret, "db"}] = objectFlags{disabled: true}
			s.bind(corev1.PodPending, "db", "tls")
		}, "secret/db secret/tls"},
		"a rule excludes the peer": {func(s *shop) {
			s.allowEdge()
			s.ns.Annotations = map[string]string{residency.Annotation: "region=eu"}
		}, everything},
		"an invalid rule removes nothing": {func(s *shop) {
			s.allowEdge()
			s.ns.Annotations = map[string]string{residency.Annotation: "=="}
		}, ""},
		"a selector does not match": {func(s *shop) { s.spec().Peers = byZone }, everything},
		"the peer reports no labels": {func(s *shop) {
			s.spec().Peers = byZone
			delete(s.edge.node.Labels, corev1.LabelArchStable)
		}, ""},
		"only slices with endpoints were copied": {func(s *shop) {
			of := map[string]string{discoveryv1.LabelServiceName: "web"}
			s.ns.slices = []*discoveryv1.EndpointSlice{{ObjectMeta: metav1.ObjectMeta{Name: "empty", Labels: of}},
				{ObjectMeta: metav1.ObjectMeta{Name: "web-1", Labels: of}, Endpoints: []discoveryv1.Endpoint{{}}}}
		}, "endpointslice/web-1 " + everything},
	} {
		t.Run(name, func(t *testing.T) {
			s := newShop()
			test.change(s)
			var got []string
			for _, c := range obsoleteCopies([]legacyPeer{s.edge}, s.namespaces) {
				got = append(got, string(c.Kind)+"/"+c.Name+map[bool]string{true: "?"}[c.IfIngresses])
			}
			if diff := cmp.Diff(test.want, strings.Join(got, " ")); diff != "" {
				t.Errorf("-want +got:\n%s", diff)
			}
		})
	}
}

func TestCopiesTable_SummarizesALongList(t *testing.T) {
	var copies []obsoleteCopy
	for n := range maxCopyRows + 2 {
		ns := fmt.Sprintf("ns-%02d", n)
		copies = append(copies, obsoleteCopy{"edge", ns, residency.Secret, "a", false},
			obsoleteCopy{"edge", ns, residency.Secret, "b", false},
			obsoleteCopy{"edge", ns, residency.Service, "web", false})
	}

	got := copiesTable(copies)
	want := []string{"PEER   NAMESPACE   COPIES", "edge   ns-00       secret: 2, service: 1",
		"edge   ns-29       secret: 2, service: 1", "and 2 more", "For every name, add -o json."}
	if diff := cmp.Diff(want, slices.Concat(got[:2], got[maxCopyRows:])); diff != "" {
		t.Errorf("-want +got:\n%s", diff)
	}
}

// legacyHome has a refused pod on the peer edge, in a closed namespace. The pod refers to a Secret.
func legacyHome(t *testing.T, openServices string) *clustertest.Clusters {
	c := clustertest.New(t)
	type object = map[string]any
	c.Home.Put("/apis/spillway.dev/v1alpha1/peerings/edge", clustertest.Stored("", "edge", nil, object{
		"spec":   object{"borrow": object{}},
		"status": object{"openServices": openServices, "nodes": []any{object{"name": "spillway-edge"}}}}))
	c.Home.Put("/api/v1/nodes/spillway-edge", clustertest.Stored("", "spillway-edge", object{v1alpha1.LabelPeer: "edge"}, nil))
	c.Home.Put("/api/v1/namespaces/shop", clustertest.Stored("", "shop", nil, nil))
	c.Home.Put("/api/v1/namespaces/shop/secrets/db", clustertest.Stored("shop", "db", nil, nil))
	c.Home.Put("/api/v1/namespaces/shop/pods/web", clustertest.Stored("shop", "web", nil, object{
		"spec": object{"nodeName": "spillway-edge", "volumes": []any{object{"secret": object{"secretName": "db"}}}}}))
	return c
}

func TestReportObsoleteCopies(t *testing.T) {
	for name, test := range map[string]struct {
		openServices, denied string
		dryRun               bool
		copies               int
		want                 string
	}{
		"a dry run lists them": {dryRun: true, copies: 2,
			want: `  the upgrade would remove 2 copies from peers that may not have them; running pods keep what they use:
    PEER   NAMESPACE   KIND        NAME
    edge   shop        namespace   shop
    edge   shop        secret      db
`},
		"an upgrade counts them": {copies: 2,
			want: "  the upgrade removes 2 copies from peers that may not have them; afterwards, `spillway audit` lists what remains\n"},
		"the controller has the new rule": {openServices: "All", denied: "get secrets", dryRun: true},
		"the user may not list Secrets": {denied: "get secrets",
			want: "  cannot list the copies that the upgrade removes from peers, which does not affect the upgrade: user may not get secrets\n"},
	} {
		t.Run(name, func(t *testing.T) {
			c := legacyHome(t, test.openServices)
			c.Home.Deny(test.denied)
			var out strings.Builder
			run := &installRun{options: installOptions{dryRun: test.dryRun, timeout: time.Hour}, home: c.Open(t, "home"),
				steps:   console.NewSteps(console.Terminal{Out: &out}, ""),
				current: &release.Release{Chart: &chart.Chart{Metadata: &chart.Metadata{}}}}
			run.home.Flags = cluster.KubeconfigRef{} // keeps the temporary path out of the suggested command
			run.reportObsoleteCopies(t.Context())
			if diff := cmp.Diff(test.want, out.String()); diff != "" {
				t.Errorf("-want +got:\n%s", diff)
			}
			if result := run.result(); len(result.ObsoleteCopies) != test.copies ||
				(result.ObsoleteCopiesError != "") != strings.Contains(test.want, "cannot list") {
				t.Errorf("result: %+v", result)
			}

			for _, path := range c.Home.Reads() {
				if (strings.Contains(path, "/secrets") || strings.Contains(path, "/configmaps")) &&
					!strings.HasSuffix(path, " (metadata)") {
					t.Errorf("read the contents of %s", path)
				}
			}
		})
	}
}
