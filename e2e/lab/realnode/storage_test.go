//go:build linux

package realnode_test

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/e2e/lab/realnode"
)

const (
	storageTimeout = 3 * time.Minute
	node1          = "east-real-1"
	node2          = "east-real-2"
	mebibyte       = 1 << 20
)

// storageTest is a cluster with the CSI driver and two real nodes.
type storageTest struct {
	*testLab
	client kubernetes.Interface
}

func TestStorage(t *testing.T) {
	requireRealNodes(t)
	if missing := realnode.StoragePreflight(); len(missing) > 0 {
		t.Skip(strings.Join(missing, "; "))
	}

	l, err := lab.Up(t.Context(), lab.Options{Progress: logWriter{t},
		Clusters: []lab.ClusterOptions{{Name: "east", Real: 2, Storage: true}}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { downWithMountedVolumes(t, l) })

	client := kubernetes.NewForConfigOrDie(l.Cluster("east").Config())
	tests := map[string]func(storageTest){
		"FillExpandAndMove": storageTest.fillExpandAndMove,
		"ExpandMounted":     storageTest.expandMounted,
		"CloneAndDelete":    storageTest.cloneAndDelete,
		"TwoPVsOneDisk":     storageTest.twoPVsOneDisk,
		"OneNodeAtATime":    storageTest.oneNodeAtATime,
		"ReadWriteMany":     storageTest.readWriteMany,
	}

	if framework.IsLong() { // TestPostgreSQL in e2e/transfers also runs this image
		tests["DatabaseImage"] = storageTest.databaseImage
	}

	for name, run := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			run(storageTest{&testLab{T: t, lab: l, nodes: l.RealNodes(), kube: map[string]kubernetes.Interface{"east": client}}, client})
		})
	}
}

// downWithMountedVolumes checks that no loop device outlives the lab. Down kills the nodes, as the sweep of a lab whose
// owner was killed does, so the driver gets no chance to unmount.
func downWithMountedVolumes(t *testing.T, l *lab.Lab) {
	volumes, err := os.ReadDir(l.Cluster("east").VolumesDir())
	if err != nil {
		t.Error(err)
	}

	loopDevices := func() (devices []string) {
		for _, v := range volumes {
			devices = append(devices, loopDevicesOf(v.Name())...)
		}
		return devices
	}

	t.Logf("loop devices before Down: %v", loopDevices())
	if err := l.Down(context.WithoutCancel(t.Context())); err != nil {
		t.Error(err)
	}
	if left := loopDevices(); len(left) > 0 {
		t.Errorf("loop devices are left: %v", left)
	}
	if _, err := os.Stat(l.Dir()); !os.IsNotExist(err) {
		t.Errorf("the lab's directory: %v", err)
	}
	leakCheck{lab: l.Name(), dir: l.Dir(), uplink: l.RealNodes().Plan().Uplink}.expectNoLeaks(t)
}

func loopDevicesOf(handle string) (devices []string) {
	files, _ := filepath.Glob("/sys/block/loop*/loop/backing_file")
	for _, file := range files {
		if backing, _ := os.ReadFile(file); strings.Contains(string(backing), handle) {
			devices = append(devices, strings.Split(file, "/")[3])
		}
	}
	return devices
}

func (s storageTest) fillExpandAndMove() {
	s.createPVC(newPVC("moved", "", "32Mi"))
	first := s.runPod("first", "moved", node1)
	s.expectOutput("east", first, nil, "touch", "/data/by-fsgroup")
	sum := s.mustWrite(first, "data", mebibyte)
	if _, err := s.write(first, "large", 40*mebibyte); !errors.Is(err, syscall.ENOSPC) {
		s.Fatalf("write 40Mi to a volume of 32Mi: got %v, want ENOSPC", err)
	}

	s.expand("moved", "96Mi")
	s.deletePod(first)
	second := s.runPod("second", "moved", node2)
	s.expectOutput("east", second, []string{sum}, "sum", "/data/data")
	s.waitForCapacity("moved", "96Mi")
	s.mustWrite(second, "large", 40*mebibyte)
	if got := s.attachments(s.pv("moved").Name); len(got) != 1 || got[0].Spec.NodeName != node2 {
		s.Errorf("want one VolumeAttachment, to %s: %+v", node2, got)
	}
}

func (s storageTest) expandMounted() {
	s.createPVC(newPVC("online", lab.ClassXFS, "300Mi"))
	pod := s.runPod("online", "online", node2)
	s.expand("online", "600Mi")
	s.waitForCapacity("online", "600Mi")
	var stat syscall.Statfs_t
	s.must(syscall.Statfs(s.mountPath(pod), &stat))
	if free := int64(stat.Bavail) * int64(stat.Bsize); free < 400*mebibyte {
		s.Errorf("%d bytes are available after the expansion to 600Mi", free)
	}
}

