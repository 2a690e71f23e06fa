//go:build linux

package agent

import (
	"context"
	"reflect"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"

	"github.com/spillway-dev/spillway/internal/runtime/loop"
	"github.com/spillway-dev/spillway/peering/view"
	"github.com/spillway-dev/spillway/tunnel/endpoint"
	"github.com/spillway-dev/spillway/tunnel/probe"
)

const (
	// statsPublishInterval is how often a path is written if only its statistics have changed.
	statsPublishInterval = time.Minute
	// publishRetryDelay is the delay before a failed write is retried. publishTimeout bounds one request.
	publishRetryDelay = time.Second
	publishTimeout    = 2 * time.Second
	// republishDelay is how long after a write the cached status may still name another node.
	republishDelay = 5 * time.Second
)

// publisher writes the paths of this node's slots to the status of the Peerings: state changes immediately, and
// statistics once a minute.
type publisher struct {
	agent     *Agent
	wakeCh    chan struct{}
	published map[probe.Key]publishedPath // owned by run
}

type publishedPath struct {
	path view.Path
	at   time.Time
}

func newPublisher(a *Agent) *publisher {
	return &publisher{agent: a, wakeCh: make(chan struct{}, 1), published: map[probe.Key]publishedPath{}}
}

func (p *publisher) wake() { loop.Trigger(p.wakeCh) }

func (p *publisher) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-p.wakeCh: // after each reconcile
		}
		if !p.publish(ctx) {
			time.AfterFunc(publishRetryDelay, p.wake)
		}
	}
}

// publish writes the paths that are due, and reports whether all writes succeeded. It writes concurrently, so that the
// loss of many peers at once is reported promptly.
func (p *publisher) publish(ctx context.Context) bool {
	current := p.agent.pathStatuses()
	for key := range p.published {
		if _, ok := current[key]; !ok {
			delete(p.published, key) // another gateway publishes this path now
		}
	}

	var due []probe.Key
	for key, path := range current {
		if p.isDue(key, path, p.agent.view.PathNode(key.Peer, key.Slot), time.Now()) {
			due = append(due, key)
		}
	}

	var mu sync.Mutex
	failed := 0
	var group errgroup.Group
	group.SetLimit(8)

	for _, key := range due {
		group.Go(func() error {
			ctx, cancel := context.WithTimeout(ctx, publishTimeout)
			defer cancel()

			if err := p.agent.view.Publish(ctx, key.Peer, current[key]); err != nil {
				p.agent.cfg.Log.Debug("cannot publish path", zap.String("peer", key.Peer), zap.Error(err))
				mu.Lock()
				defer mu.Unlock()
				failed++
				return nil // run schedules a retry
			}

			mu.Lock()
			defer mu.Unlock()

			p.published[key] = publishedPath{current[key], time.Now()}
			return nil
		})
	}

	_ = group.Wait() // no error is returned above
	return failed == 0
}

// isDue reports whether a path must be written. RTT, loss and byte counters are statistics, which are rate-limited.
// statusNode is the node that the status names: a replaced holder writes too, until it learns of its successor.
func (p *publisher) isDue(key probe.Key, path view.Path, statusNode string, now time.Time) bool {
	last, ok := p.published[key]
	if !ok {
		return true
	}
	if statusNode != path.Node && now.Sub(last.at) >= republishDelay {
		return true
	}

	routeChanged := path.Transport != last.path.Transport || path.Endpoint != last.path.Endpoint || path.MTU != last.path.MTU
	healthChanged := path.Up != last.path.Up || !path.Since.Equal(last.path.Since) || !slices.Equal(path.Unreached, last.path.Unreached)
	stateChanged := routeChanged || healthChanged
	return stateChanged || (now.Sub(last.at) >= statsPublishInterval && !reflect.DeepEqual(path, last.path))
}

// pathStatuses returns the current state of this node's tunnels.
func (a *Agent) pathStatuses() map[probe.Key]view.Path {
	out := map[probe.Key]view.Path{}
	a.mu.Lock()
	s := a.snapshot
	local := localState{self: a.cfg.Node, holders: a.holders}
	a.mu.Unlock()

	counts := a.traffic()
	for _, p := range heldPaths(s, local) {
		key := probe.Key{Peer: p.peer.Name, Slot: p.slot}
		state, ok := a.prober.State(key)
		if !ok || state.Undecided {
			continue // no probe result yet; the previous holder's status stays until there is one
		}

		unreachablePods, undecided := a.podProber.Unreached(p.peer.Name)
		if state.Up && undecided {
			continue // wait for the first results of the pod probes
		}

		var unreached []string
		for _, pod := range unreachablePods {
			if state.Up {
				unreached = append(unreached, pod.String())
			}
		}

		inUse := a.chooser.InUse(endpoint.Key(key), counts[key].endpoint)
		out[key] = view.Path{
			Slot: p.slot, Node: a.cfg.Node, Up: state.Up, Reason: downReason(state), Transport: inUse.Transport, Endpoint: inUse.Name,
			RTT: state.RTT.Round(100 * time.Microsecond), LossPercent: state.LossPercent, MTU: state.MTU,
			ReceivedBytes: int64(counts[key].rx), SentBytes: int64(counts[key].tx), Since: state.Since.Truncate(time.Second),
			Unreached: unreached,
		}
	}

	return out
}

// downReason returns the TunnelUp reason for a path that is down, and "" for one that is up.
func downReason(s probe.State) string {
	switch {
	case s.Up:
		return ""
	case s.LargeLost:
		return "LargePacketsLost"
	case s.Ever:
		return "ProbesLost"
	default:
		return "NoHandshake"
	}
}
