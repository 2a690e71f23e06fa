//go:build linux

package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"github.com/spillway-dev/spillway/e2e/lab/realnode/nodespec"
	"github.com/spillway-dev/spillway/e2e/lab/tuning"
)

// restartDelay keeps a crash-looping component from using a whole core.
const restartDelay = time.Second

// retryTimeout is long enough for containerd to start on a busy machine.
const retryTimeout = 30 * time.Second

// component is a supervised process. Only the supervisor's goroutine accesses its fields.
type component struct {
	nodespec.Component
	pid         int  // 0 when not running
	keepRunning bool // restart the process when it exits
}

// supervisor is PID 1 of a node. One goroutine owns all state, and the others send it events.
type supervisor struct {
	spec       nodespec.Spec
	components []*component
	requests   chan request
	restarts   chan *component
}

func newSupervisor(spec nodespec.Spec) *supervisor {
	s := &supervisor{spec: spec, requests: make(chan request), restarts: make(chan *component)}
	for _, c := range spec.Components {
		s.components = append(s.components, &component{Component: c})
	}
	return s
}

func (s *supervisor) run() error {
	sigchld := make(chan os.Signal, 1)
	signal.Notify(sigchld, syscall.SIGCHLD)
	if err := s.startAfter(""); err != nil {
		return err
	}
	if s.spec.Role == nodespec.Images {
		return s.runCommands()
	}
	if err := serveControl(s.requests); err != nil {
		return err
	}

	phases := readPhases(os.Stdin)
	lastPhase := ""
	for {
		select {
		case <-sigchld:
			s.reap()
		case c := <-s.restarts:
			if c.keepRunning && c.pid == 0 {
				s.logError(s.start(c))
			}
		case r := <-s.requests:
			r.result <- s.handle(r)
		case phase, open := <-phases:
			if !open && lastPhase != nodespec.PhaseAPI {
				return errors.New("the parent exited before the node finished starting")
			}
			if !open {
				phases = nil
				continue
			}

			lastPhase = phase
			if err := s.enterPhase(phase); err != nil {
				return err
			}
		}
	}
}

func (s *supervisor) enterPhase(phase string) error {
	if phase == nodespec.PhaseNetwork {
		if err := writeSysctls(s.spec.DeviceSysctls); err != nil {
			return err
		}
	}
	if phase == nodespec.PhaseNetwork && s.spec.Rules != "" {
		if err := s.loadRules(); err != nil {
			return err
		}
	}

	return s.startAfter(phase)
}

func (s *supervisor) startAfter(phase string) error {
	for _, c := range s.components {
		if c.After != phase {
			continue
		}
		if err := s.start(c); err != nil {
			return err
		}
	}
	return nil
}

