// Command app is the only binary in the lab's test image. Its first argument selects a subcommand:
//
//	serve [ADDR]       serves HTTP on ADDR (:8080): / describes the pod in "key: value" lines, /healthz returns ok, /exit?code=N exits
//	sleep [DURATION]   sleeps, forever by default; exits immediately on SIGTERM
//	ignore-term        prints a line for each SIGTERM and keeps running
//	exit N             exits with code N
//	crash              prints a line and panics
//	log N [INTERVAL]   prints N numbered lines, one per INTERVAL (0s), then exits
//	cat FILE...        prints files
//	env [NAME...]      prints the environment, or only the named variables
//	get URL            prints the response body; exits with 1 unless the status is 200. Requests to kubernetes.default use the
//	                   pod's service account
//	resolve NAME       prints the addresses of NAME, one per line
//	see STEP...        records observations in the termination message; see see.go
//	true               does nothing
//	copy               copies stdin to stdout
//	sum [FILE]         prints the length and SHA-256 of FILE or stdin
//	bytes N [heard]    prints N deterministic pseudo-random bytes, then their length and SHA-256 on stderr;
//	                   with heard, it then waits for EOF on stdin
//	fill N             prints N numbered lines of 100 bytes without delay
//	say OUT ERR CODE   prints OUT on stdout and ERR on stderr, and exits with CODE
//	tty                prints the terminal size whenever it changes, and echoes input until it reads the line "end"
//	busy FILE          burns CPU while FILE exists
//	touch FILE         creates an empty FILE
//	rm FILE            removes FILE
//	echo [ADDR]        runs a TCP echo server on ADDR (:7)
//	records FILE ID [LINGER]  appends numbered records to FILE for HTTP requests on :8080 (package records), and goes on for
//	                   LINGER (0s) after SIGTERM
//	postgres DIR       runs PostgreSQL with its data in DIR; only in the database image, see postgres.go
//	ps                 prints the command line of each process
//	load URL [RATE [TIMEOUT [CONTROL]]]  sends RATE (100) requests per second to URL over new connections, and prints the results as one JSON
//	                   line per second (package load); a request fails after TIMEOUT (2s); CONTROL is the control's URL
//
// When invoked as tar or test, it implements the subset of those commands that kubectl cp needs; see tar.go.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"sort"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spillway-dev/spillway/e2e/load"
)

func main() {
	runtime.GOMAXPROCS(1) // hundreds of instances share the cores, and with a higher value each request wakes two threads
	known, err := runAs(filepath.Base(os.Args[0]), os.Args[1:])
	if !known {
		err = run(os.Args[1:])
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "app:", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	if len(args) == 0 {
		return fmt.Errorf("specify a command: serve, sleep, ignore-term, exit, crash, log, cat, env, get, resolve, see, true, copy, sum, bytes, fill, say, tty, busy, touch, rm, echo, records, postgres, ps or load")
	}

	rest := args[1:]
	switch args[0] {
	case "serve":
		return serve(argOrDefault(rest, 0, ":8080"))
	case "sleep":
		return sleep(argOrDefault(rest, 0, ""))
	case "ignore-term":
		ignoreTerm()
	case "exit":
		code, err := strconv.Atoi(argOrDefault(rest, 0, "0"))
		if err != nil {
			return fmt.Errorf("exit code: %w", err)
		}
		os.Exit(code)
	case "crash":
		fmt.Println("about to crash")
		panic("crashed as told")
	case "log":
		return logLines(argOrDefault(rest, 0, "10"), argOrDefault(rest, 1, "0s"))
	case "cat":
		return cat(rest)
	case "env":
		printEnv(rest)
		return nil
	case "get":
		return get(argOrDefault(rest, 0, ""))
	case "resolve":
		return resolve(argOrDefault(rest, 0, ""))
	case "see":
		return see(rest)
	case "load":
		return loadURL(rest)
	case "records":
		return serveRecords(rest)
	case "postgres":
		return runPostgres(argOrDefault(rest, 0, "/data/postgres"))
	}

	if known, err := runStreamCommand(args[0], rest); known {
		return err
	}
	return fmt.Errorf("cannot %q", args[0])
}

func argOrDefault(args []string, i int, defaultValue string) string {
	if i < len(args) {
		return args[i]
	}
	return defaultValue
}

func serve(addr string) error {
	mux := http.NewServeMux()
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) { _, _ = io.WriteString(w, describePod(r)) })
	mux.HandleFunc("/healthz", func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "ok\n") })
	mux.HandleFunc("/exit", func(_ http.ResponseWriter, r *http.Request) {
		code, _ := strconv.Atoi(r.URL.Query().Get("code"))
		os.Exit(code)
	})

	server := &http.Server{Addr: addr, Handler: mux, ReadHeaderTimeout: 10 * time.Second}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()

	context.AfterFunc(ctx, func() { _ = server.Close() })
	fmt.Printf("serving on %s\n", addr)
	if err := server.ListenAndServe(); err != http.ErrServerClosed {
		return err
	}

	fmt.Println("told to end")
	return nil
}

