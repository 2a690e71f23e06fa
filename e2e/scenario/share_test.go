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
	namespaceCount = 40
	sharedCPUs     = 16
)

// TestShareIsKept has a tenant bypass its scheduler and create pods in many namespaces concurrently. It must get its
// whole share and never more. By design, the exception is a pod that the API server admits because the webhook timed
// out.
func TestShareIsKept(t *testing.T) {
	s := newScenario(t)
	if r := s.spillway(s.ctx, peerArgs("--share-resources", fmt.Sprintf("cpu=%d", sharedCPUs))...); r.code != 0 {
		t.Fatalf("peer --share-resources: %s", r)
	}
	t.Cleanup(func() {
		if r := s.spillway(s.ctx, peerArgs("--share-resources", "")...); r.code != 0 {
			t.Errorf("peer --share-resources '': %s", r)
		}
	})

	s.awaitAllocatable(fmt.Sprint(sharedCPUs), "the share is offered")
	namespaces := s.createManyNamespaces()
	tenant := s.asTenant()
	remaining := namespaces
	s.eventually(shortTimeout, "the tenant has permissions in all namespaces", func(ctx context.Context) error {
		for ; len(remaining) > 0; remaining = remaining[1:] {
			_, err := tenant.CoreV1().Pods(remaining[0]).Create(ctx, tenantPod("small", 1),
				metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}})
			if err != nil {
				return err
			}
		}
		return nil
	})

	s.eventually(shortTimeout, "the API server calls the share webhook", func(ctx context.Context) error {
		_, err := tenant.CoreV1().Pods(namespaces[0]).Create(ctx, tenantPod("large", sharedCPUs+1),
			metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}})
		if err == nil || !strings.Contains(err.Error(),
			"denied the request: exceeded quota: spillway, requested: requests.cpu=17, used: requests.cpu=0, limited: requests.cpu=16") {
			return fmt.Errorf("unexpected response: %w", err)
		}
		return nil
	})

	usage := s.trackUsage()
	failedOpenBefore := s.failedOpen()
	var refused atomic.Int64
	var starting sync.WaitGroup
	for _, namespace := range namespaces {
		for i := range 3 {
			starting.Go(func() {
				_, err := tenant.CoreV1().Pods(namespace).Create(s.ctx, tenantPod(fmt.Sprint("p", i), 1), metav1.CreateOptions{})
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
	s.eventually(shortTimeout, "the watch has observed all created pods", usage.checkSynced)
	failedOpen := s.failedOpen() - failedOpenBefore
	if peak := usage.peakCPUs(); peak < sharedCPUs || peak > sharedCPUs+failedOpen || refused.Load() == 0 {
		t.Errorf("the tenant's pods peaked at %d CPUs, its share is %d; %d pods were rejected, and %d admitted without a webhook response",
			peak, sharedCPUs, refused.Load(), failedOpen)
	}
}

// failedOpen returns how many pods the provider's API server has admitted because the share webhook did not answer.
func (s *scenario) failedOpen() (total int64) {
	s.Helper()
	text, err := s.provider.Kube.Discovery().RESTClient().Get().AbsPath("/metrics").DoRaw(s.ctx)
	s.must(err)
	for line := range strings.Lines(string(text)) {
		if strings.HasPrefix(line, "apiserver_admission_webhook_fail_open_count{") && strings.Contains(line, `"share.spillway.dev"`) {
			_, value, _ := strings.Cut(strings.TrimSpace(line), "} ")
			n, err := strconv.ParseInt(value, 10, 64)
			s.must(err)
			total += n
		}
	}

	return total
}

// createManyNamespaces creates namespaces with offloading enabled and returns their tenant namespaces, whose pods it
// deletes during cleanup.
func (s *scenario) createManyNamespaces() []string {
	s.Helper()
	var local, remote []string
	for range namespaceCount {
		local = append(local, s.createNamespace(true))
	}

	for _, name := range local {
		remote = append(remote, s.awaitTenantNamespace(name))
	}

	s.Cleanup(func() {
		for _, namespace := range remote {
			if err := s.provider.Kube.CoreV1().Pods(namespace).DeleteCollection(s.ctx, forceDeleteOptions(),
				metav1.ListOptions{}); err != nil {
				s.Errorf("delete the pods in %s: %v", namespace, err)
			}
		}
	})
	return remote
}

// asTenant returns a client for the provider with the consumer's permissions.
func (s *scenario) asTenant() kubernetes.Interface {
	return s.asProviderAccount("spillway-tenant-" + east + ":consumer")
}

// asProviderAccount returns a client for the provider that impersonates a ServiceAccount, given as "namespace:name".
func (s *scenario) asProviderAccount(account string) kubernetes.Interface {
	s.Helper()
	config := rest.CopyConfig(s.provider.Config())
	config.Impersonate.UserName = "system:serviceaccount:" + account
	config.QPS = -1
	tenant, err := kubernetes.NewForConfig(config)
	s.must(err)
	return tenant
}

// tenantPod returns a pod as a consumer would create it in the provider.
func tenantPod(name string, cpus int64) *corev1.Pod {
	no := false
	spec := remoteSpec()
	spec.NodeSelector = nil
	spec.Tolerations = nil
	spec.PriorityClassName = "spillway-tenant"
	spec.AutomountServiceAccountToken = &no
	spec.Containers[0].Resources.Requests[corev1.ResourceCPU] = *resource.NewQuantity(cpus, resource.DecimalSI)
	return &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{"test": "share"}}, Spec: spec}
}

// usageTracker tracks the CPU requests of the test's pods in the provider through a watch.
type usageTracker struct {
	*scenario
	mu       sync.Mutex
	cpus     map[types.UID]int64 // guarded by mu; requests of the existing pods
	seen     map[types.UID]bool  // guarded by mu
	peak     int64               // guarded by mu; highest total of cpus
	watchErr error               // guarded by mu; why the watch stopped
}

// trackUsage uses a RetryWatcher so that it misses no event: the API server closes a watch that falls behind during a
// burst of pods.
func (s *scenario) trackUsage() *usageTracker {
	s.Helper()
	pods := s.provider.Kube.CoreV1().Pods(metav1.NamespaceAll)
	initial, err := pods.List(s.ctx, shareListOptions())
	s.must(err)

	w, err := watchtools.NewRetryWatcherWithContext(s.ctx, initial.ResourceVersion, &cache.ListWatch{
		WatchFuncWithContext: func(ctx context.Context, o metav1.ListOptions) (watch.Interface, error) {
			o.LabelSelector = shareListOptions().LabelSelector
			return pods.Watch(ctx, o)
		},
	})
	s.must(err)

	p := &usageTracker{scenario: s, cpus: map[types.UID]int64{}, seen: map[types.UID]bool{}}
	var reading sync.WaitGroup
	reading.Go(func() {
		for e := range w.ResultChan() {
			p.observe(e)
		}
		p.observe(watch.Event{Type: watch.Error})
	})

	s.Cleanup(func() {
		w.Stop()
		reading.Wait()
	})
	return p
}

func shareListOptions() metav1.ListOptions { return metav1.ListOptions{LabelSelector: "test=share"} }

func (p *usageTracker) observe(e watch.Event) {
	p.mu.Lock()
	defer p.mu.Unlock()

	pod, ok := e.Object.(*corev1.Pod)
	switch {
	case !ok:
		p.watchErr = errors.Join(p.watchErr, fmt.Errorf("the watch has ended: %v", e.Object))
		return
	case e.Type == watch.Deleted:
		delete(p.cpus, pod.UID)
	default:
		p.cpus[pod.UID] = pod.Spec.Containers[0].Resources.Requests.Cpu().Value()
		p.seen[pod.UID] = true
	}

	var sum int64
	for _, cpus := range p.cpus {
		sum += cpus
	}
	p.peak = max(p.peak, sum)
}

// checkSynced returns an error unless the watch has observed all existing pods.
func (p *usageTracker) checkSynced(ctx context.Context) error {
	list, err := p.provider.Kube.CoreV1().Pods(metav1.NamespaceAll).List(ctx, shareListOptions())
	if err != nil {
		return err
	}

	p.mu.Lock()
	defer p.mu.Unlock()

	for _, pod := range list.Items {
		if !p.seen[pod.UID] {
			return errors.Join(fmt.Errorf("pod %s/%s of %d was not seen", pod.Namespace, pod.Name, len(list.Items)), p.watchErr)
		}
	}
	return nil
}

func (p *usageTracker) peakCPUs() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.peak
}