func (s storageTest) cloneAndDelete() {
	s.createPVC(newPVC("source", lab.ClassFixed, "32Mi"))
	source := s.runPod("source", "source", node1)
	sum := s.mustWrite(source, "data", mebibyte)
	pvc := newPVC("clone", lab.ClassFixed, "96Mi")
	pvc.Spec.DataSource = &corev1.TypedLocalObjectReference{Kind: "PersistentVolumeClaim", Name: "source"}
	s.createPVC(pvc)
	clone := s.runPod("clone", "clone", node1)
	s.expectOutput("east", clone, []string{sum}, "sum", "/data/data")
	s.mustWrite(clone, "data", 40*mebibyte)
	s.expectOutput("east", source, []string{sum}, "sum", "/data/data")

	pv := s.pv("clone")
	dir := filepath.Join(s.lab.Cluster("east").VolumesDir(), pv.Spec.CSI.VolumeHandle)
	if _, err := os.Stat(dir); err != nil || len(loopDevicesOf(pv.Spec.CSI.VolumeHandle)) != 1 {
		s.Fatalf("want a directory and one loop device: %v, %v", err, loopDevicesOf(pv.Spec.CSI.VolumeHandle))
	}
	s.deletePod(clone)
	s.must(s.client.CoreV1().PersistentVolumeClaims("default").Delete(s.Context(), "clone", metav1.DeleteOptions{}))
	s.eventually(storageTimeout, func() error {
		list, err := s.client.CoreV1().PersistentVolumes().List(s.Context(), metav1.ListOptions{FieldSelector: "metadata.name=" + pv.Name})
		if err == nil && len(list.Items) > 0 {
			err = fmt.Errorf("the PV still exists, with the finalizers %v", list.Items[0].Finalizers)
		}
		return err
	})
	if _, err := os.Stat(dir); !os.IsNotExist(err) || len(loopDevicesOf(pv.Spec.CSI.VolumeHandle)) > 0 {
		s.Errorf("the deleted volume is left: %v, %v", err, loopDevicesOf(pv.Spec.CSI.VolumeHandle))
	}
}

func (s storageTest) twoPVsOneDisk() {
	s.createPVC(newPVC("original", lab.ClassDisk, "32Mi"))
	original := s.runPod("original", "original", node2)
	pv := s.pv("original")
	if !slices.Contains(pv.Finalizers, "external-attacher/disks-lab-spillway-dev") {
		s.Errorf("the attached PV has the finalizers %v", pv.Finalizers)
	}

	alias := &corev1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{Name: "alias"}, Spec: pv.Spec}
	alias.Spec.ClaimRef = &corev1.ObjectReference{Namespace: "default", Name: "alias"}
	_, err := s.client.CoreV1().PersistentVolumes().Create(s.Context(), alias, metav1.CreateOptions{})
	s.must(err)
	pvc := newPVC("alias", lab.ClassDisk, "32Mi")
	pvc.Spec.VolumeName = alias.Name
	s.createPVC(pvc)

	pod := s.runPod("alias", "alias", node2)
	s.expectOutput("east", pod, []string{s.mustWrite(original, "data", mebibyte)}, "sum", "/data/data")
	if got := slices.Concat(s.attachments(pv.Name), s.attachments(alias.Name)); len(got) != 1 {
		s.Errorf("want one VolumeAttachment for both PVs: %+v", got)
	}
}

func (s storageTest) oneNodeAtATime() {
	s.createPVC(newPVC("exclusive", lab.ClassDisk, "32Mi"))
	holder := s.runPod("holder", "exclusive", node1)
	sum := s.mustWrite(holder, "data", mebibyte)
	s.createPod("waiter", "exclusive", node2)

	s.eventually(storageTimeout, func() error {
		events, err := s.client.CoreV1().Events("default").List(s.Context(), metav1.ListOptions{
			FieldSelector: "involvedObject.name=waiter,reason=FailedAttachVolume",
		})
		if err == nil && len(events.Items) == 0 {
			err = errors.New("no Event refuses the second node")
		}
		return err
	})

	s.deletePod(holder)
	s.expectOutput("east", s.waitPods("east", "app=waiter", 1)[0], []string{sum}, "sum", "/data/data")
}

