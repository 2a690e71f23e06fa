package placer

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/client_golang/api"
	promv1 "github.com/prometheus/client_golang/api/prometheus/v1"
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

// errHistogram is not an errNoNumber: traffic will not change the result's type, so a Migration reports it before the
// first step.
var errHistogram = errors.New("the query returns a native histogram: reduce it to a number, for example with histogram_quantile or histogram_count")

var errMalformed = errors.New("the response has no valid query result")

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
			return migration.GateView{State: migration.GateFails,
				Why: fmt.Sprintf("the query failed: %v%s", err, result.warningSuffix())}, true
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
	client, err := api.NewClient(api.Config{Address: gate.URL})
	if err != nil {
		return queryResult{}, err
	}
	value, warnings, err := promv1.NewAPI(gateClient{Client: client, http: g.http}).Query(ctx, gate.Query, time.Time{})
	if err != nil {
		return queryResult{warnings: warnings}, err
	}
	number, err := singleNumber(value)
	return queryResult{value: number, warnings: warnings}, err
}

// singleNumber returns the value of a scalar, or of a vector with one float sample.
func singleNumber(value model.Value) (float64, error) {
	switch v := value.(type) {
	case nil:
		return 0, errMalformed
	case *model.Scalar:
		return float64(v.Value), nil
	case model.Vector:
		switch {
		case len(v) != 1:
			return 0, fmt.Errorf("%w: it returned %d", errNoNumber, len(v))
		case v[0] == nil:
			return 0, errMalformed
		case v[0].Histogram != nil:
			return 0, errHistogram
		}
		return float64(v[0].Value), nil
	}

	return 0, fmt.Errorf("%w: it returned a %s", errNoNumber, value.Type())
}

// gateClient is an api.Client for a URL that the author of a Migration chooses. Unlike the default client, it sends
// only GET requests and limits the size of the response.
type gateClient struct {
	api.Client
	http *http.Client
}

// Do implements api.Client.
func (c gateClient) Do(ctx context.Context, req *http.Request) (*http.Response, []byte, error) {
	if err := req.ParseForm(); err != nil {
		return nil, nil, err
	}

	// By default, Thanos and VictoriaMetrics answer from the remaining stores when one is down. Prometheus ignores both
	// parameters.
	req.Form.Set("partial_response", "false")
	req.Form.Set("deny_partial_response", "1")
	req.URL.RawQuery = req.Form.Encode()

	get, err := http.NewRequestWithContext(ctx, http.MethodGet, req.URL.String(), nil)
	if err != nil {
		return nil, nil, err
	}

	resp, err := c.http.Do(get)
	if err != nil {
		return nil, nil, err
	}
	defer func() { _ = resp.Body.Close() }()

	body, err := io.ReadAll(io.LimitReader(resp.Body, maxResponseBytes))
	if err != nil {
		return nil, nil, fmt.Errorf("read response from %s: %w", req.URL.Host, err)
	}
	if err := validateResponse(resp.StatusCode, body); err != nil {
		return nil, nil, err
	}
	return resp, body, nil
}

// validateResponse rejects the responses that promv1 handles badly. promv1 quotes a body that it cannot parse, which
// would copy content of any server into the Migration's status. It also drops the error message of a 5xx response, and
// decodes a sample without a value as zero, which could pass a gate.
func validateResponse(code int, body []byte) error {
	var envelope struct {
		Status, Error string
		Data          json.RawMessage
	}
	if err := json.Unmarshal(body, &envelope); err != nil {
		return fmt.Errorf("response with status %d is not from a Prometheus API", code)
	}
	if envelope.Status != "success" {
		return fmt.Errorf("status %d: %s", code, envelope.Error)
	}

	var data struct {
		ResultType model.ValueType
		Result     []json.RawMessage
	}
	if err := json.Unmarshal(envelope.Data, &data); err != nil || data.Result == nil {
		return errMalformed
	}
	if data.ResultType == model.ValVector && slices.ContainsFunc(data.Result, lacksValue) {
		return errMalformed
	}

	return nil
}

// lacksValue reports whether a sample of a vector has neither a float value nor a histogram.
func lacksValue(sample json.RawMessage) bool {
	var s struct{ Value, Histogram [2]any }
	return json.Unmarshal(sample, &s) != nil || (s.Value[1] == nil && s.Histogram[1] == nil)
}
