package tenant

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	resourcev1 "k8s.io/api/resource/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/peeringtest"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const testGPU = "example.org/gpu"

// fixedPool selects the nodes with the label pool=NAME.
func fixedPool(name string, taints ...string) v1alpha1.SharedPool {
	return v1alpha1.SharedPool{Name: name, NodeSelector: map[string]string{"pool": name}, Taints: taints}
}

// growingPool grows to 64 CPUs, in nodes of 10.
func growingPool(name string) v1alpha1.SharedPool {
	p := fixedPool(name)
	p.Grows = &v1alpha1.PoolGrowth{UpTo: peeringtest.List("64", "64Gi"), NodeSize: peeringtest.List("10", "10Gi")}
	return p
}

func poolNode(name, pool string, change ...func(*corev1.Node)) *corev1.Node {
	return peeringtest.Node(name, append(change, labelled("pool", pool), func(n *corev1.Node) {
		n.Status.Allocatable[corev1.ResourcePods] = resource.MustParse("110")
	})...)
}

// poolPod returns a pod of the tenant namespace shop. An empty pool omits the label.
func poolPod(name, pool, node, cpu string) *corev1.Pod {
	p := pod(name, "shop", node, cpu, "0")
	if pool != "" {
		p.Labels = map[string]string{v1alpha1.LabelPool: pool}
	}
	return p
}

func withGPU(p *corev1.Pod) *corev1.Pod {
	p.Spec.Containers[0].Resources.Requests[testGPU] = resource.MustParse("1")
	return p
}

func shareOf(pools ...v1alpha1.SharedPool) *v1alpha1.Share { return &v1alpha1.Share{Pools: pools} }

func TestOffer_Pools(t *testing.T) {
	special := tainted(corev1.TaintEffectNoSchedule)
	invalid := growingPool("a")
	invalid.Grows.NodeSize = peeringtest.List("100", "1Gi")
	linux := v1alpha1.SharedPool{Name: "rest", NodeSelector: map[string]string{corev1.LabelOSStable: "linux"}}
	ab := []*corev1.Node{poolNode("a1", "a"), poolNode("b1", "b"), poolNode("b2", "b"), poolNode("c1", "c")}
	for name, row := range map[string]struct {
		share     *v1alpha1.Share
		change    func(*v1alpha1.Share)
		nodes     []*corev1.Node
		pods      []*corev1.Pod
		exhausted bool
		want      string // the CPUs of each pool, and of the quota
	}{
		"each pool has its nodes":          {share: shareOf(fixedPool("a"), fixedPool("b")), nodes: ab, want: "10 20 = 30"},
		"a node belongs to the first pool": {share: shareOf(fixedPool("b"), linux), nodes: ab, want: "20 20 = 40"},
		"a tainted node counts for the pool that lists the taint": {share: shareOf(linux, fixedPool("a", "special")),
			nodes: []*corev1.Node{poolNode("a1", "a", special), poolNode("b1", "b", special)}, want: "0 10 = 10"},
		"a taint with another value": {share: shareOf(fixedPool("a", "special=yes")),
			nodes: []*corev1.Node{poolNode("a1", "a", special)}, want: "0 = 0"},
		"percent does not apply to growth": {share: shareOf(fixedPool("b"), growingPool("g")), nodes: ab,
			change: func(s *v1alpha1.Share) { s.Percent = 50 }, want: "10 64 = 74"},
		"resources cap each pool and the sum": {share: shareOf(fixedPool("b"), growingPool("g")), nodes: ab,
			change: func(s *v1alpha1.Share) { s.Resources = peeringtest.List("32", "1Ti") }, want: "20 32 = 32"},
		"a pool offers what the others leave of resources": {share: shareOf(fixedPool("b"), growingPool("g")), nodes: ab,
			pods: []*corev1.Pod{poolPod("p", "b", "b1", "8")}, want: "20 24 = 32",
			change: func(s *v1alpha1.Share) { s.Resources = peeringtest.List("32", "1Ti") }},
		"an exhausted pool keeps its offer": {share: shareOf(growingPool("g")), nodes: ab, exhausted: true, want: "64 = 64"},
		"pods of other pools count as others": {share: shareOf(fixedPool("a"), fixedPool("b")), nodes: ab,
			pods: []*corev1.Pod{poolPod("p", "a", "b1", "4"), poolPod("q", "b", "b2", "4")}, want: "10 16 = 26"},
		"the first pool covers pods without a known pool": {share: shareOf(fixedPool("a"), fixedPool("b")), nodes: ab,
			pods: []*corev1.Pod{poolPod("p", "", "c1", "8"), poolPod("q", "removed", "b2", "6")}, want: "14 14 = 28"},
		"an invalid pool offers nothing, and keeps its nodes": {share: shareOf(invalid, linux), nodes: ab, want: "0 30 = 30"},
		"an invalid pool covers its running pods": {share: shareOf(invalid), nodes: ab,
			pods: []*corev1.Pod{poolPod("p", "a", "a1", "3")}, want: "3 = 3"},
		"a selector that contradicts the share": {share: shareOf(growingPool("a"), linux), nodes: ab,
			change: func(s *v1alpha1.Share) { s.NodeSelector = map[string]string{"pool": "b"} }, want: "0 20 = 20"},
	} {
		t.Run(name, func(t *testing.T) {
			if row.change != nil {
				row.change(row.share)
			}

			s := ledgerOf(row.nodes, row.pods...).survey(row.share, map[string]bool{"shop": true})
			o := newOffer(row.share, s, map[string]bool{row.share.Pools[0].Name: row.exhausted})
			got := ""
			for _, p := range o.pools {
				got += formatAmounts(p.total)["cpu"] + " "
			}

			got += "= " + formatAmounts(o.total)["cpu"]
			if got != row.want {
				t.Errorf("got %s, want %s", got, row.want)
			}
		})
	}
}

