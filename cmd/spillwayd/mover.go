//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"runtime/debug"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"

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

	switch config.Role {
	case mover.Holder:
		<-ctx.Done()
		return nil
	case mover.Auditor:
		digest, err := mover.Audit(ctx, config)
		if err != nil {
			return err
		}
		return os.WriteFile(corev1.TerminationMessagePathDefault, []byte(digest), 0o644)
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

// copySelfCommand lets a receiver run this program in the workload's images, which need not have any other, so that the
// kubelet pulls them.
func copySelfCommand() *cobra.Command {
	return &cobra.Command{
		Use: "copy-self FILE", Short: "Copy this program", Hidden: true, Args: cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			self, err := os.Open("/proc/self/exe")
			if err != nil {
				return err
			}
			defer func() { _ = self.Close() }()

			out, err := os.OpenFile(args[0], os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o755)
			if err != nil {
				return err
			}

			_, err = io.Copy(out, self)
			return errors.Join(err, out.Close())
		},
	}
}
