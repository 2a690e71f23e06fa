//go:build linux

package install

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netns"
	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
)

// Patterns for the names of Spillway's links.
const (
	legacyLinks  = `spillway(\d|-vx|-dns)`
	currentLinks = `cni-spill(\d|-vx|-dns)`
)

// TestRollBackToSecondRelease upgrades from the second release, through each later one, under an open connection. It
// then rolls home back step by step, as docs/operate/upgrade-0.2.md describes.
func TestRollBackToSecondRelease(t *testing.T) {
	env := sharedEnv(t)
	thirdCLI := env.loadRelease(t, lab.ThirdRelease())
	previousCLI := env.loadRelease(t, lab.PreviousRelease())
	run := func(cli string, args ...string) {
		t.Helper()
		if _, err := env.command(t.Context(), cli, args...); err != nil {
			t.Fatal(err)
		}
	}
	env.installRelease(t, lab.SecondRelease())
	ns := env.testNamespace(t, offloadLabels())
	url := env.createOffloadedService(t, ns, 1)
	client := env.startPod(t, ns, appPod("asks", framework.NodeSelector(env.home.Nodes[0])))
	env.awaitReachable(t, ns, url, "a pod reaches the peer")
	expectStillOpen := env.holdConnection(t, client, url)
	run(thirdCLI, "upgrade", "--context", awayName)
	run(thirdCLI, "upgrade", "--context", homeName)
	run(previousCLI, "upgrade", "--context", awayName)
	run(previousCLI, "upgrade", "--context", homeName)
	env.spillway(t, "upgrade", "--chart", env.chart, "--context", homeName)
	env.expectLinks(t, env.home, currentLinks, legacyLinks)
	expectStillOpen("the upgrade")

	env.spillway(t, "rollback", "--context", homeName)
	expectStillOpen("the rollback to the previous release")

	run(previousCLI, "rollback", "--context", homeName, "--revision", "2")
	run(previousCLI, "rollback", "--context", awayName)
	expectStillOpen("the rollback to the third release")

	env.mustKubectl(t, "--context", awayName, "patch", "peering", homeName, "--type=merge", "-p", `{"spec":{"share":{"tokenRenewal":"Any"}}}`)
	run(thirdCLI, "upgrade", "--context", homeName, "--set", "node.clean=true")
	run(thirdCLI, "rollback", "--context", homeName, "--revision", "1")
	env.expectLinks(t, env.home, legacyLinks, currentLinks)
	env.awaitReachable(t, ns, url, "a pod reaches the peer after the rollback")
	env.startPod(t, ns, offloadedPod("later"))
}

// expectLinks waits until each node's links and routing rules match want, and none matches gone.
func (env *testEnv) expectLinks(t *testing.T, s *testCluster, want, gone string) {
	t.Helper()
	for _, node := range s.Nodes {
		framework.Eventually(t, waitTimeout, "the links of "+node+" match "+want, func(ctx context.Context) error {
			out, err := env.nodeShell(ctx, node, "ip link && ip rule && ip -6 rule")
			if err == nil && (!regexp.MustCompile(want).MatchString(out) || regexp.MustCompile(gone).MatchString(out)) {
				err = errors.New(out)
			}
			return err
		})
	}
}

func (env *testEnv) nodeShell(ctx context.Context, node, script string) (string, error) {
	cmd, err := env.lab.RealNodes().Command(ctx, node, "sh", "-c", script)
	if err != nil {
		return "", err
	}
	out, err := cmd.Output()
	return strings.TrimSpace(string(out)), err
}

// holdConnection sends requests from a pod over a single TCP connection until the test ends. The function that it
// returns fails the test unless all of them have succeeded, including one that began after the call.
func (env *testEnv) holdConnection(t *testing.T, pod *corev1.Pod, url string) func(step string) {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	if err != nil {
		t.Fatal(err)
	}

	conn, err := env.dialFromPod(t.Context(), pod, net.JoinHostPort(request.URL.Hostname(), "80"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })

	results := make(chan error)
	go func() {
		var err error
		for range time.Tick(50 * time.Millisecond) {
			if err == nil {
				err = sendRequest(conn, request)
			}
			select {
			case <-request.Context().Done():
				return
			case results <- err:
			default:
			}
		}
	}()

	return func(step string) {
		t.Helper()
		<-results
		if err := <-results; err != nil {
			t.Errorf("%s broke an open connection: %v", step, err)
		}
	}
}

func sendRequest(conn net.Conn, request *http.Request) error {
	_ = conn.SetDeadline(time.Now().Add(waitTimeout))
	if err := request.Write(conn); err != nil {
		return err
	}
	response, err := http.ReadResponse(bufio.NewReader(conn), request)
	if err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, response.Body)
	return errors.Join(err, response.Body.Close())
}

// dialFromPod opens a TCP connection in the network namespace of a pod.
func (env *testEnv) dialFromPod(ctx context.Context, pod *corev1.Pod, address string) (net.Conn, error) {
	const find = `for ns in /run/netns/*; do nsenter --net=$ns ip -o address | grep -qF ' %s/' && echo $ns && exit; done; exit 1`
	path, err := env.nodeShell(ctx, pod.Spec.NodeName, fmt.Sprintf(find, pod.Status.PodIP))
	if err != nil {
		return nil, fmt.Errorf("find the network namespace of pod %s: %w", pod.Name, err)
	}

	pid, err := env.lab.RealNodes().PID(pod.Spec.NodeName)
	if err != nil {
		return nil, err
	}

	ns, err := netns.GetFromPath(filepath.Join(fmt.Sprintf("/proc/%d/root", pid), path))
	if err != nil {
		return nil, err
	}
	defer ns.Close()

	runtime.LockOSThread()
	defer runtime.UnlockOSThread()

	own, err := netns.Get()
	if err != nil {
		return nil, err
	}
	defer own.Close()

	if err := netns.Set(ns); err != nil {
		return nil, err
	}

	conn, err := (&net.Dialer{Timeout: waitTimeout}).DialContext(ctx, "tcp", address)
	return conn, errors.Join(err, netns.Set(own))
}
