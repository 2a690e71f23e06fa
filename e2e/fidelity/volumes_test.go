//go:build linux

package fidelity

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
)

const (
	diskClass       = "disk" // the default StorageClass of both clusters
	volumeClass     = "spillway"
	wantFileContent = "0:0 x" // what file:/data/x prints after the file mode
)

// TestVolumes checks, in the peer and at home, that a volume is provisioned where its first pod is scheduled, that
// later pods follow it without a node selector, and that it is deleted with its PVC.
func TestVolumes(t *testing.T) {
	f := getFixture(t)
	const ns = "volumes"
	f.createNamespace(t, ns)
	remote := map[string]kubernetes.Interface{}
	for _, c := range f.lab.Clusters() {
		kube, err := kubernetes.NewForConfig(c.Config())
		if err != nil {
			t.Fatal(err)
		}
		remote[c.Name()] = kube
		createStorage(t, kube, c.Name() == east)
	}

	for _, row := range []struct{ pvc, node string }{{"far", "spillway-" + west}, {"near", f.homeNode}} {
		t.Run(row.pvc, func(t *testing.T) {
			f.createPVC(t, ns, row.pvc)
			f.runPod(t, ns, row.pvc+"-writes", row.node, pvcSource(row.pvc), "write:/data/x")
			bound, err := f.kube.CoreV1().PersistentVolumeClaims(ns).Get(t.Context(), row.pvc, metav1.GetOptions{})
			if err != nil {
				t.Fatal(err)
			}
			if capacity := bound.Status.Capacity[corev1.ResourceStorage]; bound.Status.Phase != corev1.ClaimBound || capacity.IsZero() {
				t.Errorf("the PVC is %s with %s", bound.Status.Phase, capacity.String())
			}

			pod := f.runPod(t, ns, row.pvc+"-reads", "", pvcSource(row.pvc), "file:/data/x")
			if pod.Spec.NodeName != row.node {
				t.Errorf("the second pod is on %s, not on %s", pod.Spec.NodeName, row.node)
			}
			if got := terminationMessage(pod); !strings.Contains(got, wantFileContent) {
				t.Errorf("the second pod sees %q", got)
			}
			f.deletePVC(t, ns, bound, remote[west])
		})
	}

	t.Run("ephemeral", func(t *testing.T) {
		class := volumeClass
		f.runPod(t, ns, "ephemeral", "spillway-"+west, corev1.VolumeSource{Ephemeral: &corev1.EphemeralVolumeSource{
			VolumeClaimTemplate: &corev1.PersistentVolumeClaimTemplate{Spec: pvcSpec(&class)},
		}}, "write:/data/x")
	})

	t.Run("a tenant cannot bind a foreign volume", func(t *testing.T) { f.testForeignVolume(t, remote[west]) })
	t.Run("unpeer", func(t *testing.T) {
		f.createPVC(t, ns, "kept")
		f.runPod(t, ns, "kept-writes", "spillway-"+west, pvcSource("kept"), "write:/data/x")
		if out, err := f.unpeer(t, "5s"); err == nil || !strings.Contains(out, ns+"/kept") {
			t.Errorf("unpeer must fail and name the PVC that is in the peer: %v\n%s", err, out)
		}

		kept, err := f.kube.CoreV1().PersistentVolumeClaims(ns).Get(t.Context(), "kept", metav1.GetOptions{})
		if err != nil {
			t.Fatal(err)
		}

		f.deletePVC(t, ns, kept, remote[west])
		// the earlier attempt may have completed by now
		if out, err := f.unpeer(t, waitTimeout.String()); err != nil && !strings.Contains(out, "nothing to unpeer") {
			t.Errorf("unpeer after deleting the PVC: %v\n%s", err, out)
		}
	})
	t.Run("unpeer a dead peer", func(t *testing.T) { f.testUnpeerDeadPeer(t, ns) })
}

