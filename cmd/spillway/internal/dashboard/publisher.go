package dashboard

import (
	"bytes"
	"context"
	"encoding/json"
	"slices"
	"sync"
	"time"
)

// publisher encodes each state once, for all clients.
type publisher struct {
	cache *cache

	mu      sync.Mutex
	event   []byte
	changed chan struct{} // closed when event is replaced
}

func newPublisher(c *cache) *publisher {
	p := &publisher{cache: c, changed: make(chan struct{})}
	p.publish()
	return p
}

// run publishes the state when the cache changes, at most once per interval.
func (p *publisher) run(ctx context.Context, interval time.Duration) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-p.cache.changed:
			p.publish()
			wait(ctx, interval)
		}
	}
}

func (p *publisher) publish() {
	s := buildState(p.cache.snapshot())
	data, err := json.Marshal(s)
	if err != nil { // a quantity that is too large for a float64
		data, _ = json.Marshal(state{Context: s.Context, Loading: true,
			Stale: &staleness{time.Now(), "The state cannot be encoded: " + err.Error()}})
	}

	event := slices.Concat([]byte("event: state\ndata: "), data, []byte("\n\n"))
	p.mu.Lock()
	defer p.mu.Unlock()

	if !bytes.Equal(event, p.event) {
		close(p.changed)
		p.event = event
		p.changed = make(chan struct{})
	}
}

// latest returns the current state as a server-sent event, and a channel that is closed when there is a newer one.
func (p *publisher) latest() ([]byte, <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.event, p.changed
}

// wait returns after d, or earlier if ctx is done. It reports whether ctx is still live.
func wait(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return ctx.Err() == nil
}
