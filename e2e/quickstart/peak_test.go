//go:build linux

package quickstart

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
)

const (
	peakPods     = 48 // as in the guide
	minPeakNodes = 8
)

func TestGuide_Bursting(t *testing.T) {
	page := openPage(t, "docs/guides/bursting.md", "burst")
	page.runUntil("spillway offload")
	l, err := lab.Attach("burst")
	if err != nil {
		t.Fatal(err)
	}

	var p peak
	stop := p.watch(t, l)
	defer stop()

	page.runUntil("--for=delete")
	if err := framework.PollUntil(t.Context(), time.Minute, p.checkAllHaveAddresses); err != nil {
		t.Error(err)
	}

	page.runUntil("lab down")
	stop()
	p.check(t)
	page.run(len(page.steps))
}

// peak records what the bursting guide does not print: the addresses of home's pods, and the size of the cloud.
type peak struct {
	mu        sync.Mutex
	addresses map[string][]string // by pod name, in order
	nodes     int                 // Karpenter's
	maxNodes  int
}

// watch records until stop is called.
func (p *peak) watch(t *testing.T, l *lab.Lab) (stop func()) {
	t.Helper()
	p.addresses = map[string][]string{}
	home := informers.NewSharedInformerFactoryWithOptions(kubernetes.NewForConfigOrDie(l.Cluster("home").Config()), 0, informers.WithNamespace("shop"))
	_, err := home.Core().V1().Pods().Informer().AddEventHandler(cache.ResourceEventHandlerFuncs{
		AddFunc: p.recordPod, UpdateFunc: func(_, pod any) { p.recordPod(pod) },
	})
	if err != nil {
		t.Fatal(err)
	}

	cloud := informers.NewSharedInformerFactoryWithOptions(kubernetes.NewForConfigOrDie(l.Cluster("cloud").Config()), 0,
		informers.WithTweakListOptions(func(o *metav1.ListOptions) { o.LabelSelector = "karpenter.sh/nodepool" }))
	_, err = cloud.Core().V1().Nodes().Informer().AddEventHandler(cache.ResourceEventHandlerFuncs{
		AddFunc: func(any) { p.countNodes(1) }, DeleteFunc: func(any) { p.countNodes(-1) },
	})
	if err != nil {
		t.Fatal(err)
	}

	done := make(chan struct{})
	home.Start(done)
	cloud.Start(done)
	return sync.OnceFunc(func() {
		close(done)
		home.Shutdown()
		cloud.Shutdown()
	})
}

func (p *peak) recordPod(object any) {
	pod, ok := object.(*corev1.Pod)
	if !ok || pod.Status.PodIP == "" {
		return
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	p.addresses[pod.Name] = slices.Compact(append(p.addresses[pod.Name], pod.Status.PodIP))
}

func (p *peak) countNodes(delta int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.nodes += delta
	p.maxNodes = max(p.maxNodes, p.nodes)
}

func (p *peak) checkAllHaveAddresses(context.Context) error {
	p.mu.Lock()
	defer p.mu.Unlock()

	if len(p.addresses) < peakPods {
		return fmt.Errorf("only %d of %d pods have an address", len(p.addresses), peakPods)
	}
	return nil
}

// check requires that the cloud grew, and that each pod kept its address meanwhile.
func (p *peak) check(t *testing.T) {
	t.Helper()
	p.mu.Lock()
	defer p.mu.Unlock()

	t.Logf("the peak added %d nodes, and %d pods had an address", p.maxNodes, len(p.addresses))
	if p.maxNodes < minPeakNodes {
		t.Errorf("want at least %d nodes", minPeakNodes)
	}

	changed := 0
	for pod, addresses := range p.addresses {
		if len(addresses) > 1 {
			changed++
			t.Logf("pod %s had the addresses %v", pod, addresses)
		}
	}
	if changed > 0 {
		t.Errorf("%d of %d pods changed their IP", changed, len(p.addresses))
	}
}
