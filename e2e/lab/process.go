//go:build linux

package lab

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/spillway-dev/spillway/e2e/lab/tuning"
)

// Process describes a program to run; see Lab.Start.
type Process struct {
	// Name is used in messages and for the log file. It must be unique in the lab.
	Name string
	// Path of the program.
	Path string
	Args []string
	// Env is added to the caller's environment.
	Env []string
	// Dir is the working directory. The default is the state directory.
	Dir string

	tuned       bool // a Kubernetes component; see package tuning
	prioritized bool // an API server
	light       bool // a process of a light cluster
}

// Proc is a process of a lab. It runs in its own session (so Ctrl-C reaches only the owner), carries the lab's mark and
// terminates with the lab. It is safe for concurrent use.
type Proc struct {
	spec Process
	log  string

	mu      sync.Mutex // guards run and stuck
	run     *run
	stuck   error       // see restartIfStuck
	onStart func(*Proc) // called after each start
}

// run is one execution of a Proc.
type run struct {
	process ProcessState
	cmd     *exec.Cmd     // nil if another process started it
	done    chan struct{} // closed after cmd.Wait
	stopped bool          // guarded by Proc.mu; Kill or Stop was called
}

// stopGracePeriod is how long Stop waits between SIGTERM and SIGKILL.
const stopGracePeriod = 10 * time.Second

func startProcess(dir, mark string, spec Process, onStart func(*Proc)) (*Proc, error) {
	spec.Dir = cmp.Or(spec.Dir, dir)
	spec.Env = append(cleanEnv(os.Environ()), append(spec.Env, markEnv+"="+mark)...)
	p := &Proc{spec: spec, log: filepath.Join(dir, "log", spec.Name+".log"), onStart: onStart}
	return p, p.start()
}

// cleanEnv drops variables that would affect the components: HTTP proxies, KUBECONFIG, etcd flags, and the mark of any
// lab that the caller belongs to.
func cleanEnv(env []string) []string {
	var kept []string
	for _, kv := range env {
		key, _, _ := strings.Cut(kv, "=")
		switch strings.ToUpper(key) {
		case "HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY", "KUBECONFIG", markEnv:
			continue
		}
		if !strings.HasPrefix(key, "ETCD_") { // etcd reads its flags from these
			kept = append(kept, kv)
		}
	}

	return kept
}

func (p *Proc) start() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.startLocked()
}

func (p *Proc) startLocked() error {
	if p.run != nil && !p.run.hasExited() {
		return nil
	}

	logFile, err := os.OpenFile(p.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return fmt.Errorf("open the log of %s: %w", p.spec.Name, err)
	}
	defer logFile.Close()

	cmd := exec.Command(p.spec.Path, p.spec.Args...)
	cmd.Env = p.spec.Env
	cmd.Dir = p.spec.Dir
	cmd.Stdout = logFile
	cmd.Stderr = logFile
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := p.spec.start(cmd); err != nil {
		return fmt.Errorf("start %s: %w", p.spec.Name, err)
	}

	r := &run{cmd: cmd, done: make(chan struct{}), process: ProcessState{Name: p.spec.Name, PID: cmd.Process.Pid}}
	r.process.Start, _ = startTime(r.process.PID)
	p.run = r
	go func() {
		_ = cmd.Wait() // its state is kept in cmd
		close(r.done)
		p.restartIfStuck(r)
	}()

	if p.onStart != nil {
		p.onStart(p)
	}
	return nil
}

// restartIfStuck restarts a controller that exited because it could not stop after losing its Lease, as the kubelet
// would. Lab.Down reports it. Any other exit is final, so that tests notice crashes.
func (p *Proc) restartIfStuck(r *run) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.run != r || r.stopped {
		return
	}

	err := stuckLeader(p.log)
	if err == nil {
		return
	}

	p.stuck = errors.Join(p.stuck, err)
	fmt.Fprintf(os.Stderr, "restarting %s, which could not stop after losing its Lease; see %s\n", p.spec.Name, p.log)
	if err := p.startLocked(); err != nil {
		fmt.Fprintln(os.Stderr, err)
	}
}

