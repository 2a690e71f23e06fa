//go:build linux

package observe

import (
	"compress/gzip"
	"encoding/hex"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	collector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	"google.golang.org/protobuf/proto"
)

// receiver is an OTLP collector that stores span names by trace. It is safe for concurrent use.
type receiver struct {
	address string

	mu     sync.Mutex
	traces map[string]map[string]bool // guarded by mu; names by trace id
}

func startReceiver(t *testing.T) *receiver {
	r := &receiver{traces: map[string]map[string]bool{}}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		if err := r.handleExport(request); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
		}
	}))
	t.Cleanup(server.Close)
	r.address = strings.TrimPrefix(server.URL, "http://")
	return r
}

func (r *receiver) handleExport(request *http.Request) error {
	body := io.Reader(request.Body)
	if request.Header.Get("Content-Encoding") == "gzip" {
		unzipped, err := gzip.NewReader(request.Body)
		if err != nil {
			return err
		}
		body = unzipped
	}

	text, err := io.ReadAll(body)
	var all collector.ExportTraceServiceRequest
	if err := errors.Join(err, proto.Unmarshal(text, &all)); err != nil {
		return err
	}

	r.mu.Lock()
	defer r.mu.Unlock()

	for _, rs := range all.ResourceSpans {
		for _, ss := range rs.ScopeSpans {
			for _, s := range ss.Spans {
				id := hex.EncodeToString(s.TraceId)
				if r.traces[id] == nil {
					r.traces[id] = map[string]bool{}
				}
				r.traces[id][s.Name] = true
			}
		}
	}

	return nil
}

// spanNames returns the names of the spans in a pod's trace.
func (r *receiver) spanNames(uid string) map[string]bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	out := map[string]bool{}
	for name := range r.traces[strings.ReplaceAll(uid, "-", "")] {
		out[name] = true
	}
	return out
}
