//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/spillway-dev/spillway/e2e/lab"
)

func mirrorCommand() *cobra.Command {
	address := "127.0.0.1:8036"
	cmd := &cobra.Command{
		Use:   "mirror",
		Short: "Serve the built binaries as release files for labs to download",
		Long: "Builds the programs that labs can download, packs them as their projects do, with checksums, and serves them over\n" +
			"HTTP until it is interrupted: for machines that reach no release host, or to try DOWNLOAD=1 without a network.",
		Example: "  lab mirror\n  SPILLWAY_LAB_MIRROR=http://127.0.0.1:8036 make demo DOWNLOAD=1   # in another shell",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			dir, err := os.MkdirTemp("", "spillway-lab-mirror-")
			if err != nil {
				return err
			}
			defer os.RemoveAll(dir)

			if err := lab.PackReleases(cmd.Context(), cmd.ErrOrStderr(), dir); err != nil {
				return err
			}

			listener, err := (&net.ListenConfig{}).Listen(cmd.Context(), "tcp", address)
			if err != nil {
				return fmt.Errorf("serve release files: %w", err)
			}

			fmt.Fprintf(cmd.OutOrStdout(), "SPILLWAY_LAB_MIRROR=http://%s\n", listener.Addr())
			return serveFiles(cmd.Context(), listener, http.FileServer(http.Dir(dir)))
		},
	}

	cmd.Flags().StringVar(&address, "address", address, "address to listen on; other machines need a non-loopback address")
	return cmd
}

// serveFiles serves files over HTTP until ctx is done.
func serveFiles(ctx context.Context, listener net.Listener, files http.Handler) error {
	server := &http.Server{Handler: files, ReadHeaderTimeout: 10 * time.Second}
	stop := context.AfterFunc(ctx, func() { _ = server.Close() })
	defer stop()
	if err := server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}
