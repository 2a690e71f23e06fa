package kernelvm

import (
	"bufio"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spillway-dev/spillway/e2e/lab/gobuild"
)

// vmTimeout bounds the VM's run, which takes 20 s on two idle cores.
const vmTimeout = 10 * time.Minute

// kernelCmdline is the guest's kernel command line. Without no_timer_check, the kernel counts timer ticks during boot
// and panics if a busy host delays them.
const kernelCmdline = "console=ttyS0 panic=-1 quiet no_timer_check"

func TestKernelWireGuard(t *testing.T) {
	qemu, err := exec.LookPath("qemu-system-x86_64")
	if err != nil {
		t.Skip("no qemu-system-x86_64 (Debian: qemu-system-x86): the kernel's WireGuard is not tried")
	}

	k := fetchKernel(t)
	dir := t.TempDir()
	guest := filepath.Join(dir, "guest")
	build := exec.CommandContext(t.Context(), "go", "build", "-o", guest, "./guest")
	build.Env = append(gobuild.Env(false), "GOOS=linux", "GOARCH=amd64")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build the guest: %v\n%s", err, out)
	}

	program, err := os.ReadFile(guest)
	if err != nil {
		t.Fatal(err)
	}

	initrd := filepath.Join(dir, "initrd")
	if err := os.WriteFile(initrd, buildInitramfs(t, program, k), 0o600); err != nil {
		t.Fatal(err)
	}

	console := boot(t, qemu, k.image, initrd)
	results := 0
	for line := range strings.Lines(console) {
		line = line[max(strings.Index(line, "vm-"), 0):] // terminal escape sequences may precede the marker
		verdict, rest, _ := strings.Cut(strings.TrimSpace(line), " ")
		name, detail, _ := strings.Cut(rest, ": ")
		switch verdict {
		case "vm-pass":
			t.Run(name, func(t *testing.T) { t.Log(detail) })
		case "vm-fail":
			t.Run(name, func(t *testing.T) { t.Error(detail) })
		default:
			continue
		}
		results++
	}

	if results < 2 || !strings.Contains(console, "vm-end") {
		t.Error("the guest did not finish")
	}
	if t.Failed() {
		t.Logf("console:\n%s", console)
	}
}

// boot runs the VM until it powers off, and returns its console output.
func boot(t *testing.T, qemu, kernel, initrd string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), vmTimeout)
	defer cancel()

	vm := exec.CommandContext(ctx, qemu, "-accel", "tcg", "-cpu", "max", "-smp", "2", "-m", "512", "-nographic",
		"-no-reboot", "-nic", "none",
		"-kernel", kernel, "-initrd", initrd, "-append", kernelCmdline)
	out, err := vm.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}

	vm.Stderr = os.Stderr
	start := time.Now()
	if err := vm.Start(); err != nil {
		t.Fatal(err)
	}

	var text strings.Builder
	lines := bufio.NewScanner(out)
	lines.Buffer(nil, 1<<20)
	for lines.Scan() {
		text.WriteString(lines.Text() + "\n")
	}

	if err := vm.Wait(); err != nil {
		t.Errorf("the VM exited after %v: %v", time.Since(start), err)
	}

	t.Logf("the machine ran for %v", time.Since(start).Round(time.Second))
	return text.String()
}
