//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spillway-dev/spillway/e2e/footprint"
	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/internal/cost/meter"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// cleanupTimeout is how long Kubernetes may take to remove the contents of deleted namespaces.
const cleanupTimeout = 2 * time.Minute

// sharedPair is two peered clusters that packages use in turn. Each package must leave them as it found them. The
// clusters are started on first use and torn down after the last.
type sharedPair struct {
	log string // path of the startup log

	mu       sync.Mutex
	users    int                            // guarded by mu; packages that have yet to release the pair
	clusters *framework.ClusterPair         // guarded by mu; nil until started
	stop     func()                         // guarded by mu; stops serving the lab to other processes
	before   map[string]footprint.Footprint // guarded by mu; by cluster, taken when the current package acquired the pair
}

func newSharedPair(logs string) *sharedPair {
	return &sharedPair{log: filepath.Join(logs, "pair.log")}
}

// addUsers adjusts the number of remaining users by delta, if n requires the pair.
func (p *sharedPair) addUsers(n requirements, delta int) {
	if n.pair {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.users += delta
	}
}

// acquire prepares the pair and returns the environment variables that point a package to it.
func (p *sharedPair) acquire(ctx context.Context, n requirements) (environment []string, err error) {
	if !n.pair || len(framework.MissingPrerequisites()) > 0 { // the tests report missing prerequisites themselves
		return nil, nil
	}

	p.mu.Lock()
	defer p.mu.Unlock()

	if p.clusters != nil && p.clusters.Tunnel && !n.tunnel {
		if err := p.downLocked(ctx); err != nil {
			return nil, err
		}
	}

	switch {
	case p.clusters == nil:
		err = p.startLocked(ctx, n.tunnel)
	case n.tunnel && !p.clusters.Tunnel:
		err = p.clusters.EnableTunnel(ctx)
	}
	if err != nil {
		return nil, fmt.Errorf("start the shared clusters: %w", err)
	}
	if p.before, err = p.snapshotLocked(ctx); err != nil {
		return nil, err
	}

	return []string{framework.SharedPairEnv + "=" + p.clusters.Lab.Name()}, nil
}

func (p *sharedPair) startLocked(ctx context.Context, tunnel bool) error {
	log, err := os.Create(p.log)
	if err != nil {
		return err
	}
	defer log.Close()

	d, err := framework.Start(ctx, framework.Options{Metrics: true, Debug: true, Serve: true, Tunnel: tunnel, Progress: log})
	if err != nil {
		return err
	}

	serving, cancel := context.WithCancel(context.WithoutCancel(ctx))
	ready := make(chan struct{})
	done := make(chan error, 1)
	go func() { done <- d.Lab.Serve(serving, func() { close(ready) }) }()

	select {
	case <-ready:
	case err := <-done:
		cancel()
		return errors.Join(err, d.Down(ctx))
	}

	p.clusters = d
	p.stop = func() {
		cancel()
		<-done
	}
	return nil
}

// snapshotLocked returns the footprint of both clusters.
func (p *sharedPair) snapshotLocked(ctx context.Context) (map[string]footprint.Footprint, error) {
	out := map[string]footprint.Footprint{}
	for _, c := range p.clusters.Lab.Clusters() {
		found, err := footprint.SnapshotCluster(ctx, c.Config())
		if err != nil {
			return nil, fmt.Errorf("snapshot cluster %s: %w", c.Name(), err)
		}
		out[c.Name()] = found
	}
	return out, nil
}

// release returns an error if the package left changes in the clusters. It tears them down in that case, and after the
// last user.
func (p *sharedPair) release(ctx context.Context, n requirements) error {
	p.addUsers(n, -1)
	p.mu.Lock()
	defer p.mu.Unlock()

	if !n.pair || p.clusters == nil {
		return nil
	}

	var leftoverErr error
	if ctx.Err() == nil {
		leftoverErr = framework.PollUntil(ctx, cleanupTimeout, p.checkUnchangedLocked)
	}
	if leftoverErr == nil && p.users > 0 && ctx.Err() == nil {
		return nil
	}
	return errors.Join(leftoverErr, p.downLocked(context.WithoutCancel(ctx)))
}

func (p *sharedPair) checkUnchangedLocked(ctx context.Context) error {
	now, err := p.snapshotLocked(ctx)
	if err != nil {
		return err
	}

	var diffs []string
	for cluster, before := range p.before {
		for _, diff := range footprint.Diff(before, now[cluster]) {
			if !isExpectedDiff(diff) {
				diffs = append(diffs, cluster+": "+diff)
			}
		}
	}

	if len(diffs) == 0 {
		return nil
	}

	slices.Sort(diffs)
	const maxDiffs = 30
	return fmt.Errorf("the package did not restore the shared clusters:\n%s", strings.Join(diffs[:min(maxDiffs, len(diffs))], "\n"))
}

// isExpectedDiff reports whether a difference results from unpeering and peering again, or just from the passage of
// time.
func isExpectedDiff(diff string) bool {
	sign, rest, _ := strings.Cut(diff, " ")
	if strings.HasPrefix(rest, "certificatesigningrequests.") { // garbage collected after an hour
		return true
	}

	lease, isLease := strings.CutPrefix(diff, "+ leases.coordination.k8s.io "+v1alpha1.SystemNamespace+"/")
	// created by agents shortly after they start
	if isLease && (lease == v1alpha1.RoutesLease || strings.HasPrefix(lease, v1alpha1.GatewayPrefix)) {
		return true
	}

	// written a few seconds after peering
	if strings.HasPrefix(diff, "+ configmaps "+v1alpha1.SystemNamespace+"/"+v1alpha1.InventoryPrefix) {
		return true
	}

	// written with the first offloaded pod, and deleted with the Peering
	if strings.HasPrefix(rest, "configmaps "+v1alpha1.SystemNamespace+"/"+meter.CheckpointPrefix) {
		return true
	}

	object, _, _ := strings.Cut(rest, ": ")
	return sign == "~" && (strings.HasPrefix(object, "peerings.") || strings.Contains(object, "spillway"))
}

func (p *sharedPair) downLocked(ctx context.Context) error {
	if p.clusters == nil {
		return nil
	}
	p.stop()
	err := p.clusters.Down(ctx)
	p.clusters = nil
	p.stop = nil
	return err
}

// down tears down the pair, even if users remain.
func (p *sharedPair) down(ctx context.Context) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.downLocked(ctx)
}
