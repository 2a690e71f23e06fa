//go:build linux

package compile

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"sync"
	"syscall"
	"time"
)

// gracePeriod is how long an interrupted program has to clean up.
const gracePeriod = 5 * time.Second

// Program is a command that is terminated together with its child processes. Signaling only the go command is not
// enough, because it waits for its compilers.
type Program struct {
	*exec.Cmd
	// LowPriority runs the program at the lowest CPU priority until RestorePriority is called.
	LowPriority bool

	mu      sync.Mutex // guards running and, once Run is called, LowPriority
	running *os.Process
}

// Command returns a Program that runs in its own session. When ctx is done, its process group receives SIGINT.
func Command(ctx context.Context, name string, args ...string) *Program {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Pdeathsig: syscall.SIGTERM}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGINT) }
	cmd.WaitDelay = gracePeriod
	return &Program{Cmd: cmd}
}

// Run runs the program and removes its temporary files. If the program fails, Run kills the rest of its process group.
func (p *Program) Run() error {
	work, err := os.MkdirTemp("", "spillway-demo-")
	if err != nil {
		return fmt.Errorf("create directory for %s: %w", p.Path, err)
	}
	defer os.RemoveAll(work)

	if p.Env == nil {
		p.Env = os.Environ()
	}

	p.Env = append(p.Env, "GOTMPDIR="+work)
	if err := p.Start(); err != nil {
		return err
	}

	p.mu.Lock()
	p.running = p.Process
	if p.LowPriority {
		p.setNiceLocked(19)
	}
	p.mu.Unlock()

	err = p.Wait()
	p.mu.Lock()
	p.running = nil
	p.mu.Unlock()
	if err != nil {
		_ = syscall.Kill(-p.Process.Pid, syscall.SIGKILL) // kill processes that ignored SIGINT
	}
	return err
}

// output is like Run, but also returns the program's stdout.
func (p *Program) output() (string, error) {
	var out bytes.Buffer
	p.Stdout = &out
	err := p.Run()
	return out.String(), err
}

// RestorePriority restores normal CPU priority, which requires root. It may be called at any time.
func (p *Program) RestorePriority() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.LowPriority = false
	if p.running != nil {
		p.setNiceLocked(0)
	}
}

// setNiceLocked sets the nice value of the process group, from -20 (highest priority) to 19.
func (p *Program) setNiceLocked(nice int) {
	_ = syscall.Setpriority(syscall.PRIO_PGRP, p.running.Pid, nice)
	// With autogroup scheduling, Linux divides CPU time between sessions first, and the nice value only applies within
	// a session.
	_ = os.WriteFile("/proc/"+strconv.Itoa(p.running.Pid)+"/autogroup", []byte(strconv.Itoa(nice)), 0)
}
