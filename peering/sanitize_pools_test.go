package peering

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/rules/nodepool"
	"github.com/spillway-dev/spillway/peering/peeringtest"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func validPool() v1alpha1.PoolStatus {
	return v1alpha1.PoolStatus{
		Name: "gpu", Offer: peeringtest.List("8", "8Gi"), NodeLabels: map[string]string{corev1.LabelArchStable: "arm64"},
		NodeSelector: map[string]string{"gpu": "a100"}, Taints: []string{"nvidia.com/gpu"},
		Capacity: v1alpha1.PoolCapacity{
			LargestNode: peeringtest.List("4", "4Gi"), FreeNodes: []v1alpha1.FreeNodes{{Count: 2, Free: peeringtest.List("1", "1Gi")}},
			Grows: &v1alpha1.PoolGrowth{UpTo: peeringtest.List("8", "8Gi"), NodeSize: peeringtest.List("4", "4Gi"),
				StartsWithin: &metav1.Duration{Duration: time.Hour}},
		},
	}
}

func TestSanitizePools(t *testing.T) {
	for name, mutate := range map[string]func(*v1alpha1.PoolStatus){
		"a valid pool":             func(*v1alpha1.PoolStatus) {},
		"labels that attract pods": func(p *v1alpha1.PoolStatus) { p.NodeLabels[corev1.LabelHostname] = "db-1" },
		"invalid terms": func(p *v1alpha1.PoolStatus) {
			p.PriorityClassName = "No Name"
			p.NodeSelector["no key"] = "x"
		},
		"invalid and reserved taints": func(p *v1alpha1.PoolStatus) {
			p.Taints = append(p.Taints, "a,b", v1alpha1.TaintPool+"=cpu", corev1.TaintNodeUnschedulable)
		},
		"negative numbers": func(p *v1alpha1.PoolStatus) {
			p.Offer["pods"] = resource.MustParse("-1")
			p.Capacity.LargestNode["pods"] = resource.MustParse("-1")
			p.Capacity.Nodes = -1
			p.Capacity.ScheduledPods = -1
			p.Capacity.FreeNodes = append(p.Capacity.FreeNodes, v1alpha1.FreeNodes{Count: -1})
		},
		"a timeout that would keep pods waiting": func(p *v1alpha1.PoolStatus) { p.Capacity.Grows.StartsWithin.Duration *= 1000 },
	} {
		t.Run(name, func(t *testing.T) {
			pool := validPool()
			mutate(&pool)
			got := sanitizePools([]v1alpha1.PoolStatus{{Name: "a.b"}, {Name: "fourteen-chars"}, pool, {Name: pool.Name}})
			if diff := cmp.Diff([]v1alpha1.PoolStatus{validPool()}, got); diff != "" {
				t.Errorf("%s (-want +got):\n%s", name, diff)
			}
		})
	}
}

func TestSanitizeRemoteStatus_LimitsPools(t *testing.T) {
	huge := peeringtest.List("1e30", "1Gi")
	for i := range 2 * maxResources {
		huge[corev1.ResourceName(fmt.Sprintf("a.%s/r%d", strings.Repeat("x", 60), i))] = resource.MustParse("1")
	}

	remote := &v1alpha1.PeeringStatus{Capacity: &v1alpha1.PoolCapacity{LargestNode: huge}}
	for i := range 2 * v1alpha1.MaxPools {
		remote.Capacity.FreeNodes = append(remote.Capacity.FreeNodes, v1alpha1.FreeNodes{Count: 1, Free: huge})
		remote.Pools = append(remote.Pools, v1alpha1.PoolStatus{Name: fmt.Sprint("p", i), Offer: huge})
	}

	got := sanitizeRemoteStatus(remote, nil)
	if len(got.Pools) != v1alpha1.MaxPools || len(got.Pools[0].Offer) != maxResources || len(got.Capacity.FreeNodes) != v1alpha1.MaxFreeNodes {
		t.Errorf("%d pools, %d resources, %d free nodes", len(got.Pools), len(got.Pools[0].Offer), len(got.Capacity.FreeNodes))
	}
	if size := len((&nodepool.Info{PoolCapacity: *got.Capacity}).Encode()); size > maxCapacityBytes {
		t.Errorf("the annotation has %d bytes", size)
	}
	if largest := got.Capacity.LargestNode; largest.Cpu().MilliValue() <= 0 || largest.Memory().IsZero() {
		t.Errorf("the largest node has %d millicores and memory %s", largest.Cpu().MilliValue(), largest.Memory())
	}
}

// FuzzPoolNodes checks that no status of a provider leads to a Node that the API server would reject.
func FuzzPoolNodes(f *testing.F) {
	valid, _ := json.Marshal(v1alpha1.PeeringStatus{Pools: []v1alpha1.PoolStatus{validPool()}})
	f.Add(valid)
	f.Add([]byte(`{"offer":{"cpu":"1e30","a/b":"1"},"capacity":{"largestNode":{"a/b":"9e18","cpu":"-1"}}}`))
	f.Add([]byte(`{"pools":[{"name":"gpu","offer":{"a/b":"1"},"taints":["a/b=c=d"],"nodeLabels":{"kubernetes.io/os":"a b"}}]}`))

	f.Fuzz(func(t *testing.T, data []byte) {
		var remote v1alpha1.PeeringStatus
		if json.Unmarshal(data, &remote) != nil {
			return
		}

		for _, n := range poolNodes(borrowing(), sanitizeRemoteStatus(&remote, func(string) bool { return true })) {
			for key, value := range n.Labels {
				if !isValidLabel(key, value) {
					t.Errorf("invalid label %q=%q", key, value)
				}
			}

			for _, taint := range n.Taints {
				if !isValidLabel(taint.Key, taint.Value) {
					t.Errorf("invalid taint %v", taint)
				}
			}
		}
	})
}