func loadURL(args []string) error {
	rate, err := strconv.Atoi(argOrDefault(args, 1, "100"))
	if err != nil {
		return fmt.Errorf("requests per second: %w", err)
	}

	timeout, err := time.ParseDuration(argOrDefault(args, 2, "2s"))
	if err != nil {
		return fmt.Errorf("request timeout: %w", err)
	}

	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()

	return load.Run(ctx, load.Options{URL: argOrDefault(args, 0, ""), ControlURL: argOrDefault(args, 3, ""), Rate: rate, Timeout: timeout},
		os.Stdout)
}

// describePod returns details of the pod that handles r. POD, NODE and NAMESPACE come from the downward API.
func describePod(r *http.Request) string {
	host, _ := os.Hostname()
	var b strings.Builder
	for _, name := range []string{"POD", "NODE", "NAMESPACE"} {
		if v := os.Getenv(name); v != "" {
			fmt.Fprintf(&b, "%s: %s\n", strings.ToLower(name), v)
		}
	}

	fmt.Fprintf(&b, "hostname: %s\naddresses: %s\nclient: %s\n", host, strings.Join(addresses(), " "), r.RemoteAddr)
	for _, name := range r.URL.Query()["env"] {
		fmt.Fprintf(&b, "env %s: %s\n", name, os.Getenv(name))
	}
	return b.String()
}

func addresses() []string {
	all, err := net.InterfaceAddrs()
	if err != nil {
		return nil
	}

	var out []string
	for _, a := range all {
		if n, ok := a.(*net.IPNet); ok && n.IP.IsGlobalUnicast() {
			out = append(out, n.IP.String())
		}
	}
	return out
}

func sleep(duration string) error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()

	if duration != "" {
		d, err := time.ParseDuration(duration)
		if err != nil {
			return fmt.Errorf("sleep duration: %w", err)
		}
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, d)
		defer cancel()
	}

	<-ctx.Done()
	return nil
}

func ignoreTerm() {
	signals := make(chan os.Signal, 8)
	signal.Notify(signals, syscall.SIGTERM)
	fmt.Println("ignoring SIGTERM")
	for range signals {
		fmt.Println("got SIGTERM, going on")
	}
}

func logLines(count, interval string) error {
	n, err := strconv.Atoi(count)
	if err != nil {
		return fmt.Errorf("number of lines: %w", err)
	}

	delay, err := time.ParseDuration(interval)
	if err != nil {
		return fmt.Errorf("time between lines: %w", err)
	}

	for i := 1; i <= n; i++ {
		fmt.Println("line", i)
		<-time.After(delay)
	}
	return nil
}

func cat(files []string) error {
	for _, name := range files {
		data, err := os.ReadFile(name)
		if err != nil {
			return err
		}
		_, _ = os.Stdout.Write(data)
	}
	return nil
}

func printEnv(names []string) {
	if len(names) > 0 {
		for _, name := range names {
			fmt.Printf("%s=%s\n", name, os.Getenv(name))
		}
		return
	}
	all := os.Environ()
	sort.Strings(all)
	fmt.Println(strings.Join(all, "\n"))
}

func get(url string) error {
	request, err := http.NewRequest(http.MethodGet, url, nil)
	if err != nil {
		return err
	}

	client := http.Client{Timeout: 5 * time.Second}
	if strings.HasPrefix(request.URL.Hostname(), "kubernetes.default") {
		if err := useServiceAccount(&client, request); err != nil {
			return err
		}
	}

	resp, err := client.Do(request)
	if err != nil {
		return err
	}
	defer resp.Body.Close()

	_, _ = io.Copy(os.Stdout, resp.Body)
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s answered %s", url, resp.Status)
	}
	return nil
}

func useServiceAccount(client *http.Client, request *http.Request) error {
	const dir = "/var/run/secrets/kubernetes.io/serviceaccount/"
	token, err := os.ReadFile(dir + "token")
	if err != nil {
		return err
	}

	ca, err := os.ReadFile(dir + "ca.crt")
	if err != nil {
		return err
	}

	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(ca)
	client.Transport = &http.Transport{TLSClientConfig: &tls.Config{RootCAs: pool}}
	request.Header.Set("Authorization", "Bearer "+string(token))
	return nil
}

func resolve(name string) error {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	found, err := net.DefaultResolver.LookupHost(ctx, name)
	if err != nil {
		return err
	}
	fmt.Println(strings.Join(found, "\n"))
	return nil
}
