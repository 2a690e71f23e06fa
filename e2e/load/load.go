// Package load sends HTTP requests at a constant rate, each on a new connection, and counts responses and failures. It
// attributes a response to a backend by the node and pod lines that the lab's app returns.
//
//	err := load.Run(ctx, load.Options{URL: "http://10.2.0.7/", Rate: 200, Timeout: 2 * time.Second}, os.Stdout) // one line per second
//
// A Collector parses the output. With a control, it tells a stall of the system under test from one of the machine.
package load

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"time"
)

// Options configures Run. All fields but ControlURL are required.
type Options struct {
	URL string
	// ControlURL is a server that the requests reach without Spillway. It gets one request for every controlRatio.
	ControlURL string
	// Rate is the number of requests started per second.
	Rate int
	// Timeout is the timeout of each request.
	Timeout time.Duration
}

// Sample summarizes the requests that completed within one second. Run writes it as a line of JSON.
type Sample struct {
	At     time.Time `json:"at"`
	OK     int       `json:"ok"`
	Failed int       `json:"failed"`
	// Settled is a watermark: every request started before it has completed and is counted in this line or an earlier
	// one.
	Settled time.Time `json:"settled"`
	// Nodes and Pods count successful responses by backend.
	Nodes map[string]int `json:"nodes,omitempty"`
	Pods  map[string]int `json:"pods,omitempty"`
	// Slowest is the highest latency, in milliseconds.
	Slowest int64 `json:"slowest"`
	// Errors holds the first few errors.
	Errors []string `json:"errors,omitempty"`
	// Slow and SlowControl hold the requests that succeeded after more than SlowAfter. Control requests count nowhere else.
	Slow        []Request `json:"slow,omitempty"`
	SlowControl []Request `json:"slowControl,omitempty"`
}

// Request is the timing of a request. It counts from when the request was due, so it includes stalls of the client.
type Request struct {
	Start time.Time     `json:"start"`
	Took  time.Duration `json:"took"`
}

const (
	tick         = 5 * time.Millisecond
	maxErrors    = 5 // reported per second
	controlRatio = 10
	// SlowAfter is the latency above which a request is reported individually.
	SlowAfter = time.Second
)

// result is the outcome of one request.
type result struct {
	id        int
	control   bool
	node, pod string
	Request
	err error
}

// inFlight tracks the start times of the requests that are not counted yet.
type inFlight struct {
	mu    sync.Mutex
	start map[int]time.Time // guarded by mu; by request ID
}

func (f *inFlight) add(id int, start time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.start[id] = start
}

func (f *inFlight) remove(id int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.start, id)
}

// oldest returns the earliest start time, or the current time if no request is in flight.
func (f *inFlight) oldest() time.Time {
	f.mu.Lock()
	defer f.mu.Unlock()
	oldest := time.Now()
	for _, start := range f.start {
		if start.Before(oldest) {
			oldest = start
		}
	}
	return oldest
}

// Run sends requests until ctx is done, and writes one line per second. It waits for requests in flight before it
// returns.
func Run(ctx context.Context, o Options, out io.Writer) error {
	client := &http.Client{Timeout: o.Timeout, Transport: &http.Transport{DisableKeepAlives: true}}
	results := make(chan result, o.Rate)
	reportErr := make(chan error, 1)
	pending := &inFlight{start: map[int]time.Time{}}
	go func() { reportErr <- report(results, pending, out) }()

	var requests sync.WaitGroup
	ticker := time.NewTicker(tick)
	defer ticker.Stop()

	send := func(id int, due time.Time, url string, control bool) {
		pending.add(id, due)
		requests.Go(func() {
			res := doRequest(client, url)
			res.id = id
			res.control = control
			res.Request = Request{Start: due, Took: time.Since(due)}
			results <- res
		})
	}

	interval := time.Second / time.Duration(o.Rate)
	for due, n := time.Now(), 1; ctx.Err() == nil; {
		for ; !due.After(time.Now()); due, n = due.Add(interval), n+1 {
			send(n, due, o.URL, false)
			if o.ControlURL != "" && n%controlRatio == 0 {
				send(-n, due, o.ControlURL, true)
			}
		}

		select {
		case <-ctx.Done():
		case <-ticker.C:
		}
	}

	requests.Wait()
	close(results)
	return <-reportErr
}

// report writes one line per second until results is closed.
func report(results <-chan result, pending *inFlight, out io.Writer) error {
	encoder := json.NewEncoder(out)
	ticker := time.NewTicker(time.Second)
	defer ticker.Stop()

	var current Sample
	for {
		select {
		case res, more := <-results:
			if more {
				current.add(res)
				pending.remove(res.id)
				continue
			}
			current.At = time.Now()
			current.Settled = pending.oldest()
			return encoder.Encode(current)
		case current.At = <-ticker.C:
			current.Settled = pending.oldest()
			if err := encoder.Encode(current); err != nil {
				return err
			}
			current = Sample{}
		}
	}
}

func (s *Sample) add(res result) {
	slow := res.err == nil && res.Took > SlowAfter
	switch {
	case res.control && slow:
		s.SlowControl = append(s.SlowControl, res.Request)
	case slow:
		s.Slow = append(s.Slow, res.Request)
	}

	if res.control {
		return
	}

	s.Slowest = max(s.Slowest, res.Took.Milliseconds())
	if res.err != nil {
		s.Failed++
		if len(s.Errors) < maxErrors {
			s.Errors = append(s.Errors, fmt.Sprintf("%s: %s", res.Start.UTC().Format(timeFormat), res.err))
		}
		return
	}

	s.OK++
	if s.Nodes == nil {
		s.Nodes = map[string]int{}
		s.Pods = map[string]int{}
	}

	s.Nodes[res.node]++
	s.Pods[res.pod]++
}

// doRequest sends one request, bounded by the client's timeout.
func doRequest(client *http.Client, url string) (res result) {
	response, err := client.Get(url)
	if err != nil {
		return result{err: err}
	}
	defer response.Body.Close()

	body, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("answered %s", response.Status)
	}

	res.err = err
	for line := range strings.Lines(string(body)) {
		switch key, value, _ := strings.Cut(strings.TrimSpace(line), ": "); key {
		case "node":
			res.node = value
		case "pod":
			res.pod = value
		}
	}

	return res
}
