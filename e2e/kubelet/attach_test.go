//go:build linux

package kubelet

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/remotecommand"

	"github.com/google/go-cmp/cmp"

	"github.com/spillway-dev/spillway/e2e/framework"
)

func (f *fixture) testAttach(t *testing.T) {
	for _, protocol := range protocols() {
		t.Run(protocol, func(t *testing.T) {
			f.attachStdin(t, protocol, "reader", "hello "+protocol+"\n", "hello "+protocol)
			f.attachTTY(t, protocol)
		})
	}
}

// attachStdin attaches to a container of the pod "tool", writes input and waits for want in the output.
func (f *fixture) attachStdin(t *testing.T, protocol, container, input, want string) {
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()

	in, stdin := io.Pipe()
	defer stdin.Close()

	var out syncBuffer
	done := make(chan error, 1)
	go func() {
		done <- f.home.attach(ctx, protocol, "tool", container, remotecommand.StreamOptions{Stdin: in, Stdout: &out, Stderr: io.Discard})
	}()
	if _, err := io.WriteString(stdin, input); err != nil {
		t.Fatal(err)
	}
	if err := out.waitFor(ctx, want); err != nil {
		t.Error(err)
	}

	cancel() // the container keeps running
	if err := waitForResult(done, waitTimeout); err == nil {
		t.Error("attach to a running container returned no error after cancellation")
	}
}

// attachTTY attaches to a container that has a TTY.
func (f *fixture) attachTTY(t *testing.T, protocol string) {
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()

	in, stdin := io.Pipe()
	defer stdin.Close()

	var out syncBuffer
	width := uint16(70 + len(protocol))
	resize := make(sizeQueue, 1)
	defer close(resize)

	resize <- remotecommand.TerminalSize{Width: width, Height: 20}
	done := make(chan error, 1)
	go func() {
		done <- f.home.attach(ctx, protocol, "tool", "terminal",
			remotecommand.StreamOptions{Stdin: in, Stdout: &out, Tty: true, TerminalSizeQueue: resize})
	}()
	if err := out.waitFor(ctx, fmt.Sprintf("size %dx20", width)); err != nil {
		t.Error(err)
	}
	if _, err := io.WriteString(stdin, protocol+"\n"); err != nil {
		t.Fatal(err)
	}

	if err := out.waitFor(ctx, "you said "+protocol); err != nil {
		t.Error(err)
	}

	cancel()
	_ = waitForResult(done, waitTimeout) // canceled above
}

// testDebug checks that an ephemeral container added at home runs in the peer, appears in the pod's status, and can be
// attached to.
func (f *fixture) testDebug(t *testing.T) {
	pods := f.Home.CoreV1().Pods(namespace)
	p, err := pods.Get(t.Context(), "network", metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}

	p.Spec.EphemeralContainers = append(p.Spec.EphemeralContainers, corev1.EphemeralContainer{
		EphemeralContainerCommon: corev1.EphemeralContainerCommon{
			Name: "debugger", Image: container("").Image, ImagePullPolicy: framework.PullPolicy(), Args: []string{"copy"}, Stdin: true,
		},
		TargetContainerName: "echo",
	})

	if _, err := pods.UpdateEphemeralContainers(t.Context(), p.Name, p, metav1.UpdateOptions{}); err != nil {
		t.Fatal(err)
	}

	framework.Eventually(t, waitTimeout, "the debugging container runs", func(ctx context.Context) error {
		p, err := pods.Get(ctx, "network", metav1.GetOptions{})
		if err != nil {
			return err
		}
		if all := p.Status.EphemeralContainerStatuses; len(all) != 1 || all[0].State.Running == nil {
			return fmt.Errorf("ephemeral containers are %+v", all)
		}
		return nil
	})

	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()

	in, stdin := io.Pipe()
	defer stdin.Close()

	var out syncBuffer
	done := make(chan error, 1)
	go func() {
		done <- f.home.attach(ctx, webSocketProtocol, "network", "debugger", remotecommand.StreamOptions{Stdin: in, Stdout: &out})
	}()
	if _, err := io.WriteString(stdin, "anybody there\n"); err != nil {
		t.Fatal(err)
	}
	if err := out.waitFor(ctx, "anybody there"); err != nil {
		t.Error(err)
	}

	cancel()
	_ = waitForResult(done, waitTimeout) // canceled above
}

// testCopy runs kubectl cp with a small file in both directions, and uploads a large one (1 GiB in the long form).
func (f *fixture) testCopy(t *testing.T) {
	dir := t.TempDir()
	size := framework.ShortOrLong[int64](128<<20, 1<<30)
	small := filepath.Join(dir, "small")
	back := filepath.Join(dir, "back")
	big := filepath.Join(dir, "big")

	want := []byte{0, 1, 2, 0xff, '\n', '\r', 4}
	if err := os.WriteFile(small, want, 0o644); err != nil {
		t.Fatal(err)
	}
	if err := writeSparseFile(big, size); err != nil {
		t.Fatal(err)
	}

	for _, args := range [][]string{{small, "tool:/tmp/small"}, {"tool:/tmp/small", back}} {
		if out, err := f.kubectl(t, f.home, append([]string{"cp", "-c", "main"}, args...)...).CombinedOutput(); err != nil {
			t.Fatalf("cp %v: %v\n%s", args, err, out)
		}
	}

	got, err := os.ReadFile(back)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("round trip: -want +got:\n%s", diff)
	}

	cp := f.kubectl(t, f.home, "cp", "-c", "main", big, "tool:/tmp/big")
	cp.Env = append(cp.Environ(), "KUBECTL_REMOTE_COMMAND_WEBSOCKETS=false") // SPDY takes half as long
	if out, err := cp.CombinedOutput(); err != nil {
		t.Fatalf("cp of %d MiB: %v\n%s", size>>20, err, out)
	}

	file, err := os.Open(big)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()

	sum, err := checksum(file)
	if err != nil {
		t.Fatal(err)
	}

	remoteSum, err := f.provider.output(t.Context(), "sum", "/tmp/big")
	if err != nil || remoteSum != sum {
		t.Errorf("checksum of the copy is %q, want %q: %v", remoteSum, sum, err)
	}
	if _, err := f.provider.output(t.Context(), "rm", "/tmp/big"); err != nil {
		t.Error(err)
	}
}

// writeSparseFile creates a sparse file of the given size with data at its start and end.
func writeSparseFile(path string, size int64) error {
	file, err := os.Create(path)
	if err != nil {
		return err
	}
	defer file.Close()

	const part = 1 << 20
	for _, offset := range []int64{0, size - part} {
		if _, err := file.Seek(offset, io.SeekStart); err != nil {
			return err
		}
		if _, err := io.CopyN(file, randomBytes(), part); err != nil {
			return err
		}
	}

	return nil
}
