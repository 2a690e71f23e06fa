package dashboard

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/utils/ptr"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/clustertest"
	"github.com/spillway-dev/spillway/cmd/spillway/status"
	"github.com/spillway-dev/spillway/internal/rules/nodepool"
	"github.com/spillway-dev/spillway/internal/testing/golden"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func resources(cpu, memory string) corev1.ResourceList {
	return corev1.ResourceList{corev1.ResourceCPU: resource.MustParse(cpu), corev1.ResourceMemory: resource.MustParse(memory)}
}

// webPod returns a Ready pod of the Deployment web, which tolerates virtual nodes.
func webPod(namespace, name, node string, edits ...func(*corev1.Pod)) *corev1.Pod {
	pod := &corev1.Pod{TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "Pod"},
		ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: name, Labels: map[string]string{"pod-template-hash": "abc"}}}
	ownedBy("ReplicaSet", "web-abc")(pod)
	pod.Spec = corev1.PodSpec{NodeName: node, Tolerations: []corev1.Toleration{{Key: v1alpha1.TaintVirtualNode, Operator: "Exists"}},
		Containers: []corev1.Container{{Resources: corev1.ResourceRequirements{Requests: resources("1", "1Gi")}}}}
	pod.Status = corev1.PodStatus{Phase: corev1.PodRunning, Conditions: []corev1.PodCondition{{Type: corev1.PodReady, Status: "True"}}}
	for _, edit := range edits {
		edit(pod)
	}
	return pod
}

func ownedBy(kind, name string) func(*corev1.Pod) {
	return func(p *corev1.Pod) {
		p.OwnerReferences = []metav1.OwnerReference{{Kind: kind, Name: name, Controller: ptr.To(true)}}
	}
}

func labelled(key, value string) func(*corev1.Pod) {
	return func(p *corev1.Pod) { p.Labels[key] = value }
}

func unschedulable(p *corev1.Pod) {
	p.Status = corev1.PodStatus{Phase: corev1.PodPending,
		Conditions: []corev1.PodCondition{{Type: corev1.PodScheduled, Status: "False", Reason: "Unschedulable"}}}
}

func cloudPeering() *v1alpha1.Peering {
	p := &v1alpha1.Peering{TypeMeta: metav1.TypeMeta{APIVersion: v1alpha1.GroupVersion.String(), Kind: "Peering"},
		ObjectMeta: metav1.ObjectMeta{Name: "cloud"}}
	p.Spec = v1alpha1.PeeringSpec{ClusterID: "id-cloud", Tunnel: &v1alpha1.Tunnel{}, Share: &v1alpha1.Share{},
		Borrow: &v1alpha1.Borrow{Prices: &v1alpha1.Prices{Currency: "EUR", CPUHour: "0.5", GiBHour: "0.25"}}}
	p.Status.Offer = resources("4", "8Gi")
	p.Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionReady, Status: "True"}, {Type: v1alpha1.ConditionTunnelUp, Status: "True"}}
	return p
}

// poolNode returns the virtual node of a pool of cloud that has two nodes of 4 CPUs, and can grow to 100.
func poolNode(name, pool string) *corev1.Node {
	info := nodepool.Info{PoolCapacity: v1alpha1.PoolCapacity{Nodes: 2,
		Grows: &v1alpha1.PoolGrowth{UpTo: resources("100", "200Gi"), NodeSize: resources("4", "8Gi")}}}
	node := clustertest.RealNode(name, clustertest.Labelled(v1alpha1.LabelPeer, "cloud"), clustertest.Labelled(v1alpha1.LabelPool, pool))
	node.Annotations = map[string]string{v1alpha1.AnnotationCapacity: info.Encode()}
	node.Status.Capacity = info.Grows.UpTo
	node.Status.Allocatable = info.Grows.UpTo
	return &node
}

