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

// letGo is how long an interrupted program may take to tidy up.
const letGo = 5 * time.Second

// Program is a command that ends together with all that it has started: the go command, for one, waits for its compilers.
type Program struct {
	*exec.Cmd
	// Yields says that everything else on this machine goes first, until Hurry is called.
	Yields bool

	mu      sync.Mutex // guards what follows
	running *os.Process
}

// Command prepares a program in a session of its own. When ctx is done, everything in that session is interrupted.
func Command(ctx context.Context, name string, args ...string) *Program {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Pdeathsig: syscall.SIGTERM}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGINT) }
	cmd.WaitDelay = letGo
	return &Program{Cmd: cmd}
}

// Run returns when the program has ended, and nothing of it is left. Its temporary files go, too.
func (p *Program) Run() error {
	work, err := os.MkdirTemp("", "spillway-demo-")
	if err != nil {
		return fmt.Errorf("make a folder for %s: %w", p.Path, err)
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
	if p.Yields {
		p.weighLocked(19)
	}
	p.mu.Unlock()
	err = p.Wait()
	p.mu.Lock()
	p.running = nil
	p.mu.Unlock()
	if err != nil {
		_ = syscall.Kill(-p.Process.Pid, syscall.SIGKILL) // whoever did not heed the interruption
	}
	return err
}

// output is Run with what the program printed.
func (p *Program) output() (string, error) {
	var out bytes.Buffer
	p.Stdout = &out
	err := p.Run()
	return out.String(), err
}

// Hurry ends the yielding, which only root can do. It may be called at any time.
func (p *Program) Hurry() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.Yields = false
	if p.running != nil {
		p.weighLocked(0)
	}
}

// weighLocked sets what share of the processors it gets when others want them, too: from -20, the most, to 19.
func (p *Program) weighLocked(nice int) {
	_ = syscall.Setpriority(syscall.PRIO_PGRP, p.running.Pid, nice)
	// Linux shares processors between sessions first, and heeds the number above only within one.
	_ = os.WriteFile("/proc/"+strconv.Itoa(p.running.Pid)+"/autogroup", []byte(strconv.Itoa(nice)), 0)
}
