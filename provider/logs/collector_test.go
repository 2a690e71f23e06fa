package logs

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

var seeds = flag.Int("seeds", 10, "number of random scenarios to run")

// The store receives every line exactly once, despite broken streams, store outages and restarts.
func TestCollector_EveryLineOnce(t *testing.T) {
	for seed := range uint64(*seeds) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { runRandomScenario(t, rand.New(rand.NewPCG(seed, 0))) })
		})
	}
}

func runRandomScenario(t *testing.T, r *rand.Rand) {
	f := newFixture(t)
	var want []string
	write := func(n int) {
		for range n {
			name := []string{"web/main", "web/side"}[r.IntN(2)]
			text := fmt.Sprintf("line %d", len(want))
			want = append(want, name+" "+text)
			f.writeLine(name, text)
			if r.IntN(3) > 0 { // otherwise the next line has the same timestamp
				advance(randomDuration(r, 100*time.Millisecond) + 1)
			}
		}
	}

	f.startContainer("web/main")
	f.startContainer("web/side")
	write(r.IntN(10))
	f.publishPod("web", "main", "side")

	stop := f.startCollector()
	for range 12 {
		write(r.IntN(20))
		switch r.IntN(5) {
		case 0:
			f.breakStreams()
		case 1:
			f.setStoreStatus([]int{http.StatusServiceUnavailable, http.StatusUnauthorized, http.StatusTooManyRequests}[r.IntN(3)])
			write(r.IntN(20))
			advance(randomDuration(r, 10*time.Second))
			f.setStoreStatus(0)
		case 2:
			stop()
			write(r.IntN(5))
			stop = f.startCollector()
		case 3: // the status lags
			f.startContainer("web/main")
			write(r.IntN(20))
			advance(randomDuration(r, 3*time.Second))
			f.publishPod("web", "main", "side")
		case 4:
			f.breakStreams()
			f.startContainer("web/side")
			write(r.IntN(3))
			f.publishPod("web", "main", "side")
		}

		write(r.IntN(5))
		advance(randomDuration(r, 2*time.Minute) + 45*time.Second) // kubelets keep the log of only one previous instance
	}

	f.stopContainer("web/main")
	f.stopContainer("web/side")
	f.publishPod("web", "main", "side")
	advance(time.Minute)
	stop()

	got := f.storedLines()
	slices.Sort(got)
	slices.Sort(want)
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("-written +in the store:\n%s", diff)
	}
}

// The log of a deleted pod is read to the end, and its checkpoint is removed.
func TestCollector_DeletedPod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.startContainer("job/main")
		f.writeLine("job/main", "first")
		f.publishPod("job", "main")
		stop := f.startCollector()
		advance(5 * time.Second)
		f.setStoreStatus(http.StatusServiceUnavailable)
		f.writeLine("job/main", "last")
		if err := f.home.CoreV1().Pods("shop").Delete(t.Context(), "job", metav1.DeleteOptions{}); err != nil {
			t.Fatal(err)
		}

		f.stopContainer("job/main")
		advance(time.Minute)
		f.setStoreStatus(0)
		advance(time.Minute)
		stop()
		if diff := cmp.Diff([]string{"job/main first", "job/main last"}, f.storedLines()); diff != "" {
			t.Errorf("-want +got:\n%s", diff)
		}

		config, err := f.home.CoreV1().ConfigMaps("spillway-system").Get(t.Context(), checkpointConfigMap, metav1.GetOptions{})
		if err != nil {
			t.Fatal(err)
		}
		if left, err := decodeCheckpoints(config.BinaryData[checkpointKey]); err != nil || len(left) != 0 {
			t.Errorf("remaining checkpoints: %v, %v", left, err)
		}
	})
}

// Lines that the store rejects permanently do not block later ones.
func TestCollector_Refused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.startContainer("web/main")
		f.publishPod("web", "main")
		defer f.startCollector()()

		advance(time.Second)
		f.setStoreStatus(http.StatusBadRequest)
		f.writeLine("web/main", "bad")
		advance(5 * time.Second)
		f.setStoreStatus(0)
		f.writeLine("web/main", "good")
		advance(5 * time.Second)
		if diff := cmp.Diff([]string{"web/main good"}, f.storedLines()); diff != "" {
			t.Errorf("-want +got:\n%s", diff)
		}
	})
}

// A noisy container does not starve a quiet one.
func TestCollector_FairShare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.startContainer("noisy/main")
		f.startContainer("quiet/main")
		for i := range 50_000 {
			f.writeLine("noisy/main", fmt.Sprintf("%0100d", i))
		}

		f.writeLine("quiet/main", "hello")
		f.publishPod("noisy", "main")
		f.publishPod("quiet", "main")
		stop := f.startCollector()
		advance(time.Minute)
		stop()

		got := f.storedLines()
		if len(got) != 50_001 {
			t.Fatalf("%d lines, want 50001", len(got))
		}
		if position := slices.Index(got, "quiet/main hello"); position < 0 || position > 2*maxBatchLines {
			t.Errorf("the quiet container's line is number %d", position)
		}
	})
}
