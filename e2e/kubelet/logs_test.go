//go:build linux

package kubelet

import (
	"bufio"
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/e2e/framework"
)

// testLogs checks that home returns the same logs as the provider for each set of options.
func (f *fixture) testLogs(t *testing.T) {
	stamp, _, _ := strings.Cut(f.waitForLogs(t)[5], " ")
	at, err := time.Parse(time.RFC3339Nano, stamp)
	if err != nil {
		t.Fatal(err)
	}

	since := metav1.NewTime(at.Add(time.Second))
	for name, row := range map[string]struct {
		pod  string
		o    corev1.PodLogOptions
		want string // a substring of the log
	}{
		"whole log":             {"talker", corev1.PodLogOptions{Container: "lines"}, "00001999"},
		"tail":                  {"talker", corev1.PodLogOptions{Container: "lines", TailLines: ptr.To(int64(10))}, "00001990"},
		"tail 0":                {"talker", corev1.PodLogOptions{Container: "lines", TailLines: ptr.To(int64(0))}, ""},
		"timestamps":            {"talker", corev1.PodLogOptions{Container: "lines", Timestamps: true}, "Z 00000000"},
		"bytes":                 {"talker", corev1.PodLogOptions{Container: "lines", LimitBytes: ptr.To(int64(1234))}, "00000011"},
		"init container":        {"talker", corev1.PodLogOptions{Container: "first"}, "line 3\n"},
		"previous":              {"again", corev1.PodLogOptions{Previous: true}, `env:WHO "again"`},
		"current after restart": {"again", corev1.PodLogOptions{}, ""},
		"since time with limit": {"talker",
			corev1.PodLogOptions{Container: "ticks", SinceTime: &since, LimitBytes: ptr.To(int64(500)), Timestamps: true}, "line "},
	} {
		t.Run(name, func(t *testing.T) {
			homeLog, err := f.home.log(t.Context(), row.pod, &row.o)
			if err != nil {
				t.Fatal(err)
			}

			providerLog, err := f.provider.log(t.Context(), row.pod, &row.o)
			if err != nil {
				t.Fatal(err)
			}
			if !strings.Contains(homeLog, row.want) {
				t.Errorf("no %q in %.200q", row.want, homeLog)
			}
			if diff := cmp.Diff(providerLog, homeLog); diff != "" {
				t.Errorf("-provider +home:\n%.2000s", diff)
			}
		})
	}

	t.Run("previous without a restart", func(t *testing.T) {
		f.expectSameLogError(t, "talker", corev1.PodLogOptions{Container: "ticks", Previous: true})
	})
	t.Run("no such container", func(t *testing.T) { f.expectSameLogError(t, "talker", corev1.PodLogOptions{Container: "none"}) })
	t.Run("since seconds", f.testLogsSince)
	t.Run("all containers", f.testAllContainers)
	t.Run("follow", f.testFollow)
}

