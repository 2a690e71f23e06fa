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

// Versioned has a generated fake client watch like that of NewClientset, and write as an API server does: an update of what has changed since it
// was read is refused, one of the status changes nothing else, and any other leaves the status. Patches are as they were.
func Versioned(client *clienttesting.Fake, tracker clienttesting.ObjectTracker) {
	fitWatches(client, tracker)
	v := &versions{tracker: tracker, last: map[schema.GroupVersionResource]int{}}
	client.PrependReactor("create", "*", v.create)
	client.PrependReactor("update", "*", v.update)
}

// versions gives each object that is written the version under which the tracker files it.
type versions struct {
	tracker clienttesting.ObjectTracker
	mu      sync.Mutex                          // held from the look at an object to its change
	last    map[schema.GroupVersionResource]int // guarded by mu
}

func (v *versions) create(a clienttesting.Action) (bool, runtime.Object, error) {
	action, ok := a.(clienttesting.CreateActionImpl)
	if !ok || action.GetSubresource() != "" {
		return false, nil, nil
	}
	o, err := v.write(action.GetResource(), action.GetObject(), func(now runtime.Object, version func()) error {
		version()
		return v.tracker.Create(action.GetResource(), now, action.GetNamespace(), action.CreateOptions)
	})
	return true, o, err
}

func (v *versions) update(a clienttesting.Action) (bool, runtime.Object, error) {
	action, ok := a.(clienttesting.UpdateActionImpl)
	if !ok {
		return false, nil, nil
	}
	o, err := v.write(action.GetResource(), action.GetObject(), func(now runtime.Object, version func()) error {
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
		if of := read.GetResourceVersion(); of != "" && of != have.GetResourceVersion() {
			return apierrors.NewConflict(action.GetResource().GroupResource(), read.GetName(), errors.New("it has changed since it was read"))
		}
		keep(now, before, action.GetSubresource() == "status")
		version()
		return v.tracker.Update(action.GetResource(), now, action.GetNamespace(), action.UpdateOptions)
	})
	return true, o, err
}

// write passes on a copy of o to what is to set its next version and store it. It returns what was stored.
func (v *versions) write(kind schema.GroupVersionResource, o runtime.Object, pass func(now runtime.Object, version func()) error) (runtime.Object, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	version := max(v.last[kind], 1) + 1 // the tracker's first is 2
	now := o.DeepCopyObject()
	about, err := meta.Accessor(now)
	if err != nil {
		return nil, err
	}
	if err := pass(now, func() { about.SetResourceVersion(strconv.Itoa(version)) }); err != nil {
		return nil, err
	}
	v.last[kind] = version
	return now.DeepCopyObject(), nil
}

// keep leaves in now, a typed object, what an update does not change: the status, or all but that.
func keep(now, before runtime.Object, status bool) {
	to, from := reflect.ValueOf(now).Elem(), reflect.ValueOf(before.DeepCopyObject()).Elem()
	for field := range to.Type().Fields() {
		if (field.Name == "Status") != status {
			to.FieldByIndex(field.Index).Set(from.FieldByIndex(field.Index))
		}
	}
}
