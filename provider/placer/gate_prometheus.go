package placer

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/common/model"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement/migration"
)

const (
	// maxQueryAttempts is how often a failing query is tried, so that a transient error does not cause a rollback.
	maxQueryAttempts = 3
	queryRetryDelay  = time.Second
	// maxWarningLength is how many characters of a response's warnings appear in the Migration's status.
	maxWarningLength = 300
)

// queryResult is the value of an instant query, and the server's warnings about it.
type queryResult struct {
	value    float64
	warnings []string
}

func (r queryResult) warningSuffix() string {
	if len(r.warnings) == 0 {
		return ""
	}
	return fmt.Sprintf(" (warning: %.*s)", maxWarningLength, strings.Join(r.warnings, "; "))
}

// errNoNumber means that a query did not return exactly one number.
var errNoNumber = errors.New("the query must return one number")

// errHistogram is not an errNoNumber: traffic will not change the result's type, so a Migration reports it before the first step.
var errHistogram = errors.New("the query returns a native histogram: reduce it to a number, for example with histogram_quantile or histogram_count")

func isNoNumber(err error) bool { return errors.Is(err, errNoNumber) }

// checkPrometheus runs the gate's query after the soak.
func (g *gateRunner) checkPrometheus(ctx context.Context, mg *v1alpha1.Migration, _ time.Time) (migration.GateView, bool) {
	gate := mg.Spec.Gate.Prometheus
	if gate == nil {
		return migration.GateView{}, false
	}
	for attempt := 1; ; attempt++ {
		queryCtx, cancel := context.WithTimeout(ctx, gateRequestTimeout)
		result, err := g.query(queryCtx, gate)
		cancel()
		if err == nil {
			view := checkBounds(gate, result.value)
			view.Why += result.warningSuffix()
			return view, true
		}
		if attempt == maxQueryAttempts || !g.sleepUntil(ctx, g.clock.Now().Add(queryRetryDelay)) {
			return migration.GateView{State: migration.GateFails, Why: fmt.Sprintf("the query failed: %v%s", err, result.warningSuffix())}, true
		}
	}
}

// checkBounds compares a value with the gate's min and max. NaN fails both.
func checkBounds(gate *v1alpha1.PrometheusGate, value float64) migration.GateView {
	text := strconv.FormatFloat(value, 'g', 6, 64)
	if lower, err := strconv.ParseFloat(gate.Min, 64); gate.Min != "" && (err != nil || !(value >= lower)) {
		return migration.GateView{State: migration.GateFails, Why: fmt.Sprintf("the query returned %s, less than %s", text, gate.Min)}
	}
	if upper, err := strconv.ParseFloat(gate.Max, 64); gate.Max != "" && (err != nil || !(value <= upper)) {
		return migration.GateView{State: migration.GateFails, Why: fmt.Sprintf("the query returned %s, more than %s", text, gate.Max)}
	}
	return migration.GateView{State: migration.GateHolds, Why: "the query returned " + text}
}

// query runs the gate's query as an instant query.
func (g *gateRunner) query(ctx context.Context, gate *v1alpha1.PrometheusGate) (queryResult, error) {
	// By default, Thanos and VictoriaMetrics answer from the remaining stores when one is down. Prometheus ignores both parameters.
	params := url.Values{"query": {gate.Query}, "partial_response": {"false"}, "deny_partial_response": {"1"}}
	address := strings.TrimSuffix(gate.URL, "/") + "/api/v1/query?" + params.Encode()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return queryResult{}, err
	}
	resp, err := g.http.Do(req)
	if err != nil {
		return queryResult{}, err
	}
	defer func() { _ = resp.Body.Close() }()
	text, err := io.ReadAll(io.LimitReader(resp.Body, maxResponseBytes))
	if err != nil {
		return queryResult{}, fmt.Errorf("read response from %s: %w", gate.URL, err)
	}
	return parseQueryResponse(resp.StatusCode, text)
}

// parseQueryResponse reads the answer to an instant query (prometheus.io/docs/prometheus/latest/querying/api).
func parseQueryResponse(status int, text []byte) (queryResult, error) {
	var answer struct {
		Status   string   `json:"status"`
		Error    string   `json:"error"`
		Warnings []string `json:"warnings"`
		Data     struct {
			Type   model.ValueType `json:"resultType"`
			Result json.RawMessage `json:"result"`
		} `json:"data"`
	}
	if err := json.Unmarshal(text, &answer); err != nil {
		return queryResult{}, fmt.Errorf("response with status %d is not from a Prometheus API", status)
	}
	if answer.Status != "success" {
		return queryResult{}, fmt.Errorf("status %d: %s", status, answer.Error)
	}
	value, err := readNumber(answer.Data.Type, answer.Data.Result)
	return queryResult{value: value, warnings: answer.Warnings}, err
}

// readNumber returns the value of a scalar, or of a vector with one float sample.
func readNumber(resultType model.ValueType, result json.RawMessage) (float64, error) {
	switch resultType {
	case model.ValScalar:
		var scalar model.Scalar
		err := json.Unmarshal(result, &scalar)
		return float64(scalar.Value), err
	case model.ValVector:
		var vector model.Vector
		if err := json.Unmarshal(result, &vector); err != nil {
			return 0, fmt.Errorf("read vector: %w", err)
		}
		if len(vector) != 1 {
			return 0, fmt.Errorf("%w: it returned %d", errNoNumber, len(vector))
		}
		if vector[0].Histogram != nil {
			return 0, errHistogram
		}
		return float64(vector[0].Value), nil
	}
	return 0, fmt.Errorf("%w: it returned a %s", errNoNumber, resultType)
}
