package invariants

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
)

func TestCheckKeepsIP(t *testing.T) {
	for name, row := range map[string]struct {
		ips   []string
		steps []step
		want  string
	}{
		"one IP":     {ips: []string{"100.70.0.1", "100.70.0.1"}},
		"no tunnel":  {ips: []string{"", ""}},
		"a new twin": {ips: []string{"100.70.0.1", "100.70.0.2"}, steps: []step{twin(0).gone, startTwin(0)}},
		"changed":    {ips: []string{"100.70.0.1", "100.80.0.1"}, want: "a running pod changed its podIP"},
		"late":       {ips: []string{"", "100.70.0.1"}, want: "a running pod had no podIP"},
		"lost":       {ips: []string{"100.70.0.1", ""}, want: "a running pod had no podIP"},
	} {
		t.Run(name, func(t *testing.T) {
			s := play("ReplicaSet", row.steps...)
			s.Pods[0].Versions[0].Pod.Status.Phase = corev1.PodPending
			for _, ip := range row.ips {
				pod(0).edit(func(p *corev1.Pod) { p.Status.PodIP = ip })(s)
			}

			got := ""
			for _, v := range s.CheckSafety() {
				got += v.Class
			}
			if got != row.want {
				t.Errorf("got %q, want %q", got, row.want)
			}
		})
	}
}
