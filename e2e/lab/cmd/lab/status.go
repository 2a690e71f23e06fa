//go:build linux

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/spillway-dev/spillway/e2e/lab"
)

// labStatus is one lab in `lab status -o json`.
type labStatus struct {
	lab.State
	Alive      bool                `json:"alive"` // the lab's owner process is running
	Kubeconfig string              `json:"kubeconfig"`
	Live       []lab.ClusterStatus `json:"live,omitempty"` // set only if the owner process responds
}

func statusCommand(c *globalOptions) *cobra.Command {
	var format string
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show the labs of this user and what runs in them",
		Args:  cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			all, err := listStatuses(cmd.Context(), c.lab)
			if err != nil {
				return err
			}
			return printOutput(cmd.OutOrStdout(), format, all, func(w io.Writer) { printStatus(w, all) })
		},
	}

	addOutputFlag(cmd, &format)
	return cmd
}

func addOutputFlag(cmd *cobra.Command, format *string) {
	cmd.Flags().StringVarP(format, "output", "o", "", "output format: json")
}

// printOutput writes v as JSON if format is "json", and as a table if format is empty.
func printOutput(out io.Writer, format string, v any, table func(io.Writer)) error {
	switch format {
	case "json":
		e := json.NewEncoder(out)
		e.SetIndent("", "  ")
		return e.Encode(v)
	case "":
		w := tabwriter.NewWriter(out, 0, 8, 2, ' ', 0)
		table(w)
		return w.Flush()
	default:
		return fmt.Errorf("unknown output format %q: use json", format)
	}
}

func listStatuses(ctx context.Context, labName string) ([]labStatus, error) {
	names, err := lab.Names()
	if err != nil {
		return nil, err
	}

	if labName != "" {
		if _, err := resolveLab(labName); err != nil {
			return nil, err
		}
		names = []string{labName}
	}

	all := []labStatus{}
	for _, name := range names {
		state, err := lab.ReadState(name)
		if errors.Is(err, lab.ErrNotFound) {
			continue // deleted since it was listed
		}
		if err != nil {
			return nil, err
		}

		s := labStatus{State: state, Alive: lab.IsAlive(name), Kubeconfig: filepath.Join(lab.Dir(name), "kubeconfig")}
		if s.Alive && s.Serve && s.Ready {
			s.Live, _ = lab.Statuses(ctx, name) // the lab may be shutting down
		}
		all = append(all, s)
	}

	return all, nil
}

func printStatus(w io.Writer, all []labStatus) {
	if len(all) == 0 {
		fmt.Fprintln(w, "There is no lab. Start one with `lab up`.")
	}

	for _, s := range all {
		fmt.Fprintf(w, "lab %s: %s, since %s\n", s.Name, describeOwner(s), s.Created.Local().Format("15:04:05"))
		fmt.Fprintf(w, "kubeconfig %s\n", s.Kubeconfig)
		for i, c := range s.Clusters {
			linkInfo := ""
			if i < len(s.Live) {
				linkInfo = ", way " + describeLink(s.Live[i].Link)
			}
			fmt.Fprintf(w, "\ncluster %s: %s, Kubernetes %s, %d simulated and %d real nodes, network %s, pods %s, services %s%s\n",
				c.Name, c.Server, c.Kubernetes, c.Simulated, c.Real, c.Network, c.PodCIDR, c.ServiceCIDR, linkInfo)
			if i < len(s.Live) {
				printComponents(w, s.Live[i].Components)
			}
		}
	}
}

func describeOwner(s labStatus) string {
	switch {
	case !s.Alive:
		return "its owner has exited; `lab down " + s.Name + "` removes what is left"
	case !s.Ready:
		return "starting or stopping, process " + s.Owner.String()
	default:
		return "runs, process " + s.Owner.String()
	}
}

func printComponents(w io.Writer, components []lab.ComponentStatus) {
	fmt.Fprintln(w, "  COMPONENT\tPID\tSTATE\tCPU\tMEMORY")
	for _, c := range components {
		state := "running"
		if !c.Running {
			state = "ended"
		}
		fmt.Fprintf(w, "  %s\t%d\t%s\t%.1f s\t%d MiB\n", c.Name, c.PID, state, c.CPUSeconds, c.RSS>>20)
	}
}

func requestsCommand(c *globalOptions) *cobra.Command {
	var format string
	cmd := &cobra.Command{
		Use:   "requests CLUSTER",
		Short: "Count the requests to a cluster's API server",
		Long:  "Counts the requests to a cluster's API server by verb, resource and, in a lab that was started with --audit, client.",
		Args:  cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			cluster, err := c.cluster(args[0])
			if err != nil {
				return err
			}
			counts, err := cluster.Requests(cmd.Context())
			if err != nil {
				return err
			}
			return printOutput(cmd.OutOrStdout(), format, counts, func(w io.Writer) { printRequests(w, counts) })
		},
	}

	addOutputFlag(cmd, &format)
	return cmd
}

func printRequests(w io.Writer, counts []lab.RequestCount) {
	slices.SortStableFunc(counts, func(a, b lab.RequestCount) int { return int(b.Count - a.Count) })
	fmt.Fprintln(w, "COUNT\tVERB\tRESOURCE\tCODE\tCLIENT")
	for _, r := range counts {
		resource := r.Resource
		if r.Group != "" {
			resource += "." + r.Group
		}
		if r.Subresource != "" {
			resource += "/" + r.Subresource
		}
		fmt.Fprintf(w, "%d\t%s\t%s\t%d\t%s\n", r.Count, r.Verb, resource, r.Code, r.Client)
	}
}

func downCommand(c *globalOptions) *cobra.Command {
	var all, force bool
	cmd := &cobra.Command{
		Use:   "down [NAME]",
		Short: "Stop a lab and remove all its resources",
		Long: "Removes a lab's processes, network namespaces, mounts, cgroups and files, even if its owner was\n" +
			"killed. The built programs stay in the cache.",
		Example: "  lab down\n  lab down demo\n  lab down --all",
		Args:    cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			names, err := labsToDelete(args, c.lab, all)
			if err != nil {
				return err
			}

			var errs []error
			for _, name := range names {
				if err := lab.DownNamed(cmd.Context(), name, force); err != nil {
					errs = append(errs, withForceHint(err))
					continue
				}
				fmt.Fprintf(cmd.OutOrStdout(), "lab %s is gone\n", name)
			}
			return errors.Join(errs...)
		},
	}

	cmd.Flags().BoolVar(&all, "all", false, "remove all labs of this user")
	cmd.Flags().BoolVar(&force, "force", false, "remove the lab even if a running test owns it; the test is killed")
	return cmd
}

func labsToDelete(args []string, flag string, all bool) ([]string, error) {
	switch {
	case all && len(args) > 0:
		return nil, errors.New("specify a name or --all, not both")
	case all:
		return lab.Names()
	case len(args) > 0:
		return args, nil // not validated: the lab's directory may be gone while its processes remain
	default:
		name, err := resolveLab(flag)
		return []string{name}, err
	}
}

func withForceHint(err error) error {
	if errors.Is(err, lab.ErrInUse) {
		return fmt.Errorf("%w (--force)", err)
	}
	return err
}
