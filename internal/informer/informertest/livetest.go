// Package informertest makes client-go's fake client fit for caches.
//
//	client := informertest.NewClientset(pod)
package informertest

import (
	"sync"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/kubernetes/fake"
	clienttesting "k8s.io/client-go/testing"
)

// NewClientset is a fake client whose watches are as those of an API server in two things. They hand out objects of their own: client-go's
// give away those that it keeps, when they are older than the watch. And they tell what was deleted since the list that they go on from:
// client-go's tell only what was made since.
func NewClientset(objects ...runtime.Object) *fake.Clientset {
	client := fake.NewClientset(objects...)
	fitWatches(&client.Fake, client.Tracker())
	return client
}

func fitWatches(client *clienttesting.Fake, tracker clienttesting.ObjectTracker) {
	gone := &deletions{tracker: tracker, objects: map[schema.GroupVersionResource]map[types.NamespacedName]runtime.Object{}}
	client.PrependReactor("delete", "*", func(a clienttesting.Action) (bool, runtime.Object, error) {
		if d, ok := a.(clienttesting.DeleteAction); ok && a.GetSubresource() == "" {
			gone.note(a.GetResource(), types.NamespacedName{Namespace: a.GetNamespace(), Name: d.GetName()})
		}
		return false, nil, nil
	})
	client.PrependWatchReactor("*", func(a clienttesting.Action) (bool, watch.Interface, error) {
		var options metav1.ListOptions
		if w, ok := a.(clienttesting.WatchActionImpl); ok {
			options = w.ListOptions
		}
		w, err := tracker.Watch(a.GetResource(), a.GetNamespace(), options)
		if err != nil {
			return true, nil, err
		}
		if late, ok := w.(*watch.RaceFreeFakeWatcher); ok && options.ResourceVersion != "" {
			for _, o := range gone.since(a.GetResource(), a.GetNamespace()) {
				late.Delete(o)
			}
		}
		return true, watch.Filter(w, func(e watch.Event) (watch.Event, bool) {
			e.Object = e.Object.DeepCopyObject()
			return e, true
		}), nil
	})
}

// deletions remembers what was deleted and not made again. Safe for concurrent use.
type deletions struct {
	tracker clienttesting.ObjectTracker
	mu      sync.Mutex
	objects map[schema.GroupVersionResource]map[types.NamespacedName]runtime.Object // guarded by mu
}

// note remembers an object that is about to be deleted.
func (d *deletions) note(kind schema.GroupVersionResource, name types.NamespacedName) {
	o, err := d.tracker.Get(kind, name.Namespace, name.Name)
	if err != nil {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.objects[kind] == nil {
		d.objects[kind] = map[types.NamespacedName]runtime.Object{}
	}
	d.objects[kind][name] = o.DeepCopyObject()
}

// since are those that are not there now. Who never saw one hears of its end all the same.
func (d *deletions) since(kind schema.GroupVersionResource, namespace string) []runtime.Object {
	d.mu.Lock()
	defer d.mu.Unlock()
	var out []runtime.Object
	for name, o := range d.objects[kind] {
		if namespace != metav1.NamespaceAll && namespace != name.Namespace {
			continue
		}
		if _, err := d.tracker.Get(kind, name.Namespace, name.Name); err != nil {
			out = append(out, o)
		}
	}
	return out
}
