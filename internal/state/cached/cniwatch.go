package cached

import (
	"cmp"
	"context"
	"sync/atomic"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/tools/cache"

	"github.com/spillway-dev/spillway/internal/rules/cnipolicy"
	"github.com/spillway-dev/spillway/internal/runtime/informer"
)

// States of a cniWatch.
const (
	watchStarting   int32 = iota
	watchCurrent          // the cache has the policies
	watchUnreadable       // there may be any policies
	watchGone             // the kind is no longer served
)

// cniWatch caches the policies of one kind.
type cniWatch struct {
	kind    cnipolicy.Kind
	client  dynamic.ResourceInterface
	changed func(namespace string)
	stop    context.CancelFunc
	cache   *informer.Cache[*cniObject]

	state    atomic.Int32
	reported atomic.Bool // the outcome of the first list has been reported
}

// cniObject is a parsed policy without its rules.
type cniObject struct {
	metav1.PartialObjectMetadata
	policy cnipolicy.Policy
}

// DeepCopyObject implements runtime.Object. A Policy is immutable.
func (o *cniObject) DeepCopyObject() runtime.Object {
	return &cniObject{*o.DeepCopy(), o.policy}
}

func newCNIWatch(kind cnipolicy.Kind, client dynamic.Interface, changed func(namespace string), stop context.CancelFunc) *cniWatch {
	w := &cniWatch{kind: kind, client: client.Resource(kind.GroupVersionResource), changed: changed, stop: stop}
	w.cache = informer.New(informer.Options[*cniObject]{
		Name: kind.String(), ListWatch: informer.IfAllowed(informer.ListWatch(w, w, nil)), PageSize: informer.UserPageSize,
		Indexers: cache.Indexers{cache.NamespaceIndex: cache.MetaNamespaceIndexFunc},
		Changed: func(oldObj, newObj *cniObject) {
			specChanged := oldObj == nil || newObj == nil || oldObj.Generation != newObj.Generation || oldObj.UID != newObj.UID
			if specChanged && w.state.Load() == watchCurrent { // setState reports a whole list at once
				changed(cmp.Or(newObj, oldObj).Namespace)
			}
		},
	})
	return w
}

// run watches until ctx is done, and then reports a change, because the watch may have been removed with its policies.
func (w *cniWatch) run(ctx context.Context) {
	w.cache.Run(ctx)
	w.report()
}

func (w *cniWatch) report() {
	w.changed(metav1.NamespaceAll)
	w.reported.Store(true)
}

func (w *cniWatch) setState(state int32) {
	if w.state.Swap(state) != state {
		w.report()
	}
}

// policies returns the policies that can apply in a namespace.
func (w *cniWatch) policies(namespace string) (out []cnipolicy.Policy) {
	if w.state.Load() == watchUnreadable {
		return []cnipolicy.Policy{cnipolicy.Unreadable(w.kind.String())}
	}
	if !w.kind.Namespaced {
		namespace = metav1.NamespaceAll
	}

	objects, _ := inNamespace(w.cache, namespace)
	for _, o := range objects {
		out = append(out, o.policy)
	}
	return out
}

// IsWatchListSemanticsUnSupported makes the informer call List, and call Watch only after it has stored the result.
func (*cniWatch) IsWatchListSemanticsUnSupported() bool { return true }

// List lists and parses the policies. A cache that was current stays in use during an outage of the API server.
func (w *cniWatch) List(ctx context.Context, options metav1.ListOptions) (*metav1.List, error) {
	list, err := w.client.List(ctx, options)
	if err != nil {
		if apierrors.IsNotFound(err) {
			w.setState(watchGone)
		} else if apierrors.IsForbidden(err) || w.state.Load() == watchStarting {
			w.setState(watchUnreadable)
		}
		return nil, err
	}

	out := &metav1.List{ListMeta: metav1.ListMeta{ResourceVersion: list.GetResourceVersion(), Continue: list.GetContinue()}}
	for i := range list.Items {
		out.Items = append(out.Items, runtime.RawExtension{Object: w.parse(&list.Items[i])})
	}
	return out, nil
}

// Watch watches and parses the policies.
func (w *cniWatch) Watch(ctx context.Context, options metav1.ListOptions) (watch.Interface, error) {
	w.setState(watchCurrent)
	events, err := w.client.Watch(ctx, options)
	if err != nil {
		return nil, err
	}

	return watch.Filter(events, func(e watch.Event) (watch.Event, bool) {
		if o, ok := e.Object.(*unstructured.Unstructured); ok && e.Type != watch.Error {
			e.Object = w.parse(o)
		}
		return e, true
	}), nil
}

func (w *cniWatch) parse(o *unstructured.Unstructured) *cniObject {
	meta := metav1.ObjectMeta{
		Namespace: o.GetNamespace(), Name: o.GetName(), UID: o.GetUID(), Generation: o.GetGeneration(), ResourceVersion: o.GetResourceVersion(),
	}
	return &cniObject{metav1.PartialObjectMetadata{ObjectMeta: meta}, w.kind.Parse(o)}
}
