package explain

import (
	"fmt"
	"maps"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/spillway-dev/spillway/cmd/spillway/clustertest"
	"github.com/spillway-dev/spillway/internal/rules/nodepool"
	"github.com/spillway-dev/spillway/internal/testing/golden"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
)

func cpus(n string) corev1.ResourceList { return corev1.ResourceList{"cpu": resource.MustParse(n)} }

// pooledPodFacts returns the facts of a pod in the pool spot, which can grow. Its peer also has the pool large.
func pooledPodFacts() podFacts {
	f := offloadedPodFacts()
	f.virtualNodes = []corev1.Node{*f.node.DeepCopy(), *f.node.DeepCopy()}
	f.node = &f.virtualNodes[0]
	f.virtualNodes[1].Name = "spillway-cloud.large"
	f.setPool(0, "spot", v1alpha1.PoolCapacity{LargestNode: cpus("8"), Grows: &v1alpha1.PoolGrowth{}})
	f.setPool(1, "large", v1alpha1.PoolCapacity{LargestNode: cpus("16")})
	f.setPolicy(v1alpha1.OffloadPolicySpec{When: v1alpha1.OffloadBurst})
	f.pod.Annotations = map[string]string{}
	return f
}

func (f *podFacts) setPool(i int, name string, c v1alpha1.PoolCapacity) {
	node := &f.virtualNodes[i]
	node.Labels[v1alpha1.LabelPool] = name
	maps.Copy(node.Labels, nodepool.SizeLabels(c.LargestNode))
	node.Annotations = map[string]string{v1alpha1.AnnotationCapacity: (&nodepool.Info{PoolCapacity: c}).Encode()}
	node.Spec.Taints = []corev1.Taint{nodepool.ParseTaint(v1alpha1.TaintVirtualNode + "=cloud"),
		nodepool.ParseTaint(v1alpha1.TaintPool + "=" + name)}
}

// setRequests sets the pod's requests, and a node affinity for one of pools with the webhook's size requirements.
func (f *podFacts) setRequests(requests corev1.ResourceList, pools ...string) {
	f.pod.Spec.Containers[0].Resources.Requests = requests
	term := corev1.NodeSelectorTerm{MatchExpressions: append(nodepool.SizeRequirements(requests),
		corev1.NodeSelectorRequirement{Key: v1alpha1.LabelPool, Operator: corev1.NodeSelectorOpIn, Values: pools})}
	f.pod.Spec.Affinity = &corev1.Affinity{NodeAffinity: &corev1.NodeAffinity{
		RequiredDuringSchedulingIgnoredDuringExecution: &corev1.NodeSelector{NodeSelectorTerms: []corev1.NodeSelectorTerm{term}}}}
}

func (f *podFacts) setDecision(reason, message string) {
	f.events = []corev1.Event{{Source: corev1.EventSource{Component: spillwayComponent}, Reason: reason, Message: message,
		LastTimestamp: clustertest.Ago(5 * time.Second)}}
}

func (f *podFacts) setPending() {
	f.unbind()
	f.setUnschedulable("0/3 nodes are available.")
}

