// Package informertest makes client-go's fake clients behave more like an API server, for tests that use caches.
//
//	client := informertest.NewClientset(pod)
package informertest

import (
	"errors"
	"sync"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/kubernetes/fake"
	clienttesting "k8s.io/client-go/testing"
)

// NewClientset returns a fake clientset with two fixes to its watches. Events carry copies, whereas client-go sends the
// tracker's own objects if they predate the watch. And deletions between the list and the watch are replayed, whereas
// client-go replays only additions. It also implements DeleteCollection for Secrets.
func NewClientset(objects ...runtime.Object) *fake.Clientset {
	client := fake.NewClientset(objects...)
	fixWatches(&client.Fake, client.Tracker())
	deleteSecretCollections(client)
	return client
}

func deleteSecretCollections(server *fake.Clientset) {
	server.PrependReactor("delete-collection", "secrets", func(a clienttesting.Action) (bool, runtime.Object, error) {
		list, err := server.Tracker().List(a.GetResource(), corev1.SchemeGroupVersion.WithKind("Secret"), a.GetNamespace())
		if err != nil {
			return true, nil, err
		}

		for _, s := range list.(*corev1.SecretList).Items {
			if a.(clienttesting.DeleteCollectionAction).GetListRestrictions().Labels.Matches(labels.Set(s.Labels)) {
				err = errors.Join(err, server.Tracker().Delete(a.GetResource(), s.Namespace, s.Name))
			}
		}
		return true, nil, err
	})
}

func fixWatches(client *clienttesting.Fake, tracker clienttesting.ObjectTracker) {
	deleted := &deletions{tracker: tracker, objects: map[schema.GroupVersionResource]map[types.NamespacedName]runtime.Object{}}
	client.PrependReactor("delete", "*", func(a clienttesting.Action) (bool, runtime.Object, error) {
		if d, ok := a.(clienttesting.DeleteAction); ok && a.GetSubresource() == "" {
			deleted.record(a.GetResource(), types.NamespacedName{Namespace: a.GetNamespace(), Name: d.GetName()})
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
		if fakeWatch, ok := w.(*watch.RaceFreeFakeWatcher); ok && options.ResourceVersion != "" {
			for _, o := range deleted.list(a.GetResource(), a.GetNamespace()) {
				fakeWatch.Delete(o)
			}
		}

		return true, FilterWatch(w, func(e watch.Event) (watch.Event, bool) {
			e.Object = e.Object.DeepCopyObject()
			return e, true
		}), nil
	})
}

// deletions records deleted objects. Safe for concurrent use.
type deletions struct {
	tracker clienttesting.ObjectTracker
	mu      sync.Mutex
	objects map[schema.GroupVersionResource]map[types.NamespacedName]runtime.Object // guarded by mu
}

// record saves an object that is about to be deleted.
func (d *deletions) record(resource schema.GroupVersionResource, name types.NamespacedName) {
	o, err := d.tracker.Get(resource, name.Namespace, name.Name)
	if err != nil {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.objects[resource] == nil {
		d.objects[resource] = map[types.NamespacedName]runtime.Object{}
	}
	d.objects[resource][name] = o.DeepCopyObject()
}

// list returns the deleted objects that were not recreated, including those that the watcher never saw.
func (d *deletions) list(resource schema.GroupVersionResource, namespace string) []runtime.Object {
	d.mu.Lock()
	defer d.mu.Unlock()

	var out []runtime.Object
	for name, o := range d.objects[resource] {
		if namespace != metav1.NamespaceAll && namespace != name.Namespace {
			continue
		}
		if _, err := d.tracker.Get(resource, name.Namespace, name.Name); err != nil {
			out = append(out, o)
		}
	}

	return out
}
