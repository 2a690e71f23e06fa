//go:build linux

package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

// Down stops the lab and removes everything except the cached binaries. It is idempotent and works on a partially
// started lab. It also returns leader.ErrStuck if a controller could not stop after losing its Lease, so that the test fails.
func (l *Lab) Down(ctx context.Context) error {
	l.mu.Lock()
	if l.down {
		l.mu.Unlock()
		return nil
	}

	procs := l.procs
	l.mu.Unlock()

	// Stop in reverse order and before the clusters, which these processes may need for a graceful shutdown.
	var errs []error
	for i := len(procs) - 1; i >= 0; i-- {
		errs = append(errs, procs[i].Stop(ctx))
	}

	stuck := l.stuckLeaders(procs)
	if l.attached {
		return errors.Join(append(errs, stuck)...)
	}

	errs = append(errs, removeLab(ctx, l.Name()))
	for _, c := range l.clusters {
		c.close()
	}

	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("tear down lab %s: %w", l.Name(), err)
	}

	l.mu.Lock()
	l.down = true
	l.mu.Unlock()
	return errors.Join(stuck, l.lock.Close())
}

// Sweep removes this user's labs whose owner has exited. It skips labs with a running owner.
func Sweep(ctx context.Context) error {
	names, err := Names()
	if err != nil {
		return err
	}
	var errs []error
	for _, name := range names {
		errs = append(errs, sweep(ctx, name))
	}
	errs = append(errs, sweepTempDirs())
	return errors.Join(errs...)
}

func sweep(ctx context.Context, name string) error {
	lock, err := lockOrphaned(ctx, name)
	if errors.Is(err, errLocked) || errors.Is(err, os.ErrNotExist) {
		return nil // still owned, or already removed
	}
	if err != nil {
		return fmt.Errorf("inspect lab %s: %w", name, err)
	}
	defer lock.Close()
	return removeLab(ctx, name)
}

// lockOrphaned locks a lab whose owner has exited. It waits for processes that may briefly hold the lock: a child that
// the owner was starting, or another sweeper.
func lockOrphaned(ctx context.Context, name string) (*os.File, error) {
	path := filepath.Join(Dir(name), lockFile)
	lock, err := tryLock(path)
	if !errors.Is(err, errLocked) {
		return lock, err
	}
	if s, stateErr := ReadState(name); stateErr != nil || s.Owner.running() {
		return nil, err
	}

	ctx, cancel := context.WithTimeout(ctx, killTimeout)
	defer cancel()

	_ = poll(ctx, 10*time.Millisecond, func(context.Context) (bool, error) {
		lock, err = tryLock(path)
		return !errors.Is(err, errLocked), err
	})
	return lock, err // result of the last attempt
}

// sweepTempDirs removes temporary state directories whose owner exited while creating or removing them.
func sweepTempDirs() error {
	remaining, err := filepath.Glob(filepath.Join(Root(), ".new-*"))
	if err != nil {
		return err
	}

	var errs []error
	for _, dir := range remaining {
		if info, err := os.Stat(dir); err == nil && time.Since(info.ModTime()) > time.Minute {
			errs = append(errs, os.RemoveAll(dir))
		}
	}
	return errors.Join(errs...)
}

// ErrInUse means that a lab is owned by a running process that does not accept shutdown requests.
var ErrInUse = errors.New("the lab is in use")

// ownerShutdownTimeout is how long an owner may take to shut down its lab after SIGTERM.
const ownerShutdownTimeout = 60 * time.Second

// DownNamed removes the named lab, regardless of its owner and state. An owner that serves (see Options.Serve) is asked
// to shut it down. Any other running owner causes ErrInUse, or is killed if force is set.
func DownNamed(ctx context.Context, name string, force bool) error {
	if _, err := os.Stat(Dir(name)); err != nil {
		remaining, _ := markedProcesses(name)
		if len(remaining) == 0 {
			return fmt.Errorf("%w: %s", ErrNotFound, name)
		}
		return removeLab(ctx, name)
	}

	if IsAlive(name) {
		if err := terminateOwner(ctx, name, force); err != nil {
			return err
		}
	}
	return sweep(ctx, name)
}

func terminateOwner(ctx context.Context, name string, force bool) error {
	s, err := ReadState(name)
	if errors.Is(err, ErrNotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	if !s.Serve && !force {
		return fmt.Errorf("%w: lab %s belongs to process %s, which is still running; stop it first, or force the removal",
			ErrInUse, name, s.Owner)
	}
	if !s.Owner.running() {
		return nil
	}

	signal := syscall.SIGTERM
	if !s.Serve {
		signal = syscall.SIGKILL
	}
	if err := syscall.Kill(s.Owner.PID, signal); err != nil && !errors.Is(err, syscall.ESRCH) {
		return fmt.Errorf("terminate the owner of lab %s, process %s: %w", name, s.Owner, err)
	}

	wait, cancel := context.WithTimeout(ctx, ownerShutdownTimeout)
	defer cancel()

	err = poll(wait, 50*time.Millisecond, func(context.Context) (bool, error) { return !IsAlive(name), nil })
	if err == nil {
		return nil
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	if err := s.Owner.kill(); err != nil {
		return err
	}

	return poll(ctx, 50*time.Millisecond, func(context.Context) (bool, error) { return !IsAlive(name), nil })
}

// removeLab removes a lab whose owner has exited or is the caller: first its processes, then the kernel state of real
// nodes, then its files.
func removeLab(ctx context.Context, name string) error {
	if err := killMarked(ctx, name); err != nil {
		return err
	}
	if err := cleanReal(ctx, name); err != nil {
		return fmt.Errorf("remove the real nodes of lab %s: %w", name, err)
	}
	if err := killMarked(ctx, name); err != nil {
		return err
	}
	if err := removeDir(name); err != nil {
		return fmt.Errorf("remove the files of lab %s: %w", name, err)
	}

	_ = os.Remove(Root()) // succeeds only if this was the last lab
	return nil
}

// killTimeout is how long killed processes may take to exit.
const killTimeout = 30 * time.Second

// killMarked kills the lab's processes repeatedly until none is left, because a dying process may have just started
// another.
func killMarked(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, killTimeout)
	defer cancel()

	return poll(ctx, 20*time.Millisecond, func(context.Context) (bool, error) {
		remaining, err := markedProcesses(name)
		if err != nil || len(remaining) == 0 {
			return err == nil, err
		}

		var names []string
		for _, p := range remaining {
			names = append(names, p.String())
			err = errors.Join(err, p.kill())
		}
		return false, errors.Join(err, fmt.Errorf("still running: %s", strings.Join(names, ", ")))
	})
}

// kill kills the process unless it has exited or its PID was reused.
func (p ProcessState) kill() error {
	if !p.running() {
		return nil
	}
	if err := syscall.Kill(p.PID, syscall.SIGKILL); err != nil && !errors.Is(err, syscall.ESRCH) {
		return fmt.Errorf("kill %s: %w", p, err)
	}
	return nil
}