func TestOffer_GrowingPoolAtZero(t *testing.T) {
	arm := growingPool("g")
	arm.NodeSelector[corev1.LabelArchStable] = "arm64"
	system := peeringtest.Node("system", labelled(corev1.LabelTopologyRegion, "eu"))
	p := ledgerOf([]*corev1.Node{system}).offer(shareOf(arm), nil).pools[0]

	diff := cmp.Diff(map[string]string{"cpu": "64", "memory": "64Gi", "pods": "640", "ephemeral-storage": "100Ti"}, formatAmounts(p.total))
	diff += cmp.Diff(map[string]string{"cpu": "10", "memory": "10Gi", "pods": "640", "ephemeral-storage": "100Ti"},
		formatAmounts(amountsOf(p.capacity().LargestNode)))
	diff += cmp.Diff(map[string]string{corev1.LabelArchStable: "arm64", corev1.LabelOSStable: "linux", corev1.LabelTopologyRegion: "eu"},
		p.labels)
	if diff != "" {
		t.Errorf("offer, largest node and labels (-want +got):\n%s", diff)
	}
}

// Without labels, the consumer holds no selector of a policy against the pods that run in the pool.
func TestOffer_CordonedPoolHasNoLabels(t *testing.T) {
	cordoned := poolNode("a1", "a", labelled(corev1.LabelTopologyZone, "z"), func(n *corev1.Node) { n.Spec.Unschedulable = true })
	l := ledgerOf([]*corev1.Node{cordoned}, poolPod("running", "a", "a1", "1"))
	if labels := l.offer(shareOf(fixedPool("a")), map[string]bool{"shop": true}).pools[0].labels; len(labels) > 0 {
		t.Errorf("labels %v, want none", labels)
	}
}

func TestOffer_FirstPoolCoversDevicesInUse(t *testing.T) {
	o := ledgerOf(nil, withGPU(poolPod("old", "", "gpu-1", "1"))).offer(shareOf(growingPool("g")), map[string]bool{"shop": true})
	if got := o.pools[0].total[testGPU]; got != 1000 {
		t.Errorf("the pool offers %d milli-GPUs, want the one that is in use", got)
	}
}

