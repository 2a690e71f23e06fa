//go:build linux

package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/netip"
	"os"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/spillway-dev/spillway/internal/network/netbench"
	"github.com/spillway-dev/spillway/internal/runtime/recovery"
)

// netbenchRunOptions are the flags of spillwayd netbench run.
type netbenchRunOptions struct {
	target      string
	timeout     time.Duration
	messageFile string
	options     netbench.Options
}

func netbenchCommand() *cobra.Command {
	root := &cobra.Command{
		Use:   "netbench",
		Short: "Measure the network between two pods (used by spillway bench network)",
		Args:  cobra.NoArgs,
		RunE:  func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	var listen string
	serve := &cobra.Command{
		Use:     "serve",
		Short:   "Run the server",
		Example: "  spillwayd netbench serve --listen :5201",
		Args:    cobra.NoArgs,
		RunE:    func(cmd *cobra.Command, _ []string) error { return serveNetbench(cmd.Context(), listen) },
	}
	serve.Flags().StringVar(&listen, "listen", fmt.Sprintf(":%d", netbench.DefaultPort), "address to listen on, TCP and UDP")

	var r netbenchRunOptions
	run := &cobra.Command{
		Use:     "run",
		Short:   "Measure the path to a server and print one line of JSON",
		Example: "  spillwayd netbench run --target 10.244.1.7:5201 --duration 5s --count 1000",
		Args:    cobra.NoArgs,
		RunE:    func(cmd *cobra.Command, _ []string) error { return r.run(cmd.Context()) },
	}
	flags := run.Flags()
	flags.StringVar(&r.target, "target", "", "IP or IP:PORT of the server")
	flags.DurationVar(&r.options.Duration, "duration", 5*time.Second, "duration of each throughput test, upload and download; 0 skips them")
	flags.IntVar(&r.options.Count, "count", 1000, "number of round trips for each of TCP and UDP; 0 skips them")
	flags.DurationVar(&r.options.Wait, "wait", 30*time.Second, "how long to wait for the server to respond")
	flags.DurationVar(&r.timeout, "timeout", 5*time.Minute, "timeout of the whole measurement")
	flags.StringVar(&r.messageFile, "message", "", "also write the result to this file (a pod's termination log)")
	root.AddCommand(serve, run)
	return root
}

func serveNetbench(ctx context.Context, address string) error {
	log, err := newLogger("info")
	if err != nil {
		return err
	}
	server, err := netbench.Listen(ctx, address)
	if err != nil {
		return err
	}
	server.OnPanic = recovery.New(log, "netbench").Report
	return server.Serve(ctx)
}

func (r netbenchRunOptions) run(ctx context.Context) error {
	target, err := parseTarget(r.target)
	if err != nil {
		return err
	}

	r.options.Target = target
	ctx, cancel := context.WithTimeout(ctx, r.timeout)
	defer cancel()

	result, err := netbench.Run(ctx, r.options)
	if err != nil {
		return r.writeMessage([]byte(err.Error()), err)
	}

	line, err := json.Marshal(result)
	if err != nil {
		return fmt.Errorf("encode result: %w", err)
	}

	fmt.Println(string(line))
	return r.writeMessage(line, nil)
}

// writeMessage writes text to the --message file, if one is set. It returns err if that is not nil, and otherwise the
// error of the write.
func (r netbenchRunOptions) writeMessage(text []byte, err error) error {
	if r.messageFile == "" {
		return err
	}
	if writeErr := os.WriteFile(r.messageFile, text, 0o644); writeErr != nil && err == nil {
		return fmt.Errorf("write result: %w", writeErr)
	}
	return err
}

// parseTarget parses IP:PORT or a bare IP, which may be an IPv6 address without brackets.
func parseTarget(text string) (netip.AddrPort, error) {
	if addr, err := netip.ParseAddr(text); err == nil {
		return netip.AddrPortFrom(addr, netbench.DefaultPort), nil
	}

	host, port, err := net.SplitHostPort(text)
	if err != nil {
		return netip.AddrPort{}, fmt.Errorf("--target %q: use IP:PORT", text)
	}

	addr, addrErr := netip.ParseAddr(host)
	number, portErr := strconv.ParseUint(port, 10, 16)
	if addrErr != nil || portErr != nil {
		return netip.AddrPort{}, fmt.Errorf("--target %q: use IP:PORT", text)
	}
	return netip.AddrPortFrom(addr, uint16(number)), nil
}
