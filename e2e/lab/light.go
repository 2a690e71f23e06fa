//go:build linux

package lab

import (
	"context"
	"fmt"
	"os"
	"slices"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"
)

// lightControllers are the controllers that a provider needs for tenants, and for Deployments of its own.
const lightControllers = "serviceaccount-controller,serviceaccount-token-controller,root-ca-certificate-publisher-controller," +
	"clusterrole-aggregation-controller,resourcequota-controller,node-lifecycle-controller," +
	"deployment-controller,replicaset-controller,garbage-collector-controller"

// lightEnv reduces the overhead of the Go runtime in the processes of a light cluster.
func lightEnv() []string { return []string{"GOMAXPROCS=1", "GOGC=200"} }

// AddLightClusters adds clusters that cost little enough for twenty to run on two cores. Each has the given simulated
// nodes, few controllers, and one spillwayd as a local process. All their processes have a low CPU priority. Pods on
// the lab's real nodes reach their API servers.
//
// It returns when each spillwayd has started, possibly before it is ready. No other method of the lab may run meanwhile.
func (l *Lab) AddLightClusters(ctx context.Context, names []string, nodes NodeGroup) ([]*Cluster, error) {
	spillway, err := SpillwayOptions{}.withDefaults(ctx, l)
	if err != nil {
		return nil, err
	}

	first := len(l.clusters)
	if first+len(names) > maxClusters {
		return nil, invalid("%d clusters: at most %d", first+len(names), maxClusters)
	}

	for _, name := range names {
		index := len(l.clusters)
		o, err := ClusterOptions{Name: name, Simulated: []NodeGroup{nodes}, light: true}.withDefaults(index)
		if err != nil {
			return nil, err
		}

		l.opts.Clusters = append(l.opts.Clusters, o)
		c, err := newCluster(ctx, l, index, l.real.apiAddress(0))
		l.clusters = append(l.clusters, c) // even if incomplete, so that Down closes it
		if err != nil {
			return nil, err
		}
	}

	if err := l.recordClusters(); err != nil {
		return nil, err
	}

	added := slices.Clone(l.clusters[first:])
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(3) // with more, none would start within startTimeout
	for _, c := range added {
		g.Go(func() error {
			if err := c.up(ctx); err != nil {
				return err
			}
			if err := c.startSpillway(ctx, spillway); err != nil {
				return fmt.Errorf("start Spillway in cluster %s: %w", c.Name(), err)
			}
			return nil
		})
	}

	return added, g.Wait()
}

// lowerPriority gives a session leader about a tenth of the usual CPU share. The kernel uses the session's nice value
// if it groups processes by session, and otherwise that of each thread. Errors are ignored, because the process runs
// correctly at any priority.
func lowerPriority(pid int) {
	const nice = 10
	_ = unix.Setpriority(unix.PRIO_PGRP, pid, nice)
	_ = os.WriteFile(fmt.Sprintf("/proc/%d/autogroup", pid), fmt.Append(nil, nice), 0)
}
