package transfer

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

var simSeeds = flag.Int("seeds", 460, "number of runs of TestSimulation_Faults")

const (
	copyMethod = v1alpha1.TransferCopy
	overwrite  = v1alpha1.TransferOverwriteRetained
	discard    = v1alpha1.TransferDiscardWrites
	ifUnused   = v1alpha1.TransferMethod("DiscardWrites with requireUnused")
)

// chain is a series of transfers. They alternate between the peer and home.
type chain []v1alpha1.TransferMethod

func chains() []chain {
	return []chain{
		{copyMethod}, {copyMethod, copyMethod}, {copyMethod, overwrite}, {copyMethod, discard},
		{copyMethod, copyMethod, copyMethod}, {copyMethod, copyMethod, overwrite}, {copyMethod, discard, discard},
		{copyMethod, ifUnused, copyMethod},
	}
}

func shapes() []shape {
	return []shape{
		{}, {twoPVCs: true}, {deployment: true}, {deployment: true, twoPVCs: true}, {exclusive: true}, {scaledDown: true},
		{offline: true}, {skips: true, twoPVCs: true},
	}
}

// TestSimulation_Crashes ends the controller at each write of each method and direction, and of the releases.
// Without another fault, every transfer must complete.
func TestSimulation_Crashes(t *testing.T) {
	for _, c := range chains()[:4] {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			t.Parallel()
			for n, reached := 2, true; reached; n++ {
				w := newWorld(t, uint64(n), shapes()[n/2%len(shapes())])
				for i, method := range c {
					if i == len(c)-1 {
						w.crash = crash{at: w.writes + n/2, applied: n%2 == 1}
					}
					if status := w.status(w.move(method)); status.Phase != v1alpha1.TransferCompleted {
						w.fail("transfer %d is %s", i, status.Phase)
					}
				}

				w.cleanUp()
				reached = w.writes >= w.crash.at || !w.skips // that shape needs the most writes
			}
		})
	}
}

// TestSimulation_Aborts aborts each method after each of its writes, and crashes the controller during the abort.
func TestSimulation_Aborts(t *testing.T) {
	for _, c := range chains()[:4] {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			t.Parallel()
			for n, aborted := 0, true; aborted; n++ {
				w := newWorld(t, uint64(n), shapes()[n%4])
				for _, method := range c[:len(c)-1] {
					w.move(method)
				}

				w.pending = []*fault{{kind: abortRequested, afterWrites: w.writes + n/4}}
				w.crash = crash{at: w.writes + n/4 + 1 + w.rng.IntN(16), applied: w.chance(50)}
				aborted = w.status(w.move(c[len(c)-1])).Phase == v1alpha1.TransferAborted || !w.twoPVCs
				if c[len(c)-1] == overwrite {
					w.move(discard) // must be refused if the disk is torn
				}
				w.cleanUp()
			}
		})
	}
}

// TestSimulation_EarlyRelease requests the release of the first transfer after each write of the way back.
func TestSimulation_EarlyRelease(t *testing.T) {
	for _, method := range []v1alpha1.TransferMethod{copyMethod, overwrite, discard} {
		t.Run(string(method), func(t *testing.T) {
			t.Parallel()
			for n := range 25 {
				w := newWorld(t, uint64(n), shape{scaledDown: n%2 == 1}) // without a pod, nothing else holds the release back
				w.move(copyMethod)
				w.pending = []*fault{{kind: earlyRelease, afterWrites: w.writes + n}}
				w.move(method)
				w.cleanUp()
			}
		})
	}
}

