package transfer

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

type (
	simPV       = corev1.PersistentVolume
	simPVC      = corev1.PersistentVolumeClaim
	simTransfer = v1alpha1.VolumeTransfer
)

const (
	finalizerPVCProtection = "kubernetes.io/pvc-protection"
	finalizerAttacher      = "external-attacher/disk"
)

var errRejected = errors.New("rejected")

// store is the API server's storage of one kind. Stored objects are never modified.
type store[T Object] struct {
	world   *world
	objects map[string]T
	sorted  *[]T // caches list
}

func newStore[T Object](w *world) store[T] { return store[T]{w, map[string]T{}, new([]T)} }

func (s store[T]) get(name string) T { return s.objects[name] }

func (s store[T]) list() []T {
	if *s.sorted == nil {
		*s.sorted = sortedValues(s.objects)
	}
	return slices.Clone(*s.sorted)
}

func sortedValues[T any](m map[string]T) (values []T) {
	for _, key := range slices.Sorted(maps.Keys(m)) {
		values = append(values, m[key])
	}
	return values
}

func (s store[T]) put(o T) {
	s.world.version++
	o.SetResourceVersion(strconv.Itoa(s.world.version))
	s.objects[o.GetName()] = o
	*s.sorted = nil
	grace := o.GetDeletionGracePeriodSeconds()
	if o.GetDeletionTimestamp() != nil && len(o.GetFinalizers()) == 0 && (grace == nil || *grace == 0) {
		delete(s.objects, o.GetName())
	}
}

func (s store[T]) create(o T, finalizers ...string) error {
	if _, exists := s.objects[o.GetName()]; exists || (o.GetNamespace() != "" && s.world.namespaceDeleted) {
		return errRejected
	}
	o = o.DeepCopyObject().(T)
	o.SetUID(types.UID(fmt.Sprintf("uid%d", s.world.version)))
	o.SetCreationTimestamp(metav1.NewTime(s.world.now))
	o.SetFinalizers(append(o.GetFinalizers(), finalizers...))
	s.put(o)
	return nil
}

// update changes an object if it exists.
func (s store[T]) update(name string, change func(T)) {
	if o, exists := s.objects[name]; exists {
		o = o.DeepCopyObject().(T)
		change(o)
		s.put(o)
	}
}

// delete sets the deletionTimestamp. Only pods have a grace period.
func (s store[T]) delete(name string, grace int64) {
	if o, exists := s.objects[name]; exists && (o.GetDeletionTimestamp() == nil || grace < *o.GetDeletionGracePeriodSeconds()) {
		s.update(name, func(o T) {
			o.SetDeletionTimestamp(new(metav1.NewTime(s.world.now)))
			o.SetDeletionGracePeriodSeconds(&grace)
		})
	}
}

func (s store[T]) removeFinalizer(o T, finalizer string) {
	if slices.Contains(o.GetFinalizers(), finalizer) {
		s.update(o.GetName(), func(o T) {
			o.SetFinalizers(slices.DeleteFunc(o.GetFinalizers(), func(f string) bool { return f == finalizer }))
		})
	}
}

// apply performs a write of the controller, with its preconditions.
func (s store[T]) apply(kind Kind, o T, finalizers ...string) error {
	if kind == Create {
		return s.create(o, finalizers...)
	}

	switch stored, exists := s.objects[o.GetName()]; {
	case !exists || stored.GetResourceVersion() != o.GetResourceVersion():
		return errRejected
	case kind == Delete:
		s.delete(o.GetName(), 0)
	case stored.GetDeletionTimestamp() != nil && len(o.GetFinalizers()) > len(stored.GetFinalizers()):
		return errRejected
	default:
		s.put(o.DeepCopyObject().(T))
	}

	return nil
}

// write performs a step of the controller.
func (w *world) write(step Step) error {
	switch o := step.Object.(type) {
	case *simPV:
		return w.pvs.apply(step.Kind, o, finalizerPVProtection)
	case *simPVC:
		if step.Kind == Delete && w.volumeOf(o.UID) >= 0 {
			w.fail("the controller deletes the user's PVC")
		}
		return w.pvcs.apply(step.Kind, o, finalizerPVCProtection)
	case *corev1.Pod:
		if step.Kind == Patch || step.Kind == Nominate {
			return w.pods.apply(step.Kind, o)
		}
		if pod := w.pods.get(o.Name); pod == nil || pod.UID != o.UID || (step.Kind == Evict && w.isActive(budgetExhausted) && w.containerOf(pod) != nil) {
			return errRejected
		}
		w.deletePod(w.pods.get(o.Name))
	case *simTransfer:
		if step.Kind == StartFinalRound {
			return w.startFinalRound(o)
		}
		err := w.transfers.apply(step.Kind, o)
		if err == nil && step.Kind == PatchStatus {
			w.checkTransition(step.Old.(*simTransfer), o)
		}
		return err
	}

	return nil
}

func (w *world) deletePod(pod *corev1.Pod) {
	if pod.Spec.NodeName == "" || hasStopped(pod) {
		w.pods.delete(pod.Name, 0)
	} else {
		w.pods.delete(pod.Name, simGraceSeconds)
	}
}

// plan reads the facts as the controller does, and returns the next step that is not a query. The cluster may act between
// any two reads.
func (w *world) plan(t *simTransfer) Step {
	f := &Facts{
		Now: w.now, Nonce: strconv.Itoa(w.rng.Int()), MigrationGone: true, Classes: w.classes, Peer: w.peer,
		PVCs: map[string]*simPVC{}, Volumes: map[string]*simPV{}, ListTwinPVCs: map[string]Result[[]*simPVC]{},
	}
	for _, name := range PVCNames(t) {
		if pvc := w.pvcs.get(name); pvc != nil {
			f.PVCs[name] = pvc
		}
	}

	w.interleave()
	for _, name := range VolumeNames(t, f.PVCs) {
		f.Volumes[name] = w.pvs.get(name)
	}

	w.interleave()
	f.Pods = w.pods.list()
	f.Nodes = map[string]*corev1.Node{homeNode: w.node()}
	f.Workload = w.workload

	for range 10 {
		step := Plan(t, f)
		w.interleave()
		if !step.Kind.IsQuery() {
			return step
		}
		w.answer(t, step, f)
	}

	w.fail("Plan keeps asking for facts")
	return Step{}
}

func (w *world) answer(t *simTransfer, query Step, f *Facts) {
	var peerErr error
	if w.isSilent(peerNode) {
		peerErr = errors.New("timeout")
	}

	switch query.Kind {
	case SyncMovers:
		f.SyncMovers = ResultOf(w.syncMovers(t, query.Movers), nil)
	case StopMovers:
		f.StopMovers = ResultOf(w.stopMovers(t, query.Keep), nil)
	case RunAudit:
		f.RunAudit = ResultOf(w.audit(t, query.Movers), nil)
	case ListAttachments:
		f.ListAttachments = ResultOf(w.attachments, nil)
	case ListTransfers:
		f.ListTransfers = ResultOf(w.transfers.list(), nil)
	case ListVolumes:
		f.ListVolumes = ResultOf(w.pvs.list(), nil)
	case ListTwinPods:
		f.ListTwinPods = ResultOf(w.twinPods(), peerErr)
	case ListTwinPVCs:
		f.ListTwinPVCs[query.Peer] = ResultOf(w.twinPVCs(), peerErr)
	}
}
