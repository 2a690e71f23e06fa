package load

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

func TestStalled(t *testing.T) {
	request := func(start, took time.Duration) []Request {
		return []Request{{Start: time.Unix(0, 0).Add(start * time.Second), Took: took * time.Second}}
	}
	for name, tc := range map[string]struct {
		slow, control []Request
		stalled       int
		text          string
	}{
		"slow, but no stall":          {request(10, 5), nil, 0, "1 requests took more than 1s; one took 5s"},
		"the control is not slow":     {request(10, 6), nil, 1, "1 stalled for more than 5s without the control"},
		"the machine stalls":          {request(10, 16), request(10, 16), 0, "waited for 16s"},
		"retransmitted after a stall": {request(10, 7), request(10, 4), 0, "waited for 4s"},
		"the control stalls briefly":  {request(10, 16), request(12, 2), 1, "waited for 2s"},
		"the control stalled earlier": {request(10, 6), request(0, 9), 1, "was not slow"},
		"the stalls barely overlap":   {request(10, 6), request(15, 20), 1, "waited for 1s"},
	} {
		t.Run(name, func(t *testing.T) {
			sum := Summary{Slow: tc.slow, SlowControl: tc.control}
			if got := sum.Stalled(); len(got) != tc.stalled || !strings.Contains(sum.String(), tc.text) {
				t.Errorf("%s: %d stalled, want %d and the text %q: %s", name, len(got), tc.stalled, tc.text, sum)
			}
		})
	}
}

// TestRun_Control checks that slow requests are reported for both servers, and that requests to the control server are
// left out of all other figures.
func TestRun_Control(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	var requests, controls atomic.Int32
	slowOnce := func(count *atomic.Int32) string {
		server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
			if count.Add(1) == 1 {
				<-time.After(SlowAfter)
			}
			if controls.Load() > 1 {
				cancel()
			}
		}))
		t.Cleanup(server.Close)
		return server.URL
	}

	var tally Collector
	if err := Run(ctx, Options{URL: slowOnce(&requests), ControlURL: slowOnce(&controls), Rate: 100, Timeout: time.Minute}, &tally); err != nil {
		t.Fatal(err)
	}
	if sum := tally.Since(time.Time{}); sum.OK != int(requests.Load()) || len(sum.Slow) == 0 || len(sum.SlowControl) == 0 {
		t.Errorf("the server got %d requests, and %d control requests were slow: %s", requests.Load(), len(sum.SlowControl), sum)
	}
}
