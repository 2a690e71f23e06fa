package informer

import (
	"context"
	"slices"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/kubernetes/fake"
)

// unsteady is an API server of ConfigMaps that goes away and comes back. It serves no streamed lists.
type unsteady struct {
	patient bool // the client goes on trying to watch until there is an answer

	mu      sync.Mutex // guards the others
	away    bool
	list    corev1.ConfigMapList
	watched *watch.FakeWatcher
	from    []string // the versions from which it was watched
}

// change changes it as somebody else would.
func (u *unsteady) change(do func()) {
	u.mu.Lock()
	defer u.mu.Unlock()
	do()
}

func (u *unsteady) isAway() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.away
}

func (u *unsteady) List(context.Context, metav1.ListOptions) (*corev1.ConfigMapList, error) {
	for u.isAway() { // an error would be logged, which client-go delays by the clock of the world outside
		<-time.After(time.Second / 10)
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.list.DeepCopy(), nil
}

func (u *unsteady) Watch(_ context.Context, o metav1.ListOptions) (watch.Interface, error) {
	for u.patient && u.isAway() {
		<-time.After(retriedAfter)
	}
	if u.isAway() {
		return nil, syscall.ECONNREFUSED
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.from, u.watched = append(u.from, o.ResourceVersion), watch.NewFake()
	return u.watched, nil
}

// TestListWatch_Outage: a watch that ended goes on where it was. Where the API server was away everything is listed, since it may have come
// back from a backup.
func TestListWatch_Outage(t *testing.T) {
	for name, c := range map[string]struct {
		away    time.Duration
		patient bool
		from    []string // the versions from which it is watched
	}{
		"it only ended":                   {from: []string{"100", "100"}},
		"away":                            {away: time.Second / 2, from: []string{"100", "95"}},
		"away, and the client has waited": {away: time.Second / 2, patient: true, from: []string{"100", "100", "95"}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				api := &unsteady{patient: c.patient, list: corev1.ConfigMapList{
					ListMeta: metav1.ListMeta{ResourceVersion: "100"}, Items: []corev1.ConfigMap{*configMap("a", "1", "90"), *configMap("b", "2", "99")},
				}}
				copies := New(Options[*corev1.ConfigMap]{Name: "test", ListWatch: ListWatch(fake.NewClientset(), api, nil)})
				ctx, cancel := context.WithCancel(t.Context())
				ended := make(chan struct{})
				go func() { defer close(ended); copies.Run(ctx) }()
				<-copies.Synced()
				<-time.After(time.Minute) // a watch that ends at once is an error

				api.change(func() { api.away = c.away > 0; api.watched.Stop() })
				<-time.After(c.away)
				api.change(func() {
					api.list = corev1.ConfigMapList{ListMeta: metav1.ListMeta{ResourceVersion: "95"}, Items: []corev1.ConfigMap{*configMap("a", "1", "90")}}
					api.away = false
				})
				<-time.After(10 * time.Second)
				synctest.Wait()

				if !slices.Equal(api.from, c.from) {
					t.Errorf("watched from versions %v, want %v", api.from, c.from)
				}
				if _, there := copies.Get("shop", "b"); there != (c.away == 0) {
					t.Errorf("what the API server no longer has is there: %v, want %v", there, c.away == 0)
				}
				cancel()
				<-ended
			})
		})
	}
}

// TestLatest: lists ask for what there is, and only a first one may be answered with what somebody remembers.
func TestLatest(t *testing.T) {
	for name, row := range map[string]struct{ ask, want metav1.ListOptions }{
		"the first": {metav1.ListOptions{ResourceVersion: "0"}, metav1.ListOptions{ResourceVersion: "0"}},
		"another":   {metav1.ListOptions{ResourceVersion: "100"}, metav1.ListOptions{}},
		"another, as a stream": {
			metav1.ListOptions{ResourceVersion: "100", ResourceVersionMatch: metav1.ResourceVersionMatchNotOlderThan, SendInitialEvents: new(true)},
			metav1.ListOptions{ResourceVersionMatch: metav1.ResourceVersionMatchNotOlderThan, SendInitialEvents: new(true)},
		},
		"the next page": {metav1.ListOptions{Continue: "x"}, metav1.ListOptions{Continue: "x"}},
	} {
		t.Run(name, func(t *testing.T) {
			if latest(&row.ask); !equality.Semantic.DeepEqual(row.ask, row.want) {
				t.Errorf("asks %+v, want %+v", row.ask, row.want)
			}
		})
	}
}