// start avoids os/exec, because PID 1 reaps every child and no other code may wait for one.
func (s *supervisor) start(c *component) error {
	log, err := os.OpenFile(filepath.Join("/var/log", c.Name+".log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return fmt.Errorf("open log of %s: %w", c.Name, err)
	}
	defer log.Close()

	null, err := os.Open(os.DevNull)
	if err != nil {
		return fmt.Errorf("open input of %s: %w", c.Name, err)
	}
	defer null.Close()

	var pid int
	fork := func() (err error) {
		pid, err = syscall.ForkExec(c.Args[0], c.Args, &syscall.ProcAttr{
			Dir:   "/",
			Env:   append(os.Environ(), tuning.Env()...),
			Files: []uintptr{null.Fd(), log.Fd(), log.Fd()},
			Sys:   &syscall.SysProcAttr{Setsid: true},
		})
		return err
	}

	if c.StartsPods { // pods would inherit the timer slack, though not the environment
		err = fork()
	} else {
		err = tuning.WithTimerSlack(fork)
	}
	if err != nil {
		return fmt.Errorf("start %s: %w", c.Name, err)
	}

	c.pid = pid
	c.keepRunning = true
	return nil
}

// reap collects all exited children, including orphans from containers.
func (s *supervisor) reap() {
	for {
		var status syscall.WaitStatus
		pid, err := syscall.Wait4(-1, &status, syscall.WNOHANG, nil)
		if errors.Is(err, syscall.EINTR) {
			continue
		}
		if err != nil || pid <= 0 {
			return
		}
		s.handleExit(pid, status)
	}
}

func (s *supervisor) handleExit(pid int, status syscall.WaitStatus) {
	for _, c := range s.components {
		if c.pid != pid {
			continue
		}
		c.pid = 0
		fmt.Fprintf(os.Stderr, "%s exited: code %d, signal %d\n", c.Name, status.ExitStatus(), status.Signal())
		if c.keepRunning {
			time.AfterFunc(restartDelay, func() { s.restarts <- c })
		}
	}
}

// handle executes a request from the control socket.
func (s *supervisor) handle(r request) error {
	for _, c := range s.components {
		if c.Name != r.component {
			continue
		}

		c.keepRunning = false
		if err := s.kill(c); err != nil {
			return err
		}
		if r.verb == nodespec.VerbRestart {
			return s.start(c)
		}
		return nil
	}

	return fmt.Errorf("no component %q on this node", r.component)
}

// kill kills c and waits for it to exit. It uses SIGKILL, because labs test that components recover from crashes.
func (s *supervisor) kill(c *component) error {
	if c.pid == 0 {
		return nil
	}
	if err := syscall.Kill(c.pid, syscall.SIGKILL); err != nil {
		return fmt.Errorf("kill %s: %w", c.Name, err)
	}

	var status syscall.WaitStatus
	for {
		_, err := syscall.Wait4(c.pid, &status, 0, nil)
		if !errors.Is(err, syscall.EINTR) {
			break
		}
	}

	c.pid = 0
	return nil
}

func (s *supervisor) loadRules() error {
	// The supervisor's loop is not reaping while this runs, so os/exec may wait for its own child.
	out, err := exec.Command("nft", "-f", s.spec.Rules).CombinedOutput()
	if err != nil {
		return fmt.Errorf("load %s: %w: %s", s.spec.Rules, err, out)
	}
	return nil
}

// runCommands implements the role Images: it runs the spec's commands, then stops the components gracefully so that
// they flush their databases.
func (s *supervisor) runCommands() error {
	if err := waitForSocket(s.spec.Await); err != nil {
		return err
	}

	for _, args := range s.spec.Run {
		out, err := exec.Command(args[0], args[1:]...).CombinedOutput()
		if err != nil {
			return fmt.Errorf("run %v: %w: %s", args, err, out)
		}
	}

	for _, c := range s.components {
		if err := syscall.Kill(c.pid, syscall.SIGTERM); err != nil {
			return fmt.Errorf("stop %s: %w", c.Name, err)
		}
		var status syscall.WaitStatus
		if _, err := syscall.Wait4(c.pid, &status, 0, nil); err != nil {
			return fmt.Errorf("wait for %s: %w", c.Name, err)
		}
	}

	return nil
}

// waitForSocket waits until a Unix socket accepts connections.
func waitForSocket(socket string) error {
	err := retry(func() error {
		conn, err := net.Dial("unix", socket)
		if err != nil {
			return err
		}
		return conn.Close()
	})
	if err != nil {
		return fmt.Errorf("wait for %s: %w", socket, err)
	}

	return nil
}

// retry calls f until it succeeds, and returns the last error after retryTimeout.
func retry(f func() error) error {
	ticker := time.NewTicker(10 * time.Millisecond)
	defer ticker.Stop()
	for deadline := time.Now().Add(retryTimeout); ; <-ticker.C {
		err := f()
		if err == nil || time.Now().After(deadline) {
			return err
		}
	}
}

func (s *supervisor) logError(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
	}
}

// readPhases sends each line of in to the returned channel, and closes the channel at EOF.
func readPhases(in io.Reader) <-chan string {
	phases := make(chan string)
	go func() {
		defer close(phases)
		lines := bufio.NewScanner(in)
		for lines.Scan() {
			phases <- lines.Text()
		}
	}()
	return phases
}
