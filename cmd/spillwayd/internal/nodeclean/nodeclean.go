// Package nodeclean implements `spillwayd node clean`: it removes the agent's kernel state and state file from a node.
//
//	err := nodeclean.Cleaner{StateFile: file, CleanKernel: tunnel.Clean}.Clean(ctx)
package nodeclean

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"syscall"
	"time"

	"go.uber.org/zap"

	"github.com/spillway-dev/spillway/internal/runtime/health"
	"github.com/spillway-dev/spillway/internal/runtime/httpserver"
)

// retryInterval is the delay between attempts. An agent that is being replaced may still recreate its state, or hold
// the HTTP port.
const retryInterval = time.Second

// Cleaner cleans one node.
type Cleaner struct {
	// StateFile is the agent's state file.
	StateFile string
	// CleanKernel removes the agent's links, routes, rules and nftables tables. It must be idempotent.
	CleanKernel func(context.Context) error
	// ErrOut receives the errors that Run retries.
	ErrOut io.Writer
}

// Clean removes the kernel state and the state file, and tries both even if one fails. It is idempotent.
func (c Cleaner) Clean(ctx context.Context) error {
	return errors.Join(c.CleanKernel(ctx), c.removeState())
}

// removeState removes the state file, a partially written one, and their directory if it is then empty.
func (c Cleaner) removeState() error {
	for _, file := range []string{c.StateFile, c.StateFile + ".new"} {
		if err := os.Remove(file); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("remove state file: %w", err)
		}
	}

	dir := filepath.Dir(c.StateFile)
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) || (err == nil && len(entries) > 0) {
		return nil
	}
	if err == nil {
		err = os.Remove(dir)
	}
	if err != nil && !errors.Is(err, syscall.EBUSY) { // a mount point cannot be removed
		return fmt.Errorf("remove state directory: %w", err)
	}

	return nil
}

// Run retries Clean until it succeeds, and serves /healthz and /readyz on port until ctx is done. /readyz passes once
// the node is clean.
func (c Cleaner) Run(ctx context.Context, port uint16, log *zap.Logger) error {
	var clean atomic.Bool
	mux := http.NewServeMux()
	mux.Handle("GET /healthz", health.Check(nil))
	mux.Handle("GET /readyz", health.Check(func(*http.Request) error {
		if !clean.Load() {
			return errors.New("the node is not clean yet")
		}
		return nil
	}))

	served := make(chan error, 1)
	go func() {
		served <- c.serve(ctx, port, httpserver.Config{Handler: mux, Limits: httpserver.SmallLimits(), Log: log})
	}()
	retry := time.NewTicker(retryInterval)
	defer retry.Stop()

	for {
		err := c.Clean(ctx)
		if err == nil {
			clean.Store(true)
			return <-served
		}

		_, _ = fmt.Fprintln(c.ErrOut, "spillwayd: retrying:", err)
		select {
		case <-ctx.Done():
			return <-served
		case err := <-served:
			return err
		case <-retry.C:
		}
	}
}

// serve waits for the port to be free, and then serves until ctx is done.
func (c Cleaner) serve(ctx context.Context, port uint16, config httpserver.Config) error {
	retry := time.NewTicker(retryInterval)
	defer retry.Stop()

	for {
		listener, err := (&net.ListenConfig{}).Listen(ctx, "tcp", net.JoinHostPort("", strconv.Itoa(int(port))))
		if err == nil {
			return httpserver.Run(ctx, listener, config)
		}

		_, _ = fmt.Fprintln(c.ErrOut, "spillwayd: retrying:", err)
		select {
		case <-ctx.Done():
			return nil
		case <-retry.C:
		}
	}
}
