package informertest

import "k8s.io/apimachinery/pkg/watch"

// FilterWatch is watch.Filter, but its goroutine also ends if the watch is stopped with an unread event. A leaked
// goroutine fails a synctest bubble.
func FilterWatch(w watch.Interface, filter watch.FilterFunc) watch.Interface {
	return drainingWatch{watch.Filter(w, filter)}
}

type drainingWatch struct{ watch.Interface }

func (w drainingWatch) Stop() {
	w.Interface.Stop()
	for range w.ResultChan() {
	}
}