// testUnpeerDeadPeer checks that a dead peer can be unpeered with --force, and that its volumes are deleted with their
// PVCs.
func (f *fixture) testUnpeerDeadPeer(t *testing.T, ns string) {
	if err := f.Peer(t.Context()); err != nil {
		t.Fatal(err)
	}

	f.createPVC(t, ns, "lost")
	f.runPod(t, ns, "lost-writes", "spillway-"+west, pvcSource("lost"), "write:/data/x")
	lost, err := f.kube.CoreV1().PersistentVolumeClaims(ns).Get(t.Context(), "lost", metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}

	peer := f.lab.Cluster(west)
	t.Cleanup(func() { // later tests share the clusters
		if err := errors.Join(f.restartPeer(context.Background(), peer), f.deleteRetained(context.Background(), ns)); err != nil {
			t.Error(err)
		}
	})

	if err := peer.Kill(t.Context(), lab.APIServer); err != nil {
		t.Fatal(err)
	}
	if out, err := f.Spillway(t.Context(), "unpeer", "--context", east, "--timeout", waitTimeout.String(), "--force", west); err != nil {
		t.Fatalf("unpeer a dead peer: %v\n%s", err, out)
	}
	f.deletePVC(t, ns, lost)
}

// deleteRetained acts as the provider's administrator and deletes the tenant namespace with the PVC that home
// abandoned.
func (f *fixture) deleteRetained(ctx context.Context, namespace string) error {
	remote, err := f.TenantNamespace(ctx, namespace)
	if err != nil {
		return err
	}

	claims, err := f.provider.CoreV1().PersistentVolumeClaims(remote).List(ctx, metav1.ListOptions{})
	if err != nil {
		return err
	}
	if len(claims.Items) != 1 || claims.Items[0].DeletionTimestamp != nil {
		return fmt.Errorf("the peer has %d PVCs in %s, want the one that home abandoned", len(claims.Items), remote)
	}
	return f.provider.CoreV1().Namespaces().Delete(ctx, remote, metav1.DeleteOptions{})
}

// restartPeer restarts the peer's API server and peers again. It waits for the kubelet's informers, which can take 30
// seconds to reconnect.
func (f *fixture) restartPeer(ctx context.Context, peer *lab.Cluster) error {
	if err := peer.Restart(ctx, lab.APIServer); err != nil {
		return err
	}
	if err := f.Peer(ctx); err != nil {
		return err
	}

	pods := f.provider.CoreV1().Pods(metav1.NamespaceDefault)
	// The pod succeeds once the peer's DNS, which also reconnects with a backoff, resolves a new Service.
	services := f.provider.CoreV1().Services(metav1.NamespaceDefault)
	service := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: "revived"},
		Spec: corev1.ServiceSpec{Ports: []corev1.ServicePort{{Port: 80}}}}
	if _, err := services.Create(ctx, service, metav1.CreateOptions{}); err != nil {
		return err
	}

	probe := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: "revived"}, Spec: corev1.PodSpec{
		RestartPolicy: corev1.RestartPolicyOnFailure,
		Containers: []corev1.Container{{
			Name: "app", Image: appImage, ImagePullPolicy: corev1.PullNever, Args: []string{"resolve", "revived.default.svc.cluster.local"},
		}},
	}}

	if _, err := pods.Create(ctx, probe, metav1.CreateOptions{}); err != nil {
		return err
	}

	err := framework.PollUntil(ctx, 3*waitTimeout, func(ctx context.Context) error {
		pod, err := pods.Get(ctx, probe.Name, metav1.GetOptions{})
		if err == nil && pod.Status.Phase != corev1.PodSucceeded {
			err = fmt.Errorf("pod %s on %q is %s", pod.Name, pod.Spec.NodeName, pod.Status.Phase)
		}
		return err
	})

	return errors.Join(err, pods.Delete(ctx, probe.Name, metav1.DeleteOptions{}),
		services.Delete(ctx, service.Name, metav1.DeleteOptions{}))
}

func (f *fixture) unpeer(t *testing.T, timeout string) (string, error) {
	return f.Spillway(t.Context(), "unpeer", "--context", east, "--timeout", timeout, west)
}

