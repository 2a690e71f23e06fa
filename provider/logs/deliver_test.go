package logs

import (
	"bytes"
	"compress/gzip"
	"context"
	"io"
	"net/http"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	collector "go.opentelemetry.io/proto/otlp/collector/logs/v1"
	"go.uber.org/zap"
	"google.golang.org/protobuf/proto"
)

// scriptedStore is an OTLP store that responds with the result of status. Requests are numbered from 0.
type scriptedStore struct {
	status func(request int, lines []string) int
	bodies [][]byte
	stored []string // without probes
	probes int      // number of stored probes
}

func (s *scriptedStore) RoundTrip(r *http.Request) (*http.Response, error) {
	zip, err := gzip.NewReader(r.Body)
	if err != nil {
		return nil, err
	}

	body, err := io.ReadAll(zip)
	if err != nil {
		return nil, err
	}

	var request collector.ExportLogsServiceRequest
	if err := proto.Unmarshal(body, &request); err != nil {
		return nil, err
	}

	var texts []string
	for _, resource := range request.ResourceLogs {
		for _, record := range resource.ScopeLogs[0].LogRecords {
			texts = append(texts, record.Body.GetStringValue())
		}
	}

	code := s.status(len(s.bodies), texts)
	s.bodies = append(s.bodies, body)
	if code == http.StatusOK && slices.Contains(texts, probeText) {
		s.probes++
	} else if code == http.StatusOK {
		s.stored = append(s.stored, texts...)
	}
	return &http.Response{StatusCode: code, Header: http.Header{}, Body: http.NoBody, Request: r}, nil
}

// deliver sends one batch for up to a day of virtual time, and reports whether the checkpoint has passed it.
func (s *scriptedStore) deliver(t *testing.T, texts ...string) (checkpointed bool) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		store, err := NewStore(StoreConfig{URL: "http://store", Format: OTLP})
		if err != nil {
			t.Fatal(err)
		}

		store.client.Transport = s
		out := &sender{store: store, checkpoints: newCheckpointStore(Config{}), log: zap.NewNop()}
		c := &chunk{source: &source{}, checkpoint: out.checkpoints.claim("web"), spans: []span{{1, 9, 1}}}
		for i, text := range texts {
			c.lines = append(c.lines, line{timestamp: int64(i + 1), text: text})
		}

		ctx, cancel := context.WithTimeout(t.Context(), 24*time.Hour)
		defer cancel()

		out.deliver(ctx, []*chunk{c})
		checkpointed = c.checkpoint.sent != nil
	})
	return checkpointed
}

func statusIf(condition bool, code int) int {
	if condition {
		return code
	}
	return http.StatusOK
}

// Loki may store part of a request for which it returns 429, and deduplicates only identical records.
func TestDeliver_RetryIsIdentical(t *testing.T) {
	store := &scriptedStore{status: func(n int, _ []string) int { return statusIf(n == 0, http.StatusTooManyRequests) }}
	store.deliver(t, "a", "b")
	if len(store.bodies) != 2 || !bytes.Equal(store.bodies[0], store.bodies[1]) {
		t.Errorf("want two equal requests, got %q", store.bodies)
	}
}

func TestDeliver_PermanentError(t *testing.T) {
	for name, tc := range map[string]struct{ lines, want []string }{
		"the only line": {lines: []string{"bad"}},
		"every line":    {lines: []string{"bad", "bad", "bad"}},
		"some lines":    {lines: []string{"bad", "a", "b", "bad", "c"}, want: []string{"a", "b", "c"}},
	} {
		t.Run(name, func(t *testing.T) {
			store := &scriptedStore{status: func(_ int, lines []string) int {
				return statusIf(slices.Contains(lines, "bad"), http.StatusInternalServerError)
			}}
			if !store.deliver(t, tc.lines...) {
				t.Error("the batch blocks the sender")
			}
			if diff := cmp.Diff(tc.want, store.stored); diff != "" {
				t.Errorf("stored lines (-want +got):\n%s", diff)
			}
			if store.probes != 4 {
				t.Errorf("%d probes were stored, want 4", store.probes)
			}
		})
	}
}

// An outage may begin and end at any request, also while a bad line is being isolated.
func TestDeliver_OutageLosesNoLine(t *testing.T) {
	for _, batch := range [][]string{{"a", "b", "c"}, {"a", "bad", "b", "c"}} {
		for start := range 16 {
			for _, length := range []int{1, 2, 3, 4, 5, 8, 31} {
				store := &scriptedStore{status: func(n int, lines []string) int {
					return statusIf((start <= n && n < start+length) || slices.Contains(lines, "bad"), http.StatusInternalServerError)
				}}
				done := store.deliver(t, batch...)
				slices.Sort(store.stored)
				if !done || !slices.Equal(store.stored, []string{"a", "b", "c"}) {
					t.Errorf("batch %q, outage of %d requests from request %d: stored %q, checkpointed %t", batch,
						length, start, store.stored, done)
				}
			}
		}
	}
}

func TestDeliver_CheckpointStaysBeforePendingLine(t *testing.T) {
	store := &scriptedStore{}
	store.status = func(_ int, lines []string) int {
		if len(store.stored) > 0 {
			return http.StatusServiceUnavailable
		}
		return statusIf(slices.Contains(lines, "first"), http.StatusInternalServerError)
	}
	if done := store.deliver(t, "first", "last"); done || !slices.Equal(store.stored, []string{"last"}) {
		t.Errorf("stored %q, checkpointed %t; want only the last line, and no checkpoint", store.stored, done)
	}
}
