package policy

import (
	"testing"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func spreadOver(key string, when corev1.UnsatisfiableConstraintAction) corev1.TopologySpreadConstraint {
	return corev1.TopologySpreadConstraint{TopologyKey: key, MaxSkew: 1, WhenUnsatisfiable: when}
}

// TestRelaxSpread checks that hard constraints on labels that virtual nodes lack become soft for pods that may be
// offloaded.
func TestRelaxSpread(t *testing.T) {
	const (
		hard = corev1.DoNotSchedule
		soft = corev1.ScheduleAnyway
	)
	host := corev1.LabelHostname
	zone := corev1.LabelTopologyZone
	domains := spreadOver(host, hard)
	domains.MinDomains = new(int32(2))

	type constraints = []corev1.TopologySpreadConstraint
	for name, row := range map[string]struct {
		when v1alpha1.OffloadWhen
		pod  constraints
		want constraints // nil if unchanged
	}{
		"nothing hard":       {v1alpha1.OffloadAlways, constraints{spreadOver(host, soft)}, nil},
		"over another label": {v1alpha1.OffloadAlways, constraints{spreadOver("rack", hard)}, nil},
		"over hosts and zones": {v1alpha1.OffloadAlways, constraints{spreadOver(host, hard), spreadOver(zone, hard)},
			constraints{spreadOver(host, soft), spreadOver(zone, soft)}},
		"with minDomains": {v1alpha1.OffloadAlways, constraints{domains}, constraints{spreadOver(host, soft)}},
		"hard and soft over one label": {v1alpha1.OffloadAlways,
			constraints{spreadOver(host, hard), spreadOver(host, soft)}, constraints{spreadOver(host, soft)}},
		"a pod that may stay at home": {v1alpha1.OffloadAllowed,
			constraints{spreadOver(host, hard), spreadOver(zone, hard)}, constraints{spreadOver(host, soft), spreadOver(zone, hard)}},
		"a pod that may burst":       {v1alpha1.OffloadBurst, constraints{spreadOver(host, hard)}, constraints{spreadOver(host, soft)}},
		"a pod that is kept at home": {v1alpha1.OffloadNever, constraints{spreadOver(host, hard)}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			set := NewSet([]*v1alpha1.OffloadPolicy{policyOf("p", v1alpha1.OffloadPolicySpec{When: row.when})}, nil)
			pod := &corev1.Pod{Spec: corev1.PodSpec{TopologySpreadConstraints: row.pod}}
			before := pod.DeepCopy()
			s, _ := set.Steer(pod)
			if diff := cmp.Diff(row.want, s.Spread); diff != "" {
				t.Errorf("(-want +got):\n%s", diff)
			}
			if diff := cmp.Diff(before, pod); diff != "" {
				t.Errorf("the pod itself was changed:\n%s", diff)
			}
		})
	}
}

// TestRelaxPodAffinity checks that required host affinity becomes required peer affinity plus preferred host affinity.
func TestRelaxPodAffinity(t *testing.T) {
	hostAffinity := func() *corev1.Affinity {
		return &corev1.Affinity{PodAffinity: &corev1.PodAffinity{
			RequiredDuringSchedulingIgnoredDuringExecution: []corev1.PodAffinityTerm{{TopologyKey: corev1.LabelHostname}}}}
	}
	for when, want := range map[v1alpha1.OffloadWhen]string{
		v1alpha1.OffloadAlways: v1alpha1.LabelPeer, v1alpha1.OffloadAllowed: corev1.LabelHostname,
	} {
		t.Run(string(when), func(t *testing.T) {
			set := NewSet([]*v1alpha1.OffloadPolicy{policyOf("p", v1alpha1.OffloadPolicySpec{When: when})}, nil)
			s, _ := set.Steer(&corev1.Pod{Spec: corev1.PodSpec{Affinity: hostAffinity()}})
			affinity := s.Affinity.PodAffinity
			if got := affinity.RequiredDuringSchedulingIgnoredDuringExecution[0].TopologyKey; got != want {
				t.Errorf("%s: topology key %s, want %s", when, got, want)
			}

			preferred := affinity.PreferredDuringSchedulingIgnoredDuringExecution
			if when == v1alpha1.OffloadAlways && (len(preferred) != 1 || preferred[0].PodAffinityTerm.TopologyKey != corev1.LabelHostname) {
				t.Errorf("preferred terms %v, want the hostname key", preferred)
			}
		})
	}
}