// newSnapshot returns a snapshot of objects, in which the user may see everything.
func newSnapshot(objects ...runtime.Object) *snapshot {
	s := &snapshot{context: "home", now: clustertest.Ago(0).Time, availability: map[string]availability{
		resourcePods: listed, resourceNodes: listed, resourcePeerings: listed, resourceEndpointSlices: listed}}
	for _, object := range objects {
		s.add(strip(object))
	}
	return s
}

func busySnapshot() *snapshot {
	const spot = "spillway-cloud.spot"
	export := &mcs.ServiceExport{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "web"}}
	export.Status.Conditions = []metav1.Condition{{Type: "Ready", Status: "True", Message: "exported to cloud"}}
	return newSnapshot(cloudPeering(), poolNode(spot, "spot"), export, clustertest.Migrated(func(*v1alpha1.Migration) {}),
		ptr.To(clustertest.RealNode("a")), ptr.To(clustertest.RealNode("b", clustertest.NotReady)),
		webPod("shop", "web-1", "a"), webPod("shop", "web-2", spot), webPod("shop", "web-3", "", unschedulable),
		webPod("shop", "web-moving", spot, func(p *corev1.Pod) {
			p.OwnerReferences = nil
			p.Annotations = map[string]string{v1alpha1.AnnotationMoving: `{"controller":"web-old","hash":"old"}`}
		}),
		webPod("shop", "web-done", spot, func(p *corev1.Pod) { p.Status.Phase = corev1.PodSucceeded }),
		webPod("shop", "bare", "a", func(p *corev1.Pod) {
			p.OwnerReferences = nil
			p.Spec.Tolerations = nil
		}),
		webPod("logs", "agent-1", "a", ownedBy("DaemonSet", "agent")), webPod("logs", "agent-2", spot, ownedBy("DaemonSet", "agent")),
		webPod("spillway-system", "guard", spot, labelled(v1alpha1.LabelGuard, "")),
		webPod("tenant", "twin", "a", labelled(v1alpha1.LabelOrigin, "id-cloud")))
}

func (s *snapshot) forbid(resources ...string) *snapshot {
	for _, r := range resources {
		s.availability[r] = forbidden
		switch r {
		case resourceNodes:
			s.nodes = nil
		case resourcePeerings:
			s.peerings = nil
		}
	}
	return s
}

// TestBuildState compares with testdata/state.txtar.
func TestBuildState(t *testing.T) {
	notInstalled := newSnapshot()
	broken := newSnapshot(cloudPeering())
	notInstalled.availability[resourcePeerings] = notServed
	notInstalled.availability[resourceLeases] = listed
	broken.availability[resourceLeases] = listed
	broken.peerings[0].Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionReady, Status: "False", Reason: "Unreachable"},
		{Type: v1alpha1.ConditionTunnelUp, Status: "False", Reason: v1alpha1.ReasonStarting, Message: "no handshake yet"}}

	got := map[string]string{}
	for name, s := range map[string]*snapshot{
		"loading":                      {context: "home", loading: true},
		"not peered":                   newSnapshot(),
		"not installed":                notInstalled,
		"no controller and no tunnel":  broken,
		"busy":                         busySnapshot(),
		"only pods may be read":        busySnapshot().forbid(resourceNodes, resourcePeerings, resourceLeases),
		"nothing is known about peers": newSnapshot().forbid(resourceNodes, resourcePeerings, resourceLeases),
	} {
		data, err := json.MarshalIndent(buildState(s), "", " ")
		if err != nil {
			t.Fatal(err)
		}
		got[name] = string(data) + "\n"
	}
	golden.Compare(t, "state", got)
}

