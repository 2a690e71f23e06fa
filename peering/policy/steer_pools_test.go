package policy

import (
	"maps"
	"slices"
	"testing"

	"github.com/go-logr/logr"
	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	schedulingcorev1 "k8s.io/component-helpers/scheduling/corev1"
	"k8s.io/component-helpers/scheduling/corev1/nodeaffinity"

	"github.com/spillway-dev/spillway/internal/rules/nodepool"
	"github.com/spillway-dev/spillway/internal/rules/residency"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func cpus(amount string) corev1.ResourceList {
	return corev1.ResourceList{corev1.ResourceCPU: resource.MustParse(amount)}
}

func podRequesting(cpu string) *corev1.Pod {
	return &corev1.Pod{Spec: corev1.PodSpec{Containers: []corev1.Container{{Resources: corev1.ResourceRequirements{Requests: cpus(cpu)}}}}}
}

// afterWebhook returns a pod as the webhook leaves it.
func afterWebhook(set Set, pod *corev1.Pod) *corev1.Pod {
	s, _ := set.Steer(pod)
	out := pod.DeepCopy()
	out.Spec.Tolerations = s.Tolerations
	out.Spec.Affinity = s.Affinity
	out.Annotations = map[string]string{v1alpha1.AnnotationPolicy: s.Policy}
	maps.Copy(out.Annotations, s.Annotations)
	return out
}

// schedulablePools returns where the scheduler may put a pod: on the local node worker, or in the pools small (nodes of
// 4 CPUs) and large (16 CPUs) of the peer west.
func schedulablePools(pod *corev1.Pod) (names []string) {
	all := []*corev1.Node{{ObjectMeta: metav1.ObjectMeta{Name: "worker"}}}
	for pool, size := range map[string]string{"small": "4", "large": "16"} {
		n := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: pool, Labels: nodepool.SizeLabels(cpus(size))}}
		n.Labels[v1alpha1.LabelPeer] = "west"
		n.Labels[v1alpha1.LabelPool] = pool
		n.Spec.Taints = []corev1.Taint{
			nodepool.ParseTaint(v1alpha1.TaintVirtualNode + "=west"), nodepool.ParseTaint(v1alpha1.TaintPool + "=" + pool),
		}
		all = append(all, n)
	}

	for _, n := range all {
		matches, _ := nodeaffinity.GetRequiredNodeAffinity(pod).Match(n)
		_, untolerated := schedulingcorev1.FindMatchingUntoleratedTaint(logr.Discard(), n.Spec.Taints, pod.Spec.Tolerations, nil, false)
		if matches && !untolerated {
			names = append(names, n.Name)
		}
	}

	slices.Sort(names)
	return names
}

func setWithPeers(when v1alpha1.OffloadWhen, peers ...string) Set {
	spec := v1alpha1.OffloadPolicySpec{When: when}
	for _, name := range peers {
		spec.Peers = append(spec.Peers, v1alpha1.PeerChoice{Name: name})
	}
	return NewSet([]*v1alpha1.OffloadPolicy{policyOf("p", spec)}, nil)
}

