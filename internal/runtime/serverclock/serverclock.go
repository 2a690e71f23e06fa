// Package serverclock estimates the clock of an API server. Timestamps in the API, such as a pod's deletionTimestamp,
// use that clock, and the local one may be minutes off.
//
//	config.Wrap(serverclock.Home.Transport)
//	left := pod.DeletionTimestamp.Sub(serverclock.Home.Now())
package serverclock

import (
	"net/http"
	"sync"
	"time"
)

// Home is the clock of this cluster's API server.
var Home Server

// resolution is the precision of the Date header, which is rounded down.
const resolution = time.Second

// Server is the clock of an API server, estimated from the Date headers of its responses. It equals the local clock
// until a response proves an offset. Safe for concurrent use.
type Server struct {
	mu        sync.Mutex
	low, high time.Duration // guarded by mu; bounds of the server's offset from the local clock
	known     bool          // guarded by mu
}

// Now returns the server's current time.
func (s *Server) Now() time.Time { return time.Now().Add(s.Ahead()) }

// Ahead returns how far the server's clock is ahead of the local one, or 0 if they may be equal.
func (s *Server) Ahead() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.known || (s.low <= 0 && s.high >= 0) {
		return 0
	}
	return s.low + (s.high-s.low)/2
}

// observe narrows the bounds with the Date of a response. sent and received are local times. A Date that contradicts
// the bounds resets them, because one of the clocks was set.
func (s *Server) observe(date, sent, received time.Time) {
	low := date.Sub(received)
	high := date.Add(resolution).Sub(sent)
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.known && low <= s.high && high >= s.low {
		low = max(low, s.low)
		high = min(high, s.high)
	}

	s.low = low
	s.high = high
	s.known = true
}

// Transport wraps a RoundTripper so that s observes its responses.
func (s *Server) Transport(next http.RoundTripper) http.RoundTripper { return transport{s, next} }

type transport struct {
	*Server
	next http.RoundTripper
}

// RoundTrip implements http.RoundTripper.
func (t transport) RoundTrip(r *http.Request) (*http.Response, error) {
	sent := wallTime()
	response, err := t.next.RoundTrip(r)
	if err != nil {
		return response, err
	}
	if date, err := http.ParseTime(response.Header.Get("Date")); err == nil {
		t.observe(date, sent, wallTime())
	}
	return response, nil
}

// WrappedRoundTripper implements client-go's RoundTripperWrapper.
func (t transport) WrappedRoundTripper() http.RoundTripper { return t.next }

// wallTime returns the time without its monotonic reading, which would hide a step of the local clock.
func wallTime() time.Time { return time.Now().Round(0) }
