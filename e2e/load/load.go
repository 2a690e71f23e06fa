// Package load asks a URL at a steady rate, each time over a connection of its own, and counts what comes of it: how many answers, from
// whom, and what failed. It knows nothing of clusters; who answers is what the lab's app says of itself (its lines node and pod).
//
//	err := load.Run(ctx, load.Options{URL: "http://10.2.0.7/", Rate: 200, Timeout: 2 * time.Second}, os.Stdout) // a line per second
//
// The lines are read by a Tally.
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

// Options of Run. All must be given.
type Options struct {
	URL string
	// Rate is how many requests begin in a second.
	Rate int
	// Timeout is how long one may take before it has failed.
	Timeout time.Duration
}

// Second is what ended within one second, a line of JSON.
type Second struct {
	At     time.Time `json:"at"`
	OK     int       `json:"ok"`
	Failed int       `json:"failed"`
	// Settled is a time before which every request that began has ended, and is counted in this line or an earlier one.
	Settled time.Time `json:"settled"`
	// Nodes and Pods are who gave the answers.
	Nodes map[string]int `json:"nodes,omitempty"`
	Pods  map[string]int `json:"pods,omitempty"`
	// Slowest answer, in milliseconds.
	Slowest int64 `json:"slowest"`
	// Errors are the first that there were, a few of them.
	Errors []string `json:"errors,omitempty"`
}

const (
	tick       = 5 * time.Millisecond
	mostErrors = 5 // of a second that are told
)

// answer is what came of one request.
type answer struct {
	id        int
	node, pod string
	took      time.Duration
	err       error
}

// inFlight has the start times of the requests that are not counted yet.
type inFlight struct {
	mu    sync.Mutex
	began map[int]time.Time // guarded by mu; by request
}

func (f *inFlight) add(id int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.began[id] = time.Now()
}

func (f *inFlight) remove(id int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.began, id)
}

// oldest returns the earliest start time, or the current time if no request is in flight.
func (f *inFlight) oldest() time.Time {
	f.mu.Lock()
	defer f.mu.Unlock()
	oldest := time.Now()
	for _, began := range f.began {
		if began.Before(oldest) {
			oldest = began
		}
	}
	return oldest
}

// Run asks until ctx ends, and writes a line for each second. What is under way then is waited for.
func Run(ctx context.Context, o Options, out io.Writer) error {
	client := &http.Client{Timeout: o.Timeout, Transport: &http.Transport{DisableKeepAlives: true}}
	ended := make(chan answer, o.Rate)
	told := make(chan error, 1)
	pending := &inFlight{began: map[int]time.Time{}}
	go func() { told <- tell(ended, pending, out) }()
	var asked sync.WaitGroup
	pace := time.NewTicker(tick)
	defer pace.Stop()
	for began, sent := time.Now(), 0; ctx.Err() == nil; {
		for due := int(time.Since(began).Seconds() * float64(o.Rate)); sent < due; sent++ {
			id := sent
			pending.add(id)
			asked.Go(func() {
				a := ask(client, o.URL)
				a.id = id
				ended <- a
			})
		}
		select {
		case <-ctx.Done():
		case <-pace.C:
		}
	}
	asked.Wait()
	close(ended)
	return <-told
}

// tell writes a line for each second until there are no more answers.
func tell(ended <-chan answer, pending *inFlight, out io.Writer) error {
	lines := json.NewEncoder(out)
	every := time.NewTicker(time.Second)
	defer every.Stop()
	var now Second
	for {
		select {
		case a, more := <-ended:
			if more {
				now.add(a)
				pending.remove(a.id)
				continue
			}
			now.At, now.Settled = time.Now(), pending.oldest()
			return lines.Encode(now)
		case now.At = <-every.C:
			now.Settled = pending.oldest()
			if err := lines.Encode(now); err != nil {
				return err
			}
			now = Second{}
		}
	}
}

func (s *Second) add(a answer) {
	s.Slowest = max(s.Slowest, a.took.Milliseconds())
	if a.err != nil {
		s.Failed++
		if len(s.Errors) < mostErrors {
			s.Errors = append(s.Errors, fmt.Sprintf("%s: %s", time.Now().Add(-a.took).UTC().Format("15:04:05.000"), a.err))
		}
		return
	}
	s.OK++
	if s.Nodes == nil {
		s.Nodes, s.Pods = map[string]int{}, map[string]int{}
	}
	s.Nodes[a.node]++
	s.Pods[a.pod]++
}

// ask makes one request; the client's timeout ends it.
func ask(client *http.Client, url string) (a answer) {
	began := time.Now()
	defer func() { a.took = time.Since(began) }()
	response, err := client.Get(url)
	if err != nil {
		return answer{err: err}
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("answered %s", response.Status)
	}
	a.err = err
	for line := range strings.Lines(string(body)) {
		switch key, value, _ := strings.Cut(strings.TrimSpace(line), ": "); key {
		case "node":
			a.node = value
		case "pod":
			a.pod = value
		}
	}
	return a
}
