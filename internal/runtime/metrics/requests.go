package metrics

import (
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// Values of the label cluster.
const (
	Home = "home" // the cluster that this process manages
	Peer = "peer"
)

var (
	apiRequests = NewCounter(Spec{
		Name: "spillway_api_requests_total",
		Help: "Requests to API servers. Writes are those whose verb is create, update, patch, apply or delete; code is the HTTP status code, " +
			"or error if there was no response.",
		In: Both, Labels: []string{"cluster", "peer", "verb", "resource", "code"},
	})
	apiDuration = NewHistogram(Spec{
		Name: "spillway_api_request_duration_seconds",
		Help: "Time until an API server started to respond. Watches are excluded.",
		In:   Both, Labels: []string{"cluster", "peer", "verb"},
	})
	apiWatches = NewGauge(Spec{
		Name: "spillway_api_watches", Help: "Open watches.", In: Both, Labels: []string{"cluster", "peer", "resource"},
	})
)

// Transport returns a wrapper for rest.Config.Wrap that records request metrics. cluster is Home or Peer. peer is the
// name of the Peering, and empty for Home. client-go's own metrics hooks expose neither the peer nor the resource.
func Transport(cluster, peer string) func(http.RoundTripper) http.RoundTripper {
	labels := prometheus.Labels{"cluster": cluster, "peer": peer}
	requests := apiRequests.MustCurryWith(labels)
	durations := apiDuration.MustCurryWith(labels)
	watches := apiWatches.MustCurryWith(labels)
	return func(next http.RoundTripper) http.RoundTripper {
		return &instrumentedTransport{next: next, requests: requests, durations: durations, watches: watches}
	}
}

// ForgetPeer deletes the request metrics of a removed peer.
func ForgetPeer(peer string) {
	labels := prometheus.Labels{"peer": peer}
	apiRequests.DeletePartialMatch(labels)
	apiDuration.DeletePartialMatch(labels)
	apiWatches.DeletePartialMatch(labels)
}

type instrumentedTransport struct {
	next      http.RoundTripper
	requests  *prometheus.CounterVec
	durations prometheus.ObserverVec
	watches   *prometheus.GaugeVec
}

// RoundTrip implements http.RoundTripper.
func (c *instrumentedTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	verb, resource := RequestInfo(r)
	start := time.Now()
	response, err := c.next.RoundTrip(r)
	code := "error"
	if err == nil {
		code = strconv.Itoa(response.StatusCode)
	}

	c.requests.WithLabelValues(verb, resource, code).Inc()
	if verb != verbWatch {
		c.durations.WithLabelValues(verb).Observe(time.Since(start).Seconds())
	} else if err == nil && response.StatusCode == http.StatusOK {
		open := c.watches.WithLabelValues(resource)
		open.Inc()
		response.Body = &watchBody{ReadCloser: response.Body, onClose: sync.OnceFunc(open.Dec)}
	}
	return response, err
}

// WrappedRoundTripper implements client-go's RoundTripperWrapper.
func (c *instrumentedTransport) WrappedRoundTripper() http.RoundTripper { return c.next }

// watchBody is the response body of a watch.
type watchBody struct {
	io.ReadCloser
	onClose func()
}

// Close implements io.Closer.
func (w *watchBody) Close() error {
	w.onClose()
	return w.ReadCloser.Close()
}

const verbWatch = "watch"

// RequestInfo returns the verb of an API request (get, list, watch, create, update, patch, apply, delete or other) and
// its resource as RBAC names it, for example pods/status. The resource is "none" for a non-resource URL such as
// /version.
func RequestInfo(r *http.Request) (verb, resource string) {
	resource, named := parseResourcePath(r.URL.Path)
	switch r.Method {
	case http.MethodGet:
		switch {
		case strings.Contains(r.URL.RawQuery, "watch=true"):
			return verbWatch, resource
		case named || resource == "none":
			return "get", resource
		}
		return "list", resource
	case http.MethodPost:
		return "create", resource
	case http.MethodPut:
		return "update", resource
	case http.MethodPatch:
		if strings.HasPrefix(r.Header.Get("Content-Type"), "application/apply-patch") {
			return "apply", resource
		}
		return "patch", resource
	case http.MethodDelete:
		return "delete", resource
	}

	return "other", resource
}

// parseResourcePath parses the path of a request, which may have a proxy's prefix. It implements the subset of
// k8s.io/apiserver/pkg/endpoints/request that clients need.
func parseResourcePath(path string) (resource string, named bool) {
	rest := ""
	if i := strings.Index(path, "/apis/"); i >= 0 {
		_, rest = cutSegment(path[i+len("/apis/"):])
		_, rest = cutSegment(rest)
	} else if i := strings.Index(path, "/api/v1/"); i >= 0 {
		rest = path[i+len("/api/v1/"):]
	}

	resource, rest = cutSegment(rest)
	if resource == "" {
		return "none", false
	}

	name, rest := cutSegment(rest)
	if resource == "namespaces" && rest != "" && rest != "status" && rest != "finalize" {
		resource, rest = cutSegment(rest)
		name, rest = cutSegment(rest)
	}
	if sub, _ := cutSegment(rest); sub != "" {
		resource += "/" + sub
	}
	return resource, name != ""
}

// cutSegment splits off the first segment of a path.
func cutSegment(path string) (first, rest string) {
	first, rest, _ = strings.Cut(path, "/")
	return first, rest
}