// markStopped returns the current run, which is then not restarted.
func (p *Proc) markStopped() *run {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.run.stopped = true
	return p.run
}

func (p Process) start(cmd *exec.Cmd) error {
	if p.light {
		cmd.Env = slices.Concat(cmd.Env, lightEnv())
		err := cmd.Start()
		if err == nil {
			lowerPriority(cmd.Process.Pid)
		}
		return err
	}

	if !p.tuned {
		return cmd.Start()
	}

	cmd.Env = slices.Concat(cmd.Env, tuning.Env())
	err := tuning.WithTimerSlack(cmd.Start)
	if err == nil && p.prioritized {
		tuning.RaisePriority(cmd.Process.Pid)
	}
	return err
}

func (r *run) hasExited() bool {
	if r.cmd == nil {
		return !r.process.running()
	}
	select {
	case <-r.done:
		return true
	default:
		return false
	}
}

func (p *Proc) current() *run {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.run
}

// Name returns the name that the process was started with.
func (p *Proc) Name() string { return p.spec.Name }

// Log returns the path of the process's log. A restart appends to it.
func (p *Proc) Log() string { return p.log }

// PID returns the process ID, even after the process has exited.
func (p *Proc) PID() int { return p.current().process.PID }

// Running reports whether the process is running.
func (p *Proc) Running() bool { return !p.current().hasExited() }

// Done returns a channel that is closed when the current run exits. Only the process that started p may call Done, Kill
// or Stop.
func (p *Proc) Done() <-chan struct{} { return p.current().done }

// Kill sends SIGKILL and waits for the process to exit. It is not an error if the process has already exited.
func (p *Proc) Kill() error {
	r := p.markStopped()
	if err := r.cmd.Process.Kill(); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return fmt.Errorf("kill %s: %w", p.spec.Name, err)
	}
	<-r.done
	return nil
}

// Stop sends SIGTERM and waits. It kills the process after 10 seconds or when ctx is done.
func (p *Proc) Stop(ctx context.Context) error {
	r := p.markStopped()
	if err := r.cmd.Process.Signal(syscall.SIGTERM); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return fmt.Errorf("stop %s: %w", p.spec.Name, err)
	}

	ctx, cancel := context.WithTimeout(ctx, stopGracePeriod)
	defer cancel()

	select {
	case <-r.done:
		return nil
	case <-ctx.Done():
		return p.Kill()
	}
}

// Restart kills the process if it is running and starts it again with the same arguments.
func (p *Proc) Restart() error {
	if err := p.Kill(); err != nil {
		return err
	}
	return p.start()
}

// Usage returns the resource usage of the current run, or its total if it has exited.
func (p *Proc) Usage() (Usage, error) {
	r := p.current()
	if !r.hasExited() {
		if u, err := readUsage(r.process.PID); err == nil {
			return u, nil
		}
	}
	if r.cmd == nil {
		return Usage{}, fmt.Errorf("%s has exited: its usage is available only to the process that started it", p.spec.Name)
	}

	<-r.done // the process may have just exited
	state := r.cmd.ProcessState
	u := Usage{CPU: state.UserTime() + state.SystemTime()}
	if ru, ok := state.SysUsage().(*syscall.Rusage); ok {
		u.PeakRSS = ru.Maxrss << 10
	}
	return u, nil
}

// exitError describes an unexpected exit, with the tail of the log.
func (p *Proc) exitError() error {
	return fmt.Errorf("%s exited (%s); last lines of %s:\n%s",
		p.spec.Name, p.current().cmd.ProcessState, p.log, tail(p.log, 10))
}

// tail returns the last n lines of a file.
func tail(path string, n int) string {
	f, err := os.Open(path)
	if err != nil {
		return err.Error()
	}
	defer f.Close()

	if info, err := f.Stat(); err == nil && info.Size() > 16<<10 {
		_, _ = f.Seek(-16<<10, io.SeekEnd)
	}

	data, _ := io.ReadAll(f)
	lines := bytes.Split(bytes.TrimSpace(data), []byte("\n"))
	return string(bytes.Join(lines[max(0, len(lines)-n):], []byte("\n")))
}
