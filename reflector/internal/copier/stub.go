package copier

import (
	"context"
	"fmt"
	"reflect"
	"strconv"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/rules/residency"
	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/reflector/internal/core"
)

func shallowCopy[T informer.Object](o T) T {
	to := reflect.New(reflect.TypeOf(o).Elem())
	to.Elem().Set(reflect.ValueOf(o).Elem())
	return to.Interface().(T)
}

// localKey returns the budget key of a local object.
func (c *Copier[T]) localKey(o T) core.Key {
	return core.Key{Kind: c.Kind, Namespace: o.GetNamespace(), Name: o.GetName()}
}

// trimLocal turns an object into its stub, unless a peer gets it and it fits into the budget of its namespace.
func (c *Copier[T]) trimLocal(o T) {
	informer.DropManagedFields(o)
	if c.Overrides != nil {
		c.Overrides.TrimLocal(o)
		return
	}
	if core.IsStub(o) {
		return
	}

	size := core.Cost(o)
	if c.isNeeded(o) && c.home.Budget.Reserve(c.localKey(o), size) {
		return
	}

	c.home.Budget.Release(c.localKey(o))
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
	if c.Summarize != nil {
		c.Summarize(o, full)
	}
}

// isNeeded reports whether a peer gets an object. Objects of CopyAll kinds count as soon as their namespace is open,
// which saves a read for each of them when a tenant namespace appears.
func (c *Copier[T]) isNeeded(o T) (needed bool) {
	if ns, ok := c.home.Namespaces.Get("", o.GetNamespace()); ok && c.CopyAll && c.home.IsOpen(ns) {
		return true
	}
	c.home.ForEachPair(func(p *core.Pair) { needed = needed || c.decide(p, o) == residency.Sync })
	return needed
}

// reserve charges an object and its copy at a peer to the budget of its namespace, and reports whether both fit.
func (c *Copier[T]) reserve(copyKey core.Key, local T) bool {
	size := core.StubCost(local)
	if size == 0 {
		size = core.Cost(local)
	}
	if c.home.Budget.Reserve(c.localKey(local), size) && c.home.Budget.Reserve(copyKey, size) {
		return true
	}
	if core.IsStub(local) {
		c.home.Budget.Release(c.localKey(local))
	}

	return false
}

// load replaces a stub by its object. That queues the object's key again, and so does the watch if the object has
// changed meanwhile.
func (c *Copier[T]) load(ctx context.Context, stub T) error {
	full, err := c.Client(c.home.Config.Client, stub.GetNamespace()).Get(ctx, stub.GetName(), metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("get %s %s/%s: %w", c.Kind, stub.GetNamespace(), stub.GetName(), err)
	}
	if full.GetResourceVersion() == stub.GetResourceVersion() {
		c.Local.Swap(stub, full)
	}

	return nil
}

// unload replaces an object that no peer gets by its stub.
func (c *Copier[T]) unload(o T) {
	if !core.IsStub(o) && !c.isNeeded(o) {
		c.Local.Swap(o, shallowCopy(o))
	}
}

// maxAnnotationBytes limits the cached annotations of PodDisruptionBudgets and of PVCs of other provisioners.
const maxAnnotationBytes = 16 << 10

// DropLargeAnnotations removes all annotations of an object if they exceed maxAnnotationBytes.
func DropLargeAnnotations(o metav1.Object) {
	size := 0
	for key, value := range o.GetAnnotations() {
		size += len(key) + len(value)
	}
	if size > maxAnnotationBytes {
		o.SetAnnotations(nil)
	}
}