func TestAdmit_Pools(t *testing.T) {
	request := func(p *corev1.Pod) admitRequest {
		return admitRequest{pod: p, namespaces: map[string]bool{"shop": true}, limits: amounts{"cpu": 7000, testGPU: 1000},
			pools: []poolLimits{{"a", cpus(4)}, {"b", amounts{"cpu": 4000, testGPU: 1000}}}}
	}
	const full = "exceeded quota: spillway, pool: a, requested: requests.cpu=2, used: requests.cpu=3, limited: requests.cpu=4"
	for name, row := range map[string]struct {
		cached, admitted, pod *corev1.Pod
		want                  string
	}{
		"the pool is full":           {cached: poolPod("p", "a", "n", "3"), pod: poolPod("new", "a", "", "2"), want: full},
		"another pool is full":       {cached: poolPod("p", "b", "n", "4"), pod: poolPod("new", "a", "", "2")},
		"a reservation":              {admitted: poolPod("p", "a", "", "3"), pod: poolPod("new", "a", "", "2"), want: full},
		"no label, or an unknown":    {cached: poolPod("p", "removed", "n", "3"), pod: poolPod("new", "", "", "2"), want: full},
		"a resize within the pool":   {cached: poolPod("p", "a", "n", "3"), pod: poolPod("p", "a", "n", "4")},
		"a resize beyond the pool":   {cached: poolPod("p", "a", "n", "3"), pod: poolPod("p", "a", "n", "5"), want: full},
		"a device that is offered":   {pod: withGPU(poolPod("new", "b", "", "1"))},
		"the device of another pool": {pod: withGPU(poolPod("new", "a", "", "1")), want: "pool: a, requested: requests." + testGPU},
		"the sum is exceeded": {cached: poolPod("p", "b", "n", "4"), pod: poolPod("new", "a", "", "4"),
			want: "exceeded quota: spillway, requested: requests.cpu=4, used: requests.cpu=4, limited: requests.cpu=7"},
	} {
		t.Run(name, func(t *testing.T) {
			l := ledgerOf(nil)
			now := time.Now()
			if row.cached != nil {
				l.setPod(row.cached.UID, row.cached)
			}
			if row.admitted != nil {
				l.admit(request(row.admitted), now)
			}
			if got := l.admit(request(row.pod), now); (got == "") != (row.want == "") || !strings.Contains(got, row.want) {
				t.Errorf("got %q, want %q", got, row.want)
			}
		})
	}
}

func deviceClass(name string, created int64) *resourcev1.DeviceClass {
	return &resourcev1.DeviceClass{ObjectMeta: metav1.ObjectMeta{Name: name, CreationTimestamp: metav1.Unix(created, 0)},
		Spec: resourcev1.DeviceClassSpec{ExtendedResourceName: new(testGPU)}}
}

func TestWithholdDevices(t *testing.T) {
	const implicit = corev1.ResourceName(resourcev1.ResourceDeviceClassPrefix)
	for name, row := range map[string]struct {
		total   amounts
		classes []*resourcev1.DeviceClass
		want    amounts
	}{
		"not offered":          {cpus(1), []*resourcev1.DeviceClass{deviceClass("a", 1)}, amounts{testGPU: 0, implicit + "a": 0}},
		"offered by its name":  {amounts{testGPU: 4000}, []*resourcev1.DeviceClass{deviceClass("a", 1)}, amounts{implicit + "a": 4000}},
		"offered by its class": {amounts{implicit + "a": 4000}, []*resourcev1.DeviceClass{deviceClass("a", 1)}, amounts{testGPU: 4000}},
		"a newer class has the name": {amounts{testGPU: 4000}, []*resourcev1.DeviceClass{deviceClass("a", 1), deviceClass("b", 2)},
			amounts{implicit + "a": 0, implicit + "b": 4000}},
		"a name that is too long": {cpus(1), []*resourcev1.DeviceClass{deviceClass(strings.Repeat("a", 64), 1)}, amounts{testGPU: 0}},
	} {
		t.Run(name, func(t *testing.T) {
			o := withholdDevices(offer{total: row.total, withheld: amounts{}}, row.classes)
			if diff := cmp.Diff(row.want, o.withheld); diff != "" {
				t.Errorf("%s (-want +got):\n%s", name, diff)
			}
			for withheld := range o.withheld {
				if limit, ok := limitsOf(o).total[withheld]; !ok || limit != 0 {
					t.Errorf("%s: the webhook admits %s", name, withheld)
				}
			}
		})
	}
}

