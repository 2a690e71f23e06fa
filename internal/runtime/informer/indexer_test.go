package informer

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/tools/cache"
)

func TestCache_MatchesClientGoIndexer(t *testing.T) {
	indexers := cache.Indexers{"finalizers": func(obj any) ([]string, error) { return obj.(*corev1.ConfigMap).Finalizers, nil }}
	c := New(Options[*corev1.ConfigMap]{Indexers: indexers})
	want := cache.NewIndexer(cache.MetaNamespaceKeyFunc, indexers)
	s := (*store[*corev1.ConfigMap])(c)
	random := rand.New(rand.NewPCG(1, 1))
	for i := range 1000 {
		o := configMap(fmt.Sprint(random.IntN(6)), "1", fmt.Sprint(i))
		for range random.IntN(3) {
			o.Finalizers = append(o.Finalizers, fmt.Sprint(random.IntN(3)))
		}

		var errs [2]error
		switch step := random.IntN(20); {
		case step == 0:
			errs = [...]error{s.Replace([]any{o}, ""), want.Replace([]any{o}, "")}
		case step < 7:
			errs = [...]error{s.Delete(o), want.Delete(o)}
		default:
			errs = [...]error{s.Update(o), want.Update(o)}
		}

		if errs != [2]error{} || c.Len() != len(want.List()) {
			t.Fatalf("step %d: %d objects, want %d (%v)", i, c.Len(), len(want.List()), errs)
		}

		values := slices.Sorted(slices.Values(c.IndexValues("finalizers")))
		if diff := cmp.Diff(slices.Sorted(slices.Values(want.ListIndexFuncValues("finalizers"))), values); diff != "" {
			t.Fatalf("step %d: index values (-want +got):\n%s", i, diff)
		}

		for _, value := range values {
			got := c.Index("finalizers", value)
			objs, err := want.ByIndex("finalizers", value)
			if err != nil || len(got) != len(objs) ||
				slices.ContainsFunc(objs, func(obj any) bool { return !slices.Contains(got, obj.(*corev1.ConfigMap)) }) {
				t.Fatalf("step %d: index has %v, want %v (%v)", i, got, objs, err)
			}
		}
	}
}

func TestCache_Any(t *testing.T) {
	const objects = 1000
	c := New(Options[*corev1.ConfigMap]{Indexers: cache.Indexers{cache.NamespaceIndex: cache.MetaNamespaceIndexFunc}})
	for i := range objects {
		if err := (*store[*corev1.ConfigMap])(c).Add(configMap(fmt.Sprint(i), "1", "1")); err != nil {
			t.Fatal(err)
		}
	}

	for name, row := range map[string]struct {
		namespace string
		match     func(name string) bool
		want      bool
		maxCalls  int
	}{
		"all match":          {"shop", func(string) bool { return true }, true, 1},
		"one matches":        {"shop", func(name string) bool { return name == "500" }, true, 2 * objects},
		"none matches":       {"shop", func(string) bool { return false }, false, 2 * objects},
		"an empty namespace": {"other", func(string) bool { return true }, false, 0},
	} {
		t.Run(name, func(t *testing.T) {
			calls := 0
			got := c.Any(cache.NamespaceIndex, row.namespace, func(o *corev1.ConfigMap) bool {
				calls++
				return row.match(o.Name)
			})
			if got != row.want || calls > row.maxCalls {
				t.Errorf("%t after %d calls, want %t after at most %d", got, calls, row.want, row.maxCalls)
			}
		})
	}
}
