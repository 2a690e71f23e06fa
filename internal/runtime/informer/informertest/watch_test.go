package informertest

import (
	"testing"
	"testing/synctest"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/watch"
)

func TestFilterWatch_StopWithUnreadEvent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		source := watch.NewRaceFreeFake()
		w := FilterWatch(source, func(e watch.Event) (watch.Event, bool) { return e, true })
		source.Add(&corev1.Pod{})
		synctest.Wait()
		w.Stop()
		if _, open := <-w.ResultChan(); open {
			t.Error("the watch is still open")
		}
	})
}