func TestBuildCost(t *testing.T) {
	const spot = "spillway-cloud.spot"
	waits := func(p *corev1.Pod) {
		p.Status = corev1.PodStatus{Phase: corev1.PodPending, Conditions: []corev1.PodCondition{{Type: v1alpha1.PodConditionOffloaded, Status: "False"}}}
	}
	for name, tc := range map[string]struct {
		forbidden []string
		perHour   float64
		unpriced  int
	}{
		"a pod that waits for the peer is free":       {perHour: 0.75},
		"without nodes, the Peering names the pool":   {forbidden: []string{resourceNodes}, perHour: 0.75},
		"without Peerings, the prices are unknown":    {forbidden: []string{resourcePeerings}, unpriced: 2},
		"without either, the pod is listed, unpriced": {forbidden: []string{resourceNodes, resourcePeerings}, unpriced: 2},
	} {
		t.Run(name, func(t *testing.T) {
			p := cloudPeering()
			p.Status.Nodes = []v1alpha1.VirtualNode{{Name: spot, Pool: "spot"}}
			s := newSnapshot(p, poolNode(spot, "spot"), webPod("shop", "runs", spot), webPod("shop", "waits", spot, waits))
			got := buildState(s.forbid(tc.forbidden...)).Cost
			if len(got) != 1 || got[0].Pods != 1 || got[0].PerHour != tc.perHour || len(got[0].Unpriced) != tc.unpriced {
				t.Errorf("got %+v, want one pod at %v per hour with %d unpriced resources", got, tc.perHour, tc.unpriced)
			}
		})
	}
}

func TestBuildState_MigratedPodIsDown(t *testing.T) {
	const virtual = "spillway-cloud"
	pv := &corev1.PersistentVolume{Spec: corev1.PersistentVolumeSpec{ClaimRef: &corev1.ObjectReference{Namespace: "shop", Name: "data"}}}
	pv.Labels = map[string]string{v1alpha1.LabelPeer: "cloud"}
	pv.Annotations = map[string]string{v1alpha1.AnnotationTransferredBy: "t"}
	s := newSnapshot(cloudPeering(), poolNode(virtual, "spot"), pv, webPod("shop", "db-0", virtual, func(p *corev1.Pod) {
		p.Spec.Volumes = []corev1.Volume{{VolumeSource: corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: "data"}}}}
		p.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionFalse, Message: "the probe fails"}}
	}))

	problems := buildState(s).Problems
	if !slices.ContainsFunc(problems, func(p status.Problem) bool {
		return p.Subject == "Pod shop/db-0" && strings.Contains(p.Message, "migrated to cloud") && strings.Contains(p.Message, "the probe fails")
	}) {
		t.Errorf("the problems are %+v", problems)
	}
}

func TestPodProblems(t *testing.T) {
	const virtual = "spillway-cloud"
	notOffloaded := func(reason string) func(*corev1.Pod) {
		return func(p *corev1.Pod) {
			p.Status.Conditions = []corev1.PodCondition{{Type: v1alpha1.PodConditionOffloaded, Status: "False", Reason: reason}}
		}
	}

	crashes := func(p *corev1.Pod) {
		p.Status.ContainerStatuses = []corev1.ContainerStatus{{State: corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: "CrashLoopBackOff"}}}}
	}
	s := newSnapshot(cloudPeering(), poolNode(virtual, "spot"), ptr.To(clustertest.RealNode("a")),
		webPod("crashes", "web-1", virtual, crashes), webPod("crashes", "web-2", virtual, crashes), webPod("crashes", "web-3", virtual),
		webPod("refused", "web-1", virtual, notOffloaded(v1alpha1.ReasonTwinRefused)),
		webPod("waits", "web-1", virtual, notOffloaded(v1alpha1.ReasonTwinUnschedulable)), webPod("at-home", "web-1", "a", crashes))
	var got []string
	for _, p := range status.Summarize(statusObjects(s, newInventory(s)), "").FailingPods {
		got = append(got, p.Subject+": "+p.Message)
	}

	want := []string{
		"Deployment crashes/web: Pod web-1 does not run in cloud: CrashLoopBackOff. In total, 2 pods of this workload fail in peers.",
		"Deployment refused/web: Pod web-1 does not run in cloud: RefusedByProvider.",
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("problems (-want +got):\n%s", diff)
	}
}

