//go:build linux

package scenario

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/cache"
	watchtools "k8s.io/client-go/tools/watch"
)

const (
	manyNamespaces = 40
	sharedCPUs     = 16
)

// TestShareIsKept: a tenant passes its home's scheduler over and starts pods in many namespaces at the same moment. At no moment does it get more than
// its share, and it gets all of that. The exception is by design: the API server admits a pod for which the webhook times out.
func TestShareIsKept(t *testing.T) {
	s := begin(t)
	if r := s.spillway(s.ctx, peerArgs("--share-resources", fmt.Sprintf("cpu=%d", sharedCPUs))...); r.code != 0 {
		t.Fatalf("peer --share-resources: %s", r)
	}
	t.Cleanup(func() {
		if r := s.spillway(s.ctx, peerArgs("--share-resources", "")...); r.code != 0 {
			t.Errorf("peer --share-resources '': %s", r)
		}
	})
	s.allocatable(fmt.Sprint(sharedCPUs), "the share is offered")
	namespaces := s.manyNamespaces()
	tenant, left := s.asTenant(), namespaces
	s.eventually(soon, "the tenant has its rights in all namespaces", func(ctx context.Context) error {
		for ; len(left) > 0; left = left[1:] {
			_, err := tenant.CoreV1().Pods(left[0]).Create(ctx, ofTenant("small", 1), metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}})
			if err != nil {
				return err
			}
		}
		return nil
	})
	s.eventually(soon, "the API server asks about pods of tenants", func(ctx context.Context) error {
		_, err := tenant.CoreV1().Pods(namespaces[0]).Create(ctx, ofTenant("large", sharedCPUs+1), metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}})
		if err == nil || !strings.Contains(err.Error(), "denied the request: exceeded quota: spillway, requested: requests.cpu=17, used: requests.cpu=0, limited: requests.cpu=16") {
			return fmt.Errorf("it says: %w", err)
		}
		return nil
	})
	pods := s.watchShare()
	failedOpenBefore := s.failedOpen()
	var refused atomic.Int64
	var starting sync.WaitGroup
	for _, namespace := range namespaces {
		for i := range 3 {
			starting.Go(func() {
				_, err := tenant.CoreV1().Pods(namespace).Create(s.ctx, ofTenant(fmt.Sprint("p", i), 1), metav1.CreateOptions{})
				if err == nil {
					return
				}
				refused.Add(1)
				if !strings.Contains(err.Error(), "exceeded quota: spillway,") {
					t.Errorf("a pod is refused for another reason: %v", err)
				}
			})
		}
	}
	starting.Wait()
	s.eventually(soon, "all pods that were made are known", pods.complete)
	failedOpen := s.failedOpen() - failedOpenBefore
	if most := pods.most(); most < sharedCPUs || most > sharedCPUs+failedOpen || refused.Load() == 0 {
		t.Errorf("pods of the tenant had %d CPUs at a moment, and %d are its share; %d pods were refused, and %d admitted without the webhook's answer",
			most, sharedCPUs, refused.Load(), failedOpen)
	}
}

// failedOpen returns how many pods the provider's API server has admitted because the share webhook did not answer.
func (s *scenario) failedOpen() (total int64) {
	s.Helper()
	text, err := s.provider.Kube.Discovery().RESTClient().Get().AbsPath("/metrics").DoRaw(s.ctx)
	s.check(err)
	for line := range strings.Lines(string(text)) {
		if strings.HasPrefix(line, "apiserver_admission_webhook_fail_open_count{") && strings.Contains(line, `"share.spillway.dev"`) {
			_, value, _ := strings.Cut(strings.TrimSpace(line), "} ")
			n, err := strconv.ParseInt(value, 10, 64)
			s.check(err)
			total += n
		}
	}
	return total
}

// manyNamespaces opens namespaces, and gives their names at the provider. What is in them goes with the test.
func (s *scenario) manyNamespaces() []string {
	s.Helper()
	var local, remote []string
	for range manyNamespaces {
		local = append(local, s.namespace(true))
	}
	for _, name := range local {
		remote = append(remote, s.tenantNamespace(name))
	}
	s.Cleanup(func() {
		for _, namespace := range remote {
			if err := s.provider.Kube.CoreV1().Pods(namespace).DeleteCollection(s.ctx, byForce(), metav1.ListOptions{}); err != nil {
				s.Errorf("delete the pods in %s: %v", namespace, err)
			}
		}
	})
	return remote
}