func TestSteer_AllowsThePoolsThatFit(t *testing.T) {
	always := setWithPeers(v1alpha1.OffloadAlways)
	allowed := setWithPeers(v1alpha1.OffloadAllowed)
	restricted := setWithPeers(v1alpha1.OffloadAllowed, "west", "east")
	restricted.excluded = map[string]residency.Rule{"east": {}}

	migrating := Set{placements: map[v1alpha1.WorkloadName]MigrationPlacement{
		{Kind: v1alpha1.WorkloadStatefulSet, Name: "db"}: {Migration: &v1alpha1.Migration{}, Place: "west"},
	}}
	byHand := func(pod *corev1.Pod) {
		pod.Spec.Tolerations = []corev1.Toleration{{Key: v1alpha1.TaintVirtualNode, Operator: corev1.TolerationOpExists}}
	}
	for name, row := range map[string]struct {
		set    Set
		cpu    string
		change func(*corev1.Pod)
		want   []string
	}{
		"always, exactly the size of a node": {always, "4", nil, []string{"large", "small"}},
		"always, just above":                 {always, "4001m", nil, []string{"large"}},
		"always, too large for all":          {always, "20", nil, nil},
		"always, no requests":                {always, "0", nil, []string{"large", "small"}},
		"allowed":                            {allowed, "8", nil, []string{"large", "worker"}},
		"allowed, too large for all pools":   {allowed, "20", nil, []string{"worker"}},
		"allowed, with an excluded peer":     {restricted, "8", nil, []string{"large", "worker"}},
		"a toleration by hand":               {always, "8", byHand, []string{"large"}},
		"burst":                              {setWithPeers(v1alpha1.OffloadBurst), "1", nil, []string{"worker"}},
		"burst, with a toleration by hand":   {setWithPeers(v1alpha1.OffloadBurst), "8", byHand, []string{"large", "worker"}},
		"an init container counts": {always, "1", func(pod *corev1.Pod) {
			pod.Spec.InitContainers = podRequesting("8").Spec.Containers
		}, []string{"large"}},
		"the pod's own affinity": {allowed, "1", func(pod *corev1.Pod) {
			pod.Spec.Affinity = required(term(v1alpha1.LabelPool, corev1.NodeSelectorOpExists))
		}, []string{"large", "small"}},
		"a Migration": {migrating, "8", func(pod *corev1.Pod) {
			pod.OwnerReferences = []metav1.OwnerReference{{APIVersion: "apps/v1", Kind: "StatefulSet", Name: "db", Controller: new(true)}}
		}, []string{"large"}},
	} {
		t.Run(name, func(t *testing.T) {
			pod := podRequesting(row.cpu)
			if row.change != nil {
				row.change(pod)
			}

			pod = afterWebhook(row.set, pod)
			if diff := cmp.Diff(row.want, schedulablePools(pod)); diff != "" {
				t.Errorf("schedulable nodes (-want +got):\n%s", diff)
			}
			if diff := cmp.Diff(pod, afterWebhook(row.set, pod)); diff != "" {
				t.Errorf("steering again changes the pod:\n%s", diff)
			}
		})
	}
}

func TestSteer_ReplacesStaleSizeRequirements(t *testing.T) {
	set := setWithPeers(v1alpha1.OffloadAlways)
	pod := afterWebhook(set, podRequesting("20"))
	pod.Spec.Containers = podRequesting("8").Spec.Containers
	if diff := cmp.Diff([]string{"large"}, schedulablePools(afterWebhook(set, pod))); diff != "" {
		t.Errorf("schedulable nodes (-want +got):\n%s", diff)
	}
}

func TestToleratePool_AllowsOnePool(t *testing.T) {
	pod := podRequesting("1")
	pod.Spec.Tolerations = ToleratePool(ToleratePeer(nil, "west"), "small")
	if diff := cmp.Diff([]string{"small", "worker"}, schedulablePools(pod)); diff != "" {
		t.Errorf("schedulable nodes (-want +got):\n%s", diff)
	}
	if again := ToleratePool(pod.Spec.Tolerations, "small"); len(again) != len(pod.Spec.Tolerations) {
		t.Errorf("the toleration was added twice: %v", again)
	}
}

func TestOutdated_IgnoresSizeRequirements(t *testing.T) {
	sets := map[string]Set{
		"always": setWithPeers(v1alpha1.OffloadAlways), "always west": setWithPeers(v1alpha1.OffloadAlways, "west"),
		"allowed": setWithPeers(v1alpha1.OffloadAllowed), "allowed west": setWithPeers(v1alpha1.OffloadAllowed, "west"),
		"burst": setWithPeers(v1alpha1.OffloadBurst), "never": setWithPeers(v1alpha1.OffloadNever),
	}

	for before, old := range sets {
		for now, current := range sets {
			want := current.Outdated(afterWebhook(old, &corev1.Pod{}))
			if got := current.Outdated(afterWebhook(old, podRequesting("8"))); got != want || (got && before == now) {
				t.Errorf("from %s to %s: outdated = %t with requests, %t without", before, now, got, want)
			}
		}
	}
}

