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

	"github.com/spillway-dev/spillway/internal/runtime/informer/informertest"
)

// apiResources returns the discovery information of a group version with the given resources.
func apiResources(version string, resources ...string) []*metav1.APIResourceList {
	list := &metav1.APIResourceList{GroupVersion: version}
	for _, name := range resources {
		list.APIResources = append(list.APIResources, metav1.APIResource{Name: name})
	}
	return []*metav1.APIResourceList{list}
}

// homeWithPod returns a cluster that has a pod with the given hostIP on the node spillway-east.
func homeWithPod(hostIP string) *fake.Clientset {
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

// peerRunningPods returns a peer whose pods are Running as soon as they are created.
func peerRunningPods() *fake.Clientset {
	peer := informertest.NewClientset()
	peer.PrependReactor("create", "pods", func(a clienttesting.Action) (bool, runtime.Object, error) {
		pod := a.(clienttesting.CreateAction).GetObject().(*corev1.Pod)
		pod.UID = types.UID("twin-of-" + pod.Name)
		pod.Status = corev1.PodStatus{
			Phase: corev1.PodRunning, HostIP: "192.0.2.9", HostIPs: []corev1.HostIP{{IP: "192.0.2.9"}},
			PodIP: "10.101.0.7", PodIPs: []corev1.PodIP{{IP: "10.101.0.7"}},
			Conditions: []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue}},
		}
		return false, nil, nil
	})
	return peer
}

// waitForHostIP waits until the pod is Running with the given hostIP.
func waitForHostIP(t *testing.T, home *fake.Clientset, hostIP string) {
	t.Helper()
	for deadline := time.Now().Add(10 * time.Second); ; <-time.After(5 * time.Millisecond) {
		pod, err := home.CoreV1().Pods("shop").Get(t.Context(), "web", metav1.GetOptions{})
		if err != nil {
			t.Fatal(err)
		}
		if pod.Status.Phase == corev1.PodRunning && pod.Status.HostIP == hostIP && (len(pod.Status.HostIPs) > 0) == (hostIP != "") {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("the pod is %s at %q %v, want it Running at %q", pod.Status.Phase, pod.Status.HostIP, pod.Status.HostIPs, hostIP)
		}
	}
}

// hostIPWrites returns the patches that change the pod's hostIP.
func hostIPWrites(home *fake.Clientset) (out []string) {
	for _, a := range home.Actions() {
		if p, ok := a.(clienttesting.PatchAction); ok && a.Matches("patch", "pods/status") &&
			strings.Contains(string(p.GetPatch()), `"hostIP"`) {
			out = append(out, string(p.GetPatch()))
		}
	}
	return out
}

// With Cilium, pods on virtual nodes have no hostIP, and an existing one is removed in a single write. Slow discovery
// causes no extra write.
func TestNodes_HostIP(t *testing.T) {
	const nodeIP = "127.0.0.1" // the address of the kubelet API
	for name, row := range map[string]struct {
		served   []*metav1.APIResourceList
		failures int32 // number of initial discovery requests that fail
		before   string
		want     string
		writes   int
	}{
		"another CNI":                         {nil, 0, "", nodeIP, 1},
		"another CNI, after a restart":        {nil, 1, nodeIP, nodeIP, 0},
		"Tetragon on another CNI":             {apiResources("cilium.io/v1alpha1", "tracingpolicies"), 0, nodeIP, nodeIP, 0},
		"Cilium":                              {apiResources(ciliumAPI, "ciliumendpoints", ciliumNodes), 0, "", "", 0},
		"Cilium, and an upgrade of Spillway":  {apiResources(ciliumAPI, "ciliumendpoints", ciliumNodes), 0, nodeIP, "", 1},
		"Cilium, and a server that is not up": {apiResources(ciliumAPI, "ciliumendpoints", ciliumNodes), 1, "", "", 0},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			home := homeWithPod(row.before)
			home.Resources = row.served
			var requests atomic.Int32
			home.PrependReactor("get", "resource", func(clienttesting.Action) (bool, runtime.Object, error) {
				if requests.Add(1) <= row.failures {
					return true, nil, errors.New("not up yet")
				}
				return false, nil, nil
			})

			s, _ := newKubeletServer(t)
			n, stop := runNodes(t, home, s)
			defer stop()

			east := peerNamed("east")
			east.Remote = peerRunningPods()
			n.Ensure(east)
			waitForHostIP(t, home, row.want)
			stop()
			if got := hostIPWrites(home); len(got) != row.writes {
				t.Errorf("%d writes of hostIP, want %d: %q", len(got), row.writes, got)
			}
		})
	}
}

// Cilium is installed and removed while Spillway runs.
func TestNodes_CiliumInstalledLater(t *testing.T) {
	home := homeWithPod("")
	s, _ := newKubeletServer(t)
	n, stop := runNodes(t, home, s)
	defer stop()

	east := peerNamed("east")
	east.Remote = peerRunningPods()
	n.Ensure(east)
	waitForHostIP(t, home, "127.0.0.1")
	n.setCilium(true)
	waitForHostIP(t, home, "")
	n.Ensure(east)
	n.setCilium(false)
	waitForHostIP(t, home, "127.0.0.1")
	if got := hostIPWrites(home); len(got) != 3 {
		t.Errorf("%d writes of hostIP, want 3: %q", len(got), got)
	}
}
