package placer

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement/migration"
)

func TestGate_PrometheusMisleadingZero(t *testing.T) {
	const zero = `"value":[1,"0"]`
	for name, tc := range map[string]struct {
		sample, warnings string
		strictParam      string // with this parameter, the server reports an error instead of partial data
		state            migration.GateState
		why              string
	}{
		"Thanos with a store down": {sample: zero, strictParam: "partial_response=false",
			state: migration.GateFails, why: "a store is down"},
		"VictoriaMetrics with a store down": {sample: zero, strictParam: "deny_partial_response=1",
			state: migration.GateFails, why: "a store is down"},
		"native histogram": {
			sample: `"histogram":[1,{"count":"7","sum":"21","buckets":[[0,"2","4","7"]]}]`, state: migration.GateFails,
			why: "native histogram",
		},
		"warnings are shown": {sample: zero, warnings: `"one","two"`, state: migration.GateHolds, why: "returned 0 (warning: one; two)"},
		"long warnings are truncated": {
			sample: zero, warnings: `"` + strings.Repeat("x", 1000) + `"`, state: migration.GateHolds,
			why: ": " + strings.Repeat("x", maxWarningLength) + ")",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if key, value, ok := strings.Cut(tc.strictParam, "="); ok && r.FormValue(key) == value {
					http.Error(w, `{"status":"error","error":"a store is down"}`, http.StatusServiceUnavailable)
					return
				}
				_, _ = io.WriteString(w,
					`{"status":"success","warnings":[`+tc.warnings+
						`],"data":{"resultType":"vector","result":[{"metric":{},`+tc.sample+`}]}}`)
			}))
			defer server.Close()

			mg := gatingMigration(v1alpha1.MigrationGate{Soak: &metav1.Duration{},
				Prometheus: &v1alpha1.PrometheusGate{URL: server.URL, Query: "errors", Max: "1"}})
			g := newTestGateRunner(t)
			if problems := g.probe(t.Context(), mg); (len(problems) > 0) != (tc.state == migration.GateFails) {
				t.Errorf("problems before the first step: %q", problems)
			}
			expectGate(t, runGate(t, g, mg), tc.state, tc.why)
		})
	}
}

func TestQuery_RejectsBadResponses(t *testing.T) {
	const private = "private content"
	result := func(resultType, result string) string {
		return `{"status":"success","data":{"resultType":"` + resultType + `","result":` + result + `}}`
	}
	for name, body := range map[string]string{
		"null sample":            result("vector", `[null]`),
		"sample without a value": result("vector", `[{"metric":{}}]`),
		"null value":             result("vector", `[{"value":[1,null]}]`),
		"timestamp only":         result("vector", `[{"value":[1]}]`),
		"invalid value":          result("vector", `[{"value":[1,"x"]}]`),
		"null histogram":         result("vector", `[{"histogram":[1,null]}]`),
		"null vector":            result("vector", `null`),
		"null scalar":            result("scalar", `null`),
		"empty scalar":           result("scalar", `[]`),
		"null series":            result("matrix", `[null]`),
		"null data":              `{"status":"success","data":null}`,
		"no status":              `{"data":{"resultType":"scalar","result":[1,"0"]}}`,
		"not JSON":               private,
		"other JSON":             `{"status":"success","data":"` + private + `"}`,
		"too large":              strings.Repeat(" ", maxResponseBytes) + result("scalar", `[1,"0"]`),
	} {
		t.Run(name, func(t *testing.T) {
			g := newTestGateRunner(t)
			g.http.Transport = handlerTransport{"prometheus.test": func(w http.ResponseWriter, _ *http.Request) {
				_, _ = io.WriteString(w, body)
			}}
			got, err := g.query(t.Context(), &v1alpha1.PrometheusGate{URL: "http://prometheus.test", Query: "up"})
			if err == nil || strings.Contains(err.Error(), private) {
				t.Errorf("query() = %v, %v; want an error that does not quote the body", got.value, err)
			}
		})
	}
}

func TestQuery_SendsCredentialsAndIgnoresRedirects(t *testing.T) {
	requests := 0
	g := newTestGateRunner(t)
	g.http.Transport = handlerTransport{"prometheus.test": func(w http.ResponseWriter, r *http.Request) {
		requests++
		if user, password, _ := r.BasicAuth(); user != "user" || password != "secret" {
			t.Errorf("basic auth = %q, %q; want the credentials of the URL", user, password)
		}
		http.Redirect(w, r, "/elsewhere", http.StatusFound)
	}}

	_, err := g.query(t.Context(), &v1alpha1.PrometheusGate{URL: "http://user:secret@prometheus.test", Query: "up"})
	if err == nil || requests != 1 {
		t.Errorf("got error %v after %d requests, want an error after 1", err, requests)
	}
}
