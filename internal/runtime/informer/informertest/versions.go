package informertest

import (
	"errors"
	"reflect"
	"strconv"
	"sync"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	clienttesting "k8s.io/client-go/testing"
)

// Versioned gives a generated fake client the watches of NewClientset and the update semantics of an API server: a
// stale resource version is a conflict, a status update changes only the status, and other updates preserve it. Patches
// are not affected.
func Versioned(client *clienttesting.Fake, tracker clienttesting.ObjectTracker) {
	fixWatches(client, tracker)
	v := &versioner{tracker: tracker, last: map[schema.GroupVersionResource]int{}}
	client.PrependReactor("create", "*", v.create)
	client.PrependReactor("update", "*", v.update)
}

// versioner sets the resource version of each written object to the one that the tracker uses for it.
type versioner struct {
	tracker clienttesting.ObjectTracker
	mu      sync.Mutex                          // held from reading an object until it is written
	last    map[schema.GroupVersionResource]int // guarded by mu
}

func (v *versioner) create(a clienttesting.Action) (bool, runtime.Object, error) {
	action, ok := a.(clienttesting.CreateActionImpl)
	if !ok || action.GetSubresource() != "" {
		return false, nil, nil
	}
	o, err := v.write(action.GetResource(), action.GetObject(), func(updated runtime.Object, setVersion func()) error {
		setVersion()
		return v.tracker.Create(action.GetResource(), updated, action.GetNamespace(), action.CreateOptions)
	})
	return true, o, err
}

func (v *versioner) update(a clienttesting.Action) (bool, runtime.Object, error) {
	action, ok := a.(clienttesting.UpdateActionImpl)
	if !ok {
		return false, nil, nil
	}

	o, err := v.write(action.GetResource(), action.GetObject(), func(updated runtime.Object, setVersion func()) error {
		read, err := meta.Accessor(action.GetObject())
		if err != nil {
			return err
		}

		before, err := v.tracker.Get(action.GetResource(), action.GetNamespace(), read.GetName())
		if err != nil {
			return err
		}

		have, err := meta.Accessor(before)
		if err != nil {
			return err
		}
		if rv := read.GetResourceVersion(); rv != "" && rv != have.GetResourceVersion() {
			return apierrors.NewConflict(action.GetResource().GroupResource(), read.GetName(), errors.New("the object has been modified"))
		}

		preserveFields(updated, before, action.GetSubresource() == "status")
		setVersion()
		return v.tracker.Update(action.GetResource(), updated, action.GetNamespace(), action.UpdateOptions)
	})
	return true, o, err
}

// write passes a copy of o to store, which sets the next resource version and saves it. It returns the stored object.
func (v *versioner) write(resource schema.GroupVersionResource, o runtime.Object,
	store func(updated runtime.Object, setVersion func()) error) (runtime.Object, error) {
	v.mu.Lock()
	defer v.mu.Unlock()

	version := max(v.last[resource], 1) + 1 // the tracker starts at 2
	updated := o.DeepCopyObject()
	accessor, err := meta.Accessor(updated)
	if err != nil {
		return nil, err
	}
	if err := store(updated, func() { accessor.SetResourceVersion(strconv.Itoa(version)) }); err != nil {
		return nil, err
	}

	v.last[resource] = version
	return updated.DeepCopyObject(), nil
}

// preserveFields copies the fields that an update must not change from before to the typed object updated: all but the
// status for a status update, and otherwise the status.
func preserveFields(updated, before runtime.Object, status bool) {
	to := reflect.ValueOf(updated).Elem()
	from := reflect.ValueOf(before.DeepCopyObject()).Elem()
	for field := range to.Type().Fields() {
		if (field.Name == "Status") != status {
			to.FieldByIndex(field.Index).Set(from.FieldByIndex(field.Index))
		}
	}
}
