//go:build linux

package soak

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"testing"

	"github.com/spillway-dev/spillway/e2e/framework"
)

const (
	seedEnv    = "SPILLWAY_SEED"         // the seed of the first round of TestFreshSeeds; each further round adds 1
	roundsEnv  = "SPILLWAY_SOAK_ROUNDS"  // its number of rounds
	releaseEnv = "SPILLWAY_SOAK_RELEASE" // "previous" tests lab.PreviousRelease instead of the checkout

	// The rounds of fixedSeed cover both providers, an outage, a cordon, a failing controller and both kinds of unpeer.
	fixedSeed   = 339
	fixedRounds = 2
)

func TestFixedSeed(t *testing.T) { soak(t, fixedSeed, fixedRounds) }

func TestFreshSeeds(t *testing.T) {
	seed := numberFromEnv(t, seedEnv, uint64(rand.Uint32()))
	rounds := numberFromEnv(t, roundsEnv, framework.ShortOrLong[uint64](10, 60))
	if rounds == 0 {
		t.Fatalf("%s must be at least 1", roundsEnv)
	}
	soak(t, seed, rounds)
}

func soak(t *testing.T, firstSeed, rounds uint64) {
	f := newFixture(t)
	seedsByClass := map[string][]uint64{}
	for i := range rounds {
		seed := firstSeed + i
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) { newRound(t, f, seed, seedsByClass).run() })
	}

	for _, class := range slices.Sorted(maps.Keys(seedsByClass)) {
		t.Errorf("%s, with the seeds %v", class, seedsByClass[class])
	}
	framework.Eventually(t, timeout, "the namespaces of all rounds are gone", f.checkNamespacesGone)
}

func numberFromEnv(t *testing.T, name string, fallback uint64) uint64 {
	text := os.Getenv(name)
	if text == "" {
		return fallback
	}

	number, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	return number
}
