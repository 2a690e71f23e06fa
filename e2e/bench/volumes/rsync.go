//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab/realnode"
	"github.com/spillway-dev/spillway/e2e/transfers/testbed"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	daemonPod    = "rsyncd"
	daemonScript = `echo 'reverse lookup = no
[data]
path = ` + testbed.DataDir + `
read only = no
use chroot = no
uid = 0
gid = 0' >/tmp/rsyncd.conf
exec rsync --daemon --no-detach --config=/tmp/rsyncd.conf --log-file=/dev/stdout`
)

// measureRsync copies a data set to an rsync daemon in the peer, and returns the time until it is on the disk there.
func measureRsync(ctx context.Context, b *testbed.Testbed, d dataSet) (time.Duration, error) {
	s, err := newSource(ctx, b, d)
	if err != nil {
		return 0, err
	}

	daemon, url, err := s.startDaemon(ctx, d)
	if err != nil {
		return 0, err
	}

	start := time.Now()
	if _, err := b.Exec(ctx, s.pod, "rsync", "-aHAX", "--numeric-ids", "--inplace", testbed.DataDir+"/", url); err != nil {
		return 0, err
	}

	copied := time.Since(start)
	synced, err := s.syncMount(daemon, testbed.DataDir)
	return copied + synced, errors.Join(err, s.remove(ctx))
}

// startDaemon runs rsync in the peer with an empty volume, and waits until the source's pod reaches it at url.
func (s *source) startDaemon(ctx context.Context, d dataSet) (twin testbed.Pod, url string, err error) {
	pvc := testbed.PVC(daemonPod, v1alpha1.VolumeClass, d.volumeSize())
	if _, err := s.Home.CoreV1().PersistentVolumeClaims(s.namespace).Create(ctx, pvc, metav1.CreateOptions{}); err != nil {
		return twin, "", err
	}

	spec := testbed.WithPVC(testbed.PodSpec(realnode.DatabaseImage), pvc.Name)
	spec.Containers[0].Command = []string{"sh", "-c", daemonScript}
	spec.NodeSelector = framework.NodeSelector(framework.VirtualNode)
	spec.TerminationGracePeriodSeconds = new(int64(1))
	spec.Tolerations = []corev1.Toleration{{Key: v1alpha1.TaintVirtualNode, Operator: corev1.TolerationOpExists}}

	pods := s.Home.CoreV1().Pods(s.namespace)
	daemon := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: daemonPod}, Spec: spec}
	if _, err := pods.Create(ctx, daemon, metav1.CreateOptions{}); err != nil {
		return twin, "", err
	}
	if twin, err = s.awaitPod(ctx, testbed.Peer, daemonPod); err != nil {
		return twin, "", err
	}

	err = framework.PollUntil(ctx, framework.DefaultTimeout, func(ctx context.Context) error {
		pod, err := pods.Get(ctx, daemonPod, metav1.GetOptions{})
		if err != nil {
			return err
		}
		url = fmt.Sprintf("rsync://%s/data/", pod.Status.PodIP)
		_, err = s.Exec(ctx, s.pod, "rsync", "--contimeout=2", "--list-only", url)
		return err
	})
	return twin, url, err
}
