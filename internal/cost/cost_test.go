package cost

import (
	"testing"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// container requests pairs of a resource name and a quantity.
func container(pairs ...string) corev1.Container {
	requests := corev1.ResourceList{}
	for i := 0; i < len(pairs); i += 2 {
		requests[corev1.ResourceName(pairs[i])] = resource.MustParse(pairs[i+1])
	}
	return corev1.Container{Resources: corev1.ResourceRequirements{Requests: requests}}
}

func newPod(namespace, node string, pairs ...string) *corev1.Pod {
	return &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: namespace},
		Spec: corev1.PodSpec{NodeName: node, Containers: []corev1.Container{container(pairs...)}}}
}

func TestRequests(t *testing.T) {
	for name, row := range map[string]struct {
		edit func(*corev1.Pod)
		want Amounts
	}{
		"cores and GiB": {func(*corev1.Pod) {}, Amounts{CPU: 0.5, Memory: 2}},
		"GPUs of all vendors, and another device": {func(p *corev1.Pod) {
			p.Spec.Containers[0] = container("nvidia.com/gpu", "2", "gpu.intel.com/xe", "1", "example.com/fpga", "4", "cpu", "0")
		}, Amounts{GPU: 3, "example.com/fpga": 4}},
		"no requests": {func(p *corev1.Pod) { p.Spec.Containers[0] = container() }, Amounts{NoRequests: 1}},
		"a larger init container": {func(p *corev1.Pod) { p.Spec.InitContainers = []corev1.Container{container("cpu", "4")} },
			Amounts{CPU: 4, Memory: 2}},
		"a quantity beyond a float64": {func(p *corev1.Pod) { p.Spec.Containers[0] = container("cpu", "1e400") }, Amounts{CPU: maxAmount}},
		"a terminating pod":           {func(p *corev1.Pod) { p.DeletionTimestamp = &metav1.Time{} }, Amounts{CPU: 0.5, Memory: 2}},
		"a pod that has succeeded":    {func(p *corev1.Pod) { p.Status.Phase = corev1.PodSucceeded }, nil},
		"a guard pod":                 {func(p *corev1.Pod) { p.Labels = map[string]string{v1alpha1.LabelGuard: ""} }, nil},
		"a DaemonSet's pod": {func(p *corev1.Pod) {
			p.OwnerReferences = []metav1.OwnerReference{{Kind: "DaemonSet", Controller: new(true)}}
		}, nil},
		"a pod that waits for a node in the peer": {func(p *corev1.Pod) {
			p.Status.Conditions = []corev1.PodCondition{{Type: v1alpha1.PodConditionOffloaded, Status: corev1.ConditionFalse}}
		}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			pod := newPod("shop", "cloud", "cpu", "500m", "memory", "2Gi")
			row.edit(pod)
			if diff := cmp.Diff(row.want, Requests(pod)); diff != "" {
				t.Errorf("%s (-want +got):\n%s", name, diff)
			}
		})
	}
}

func pricedPeering() *v1alpha1.Peering {
	return &v1alpha1.Peering{ObjectMeta: metav1.ObjectMeta{Name: "cloud"}, Spec: v1alpha1.PeeringSpec{Borrow: &v1alpha1.Borrow{
		Prices: &v1alpha1.Prices{Currency: "USD", CPUHour: "0.5", GiBHour: "0.25"},
		Pools: []v1alpha1.BorrowedPool{
			{Name: "gpu", Prices: &v1alpha1.Prices{Currency: "USD", CPUHour: "0", GPUHour: "2"}},
			{Name: "europe", Prices: &v1alpha1.Prices{Currency: "EUR", CPUHour: "1"}},
		},
	}}}
}

func TestPricesOf(t *testing.T) {
	for name, row := range map[string]struct {
		peering *v1alpha1.Peering
		pool    string
		want    Prices
	}{
		"no Peering":                                  {nil, "", Prices{PerHour: Amounts{}}},
		"a pool without prices has the peer's":        {pricedPeering(), "spot", Prices{"USD", Amounts{CPU: 0.5, Memory: 0.25}}},
		"a pool overrides prices, also with zero":     {pricedPeering(), "gpu", Prices{"USD", Amounts{CPU: 0, Memory: 0.25, GPU: 2}}},
		"a pool in another currency inherits nothing": {pricedPeering(), "europe", Prices{"EUR", Amounts{CPU: 1}}},
	} {
		t.Run(name, func(t *testing.T) {
			if diff := cmp.Diff(row.want, PricesOf(row.peering, row.pool)); diff != "" {
				t.Errorf("%s (-want +got):\n%s", name, diff)
			}
		})
	}
}

func TestRates_UsageThatCannotHaveAPrice(t *testing.T) {
	peering := &v1alpha1.Peering{ObjectMeta: metav1.ObjectMeta{Name: "cloud"}, Spec: v1alpha1.PeeringSpec{
		Borrow: &v1alpha1.Borrow{Prices: &v1alpha1.Prices{Currency: "USD", CPUHour: "1", GiBHour: "1", GPUHour: "1"}}}}
	node := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "cloud", Labels: map[string]string{v1alpha1.LabelPeer: "cloud"}}}
	rates := Rates([]*v1alpha1.Peering{peering}, []*corev1.Node{node}, []*corev1.Pod{
		newPod("ml", "cloud", "cpu", "1", "google.com/tpu", "4"), newPod("ml", "cloud", "nvidia.com/mig-3g.40gb", "2", "hugepages-2Mi", "1Gi"), newPod("ml", "cloud"),
	})
	want := []Resource{"google.com/tpu", "hugepages-2Mi", NoRequests, "nvidia.com/mig-3g.40gb"}
	if len(rates) != 1 || rates[0].PerHour != 1 || !cmp.Equal(want, rates[0].Unpriced) {
		t.Errorf("got %+v, want 1 per hour, and the unpriced resources %v", rates, want)
	}
}

func TestRates(t *testing.T) {
	node := func(name, peer, pool string) *corev1.Node {
		return &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{v1alpha1.LabelPeer: peer, v1alpha1.LabelPool: pool}}}
	}
	got := Rates([]*v1alpha1.Peering{pricedPeering()},
		[]*corev1.Node{node("real", "", ""), node("cloud", "cloud", ""), node("cloud.europe", "cloud", "europe"), node("lab", "lab", "")},
		[]*corev1.Pod{
			newPod("shop", "lab", "cpu", "1"), newPod("shop", "real", "cpu", "8"), newPod("shop", "", "cpu", "8"),
			newPod("shop", "cloud", "cpu", "1"), newPod("shop", "cloud", "cpu", "2", "memory", "4Gi"),
			newPod("ml", "cloud.europe", "cpu", "3", "memory", "1Gi"),
		})

	want := []Rate{
		{Key: Key{"ml", "cloud", "europe"}, Pods: 1, Requests: Amounts{CPU: 3, Memory: 1}, Currency: "EUR", PerHour: 3, Unpriced: []Resource{Memory}},
		{Key: Key{"shop", "cloud", ""}, Pods: 2, Requests: Amounts{CPU: 3, Memory: 4}, Currency: "USD", PerHour: 2.5},
		{Key: Key{"shop", "lab", ""}, Pods: 1, Requests: Amounts{CPU: 1}, Unpriced: []Resource{CPU}},
	}

	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}
