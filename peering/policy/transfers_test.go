package policy

import (
	"slices"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/rules/residency"
	"github.com/spillway-dev/spillway/internal/rules/volumes"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// transferVolumes is testVolumes with the PVCs of transfers. Each has a volume of the same name.
func transferVolumes() *volumes.Snapshot {
	s := testVolumes()
	add := func(name, peer, transferredBy string) *corev1.PersistentVolumeClaim {
		pv := &corev1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{Name: name,
			Annotations: map[string]string{v1alpha1.AnnotationTransferredBy: transferredBy}}}
		if peer != "" {
			pv.Labels = map[string]string{v1alpha1.LabelPeer: peer}
		}

		pvc := &corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Name: name},
			Spec:   corev1.PersistentVolumeClaimSpec{StorageClassName: new("shared"), VolumeName: name},
			Status: corev1.PersistentVolumeClaimStatus{Phase: corev1.ClaimBound}}
		s.PVs = append(s.PVs, pv)
		s.PVCs = append(s.PVCs, pvc)
		return pvc
	}

	add("copying", "", "")
	add("moved", "west", "earlier")
	add("returned", "", "earlier")
	add("target", "west", "")
	add("held", "", "").Annotations = map[string]string{v1alpha1.AnnotationTransferHold: "t"}
	add("ordinal", "west", "").Annotations = map[string]string{v1alpha1.AnnotationOriginalClass: "shared"}
	add("unrecorded", "west", "").Labels = map[string]string{v1alpha1.LabelVolumeTransfer: "t"}
	add("unbound", "west", "earlier").Status.Phase = corev1.ClaimPending
	return s
}

// withTransfer adds the transfer t of the PVC copying to west.
func withTransfer(s Set, phase v1alpha1.TransferPhase) Set {
	t := &v1alpha1.VolumeTransfer{ObjectMeta: metav1.ObjectMeta{Name: "t"},
		Spec: v1alpha1.VolumeTransferSpec{To: "west", PVCs: []v1alpha1.TransferPVC{{Name: "copying"}}}}
	t.Status.Phase = phase
	t.Status.Volumes = []v1alpha1.TransferVolume{{PVC: "copying", SourcePVC: "source", TargetPVC: "target"}}
	return s.WithVolumes(transferVolumes()).WithTransfers([]*v1alpha1.VolumeTransfer{t}, nil)
}

func withVolumesMigration(phase v1alpha1.MigrationPhase, rollback bool) Set {
	m := migration("web", "", "west", phase, 100)
	m.Spec.Volumes = &v1alpha1.MigrationVolumes{}
	m.Spec.Rollback = rollback
	return withMigrations(m).WithVolumes(transferVolumes())
}

// outcomeOf summarizes where steering lets a pod run.
func outcomeOf(s Steered, steered bool) string {
	switch {
	case !steered:
		return "unchanged"
	case len(s.Gates) > 0 && (s.Affinity == nil || s.Affinity.NodeAffinity == nil) && len(s.Tolerations) == 0:
		return "gated"
	case len(s.Gates) > 0:
		return "gated and narrowed"
	case slices.ContainsFunc(s.Tolerations, toleratesVirtualNodes):
		return "peer " + s.Tolerations[0].Value
	}

	return "home"
}

func TestSteer_FollowsVolumes(t *testing.T) {
	for name, set := range map[string]Set{
		"no policy": {}, "Always": setWhen(v1alpha1.OffloadAlways), "Burst": setWhen(v1alpha1.OffloadBurst),
		"Never":       setWhen(v1alpha1.OffloadNever),
		"completed":   withVolumesMigration(v1alpha1.MigrationCompleted, false),
		"rolled back": withVolumesMigration(v1alpha1.MigrationRolledBack, true),
	} {
		t.Run(name, func(t *testing.T) {
			for pvc, want := range map[string]string{
				"copying": "gated", "held": "gated", "moved": "peer west", "ordinal": "peer west", "returned": "home",
			} {
				if got := outcomeOf(withTransfer(set, v1alpha1.TransferCopying).Steer(podMounting(pvc))); got != want {
					t.Errorf("%s, PVC %s: %s, want %s", name, pvc, got, want)
				}
			}
		})
	}
}

func TestSteer_MigrationWithVolumes(t *testing.T) {
	for name, row := range map[string]struct {
		set       Set
		pvc, want string
	}{
		"no hold is cached yet":        {withVolumesMigration(v1alpha1.MigrationMoving, false), "uploads", "gated"},
		"a rollback was requested":     {withVolumesMigration(v1alpha1.MigrationCompleted, true), "moved", "gated"},
		"no PVC to move":               {withVolumesMigration(v1alpha1.MigrationMoving, false), "ephemeral", "peer west"},
		"a new PVC is not cached yet":  {withVolumesMigration(v1alpha1.MigrationCompleted, false), "missing", "gated"},
		"a new PVC missed the webhook": {withVolumesMigration(v1alpha1.MigrationCompleted, false), "uploads", "home"},
		"a new PVC got our class":      {withVolumesMigration(v1alpha1.MigrationCompleted, false), "new", "peer west"},
	} {
		t.Run(name, func(t *testing.T) {
			if got := outcomeOf(row.set.Steer(podMounting(row.pvc))); got != row.want {
				t.Errorf("%s: %s, want %s", name, got, row.want)
			}
		})
	}
}