// databaseImage checks that PostgreSQL starts on an empty volume, and checks its pages after a clean shutdown.
func (s storageTest) databaseImage() {
	if missing := realnode.DatabasePreflight(); len(missing) > 0 {
		s.Skip(strings.Join(missing, "; "))
	}

	s.must(s.nodes.LoadDatabaseImage(s.Context()))
	s.createPVC(newPVC("database", lab.ClassDisk, "256Mi"))

	// The pod is Ready when the script has succeeded.
	run := func(name, node, script string) corev1.Pod {
		pod := newStoragePod(name, "database", node)
		pod.Spec.SecurityContext.RunAsUser = ptr.To[int64](65532)
		c := &pod.Spec.Containers[0]
		c.Image = realnode.DatabaseImage
		c.Env = []corev1.EnvVar{{Name: "PGHOST", Value: "127.0.0.1"}, {Name: "PGUSER", Value: "postgres"}}
		c.StartupProbe = &corev1.Probe{PeriodSeconds: 1, TimeoutSeconds: 120, FailureThreshold: 180,
			ProbeHandler: corev1.ProbeHandler{Exec: &corev1.ExecAction{Command: []string{"sh", "-ec", script}}}}

		_, err := s.client.CoreV1().Pods("default").Create(s.Context(), pod, metav1.CreateOptions{})
		s.must(err)
		return s.waitPods("east", "app="+name, 1)[0]
	}

	s.deletePod(run("initdb", node1, "pgbench --initialize; pgbench --transactions 7; rsync --version"))
	pod := run("restarted", node2, `[ "$(psql -Atc 'SELECT count(*) FROM pgbench_history')" = 7 ]`)
	log, err := s.client.CoreV1().Pods("default").GetLogs(pod.Name, &corev1.PodLogOptions{}).DoRaw(s.Context())
	if err != nil || !strings.Contains(string(log), "Bad checksums:  0") {
		s.Errorf("pg_checksums was not clean (%v):\n%s", err, log)
	}

	proc, err := s.nodes.ProcDir(&pod)
	s.must(err)
	_, err = os.Stat(filepath.Join(proc, "root/data/postgres/PG_VERSION"))
	s.must(err)
	s.must(s.nodes.KillContainer(s.Context(), &pod))

	s.eventually(storageTimeout, func() error {
		now, err := s.client.CoreV1().Pods("default").Get(s.Context(), pod.Name, metav1.GetOptions{})
		if err == nil && now.Status.ContainerStatuses[0].RestartCount == 0 {
			err = errors.New("the killed container has not restarted")
		}
		return err
	})
}

func (s storageTest) readWriteMany() {
	for name, class := range map[string]string{"refused": lab.ClassDisk, "shared": lab.ClassShared} {
		pvc := newPVC(name, class, "32Mi")
		pvc.Spec.AccessModes = []corev1.PersistentVolumeAccessMode{corev1.ReadWriteMany}
		s.createPVC(pvc)
	}

	s.createPod("refused", "refused", node1)
	if pv := s.pv("shared"); pv.Spec.NodeAffinity != nil { // it binds without a pod
		s.Errorf("the shared PV has the node affinity %v", pv.Spec.NodeAffinity)
	}

	writer := s.runPod("writer", "shared", node1)
	reader := s.runPod("reader", "shared", node2)
	s.expectOutput("east", reader, []string{s.mustWrite(writer, "data", mebibyte)}, "sum", "/data/data")
	s.eventually(storageTimeout, func() error {
		events, err := s.client.CoreV1().Events("default").List(s.Context(), metav1.ListOptions{
			FieldSelector: "involvedObject.name=refused,reason=ProvisioningFailed",
		})
		if err == nil && !slices.ContainsFunc(events.Items,
			func(e corev1.Event) bool { return strings.Contains(e.Message, "ReadWriteMany") }) {
			err = fmt.Errorf("no Event refuses ReadWriteMany: %v", events.Items)
		}
		return err
	})
}

func (s storageTest) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

// newPVC returns a ReadWriteOnce PVC; an empty class selects the default.
func newPVC(name, class, size string) *corev1.PersistentVolumeClaim {
	pvc := &corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: corev1.PersistentVolumeClaimSpec{
		AccessModes: []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOnce},
		Resources:   corev1.VolumeResourceRequirements{Requests: corev1.ResourceList{corev1.ResourceStorage: resource.MustParse(size)}},
	}}
	if class != "" {
		pvc.Spec.StorageClassName = &class
	}
	return pvc
}

func (s storageTest) createPVC(pvc *corev1.PersistentVolumeClaim) {
	s.Helper()
	_, err := s.client.CoreV1().PersistentVolumeClaims("default").Create(s.Context(), pvc, metav1.CreateOptions{})
	s.must(err)
}

// pv waits until a PVC is bound and returns its PV.
func (s storageTest) pv(pvcName string) (pv *corev1.PersistentVolume) {
	s.Helper()
	s.eventually(storageTimeout, func() error {
		pvc, err := s.client.CoreV1().PersistentVolumeClaims("default").Get(s.Context(), pvcName, metav1.GetOptions{})
		if err != nil {
			return err
		}
		if pvc.Status.Phase != corev1.ClaimBound {
			return fmt.Errorf("PVC %s is %s", pvcName, pvc.Status.Phase)
		}
		pv, err = s.client.CoreV1().PersistentVolumes().Get(s.Context(), pvc.Spec.VolumeName, metav1.GetOptions{})
		return err
	})
	return pv
}

