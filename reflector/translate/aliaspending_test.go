package translate

import (
	"net/netip"
	"testing"

	corev1 "k8s.io/api/core/v1"
)

func TestPodStatus_RunsOnlyWithAnIP(t *testing.T) {
	unmapped := func(netip.Addr) netip.Addr { return netip.Addr{} }
	for name, row := range map[string]struct {
		env               Env
		local, twin, want corev1.PodPhase
	}{
		"no alias yet":    {Env{HasAliases: true, MapIP: unmapped}, corev1.PodPending, corev1.PodRunning, corev1.PodPending},
		"an alias":        {Env{HasAliases: true, MapIP: netip.Addr.Next}, corev1.PodPending, corev1.PodRunning, corev1.PodRunning},
		"no tunnel":       {Env{MapIP: unmapped}, corev1.PodPending, corev1.PodRunning, corev1.PodRunning},
		"already running": {Env{HasAliases: true, MapIP: unmapped}, corev1.PodRunning, corev1.PodRunning, corev1.PodRunning},
		"finished":        {Env{HasAliases: true, MapIP: unmapped}, corev1.PodPending, corev1.PodSucceeded, corev1.PodSucceeded},
	} {
		t.Run(name, func(t *testing.T) {
			local := boundPod()
			local.Spec.ReadinessGates = nil
			local.Status.Phase = row.local
			twin := &corev1.Pod{Status: corev1.PodStatus{
				Phase: row.twin, PodIP: "10.0.0.7",
				Conditions:        []corev1.PodCondition{podCondition(corev1.PodReady, corev1.ConditionTrue, 2)},
				ContainerStatuses: []corev1.ContainerStatus{{Name: local.Spec.Containers[0].Name, ContainerID: "c"}},
			}}

			got := PodStatus(local, twin, row.env)
			ready := Condition(got.Conditions, corev1.PodReady).Status == corev1.ConditionTrue
			if got.Phase != row.want || ready != (row.want == corev1.PodRunning) || len(got.ContainerStatuses) != 1 {
				t.Errorf("got %+v, want the phase %s", got, row.want)
			}
		})
	}
}
