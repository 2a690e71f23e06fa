//go:build linux

package fidelity

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/wait"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab/realnode"
)

const mountedNamespace = "mounted"

// kubeletDelay is the longest time that a lab kubelet takes to update a mounted ConfigMap or Secret. It syncs a pod
// every SyncFrequency plus up to 50% jitter (pod_workers.go, workerResyncIntervalJitterFactor), and checks its sync
// queue every second (kubelet.go, syncLoop). It learns of the update immediately through a watch
// (configMapAndSecretChangeDetectionStrategy).
const kubeletDelay = realnode.SyncFrequency*3/2 + time.Second

// podsPerSide pods run in each cluster, and the objects that they mount are updated numUpdates times.
const (
	podsPerSide = 4
	numUpdates  = 2
)

// mountedCase returns a pod that mounts a ConfigMap and a Secret, both directly and in a projected volume.
func mountedCase(number int) testCase {
	return testCase{name: fmt.Sprintf("mounts-%d", number), until: isReady, spec: always(`args: [sleep], volumeMounts: [
    {name: c, mountPath: /c}, {name: s, mountPath: /s}, {name: p, mountPath: /p}]`, `volumes:
- {name: c, configMap: {name: settings}}
- {name: s, secret: {secretName: credentials}}
- {name: p, projected: {sources: [{configMap: {name: settings}}, {secret: {name: credentials}}]}}`)}
}

// mountedPod is a pod created from mountedCase, with the host paths of its mounted files.
type mountedPod struct {
	name, side string
	files      []string
}

// mountedFiles returns the host paths of a pod's files in the kubelet's directory. The containers mount these same
// directories.
func (f *fixture) mountedFiles(node string, uid types.UID) ([]string, error) {
	pid, err := f.lab.RealNodes().PID(node)
	if err != nil {
		return nil, err
	}
	volumes := filepath.Join("/proc", strconv.Itoa(pid), "root/var/lib/kubelet/pods", string(uid), "volumes")
	return []string{
		filepath.Join(volumes, "kubernetes.io~configmap/c/COLOUR"), filepath.Join(volumes, "kubernetes.io~secret/s/USER"),
		filepath.Join(volumes, "kubernetes.io~projected/p/COLOUR"), filepath.Join(volumes, "kubernetes.io~projected/p/USER"),
	}, nil
}

// hasContent reports whether all mounted files of the pod have the given content.
func (p *mountedPod) hasContent(content string) (bool, error) {
	for _, name := range p.files {
		data, err := os.ReadFile(name)
		if err != nil {
			return false, err
		}
		if string(data) != content {
			return false, nil
		}
	}
	return true, nil
}

// twin returns the peer's pod with the given name.
func (f *fixture) twin(ctx context.Context, name string) (*corev1.Pod, error) {
	found, err := f.provider.CoreV1().Pods("").List(ctx, metav1.ListOptions{FieldSelector: "metadata.name=" + name})
	if err != nil {
		return nil, err
	}
	if len(found.Items) != 1 {
		return nil, fmt.Errorf("%d pods are named %s in the peer, not one", len(found.Items), name)
	}
	return &found.Items[0], nil
}

// createMountedPods creates the pods and waits until they are ready. It returns them and their tenant namespace.
func (f *fixture) createMountedPods(t testing.TB) (pods []*mountedPod, remote string) {
	t.Helper()
	for number := range podsPerSide {
		for side, node := range map[string]string{atHome: f.homeNode, inPeer: "spillway-" + west} {
			pod, err := mountedCase(number).pod(side, node)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := f.kube.CoreV1().Pods(mountedNamespace).Create(t.Context(), pod, metav1.CreateOptions{}); err != nil {
				t.Fatal(err)
			}
			pods = append(pods, &mountedPod{name: pod.Name, side: side})
		}
	}

	for _, p := range pods {
		framework.Eventually(t, waitTimeout, "the pod runs", func(ctx context.Context) error {
			pod, err := f.kube.CoreV1().Pods(mountedNamespace).Get(ctx, p.name, metav1.GetOptions{})
			if err == nil && !isReady(pod) {
				err = fmt.Errorf("pod %s is not ready", p.name)
			}
			if err == nil && p.side == inPeer {
				pod, err = f.twin(ctx, p.name)
			}
			if err != nil {
				return err
			}
			if p.side == inPeer {
				remote = pod.Namespace
			}

			p.files, err = f.mountedFiles(pod.Spec.NodeName, pod.UID)
			return err
		})
	}

	return pods, remote
}

