//go:build linux

package tunnel

import (
	"testing"
	"time"
)

func TestResyncInterval(t *testing.T) {
	for name, row := range map[string]struct {
		base      time.Duration
		neighbors int
		want      time.Duration
	}{
		"a small cluster":          {3 * time.Second, 4, 3 * time.Second},
		"a large cluster":          {3 * time.Second, 1000, 30 * time.Second},
		"a very large cluster":     {3 * time.Second, 10_000, time.Minute},
		"a base above the maximum": {time.Hour, 1000, time.Hour},
	} {
		t.Run(name, func(t *testing.T) {
			if got := resyncInterval(row.base, row.neighbors); got != row.want {
				t.Errorf("%s: got %s, want %s", name, got, row.want)
			}
		})
	}
}
