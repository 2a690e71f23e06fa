//go:build linux

package main

import (
	"os"
	"strings"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/internal/transfer/scratchdata"
)

// rehearseCommand runs in the pods that spillway migrate rehearse creates.
func rehearseCommand() *cobra.Command {
	var add bool
	verify := &cobra.Command{
		Use:   "verify DIR",
		Short: "Verify the scratch data, and list its files in the termination message",
		Args:  cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			if add {
				if err := scratchdata.Add(args[0]); err != nil {
					return err
				}
			}

			names, err := scratchdata.Verify(args[0])
			if err != nil {
				return err
			}
			return os.WriteFile(corev1.TerminationMessagePathDefault, []byte(strings.Join(names, " ")), 0o644)
		},
	}

	verify.Flags().BoolVar(&add, "add", false, "add a file first")
	root := &cobra.Command{Use: "rehearse", Short: "Be the workload of spillway migrate rehearse", Hidden: true}
	root.AddCommand(verify, &cobra.Command{
		Use:   "wait",
		Short: "Wait for a signal",
		Args:  cobra.NoArgs,
		Run:   func(cmd *cobra.Command, _ []string) { <-cmd.Context().Done() },
	})
	return root
}
