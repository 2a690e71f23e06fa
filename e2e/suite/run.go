//go:build linux

package main

import (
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

	"github.com/spillway-dev/spillway/e2e/framework"
)

// runner runs the tests of packages.
type runner struct {
	options
	work     string // directory for test binaries; kept between runs so that the go command can skip relinking
	reporter *reporter
	pair     *sharedPair
	// environment points the tests to the prebuilt binaries.
	environment []string
	// onPass, if set, is called for each package that has passed.
	onPass func(result)
}

// runAll runs all packages, as many at a time as fit. If ctx is canceled, it kills the running ones and returns all
// unfinished packages as missed.
func (r *runner) runAll(ctx context.Context, waiting []testPackage, capacity requirements) (done []result, missed []string) {
	for _, p := range waiting {
		r.pair.addUsers(p.requirements, 1)
	}

	finished := make(chan result)
	var running []testPackage
	for {
		if i := nextRunnable(waiting, requirementsOf(running), capacity); i >= 0 && ctx.Err() == nil {
			p := waiting[i]
			waiting = slices.Delete(waiting, i, i+1)
			running = append(running, p)
			r.reporter.logf("%s …  (%d run)", p.name(), len(running))
			go func() { finished <- r.runPackage(ctx, p) }()
			continue
		}

		if len(running) == 0 {
			break
		}

		res := <-finished
		running = slices.DeleteFunc(running, func(p testPackage) bool { return p.name() == res.path })
		if ctx.Err() != nil {
			missed = append(missed, res.path)
			continue
		}

		r.reporter.packageDone(res)
		if r.onPass != nil && !res.failed() {
			r.onPass(res)
		}
		done = append(done, res)
	}

	for _, p := range waiting {
		missed = append(missed, p.name())
	}
	return done, missed
}

func requirementsOf(packages []testPackage) []requirements {
	out := make([]requirements, len(packages))
	for i, p := range packages {
		out[i] = p.requirements
	}
	return out
}

// runPackage runs the tests of a package, holding the shared pair if the package needs it.
func (r *runner) runPackage(ctx context.Context, p testPackage) result {
	start := time.Now()
	cpuBefore := machineCPUTime()
	environment, err := r.pair.acquire(ctx, p.requirements)
	res := result{path: p.name(), err: err}
	if err == nil {
		res = r.runTests(ctx, p, environment)
	}

	res.err = errors.Join(res.err, r.pair.release(ctx, p.requirements))
	if r.strict {
		res.err = errors.Join(res.err, res.skipError())
	}

	res.declared = p.takes
	res.took = time.Since(start)
	res.machineCPU = machineCPUTime() - cpuBefore
	return res
}

// runTests runs the test binary of a package and parses its output.
func (r *runner) runTests(ctx context.Context, p testPackage, environment []string) result {
	start := time.Now()
	res := result{path: p.name(), log: filepath.Join(r.logs, strings.NewReplacer("/", "-", " ", "-").Replace(p.name())+".log")}
	log, err := os.Create(res.log)
	if err != nil {
		res.err = err
		return res
	}
	defer log.Close()

	cmd := exec.CommandContext(ctx, p.binary, "-test.v=test2json", "-test.count=1", "-test.run="+p.pattern(r.run),
		"-test.timeout="+r.timeout.String())
	cmd.Dir = p.dir
	cmd.Env = slices.Concat(os.Environ(), r.environment, environment)
	if r.long {
		cmd.Env = append(cmd.Env, framework.LongEnv+"=1")
	}

	// Linux shares CPU fairly between sessions, so a CPU-heavy package cannot starve the others
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	events, stop, err := r.startWithTest2JSON(cmd, p)
	if err != nil {
		res.err = fmt.Errorf("start the tests: %w", err)
		return res
	}

	finished := make(chan error, 1)
	go func() {
		finished <- cmd.Wait()
		time.AfterFunc(outputDrainTimeout, stop) // a leaked child process may keep the output pipe open
	}()
	res.err = res.read(events, log)
	stop()
	if err := <-finished; err != nil && !res.failed() {
		res.err = errors.Join(res.err, err)
	}

	if ctx.Err() != nil { // wait for the killed processes to exit: until then their labs count as in use
		_ = framework.PollUntil(context.WithoutCancel(ctx), 10*time.Second, func(context.Context) error {
			if err := syscall.Kill(-cmd.Process.Pid, 0); err == nil {
				return errors.New("still running")
			}
			return nil
		})
	}

	res.took = time.Since(start)
	res.cpuTime = cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	return res
}

// outputDrainTimeout is how long to keep reading output after the test binary has exited.
const outputDrainTimeout = 10 * time.Second

// startWithTest2JSON starts tests and returns their output as test2json events until stop is called. The tests do not
// run as a child of test2json, because they and their children would then ignore SIGINT.
func (r *runner) startWithTest2JSON(tests *exec.Cmd, p testPackage) (events io.Reader, stop func(), err error) {
	from, to, err := os.Pipe()
	if err != nil {
		return nil, nil, err
	}
	defer from.Close()
	defer to.Close()

	converter := exec.Command(r.test2jsonPath(), "-t", "-p", p.path)
	converter.Stdin = from
	if events, err = converter.StdoutPipe(); err != nil {
		return nil, nil, err
	}
	if err := converter.Start(); err != nil {
		return nil, nil, err
	}

	stop = sync.OnceFunc(func() {
		_ = converter.Process.Kill() // it has exited, or its output is no longer read
		_ = converter.Wait()
	})
	tests.Stdout = to
	tests.Stderr = to
	if err := tests.Start(); err != nil {
		stop()
		return nil, nil, err
	}

	return events, stop, nil
}
