package main

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
)

// completionTimeout limits how long shell completion waits for the cluster.
const completionTimeout = 2 * time.Second

// addCompletion registers shell completion for context flags, and for arguments that name peers, pods, Services or
// workloads.
func addCompletion(root *cobra.Command) {
	listers := map[string]func(context.Context, *cluster.Cluster, string) []string{
		"status": peerNames, "check": peerNames, "unpeer": peerNames, "doctor": peerNames, "drain": peerNames,
		"cordon": peerNames, "uncordon": peerNames, "rotate": peerNames, "revoke": peerNames,
		"audit": peerNames, "explain": serviceAndPodNames, "migrate": workloadNames,
	}

	for _, cmd := range root.Commands() {
		for flag, kubeconfigFlag := range map[string]string{"context": "kubeconfig", "remote-context": "remote-kubeconfig"} {
			if cmd.Flags().Lookup(flag) == nil {
				continue
			}
			_ = cmd.RegisterFlagCompletionFunc(flag,
				func(cmd *cobra.Command, _ []string, prefix string) ([]string, cobra.ShellCompDirective) {
					return filterByPrefix(contextNames(cmd, kubeconfigFlag), prefix), cobra.ShellCompDirectiveNoFileComp
				})
		}

		if names := listers[cmd.Name()]; names != nil {
			cmd.ValidArgsFunction = func(cmd *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
				if len(args) > 0 && cmd.Name() != "migrate" {
					return nil, cobra.ShellCompDirectiveNoFileComp
				}
				return filterByPrefix(listNames(cmd, names), prefix), cobra.ShellCompDirectiveNoFileComp
			}
		}
	}
}

func filterByPrefix(names []string, prefix string) []string {
	return slices.DeleteFunc(names, func(name string) bool { return !strings.HasPrefix(name, prefix) })
}

func flagValue(cmd *cobra.Command, flag string) string {
	if f := cmd.Flag(flag); f != nil {
		return f.Value.String()
	}
	return ""
}

func contextNames(cmd *cobra.Command, kubeconfigFlag string) []string {
	path := flagValue(cmd, kubeconfigFlag)
	if path == "" {
		path = flagValue(cmd, "kubeconfig")
	}

	raw, err := cluster.Load(path)
	if err != nil {
		return nil
	}

	var names []string
	for name := range raw.Contexts {
		names = append(names, name)
	}

	slices.Sort(names)
	return names
}

// listNames calls names on the cluster that the flags select. It ignores errors, which completion cannot show.
func listNames(cmd *cobra.Command, names func(context.Context, *cluster.Cluster, string) []string) []string {
	ctx, cancel := context.WithTimeout(context.Background(), completionTimeout)
	defer cancel()
	c, namespace, err := cluster.OpenWithNamespace(cluster.KubeconfigRef{Kubeconfig: flagValue(cmd, "kubeconfig"),
		Context: flagValue(cmd, "context")}, flagValue(cmd, "namespace"))
	if err != nil {
		return nil
	}
	found := names(ctx, c, namespace)
	slices.Sort(found)
	return found
}

func peerNames(ctx context.Context, c *cluster.Cluster, _ string) (names []string) {
	if list, err := c.Peerings.List(ctx, metav1.ListOptions{}); err == nil {
		for _, p := range list.Items {
			names = append(names, p.Name)
		}
	}
	return names
}

func serviceAndPodNames(ctx context.Context, c *cluster.Cluster, namespace string) (names []string) {
	if list, err := c.Kube.CoreV1().Services(namespace).List(ctx, metav1.ListOptions{Limit: 500}); err == nil {
		for _, service := range list.Items {
			names = append(names, "service/"+service.Name)
		}
	}
	if list, err := c.Kube.CoreV1().Pods(namespace).List(ctx, metav1.ListOptions{Limit: 500}); err == nil {
		for _, pod := range list.Items {
			names = append(names, "pod/"+pod.Name)
		}
	}

	return names
}

func workloadNames(ctx context.Context, c *cluster.Cluster, namespace string) (names []string) {
	apps := c.Kube.AppsV1()
	if list, err := apps.Deployments(namespace).List(ctx, metav1.ListOptions{Limit: 500}); err == nil {
		for _, d := range list.Items {
			names = append(names, "deployment/"+d.Name)
		}
	}
	if list, err := apps.StatefulSets(namespace).List(ctx, metav1.ListOptions{Limit: 500}); err == nil {
		for _, s := range list.Items {
			names = append(names, "statefulset/"+s.Name)
		}
	}

	return names
}