// testForeignVolume impersonates the consumer in the peer and tries to bind a PersistentVolume that is not its own.
func (f *fixture) testForeignVolume(t *testing.T, peer kubernetes.Interface) {
	bindings, err := peer.RbacV1().RoleBindings("").List(t.Context(), metav1.ListOptions{})
	if err != nil {
		t.Fatal(err)
	}

	var tenantNamespace, user string
	for _, b := range bindings.Items {
		if b.RoleRef.Name == "spillway-tenant" {
			tenantNamespace = b.Namespace
			user = "system:serviceaccount:" + b.Subjects[0].Namespace + ":" + b.Subjects[0].Name
		}
	}

	for _, c := range f.lab.Clusters() {
		if c.Name() != west {
			continue
		}

		config := rest.CopyConfig(c.Config())
		config.Impersonate.UserName = user
		tenant, err := kubernetes.NewForConfig(config)
		if err != nil {
			t.Fatal(err)
		}

		class := diskClass
		claim := &corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Name: "taken"}, Spec: pvcSpec(&class)}
		claim.Spec.VolumeName = "disk-1"
		if _, err = tenant.CoreV1().PersistentVolumeClaims(tenantNamespace).Create(t.Context(), claim,
			metav1.CreateOptions{}); !apierrors.IsInvalid(err) {
			t.Errorf("create a PVC with volumeName as %s in %s: got %v, want Invalid", user, tenantNamespace, err)
		}
	}
}

// createStorage creates a cluster's default StorageClass and static PersistentVolumes, because the lab has no
// provisioner. immediate selects the volume binding mode.
func createStorage(t *testing.T, kube kubernetes.Interface, immediate bool) {
	t.Helper()
	mode := storagev1.VolumeBindingWaitForFirstConsumer
	if immediate {
		mode = storagev1.VolumeBindingImmediate
	}

	_, err := kube.StorageV1().StorageClasses().Create(t.Context(), &storagev1.StorageClass{
		ObjectMeta: metav1.ObjectMeta{Name: diskClass,
			Annotations: map[string]string{"storageclass.kubernetes.io/is-default-class": "true"}},
		Provisioner: "kubernetes.io/no-provisioner", VolumeBindingMode: &mode,
	}, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { // later tests share the clusters
		_ = kube.StorageV1().StorageClasses().Delete(context.Background(), diskClass, metav1.DeleteOptions{})
		for i := range 4 {
			_ = kube.CoreV1().PersistentVolumes().Delete(context.Background(), fmt.Sprintf("disk-%d", i), metav1.DeleteOptions{})
		}
	})

	dir := t.TempDir()
	pathType := corev1.HostPathDirectoryOrCreate
	for i := range 4 {
		name := fmt.Sprintf("disk-%d", i)
		_, err := kube.CoreV1().PersistentVolumes().Create(t.Context(), &corev1.PersistentVolume{
			ObjectMeta: metav1.ObjectMeta{Name: name},
			Spec: corev1.PersistentVolumeSpec{
				StorageClassName: diskClass, AccessModes: []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOnce},
				Capacity: corev1.ResourceList{corev1.ResourceStorage: resource.MustParse("1Gi")},
				PersistentVolumeSource: corev1.PersistentVolumeSource{HostPath: &corev1.HostPathVolumeSource{
					Path: filepath.Join(dir, name), Type: &pathType,
				}},
			},
		}, metav1.CreateOptions{})
		if err != nil {
			t.Fatal(err)
		}
	}
}

func pvcSpec(class *string) corev1.PersistentVolumeClaimSpec {
	return corev1.PersistentVolumeClaimSpec{
		StorageClassName: class, AccessModes: []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOnce},
		Resources: corev1.VolumeResourceRequirements{Requests: corev1.ResourceList{corev1.ResourceStorage: resource.MustParse("1Gi")}},
	}
}

func pvcSource(name string) corev1.VolumeSource {
	return corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: name}}
}

func (f *fixture) createPVC(t *testing.T, ns, name string) {
	t.Helper()
	class := volumeClass
	claim := &corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: pvcSpec(&class)}
	if _, err := f.kube.CoreV1().PersistentVolumeClaims(ns).Create(t.Context(), claim, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
}

