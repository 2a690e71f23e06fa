//go:build linux

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/wait"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/e2e/records"
	"github.com/spillway-dev/spillway/e2e/transfers/testbed"
	"github.com/spillway-dev/spillway/internal/mover"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	migration      = "bench"
	sampleInterval = 200 * time.Millisecond
)

// transferResult is the measurement of one transfer.
type transferResult struct {
	copy, downtime time.Duration
	peakMiB        map[string]float64 // of the mover in each cluster
}

// measureMover migrates a source to the peer. The transfer waits after its first round, so that this can be timed like
// rsync: without records being written, and until the data is on the disk.
func measureMover(ctx context.Context, b *testbed.Testbed, d dataSet) (r transferResult, err error) {
	s, err := newSource(ctx, b, d)
	if err != nil {
		return r, err
	}
	stopSampling := s.sampleMemory(ctx)
	if r.copy, err = s.firstRound(ctx); err == nil {
		r.downtime, err = s.switchOver(ctx)
	}
	if r.peakMiB = stopSampling(); err != nil {
		return r, err
	}
	if err := s.migrate(ctx, "release", migration, "--timeout", timeout.String()); err != nil {
		return r, err
	}
	return r, s.remove(ctx)
}

func (s *source) migrate(ctx context.Context, args ...string) error {
	_, err := s.RunCLI(ctx, timeout, testbed.Home, slices.Concat([]string{"migrate"}, args, []string{"-n", s.namespace})...)
	return err
}

// firstRound starts a transfer that cannot stop the pod, and returns the duration of its first round and of a sync.
func (s *source) firstRound(ctx context.Context) (time.Duration, error) {
	err := s.migrate(ctx, "statefulset/"+workload, "--to", testbed.Peer, "--name", migration, "--soak", "1s", "--volumes",
		"--max-downtime", "1us", "--step-timeout", timeout.String(), "--no-wait")
	if err != nil {
		return 0, err
	}
	var movers []testbed.Pod // home's is first
	err = framework.PollUntil(ctx, 2*framework.DefaultTimeout, func(context.Context) error {
		if movers = s.Movers(s.namespace); len(movers) != 2 || movers[0].Status.PodIP == "" {
			return fmt.Errorf("%d movers run", len(movers))
		}
		return nil
	})
	if err != nil {
		return 0, err
	}
	client, disconnect, err := s.connect(ctx, movers[0])
	if err != nil {
		return 0, err
	}
	defer disconnect()
	var status *mover.Status
	err = framework.PollUntil(ctx, timeout, func(ctx context.Context) (err error) {
		if status, err = client.Status(ctx); err == nil && len(status.Finished) == 0 && !status.Fatal {
			err = fmt.Errorf("no round has finished: %+v", status)
		}
		return err
	})
	if err != nil {
		return 0, err
	}
	if status.Fatal || status.Finished[0].Number != 1 {
		return 0, fmt.Errorf("the first round did not finish: %+v", status)
	}
	synced, err := s.syncMount(movers[1], pvcMountPath(movers[1].Pod))
	return status.Finished[0].Duration + synced, err
}

// connect returns a client for the mover at home, with the controller's keys. Only the mover knows the exact duration
// of a round.
func (s *source) connect(ctx context.Context, pod testbed.Pod) (client *mover.Client, disconnect func(), err error) {
	secrets, err := s.Home.CoreV1().Secrets(lab.SpillwayNamespace).List(ctx,
		metav1.ListOptions{LabelSelector: v1alpha1.LabelVolumeTransfer + "=" + pod.Labels[v1alpha1.LabelVolumeTransfer]})
	if err != nil {
		return nil, nil, err
	}
	var setup struct{ ControllerKeys mover.Keys }
	if len(secrets.Items) != 1 || json.Unmarshal(secrets.Items[0].Data["setup.json"], &setup) != nil {
		return nil, nil, errors.New("the controller's keys are not where this benchmark expects them")
	}
	listener, err := (&net.ListenConfig{}).Listen(ctx, "tcp", "127.0.0.1:0")
	if err != nil {
		return nil, nil, err
	}
	if client, err = mover.NewClient(listener.Addr().String(), setup.ControllerKeys); err != nil {
		return nil, nil, errors.Join(err, listener.Close())
	}
	go func() {
		for {
			local, err := listener.Accept()
			if err != nil {
				return
			}
			go s.forward(ctx, local, pod)
		}
	}()
	return client, func() { _ = listener.Close() }, nil
}

// forward connects local with the control port of a mover, which only its node reaches.
func (s *source) forward(ctx context.Context, local net.Conn, pod testbed.Pod) {
	defer local.Close()
	remote, err := s.Lab.RealNodes().Dial(ctx, pod.Spec.NodeName, net.JoinHostPort(pod.Status.PodIP, strconv.Itoa(mover.ControlPort)))
	if err != nil {
		return // the client reports the closed connection
	}
	go func() {
		defer remote.Close()
		_, _ = io.Copy(remote, local)
	}()
	_, _ = io.Copy(local, remote)
}

// switchOver lets the transfer finish while the workload writes records, and returns how long it could not.
func (s *source) switchOver(ctx context.Context) (time.Duration, error) {
	var ledger records.Ledger
	defer s.StartLoad(ctx, &ledger, s.namespace, workloadPod)()
	awaitRecord := func(cluster string) error {
		return framework.PollUntil(ctx, timeout, func(context.Context) error {
			return testbed.CheckAcknowledged(&ledger, cluster, time.Time{})
		})
	}
	if err := awaitRecord(testbed.Home); err != nil {
		return 0, err
	}
	if err := s.migrate(ctx, "resume", migration, "--max-downtime", timeout.String()); err != nil {
		return 0, err
	}
	if err := awaitRecord(testbed.Peer); err != nil {
		return 0, err
	}
	pod, err := s.awaitPod(ctx, testbed.Peer, workloadPod)
	if err != nil {
		return 0, err
	}
	return ledger.Downtime(), ledger.Verify(func() ([]byte, error) { return s.ReadFile(pod, testbed.RecordsFile) })
}

// sampleMemory follows the peak resident memory of the movers until stop, which returns it in MiB by cluster.
func (s *source) sampleMemory(ctx context.Context) (stop func() map[string]float64) {
	ctx, cancel := context.WithCancel(ctx)
	peaks, done := map[string]float64{}, make(chan struct{})
	highWaterMark := regexp.MustCompile(`VmHWM:\s+(\d+) kB`)
	go func() {
		defer close(done)
		wait.UntilWithContext(ctx, func(context.Context) {
			for _, pod := range s.Movers(s.namespace) {
				dir, err := s.Lab.RealNodes().ProcDir(pod.Pod)
				if err != nil {
					continue // it has ended
				}
				status, _ := os.ReadFile(filepath.Join(dir, "status"))
				if match := highWaterMark.FindSubmatch(status); match != nil {
					kibibytes, _ := strconv.ParseFloat(string(match[1]), 64)
					peaks[pod.Cluster] = max(peaks[pod.Cluster], kibibytes/1024)
				}
			}
		}, sampleInterval)
	}()
	return func() map[string]float64 {
		cancel()
		<-done
		return peaks
	}
}
