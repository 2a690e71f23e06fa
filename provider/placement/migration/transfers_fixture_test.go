package migration

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
)

// statefulFixture simulates the StatefulSet db, whose pods follow their volumes, and the transfer controller.
type statefulFixture struct {
	t         *testing.T
	m         *v1alpha1.Migration
	now       time.Time
	view      View // the base of each View
	replicas  int
	pvcs      map[string]Volume
	transfers []*v1alpha1.VolumeTransfer
	starting  map[string]int // by PVC: seconds until its pod is Ready
	broken    string         // the peer in which no pod becomes Ready, if any
	away      bool           // west is not Ready
	unused    bool           // no pod uses a transferred volume
	deleted   bool           // the StatefulSet is not in the view
	// whileBroken changes the pods in the peer broken. It may be nil.
	whileBroken func(*corev1.Pod)
	// copying decides what a transfer does for one second in the phase Copying, and reports whether the copy is done.
	copying func(*v1alpha1.VolumeTransfer) bool
}

// newStatefulFixture has a PVC for each replica, and for each scaled-down ordinal.
func newStatefulFixture(t *testing.T, replicas, scaledDown int, steps ...int32) *statefulFixture {
	name := v1alpha1.WorkloadName{Kind: v1alpha1.WorkloadStatefulSet, Name: "db"}
	x := &statefulFixture{
		t: t, now: time.Date(2026, 1, 2, 15, 0, 0, 0, time.UTC), replicas: replicas,
		pvcs: map[string]Volume{}, starting: map[string]int{}, copying: finishCopy,
		m: &v1alpha1.Migration{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "go", UID: "m", Generation: 1},
			Spec: v1alpha1.MigrationSpec{To: v1alpha1.Destination{Peer: "west"}, Steps: steps, Volumes: &v1alpha1.MigrationVolumes{}}},
		view: View{Gate: GateView{State: GateHolds},
			Verdict: &Verdict{To: "west", Workloads: []Plan{{WorkloadName: name, Replicas: int32(replicas)}}}},
	}

	for i := range replicas + scaledDown {
		x.addPVC(i, placement.Home)
	}
	return x
}

func finishCopy(*v1alpha1.VolumeTransfer) bool { return true }

func stallCopy(*v1alpha1.VolumeTransfer) bool { return false }

func failCopy(t *v1alpha1.VolumeTransfer) bool {
	t.Status.Phase = v1alpha1.TransferAborting
	t.Status.Message = "the target is full; undoing the transfer"
	t.Status.AbortCause = "the target is full"
	return false
}

func (x *statefulFixture) addPVC(ordinal int, place string) {
	name := fmt.Sprintf("data-db-%d", ordinal)
	x.pvcs[name] = Volume{UID: types.UID(name), Place: place}
}

func (x *statefulFixture) workload() placement.Workload {
	w := placement.Workload{Namespace: "shop", Kind: "StatefulSet", Name: "db", Replicas: int32(x.replicas)}
	for i := range x.replicas {
		pvc := fmt.Sprintf("data-db-%d", i)
		place := x.pvcs[pvc].Place
		pod := podAt("db", place)
		pod.Name = fmt.Sprintf("db-%d", i)
		pod.Spec.Volumes = mounting(pvc)
		if x.starting[pvc] > 0 || (place != placement.Home && (x.away || place == x.broken)) {
			pod.Status.Conditions = nil
		}
		if x.whileBroken != nil && place == x.broken {
			x.whileBroken(pod)
		}
		w.Members = append(w.Members, placement.Member{Pod: pod, Place: place})
	}

	return w
}

func (x *statefulFixture) observe() View {
	view := x.view
	view.Volumes = VolumeView{PVCs: maps.Clone(x.pvcs), Nodes: x.view.Volumes.Nodes,
		Mounts: map[v1alpha1.WorkloadName]Mounts{view.Verdict.Workloads[0].WorkloadName: {Templates: []string{"data"}}}}
	for _, t := range x.transfers {
		if Owns(x.m, t) {
			view.Volumes.Transfers = append(view.Volumes.Transfers, t.DeepCopy())
		}
	}

	if !x.away {
		view.Volumes.ReadyPeers = []string{"west"}
	}
	if !x.deleted {
		view.Workloads = []placement.Workload{x.workload()}
	}
	return view
}

// tick simulates one second.
func (x *statefulFixture) tick() {
	x.t.Helper()
	x.write(x.advance())
	x.runTransfers()
}

func (x *statefulFixture) advance() View {
	x.t.Helper()
	view := x.observe()
	status, placements := Advance(x.m, view, x.now)
	x.m.Status = status
	if len(placements) > 0 {
		x.t.Fatalf("pods with PVCs are moved: %+v", placements[0].Wish)
	}
	return view
}

