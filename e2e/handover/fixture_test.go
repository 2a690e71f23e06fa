//go:build linux

package handover

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/e2e/lab/realnode"
	"github.com/spillway-dev/spillway/e2e/load"
	"github.com/spillway-dev/spillway/e2e/transfers/testbed"
)

const (
	home  = testbed.Home
	cloud = testbed.Peer
	// timeout ends a step that is stuck. It is not a latency assertion.
	timeout = 8 * time.Minute
)

type fixture struct {
	*testing.T
	*testbed.Testbed
	kubectlPath string
}

func newFixture(t *testing.T, options framework.Options) *fixture {
	t.Helper()
	framework.SkipUnlessRealNodes(t)
	missing := testbed.MissingPrerequisites()
	if _, err := exec.LookPath("helm"); err != nil {
		missing = append(missing, "needs helm")
	}
	if len(missing) > 0 {
		t.Skip(strings.Join(missing, "; "))
	}
	f := &fixture{T: t}
	var err error
	f.kubectlPath, err = lab.Binary(t.Context(), "kubectl", os.Stderr)
	f.check(err)

	options.Progress = os.Stderr
	options.Values = map[string]any{"services": map[string]any{"enabled": true}}
	f.Testbed, err = testbed.StartWith(t.Context(), options)
	f.check(err)
	t.Cleanup(func() { f.check(f.Down(context.Background())) })
	return f
}

func (f *fixture) check(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

func (f *fixture) try(program string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(f.Context(), timeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Env = append(os.Environ(), "KUBECONFIG="+f.Lab.Kubeconfig())
	out, err := cmd.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		err = fmt.Errorf("%s: %w\n%s%s", strings.Join(args, " "), err, out, exit.Stderr)
	}
	return strings.TrimSpace(string(out)), err
}

// kubectl runs a command, whose first arguments are separated by spaces.
func (f *fixture) kubectl(cluster, command string, args ...string) string {
	f.Helper()
	out, err := f.try(f.kubectlPath, append(strings.Fields("--context "+cluster+" "+command), args...)...)
	f.check(err)
	return out
}

// eventually repeats a kubectl command until it succeeds and prints want.
func (f *fixture) eventually(cluster, command, want string, args ...string) {
	f.Helper()
	framework.Eventually(f, timeout/4, command, func(context.Context) error {
		out, err := f.try(f.kubectlPath, append(strings.Fields("--context "+cluster+" "+command), args...)...)
		if err == nil && !strings.Contains(out, want) {
			err = fmt.Errorf("there is no %q in %q", want, out)
		}
		return err
	})
}

func (f *fixture) helm(cluster, command string) {
	f.Helper()
	_, err := f.try("helm", strings.Fields(command+" --namespace blog --wait --kube-context "+cluster)...)
	f.check(err)
}

// spillway runs the CLI against home. It must succeed, and print all of want.
func (f *fixture) spillway(command string, want ...string) {
	f.Helper()
	out, err := f.RunCLI(f.Context(), timeout, home, strings.Fields(command)...)
	f.check(err)
	f.expectText(command, out, want)
}

func (f *fixture) expectRefusal(command string, want ...string) string {
	f.Helper()
	out, err := f.RunCLI(f.Context(), timeout, home, strings.Fields(command)...)
	if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.ExitCode() != 1 {
		f.Fatalf("spillway %s was not refused (%v):\n%s", command, err, out)
	}
	f.expectText(command, out, want)
	return out
}

func (f *fixture) expectText(command, out string, want []string) {
	f.Helper()
	f.Logf("spillway %s\n%s", command, out)
	for _, part := range want {
		if !strings.Contains(out, part) {
			f.Errorf("spillway %s does not print %q", command, part)
		}
	}
}

func handover(verb, namespace string) string {
	return "handover " + verb + " " + namespace + " --remote-context " + cloud
}

// startPod starts a pod with the label app=name, and waits until it is Ready.
func (f *fixture) startPod(cluster, namespace, name string, args ...string) {
	f.Helper()
	f.eventually(cluster, fmt.Sprintf("-n %s run %s --labels app=%[2]s --image %s", namespace, name, realnode.DatabaseImage), "created", args...)
	f.kubectl(cluster, "-n "+namespace+" wait --timeout 4m --for condition=Ready pod/"+name)
}

// startLoad starts requests for shop's web server, and for a control. The returned function checks all that were sent.
func (f *fixture) startLoad(cluster, namespace, control string) (check func()) {
	f.Helper()
	f.startPod(cluster, namespace, "probe", "--", "sleep")
	f.eventually(cluster, "-n "+namespace+" exec probe -- /app get http://web.shop", "")
	f.eventually(cluster, "-n "+namespace+" exec probe -- /app get "+control, "")
	f.startPod(cluster, namespace, "load", "--", "load", "http://web.shop", "10", "20s", control)

	return func() {
		f.Helper()
		var requests *load.Collector
		end := time.Now()
		framework.Eventually(f, timeout, "all requests have completed", func(context.Context) error {
			requests = &load.Collector{}
			_, _ = requests.Write([]byte(f.kubectl(cluster, "-n "+namespace+" logs load") + "\n"))
			if requests.Settled().Before(end) {
				return errors.New("some are in flight")
			}
			return nil
		})

		sum := requests.Since(time.Time{})
		f.Logf("requests from %s in %s: %s %s", namespace, cluster, sum, sum.DescribeSlow())
		if sum.OK == 0 || sum.Failed > 0 || len(sum.Stalled()) > 0 {
			f.Errorf("requests from %s in %s have failed or stalled: %q", namespace, cluster, sum.Errors)
		}
		f.kubectl(cluster, "-n "+namespace+" delete pod load probe")
	}
}

// pods identifies the running pods of a namespace and their containers, other than those of Jobs.
func (f *fixture) pods(cluster, namespace string) string {
	return f.kubectl(cluster, "-n "+namespace+" get pods -l !job-name -o",
		"jsonpath={range .items[*]}{.metadata.name} {.metadata.uid} {.status.containerStatuses[0].restartCount}, {end}")
}
