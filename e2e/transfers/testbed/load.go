//go:build linux

package testbed

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"slices"
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/util/wait"

	"github.com/spillway-dev/spillway/e2e/records"
)

const (
	recordInterval = 100 * time.Millisecond
	recordTimeout  = 10 * time.Second
)

// StartLoad requests records from every running pod of a writer until stop is called, which is idempotent. name is that
// of a StatefulSet's pod or of a Deployment.
//
// The requests come from each pod's own node. They thus also reach a pod that is cut off, terminating, or deleted by
// force: whatever such a pod acknowledges must survive.
func (b *Testbed) StartLoad(ctx context.Context, ledger *records.Ledger, namespace, name string) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	var loaded sync.Map // by endpointOf
	wg.Go(func() {
		wait.UntilWithContext(ctx, func(ctx context.Context) {
			for _, pod := range b.RunningPods(namespace) {
				if !pod.Is(name) || pod.Status.PodIP == "" {
					continue
				}
				if _, known := loaded.LoadOrStore(endpointOf(pod), true); !known {
					wg.Go(func() {
						defer loaded.Delete(endpointOf(pod))
						b.loadPod(ctx, ledger, pod, namespace, name)
					})
				}
			}
		}, recordInterval)
	})

	return func() {
		cancel()
		wg.Wait()
	}
}

func endpointOf(pod Pod) string { return string(pod.UID) + pod.Status.PodIP }

// loadPod requests records until the pod neither responds nor is known to run.
func (b *Testbed) loadPod(ctx context.Context, ledger *records.Ledger, pod Pod, namespace, name string) {
	client := &http.Client{Timeout: recordTimeout, Transport: &http.Transport{
		DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
			return b.Lab.RealNodes().Dial(ctx, pod.Spec.NodeName, address)
		},
	}}
	defer client.CloseIdleConnections()

	url := fmt.Sprintf("http://%s:%d/%s/%s", pod.Status.PodIP, writerPort, namespace, name)
	_ = wait.PollUntilContextCancel(ctx, recordInterval, true, func(ctx context.Context) (bool, error) {
		if ledger.Append(ctx, client, url, pod.Cluster) == nil {
			return false, nil
		}
		return !slices.ContainsFunc(b.RunningPods(namespace), func(p Pod) bool { return endpointOf(p) == endpointOf(pod) }), nil
	})
}

// ReadFile reads a file of a pod.
func (b *Testbed) ReadFile(pod Pod, path string) ([]byte, error) {
	path, err := b.HostPath(pod, path)
	if err != nil {
		return nil, err
	}
	return os.ReadFile(path)
}

// CheckAcknowledged returns an error unless the ledger's latest acknowledgement is from cluster and newer than since.
func CheckAcknowledged(ledger *records.Ledger, cluster string, since time.Time) error {
	if from, at := ledger.Last(); from != cluster || !at.After(since) {
		return fmt.Errorf("the latest acknowledgement is from %q at %s", from, at.Format(time.TimeOnly))
	}
	return nil
}
