//go:build linux

package mover

import (
	"maps"
	"math/rand/v2"
	"testing"
)

func TestSumCache_BehavesLikeASortedMap(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	cache := &sumCache{}
	f := &fileSums{}
	want := map[int64]checksum{}
	b := &block{}
	for step := range 20_000 {
		index := r.Int64N(4 * groupBlocks)
		b.pages = uint16(r.IntN(1 + step%3*20))
		b.sum[0] = byte(step)
		switch {
		case r.IntN(500) == 0:
			cache.forgetFrom(f, index)
			maps.DeleteFunc(want, func(i int64, _ checksum) bool { return i >= index })
		case b.pages == 0:
			cache.set(f, index, b)
			delete(want, index)
		default:
			cache.set(f, index, b)
			want[index] = b.sum
		}

		if step%50 != 0 {
			continue
		}

		got := map[int64]checksum{}
		for s, ok := cache.next(f, 0); ok; s, ok = cache.next(f, s.index+1) {
			got[s.index] = s.sum
		}

		if !maps.Equal(got, want) || cache.blocks != int64(len(want)) {
			t.Fatalf("step %d: the cache yields %d sums and counts %d, want %d", step, len(got), cache.blocks, len(want))
		}
	}
}
