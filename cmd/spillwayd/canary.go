//go:build linux

package main

import (
	"encoding/json"
	"fmt"
	"net"
	"os"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/internal/network/netbench"
)

// canaryCommand runs in the pods that spillway doctor --pods creates.
func canaryCommand() *cobra.Command {
	canary := netbench.Canary{
		APIServer:  net.JoinHostPort(os.Getenv("KUBERNETES_SERVICE_HOST"), os.Getenv("KUBERNETES_SERVICE_PORT")),
		AccountDir: "/var/run/secrets/kubernetes.io/serviceaccount",
	}
	var target string
	cmd := &cobra.Command{
		Use:    "canary",
		Short:  "Test DNS and the paths to home, and write the result to the termination message",
		Hidden: true,
		Args:   cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			canary.Pod, err = parseTarget(target)
			if err != nil {
				return err
			}

			result := canary.Run(cmd.Context())
			if err := cmd.Context().Err(); err != nil {
				return err // the errors of interrupted tests say nothing about the network
			}

			message, err := json.Marshal(result)
			if err != nil {
				return fmt.Errorf("encode result: %w", err)
			}
			return os.WriteFile(corev1.TerminationMessagePathDefault, message, 0o644)
		},
	}

	flags := cmd.Flags()
	flags.StringVar(&target, "target", "", "IP or IP:PORT of a netbench server at home")
	flags.StringVar(&canary.Service, "service", "", "name of that server's Service")
	flags.StringVar(&canary.HostIP, "host-ip", "", "IP of this node, for the result")
	flags.DurationVar(&canary.Wait, "wait", 0, "how long to retry each test")
	return cmd
}
