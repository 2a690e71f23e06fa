package informer

import (
	"context"
	"errors"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/tools/pager"
	"k8s.io/client-go/util/watchlist"
)

const (
	// UserPageSize is the Options.PageSize for kinds that any user can create.
	UserPageSize = 100
	// EachPageSize is the page size of Each.
	EachPageSize = 25
)

var errStopped = errors.New("the list was stopped")

// paged lists in pages and trims each of them, so that the untrimmed objects of a large list are never in memory
// together.
func paged[T Object](lw cache.ListerWatcher, size int64, trim func(T)) cache.ListerWatcher {
	inner := cache.ToListerWatcherWithContext(lw)
	return pagedListWatch{streams: !watchlist.DoesClientNotSupportWatchListSemantics(lw), ListWatch: &cache.ListWatch{
		WatchFuncWithContext: inner.WatchWithContext,
		ListWithContextFunc: func(ctx context.Context, o metav1.ListOptions) (runtime.Object, error) {
			// API servers ignore the limit at version 0
			o.Limit = size
			o.ResourceVersion = ""
			o.ResourceVersionMatch = ""
			list, err := inner.ListWithContext(ctx, o)
			if o.Continue != "" && apierrors.IsResourceExpired(err) {
				// The Reflector handles Expired with a single request without a limit, and would mistake the first page
				// for the whole list.
				return nil, errors.New("list again: " + err.Error())
			}
			if err != nil {
				return nil, err
			}

			return list, meta.EachListItem(list, func(item runtime.Object) error {
				if o, ok := item.(T); ok {
					trim(o)
				}
				return nil
			})
		},
	}}
}

type pagedListWatch struct {
	*cache.ListWatch
	streams bool
}

// IsWatchListSemanticsUnSupported makes the Reflector list if the client cannot stream.
func (l pagedListWatch) IsWatchListSemanticsUnSupported() bool { return !l.streams }

// Each lists in small pages, and calls visit for each object until it returns false. Objects that users create can be a
// megabyte each, and decoding a list takes several times its size.
func Each[T Object, L runtime.Object](ctx context.Context, list func(context.Context, metav1.ListOptions) (L, error),
	o metav1.ListOptions, visit func(T) bool) error {
	pages := pager.New(func(ctx context.Context, o metav1.ListOptions) (runtime.Object, error) { return list(ctx, o) })
	pages.PageSize = EachPageSize
	pages.PageBufferSize = 0
	err := pages.EachListItem(ctx, o, func(item runtime.Object) error {
		if !visit(item.(T)) {
			return errStopped
		}
		return nil
	})
	if errors.Is(err, errStopped) {
		return nil
	}

	return err
}
