package reflector

import (
	"context"
	"fmt"
	"reflect"
	"strconv"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/informer"
	"github.com/spillway-dev/spillway/internal/residency"
)

// The caches of home watch the whole cluster, but hold an object in full only while a peer gets it. Any other object is
// cached as a stub with its name, version and size. When a peer is to get a stub's object, a worker reads it from the
// API server.

// reloadInterval is when a key is requeued after its stub was loaded. A relist can restore the stub meanwhile, without
// an event.
const reloadInterval = time.Second

// stubCost returns the cost of the object that a stub stands for, or 0 if o is not a stub. The cost is stored in
// selfLink, which API servers always clear.
func stubCost(o metav1.Object) int {
	n, _ := strconv.Atoi(o.GetSelfLink())
	return n
}

func isStub(o metav1.Object) bool { return o.GetSelfLink() != "" }

func shallowCopy[T informer.Object](o T) T {
	to := reflect.New(reflect.TypeOf(o).Elem())
	to.Elem().Set(reflect.ValueOf(o).Elem())
	return to.Interface().(T)
}

// localKey returns the budget key of a local object.
func (l *typedCopier[T]) localKey(o T) key {
	return key{kind: l.kind, namespace: o.GetNamespace(), name: o.GetName()}
}

// trimLocal turns an object into its stub, unless a peer gets it and it fits into the budget of its namespace.
func (l *typedCopier[T]) trimLocal(o T) {
	informer.DropManagedFields(o)
	if l.overrides != nil {
		l.overrides.trimLocal(o)
		return
	}
	if isStub(o) {
		return
	}
	size := cost(o)
	if l.isNeeded(o) && l.home.budget.reserve(l.localKey(o), size) {
		return
	}
	l.home.budget.release(l.localKey(o))
	full := shallowCopy(o)
	reflect.ValueOf(o).Elem().SetZero()
	o.SetNamespace(full.GetNamespace())
	o.SetName(full.GetName())
	o.SetUID(full.GetUID())
	o.SetResourceVersion(full.GetResourceVersion())
	o.SetSelfLink(strconv.Itoa(size))
	if residency.Disabled(full) {
		o.SetLabels(residency.DisabledLabels())
	}
	if l.summarize != nil {
		l.summarize(o, full)
	}
}

// isNeeded reports whether a peer gets an object. Objects of copyAll kinds count as soon as their namespace is open,
// which saves a read for each of them when a tenant namespace appears.
func (l *typedCopier[T]) isNeeded(o T) (needed bool) {
	if ns, ok := l.home.namespaces.Get("", o.GetNamespace()); ok && l.copyAll && l.home.isOpen(ns) {
		return true
	}
	l.home.forEachPair(func(p *Pair) { needed = needed || l.decide(p, o) == residency.Sync })
	return needed
}

// reserve charges an object and its copy at a peer to the budget of its namespace, and reports whether both fit.
func (l *typedCopier[T]) reserve(copyKey key, local T) bool {
	size := stubCost(local)
	if size == 0 {
		size = cost(local)
	}
	if l.home.budget.reserve(l.localKey(local), size) && l.home.budget.reserve(copyKey, size) {
		return true
	}
	if isStub(local) {
		l.home.budget.release(l.localKey(local))
	}
	return false
}

// load replaces a stub by its object. That queues the object's key again, and so does the watch if the object has changed meanwhile.
func (l *typedCopier[T]) load(ctx context.Context, stub T) error {
	full, err := l.client(l.home.cfg.Client, stub.GetNamespace()).Get(ctx, stub.GetName(), metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("get %s %s/%s: %w", l.kind, stub.GetNamespace(), stub.GetName(), err)
	}
	if full.GetResourceVersion() == stub.GetResourceVersion() {
		l.local.Swap(stub, full)
	}
	return nil
}

// unload replaces an object that no peer gets by its stub.
func (l *typedCopier[T]) unload(o T) {
	if !isStub(o) && !l.isNeeded(o) {
		l.local.Swap(o, shallowCopy(o))
	}
}

// maxAnnotationBytes limits the cached annotations of PodDisruptionBudgets and of PVCs of other provisioners.
const maxAnnotationBytes = 16 << 10

func dropLargeAnnotations(o metav1.Object) {
	size := 0
	for key, value := range o.GetAnnotations() {
		size += len(key) + len(value)
	}
	if size > maxAnnotationBytes {
		o.SetAnnotations(nil)
	}
}

// summarizeConfigMap keeps the root CA certificate, which token Secrets contain.
func summarizeConfigMap(stub, full *corev1.ConfigMap) {
	if full.Name == rootCAConfigMap {
		stub.Data = map[string]string{"ca.crt": full.Data["ca.crt"]}
	}
}
