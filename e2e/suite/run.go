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
	work string // folder for compiled tests; they stay, and the go command knows which need not be linked again
	tell *teller
	pair *pair
	// environment tells the tests what has been built.
	environment []string
}

// all runs the tests of every package, as many at a time as fit. When ctx ends, those that run are ended, and all that did not get to their end are
// returned as missed.
func (r *runner) all(ctx context.Context, waiting []testPackage, room needs) (done []result, missed []string) {
	for _, p := range waiting {
		r.pair.expect(p.needs, 1)
	}
	ended := make(chan result)
	var running []testPackage
	for {
		if i := next(waiting, needsOfAll(running), room); i >= 0 && ctx.Err() == nil {
			p := waiting[i]
			waiting, running = slices.Delete(waiting, i, i+1), append(running, p)
			r.tell.line("%s …  (%d run)", p.name(), len(running))
			go func() { ended <- r.inTurn(ctx, p) }()
			continue
		}
		if len(running) == 0 {
			break
		}
		one := <-ended
		running = slices.DeleteFunc(running, func(p testPackage) bool { return p.name() == one.path })
		if ctx.Err() != nil {
			missed = append(missed, one.path)
			continue
		}
		r.tell.ended(one)
		done = append(done, one)
	}
	for _, p := range waiting {
		missed = append(missed, p.name())
	}
	return done, missed
}

func needsOfAll(packages []testPackage) []needs {
	out := make([]needs, len(packages))
	for i, p := range packages {
		out[i] = p.needs
	}
	return out
}

// inTurn runs the tests of a package, on the clusters that it shares with others if it wants them.
func (r *runner) inTurn(ctx context.Context, p testPackage) result {
	began := time.Now()
	environment, err := r.pair.take(ctx, p.needs)
	res := result{path: p.name(), broken: err}
	if err == nil {
		res = r.one(ctx, p, environment)
	}
	res.broken = errors.Join(res.broken, r.pair.back(ctx, p.needs))
	if r.strict {
		res.broken = errors.Join(res.broken, res.skipError())
	}
	res.took = time.Since(began)
	return res
}

// one runs the tests of a package and reads what they say.
func (r *runner) one(ctx context.Context, p testPackage, environment []string) result {
	began := time.Now()
	res := result{path: p.name(), log: filepath.Join(r.logs, strings.NewReplacer("/", "-", " ", "-", ",", "-").Replace(p.name())+".log")}
	log, err := os.Create(res.log)
	if err != nil {
		res.broken = err
		return res
	}
	defer log.Close()
	cmd := exec.CommandContext(ctx, p.binary, "-test.v=test2json", "-test.count=1", "-test.run="+p.pattern(r.run), "-test.timeout="+r.timeout.String())
	cmd.Dir = p.folder
	if cmd.Env = slices.Concat(os.Environ(), r.environment, environment); r.long {
		cmd.Env = append(cmd.Env, framework.LongForm+"=1")
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // Linux shares busy cores between sessions: in one, a package that computes would hold up all
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	events, end, err := r.translated(cmd, p)
	if err != nil {
		res.broken = fmt.Errorf("start the tests: %w", err)
		return res
	}
	ended := make(chan error, 1)
	go func() {
		ended <- cmd.Wait()
		time.AfterFunc(lastWords, end) // somebody that the tests have left may hold their output
	}()
	res.broken = res.read(events, log)
	end()
	if err := <-ended; err != nil && !res.failed() {
		res.broken = errors.Join(res.broken, err)
	}
	if ctx.Err() != nil { // a killed process takes a moment to end, and until then its clusters count as somebody's
		_ = framework.Until(context.WithoutCancel(ctx), 10*time.Second, func(context.Context) error {
			if err := syscall.Kill(-cmd.Process.Pid, 0); err == nil {
				return errors.New("it is still there")
			}
			return nil
		})
	}
	res.took = time.Since(began)
	res.busy = cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	return res
}

// lastWords is how long the output of tests may go on after their end.
const lastWords = 10 * time.Second

// translated starts tests and gives what they say as events, until end is called. The tests are no children of test2json: that would have them ignore SIGINT,
// and all that they start.
func (r *runner) translated(tests *exec.Cmd, p testPackage) (events io.Reader, end func(), err error) {
	from, to, err := os.Pipe()
	if err != nil {
		return nil, nil, err
	}
	defer from.Close()
	defer to.Close()
	translator := exec.Command(r.translator(), "-t", "-p", p.path)
	translator.Stdin = from
	if events, err = translator.StdoutPipe(); err != nil {
		return nil, nil, err
	}
	if err := translator.Start(); err != nil {
		return nil, nil, err
	}
	end = sync.OnceFunc(func() {
		_ = translator.Process.Kill() // it has ended, or nobody listens any more
		_ = translator.Wait()
	})
	tests.Stdout, tests.Stderr = to, to
	if err := tests.Start(); err != nil {
		end()
		return nil, nil, err
	}
	return events, end, nil
}
