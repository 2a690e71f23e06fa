package twindisks

import (
	"math/rand/v2"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestPlan_Outcomes(t *testing.T) {
	type events = []func(*world)
	deleteTwin := (*world).deleteTwin
	mount := func(w *world) { w.mounted = true }
	fillQuota := func(w *world) { w.quotaFull = true }
	freeQuota := func(w *world) { w.quotaFull = false }
	retainAnother := func(w *world) { w.retained = []corev1.PersistentVolume{*withRecord(w.pv, w.twin, "home")} }
	liftLimit := func(w *world) { w.peerings[0].Spec.Share.Resources = nil }
	stopSharing := func(w *world) { w.peerings[0].Spec.Share = nil }
	withdraw := func(w *world) { delete(w.twin.Annotations, v1alpha1.AnnotationRetainDisk) }
	forceTwin := func(w *world) { w.twin = nil }
	setDelete := func(w *world) { w.pv.Spec.PersistentVolumeReclaimPolicy = policyDelete }
	rollBack := func(w *world) { w.pv.Spec.ClaimRef = newWorld().pv.Spec.ClaimRef }
	setTenant := func(id string) func(*world) {
		return func(w *world) { w.namespace.Labels[v1alpha1.LabelTenant] = id }
	}
	annotate := func(w *world) {
		w.peerings[0].Annotations = map[string]string{v1alpha1.AnnotationDiscardVolumes: "true"}
	}
	takeName := func(w *world) { w.twin = &corev1.PersistentVolumeClaim{} }

	for name, row := range map[string]struct {
		events events // the world settles after each
		want   string
	}{
		"no pod mounts the twin":             {events{deleteTwin}, "protected twin, policy Delete"},
		"a pod mounts the twin":              {events{mount, deleteTwin}, "terminating twin, recorded disk"},
		"all finalizers are removed":         {events{mount, deleteTwin, forceTwin}, "protected twin, policy Delete"},
		"the policy is reset meanwhile":      {events{mount, deleteTwin, setDelete, forceTwin}, "protected twin, policy Delete"},
		"the namespace is deleted":           {events{(*world).deleteNamespace}, "protected twin, policy Delete"},
		"the consumer does not ask":          {events{withdraw, deleteTwin}, "no twin, no disk"},
		"the namespace is no tenant's":       {events{setTenant(""), deleteTwin}, "no twin, no disk"},
		"the quota is full":                  {events{fillQuota, deleteTwin}, "no twin, recorded disk"},
		"the administrator frees the disk":   {events{fillQuota, deleteTwin, setDelete, freeQuota}, "no twin, no disk"},
		"another tenant has the namespace":   {events{fillQuota, deleteTwin, setTenant("other"), freeQuota}, "no twin, recorded disk"},
		"another PVC has had the name":       {events{fillQuota, deleteTwin, takeName, freeQuota, forceTwin}, "no twin, recorded disk"},
		"the limit is reached":               {events{retainAnother, deleteTwin}, "terminating twin, policy Delete"},
		"the limit is lifted":                {events{retainAnother, deleteTwin, liftLimit}, "protected twin, policy Delete"},
		"sharing ends without discarding":    {events{stopSharing, (*world).deleteNamespace}, "no twin, recorded disk"},
		"a Peering that shares is annotated": {events{annotate, deleteTwin}, "protected twin, policy Delete"},
		"a handover has the disk":            {events{(*world).handOver, deleteTwin}, "terminating twin, policy Retain"},
		"that handover is rolled back":       {events{(*world).handOver, deleteTwin, rollBack}, "protected twin, policy Retain"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld()
			w.settle()
			for _, event := range row.events {
				event(w)
				w.settle()
			}

			if got := w.outcome(); got != row.want {
				t.Errorf("got %s, want %s", got, row.want)
			}
		})
	}
}

// TestPlan_RandomOrder interleaves deletions, pods, quotas, Kubernetes' controllers and crashes with the controller's
// reads and writes. The disk must exist until its owner gives it up, and must then follow its original policy.
func TestPlan_RandomOrder(t *testing.T) {
	finishHandover := func(w *world) {
		if w.pv.Spec.ClaimRef.UID != "native" {
			w.handOver()
		}
		w.reclaimAtHome()
	}

	for name, row := range map[string]struct {
		policy corev1.PersistentVolumeReclaimPolicy
		end    func(*world) // the next step of the disk's owner, from a random moment on
		frees  bool
		want   string
	}{
		"the tenant keeps its PVC":       {policyDelete, func(*world) {}, false, "protected twin, policy Delete"},
		"the PVC is deleted at home":     {policyDelete, (*world).reclaimAtHome, true, "no twin, no disk"},
		"the provider's class retains":   {policyRetain, (*world).reclaimAtHome, false, "no twin, policy Retain"},
		"the provider discards the data": {policyDelete, (*world).discard, true, "no twin, no disk"},
		"a handover takes the disk":      {policyDelete, finishHandover, false, "no twin, policy Retain"},
	} {
		t.Run(name, func(t *testing.T) {
			for seed := range uint64(1000) {
				random := rand.New(rand.NewPCG(seed, 0))
				w := newWorld()
				w.pv.Spec.PersistentVolumeReclaimPolicy = row.policy
				w.settle()

				actors := randomActors(w, random)
				run := func(mayFree bool) {
					for range random.IntN(300) {
						actors[random.IntN(len(actors))]()
						if w.pv == nil && !mayFree {
							t.Fatalf("seed %d: the disk is destroyed", seed)
						}
					}
				}
				end := func() { row.end(w) }

				run(false)
				actors = append(actors, end)
				run(row.frees)

				w.mounted = false
				w.quotaFull = false
				w.settle(end)
				if got := w.outcome(); got != row.want {
					t.Fatalf("seed %d: got %s, want %s", seed, got, row.want)
				}
				if w.twin != nil && w.created > 0 && w.twin.Annotations[v1alpha1.AnnotationRestoredFrom] != "first" {
					t.Fatalf("seed %d: the restored twin has the annotations %v", seed, w.twin.Annotations)
				}
			}
		})
	}
}

// randomActors returns one step of everything but the disk's owner.
func randomActors(w *world, random *rand.Rand) []func() {
	var write func()
	controller := func() {
		if write == nil {
			write = w.planWrite()
			return
		}
		write()
		write = nil
	}

	disturb := func() {
		switch random.IntN(8) {
		case 0, 1:
			w.deleteTwin()
		case 2:
			w.deleteNamespace()
		case 3:
			write = nil // the controller crashes
		case 4:
			w.quotaFull = !w.quotaFull
		default:
			w.mounted = !w.mounted && w.twin != nil && w.twin.DeletionTimestamp == nil
		}
	}
	return append(w.otherControllers(), controller, controller, controller, disturb)
}
