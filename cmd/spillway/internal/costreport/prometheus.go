package costreport

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/common/model"

	"github.com/spillway-dev/spillway/cmd/spillway/console"
)

// maxResponseBytes limits one response of Prometheus.
const maxResponseBytes = 256 << 20

// prometheus is a client for the query API of a Prometheus.
type prometheus struct {
	url      *url.URL
	token    string
	matchers string   // PromQL, with braces
	warnings []string // of all responses so far
}

// newPrometheus validates the flags that describe the server. It sends no request.
func newPrometheus(o options) (*prometheus, error) {
	address, err := url.Parse(o.prometheus)
	isHTTP := err == nil && (address.Scheme == "http" || address.Scheme == "https")
	if !isHTTP || address.Host == "" || address.RawQuery != "" {
		return nil, console.Usagef("Use a URL like http://localhost:9090.", "--prometheus is not an http or https URL without a query")
	}
	if address.User != nil {
		return nil, console.Usagef("Use --prometheus-token-file or $"+tokenEnv+".", "--prometheus must not contain credentials")
	}

	var matchers []string
	for _, pair := range o.selector {
		name, value, found := strings.Cut(pair, "=")
		if !found || !model.LegacyValidation.IsValidLabelName(name) || name == model.MetricNameLabel {
			return nil, console.Usagef("Use LABEL=VALUE, such as cluster=home.", "--selector %q does not name a label and its value", pair)
		}
		matchers = append(matchers, name+"="+strconv.Quote(value)) // PromQL has the string literals of Go
	}

	token := os.Getenv(tokenEnv)
	if o.tokenFile != "" {
		data, err := os.ReadFile(o.tokenFile)
		if err != nil {
			return nil, console.Usagef("Name a file that contains the token.", "--prometheus-token-file cannot be read: %s", errors.Unwrap(err))
		}
		token = string(data)
	}
	return &prometheus{url: address, token: strings.TrimSpace(token), matchers: "{" + strings.Join(matchers, ",") + "}"}, nil
}

// series is one element of the result of a query. An instant query sets Value, and a range query Values.
type series struct {
	Metric map[string]string  `json:"metric"`
	Value  model.SamplePair   `json:"value"`
	Values []model.SamplePair `json:"values"`
}

func unixTime(t time.Time) string { return strconv.FormatInt(t.Unix(), 10) }

// seconds formats d as a PromQL duration.
func seconds(d time.Duration) string { return strconv.FormatInt(int64(d/time.Second), 10) + "s" }

// query evaluates a query at one time.
func (p *prometheus) query(ctx context.Context, query string, at time.Time) ([]series, error) {
	return p.get(ctx, "query", url.Values{"query": {query}, "time": {unixTime(at)}})
}

// queryRange evaluates a query at each step of a period.
func (p *prometheus) queryRange(ctx context.Context, query string, in period, step time.Duration) ([]series, error) {
	return p.get(ctx, "query_range", url.Values{"query": {query}, "start": {unixTime(in.From)}, "end": {unixTime(in.To)}, "step": {seconds(step)}})
}

func (p *prometheus) get(ctx context.Context, endpoint string, parameters url.Values) ([]series, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	request, err := http.NewRequestWithContext(ctx, http.MethodGet, p.url.JoinPath("api/v1", endpoint).String(), nil)
	if err != nil {
		return nil, err
	}

	request.URL.RawQuery = parameters.Encode()
	if p.token != "" {
		request.Header.Set("Authorization", "Bearer "+p.token)
	}

	// A redirect usually leads to a login page, and must not get the token.
	client := http.Client{CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	response, err := client.Do(request)
	if err != nil {
		return nil, console.Problemf("Check --prometheus.", "cannot query the Prometheus at %s: %s", p.url, errors.Unwrap(err))
	}
	defer func() { _ = response.Body.Close() }()
	return p.decode(response)
}

func (p *prometheus) decode(response *http.Response) ([]series, error) {
	var body struct {
		Status, Error string
		Warnings      []string
		Data          struct{ Result []series }
	}

	err := json.NewDecoder(io.LimitReader(response.Body, maxResponseBytes)).Decode(&body)
	switch {
	case response.StatusCode == http.StatusUnauthorized || response.StatusCode == http.StatusForbidden:
		return nil, console.Problemf("Pass a valid bearer token with --prometheus-token-file or $"+tokenEnv+".",
			"the Prometheus at %s denies access: %s", p.url, response.Status)
	case err == nil && body.Error != "":
		return nil, console.Problemf("If the query is too large, use a shorter period.", "the Prometheus at %s reports: %.300s", p.url, body.Error)
	case err != nil || body.Status != "success":
		return nil, console.Problemf("Check the URL and its path prefix.",
			"the response of %s (%s) is not the result of a Prometheus query", p.url, response.Status)
	}

	for _, warning := range body.Warnings {
		if text := console.Sentence("Prometheus warns: " + warning); !slices.Contains(p.warnings, text) {
			p.warnings = append(p.warnings, text)
		}
	}
	return body.Data.Result, nil
}
