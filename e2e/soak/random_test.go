//go:build linux

package soak

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"
)

// random is the source of one goroutine's choices, so that they do not depend on those of others.
type random struct{ *rand.Rand }

func newRandom(seed uint64) random { return random{rand.New(rand.NewPCG(seed, 0))} }

func (r random) fork() random { return newRandom(r.Uint64()) }

func (r random) chance(percent int) bool { return r.IntN(100) < percent }

func (r random) between(shortest, longest time.Duration) time.Duration {
	return shortest + time.Duration(r.Int64N(int64(longest-shortest))).Truncate(time.Millisecond)
}

func pick[T any](r random, choices ...T) T { return choices[r.IntN(len(choices))] }

// subset returns at least half of the choices. With all operations in each round, some would always undo the states
// that others need.
func subset[T any](r random, choices []T) []T {
	kept := slices.Clone(choices)
	r.Shuffle(len(kept), func(i, j int) { kept[i], kept[j] = kept[j], kept[i] })
	return kept[r.IntN(len(kept)/2+1):]
}

// pause varies the moment of the next step.
func pause(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}