func (x *statefulFixture) write(view View) {
	x.t.Helper()
	create, update := Transfers(x.m, view, x.now)
	for _, u := range update {
		x.transfers[slices.IndexFunc(x.transfers, func(t *v1alpha1.VolumeTransfer) bool { return t.Name == u.Transfer.Name })].Spec = u.Spec
	}

	for _, t := range create {
		if slices.ContainsFunc(x.transfers, func(o *v1alpha1.VolumeTransfer) bool { return o.Name == t.Name || o.Status.Phase.IsInProgress() }) {
			x.t.Fatalf("transfer %s is a second one: %s", t.Name, x.history())
		}
		if from := x.pvcs[t.Spec.PVCs[0].Name].Place; from != t.Spec.From || from == t.Spec.To {
			x.t.Fatalf("a volume in %q is transferred from %q to %q", from, t.Spec.From, t.Spec.To)
		}
		t.CreationTimestamp = metav1.NewTime(x.now)
		x.transfers = append(x.transfers, t)
	}
}

func (x *statefulFixture) runTransfers() {
	for pvc := range x.starting {
		x.starting[pvc]--
	}

	for _, t := range x.transfers {
		before := t.Status.Phase
		x.runTransfer(t)
		if t.Status.Phase != before {
			t.Status.ProgressTime = new(metav1.NewTime(x.now))
		}
	}
	x.now = x.now.Add(time.Second)
}

func (x *statefulFixture) runTransfer(t *v1alpha1.VolumeTransfer) {
	pvc := t.Spec.PVCs[0].Name
	phase := &t.Status.Phase
	switch {
	case *phase == v1alpha1.TransferAborting:
		*phase = v1alpha1.TransferAborted
	case *phase == v1alpha1.TransferSwitching:
		*phase = v1alpha1.TransferCompleted
		x.pvcs[pvc] = Volume{UID: x.pvcs[pvc].UID, Place: t.Spec.To, Unused: x.unused}
		x.starting[pvc] = 3
	case *phase == v1alpha1.TransferCompleted && t.Spec.Release && x.broken == "":
		*phase = v1alpha1.TransferReleased
	case !phase.IsInProgress():
	case t.Spec.Abort:
		*phase = v1alpha1.TransferAborting
	case *phase == "":
		*phase = v1alpha1.TransferCopying
	case t.Spec.Method == v1alpha1.TransferDiscardWrites || (!x.away && !t.Spec.Paused && x.copying(t)):
		*phase = v1alpha1.TransferSwitching
		x.pvcs[pvc] = Volume{UID: x.pvcs[pvc].UID, Missing: true}
		x.starting[pvc] = 3
	}
}

func (x *statefulFixture) edit(change func(*v1alpha1.MigrationSpec)) {
	change(&x.m.Spec)
	x.m.Generation++
}

func (x *statefulFixture) rollBack(method v1alpha1.TransferMethod) {
	x.edit(func(s *v1alpha1.MigrationSpec) {
		s.Rollback = true
		s.Volumes.RollbackMethod = method
	})
}

func (x *statefulFixture) run(seconds int) {
	x.t.Helper()
	for range seconds {
		x.tick()
	}
}

func (x *statefulFixture) until(phase v1alpha1.MigrationPhase) {
	x.t.Helper()
	for range 3600 {
		x.tick()
		if x.m.Status.Phase == phase {
			return
		}
	}
	x.t.Fatalf("never %s: %s, %s; transfers: %s", phase, x.m.Status.Phase, x.m.Status.Message, x.history())
}

// history lists the transfers as "ORDINAL>DESTINATION", with the method and the phase unless those are Copy and Completed.
func (x *statefulFixture) history() string {
	var out []string
	for _, t := range x.transfers {
		text := fmt.Sprintf("%s>%s %s %s", strings.TrimPrefix(t.Spec.PVCs[0].Name, "data-db-"), placeName(t.Spec.To), t.Spec.Method,
			cmp.Or(t.Status.Phase, "new"))
		out = append(out, strings.TrimSuffix(strings.Replace(text, " Copy ", " ", 1), " Completed"))
	}
	return strings.Join(out, ", ")
}

func (x *statefulFixture) expect(history string) {
	x.t.Helper()
	if got := x.history(); got != history {
		x.t.Errorf("transfers: %s\nwant:      %s", got, history)
	}
}

// expectStatus checks the phase, the reason of the condition Progressing, and a part of the message.
func (x *statefulFixture) expectStatus(phase v1alpha1.MigrationPhase, reason, message string) {
	x.t.Helper()
	s := x.m.Status
	if c := meta.FindStatusCondition(s.Conditions, v1alpha1.ConditionProgressing); s.Phase != phase || c.Reason != reason ||
		!strings.Contains(s.Message, message) {
		x.t.Errorf("is %s, %s: %s\nwant %s, %s: %s", s.Phase, c.Reason, s.Message, phase, reason, message)
	}
}
