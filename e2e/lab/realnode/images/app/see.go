package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// recorder collects what a container observes. By default it writes to the termination log, so that the result appears
// in the pod's status.
type recorder struct {
	path string // output file, or "-" for stdout
	text strings.Builder
}

// see executes its arguments in order. Each has the form VERB or VERB:ARGUMENT. The verbs in the first line below
// record a line `VERB:ARGUMENT "result"`, and those in the second are actions:
//
//	env:NAME file:PATH tree:DIR host cwd id args procs mount:PATH write:PATH resolve:NAME finds:NAME status:FIELD proc:PATH get:URL stdin
//	to:PATH touch:PATH until:PATH until:PATH=CONTENT first:PATH:CODE flush serve:ADDR stay hog:MEGABYTES exit:CODE kill
//
// Arguments after -- are not executed. They only appear in the output of args.
func see(steps []string) error {
	w := &recorder{path: "/dev/termination-log"}
	for _, step := range steps {
		if step == "--" {
			break
		}

		verb, argument, _ := strings.Cut(step, ":")
		if err := w.runAction(verb, argument); err != nil {
			return fmt.Errorf("%s: %w", step, errors.Join(err, w.flush()))
		}
		if result, ok := observe(verb, argument); ok {
			fmt.Fprintf(&w.text, "%s %q\n", step, result)
		}
	}

	return w.flush()
}

func (w *recorder) flush() error {
	if w.path == "-" {
		_, err := io.WriteString(os.Stdout, w.text.String())
		return err
	}
	if _, err := os.Stat(w.path); err == nil {
		return os.WriteFile(w.path, []byte(w.text.String()), 0o644) // a mount point cannot be replaced by a rename
	}

	// Create the file atomically: other containers read it as soon as it exists.
	if err := os.WriteFile(w.path+".new", []byte(w.text.String()), 0o644); err != nil {
		return err
	}
	return os.Rename(w.path+".new", w.path)
}

// exit flushes the output and exits with code.
func (w *recorder) exit(code int) error {
	if err := w.flush(); err != nil {
		return err
	}
	os.Exit(code)
	return nil
}

// runAction executes an action verb and ignores all other verbs.
func (w *recorder) runAction(verb, argument string) error {
	switch verb {
	case "to":
		w.path = argument
	case "touch":
		return os.WriteFile(argument, nil, 0o644)
	case "flush":
		defer w.text.Reset()
		return w.flush()
	case "until":
		return waitForFile(argument)
	case "first":
		path, code, _ := strings.Cut(argument, ":")
		if _, err := os.Stat(path); err == nil {
			return nil
		}

		n, err := strconv.Atoi(code)
		if err != nil {
			return err
		}
		if err := os.WriteFile(path, nil, 0o644); err != nil {
			return err
		}
		return w.exit(n)
	case "serve":
		l, err := net.Listen("tcp", argument)
		if err != nil {
			return err
		}
		go func() { _ = http.Serve(l, http.HandlerFunc(handleHealth)) }() // runs until the process exits
	case "stay":
		ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
		defer stop()
		<-ctx.Done()
	case "exit":
		n, err := strconv.Atoi(argument)
		if err != nil {
			return err
		}
		return w.exit(n)
	case "hog":
		n, err := strconv.Atoi(argument)
		return errors.Join(err, allocateMemory(n))
	case "kill":
		if err := w.flush(); err != nil {
			return err
		}
		return syscall.Kill(os.Getpid(), syscall.SIGKILL)
	}

	return nil
}

// allocateMemory allocates that many MiB and touches every page.
func allocateMemory(megabytes int) error {
	data := make([]byte, megabytes<<20)
	for i := 0; i < len(data); i += 4096 {
		data[i] = 1
	}
	return nil
}

// handleHealth responds with "ok", and with status 500 for /broken.
func handleHealth(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == "/broken" {
		w.WriteHeader(http.StatusInternalServerError)
	}
	_, _ = io.WriteString(w, "ok\n")
}

// waitForFile waits up to a minute for a file to exist. spec is PATH, or PATH=CONTENT to also wait for that content.
func waitForFile(spec string) error {
	path, want, hasContent := strings.Cut(spec, "=")
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for range 3000 {
		if data, err := os.ReadFile(path); err == nil && (!hasContent || string(data) == want) {
			return nil
		}
		<-tick.C
	}
	return errors.New("it does not come")
}