// formatGroups returns the groups as COUNTxCPUS.
func formatGroups(groups []v1alpha1.FreeNodes) string {
	var out []string
	for _, g := range groups {
		out = append(out, fmt.Sprintf("%dx%s", g.Count, g.Free.Cpu()))
	}
	return strings.Join(out, " ")
}

func TestCapacity(t *testing.T) {
	large := poolNode("large", "a", func(n *corev1.Node) { n.Status.Allocatable = peeringtest.List("32", "32Gi") })
	l := ledgerOf([]*corev1.Node{poolNode("n1", "a"), poolNode("n2", "a"), poolNode("n3", "a"), large},
		pod("own", "default", "large", "2", "0"), poolPod("p", "a", "large", "6"), poolPod("q", "a", "n1", "2500m"),
		poolPod("waits", "a", "", "1"))
	for name, row := range map[string]struct {
		share     *v1alpha1.Share
		exhausted bool
		free      string
		scheduled int32
	}{
		"without pools":             {&v1alpha1.Share{}, false, "1x24 2x10 1x7500m", 2},
		"a pool that does not grow": {shareOf(fixedPool("a")), false, "1x24 2x10 1x7500m", 2},
		"a pool that can grow":      {shareOf(growingPool("a")), false, "1x30", 0},
		"an exhausted pool":         {shareOf(growingPool("a")), true, "1x24 2x10 1x7500m", 2},
	} {
		t.Run(name, func(t *testing.T) {
			o := newOffer(row.share, l.survey(row.share, map[string]bool{"shop": true}), map[string]bool{"a": row.exhausted})
			c := o.pools[0].capacity()
			if got := formatGroups(c.FreeNodes); got != row.free || c.ScheduledPods != row.scheduled || c.Nodes != 4 ||
				c.LargestNode.Cpu().String() != "30" {
				t.Errorf("%s: %s free after %d pods, on %d nodes of up to %s CPUs; want %s after %d, on 4 of up to 30", name, got,
					c.ScheduledPods, c.Nodes, c.LargestNode.Cpu(), row.free, row.scheduled)
			}
		})
	}
}

// The groups promise no capacity that does not exist, and hide neither much of it nor the rare large nodes.
func TestGroupNodes_ManyKinds(t *testing.T) {
	free := []amounts{cpus(96), cpus(48), {"cpu": 1000, testGPU: 4000}}
	sum := int64(145_000)
	for i := range int64(2000) {
		free = append(free, amounts{"cpu": i * 4})
		sum = sum + i*4
	}

	groups := groupNodes(free)
	var promised int32
	for _, g := range groups {
		var exist int32
		for _, node := range free {
			if node["cpu"] >= g.Free.Cpu().MilliValue() {
				exist++
			}
		}

		promised += g.Count
		if promised > exist {
			t.Errorf("%d nodes with %s CPUs are promised, but %d exist", promised, g.Free.Cpu(), exist)
		}
	}

	largest, total := summarizeGaps(groups)
	if got := formatGroups(groups); len(groups) > v1alpha1.MaxFreeNodes || int(promised) != len(free) ||
		!strings.HasPrefix(got, "1x96 1x48 ") || largest[testGPU] != 4000 || total["cpu"] < sum*7/10 {
		t.Errorf("groups %s, with %v on one node and %d of %d millicores", got, largest, total["cpu"], sum)
	}
}
