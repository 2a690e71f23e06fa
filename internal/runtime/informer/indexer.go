package informer

import (
	"fmt"
	"iter"
	"maps"
	"slices"
	"sync"

	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/client-go/tools/cache"
)

// indexer stores objects by name and by index value. Unlike client-go's Indexer, it can count its objects and return a
// few of them without copying all. It is safe for concurrent use.
type indexer[T Object] struct {
	funcs cache.Indexers

	mu      sync.RWMutex
	objects map[cache.ObjectName]T            // guarded by mu
	indices map[string]map[string]sets.Set[T] // guarded by mu; by index name and value; no set is empty
}

func newIndexer[T Object](funcs cache.Indexers) *indexer[T] {
	x := &indexer[T]{funcs: funcs}
	x.replace(nil)
	return x
}

// replace stores objs in place of all objects, and returns those.
func (x *indexer[T]) replace(objs []T) (before map[cache.ObjectName]T) {
	x.mu.Lock()
	defer x.mu.Unlock()

	before = x.objects
	x.objects = make(map[cache.ObjectName]T, len(objs))
	x.indices = make(map[string]map[string]sets.Set[T], len(x.funcs))
	for name := range x.funcs {
		x.indices[name] = map[string]sets.Set[T]{}
	}

	for _, o := range objs {
		x.setLocked(cache.MetaObjectToName(o), o)
	}
	return before
}

// set stores an object, or deletes it if o is nil. It returns the previous object, or nil.
func (x *indexer[T]) set(key cache.ObjectName, o T) (before T) {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.setLocked(key, o)
}

func (x *indexer[T]) setLocked(key cache.ObjectName, o T) (before T) {
	var none T
	before = x.objects[key]
	if o == none {
		delete(x.objects, key)
	} else {
		x.objects[key] = o
	}

	for name, index := range x.indices {
		oldValues := x.valuesOf(name, before)
		for _, value := range oldValues {
			delete(index[value], before)
		}

		for _, value := range x.valuesOf(name, o) {
			if index[value] == nil {
				index[value] = sets.Set[T]{}
			}
			index[value].Insert(o)
		}

		for _, value := range oldValues {
			if len(index[value]) == 0 {
				delete(index, value)
			}
		}
	}

	return before
}

// valuesOf returns the values of an object in an index. Like client-go, it panics if the index function fails.
func (x *indexer[T]) valuesOf(name string, o T) []string {
	var none T
	if o == none {
		return nil
	}
	values, err := x.funcs[name](o)
	if err != nil {
		panic(fmt.Sprintf("compute index %s of %s: %v", name, cache.MetaObjectToName(o), err))
	}
	return values
}

func (x *indexer[T]) get(key cache.ObjectName) (T, bool) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	o, ok := x.objects[key]
	return o, ok
}

func (x *indexer[T]) len() int {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return len(x.objects)
}

func (x *indexer[T]) list() []T {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return take(maps.Values(x.objects), len(x.objects))
}

// byIndex returns at most limit of the objects with a value in an index.
func (x *indexer[T]) byIndex(name, value string, limit int) []T {
	x.mu.RLock()
	defer x.mu.RUnlock()
	set := x.indexLocked(name)[value]
	return take(maps.Keys(set), min(len(set), limit))
}

func (x *indexer[T]) indexValues(name string) []string {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return slices.Collect(maps.Keys(x.indexLocked(name)))
}

func (x *indexer[T]) indexLocked(name string) map[string]sets.Set[T] {
	index, ok := x.indices[name]
	if !ok {
		panic("informer: no index " + name) // a programming error: index names are constants
	}
	return index
}

// take returns the first n values of seq.
func take[T any](seq iter.Seq[T], n int) []T {
	out := make([]T, 0, n)
	for o := range seq {
		if len(out) == n {
			break
		}
		out = append(out, o)
	}
	return out
}
