package handover

import (
	"maps"
	"reflect"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
)

// Object is a typed API object.
type Object interface {
	metav1.Object
	runtime.Object
}

// pointer constrains a type parameter to *T.
type pointer[T any] interface {
	*T
	Object
}

// Objects is a snapshot of API objects. The zero value is empty. The objects are shared, and must not be modified.
type Objects struct {
	byType map[reflect.Type]map[string][]Object // by namespace, and sorted by name
}

// Add adds objects, or replaces those of the same name.
func (s *Objects) Add(objects ...Object) {
	if s.byType == nil {
		s.byType = map[reflect.Type]map[string][]Object{}
	}

	for _, o := range objects {
		t := reflect.TypeOf(o)
		namespace := o.GetNamespace()
		if s.byType[t] == nil {
			s.byType[t] = map[string][]Object{}
		}
		if i, found := search(s.byType[t][namespace], o.GetName()); found {
			s.byType[t][namespace][i] = o
		} else {
			s.byType[t][namespace] = slices.Insert(s.byType[t][namespace], i, o) // lists from the API server are sorted
		}
	}
}

func search(sorted []Object, name string) (int, bool) {
	return slices.BinarySearchFunc(sorted, name, func(o Object, name string) int { return strings.Compare(o.GetName(), name) })
}

// Find returns the object with the type, namespace and name of o, or nil.
func (s *Objects) Find(o Object) Object { return s.get(o, o.GetNamespace(), o.GetName()) }

func (s *Objects) get(kind Object, namespace, name string) Object {
	sorted := s.byType[reflect.TypeOf(kind)][namespace]
	if i, found := search(sorted, name); found {
		return sorted[i]
	}
	return nil
}

// list returns the objects of some kinds in a namespace, or in all, sorted within each kind.
func (s *Objects) list(namespace string, kinds ...Object) (out []Object) {
	for _, kind := range kinds {
		byNamespace := s.byType[reflect.TypeOf(kind)]
		namespaces := []string{namespace}
		if namespace == metav1.NamespaceAll {
			namespaces = slices.Sorted(maps.Keys(byNamespace))
		}
		for _, namespace := range namespaces {
			out = append(out, byNamespace[namespace]...)
		}
	}

	return out
}

// Get returns an object, or nil.
func Get[T any, P pointer[T]](s *Objects, namespace, name string) P {
	o, _ := s.get(P(nil), namespace, name).(P)
	return o
}

// List returns the objects of a kind in a namespace, or in all, sorted by namespace and name.
func List[T any, P pointer[T]](s *Objects, namespace string) (out []P) {
	for _, o := range s.list(namespace, P(nil)) {
		out = append(out, o.(P))
	}
	return out
}

// NameOf returns the name of an object as kubectl prints it, without the API group: "deployment/web".
func NameOf(o Object) string {
	return strings.ToLower(reflect.TypeOf(o).Elem().Name()) + "/" + o.GetName()
}