func moverMounting(pvc, transfer string) *corev1.Pod {
	pod := podMounting(pvc)
	pod.Labels[v1alpha1.LabelVolumeTransfer] = transfer
	return pod
}

func TestSteer_IgnoresMovers(t *testing.T) {
	if _, steered := withTransfer(setWhen(v1alpha1.OffloadAlways), v1alpha1.TransferCopying).Steer(moverMounting("target", "t")); steered {
		t.Error("a mover is steered")
	}
}

func TestEvaluate_TransferredVolumes(t *testing.T) {
	copying := withTransfer(setWhen(v1alpha1.OffloadNever), v1alpha1.TransferCopying)
	moved := Set{}.WithVolumes(transferVolumes()).WithTransfers(nil, []string{"west"})
	for name, row := range map[string]struct {
		set         Set
		pod         *corev1.Pod
		label, peer string
		allowed     bool
	}{
		"the pod of a transferred volume":  {moved, podMounting("moved"), "", "west", true},
		"against its policy":               {copying, podMounting("moved"), "", "west", true},
		"a new ordinal":                    {moved, podMounting("ordinal"), "", "west", true},
		"one without a transferred volume": {Set{}.WithVolumes(transferVolumes()), podMounting("ordinal"), "", "west", false},
		"in another peer":                  {moved, podMounting("moved"), "", "east", false},
		"in a closed namespace":            {moved, podMounting("moved"), v1alpha1.OffloadDisabled, "west", false},
		"a PVC that only names the volume": {moved, podMounting("unbound"), "", "west", false},
		"another pod of the namespace":     {moved, podMounting("target"), "", "west", false},
		"a mover":                          {copying, moverMounting("target", "t"), "", "west", true},
		"a mover of an aborted transfer":   {withTransfer(Set{}, v1alpha1.TransferAborted), moverMounting("target", "t"), "", "west", false},
		"the label of another transfer":    {copying, moverMounting("target", "u"), "", "west", false},
		"the mover at home":                {copying, moverMounting("source", "t"), "", "west", false},
		"the label alone":                  {copying, moverMounting("ephemeral", "t"), "", "west", false},
		"the label on a pod and a PVC":     {copying, moverMounting("unrecorded", "t"), "", "west", false},
	} {
		t.Run(name, func(t *testing.T) {
			if v := row.set.Evaluate(namespace(row.label), row.pod, VirtualNode{Peer: row.peer}); (v.Refusal == "") != row.allowed {
				t.Errorf("%s: refusal %q", name, v.Refusal)
			}
		})
	}
}

func TestEvaluate_TransferredPodIsNotRecreated(t *testing.T) {
	p := policyOf("p", v1alpha1.OffloadPolicySpec{})
	p.Spec.OnPeerLost.Action = v1alpha1.PeerLostRecreateAfter
	set := withTransfer(NewSet([]*v1alpha1.OffloadPolicy{p}, nil), v1alpha1.TransferCopying)
	for pvc, want := range map[string]bool{"moved": false, "west": true} {
		t.Run(pvc, func(t *testing.T) {
			if v := set.Evaluate(namespace(""), podMounting(pvc), VirtualNode{Peer: "west"}); (v.RecreateAfter > 0) != want {
				t.Errorf("PVC %s: recreated after %s", pvc, v.RecreateAfter)
			}
		})
	}
}

func TestTransfers_OpenOnlyTheirPeer(t *testing.T) {
	set := NewSet(nil, nil).WithVolumes(transferVolumes()).WithTransfers(nil, []string{"west"})
	ns := namespace("")
	peering := func(name string) *v1alpha1.Peering {
		return &v1alpha1.Peering{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: v1alpha1.PeeringSpec{Borrow: &v1alpha1.Borrow{}}}
	}
	for peer, want := range map[string]bool{"west": true, "east": false} {
		t.Run(peer, func(t *testing.T) {
			if got := set.Grant(ns, peering(peer), VirtualNode{Peer: peer}, true).Pods; got != want {
				t.Errorf("open towards %s: %t", peer, got)
			}
		})
	}

	if len(set.Partitions(false)) != 1 {
		t.Error("the webhook is not registered")
	}

	ns.Annotations = map[string]string{residency.Annotation: "region=eu"}
	set = set.Restrict(ns, []*v1alpha1.Peering{peering("west")}, nil)
	pod := podMounting("moved")
	if _, follows := set.FollowsVolumes(pod); follows || set.Evaluate(ns, pod, VirtualNode{Peer: "west"}).Refusal == "" {
		t.Error("a transferred volume overrides the data residency rule")
	}
}