func TestInventory_WithoutNodes(t *testing.T) {
	custom := cloudPeering()
	custom.Spec.Borrow.NodeName = "burst"
	intolerant := func(p *corev1.Pod) { p.Spec.Tolerations = nil }
	for name, tc := range map[string]struct {
		peering  *v1alpha1.Peering // nil means forbidden
		pod      *corev1.Pod
		peer     string
		warnings int
	}{
		"the Peering names the node":         {peering: custom, pod: webPod("a", "p", "burst"), peer: "cloud"},
		"the Peering names the pool's node":  {peering: custom, pod: webPod("a", "p", "burst.gpu"), peer: "cloud"},
		"no Peering names the node":          {peering: custom, pod: webPod("a", "p", "spillway-worker")},
		"a default name":                     {pod: webPod("a", "p", "spillway-west"), peer: "west"},
		"a default name of a pool":           {pod: webPod("a", "p", "spillway-west.gpu"), peer: "west"},
		"a real node with a similar name":    {pod: webPod("a", "p", "spillway-worker", intolerant)},
		"a node that may have a custom name": {pod: webPod("a", "p", "burst"), warnings: 1},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSnapshot(tc.pod).forbid(resourceNodes, resourcePeerings)
			if tc.peering != nil {
				s = newSnapshot(tc.pod, tc.peering).forbid(resourceNodes)
			}

			inv := newInventory(s)
			peer := inv.peerOf[tc.pod.Spec.NodeName]
			problems := accessProblems(s, inv)
			if peer != tc.peer || len(problems) != tc.warnings {
				t.Errorf("%s: got peer %q and problems %v, want %q and %d", name, peer, problems, tc.peer, tc.warnings)
			}
		})
	}
}

func TestBuildState_Migrations(t *testing.T) {
	failGate := func(phase v1alpha1.MigrationPhase, ago time.Duration) func(*v1alpha1.Migration) {
		return func(m *v1alpha1.Migration) {
			m.Status.Phase = phase
			m.Status.Conditions[0].Status = "False"
			m.Status.CompletionTime = ptr.To(clustertest.Ago(ago))
		}
	}

	for name, tc := range map[string]struct {
		change                func(*v1alpha1.Migration)
		steps, gates, problem string
	}{
		"gating":                {func(*v1alpha1.Migration) {}, "done current pending", "checking checking", ""},
		"completed":             {func(m *v1alpha1.Migration) { m.Status.Phase = "Completed" }, "done done done", "passed passed", ""},
		"paused on failure":     {failGate("Paused", 0), "done failed pending", " failed", status.SeverityError},
		"rolled back just now":  {failGate("RolledBack", time.Minute), "done failed pending", " failed", status.SeverityWarning},
		"rolled back yesterday": {failGate("RolledBack", 24*time.Hour), "done failed pending", " failed", ""},
		"paused by the user": {func(m *v1alpha1.Migration) {
			m.Spec.Paused = true
			m.Status.Phase = "Paused"
		},
			"done current pending", " ", ""},
		"rolled back by the user": {func(m *v1alpha1.Migration) {
			m.Spec.Rollback = true
			m.Status.Phase = "RolledBack"
		},
			"pending pending pending", " ", ""},
	} {
		t.Run(name, func(t *testing.T) {
			m := clustertest.Migrated(tc.change)
			m.Spec.Gate.HTTP = &v1alpha1.HTTPGate{URL: "http://user:hunter2@web.shop.svc"}
			got := buildState(newSnapshot(m))
			var steps, gates, problems []string
			for _, s := range got.Migrations[0].Steps {
				steps = append(steps, s.State)
			}

			for _, g := range got.Migrations[0].Gates {
				gates = append(gates, g.State)
				if strings.Contains(g.Check, "hunter2") {
					t.Errorf("%s: the gate shows a password: %s", name, g.Check)
				}
			}

			for _, p := range got.Problems {
				problems = append(problems, p.Severity)
			}

			if strings.Join(steps, " ") != tc.steps || strings.Join(gates, " ") != tc.gates || strings.Join(problems, " ") != tc.problem {
				t.Errorf("%s: got steps %q, gates %q and problems %v", name, steps, gates, got.Problems)
			}
		})
	}
}

