package metrics

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	dto "github.com/prometheus/client_model/go"
)

func TestRequestInfo(t *testing.T) {
	for row, want := range map[string]string{
		"GET /api/v1/namespaces/shop/pods":                       "list pods",
		"GET /api/v1/pods?fieldSelector=a&watch=true":            "watch pods",
		"GET /api/v1/namespaces/shop/pods/web":                   "get pods",
		"PATCH /api/v1/namespaces/shop/pods/web/status":          "patch pods/status",
		"POST /api/v1/namespaces/shop/pods/web/eviction":         "create pods/eviction",
		"GET /api/v1/namespaces/shop":                            "get namespaces",
		"GET /api/v1/namespaces":                                 "list namespaces",
		"PUT /api/v1/namespaces/shop/finalize":                   "update namespaces/finalize",
		"DELETE /api/v1/nodes/spillway-west":                     "delete nodes",
		"PUT /apis/coordination.k8s.io/v1/namespaces/a/leases/b": "update leases",
		"GET /apis/spillway.dev/v1alpha1/peerings/west":          "get peerings",
		"GET /k8s/clusters/c-1/api/v1/namespaces/shop/secrets/x": "get secrets",
		"GET /readyz":                     "get none",
		"GET /apis/spillway.dev/v1alpha1": "get none",
		"PATCH(apply) /apis/apps/v1/namespaces/shop/deployments/web":        "apply deployments",
		"POST /api/v1/namespaces/spillway-tenant-a/serviceaccounts/c/token": "create serviceaccounts/token",
	} {
		t.Run(row, func(t *testing.T) {
			method, url, _ := strings.Cut(row, " ")
			method, applies := strings.CutSuffix(method, "(apply)")
			r := httptest.NewRequest(method, url, nil)
			if applies {
				r.Header.Set("Content-Type", "application/apply-patch+yaml")
			}
			if verb, resource := RequestInfo(r); verb+" "+resource != want {
				t.Errorf("%s is %q, want %q", row, verb+" "+resource, want)
			}
		})
	}
}

type roundTripFunc func(*http.Request) (*http.Response, error)

func (f roundTripFunc) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// ForgetPeer must leave no series behind.
func TestTransport_Counts(t *testing.T) {
	fail := true
	transport := Transport(Peer, "test-west")(roundTripFunc(func(*http.Request) (*http.Response, error) {
		if fail {
			return nil, errors.New("connection refused")
		}
		return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader(""))}, nil
	}))

	get := func(url string) *http.Response {
		response, _ := transport.RoundTrip(httptest.NewRequest(http.MethodGet, url, nil)) // the failure is counted
		return response
	}
	get("/api/v1/pods")
	fail = false

	watch := get("/api/v1/pods?watch=true")
	expect := func(when string, want map[string]float64) {
		t.Helper()
		got := gatherPeer(t, "test-west")
		for series, value := range want {
			if got[series] != value {
				t.Errorf("%s: %s is %v, want %v", when, series, got[series], value)
			}
		}
	}

	expect("a watch is open", map[string]float64{
		"spillway_api_requests_total list pods error": 1, "spillway_api_requests_total watch pods 200": 1, "spillway_api_watches pods": 1,
	})

	// a second Close must not decrement again
	_ = watch.Body.Close()
	_ = watch.Body.Close()
	expect("the watch has ended", map[string]float64{"spillway_api_watches pods": 0})
	ForgetPeer("test-west")
	if left := gatherPeer(t, "test-west"); len(left) > 0 {
		t.Errorf("series remain after ForgetPeer: %v", left)
	}
}

// gatherPeer returns the counters and gauges of a peer, keyed by name, verb, resource and code.
func gatherPeer(t *testing.T, peer string) map[string]float64 {
	t.Helper()
	families, err := Registry.Gather()
	if err != nil {
		t.Fatal(err)
	}

	out := map[string]float64{}
	for _, f := range families {
		for _, m := range f.Metric {
			labels := map[string]string{}
			for _, l := range m.Label {
				labels[l.GetName()] = l.GetValue()
			}

			if labels["peer"] != peer {
				continue
			}

			key := f.GetName()
			for _, name := range []string{"verb", "resource", "code"} {
				if labels[name] != "" {
					key += " " + labels[name]
				}
			}
			out[key] = valueOf(m)
		}
	}

	return out
}

func valueOf(m *dto.Metric) float64 {
	if m.Counter != nil {
		return m.Counter.GetValue()
	}
	return m.Gauge.GetValue()
}

func TestHandler_ServesAllCollectors(t *testing.T) {
	w := httptest.NewRecorder()
	Handler().ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	for _, name := range []string{"spillway_build_info{", "go_goroutines", "process_resident_memory_bytes"} {
		if !strings.Contains(w.Body.String(), "\n"+name) {
			t.Errorf("no %s in a scrape", name)
		}
	}
}
