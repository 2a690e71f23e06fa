package v1alpha1

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

func validPool() SharedPool {
	list := func(cpu, memory, gpus string) corev1.ResourceList {
		return corev1.ResourceList{
			"cpu": resource.MustParse(cpu), "memory": resource.MustParse(memory), "nvidia.com/gpu": resource.MustParse(gpus),
		}
	}
	return SharedPool{
		Name: "gpu", NodeSelector: map[string]string{"gpu": "a100"}, Taints: []string{"nvidia.com/gpu"},
		Grows: &PoolGrowth{UpTo: list("384", "4Ti", "32"), NodeSize: list("94", "1Ti", "8")},
	}
}

// TestSharedPool has one case per rule, with the result of ValidatePools and that of the CRD.
func TestSharedPool(t *testing.T) {
	schema := newSchema(t, peeringCRD)
	upTo := func(name corev1.ResourceName, value string) func(*SharedPool) {
		return func(p *SharedPool) { p.Grows.UpTo[name] = resource.MustParse(value) }
	}
	nodeSize := func(name corev1.ResourceName, value string) func(*SharedPool) {
		return func(p *SharedPool) { p.Grows.NodeSize[name] = resource.MustParse(value) }
	}
	taint := func(taint string) func(*SharedPool) { return func(p *SharedPool) { p.Taints = []string{taint} } }
	for name, row := range map[string]struct {
		edit      func(*SharedPool)
		want, crd string // parts of the messages; empty if accepted
	}{
		"a growing pool":            {edit: func(*SharedPool) {}},
		"a pool that does not grow": {edit: func(p *SharedPool) { p.Grows = nil }},
		"nodeSize equal to upTo":    {edit: nodeSize("memory", "4096Gi")},
		"pods only in nodeSize":     {edit: nodeSize("pods", "58")},
		"huge pages":                {edit: upTo("hugepages-2Mi", "1Gi")},
		"a long name":               {func(p *SharedPool) { p.Name = "general-purpose" }, "1 to 13 characters", "more than 13"},
		"an empty selector":         {func(p *SharedPool) { clear(p.NodeSelector) }, "must not be empty", "must not be empty"},
		"an invalid label":          {func(p *SharedPool) { p.NodeSelector["a"] = "b,c" }, `invalid label "a=b,c"`, ""},
		"a taint with an effect":    {taint("a=b:NoSchedule"), "without an effect", "without an effect"},
		"a taint of Kubernetes":     {taint(corev1.TaintNodeUnschedulable), "reserved", "reserved"},
		"a taint of Spillway":       {taint(TaintVirtualNode + "=cloud"), "reserved", "reserved"},
		"upTo without memory": {func(p *SharedPool) { delete(p.Grows.UpTo, "memory") },
			"upTo lacks memory", "upTo must list cpu and memory"},
		"nodeSize without cpu": {func(p *SharedPool) { delete(p.Grows.NodeSize, "cpu") },
			"nodeSize lacks cpu", "nodeSize must list cpu and memory"},
		"a negative limit":            {upTo("pods", "-1"), "from 0 to 256Ti", "negative"},
		"a negative size":             {nodeSize("memory", "-1Gi"), "from 0 to 256Ti", "negative"},
		"a limit that would overflow": {upTo("memory", "1Ei"), "from 0 to 256Ti", ""},
		"an unknown resource":         {upTo("gpu", "1"), "not a resource of nodes", ""},
		"nodeSize above upTo":         {nodeSize("memory", "5Ti"), "5Ti memory, more than the 4Ti of grows.upTo", ""},
		"a device only in nodeSize":   {nodeSize("amd.com/gpu", "1"), "add it to upTo", "add it to upTo"},
		"too many resources": {func(p *SharedPool) {
			for i := range 14 {
				upTo(corev1.ResourceName(fmt.Sprint("example.com/r", i)), "1")(p)
			}
		}, "at most 16", "at most 16"},
		"a long wait": {func(p *SharedPool) { p.Grows.StartsWithin = &metav1.Duration{Duration: 2 * time.Hour} },
			"from 1s to 1h", "from 1s to 1h"},
	} {
		t.Run(name, func(t *testing.T) {
			p := validPeering()
			pool := validPool()
			row.edit(&pool)
			p.Spec.Share.Pools = []SharedPool{pool}
			expectErrors(t, "ValidatePools", ValidatePools(p.Spec.Share.Pools), row.want)
			expectErrors(t, "the CRD", schema.validate(t, schema.defaulted(t, p), nil), row.crd)
		})
	}
}