// expand requests a size and waits until the PV has it.
func (s storageTest) expand(pvcName, size string) {
	s.Helper()
	patch := fmt.Appendf(nil, `{"spec":{"resources":{"requests":{"storage":%q}}}}`, size)
	_, err := s.client.CoreV1().PersistentVolumeClaims("default").Patch(s.Context(), pvcName, types.MergePatchType,
		patch, metav1.PatchOptions{})
	s.must(err)

	s.eventually(storageTimeout, func() error {
		if got := s.pv(pvcName).Spec.Capacity.Storage().String(); got != size {
			return fmt.Errorf("the PV of %s has %s, want %s", pvcName, got, size)
		}
		return nil
	})
}

func (s storageTest) waitForCapacity(pvcName, size string) {
	s.Helper()
	s.eventually(storageTimeout, func() error {
		pvc, err := s.client.CoreV1().PersistentVolumeClaims("default").Get(s.Context(), pvcName, metav1.GetOptions{})
		if err == nil && pvc.Status.Capacity.Storage().String() != size {
			err = fmt.Errorf("PVC %s does not have %s: %+v", pvcName, size, pvc.Status)
		}
		return err
	})
}

func (s storageTest) attachments(pvName string) []storagev1.VolumeAttachment {
	s.Helper()
	list, err := s.client.StorageV1().VolumeAttachments().List(s.Context(), metav1.ListOptions{})
	s.must(err)
	return slices.DeleteFunc(list.Items, func(va storagev1.VolumeAttachment) bool { return *va.Spec.Source.PersistentVolumeName != pvName })
}

// newStoragePod returns a pod that runs without root and mounts a PVC at /data.
func newStoragePod(name, pvcName, node string) *corev1.Pod {
	return &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{"app": name}}, Spec: corev1.PodSpec{
		NodeSelector: map[string]string{corev1.LabelHostname: node},
		SecurityContext: &corev1.PodSecurityContext{RunAsUser: ptr.To[int64](1000), RunAsGroup: ptr.To[int64](1000),
			FSGroup: ptr.To[int64](2000)},
		Containers: []corev1.Container{{
			Name: "app", Image: realnode.AppImage, ImagePullPolicy: corev1.PullNever,
			VolumeMounts: []corev1.VolumeMount{{Name: "data", MountPath: "/data"}},
		}},
		Volumes: []corev1.Volume{{Name: "data", VolumeSource: corev1.VolumeSource{
			PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: pvcName},
		}}},
	}}
}

func (s storageTest) createPod(name, pvcName, node string) {
	s.Helper()
	_, err := s.client.CoreV1().Pods("default").Create(s.Context(), newStoragePod(name, pvcName, node), metav1.CreateOptions{})
	s.must(err)
}

func (s storageTest) runPod(name, pvcName, node string) corev1.Pod {
	s.Helper()
	s.createPod(name, pvcName, node)
	return s.waitPods("east", "app="+name, 1)[0]
}

func (s storageTest) deletePod(pod corev1.Pod) {
	s.Helper()
	s.must(s.client.CoreV1().Pods(pod.Namespace).Delete(s.Context(), pod.Name, metav1.DeleteOptions{}))
}

// mountPath is the host path of a pod's volume, through the mount namespace of its node.
func (s storageTest) mountPath(pod corev1.Pod) string {
	s.Helper()
	pid, err := s.nodes.PID(pod.Spec.NodeName)
	s.must(err)
	pv := s.pv(pod.Spec.Volumes[0].PersistentVolumeClaim.ClaimName)
	return fmt.Sprintf("/proc/%d/root/var/lib/kubelet/pods/%s/volumes/kubernetes.io~csi/%s/mount", pid, pod.UID, pv.Name)
}

// write writes and syncs a file of random bytes in a pod's volume, and returns its SHA-256.
func (s storageTest) write(pod corev1.Pod, name string, size int) (string, error) {
	s.Helper()
	data := make([]byte, size)
	_, _ = rand.Read(data)
	file, err := os.Create(filepath.Join(s.mountPath(pod), name))
	s.must(err)
	_, err = file.Write(data)
	return fmt.Sprintf("%x", sha256.Sum256(data)), errors.Join(err, file.Chmod(0o644), file.Sync(), file.Close())
}

func (s storageTest) mustWrite(pod corev1.Pod, name string, size int) string {
	s.Helper()
	sum, err := s.write(pod, name, size)
	s.must(err)
	return sum
}
