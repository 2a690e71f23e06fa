package load

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"
)

// Collector is an io.Writer that aggregates the output of Run. The zero value is ready to use. It is safe for concurrent
// use.
type Collector struct {
	// OnSample is called for each line, in order. It is optional, must be set before the first write, and must not block.
	OnSample func(Sample)

	mu      sync.Mutex // guards the fields below
	buf     []byte
	seconds []Sample
}

// Write parses the complete lines in p and buffers the remainder.
func (t *Collector) Write(p []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()

	t.buf = append(t.buf, p...)
	for {
		line, rest, ok := bytes.Cut(t.buf, []byte("\n"))
		if !ok {
			return len(p), nil
		}

		var s Sample
		if err := json.Unmarshal(line, &s); err != nil {
			return 0, fmt.Errorf("parse load output %q: %w", line, err)
		}

		t.buf = bytes.Clone(rest)
		t.seconds = append(t.seconds, s)
		if t.OnSample != nil {
			t.OnSample(s)
		}
	}
}

// Since sums all seconds that ended after the given time.
func (t *Collector) Since(when time.Time) Summary {
	t.mu.Lock()
	defer t.mu.Unlock()

	sum := Summary{Nodes: map[string]int{}, Pods: map[string]int{}}
	for _, s := range t.seconds {
		sum.SlowControl = append(sum.SlowControl, s.SlowControl...)
		if !s.At.After(when) {
			continue
		}

		sum.Seconds++
		sum.OK += s.OK
		sum.Failed += s.Failed
		sum.Slowest = max(sum.Slowest, time.Duration(s.Slowest)*time.Millisecond)
		sum.Errors = append(sum.Errors, s.Errors...)
		sum.Slow = append(sum.Slow, s.Slow...)

		for _, add := range []struct{ to, from map[string]int }{{sum.Nodes, s.Nodes}, {sum.Pods, s.Pods}} {
			for name, n := range add.from {
				add.to[name] += n
			}
		}
	}

	return sum
}

// Last returns the end of the latest recorded second, or zero if there is none.
func (t *Collector) Last() time.Time {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.seconds) == 0 {
		return time.Time{}
	}
	return t.seconds[len(t.seconds)-1].At
}

// Settled returns the latest Sample.Settled, or zero before the first line. Waiting for it is faster than waiting for
// the request timeout.
func (t *Collector) Settled() time.Time {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.seconds) == 0 {
		return time.Time{}
	}
	return t.seconds[len(t.seconds)-1].Settled
}

// Summary aggregates several Samples.
type Summary struct {
	Seconds, OK, Failed int
	Nodes, Pods         map[string]int // successful responses by backend
	Slowest             time.Duration
	Errors              []string
	Slow                []Request
	SlowControl         []Request // of the whole run
}

// Rate returns the completed requests per second, including failures.
func (s Summary) Rate() float64 { return float64(s.OK+s.Failed) / max(1, float64(s.Seconds)) }

func (s Summary) String() string {
	var by []string
	for _, node := range slices.Sorted(maps.Keys(s.Nodes)) {
		by = append(by, fmt.Sprintf("%d from %s", s.Nodes[node], node))
	}

	text := fmt.Sprintf("%d requests in %d s (%.0f/s), %d failed, the slowest took %s; answers: %s",
		s.OK+s.Failed, s.Seconds, s.Rate(), s.Failed, s.Slowest, strings.Join(by, ", "))
	if len(s.Slow) > 0 {
		text += "\n\t" + s.DescribeSlow()
	}

	for _, e := range s.Errors {
		text += "\n\t" + e
	}
	return text
}
