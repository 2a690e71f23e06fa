//go:build linux

package agent

import (
	"testing"
	"time"

	"github.com/spillway-dev/spillway/peering/view"
	"github.com/spillway-dev/spillway/tunnel/probe"
)

func TestPublisher_CorrectsTheStatus(t *testing.T) {
	for name, row := range map[string]struct {
		statusNode string
		after      time.Duration
		want       bool
	}{
		"the status names this node":   {"new", time.Hour, false},
		"the cache may be behind":      {"old", time.Second, false},
		"a replaced holder wrote last": {"old", republishDelay, true},
		"the path was removed":         {"", republishDelay, true},
	} {
		t.Run(name, func(t *testing.T) {
			key := probe.Key{Peer: "west"}
			last := publishedPath{view.Path{Node: "new", Up: true}, time.Unix(1000, 0)}
			p := newPublisher(nil)
			p.published[key] = last

			if got := p.isDue(key, last.path, row.statusNode, last.at.Add(row.after)); got != row.want {
				t.Errorf("due: %t, want %t", got, row.want)
			}
		})
	}
}