func poolChoiceCases() map[string]func(*podFacts) {
	return map[string]func(*podFacts){
		"chosen by the policy": func(f *podFacts) {
			f.pod.Annotations[v1alpha1.AnnotationBurst] = placement.AppendBurst("", "cloud/spot", clustertest.Ago(time.Minute).Time)
			f.setPolicy(v1alpha1.OffloadPolicySpec{When: v1alpha1.OffloadBurst, Burst: &v1alpha1.Burst{Choose: v1alpha1.BurstCheapest}})
		},
		"chosen by the scheduler": func(f *podFacts) { f.setPolicy(v1alpha1.OffloadPolicySpec{When: v1alpha1.OffloadAlways}) },
		"chosen by the pod":       func(f *podFacts) { f.pod.Spec.NodeSelector = map[string]string{v1alpha1.LabelPool: "spot"} },
		"the other is tainted": func(f *podFacts) {
			f.virtualNodes[1].Spec.Taints = append(f.virtualNodes[1].Spec.Taints, nodepool.ParseTaint("nvidia.com/gpu"))
		},
		"with its group": func(f *podFacts) { f.setDecision(placement.ReasonWithGroup, "PodGroup train is in pool spot of cloud") },
		"with its group, at home": func(f *podFacts) {
			f.bindToRealNode()
			f.setDecision(placement.ReasonWithGroup, "PodGroup train is at home")
		},
		"pending, too large": func(f *podFacts) {
			f.setPending()
			f.setRequests(cpus("20"), "spot", "large")
		},
		"pending, no device, no match": func(f *podFacts) {
			f.setPending()
			f.setRequests(corev1.ResourceList{"nvidia.com/gpu": resource.MustParse("1")}, "large")
		},
		"pending, no policy": func(f *podFacts) {
			f.setPending()
			f.policies = offloadedPodFacts().policies
		},
		"pending, removed and cordoned": func(f *podFacts) {
			f.setPending()
			f.virtualNodes[0].Annotations = nil
			f.virtualNodes[1].Spec.Unschedulable = true
		},
		"pending, group is incomplete": func(f *podFacts) {
			f.unbind()
			f.pod.Spec.SchedulingGates = []corev1.PodSchedulingGate{{Name: v1alpha1.GatePlacement}}
			f.setDecision(placement.ReasonWaitingForGroup, "PodGroup train has 3 of 8 pods")
		},
		"pending, bound to its group": func(f *podFacts) {
			f.setPending()
			f.setDecision(placement.ReasonWaitingForGroup, "it is unschedulable, and does not leave its group train")
		},
	}
}

func poolWaitCases() map[string]func(*podFacts) {
	exhaust := func(f *podFacts) {
		f.setPool(0, "spot", v1alpha1.PoolCapacity{Grows: &v1alpha1.PoolGrowth{}, ExhaustedUntil: new(clustertest.Ago(-time.Minute))})
	}
	return map[string]func(*podFacts){
		"pending, exhausted": func(f *podFacts) {
			exhaust(f)
			f.setPending()
			f.setRequests(cpus("1"), "spot", "large")
		},
		"twin waits for a node": func(f *podFacts) { f.setTwinUnschedulable() },
		"twin waits too long": func(f *podFacts) {
			f.setTwinUnschedulable()
			f.now = f.now.Add(time.Hour)
		},
		"twin waits, exhausted": func(f *podFacts) {
			f.setTwinUnschedulable()
			exhaust(f)
		},
		"twin waits, fixed pool": func(f *podFacts) {
			f.setTwinUnschedulable()
			f.setPool(0, "spot", v1alpha1.PoolCapacity{})
		},
		"taken back": func(f *podFacts) {
			f.setTwinUnschedulable()
			f.pod.Annotations[v1alpha1.AnnotationTakeBack] = "taken back: pool spot of cloud has no node for it, and home has capacity"
		},
		"pool removed": func(f *podFacts) {
			f.setNotStarted(reasonPoolRemoved, "spillway-cloud: its pool is no longer offered or borrowed, and takes no new pods")
		},
	}
}

// TestPodReport_Pools records the lines that differ from the report of a healthy pod in a peer without pools.
func TestPodReport_Pools(t *testing.T) {
	cases := poolChoiceCases()
	got := map[string]string{}
	maps.Copy(cases, poolWaitCases())
	baseline := renderPodReport(t, offloadedPodFacts())
	for name, change := range cases {
		f := pooledPodFacts()
		change(&f)
		got[name] = fmt.Sprintf("ok: %t\n%s", newPodReport(f).OK, linesNotIn(renderPodReport(t, f), baseline))
	}
	golden.Compare(t, "pools", got)
}