// TestSimulation_Unused returns from a peer that refuses the pod, and lets the peer accept it after each write of the way
// back. The retained disk must be taken only if it has every write.
func TestSimulation_Unused(t *testing.T) {
	outcomes := map[v1alpha1.TransferPhase]int{}
	for n := range 120 {
		w := newWorld(t, uint64(n), shapes()[n%4])
		w.faults[twinRefused] = &fault{end: w.now.Add(time.Hour)}
		w.runTo(w.begin(copyMethod), v1alpha1.TransferCompleted)
		accept := w.writes + n/6
		name := w.begin(ifUnused)
		w.crash = crash{at: w.writes + w.rng.IntN(25), applied: w.chance(50)}

		w.runUntil("the way back ends", func() bool {
			if w.writes >= accept {
				delete(w.faults, twinRefused)
			}
			return !w.status(name).Phase.IsInProgress()
		})

		outcomes[w.status(name).Phase]++
		delete(w.faults, twinRefused)
		w.cleanUp()
	}

	if outcomes[v1alpha1.TransferCompleted] == 0 || outcomes[v1alpha1.TransferAborted] == 0 {
		t.Errorf("the outcomes are %v, want both", outcomes)
	}
}

// TestSimulation_Faults injects up to three faults and a crash into one transfer of a chain.
func TestSimulation_Faults(t *testing.T) {
	kinds := allFaults()
	for seed := range *simSeeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			rng := rand.New(rand.NewPCG(uint64(seed), 1))
			w := newWorld(t, uint64(seed), shapes()[rng.IntN(len(shapes()))])
			c := chains()[rng.IntN(len(chains()))]
			victim := rng.IntN(len(c))
			for i := 0; i < len(c) && !w.volumes[0].deleted; i++ {
				if i == victim {
					w.planFaults(kinds[seed%len(kinds)], kinds[rng.IntN(len(kinds))], kinds[rng.IntN(len(kinds))])
				}
				w.move(c[i])
			}
			w.cleanUp()
		})
	}
}

// planFaults schedules a crash and some of the faults, always the first, close to each other.
func (w *world) planFaults(kinds ...faultKind) {
	at := w.writes + w.rng.IntN(20*len(w.volumes))
	planned := map[faultKind]bool{}
	w.crash = crash{at: at + w.rng.IntN(15), applied: w.chance(50)}
	if w.chance(30) {
		w.pending = []*fault{{kind: webhookDown, duration: time.Hour}}
		planned[webhookDown] = true
	}

	for _, kind := range kinds[:1+w.rng.IntN(len(kinds))] {
		if !planned[kind] {
			duration := []time.Duration{3 * time.Second, 20 * time.Second, 400 * time.Second}[w.rng.IntN(3)]
			w.pending = append(w.pending, &fault{kind: kind, afterWrites: at + w.rng.IntN(8), duration: duration})
			planned[kind] = true
		}
	}
}

// TestSimulation_DeadPeer lets the peer die after each write of a transfer to it, and of a copy back. There is always a
// way home, but none that skips the proof while the peer is only silent.
func TestSimulation_DeadPeer(t *testing.T) {
	for n := range 60 {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			t.Parallel()
			w := newWorld(t, uint64(n), shapes()[n%3])
			w.pending = []*fault{{kind: peerDies, afterWrites: n, duration: 24 * time.Hour}}
			for i := 0; i < 2 && w.faults[peerDies] == nil; i++ {
				name := w.begin(copyMethod)
				w.runUntil("it completes", func() bool {
					return w.faults[peerDies] != nil || (!w.status(name).Phase.IsInProgress() && w.isServing())
				})
			}

			w.pending = nil
			w.faults[peerDies] = &fault{end: w.now.Add(24 * time.Hour)}
			w.run(20)
			if n%2 == 0 && w.status(w.latest).Phase == v1alpha1.TransferCompleted && w.volumes[0].current.inPeer {
				name := w.begin(discard)
				w.run(400)
				if w.status(name).Phase.IsCommitted() || !w.status(name).Phase.IsInProgress() {
					w.fail("DiscardWrites does not wait for a silent peer")
				}
			}

			w.unpeer()
			w.runUntil("the transfer ends", func() bool { return !w.status(w.latest).Phase.IsInProgress() })
			if w.volumes[0].current.inPeer {
				w.move(discard)
			}
			w.cleanUp()
		})
	}
}
