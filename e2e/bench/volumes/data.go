//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/rand"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/e2e/lab/realnode"
	"github.com/spillway-dev/spillway/e2e/transfers/testbed"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	mebibyte    = 1 << 20
	filesPerDir = 1000
	// timeout ends a step that is stuck.
	timeout = 30 * time.Minute
	// The StatefulSet that has the data, and its pod.
	workload    = "source"
	workloadPod = "source-0"
)

// dataSet is a number of equally large files with random content.
type dataSet struct {
	Files     int   `json:"files"`
	FileBytes int64 `json:"fileBytes"`
	// Changed is how many of the files change during the transfer, which then skips the others.
	Changed int `json:"changed,omitempty"`
}

func (d dataSet) bytes() int64 { return int64(d.Files) * d.FileBytes }

func (d dataSet) String() string {
	return fmt.Sprintf("%d MiB in %d files", d.bytes()/mebibyte, d.Files)
}

// volumeSize leaves room for the file system, in which ext4 has one inode per 16 KiB.
func (d dataSet) volumeSize() string {
	return fmt.Sprintf("%dMi", max(d.bytes(), int64(d.Files)*(16<<10))*5/4/mebibyte+256)
}

// checkDiskSpace returns an error unless the file system of dir can hold the source and the target. Disks are sparse.
func (d dataSet) checkDiskSpace(dir string) error {
	const (
		perFile = 512
		reserve = 2048 * mebibyte
	)

	var stat unix.Statfs_t
	if err := unix.Statfs(dir, &stat); err != nil {
		return err
	}

	needed := 2*(d.bytes()+int64(d.Files)*perFile)*11/10 + reserve
	if free := int64(stat.Bavail) * stat.Bsize; free < needed {
		return fmt.Errorf("it needs %d MiB of disk, and %d are free; SPILLWAY_LAB_DIR selects another disk",
			needed/mebibyte, free/mebibyte)
	}
	return nil
}

func (d dataSet) writeTo(ctx context.Context, volume string) error {
	for i := range d.Files {
		dir := filepath.Join(volume, strconv.Itoa(i/filesPerDir))
		if i%filesPerDir == 0 {
			if err := os.Mkdir(dir, 0o755); err != nil {
				return err
			}
		}
		if err := errors.Join(ctx.Err(), testbed.WriteRandom(filepath.Join(dir, strconv.Itoa(i)), d.FileBytes)); err != nil {
			return err
		}
	}

	return syncFileSystem(volume)
}

func syncFileSystem(dir string) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(unix.Syncfs(int(f.Fd())), f.Close())
}

// source is a namespace with a pod at home whose volume has a data set. The pod is a writer of records, and has rsync.
type source struct {
	*testbed.Testbed
	namespace string
	pod       testbed.Pod
}

// newSource creates a source. The caller must remove it, unless it gives up the whole lab.
func newSource(ctx context.Context, b *testbed.Testbed, d dataSet) (s *source, err error) {
	s = &source{Testbed: b, namespace: "bench-" + rand.String(5)}
	if err := b.CreatePlainNamespace(ctx, s.namespace, map[string]string{v1alpha1.LabelOffload: v1alpha1.OffloadEnabled}); err != nil {
		return nil, err
	}

	spec := testbed.WriterSpec(s.namespace, testbed.PodName, 0)
	spec.Containers[0].Image = realnode.DatabaseImage
	set := testbed.StatefulSet(workload, spec, lab.ClassDisk, d.volumeSize())
	if _, err := b.Home.AppsV1().StatefulSets(s.namespace).Create(ctx, set, metav1.CreateOptions{}); err != nil {
		return nil, err
	}
	if s.pod, err = s.awaitPod(ctx, testbed.Home, workloadPod); err != nil {
		return nil, err
	}

	volume, err := b.HostPath(s.pod, testbed.DataDir)
	if err != nil {
		return nil, err
	}
	return s, d.writeTo(ctx, volume)
}

func (s *source) awaitPod(ctx context.Context, cluster, name string) (pod testbed.Pod, err error) {
	err = framework.PollUntil(ctx, timeout, func(context.Context) (err error) {
		pod, err = s.ReadyPod(cluster, s.namespace, name)
		return err
	})
	return pod, err
}

// syncMount syncs the file system that a pod has mounted at path, and returns how long that took.
func (s *source) syncMount(pod testbed.Pod, path string) (time.Duration, error) {
	start := time.Now()
	dir, err := s.HostPath(pod, path)
	if err == nil {
		err = syncFileSystem(dir)
	}
	return time.Since(start), err
}

// remove deletes the namespace, and waits until its disks no longer take space or time.
func (s *source) remove(ctx context.Context) error {
	if err := s.Home.CoreV1().Namespaces().Delete(ctx, s.namespace, metav1.DeleteOptions{}); err != nil {
		return err
	}

	return framework.PollUntil(ctx, timeout, func(context.Context) error {
		for _, cluster := range []string{testbed.Home, testbed.Peer} {
			if disks, err := s.Disks(cluster, s.namespace); err != nil || len(disks) > 0 {
				return errors.Join(fmt.Errorf("%s has the disks %v", cluster, disks), err)
			}
		}
		return nil
	})
}

// pvcMountPath returns where a pod's first container mounts its first PVC.
func pvcMountPath(pod *corev1.Pod) string {
	for _, volume := range pod.Spec.Volumes {
		for _, mount := range pod.Spec.Containers[0].VolumeMounts {
			if volume.PersistentVolumeClaim != nil && mount.Name == volume.Name {
				return mount.MountPath
			}
		}
	}
	return ""
}