// waitForLogs waits until the logging pod has written enough, and returns the lines of its container "ticks".
func (f *fixture) waitForLogs(t *testing.T) (lines []string) {
	t.Helper()
	const ticks = 60 // written at 20 per second
	err := framework.PollUntil(t.Context(), waitTimeout, func(ctx context.Context) error {
		all, err := f.provider.log(ctx, "talker", &corev1.PodLogOptions{Container: "lines"})
		if err != nil || !strings.Contains(all, "00001999") {
			return fmt.Errorf("the log is incomplete: %v", err)
		}

		stamped, err := f.provider.log(ctx, "talker", &corev1.PodLogOptions{Container: "ticks", Timestamps: true})
		lines = strings.Split(stamped, "\n")
		if err != nil || len(lines) < ticks {
			return fmt.Errorf("%d ticks, want %d: %v", len(lines), ticks, err)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}

	return lines
}

// expectSameLogError checks that home and the provider reject a request with the same message, apart from the
// namespace.
func (f *fixture) expectSameLogError(t *testing.T, pod string, o corev1.PodLogOptions) {
	var messages []string
	for _, e := range f.endpoints() {
		text, err := e.log(t.Context(), pod, &o)
		if err == nil {
			t.Fatalf("%s returned %.100q, want an error", e.name, text)
		}
		messages = append(messages, strings.ReplaceAll(err.Error()+" "+text, e.namespace, "NAMESPACE"))
	}

	if messages[0] != messages[1] {
		t.Errorf("home returned\n%s\nthe provider\n%s", messages[0], messages[1])
	}
}

// testLogsSince checks that sinceSeconds=1 returns only the last second of a log that spans at least three.
func (f *fixture) testLogsSince(t *testing.T) {
	var requested, first time.Time
	framework.Eventually(t, waitTimeout, "the log has a line from the last second", func(ctx context.Context) error {
		requested = time.Now()
		text, err := f.home.log(ctx, "talker", &corev1.PodLogOptions{Container: "ticks", SinceSeconds: ptr.To(int64(1)), Timestamps: true})
		if err == nil {
			first, err = timestampOf(text)
		}
		return err
	})

	if age := requested.Sub(first); age > 2*time.Second { // times in requests have a resolution of one second
		t.Errorf("the first line was written %s before the request, want lines of the last second", age)
	}
}

// timestampOf parses the timestamp at the beginning of a log line.
func timestampOf(line string) (time.Time, error) {
	stamp, _, _ := strings.Cut(line, " ")
	return time.Parse(time.RFC3339Nano, stamp)
}

// testAllContainers compares the output of kubectl logs --all-containers. It sorts and retries, because kubectl prints
// containers in any order and other subtests are writing to them.
func (f *fixture) testAllContainers(t *testing.T) {
	err := framework.PollUntil(t.Context(), waitTimeout, func(context.Context) error {
		var outputs [][]string
		for _, e := range f.endpoints() {
			out, err := f.kubectl(t, e, "logs", "tool", "--all-containers", "--prefix", "--tail=5").CombinedOutput()
			if err != nil {
				return fmt.Errorf("%s: %w\n%s", e.name, err, out)
			}
			lines := strings.Split(string(out), "\n")
			slices.SortStableFunc(lines, func(a, b string) int {
				return strings.Compare(strings.SplitAfter(a, "]")[0], strings.SplitAfter(b, "]")[0])
			})
			outputs = append(outputs, lines)
		}

		if diff := cmp.Diff(outputs[1], outputs[0]); diff != "" {
			return fmt.Errorf("-provider +home:\n%s", diff)
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}

// testFollow checks that lines arrive as they are written, and that the stream ends when the container terminates.
func (f *fixture) testFollow(t *testing.T) {
	pods := f.Home.CoreV1().Pods(namespace)
	p := pod("brief", container("main", "log", "40", "50ms"))
	p.Spec.RestartPolicy = corev1.RestartPolicyNever
	if _, err := pods.Create(t.Context(), p, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	framework.Eventually(t, waitTimeout, "the pod has started", func(ctx context.Context) error {
		p, err := pods.Get(ctx, "brief", metav1.GetOptions{})
		if err == nil && p.Status.Phase != corev1.PodRunning && p.Status.Phase != corev1.PodSucceeded {
			err = fmt.Errorf("its phase is %s", p.Status.Phase)
		}
		return err
	})
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	all, err := f.home.log(ctx, "brief", &corev1.PodLogOptions{Follow: true})
	if err != nil {
		t.Fatal(err)
	}
	if n := strings.Count(all, "\n"); n != 40 || !strings.HasSuffix(all, "line 40\n") {
		t.Errorf("%d lines of 40: %q", n, all)
	}

	// This container writes one line and keeps running: a proxy that buffers would never deliver it.
	quiet, err := f.home.kube.CoreV1().Pods(namespace).GetLogs("network", &corev1.PodLogOptions{Container: "web", Follow: true}).Stream(ctx)
	if err != nil {
		t.Fatal(err)
	}
	defer quiet.Close()
	if _, err := bufio.NewReader(quiet).ReadString('\n'); err != nil {
		t.Errorf("follow a log of one line: %v", err)
	}
	f.home.followLatencies(t, 20)
}

// followLatencies follows a log for n new lines, and returns for each the time from its timestamp to its arrival.
func (e endpoint) followLatencies(t testing.TB, n int) []time.Duration {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()

	lines, err := e.kube.CoreV1().Pods(e.namespace).
		GetLogs("talker", &corev1.PodLogOptions{Container: "ticks", Follow: true, Timestamps: true,
			TailLines: ptr.To(int64(1))}).Stream(ctx)
	if err != nil {
		t.Fatal(err)
	}
	defer lines.Close()

	opened := time.Now()
	var latencies []time.Duration
	for in := bufio.NewScanner(lines); len(latencies) < n; {
		if !in.Scan() {
			t.Fatalf("the log ends after %d of %d new lines: %v", len(latencies), n, in.Err())
		}

		written, err := timestampOf(in.Text())
		if err != nil {
			t.Fatal(err)
		}
		if written.After(opened) {
			latencies = append(latencies, time.Since(written))
		}
	}

	return latencies
}
