//go:build linux

package realnode

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/spillway-dev/spillway/e2e/lab/realnode/nodespec"
)

// initHandle sends startup phases to a node's init process. The node exits if in is closed before the last phase.
type initHandle struct {
	pid int
	in  io.WriteCloser
}

func (s *initHandle) send(phase string) error {
	if _, err := fmt.Fprintln(s.in, phase); err != nil {
		return fmt.Errorf("send phase %s to the node: %w", phase, err)
	}
	return nil
}

// launch starts a node's init process, with in as its stdin, and returns its host PID. For the role Images, it blocks
// until the import is done.
func launch(ctx context.Context, nodeInit string, spec nodespec.Spec, in *os.File) (int, error) {
	if err := os.MkdirAll(filepath.Join(spec.Dir, "log"), 0o755); err != nil {
		return 0, fmt.Errorf("create directory of %s: %w", spec.Hostname, err)
	}

	file := filepath.Join(spec.Dir, "spec.json")
	if err := spec.Write(file); err != nil {
		return 0, err
	}

	var stdout, stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, nodeInit, "launch", file)
	cmd.Env = append(os.Environ(), nodespec.EnvLab+"="+spec.Lab, nodespec.EnvNode+"="+spec.Dir)
	cmd.Stdout = &stdout
	cmd.Stderr = &stderr
	if in != nil {
		cmd.Stdin = in
	}
	if err := cmd.Run(); err != nil {
		return 0, fmt.Errorf("start %s: %w: %s%s", spec.Hostname, err, stderr.String(), tailLog(filepath.Join(spec.Dir, "log", "init.log")))
	}

	pid, err := strconv.Atoi(strings.TrimSpace(stdout.String()))
	if err != nil {
		return 0, fmt.Errorf("start %s: %w", spec.Hostname, err)
	}

	_ = os.WriteFile(filepath.Join(spec.Dir, initPIDFile), []byte(strconv.Itoa(pid)), 0o644) // only a cache for findInitPID
	return pid, nil
}

// launchPhased starts a node or router that waits for its startup phases.
func launchPhased(ctx context.Context, nodeInit string, spec nodespec.Spec) (*initHandle, error) {
	r, w, err := os.Pipe()
	if err != nil {
		return nil, fmt.Errorf("start %s: %w", spec.Hostname, err)
	}
	defer r.Close()

	pid, err := launch(ctx, nodeInit, spec, r)
	if err != nil {
		w.Close()
		return nil, err
	}
	return &initHandle{pid: pid, in: w}, nil
}

// tailLog returns the end of a log file, for error messages.
func tailLog(file string) string {
	const maxBytes = 2000
	data, err := os.ReadFile(file)
	if err != nil {
		return ""
	}
	return string(data[max(0, len(data)-maxBytes):])
}

// writeFiles writes files under dir, creating directories as needed.
func writeFiles(dir string, files map[string]string) error {
	for name, content := range files {
		file := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
			return fmt.Errorf("write files of a node: %w", err)
		}
		if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
			return fmt.Errorf("write files of a node: %w", err)
		}
	}
	return nil
}
