package netcontroller

import (
	"context"
	"fmt"
	"net/netip"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes/fake"
	clienttesting "k8s.io/client-go/testing"

	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/internal/runtime/informer/informertest"
	"github.com/spillway-dev/spillway/peering/tenant"
)

type noExternalEndpoints struct{ VirtualNodes }

func (noExternalEndpoints) Outside() ([]netip.Addr, bool) { return nil, true }

// clientWithPods returns a cluster in which node N has the pods N-old at 10.1.N.1 and N-young at 10.1.N.2.
func clientWithPods(nodes int) *fake.Clientset {
	var objects []runtime.Object
	for n := range nodes {
		objects = append(objects, &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprint(n)},
			Spec: corev1.NodeSpec{PodCIDRs: []string{fmt.Sprintf("10.1.%d.0/24", n)}},
			Status: corev1.NodeStatus{Addresses: []corev1.NodeAddress{{Type: corev1.NodeInternalIP,
				Address: fmt.Sprintf("192.0.2.%d", n+1)}},
				Conditions: []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}}}})

		for i, age := range []string{"old", "young"} {
			objects = append(objects,
				&corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: fmt.Sprint(n, "-", age),
					CreationTimestamp: metav1.Unix(int64(i), 0)},
					Spec:   corev1.PodSpec{NodeName: fmt.Sprint(n)},
					Status: corev1.PodStatus{Phase: corev1.PodRunning, PodIPs: []corev1.PodIP{{IP: fmt.Sprintf("10.1.%d.%d", n, i+1)}}}})
		}
	}

	return informertest.NewClientset(objects...)
}

// startDiscovery runs a networkDiscovery until the test ends, and returns after its first poll.
func startDiscovery(t *testing.T, client *fake.Clientset) *networkDiscovery {
	caches := tenant.NewCaches(client, func() {}, func(_, _ *corev1.Node) {}, func(types.UID, *corev1.Pod) {})
	d := newNetworkDiscovery(&Config{Client: client, Log: zap.NewNop(), Nodes: noExternalEndpoints{}, Caches: caches, OnChange: func() {}})
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	for _, run := range []func(context.Context){caches.Run, d.pollLoop, d.sampleWatcher.run} {
		wg.Go(func() { run(t.Context()) })
	}
	<-time.After(time.Second)
	return d
}

// podRequests counts the pod lists of polls and the watches of single pods.
func podRequests(client *fake.Clientset) (polls, watches int) {
	for _, a := range client.Actions() {
		if list, ok := a.(clienttesting.ListActionImpl); ok && a.Matches("list", "pods") &&
			list.ListOptions.Limit == informer.EachPageSize {
			polls++
		}
		if a.Matches("watch", "pods") && a.GetNamespace() != "" {
			watches++
		}
	}
	return polls, watches
}

// A stale sample is replaced without waiting for discoveryInterval.
func TestSamples_ReplacedWhenStale(t *testing.T) {
	for name, row := range map[string]struct {
		change func(*corev1.Pod) // nil deletes the pod
		early  bool              // change the pod before its watch starts
		want   string
		reads  int
	}{
		"is removed":         {nil, false, "10.1.0.2", 2},
		"is removed at once": {nil, true, "10.1.0.2", 2},
		"is being deleted":   {func(p *corev1.Pod) { p.DeletionTimestamp = new(metav1.Now()) }, false, "10.1.0.2", 2},
		"has terminated":     {func(p *corev1.Pod) { p.Status.Phase = corev1.PodSucceeded }, false, "10.1.0.2", 2},
		"changes its IP":     {func(p *corev1.Pod) { p.Status.PodIPs[0].IP = "10.1.0.9" }, false, "10.1.0.9", 2},
		"gets a label":       {func(p *corev1.Pod) { p.Labels = map[string]string{"a": "b"} }, false, "10.1.0.1", 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				client := clientWithPods(1)
				d := startDiscovery(t, client)
				pods := client.CoreV1().Pods("shop")
				if !row.early {
					d.clusterInfo()
					synctest.Wait()
				}

				pod, err := pods.Get(t.Context(), "0-old", metav1.GetOptions{})
				if err != nil {
					t.Fatal(err)
				}

				if row.change == nil {
					err = pods.Delete(t.Context(), pod.Name, metav1.DeleteOptions{})
				} else {
					row.change(pod)
					_, err = pods.Update(t.Context(), pod, metav1.UpdateOptions{})
				}
				if err != nil {
					t.Fatal(err)
				}

				<-time.After(time.Second)
				if got := d.clusterInfo().Samples["0"].String(); got != "10.1.0.1" {
					t.Errorf("sample is %s before minDiscoveryInterval has passed", got)
				}

				<-time.After(minDiscoveryInterval)
				if got := d.clusterInfo().Samples["0"].String(); got != row.want {
					t.Errorf("sample is %s, want %s", got, row.want)
				}

				<-time.After(discoveryInterval / 2)
				if got, _ := podRequests(client); got != row.reads {
					t.Errorf("the pods were read %d times, want %d", got, row.reads)
				}
			})
		})
	}
}

// Only announced samples are watched, and the watches survive polls.
func TestSamples_WatchCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := clientWithPods(50)
		d := startDiscovery(t, client)
		for range 3 {
			d.clusterInfo()
			<-time.After(discoveryInterval)
		}
		if _, got := podRequests(client); got != 8 {
			t.Errorf("%d watches of pods, want 8", got)
		}
	})
}
