package tenant

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
)

func cpus(n int64) amounts { return amounts{corev1.ResourceCPU: n * 1000} }

func TestDiffersNotably(t *testing.T) {
	for name, row := range map[string]struct {
		published, exact, used amounts
		want                   bool
	}{
		"one percent less":       {cpus(1000), cpus(990), nil, false},
		"three percent less":     {cpus(1000), cpus(970), nil, true},
		"three percent more":     {cpus(1000), cpus(1030), nil, true},
		"little is left":         {cpus(1000), cpus(999), cpus(990), true},
		"capacity runs out":      {cpus(1000), cpus(999), cpus(999), true},
		"capacity returns":       {cpus(999), cpus(1000), cpus(999), true},
		"nothing is left, still": {cpus(999), cpus(999), cpus(999), false},
		"a new resource":         {cpus(1), amounts{corev1.ResourceCPU: 1000, "example.com/gpu": 0}, nil, true},
		"nothing was published":  {nil, cpus(1), nil, true},
	} {
		t.Run(name, func(t *testing.T) {
			if got := differsNotably(row.published, row.exact, row.used); got != row.want {
				t.Errorf("%s: %t, want %t", name, got, row.want)
			}
		})
	}
}

func TestStableQuota(t *testing.T) {
	for name, row := range map[string]struct{ have, exact, used, want amounts }{
		"a new quota is exact":                 {nil, cpus(37), nil, cpus(37)},
		"a little too high":                    {cpus(45), cpus(37), nil, cpus(45)},
		"much too high":                        {cpus(48), cpus(37), nil, cpus(37)},
		"a little too low":                     {cpus(35), cpus(37), nil, cpus(35)},
		"too low for a namespace that is full": {cpus(35), cpus(37), cpus(35), cpus(42)},
		"capacity returns":                     {cpus(0), cpus(1), nil, cpus(6)},
		"never above the offer":                {cpus(50), cpus(99), nil, cpus(100)},
	} {
		t.Run(name, func(t *testing.T) {
			if got := stableQuota(row.have, row.exact, cpus(100), row.used); got[corev1.ResourceCPU] != row.want[corev1.ResourceCPU] {
				t.Errorf("%s: %v, want %v", name, got, row.want)
			}
		})
	}
}