// runPod runs the test app's "see" command in a pod with volume mounted at /data, waits until the pod succeeds, and
// deletes it. If node is empty, the pod may run on any node.
func (f *fixture) runPod(t *testing.T, ns, name, node string, volume corev1.VolumeSource, args ...string) *corev1.Pod {
	t.Helper()
	pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: corev1.PodSpec{
		RestartPolicy: corev1.RestartPolicyNever,
		Tolerations:   framework.PeerTolerations(),
		Containers: []corev1.Container{{
			Name: "app", Image: framework.AppImage(), ImagePullPolicy: framework.PullPolicy(), Args: append([]string{"see"}, args...),
			VolumeMounts: []corev1.VolumeMount{{Name: "data", MountPath: "/data"}},
		}},
		Volumes: []corev1.Volume{{Name: "data", VolumeSource: volume}},
	}}

	if node != "" {
		pod.Spec.NodeSelector = framework.NodeSelector(node)
	}

	pods := f.kube.CoreV1().Pods(ns)
	if _, err := pods.Create(t.Context(), pod, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	defer func() {
		if t.Failed() {
			t.Log(f.events(ns))
		}
	}()

	framework.Eventually(t, waitTimeout, "the pod has succeeded", func(ctx context.Context) (err error) {
		if pod, err = pods.Get(ctx, name, metav1.GetOptions{}); err == nil && pod.Status.Phase != corev1.PodSucceeded {
			err = fmt.Errorf("pod %s on %q is %s: %s %+v", name, pod.Spec.NodeName, pod.Status.Phase,
				terminationMessage(pod), pod.Status.Conditions)
		}
		return err
	})

	if err := pods.Delete(t.Context(), name, metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}

	framework.Eventually(t, waitTimeout, "the pod is gone",
		func(ctx context.Context) error { return expectNotFound(pods.Get(ctx, name, metav1.GetOptions{})) })
	return pod
}

// deletePVC deletes a PVC and waits until it, its twin and its PersistentVolume are gone.
func (f *fixture) deletePVC(t *testing.T, ns string, claim *corev1.PersistentVolumeClaim, peers ...kubernetes.Interface) {
	t.Helper()
	if err := f.kube.CoreV1().PersistentVolumeClaims(ns).Delete(t.Context(), claim.Name, metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}

	framework.Eventually(t, waitTimeout, "the volume is gone", func(ctx context.Context) error {
		if err := expectNotFound(f.kube.CoreV1().PersistentVolumes().Get(ctx, claim.Spec.VolumeName, metav1.GetOptions{})); err != nil {
			return err
		}

		for _, kube := range append(peers, f.kube) {
			claims, err := kube.CoreV1().PersistentVolumeClaims("").List(ctx, metav1.ListOptions{})
			if err != nil {
				return err
			}
			for _, c := range claims.Items {
				if c.Name == claim.Name || c.Name == claim.Spec.VolumeName {
					return fmt.Errorf("PVC %s/%s still exists", c.Namespace, c.Name)
				}
			}
		}

		return nil
	})
}

// events returns the Events of a namespace at home, one per line.
func (f *fixture) events(ns string) string {
	var text strings.Builder
	list, err := f.kube.CoreV1().Events(ns).List(context.Background(), metav1.ListOptions{})
	if err != nil {
		return err.Error()
	}
	for _, e := range list.Items {
		fmt.Fprintf(&text, "%s %s: %s %s\n", e.InvolvedObject.Kind, e.InvolvedObject.Name, e.Reason, e.Message)
	}
	return text.String()
}

func expectNotFound[T metav1.Object](o T, err error) error {
	if apierrors.IsNotFound(err) {
		return nil
	}
	if err != nil {
		return err
	}
	return fmt.Errorf("%s still exists", o.GetName())
}

// terminationMessage returns the message of the first terminated container.
func terminationMessage(pod *corev1.Pod) string {
	for _, c := range pod.Status.ContainerStatuses {
		if c.State.Terminated != nil {
			return c.State.Terminated.Message
		}
	}
	return ""
}