func TestBuildTunnel_SumsPaths(t *testing.T) {
	var row status.TunnelRow
	if err := json.Unmarshal([]byte(`{"mode":"Tunnel","up":"True","paths":[
		{"up":true,"rttMicros":900,"transport":"TLS","receivedBytes":1,"sentBytes":10},
		{"up":true,"rttMicros":400,"transport":"UDP","lossPercent":3,"receivedBytes":2,"sentBytes":20},
		{"rttMicros":5000,"lossPercent":100,"receivedBytes":4,"sentBytes":40}]}`), &row); err != nil {
		t.Fatal(err)
	}

	want := tunnel{State: "up", Paths: 3, PathsUp: 2, Transport: "TLS", RTTMicros: 900, LossPercent: 3, ReceivedBytes: 7, SentBytes: 70}
	if got := *buildTunnel(&row); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestSortProblems_KeepsErrorsWithinTheLimit(t *testing.T) {
	all := append(slices.Repeat([]status.Problem{{Severity: status.SeverityWarning}}, maxProblems+1), status.Problem{Severity: status.SeverityError})
	got := sortProblems(all, cluster.KubeconfigRef{})
	if len(got) != maxProblems+1 || got[0].Severity != status.SeverityError || !strings.Contains(got[maxProblems].Message, "2 more") {
		t.Errorf("got %d problems, from %+v to %+v", len(got), got[0], got[len(got)-1])
	}
}

func TestListPods(t *testing.T) {
	pending := podRow{Name: "web-3", Status: "Unschedulable"}
	offloaded := podRow{"web-2", "spillway-cloud.spot", "cloud", true, "Running"}
	for name, tc := range map[string]struct {
		filter string
		limit  int
		want   podList
	}{
		"pods that are not ready come first": {"", 1, podList{4, []podRow{pending}}},
		"a filter":                           {"b-2", 9, podList{1, []podRow{offloaded}}},
		"no match":                           {"db", 9, podList{0, []podRow{}}},
	} {
		t.Run(name, func(t *testing.T) {
			if got := listPods(busySnapshot(), workloadKey{"shop", "Deployment", "web"}, tc.filter, tc.limit); !reflect.DeepEqual(got, tc.want) {
				t.Errorf("%s: got %+v, want %+v", name, got, tc.want)
			}
		})
	}
}

// BenchmarkPublish builds and encodes the state of 10,000 pods in 500 workloads. Half of the pods run in a peer.
func BenchmarkPublish(b *testing.B) {
	objects := []runtime.Object{cloudPeering(), poolNode("spillway-cloud", "spot")}
	for i := range 100 {
		objects = append(objects, ptr.To(clustertest.RealNode(fmt.Sprint("node-", i))))
	}

	for i := range 10000 {
		node := []string{"spillway-cloud", fmt.Sprint("node-", i%100)}[i/500%2]
		objects = append(objects, webPod(fmt.Sprint("team-", i%50), fmt.Sprint("pod-", i), node, ownedBy("StatefulSet", fmt.Sprint("app-", i%500))))
	}

	c := newCache("home", cluster.KubeconfigRef{})
	stored := map[string]runtime.Object{}
	for _, object := range objects {
		stored[keyOf(object)] = strip(object)
	}

	nodes := c.reset(scope{}, []source{{collectionKey: collectionKey{resource: resourceNodes}}})[0]
	c.update(func() { nodes.replace(listed, stored) })
	p := newPublisher(c)
	b.ReportAllocs()

	for b.Loop() {
		p.publish()
	}
	b.ReportMetric(float64(len(p.event)), "bytes/state")
}
