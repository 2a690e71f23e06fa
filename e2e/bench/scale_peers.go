//go:build linux

package main

import (
	"context"
	"fmt"

	"golang.org/x/sync/errgroup"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
)

// addPeers adds light clusters until the consumer has n peers, each with a shard.
func (s *scaleRunner) addPeers(ctx context.Context, n int) error {
	b := s.testbed
	var names []string
	for i := len(b.shards); i < n; i++ {
		names = append(names, fmt.Sprintf("peer-%d", i+1))
	}

	nodes := lab.NodeGroup{Count: s.scale.spreadPods/n/podsPerNode + 1}
	added, err := b.lab.AddLightClusters(ctx, names, nodes)
	if err != nil {
		return err
	}

	for _, c := range added {
		peer, err := b.connect(ctx, c.Name(), c.Config())
		if err != nil {
			return err
		}
		if err := framework.WaitForLeader(ctx, peer.client); err != nil {
			return fmt.Errorf("wait for spillwayd in %s: %w", c.Name(), err)
		}
		if err := createNamespace(ctx, placement{cluster: peer, namespace: plainNamespace}); err != nil {
			return err
		}

		b.lightPeers = append(b.lightPeers, peer)
		b.shards = append(b.shards, shard{plainNamespace, offloadedNamespace, peer, virtualNode(c.Name())})
	}

	if err := b.settle(ctx); err != nil {
		return err
	}
	if err := b.countWatches(ctx, b.baseWatches, b.lightPeers[len(b.lightPeers)-len(added):]...); err != nil {
		return err
	}

	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(4)
	for _, name := range names {
		g.Go(func() error { return b.peer(ctx, consumerName, name) })
	}

	if err := g.Wait(); err != nil {
		return err
	}

	s.logger.printf("%s has %d peers", consumerName, n)
	return nil
}
