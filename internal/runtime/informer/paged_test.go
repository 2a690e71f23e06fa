package informer

import (
	"context"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/watch"
)

// pagedServer serves ten ConfigMaps, like an API server without streaming lists.
type pagedServer struct {
	untrimmed, maxUntrimmed int
	expire                  bool // reject the next continue token
}

func (*pagedServer) IsWatchListSemanticsUnSupported() bool { return true }

func (*pagedServer) Watch(context.Context, metav1.ListOptions) (watch.Interface, error) {
	return watch.NewFake(), nil
}

func (p *pagedServer) List(_ context.Context, o metav1.ListOptions) (*corev1.ConfigMapList, error) {
	if o.Continue != "" && p.expire {
		p.expire = false
		return nil, apierrors.NewResourceExpired("the continue token is too old")
	}

	list := &corev1.ConfigMapList{}
	from, _ := strconv.Atoi(o.Continue)
	for i := from; i < 10; i++ {
		if o.ResourceVersion != "0" && int64(len(list.Items)) == o.Limit {
			list.Continue = strconv.Itoa(i)
			break
		}
		list.Items = append(list.Items,
			corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: strconv.Itoa(i)}, Data: map[string]string{"a": "b"}})
	}

	p.untrimmed += len(list.Items)
	p.maxUntrimmed = max(p.maxUntrimmed, p.untrimmed)
	return list, nil
}

func TestCache_TrimsEachPage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := &pagedServer{}
		c := New(Options[*corev1.ConfigMap]{ListWatch: ListWatch(server, server, nil), PageSize: 3, Trim: func(o *corev1.ConfigMap) {
			if o.Data != nil {
				o.Data = nil
				server.untrimmed--
			}
		}})
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go c.Run(ctx)
		<-c.Synced()
		if c.Len() != 10 || server.maxUntrimmed != 3 {
			t.Errorf("%d objects, of which %d were untrimmed at once", c.Len(), server.maxUntrimmed)
		}

		first, _ := c.Get("", "1")
		second := first.DeepCopy()
		third := first.DeepCopy()
		c.Swap(first, second)
		c.Swap(first, third)
		if stored, _ := c.Get("", "1"); stored != second {
			t.Error("Swap must replace the stored object only if it is unchanged")
		}
	})
}

func TestCache_ExpiredPageListsAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := &pagedServer{expire: true}
		c := New(Options[*corev1.ConfigMap]{ListWatch: ListWatch(server, server, nil), PageSize: 3})
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go c.Run(ctx)
		<-c.Synced()
		if c.Len() != 10 {
			t.Errorf("the cache is synced with %d of 10 objects", c.Len())
		}
	})
}

func TestEach_PagesAndStops(t *testing.T) {
	var largest atomic.Int64
	endless := func(_ context.Context, o metav1.ListOptions) (*corev1.PodList, error) {
		largest.Store(max(largest.Load(), o.Limit))
		return &corev1.PodList{ListMeta: metav1.ListMeta{Continue: "more"}, Items: make([]corev1.Pod, o.Limit)}, nil
	}

	visited := 0
	err := Each(t.Context(), endless, metav1.ListOptions{}, func(*corev1.Pod) bool {
		visited++
		return visited < 60
	})
	if err != nil || visited != 60 || largest.Load() != EachPageSize {
		t.Errorf("error %v, %d pods visited, in pages of %d", err, visited, largest.Load())
	}
}