// asTenant reaches the provider with the rights of the consumer.
func (s *scenario) asTenant() kubernetes.Interface {
	return s.atProvider("spillway-tenant-" + east + ":consumer")
}

// atProvider reaches the provider with the rights of one of its ServiceAccounts.
func (s *scenario) atProvider(account string) kubernetes.Interface {
	s.Helper()
	config := rest.CopyConfig(s.provider.Config())
	config.Impersonate.UserName = "system:serviceaccount:" + account
	config.QPS = -1
	tenant, err := kubernetes.NewForConfig(config)
	s.check(err)
	return tenant
}

// ofTenant is a pod as a consumer writes it.
func ofTenant(name string, cpus int64) *corev1.Pod {
	no, spec := false, remoteSpec()
	spec.NodeSelector, spec.Tolerations = nil, nil
	spec.PriorityClassName, spec.AutomountServiceAccountToken = "spillway-tenant", &no
	spec.Containers[0].Resources.Requests[corev1.ResourceCPU] = *resource.NewQuantity(cpus, resource.DecimalSI)
	return &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{"test": "share"}}, Spec: spec}
}

// sharePods are the pods of the test at the provider, as a watch tells of them.
type sharePods struct {
	*scenario
	mu    sync.Mutex
	cpus  map[types.UID]int64 // guarded by mu; of those that are there
	seen  map[types.UID]bool  // guarded by mu
	peak  int64               // guarded by mu; the most that they had together
	ended error               // guarded by mu; why there is no more to be seen
}

// watchShare misses nothing: an API server closes the watch of who is slower than many pods that come at once, and the next goes on where it ended.
func (s *scenario) watchShare() *sharePods {
	s.Helper()
	pods := s.provider.Kube.CoreV1().Pods(metav1.NamespaceAll)
	none, err := pods.List(s.ctx, shareOnly())
	s.check(err)
	w, err := watchtools.NewRetryWatcherWithContext(s.ctx, none.ResourceVersion, &cache.ListWatch{
		WatchFuncWithContext: func(ctx context.Context, o metav1.ListOptions) (watch.Interface, error) {
			o.LabelSelector = shareOnly().LabelSelector
			return pods.Watch(ctx, o)
		},
	})
	s.check(err)
	p := &sharePods{scenario: s, cpus: map[types.UID]int64{}, seen: map[types.UID]bool{}}
	var reading sync.WaitGroup
	reading.Go(func() {
		for e := range w.ResultChan() {
			p.note(e)
		}
		p.note(watch.Event{Type: watch.Error})
	})
	s.Cleanup(func() { w.Stop(); reading.Wait() })
	return p
}

func shareOnly() metav1.ListOptions { return metav1.ListOptions{LabelSelector: "test=share"} }

func (p *sharePods) note(e watch.Event) {
	p.mu.Lock()
	defer p.mu.Unlock()
	pod, ok := e.Object.(*corev1.Pod)
	switch {
	case !ok:
		p.ended = errors.Join(p.ended, fmt.Errorf("the watch has ended: %v", e.Object))
		return
	case e.Type == watch.Deleted:
		delete(p.cpus, pod.UID)
	default:
		p.cpus[pod.UID], p.seen[pod.UID] = pod.Spec.Containers[0].Resources.Requests.Cpu().Value(), true
	}
	var sum int64
	for _, cpus := range p.cpus {
		sum += cpus
	}
	p.peak = max(p.peak, sum)
}

// complete says whether the watch has told of all pods that there are.
func (p *sharePods) complete(ctx context.Context) error {
	list, err := p.provider.Kube.CoreV1().Pods(metav1.NamespaceAll).List(ctx, shareOnly())
	if err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, pod := range list.Items {
		if !p.seen[pod.UID] {
			return errors.Join(fmt.Errorf("pod %s/%s of %d was not seen", pod.Namespace, pod.Name, len(list.Items)), p.ended)
		}
	}
	return nil
}

func (p *sharePods) most() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.peak
}
