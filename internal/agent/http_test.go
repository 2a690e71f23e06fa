//go:build linux

package agent

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/spillway-dev/spillway/internal/runtime/httpserver/httpauth"
)

// TestHandler_RequiresCredentials checks that a remote client needs credentials for the report and the metrics, but not
// for the liveness check.
func TestHandler_RequiresCredentials(t *testing.T) {
	a := &Agent{cfg: Config{Guard: &httpauth.AuthFilter{Log: zap.NewNop()}}}
	a.lastReconcile.Store(time.Now().Add(-2 * livenessTimeout).UnixNano())
	for path, want := range map[string]int{
		"/report": http.StatusUnauthorized, "/metrics": http.StatusUnauthorized, "/healthz": http.StatusServiceUnavailable,
	} {
		t.Run(path, func(t *testing.T) {
			w := httptest.NewRecorder()
			a.handler().ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil)) // from 192.0.2.1
			if w.Code != want {
				t.Errorf("%s: %d, want %d", path, w.Code, want)
			}
		})
	}
}
