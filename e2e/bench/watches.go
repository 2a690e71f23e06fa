//go:build linux

package main

import (
	"context"
	"maps"
	"strings"
)

// watchCounts holds numbers of open watches, by resource.
type watchCounts struct {
	Consumer map[string]int64 `json:"consumer"`
	Provider map[string]int64 `json:"provider"`
}

func newWatchCounts() *watchCounts { return &watchCounts{map[string]int64{}, map[string]int64{}} }

// countWatches adds the open watches of the clusters to counts. It skips Spillway's own kinds, which the garbage
// collector starts to watch up to 30 seconds after their installation.
func (b *testbed) countWatches(ctx context.Context, counts *watchCounts, clusters ...*benchCluster) error {
	for _, s := range clusters {
		watches, err := s.labCluster.Watches(ctx)
		if err != nil {
			return err
		}

		byResource := counts.Provider
		if s == b.consumer {
			byResource = counts.Consumer
		}

		for _, w := range watches {
			if !strings.HasSuffix(w.Group, "spillway.dev") {
				byResource[w.Resource] += w.Count
			}
		}
	}

	return nil
}

// addedWatches returns the open watches beyond b.baseWatches, or nil if watches are not counted.
func (b *testbed) addedWatches(ctx context.Context) (*watchCounts, error) {
	if b.baseWatches == nil {
		return nil, nil
	}
	now := newWatchCounts()
	if err := b.countWatches(ctx, now, b.allClusters()...); err != nil {
		return nil, err
	}
	return &watchCounts{subtract(now.Consumer, b.baseWatches.Consumer), subtract(now.Provider, b.baseWatches.Provider)}, nil
}

// subtract returns the differences that are not zero.
func subtract(counts, base map[string]int64) map[string]int64 {
	diff := map[string]int64{}
	maps.Copy(diff, counts)
	for key, n := range base {
		diff[key] -= n
	}
	maps.DeleteFunc(diff, func(_ string, n int64) bool { return n == 0 })
	return diff
}
