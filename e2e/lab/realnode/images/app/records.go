package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os/signal"
	"syscall"
	"time"

	"github.com/spillway-dev/spillway/e2e/records"
)

// serveRecords runs a records.Writer. With LINGER it acknowledges records after its pod's eviction, as a database does
// while it shuts down.
func serveRecords(args []string) error {
	if len(args) < 2 {
		return errors.New("usage: records FILE ID [LINGER]")
	}

	linger, err := time.ParseDuration(argOrDefault(args, 2, "0s"))
	if err != nil {
		return fmt.Errorf("time to linger: %w", err)
	}

	w, err := records.Open(args[0])
	if err != nil {
		return err
	}
	defer w.Close()

	server := &http.Server{Addr: ":8080", Handler: w.Handler(args[1]), ReadHeaderTimeout: 10 * time.Second}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()

	context.AfterFunc(ctx, func() { time.AfterFunc(linger, func() { _ = server.Close() }) })
	fmt.Printf("appending to %s as %s\n", args[0], args[1])
	if err := server.ListenAndServe(); !errors.Is(err, http.ErrServerClosed) {
		return err
	}

	fmt.Println("told to end")
	return nil
}
