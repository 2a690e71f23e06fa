//go:build linux

package lab

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/spillway-dev/spillway/internal/runtime/leader"
)

// stuckLeader returns an error if a log ends with the exit of a leader that could not stop. The error includes the end of
// the log, which has the goroutine dump.
func stuckLeader(log string) error {
	if !strings.HasSuffix(tail(log, 1), leader.ErrStuck.Error()) {
		return nil
	}
	text, _ := os.ReadFile(log) // tail has just read it
	if i := bytes.LastIndex(text, []byte("goroutine profile")); i >= 0 {
		text = text[i:]
	}
	return fmt.Errorf("%s: %w:\n%s", log, leader.ErrStuck, bytes.ReplaceAll(text, []byte(`\n`), []byte("\n")))
}

// stuckLeaders returns an error for each leader that could not stop: of the lab's processes, and of the pods that still
// exist.
func (l *Lab) stuckLeaders(procs []*Proc) error {
	var errs []error
	for _, p := range procs {
		p.mu.Lock()
		errs = append(errs, p.stuck)
		p.mu.Unlock()
	}

	for _, dir := range nodeLogDirs(l.Name()) {
		logs, _ := filepath.Glob(filepath.Join(dir, "pods", SpillwayNamespace+"_*", "*", "*.log"))
		for _, log := range logs {
			errs = append(errs, stuckLeader(log))
		}
	}
	return errors.Join(errs...)
}
