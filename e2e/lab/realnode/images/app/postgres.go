package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"syscall"
)

// runPostgres runs PostgreSQL until SIGTERM. It creates a database if dir has none, and otherwise prints the result of
// pg_checksums first. The user postgres needs no password.
func runPostgres(dir string) error {
	if err := preparePostgres(dir); err != nil {
		return err
	}

	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()

	server := command(ctx, "postgres", "-D", dir, "--listen_addresses=*", "--unix_socket_directories=/tmp",
		"--shared_buffers=16MB", "--min_wal_size=8MB", "--max_wal_size=32MB", "--jit=off")

	// After SIGTERM, the server would wait for its clients to leave.
	server.Cancel = func() error { return server.Process.Signal(syscall.SIGINT) }
	if err := server.Run(); !errors.Is(err, context.Canceled) {
		return err
	}
	return nil
}

func preparePostgres(dir string) error {
	ctx := context.Background()
	if _, err := os.Stat(filepath.Join(dir, "PG_VERSION")); errors.Is(err, fs.ErrNotExist) {
		err := command(ctx, "initdb", "-D", dir, "--username=postgres", "--data-checksums", "--wal-segsize=1",
			"--no-locale", "--auth=trust", "--no-instructions").Run()
		if err != nil {
			return fmt.Errorf("initdb: %w", err)
		}
		return os.WriteFile(filepath.Join(dir, "pg_hba.conf"), []byte("local all all trust\nhost all all all trust\n"), 0o600)
	}

	// It fails after a crash, which the server recovers from.
	if err := command(ctx, "pg_checksums", "--check", "-D", dir).Run(); err != nil {
		fmt.Println("pg_checksums:", err)
	}

	// For fsGroup, the kubelet makes the directory writable by the group, which the server refuses.
	return os.Chmod(dir, 0o700)
}

func command(ctx context.Context, name string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Env = append(os.Environ(), "TZ=UTC")
	cmd.Stdout = os.Stdout
	cmd.Stderr = os.Stderr
	return cmd
}