// TestMountedFiles checks that an update of a ConfigMap and a Secret reaches the files of pods at home and in the peer.
func TestMountedFiles(t *testing.T) {
	t.Parallel() // mostly idle
	measurePropagation(t)
}

// copyAtProvider is the key for the latencies of the ConfigMap's and the Secret's twins.
const copyAtProvider = "copy"

// measurePropagation updates the objects that pods on both sides mount, and waits for their files to change. It returns
// the latencies, keyed by atHome, inPeer and copyAtProvider.
func measurePropagation(t testing.TB) map[string][]time.Duration {
	f := getFixture(t)
	f.createNamespace(t, mountedNamespace)
	pods, remote := f.createMountedPods(t)
	latencies := map[string][]time.Duration{}
	for number := range numUpdates {
		f.updateMounted(t, fmt.Sprintf("content-%d", number), remote, pods, latencies)
	}
	return latencies
}

// updateMounted updates the ConfigMap and the Secret, and adds the latencies of their twins and of all mounted files to
// latencies.
func (f *fixture) updateMounted(t testing.TB, content, remote string, pods []*mountedPod, latencies map[string][]time.Duration) {
	t.Helper()
	core := f.kube.CoreV1()
	configMap := fmt.Sprintf(`{"data":{"COLOUR":%q}}`, content)
	secret := fmt.Sprintf(`{"stringData":{"USER":%q}}`, content)
	start := time.Now()
	if _, err := core.ConfigMaps(mountedNamespace).Patch(t.Context(), "settings", types.MergePatchType,
		[]byte(configMap), metav1.PatchOptions{}); err != nil {
		t.Fatal(err)
	}
	if _, err := core.Secrets(mountedNamespace).Patch(t.Context(), "credentials", types.MergePatchType, []byte(secret),
		metav1.PatchOptions{}); err != nil {
		t.Fatal(err)
	}

	waiting := slices.Clone(pods)
	copied := false
	err := wait.PollUntilContextTimeout(t.Context(), 10*time.Millisecond, 10*kubeletDelay, true, func(ctx context.Context) (bool, error) {
		var err error
		if !copied {
			copied, err = f.twinsHaveContent(ctx, remote, content)
			if copied {
				latencies[copyAtProvider] = append(latencies[copyAtProvider], time.Since(start))
			}
			if err != nil {
				return false, err
			}
		}

		waiting = slices.DeleteFunc(waiting, func(p *mountedPod) bool {
			has, e := p.hasContent(content)
			if e != nil {
				err = e
			}
			if has {
				latencies[p.side] = append(latencies[p.side], time.Since(start))
			}
			return has
		})
		return copied && len(waiting) == 0, err
	})
	if err != nil {
		t.Fatalf("%s: %d pods were not updated: %s: %v", content, len(waiting), podNames(waiting), err)
	}
}

// twinsHaveContent reports whether the twins of the ConfigMap and the Secret have the given content.
func (f *fixture) twinsHaveContent(ctx context.Context, remote, content string) (bool, error) {
	c, err := f.provider.CoreV1().ConfigMaps(remote).Get(ctx, "settings", metav1.GetOptions{})
	if err != nil {
		return false, err
	}
	s, err := f.provider.CoreV1().Secrets(remote).Get(ctx, "credentials", metav1.GetOptions{})
	return err == nil && c.Data["COLOUR"] == content && string(s.Data["USER"]) == content, err
}

func podNames(pods []*mountedPod) string {
	var all []string
	for _, p := range pods {
		all = append(all, p.name)
	}
	return strings.Join(all, " ")
}
