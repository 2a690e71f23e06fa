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

// flakyServer is an API server for ConfigMaps that can be down. It does not support streaming lists.
type flakyServer struct {
	clientRetries bool // Watch retries until the server is up, as client-go does

	mu            sync.Mutex // guards the fields below
	down          bool
	list          corev1.ConfigMapList
	watched       *watch.FakeWatcher
	watchVersions []string // the resource version of each watch
}

// update calls do with the lock held.
func (s *flakyServer) update(do func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	do()
}

func (s *flakyServer) isDown() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.down
}

func (s *flakyServer) List(context.Context, metav1.ListOptions) (*corev1.ConfigMapList, error) {
	for s.isDown() { // no error: client-go rate-limits logging it by the real clock
		<-time.After(time.Second / 10)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.list.DeepCopy(), nil
}

func (s *flakyServer) Watch(_ context.Context, o metav1.ListOptions) (watch.Interface, error) {
	for s.clientRetries && s.isDown() {
		<-time.After(watchRetryDelay)
	}

	if s.isDown() {
		return nil, syscall.ECONNREFUSED
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	s.watchVersions = append(s.watchVersions, o.ResourceVersion)
	s.watched = watch.NewFake()
	return s.watched, nil
}

// A closed watch resumes. After an outage the cache relists, because the API server may have been restored from a
// backup.
func TestListWatch_Outage(t *testing.T) {
	for name, c := range map[string]struct {
		down          time.Duration
		clientRetries bool
		watchVersions []string
	}{
		"watch closed":                    {watchVersions: []string{"100", "100"}},
		"outage":                          {down: time.Second / 2, watchVersions: []string{"100", "95"}},
		"outage hidden by client retries": {down: time.Second / 2, clientRetries: true, watchVersions: []string{"100", "100", "95"}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				api := &flakyServer{clientRetries: c.clientRetries, list: corev1.ConfigMapList{
					ListMeta: metav1.ListMeta{ResourceVersion: "100"},
					Items:    []corev1.ConfigMap{*configMap("a", "1", "90"), *configMap("b", "2", "99")},
				}}
				configMaps := New(Options[*corev1.ConfigMap]{Name: "test", ListWatch: ListWatch(fake.NewClientset(), api, nil)})
				ctx, cancel := context.WithCancel(t.Context())
				ended := make(chan struct{})
				go func() {
					defer close(ended)
					configMaps.Run(ctx)
				}()
				<-configMaps.Synced()
				<-time.After(time.Minute) // a watch that closes immediately is an error

				api.update(func() {
					api.down = c.down > 0
					api.watched.Stop()
				})
				<-time.After(c.down)
				api.update(func() {
					api.list = corev1.ConfigMapList{ListMeta: metav1.ListMeta{ResourceVersion: "95"},
						Items: []corev1.ConfigMap{*configMap("a", "1", "90")}}
					api.down = false
				})
				<-time.After(10 * time.Second)
				synctest.Wait()

				if !slices.Equal(api.watchVersions, c.watchVersions) {
					t.Errorf("watched from versions %v, want %v", api.watchVersions, c.watchVersions)
				}
				if _, cached := configMaps.Get("shop", "b"); cached != (c.down == 0) {
					t.Errorf("the object that the backup lacks is cached: %v, want %v", cached, c.down == 0)
				}
				cancel()
				<-ended
			})
		})
	}
}

// Only the initial list may be served from the API server's cache.
func TestRequestMostRecent(t *testing.T) {
	for name, row := range map[string]struct{ options, want metav1.ListOptions }{
		"initial list": {metav1.ListOptions{ResourceVersion: "0"}, metav1.ListOptions{ResourceVersion: "0"}},
		"relist":       {metav1.ListOptions{ResourceVersion: "100"}, metav1.ListOptions{}},
		"streaming relist": {
			metav1.ListOptions{ResourceVersion: "100", ResourceVersionMatch: metav1.ResourceVersionMatchNotOlderThan,
				SendInitialEvents: new(true)},
			metav1.ListOptions{ResourceVersionMatch: metav1.ResourceVersionMatchNotOlderThan, SendInitialEvents: new(true)},
		},
		"the next page": {metav1.ListOptions{Continue: "x"}, metav1.ListOptions{Continue: "x"}},
	} {
		t.Run(name, func(t *testing.T) {
			requestMostRecent(&row.options)
			if !equality.Semantic.DeepEqual(row.options, row.want) {
				t.Errorf("got %+v, want %+v", row.options, row.want)
			}
		})
	}
}
