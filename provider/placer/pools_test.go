package placer

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"

	"github.com/spillway-dev/spillway/internal/runtime/informer/informertest"
	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
	"github.com/spillway-dev/spillway/provider/placement/migration"
)

func poolNode(name, peer, pool string) *corev1.Node {
	n := node(name, peer)
	n.Labels[v1alpha1.LabelPool] = pool
	return n
}

// waitsInPeer binds a pod of a Job to the virtual node of west, where it does not run.
func waitsInPeer(reason string) func(*corev1.Pod) {
	return func(p *corev1.Pod) {
		ownedBy("Job", "train")(p)
		p.Spec.NodeName = "spillway-west"
		p.Status.Conditions = []corev1.PodCondition{{Type: v1alpha1.PodConditionOffloaded, Status: corev1.ConditionFalse, Reason: reason}}
	}
}

func TestPatches_Pools(t *testing.T) {
	const toleration = `{"key":"spillway.dev/pool","operator":"Equal","value":"gpu","effect":"NoSchedule"}]`
	const selector = `{"spillway.dev/peer":"west","spillway.dev/pool":"gpu"}`
	now := time.Date(2026, 1, 2, 15, 4, 5, 0, time.UTC)
	d := placement.Decision{Pod: webPod("p", withGate), Peer: "west", Pool: "gpu"}
	restricted := d
	overThreshold := d
	restricted.Restrict = true
	overThreshold.Reason = placement.ReasonOverThreshold

	for name, row := range map[string]struct {
		patch    podPatch
		selector string
	}{
		"overflow":            {overflowPatch(d, now), ""},
		"restricted overflow": {overflowPatch(restricted, now), selector},
		"over the threshold":  {overflowPatch(overThreshold, now), selector},
	} {
		t.Run(name, func(t *testing.T) {
			if got := specField(t, row.patch, "tolerations"); !strings.HasSuffix(got, toleration) {
				t.Errorf("%s: tolerations = %s", name, got)
			}
			if got := specField(t, row.patch, "nodeSelector"); got != row.selector {
				t.Errorf("%s: nodeSelector = %s, want %s", name, got, row.selector)
			}
		})
	}

	if got := overflowPatch(d, now).Metadata.Annotations[v1alpha1.AnnotationBurst]; got != "west/gpu=2026-01-02T15:04:05Z" {
		t.Errorf("burst annotation = %q", got)
	}
}

func TestAssignPatch_AllowsThePoolsThatFit(t *testing.T) {
	pod := webPod("p", withGate)
	pod.Spec.Containers = []corev1.Container{{Resources: corev1.ResourceRequirements{
		Requests: corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("2")}}}}
	patch, err := assignPatch(migration.Assignment{Pod: pod, To: "west"})
	for _, want := range []string{
		`{"key":"spillway.dev/pool","operator":"Exists","effect":"NoSchedule"}`,
		`{"key":"max-pod.spillway.dev/cpu","operator":"Gt","values":["1999"]}`,
	} {
		if err != nil || !strings.Contains(string(patch), want) {
			t.Errorf("patch %s lacks %s; error %v", patch, want, err)
		}
	}
}

func TestBursts_PeerSelectorAppliesToEachNode(t *testing.T) {
	w := newBurstFixture(t, func(p *v1alpha1.OffloadPolicy) {
		p.Spec.Peers = []v1alpha1.PeerChoice{
			{Selector: &metav1.LabelSelector{MatchLabels: map[string]string{v1alpha1.LabelPool: "spot"}}}, {Name: "east"},
		}
	})

	w.caches.nodes = append(w.caches.nodes, poolNode("spillway-west.spot", "west", "spot"), poolNode("spillway-east.gpu", "east", "gpu"))
	w.reconcile(t.Context())
	want := []placement.Peer{{Name: "west", Weight: 1, Nodes: []string{"spillway-west.spot"}}, {Name: "east", Weight: 1}}
	if diff := cmp.Diff(want, w.lastInput.Policies[0].Peers); diff != "" {
		t.Errorf("peers (-want +got):\n%s", diff)
	}
}

func TestBursts_TakeBack(t *testing.T) {
	pod := webPod("web-1", waitsInPeer(v1alpha1.ReasonTwinUnschedulable))
	w := newBurstFixture(t, func(p *v1alpha1.OffloadPolicy) { p.Spec.When = v1alpha1.OffloadAlways }, pod, webPod("runs", runsOn("spillway-west")))
	w.outcome.Decisions = []placement.Decision{{Pod: pod, Action: placement.TakeBack, Peer: "west", Message: "east has capacity"}}
	w.reconcile(t.Context())

	waits := w.lastInput.Pods[0]
	runs := w.lastInput.Pods[1]
	if !waits.Steered || !waits.PeersOnly || runs.Steered {
		t.Errorf("the waiting pod: steered %t, peers only %t; the running pod: steered %t", waits.Steered, waits.PeersOnly, runs.Steered)
	}

	want := []string{`web-1 {"metadata":{"uid":"uid-web-1","resourceVersion":"7","annotations":{"spillway.dev/take-back":"East has capacity"}}}`}
	if diff := cmp.Diff(want, slices.Concat(w.patches(), w.drainEvents())); diff != "" {
		t.Errorf("patches and Events (-want +got):\n%s", diff)
	}

	seen := pod.DeepCopy()
	seen.ResourceVersion = "8"
	seen.Annotations = map[string]string{v1alpha1.AnnotationTakeBack: "East has capacity"}
	w.caches.pods[0] = seen
	w.outcome.Decisions[0].Pod = seen
	w.reconcile(t.Context())
	if len(w.patches()) != 0 {
		t.Error("the request was repeated")
	}
}