// expectErrors checks that errs contain want, or that there are none if want is empty.
func expectErrors[E any](t *testing.T, source string, errs []E, want string) {
	t.Helper()
	if (len(errs) == 0) != (want == "") || !strings.Contains(fmt.Sprint(errs), want) {
		t.Errorf("%s returned %v, want %q", source, errs, want)
	}
}

// Parsing two quantities for each pool exceeds CEL's cost limit, so the CRD compares only integers.
func TestSharedPool_IntegerSizes(t *testing.T) {
	schema := newSchema(t, peeringCRD)
	for size, want := range map[int64]string{64: "", 65: "nodeSize must not exceed upTo: lower nodeSize or raise upTo", -1: "negative"} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			object := schema.defaulted(t, validPeering())
			pool := map[string]any{"name": "web", "nodeSelector": map[string]any{"a": "b"}, "grows": map[string]any{
				"upTo": map[string]any{"cpu": int64(64), "memory": "1Ti"}, "nodeSize": map[string]any{"cpu": size, "memory": "8Gi"},
			}}
			if err := unstructured.SetNestedSlice(object, []any{pool}, "spec", "share", "pools"); err != nil {
				t.Fatal(err)
			}
			expectErrors(t, fmt.Sprint("a size of ", size), schema.validate(t, object, nil), want)
		})
	}
}

func TestValidatePools_Order(t *testing.T) {
	all := SharedPool{Name: "all", NodeSelector: map[string]string{"os": "linux"}}
	spot := SharedPool{Name: "spot", NodeSelector: map[string]string{"os": "linux", "spot": "true"}}
	tainted := SharedPool{Name: "tainted", NodeSelector: all.NodeSelector, Taints: []string{"special"}}
	for name, row := range map[string]struct {
		pools []SharedPool
		want  string
	}{
		"the narrow pool first":       {[]SharedPool{spot, all}, ""},
		"the wide pool first":         {[]SharedPool{all, spot}, "pool spot: all its nodes belong to pool all"},
		"pools that differ by taints": {[]SharedPool{all, tainted}, ""},
		"the same name twice":         {[]SharedPool{all, all}, "same name"},
	} {
		t.Run(name, func(t *testing.T) {
			expectErrors(t, name, ValidatePools(row.pools), row.want)
		})
	}
}

func TestPeering_Pools(t *testing.T) {
	schema := newSchema(t, peeringCRD)
	pools := func(n int) func(*Peering) {
		return func(p *Peering) {
			for i := range n {
				name := fmt.Sprint("p", i)
				p.Spec.Share.Pools = append(p.Spec.Share.Pools, SharedPool{Name: name, NodeSelector: map[string]string{"pool": name}})
				p.Spec.Borrow.Pools = append(p.Spec.Borrow.Pools, BorrowedPool{Name: name})
			}
		}
	}

	nodeName := func(length, n int) func(*Peering) {
		return func(p *Peering) {
			pools(n)(p)
			p.Spec.Borrow.NodeName = strings.Repeat("a", length)
		}
	}

	for name, row := range map[string]struct {
		edit func(*Peering)
		want []string
	}{
		"16 pools are accepted": {edit: pools(MaxPools)},
		"17 pools are rejected": {pools(MaxPools + 1), []string{
			"spec.borrow.pools: at most 16 pools can be borrowed: remove some",
			"spec.share.pools: a share has at most 16 pools: merge similar pools, or remove some",
		}},
		"a long node name with one pool is accepted": {edit: nodeName(63, 1)},
		"a pool's node of 63 characters is accepted": {edit: nodeName(60, 2)},
		"a pool's node of 64 characters is rejected": {nodeName(61, 2), []string{"spec.borrow.pools: the node name NODENAME.POOL " +
			"must have at most 63 characters: use shorter pool names, or peer again with a shorter nodeName"}},
		"a reserved taint at home is rejected": {
			func(p *Peering) { p.Spec.Borrow.Pools = []BorrowedPool{{Name: "gpu", Taints: []string{TaintPool}}} },
			[]string{"spec.borrow.pools[0].taints: taints in spillway.dev/ and node.kubernetes.io/ are reserved for Spillway and " +
				"Kubernetes: remove them"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			p := validPeering()
			row.edit(p)
			if diff := cmp.Diff(row.want, schema.validate(t, schema.defaulted(t, p), nil)); diff != "" {
				t.Errorf("validation errors (-want +got):\n%s", diff)
			}
			if errs := ValidatePools(p.Spec.Share.Pools); len(errs) != max(0, len(p.Spec.Share.Pools)-MaxPools) {
				t.Errorf("ValidatePools returned %v", errs)
			}
		})
	}
}
