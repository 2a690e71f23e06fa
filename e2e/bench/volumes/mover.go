//go:build linux

package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/records"
	"github.com/spillway-dev/spillway/e2e/transfers/testbed"
	"github.com/spillway-dev/spillway/internal/transfer/mover"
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
	if r.copy, err = s.firstRound(ctx, d); err == nil && d.Changed > 0 {
		err = s.changeOnceSettled(ctx, d)
	}
	if err == nil {
		r.downtime, err = s.switchOver(ctx)
	}

	r.peakMiB = stopSampling()
	if err != nil {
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
func (s *source) firstRound(ctx context.Context, d dataSet) (time.Duration, error) {
	finalCopy := v1alpha1.FinalCopyAll
	if d.Changed > 0 {
		finalCopy = v1alpha1.FinalCopyChanged
	}

	err := s.migrate(ctx, "statefulset/"+workload, "--to", testbed.Peer, "--name", migration, "--soak", "1s", "--volumes",
		"--max-downtime", "1us", "--step-timeout", timeout.String(), "--final-copy", string(finalCopy), "--no-wait")
	if err != nil {
		return 0, err
	}

	var round mover.Round
	var aborted string
	var movers []testbed.Pod // home's is first
	err = framework.PollUntil(ctx, timeout, func(ctx context.Context) error {
		transfers, err := s.TransfersOf(ctx, s.namespace)
		if len(transfers) > 0 && transfers[0].Status.Phase == v1alpha1.TransferAborted {
			aborted = transfers[0].Status.Message
			return nil
		}

		movers = s.Movers(s.namespace)
		if len(movers) != 2 {
			return errors.Join(fmt.Errorf("%d movers run", len(movers)), err)
		}

		log, err := s.Home.CoreV1().Pods(s.namespace).GetLogs(movers[0].Name, &corev1.PodLogOptions{}).DoRaw(ctx)
		round = firstLoggedRound(log)
		if round.Number == 0 {
			return errors.Join(errors.New("no round has finished"), err)
		}
		return nil
	})
	if err != nil {
		return 0, err
	}

	if round.Number != 1 {
		return 0, fmt.Errorf("the first round did not finish: %s", cmp.Or(aborted, "it was interrupted"))
	}

	synced, err := s.syncMount(movers[1], pvcMountPath(movers[1].Pod))
	return round.Duration + synced, err
}

// changeOnceSettled waits until a round has skipped all files, and then writes a page into some of them. Those cannot be
// proved unchanged before the final round.
func (s *source) changeOnceSettled(ctx context.Context, d dataSet) error {
	err := framework.PollUntil(ctx, timeout, func(ctx context.Context) error {
		transfers, err := s.TransfersOf(ctx, s.namespace)
		if err == nil && ptr.Deref(transfers[0].Status.Progress, v1alpha1.TransferProgress{}).SkippedBytes < d.bytes() {
			err = errors.New("not all files are skipped")
		}
		return err
	})

	for i := 0; i < d.Changed && err == nil; i++ {
		var path string
		var file *os.File
		if path, err = s.HostPath(s.pod, filepath.Join(testbed.DataDir, strconv.Itoa(i/filesPerDir), strconv.Itoa(i))); err != nil {
			break
		}
		if file, err = os.OpenFile(path, os.O_WRONLY, 0); err == nil {
			_, err = file.Write(make([]byte, 4<<10))
			err = errors.Join(err, file.Close())
		}
	}

	return err
}

// firstLoggedRound returns the first round that has finished according to a mover's log, or the zero Round. The status
// of a VolumeTransfer is too coarse for its duration.
func firstLoggedRound(log []byte) mover.Round {
	for line := range bytes.Lines(log) {
		var entry struct {
			Msg   string
			Round mover.Round
		}
		if json.Unmarshal(line, &entry) == nil && entry.Msg == "round finished" {
			return entry.Round
		}
	}
	return mover.Round{}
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
	peaks := map[string]float64{}
	done := make(chan struct{})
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
