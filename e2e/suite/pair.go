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
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// tidied is how long Kubernetes may take to remove what belongs to deleted namespaces.
const tidied = 2 * time.Minute

// pair is two peered clusters that packages use one after the other. Each has to leave them as it found them. It is started for the first
// package that asks, and taken down after the last.
type pair struct {
	log string // file for what it says while it starts

	mu     sync.Mutex
	users  int                            // guarded by mu; parts still to come
	duo    *framework.Duo                 // guarded by mu; nil: not started
	stop   func()                         // guarded by mu; ends what others reach it by
	before map[string]footprint.Footprint // guarded by mu; of each cluster, when a package got it
}

func newPair(logs string) *pair {
	return &pair{log: filepath.Join(logs, "pair.log")}
}

// expect notes a package that will ask for it, or with -1 that it will not, or never again.
func (p *pair) expect(n needs, more int) {
	if n.pair {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.users += more
	}
}

// take gives the environment by which a package finds the pair.
func (p *pair) take(ctx context.Context, n needs) (environment []string, err error) {
	if !n.pair || len(framework.Missing()) > 0 { // its tests say themselves what is missing
		return nil, nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.duo != nil && p.duo.Tunnel && !n.tunnel {
		if err := p.downLocked(ctx); err != nil {
			return nil, err
		}
	}
	switch {
	case p.duo == nil:
		err = p.startLocked(ctx, n.tunnel)
	case n.tunnel && !p.duo.Tunnel:
		err = p.duo.Join(ctx)
	}
	if err != nil {
		return nil, fmt.Errorf("start the clusters that packages share: %w", err)
	}
	if p.before, err = p.lookLocked(ctx); err != nil {
		return nil, err
	}
	return []string{framework.HandedPair + "=" + p.duo.Lab.Name()}, nil
}

func (p *pair) startLocked(ctx context.Context, tunnel bool) error {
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
	ready, ended := make(chan struct{}), make(chan error, 1)
	go func() { ended <- d.Lab.Serve(serving, func() { close(ready) }) }()
	select {
	case <-ready:
	case err := <-ended:
		cancel()
		return errors.Join(err, d.Down(ctx))
	}
	p.duo, p.stop = d, func() { cancel(); <-ended }
	return nil
}

// lookLocked takes down what is in both clusters.
func (p *pair) lookLocked(ctx context.Context) (map[string]footprint.Footprint, error) {
	out := map[string]footprint.Footprint{}
	for _, c := range p.duo.Lab.Clusters() {
		found, err := footprint.OfCluster(ctx, c.Config())
		if err != nil {
			return nil, fmt.Errorf("look at cluster %s: %w", c.Name(), err)
		}
		out[c.Name()] = found
	}
	return out, nil
}

// back says what a package has left in the clusters. Nobody else gets them then. After the last package they are taken down.
func (p *pair) back(ctx context.Context, n needs) error {
	p.expect(n, -1)
	p.mu.Lock()
	defer p.mu.Unlock()
	if !n.pair || p.duo == nil {
		return nil
	}
	var left error
	if ctx.Err() == nil {
		left = framework.Until(ctx, tidied, p.cleanLocked)
	}
	if left == nil && p.users > 0 && ctx.Err() == nil {
		return nil
	}
	return errors.Join(left, p.downLocked(context.WithoutCancel(ctx)))
}

func (p *pair) cleanLocked(ctx context.Context) error {
	now, err := p.lookLocked(ctx)
	if err != nil {
		return err
	}
	var differs []string
	for cluster, before := range p.before {
		for _, words := range footprint.Diff(before, now[cluster]) {
			if !peeredAgain(words) {
				differs = append(differs, cluster+": "+words)
			}
		}
	}
	if len(differs) == 0 {
		return nil
	}
	slices.Sort(differs)
	const most = 30
	return fmt.Errorf("the clusters are not as the package found them:\n%s", strings.Join(differs[:min(most, len(differs))], "\n"))
}

// peeredAgain says whether a difference is one that un-peering and peering again makes, or the mere age of the pair.
func peeredAgain(words string) bool {
	sign, rest, _ := strings.Cut(words, " ")
	if strings.HasPrefix(rest, "certificatesigningrequests.") { // they go by themselves after an hour
		return true
	}
	lease, isLease := strings.CutPrefix(words, "+ leases.coordination.k8s.io "+v1alpha1.SystemNamespace+"/")
	if isLease && (lease == v1alpha1.RoutesLease || strings.HasPrefix(lease, v1alpha1.GatewayPrefix)) { // agents make them soon after they begin
		return true
	}
	if strings.HasPrefix(words, "+ configmaps "+v1alpha1.SystemNamespace+"/"+v1alpha1.InventoryPrefix) { // written some seconds after the peering
		return true
	}
	what, _, _ := strings.Cut(rest, ": ")
	return sign == "~" && (strings.HasPrefix(what, "peerings.") || strings.Contains(what, "spillway"))
}

func (p *pair) downLocked(ctx context.Context) error {
	if p.duo == nil {
		return nil
	}
	p.stop()
	err := p.duo.Down(ctx)
	p.duo, p.stop = nil, nil
	return err
}

// down takes the pair away, whoever still wanted it.
func (p *pair) down(ctx context.Context) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.downLocked(ctx)
}
