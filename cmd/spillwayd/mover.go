//go:build linux

package main

import (
	"context"
	"fmt"
	"net"
	"runtime/debug"

	"github.com/spf13/cobra"

	"github.com/spillway-dev/spillway/internal/transfer/mover"
)

// moverGCPercent is low because a mover's heap is mostly its listing and its hashes, which stay alive.
const moverGCPercent = 12

func moverCommand() *cobra.Command {
	var config mover.Config
	cmd := &cobra.Command{
		Use:   "mover",
		Short: "Send or receive the volumes of a VolumeTransfer (in the Jobs that the controller creates)",
		Example: "  spillwayd mover --role sender --home --keys /keys --volume /volumes/data\n" +
			"  spillwayd mover --role receiver --keys /keys --volume /volumes/data",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return runMover(cmd.Context(), config) },
	}
	config.AddFlags(cmd.Flags())
	return cmd
}

func runMover(ctx context.Context, config mover.Config) error {
	if err := config.Validate(); err != nil {
		return err
	}
	log, err := newLogger("info")
	if err != nil {
		return err
	}
	keys, err := config.ReadKeys()
	if err != nil {
		return err
	}
	listener, err := (&net.ListenConfig{}).Listen(ctx, "tcp", config.ListenAddress())
	if err != nil {
		return fmt.Errorf("--listen: %w", err)
	}
	debug.SetGCPercent(moverGCPercent)
	return mover.Run(ctx, config, keys, listener, log)
}
