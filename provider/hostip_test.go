package provider

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes/fake"
	clienttesting "k8s.io/client-go/testing"

	"github.com/spillway-dev/spillway/internal/informer/informertest"
)

// serves is what an API server says of a group in which it has these kinds.
func serves(version string, kinds ...string) []*metav1.APIResourceList {
	list := &metav1.APIResourceList{GroupVersion: version}
	for _, kind := range kinds {
		list.APIResources = append(list.APIResources, metav1.APIResource{Name: kind})
	}
	return []*metav1.APIResourceList{list}
}

// offloaded is a cluster with a pod on the node spillway-east that shows an address as that of its host.
func offloaded(hostIP string) *fake.Clientset {
	pod := &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "web", UID: "web-1"},
		Spec:       corev1.PodSpec{NodeName: "spillway-east", Containers: []corev1.Container{{Name: "app", Image: "app"}}},
		Status:     corev1.PodStatus{Phase: corev1.PodPending, HostIP: hostIP},
	}
	if hostIP != "" {
		pod.Status.HostIPs = []corev1.HostIP{{IP: hostIP}}
	}
	return informertest.NewClientset(pod, &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "shop"}})
}

// runsAnything is a peer whose pods run on a node as soon as they are made.
func runsAnything() *fake.Clientset {
	peer := informertest.NewClientset()
	peer.PrependReactor("create", "pods", func(a clienttesting.Action) (bool, runtime.Object, error) {
		pod := a.(clienttesting.CreateAction).GetObject().(*corev1.Pod)
		pod.UID = types.UID("twin-of-" + pod.Name)
		pod.Status = corev1.PodStatus{
			Phase: corev1.PodRunning, HostIP: "192.0.2.9", HostIPs: []corev1.HostIP{{IP: "192.0.2.9"}}, PodIP: "10.101.0.7", PodIPs: []corev1.PodIP{{IP: "10.101.0.7"}},
			Conditions: []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue}},
		}
		return false, nil, nil
	})
	return peer
}

// runningAt waits until the pod runs and shows this as the address of its host.
func runningAt(t *testing.T, home *fake.Clientset, hostIP string) {
	t.Helper()
	for end := time.Now().Add(10 * time.Second); ; <-time.After(5 * time.Millisecond) {
		pod, err := home.CoreV1().Pods("shop").Get(t.Context(), "web", metav1.GetOptions{})
		if err != nil {
			t.Fatal(err)
		}
		if pod.Status.Phase == corev1.PodRunning && pod.Status.HostIP == hostIP && (len(pod.Status.HostIPs) > 0) == (hostIP != "") {
			return
		}
		if time.Now().After(end) {
			t.Fatalf("the pod is %s at %q %v, want it Running at %q", pod.Status.Phase, pod.Status.HostIP, pod.Status.HostIPs, hostIP)
		}
	}
}

// hostIPWrites are the patches that change what the pod shows as the address of its host.
func hostIPWrites(home *fake.Clientset) (out []string) {
	for _, a := range home.Actions() {
		if p, ok := a.(clienttesting.PatchAction); ok && a.Matches("patch", "pods/status") && strings.Contains(string(p.GetPatch()), `"hostIP"`) {
			out = append(out, string(p.GetPatch()))
		}
	}
	return out
}

// TestNodes_HostIP: with Cilium, pods on virtual nodes show no address of a host, and those that did lose it in one write. An answer that comes late
// costs none.
func TestNodes_HostIP(t *testing.T) {
	const here = "127.0.0.1" // that of the kubelet API
	for name, row := range map[string]struct {
		served   []*metav1.APIResourceList
		failures int32 // of the first questions
		before   string
		want     string
		writes   int
	}{
		"another network":                     {nil, 0, "", here, 1},
		"another network, after a restart":    {nil, 1, here, here, 0},
		"Tetragon on another network":         {serves("cilium.io/v1alpha1", "tracingpolicies"), 0, here, here, 0},
		"Cilium":                              {serves(ciliumAPI, "ciliumendpoints", ciliumNodes), 0, "", "", 0},
		"Cilium, and an upgrade of Spillway":  {serves(ciliumAPI, "ciliumendpoints", ciliumNodes), 0, here, "", 1},
		"Cilium, and a server that is not up": {serves(ciliumAPI, "ciliumendpoints", ciliumNodes), 1, "", "", 0},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			home := offloaded(row.before)
			home.Resources = row.served
			var asked atomic.Int32
			home.PrependReactor("get", "resource", func(clienttesting.Action) (bool, runtime.Object, error) {
				if asked.Add(1) <= row.failures {
					return true, nil, errors.New("not up yet")
				}
				return false, nil, nil
			})
			s, _ := kubelets(t)
			n, stop := runNodes(t, home, s)
			defer stop()
			east := peerNamed("east")
			east.Remote = runsAnything()
			n.Ensure(east)
			runningAt(t, home, row.want)
			stop()
			if got := hostIPWrites(home); len(got) != row.writes {
				t.Errorf("%d writes of hostIP, want %d: %q", len(got), row.writes, got)
			}
		})
	}
}

// TestNodes_CiliumLater: a cluster that gets Cilium, or loses it, while Spillway runs.
func TestNodes_CiliumLater(t *testing.T) {
	home := offloaded("")
	s, _ := kubelets(t)
	n, stop := runNodes(t, home, s)
	defer stop()
	east := peerNamed("east")
	east.Remote = runsAnything()
	n.Ensure(east)
	runningAt(t, home, "127.0.0.1")
	n.setCilium(true)
	runningAt(t, home, "")
	n.Ensure(east)
	n.setCilium(false)
	runningAt(t, home, "127.0.0.1")
	if got := hostIPWrites(home); len(got) != 3 {
		t.Errorf("%d writes of hostIP, want 3: %q", len(got), got)
	}
}