func TestSteer_GatesGroups(t *testing.T) {
	together := &v1alpha1.Burst{Together: &v1alpha1.BurstTogether{Label: "job"}}
	labelled := corev1.Pod{ObjectMeta: metav1.ObjectMeta{Labels: map[string]string{"job": "train"}}}
	member := corev1.Pod{Spec: corev1.PodSpec{SchedulingGroup: &corev1.PodSchedulingGroup{PodGroupName: new("train")}}}
	for name, row := range map[string]struct {
		spec  v1alpha1.OffloadPolicySpec
		pod   corev1.Pod
		gated bool
	}{
		"a pod with the label":       {v1alpha1.OffloadPolicySpec{When: v1alpha1.OffloadBurst, Burst: together}, labelled, true},
		"a pod without it":           {v1alpha1.OffloadPolicySpec{When: v1alpha1.OffloadBurst, Burst: together}, corev1.Pod{}, false},
		"a policy without together":  {v1alpha1.OffloadPolicySpec{When: v1alpha1.OffloadBurst}, labelled, false},
		"a PodGroup":                 {v1alpha1.OffloadPolicySpec{When: v1alpha1.OffloadBurst}, member, true},
		"a PodGroup that is Allowed": {v1alpha1.OffloadPolicySpec{When: v1alpha1.OffloadAllowed}, member, false},
	} {
		t.Run(name, func(t *testing.T) {
			s, _ := NewSet([]*v1alpha1.OffloadPolicy{policyOf("p", row.spec)}, nil).Steer(&row.pod)
			if gated := len(s.Gates) > 0; gated != row.gated {
				t.Errorf("%s: gated = %t", name, gated)
			}
		})
	}
}

func TestSteer_ZoneSpread(t *testing.T) {
	pod := &corev1.Pod{}
	for _, key := range []string{corev1.LabelHostname, corev1.LabelTopologyZone, corev1.LabelTopologyRegion, "rack"} {
		pod.Spec.TopologySpreadConstraints = append(pod.Spec.TopologySpreadConstraints,
			corev1.TopologySpreadConstraint{TopologyKey: key, WhenUnsatisfiable: corev1.DoNotSchedule})
	}

	kept := []string{corev1.LabelTopologyZone, corev1.LabelTopologyRegion, "rack"}
	for value, want := range map[v1alpha1.ZoneSpread][]string{"": kept, v1alpha1.ZoneSpreadKeep: kept, v1alpha1.ZoneSpreadPrefer: {"rack"}} {
		t.Run(string(value), func(t *testing.T) {
			spec := v1alpha1.OffloadPolicySpec{When: v1alpha1.OffloadBurst, Burst: &v1alpha1.Burst{ZoneSpread: value}}
			s, _ := NewSet([]*v1alpha1.OffloadPolicy{policyOf("p", spec)}, nil).Steer(pod)
			var hard []string
			for _, c := range s.Spread {
				if c.WhenUnsatisfiable == corev1.DoNotSchedule {
					hard = append(hard, c.TopologyKey)
				}
			}

			if diff := cmp.Diff(want, hard); diff != "" {
				t.Errorf("zoneSpread %q: hard constraints (-want +got):\n%s", value, diff)
			}
		})
	}
}

func TestMatchingPeers_FirstEntryOfAnyPool(t *testing.T) {
	spot := selector(v1alpha1.LabelPool, "spot")
	p := policyOf("p", v1alpha1.OffloadPolicySpec{Peers: []v1alpha1.PeerChoice{{Selector: &spot}, {Name: "east"}, {Name: "west"}}})
	got := NewSet([]*v1alpha1.OffloadPolicy{p}, nil).MatchingPeers("p",
		[]VirtualNode{{Peer: "east"}, {Peer: "west"}, {Peer: "west", Labels: spot.MatchLabels}})
	if diff := cmp.Diff([]PeerMatch{{"west", &p.Spec.Peers[0]}, {"east", &p.Spec.Peers[1]}}, got); diff != "" {
		t.Errorf("peers (-want +got):\n%s", diff)
	}
}
