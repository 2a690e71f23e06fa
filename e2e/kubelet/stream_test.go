//go:build linux

package kubelet

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/url"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/tools/remotecommand"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
)

// The two protocols of client-go's executors and forwarders.
const (
	webSocketProtocol = "websocket"
	spdyProtocol      = "spdy"
)

func protocols() []string { return []string{webSocketProtocol, spdyProtocol} }

func (e endpoint) url(pod, sub string, options runtime.Object) *url.URL {
	return e.kube.CoreV1().RESTClient().Post().Resource("pods").Namespace(e.namespace).Name(pod).SubResource(sub).
		VersionedParams(options, scheme.ParameterCodec).URL()
}

func (e endpoint) executor(protocol string, u *url.URL) (remotecommand.Executor, error) {
	if protocol == webSocketProtocol {
		return remotecommand.NewWebSocketExecutor(e.config, "GET", u.String())
	}
	return remotecommand.NewSPDYExecutor(e.config, "POST", u)
}

// run executes the app in a container.
func (e endpoint) run(ctx context.Context, protocol, pod, container string, s remotecommand.StreamOptions, args ...string) error {
	u := e.url(pod, "exec", &corev1.PodExecOptions{
		Container: container, Command: append([]string{"/app"}, args...),
		Stdin: s.Stdin != nil, Stdout: s.Stdout != nil, Stderr: s.Stderr != nil, TTY: s.Tty,
	})
	x, err := e.executor(protocol, u)
	if err != nil {
		return err
	}
	return x.StreamWithContext(ctx, s)
}

// attach attaches to a container's main process.
func (e endpoint) attach(ctx context.Context, protocol, pod, container string, s remotecommand.StreamOptions) error {
	u := e.url(pod, "attach", &corev1.PodAttachOptions{
		Container: container, Stdin: s.Stdin != nil, Stdout: s.Stdout != nil, Stderr: s.Stderr != nil, TTY: s.Tty,
	})
	x, err := e.executor(protocol, u)
	if err != nil {
		return err
	}
	return x.StreamWithContext(ctx, s)
}

// output executes the test app in the container "main" of the pod "tool" and returns its stdout.
func (e endpoint) output(ctx context.Context, args ...string) (string, error) {
	var out, stderr bytes.Buffer
	err := e.run(ctx, webSocketProtocol, "tool", "main", remotecommand.StreamOptions{Stdout: &out, Stderr: &stderr}, args...)
	if err != nil {
		err = fmt.Errorf("%w: %s", err, stderr.String())
	}
	return out.String(), err
}

// log returns a pod's complete log.
func (e endpoint) log(ctx context.Context, pod string, o *corev1.PodLogOptions) (string, error) {
	data, err := e.kube.CoreV1().Pods(e.namespace).GetLogs(pod, o).DoRaw(ctx)
	return string(data), err
}

// kubectl returns a kubectl command for the endpoint's cluster and namespace.
func (f *fixture) kubectl(t *testing.T, e endpoint, args ...string) *exec.Cmd {
	t.Helper()
	args = append([]string{"--context", e.context, "-n", e.namespace}, args...)
	if f.Lab == nil {
		return exec.CommandContext(t.Context(), "kubectl", args...)
	}

	path, err := lab.Binary(t.Context(), "kubectl", os.Stderr)
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), path, args...)
	cmd.Env = append(os.Environ(), "KUBECONFIG="+f.Lab.Kubeconfig())
	return cmd
}

// syncBuffer is a buffer that is safe for concurrent use.
type syncBuffer struct {
	mu   sync.Mutex // guards text
	text strings.Builder
}

func (b *syncBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

func (b *syncBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}

// waitFor waits until the buffer contains want.
func (b *syncBuffer) waitFor(ctx context.Context, want string) error {
	return framework.PollUntil(ctx, waitTimeout, func(context.Context) error {
		if got := b.String(); !strings.Contains(got, want) {
			return fmt.Errorf("no %q in %q", want, got)
		}
		return nil
	})
}

// sizeQueue is a remotecommand.TerminalSizeQueue.
type sizeQueue chan remotecommand.TerminalSize

func (s sizeQueue) Next() *remotecommand.TerminalSize {
	size, ok := <-s
	if !ok {
		return nil
	}
	return &size
}

// randomBytes returns the same pseudo-random stream as the test app's "bytes" command.
func randomBytes() io.Reader { return rand.NewChaCha8([32]byte{1}) }

// checksum returns the length and SHA-256 of r in the format of the test app's "sum" command.
func checksum(r io.Reader) (string, error) {
	h := sha256.New()
	n, err := io.Copy(h, r)
	return fmt.Sprintln(n, hex.EncodeToString(h.Sum(nil))), err
}

// waitForResult returns the error received from done, or an error after timeout.
func waitForResult(done <-chan error, timeout time.Duration) error {
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case err := <-done:
		return err
	case <-timer.C:
		return errors.New("timed out waiting for the stream to end")
	}
}