// observe returns the result of an observation verb, or false for any other verb.
func observe(verb, argument string) (string, bool) {
	switch verb {
	case "env":
		if v, ok := os.LookupEnv(argument); ok {
			return v, true
		}
		return "(unset)", true
	case "file":
		return describeFile(argument), true
	case "tree":
		return describeTree(argument), true
	case "host":
		name, err := os.Hostname()
		return valueOrError(name, err), true
	case "cwd":
		dir, err := os.Getwd()
		return valueOrError(dir, err), true
	case "id":
		groups, err := os.Getgroups()
		slices.Sort(groups)
		return valueOrError(fmt.Sprint(os.Getuid(), os.Getgid(), groups), err), true
	case "args":
		return strings.Join(os.Args[2:], " "), true
	case "procs":
		return processNames(), true
	case "mount":
		return describeMount(argument), true
	case "write":
		return valueOrError("written", os.WriteFile(argument, []byte("x"), 0o644)), true
	case "resolve":
		found, err := net.DefaultResolver.LookupHost(context.Background(), argument)
		slices.Sort(found)
		return valueOrError(strings.Join(found, " "), err), true
	case "finds":
		return checkResolves(argument), true
	case "status":
		return readField("/proc/self/status", argument), true
	case "proc":
		data, err := os.ReadFile(argument)
		return valueOrError(strings.TrimSpace(string(data)), err), true
	case "get":
		return describeResponse(argument), true
	case "stdin":
		data, err := io.ReadAll(os.Stdin)
		return valueOrError(string(data), err), true
	}

	return "", false
}

// checkResolves returns "yes" if name resolves to any address, and the error otherwise.
func checkResolves(name string) string {
	_, err := net.DefaultResolver.LookupHost(context.Background(), name)
	var dnsErr *net.DNSError
	switch {
	case err == nil:
		return "yes"
	case errors.As(err, &dnsErr):
		return dnsErr.Err // omits the DNS server's address
	}
	return valueOrError("", err)
}

func valueOrError(value string, err error) string {
	if err != nil {
		return "error: " + err.Error()
	}
	return value
}

// describeFile returns the mode, owner and content of a file, following symlinks.
func describeFile(path string) string {
	info, err := os.Stat(path)
	if err != nil {
		return valueOrError("", err)
	}

	owner := ""
	if s, ok := info.Sys().(*syscall.Stat_t); ok {
		owner = fmt.Sprintf("%d:%d", s.Uid, s.Gid)
	}
	if info.IsDir() {
		return fmt.Sprint(info.Mode(), " ", owner)
	}

	data, err := os.ReadFile(path)
	return fmt.Sprint(info.Mode(), " ", owner, " ", valueOrError(string(data), err))
}

// describeTree describes every entry under dir, except the kubelet's ..data symlink and its target.
func describeTree(dir string) string {
	var lines []string
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}

		if strings.HasPrefix(e.Name(), "..") {
			if e.IsDir() {
				return fs.SkipDir
			}
			return nil
		}

		name, _ := filepath.Rel(dir, path)
		lines = append(lines, name+" "+describeFile(path))
		return nil
	})
	return valueOrError(strings.Join(lines, "; "), err)
}

// processNames returns the sorted names of the processes that are visible in the container.
func processNames() string {
	found, err := filepath.Glob("/proc/[0-9]*/comm")
	var names []string
	for _, path := range found {
		if data, err := os.ReadFile(path); err == nil {
			names = append(names, strings.TrimSpace(string(data)))
		}
	}
	slices.Sort(names)
	return valueOrError(strings.Join(names, " "), err)
}

// describeMount returns the file system type and options of the mount at path.
func describeMount(path string) string {
	data, err := os.ReadFile("/proc/self/mountinfo")
	for _, line := range strings.Split(string(data), "\n") {
		before, after, _ := strings.Cut(line, " - ")
		left := strings.Fields(before)
		right := strings.Fields(after)
		if len(left) < 6 || len(right) < 3 || left[4] != path {
			continue
		}

		size := ""
		for _, option := range strings.Split(right[2], ",") {
			if strings.HasPrefix(option, "size=") {
				size = " " + option
			}
		}
		return right[0] + " " + left[5] + size
	}

	return valueOrError("not mounted", err)
}

func readField(path, name string) string {
	data, err := os.ReadFile(path)
	for _, line := range strings.Split(string(data), "\n") {
		if v, ok := strings.CutPrefix(line, name+":"); ok {
			return strings.Join(strings.Fields(v), " ")
		}
	}
	return valueOrError("(none)", err)
}

func describeResponse(url string) string {
	client := http.Client{Timeout: 5 * time.Second}
	resp, err := client.Get(url)
	if err != nil {
		return valueOrError("", err)
	}
	defer resp.Body.Close()
	data, err := io.ReadAll(resp.Body)
	return valueOrError(resp.Status+" "+string(data), err)
}
