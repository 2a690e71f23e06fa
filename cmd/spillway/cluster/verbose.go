package cluster

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"time"

	"go.uber.org/zap/zapcore"
)

type requestLogKey struct{}

// WithRequestLog returns a context whose API requests are logged to w, without headers and bodies.
func WithRequestLog(ctx context.Context, w io.Writer) context.Context {
	return context.WithValue(ctx, requestLogKey{}, zapcore.Lock(zapcore.AddSync(w)))
}

type loggingTransport struct{ next http.RoundTripper }

// RoundTrip implements http.RoundTripper.
func (t loggingTransport) RoundTrip(request *http.Request) (*http.Response, error) {
	w, verbose := request.Context().Value(requestLogKey{}).(io.Writer)
	if !verbose {
		return t.next.RoundTrip(request)
	}

	start := time.Now()
	response, err := t.next.RoundTrip(request)
	result := fmt.Sprint(err)
	if err == nil {
		result = response.Status
	}

	fmt.Fprintf(w, "%s %s: %s in %s\n", request.Method, request.URL.Redacted(), result, time.Since(start).Round(time.Millisecond))
	return response, err
}

// WrappedRoundTripper lets client-go find the TLS configuration and the dialer.
func (t loggingTransport) WrappedRoundTripper() http.RoundTripper { return t.next }
