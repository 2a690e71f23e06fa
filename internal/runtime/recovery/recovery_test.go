package recovery

import (
	"strings"
	"testing"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/spillway-dev/spillway/internal/runtime/metrics"
)

// panicCount returns the value of the counter in a scrape.
func panicCount(t *testing.T) float64 {
	t.Helper()
	families, err := metrics.Registry.Gather()
	if err != nil {
		t.Fatal(err)
	}

	for _, f := range families {
		if f.GetName() == "spillway_handler_panics_total" {
			return f.GetMetric()[0].GetCounter().GetValue()
		}
	}

	t.Fatal("the counter is not exported")
	return 0
}

func TestRecover(t *testing.T) {
	core, logs := observer.New(zap.ErrorLevel)
	r := New(zap.New(core), "test")
	t.Cleanup(func() { panics.DeleteLabelValues("test") })

	handle := func(request []byte) byte {
		defer r.Recover()
		return request[0]
	}
	handle([]byte{1})
	if count := panicCount(t); count != 0 || logs.Len() != 0 {
		t.Fatalf("without a panic: count %v and %d log lines", count, logs.Len())
	}

	handle(nil)
	if count := panicCount(t); count != 1 || logs.Len() != 1 {
		t.Fatalf("after a panic: count %v and %d log lines, want 1 of each", count, logs.Len())
	}

	fields := logs.All()[0].ContextMap()
	for key, want := range map[string]string{"handler": "test", "panic": "index out of range", "stack": "TestRecover.func"} {
		if got, _ := fields[key].(string); !strings.Contains(got, want) {
			t.Errorf("%s is %q, want it to contain %q", key, got, want)
		}
	}
}
