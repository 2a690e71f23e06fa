// Package serverclock knows what time it is for an API server. What the API says of times, when a pod is to have ended for example, is by that
// clock, and the one of this machine may be minutes off.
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

// resolution is that of the Date header, which is rounded down.
const resolution = time.Second

// Server is the clock of an API server, learned from its answers. Until the first, and as long as nothing speaks against it, it is that
// of this machine. Safe for concurrent use.
type Server struct {
	mu        sync.Mutex
	low, high time.Duration // guarded by mu; between these the server is ahead of this machine
	known     bool          // guarded by mu
}

// Now is the time at the server.
func (s *Server) Now() time.Time { return time.Now().Add(s.Ahead()) }

// Ahead is how far the server is ahead of this machine; 0 when it may be that.
func (s *Server) Ahead() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.known || s.low <= 0 && s.high >= 0 {
		return 0
	}
	return s.low + (s.high-s.low)/2
}

// learn takes the Date of an answer to a request that was sent and answered at these times here. Each narrows down what is known, until
// one contradicts it: then somebody has set a clock.
func (s *Server) learn(date, sent, answered time.Time) {
	low, high := date.Sub(answered), date.Add(resolution).Sub(sent)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.known && low <= s.high && high >= s.low {
		low, high = max(low, s.low), min(high, s.high)
	}
	s.low, s.high, s.known = low, high, true
}

// Transport has s learn from all answers that pass.
func (s *Server) Transport(next http.RoundTripper) http.RoundTripper { return learner{s, next} }

type learner struct {
	*Server
	next http.RoundTripper
}

// RoundTrip implements http.RoundTripper.
func (l learner) RoundTrip(r *http.Request) (*http.Response, error) {
	sent := wall()
	response, err := l.next.RoundTrip(r)
	if err != nil {
		return response, err
	}
	if date, err := http.ParseTime(response.Header.Get("Date")); err == nil {
		l.learn(date, sent, wall())
	}
	return response, nil
}

// WrappedRoundTripper lets client-go find what is behind it.
func (l learner) WrappedRoundTripper() http.RoundTripper { return l.next }

// wall is the time without the monotonic clock, which does not notice when somebody sets this one.
func wall() time.Time { return time.Now().Round(0) }
