package cluster

import (
	"net/http"
	"sync/atomic"
	"time"
)

// Clock estimates a cluster's time from the Date header of its responses, so that Lease expiry does not depend on the
// user's clock. It is accurate to about a second, and safe for concurrent use.
type Clock struct {
	offset atomic.Int64 // server time minus local time, in nanoseconds
}

// Now returns the cluster's time, or the local time before the first response.
func (c *Clock) Now() time.Time {
	return time.Now().Add(time.Duration(c.offset.Load()))
}

func (c *Clock) wrap(next http.RoundTripper) http.RoundTripper {
	return roundTripper(func(request *http.Request) (*http.Response, error) {
		response, err := next.RoundTrip(request)
		if err != nil {
			return response, err
		}
		if date, parseErr := http.ParseTime(response.Header.Get("Date")); parseErr == nil {
			c.offset.Store(int64(time.Until(date)))
		}
		return response, nil
	})
}

type roundTripper func(*http.Request) (*http.Response, error)

func (f roundTripper) RoundTrip(request *http.Request) (*http.Response, error) { return f(request) }