func TestTrim_KeepsWhatPoolsNeed(t *testing.T) {
	n := node("spillway-west", "west")
	capacity := strings.Repeat(" ", maxAnnotationBytes) + "{}"
	n.Annotations = map[string]string{v1alpha1.AnnotationCapacity: capacity}
	trimNode(n)
	if n.Annotations[v1alpha1.AnnotationCapacity] != capacity || sameNode(n, node("spillway-west", "west")) {
		t.Error("the capacity of a pool is dropped, or its change is ignored")
	}

	pod := webPod("p", waitsInPeer(v1alpha1.ReasonTwinRefused))
	pod.Annotations = map[string]string{v1alpha1.AnnotationTakeBack: "why"}
	pod.Status.StartTime = new(metav1.Now())
	pod.Status.Conditions[0].LastTransitionTime = metav1.Now()
	pod.Spec.ResourceClaims = []corev1.PodResourceClaim{{Name: "gpu"}}
	pod.Spec.TopologySpreadConstraints = []corev1.TopologySpreadConstraint{{TopologyKey: corev1.LabelTopologyZone}}
	pod.Spec.SchedulingGroup = &corev1.PodSchedulingGroup{PodGroupName: new("train")}
	pod.Spec.Affinity = &corev1.Affinity{NodeAffinity: &corev1.NodeAffinity{
		PreferredDuringSchedulingIgnoredDuringExecution: []corev1.PreferredSchedulingTerm{{Weight: 1}}}}

	trimmed := pod.DeepCopy()
	trimPod(trimmed)
	trimmed.Status.Message = ""
	if diff := cmp.Diff(pod, trimmed); diff != "" {
		t.Errorf("trimmed pod (-want +got):\n%s", diff)
	}

	trimmed.Status.StartTime = nil
	if samePod(pod, trimmed) {
		t.Error("the start of a pod is ignored")
	}
}

func TestPlacer_StartsForPodsThatKeepWaiting(t *testing.T) {
	always := v1alpha1.OffloadAlways
	allowed := v1alpha1.OffloadAllowed
	stuck := waitsInPeer(v1alpha1.ReasonTwinUnschedulable)
	for name, row := range map[string]struct {
		when            v1alpha1.OffloadWhen
		change          func(*corev1.Pod)
		laterNode       *corev1.Node
		deleted, starts bool
	}{
		"a pod stays unschedulable":         {when: always, change: markUnschedulable, starts: true},
		"it is deleted in time":             {when: always, change: markUnschedulable, deleted: true},
		"it may not leave":                  {when: v1alpha1.OffloadNever, change: markUnschedulable},
		"a twin waits, and home is allowed": {when: allowed, change: stuck, starts: true},
		"a twin is refused":                 {when: allowed, change: waitsInPeer(v1alpha1.ReasonTwinRefused), starts: true},
		"a twin waits for another reason":   {when: allowed, change: waitsInPeer("PeerUnreachable")},
		"a twin waits in the only place":    {when: always, change: stuck},
		"a second pool appears":             {when: always, change: stuck, laterNode: poolNode("spillway-west.b", "west", "b"), starts: true},
		"a peer that the policy lacks":      {when: always, change: stuck, laterNode: node("spillway-east", "east")},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				rule := burstPolicy()
				pod := webPod("web", row.change)
				rule.Spec.When = row.when
				rule.Spec.Peers = []v1alpha1.PeerChoice{{Name: "west"}}
				pod.Status.Conditions[0].LastTransitionTime = metav1.Now()

				client := informertest.NewClientset(pod, node("spillway-west", "west"), node("home-1", ""))
				p, err := New(Config{Client: client, REST: &rest.Config{}, Log: zap.NewNop(),
					Policies: &fakePolicies{sets: map[string]policy.Set{"shop": policy.NewSet([]*v1alpha1.OffloadPolicy{rule}, nil)}}})
				if err != nil {
					t.Fatal(err)
				}

				started := make(chan bool, 1)
				go func() { started <- p.waitUntilNeeded(t.Context(), newNotifier()) }()
				<-time.After(waitingGrace - time.Second)
				if len(started) > 0 {
					t.Fatal("started for a short wait")
				}
				if row.deleted {
					err = client.CoreV1().Pods("shop").Delete(t.Context(), pod.Name, metav1.DeleteOptions{})
				}

				<-time.After(time.Minute)
				if row.laterNode != nil {
					_, err = client.CoreV1().Nodes().Create(t.Context(), row.laterNode, metav1.CreateOptions{})
				}

				<-time.After(time.Minute)
				if err != nil || (len(started) == 1) != row.starts {
					t.Errorf("started: %t, want %t; error %v", len(started) == 1, row.starts, err)
				}
			})
		})
	}
}

func TestTrimTemplate_APoolPinsTheWorkload(t *testing.T) {
	for key, want := range map[string]bool{v1alpha1.LabelPool: true, v1alpha1.LabelPeer: true, "disk": false} {
		t.Run(key, func(t *testing.T) {
			template := &corev1.PodTemplateSpec{Spec: corev1.PodSpec{NodeSelector: map[string]string{key: "x"}}}
			trimTemplate(template)
			if selectsPeer(template) != want {
				t.Errorf("a template that selects %s: pinned is not %t", key, want)
			}
		})
	}
}
