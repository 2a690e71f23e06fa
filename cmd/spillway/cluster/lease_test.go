package cluster

import (
	"testing"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestCheckLease(t *testing.T) {
	now := time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)
	lease := func(age time.Duration, holder string) *coordinationv1.Lease {
		seconds := int32(15)
		at := metav1.NewMicroTime(now.Add(-age))
		return &coordinationv1.Lease{Spec: coordinationv1.LeaseSpec{RenewTime: &at, LeaseDurationSeconds: &seconds,
			HolderIdentity: &holder}}
	}

	tests := map[string]struct {
		lease  *coordinationv1.Lease
		alive  bool
		reason string
		recent bool
	}{
		"none":            {nil, false, "there is no Lease spillway-system/spillwayd", false},
		"never renewed":   {&coordinationv1.Lease{}, false, "the Lease spillway-system/spillwayd was never renewed", false},
		"fresh":           {lease(2*time.Second, "a"), true, "", true},
		"within slack":    {lease(19*time.Second, "a"), true, "", true},
		"stale":           {lease(90*time.Second, "a"), false, "the Lease spillway-system/spillwayd was last renewed 1m30s ago", true},
		"long dead":       {lease(time.Hour, "a"), false, "the Lease spillway-system/spillwayd was last renewed 1h0m0s ago", false},
		"released":        {lease(0, ""), false, "the Lease spillway-system/spillwayd has no holder", true},
		"clock runs fast": {lease(-time.Minute, "a"), true, "", true},
	}

	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			alive, reason := CheckLease(test.lease, now)
			if alive != test.alive || reason != test.reason {
				t.Errorf("got %v %q, want %v %q", alive, reason, test.alive, test.reason)
			}
			if got := renewedRecently(test.lease, now); got != test.recent {
				t.Errorf("renewedRecently is %v, want %v", got, test.recent)
			}
		})
	}
}
