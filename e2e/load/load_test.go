package load

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// TestRun checks that each request is counted once, by backend, and that errors are reported.
func TestRun(t *testing.T) {
	var requests atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		n := requests.Add(1)
		if n == 7 {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		fmt.Fprintf(w, "node: n-%d\npod: p\n", n%2)
	}))
	defer server.Close()

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	tally := &Collector{}
	lines := 0
	tally.OnSample = func(Sample) {
		lines++
		if requests.Load() >= 10 {
			cancel()
		}
	}

	start := time.Now()
	if err := Run(ctx, Options{URL: server.URL, Rate: 100, Timeout: time.Minute}, tally); err != nil {
		t.Fatal(err)
	}

	sum := tally.Since(start)
	if total := int(requests.Load()); sum.OK+sum.Failed != total || sum.Failed != 1 || lines < 2 {
		t.Errorf("the server got %d requests; %d lines report: %s", total, lines, sum)
	}
	if sum.Nodes["n-0"] == 0 || sum.Nodes["n-0"]+sum.Nodes["n-1"] != sum.OK || sum.Pods["p"] != sum.OK {
		t.Errorf("responses by backend: %v %v", sum.Nodes, sum.Pods)
	}
	if len(sum.Errors) != 1 || !strings.Contains(sum.Errors[0], "503") {
		t.Errorf("errors %q", sum.Errors)
	}
	if after := tally.Since(tally.Last()); after.Seconds != 0 {
		t.Errorf("after the last second there is one: %s", after)
	}
}

// TestRun_Settled checks that Settled does not advance past a request in flight.
func TestRun_Settled(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	var held atomic.Pointer[time.Time]
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		if now := time.Now(); held.CompareAndSwap(nil, &now) {
			<-ctx.Done()
		}
	}))
	defer server.Close()

	tally := &Collector{OnSample: func(s Sample) {
		if at := held.Load(); at != nil && s.At.After(*at) && ctx.Err() == nil {
			if s.Settled.After(*at) {
				t.Errorf("settled until %s, but a request of %s is in flight", s.Settled, at)
			}
			cancel()
		}
	}}

	if err := Run(ctx, Options{URL: server.URL, Rate: 100, Timeout: time.Minute}, tally); err != nil {
		t.Fatal(err)
	}
	if at := held.Load(); at == nil || !tally.Settled().After(*at) {
		t.Errorf("settled until %s after the end, want later than the held request of %v", tally.Settled(), at)
	}
}

func TestCollector_RejectsInvalidLines(t *testing.T) {
	var tally Collector
	if _, err := tally.Write([]byte("{\"ok\":1}\napp: cannot\n")); err == nil || !strings.Contains(err.Error(), "app: cannot") {
		t.Errorf("got %v", err)
	}
}
