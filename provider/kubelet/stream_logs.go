package kubelet

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httputil"
	"strconv"

	"go.uber.org/zap"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const (
	// copyBufferSize holds everything that was read ahead. maxErrorBodySize limits how much of an error response is
	// read.
	copyBufferSize   = maxReadAhead
	maxErrorBodySize = 64 << 10
)

// serveLogs serves /containerLogs, flushing each write so that a follower sees lines immediately.
//
// An unreachable peer results in 502 rather than 503, because API servers pass the message of a 502 on to `kubectl
// logs`.
func (s *streamProxy) serveLogs(w http.ResponseWriter, r *http.Request) {
	t, p, err := s.resolve(r, http.StatusBadGateway)
	if err != nil {
		s.reject(w, "logs", err)
		return
	}

	location := p.location(t.namespace, t.pod, "log", logQuery(r.URL.Query(), t.container))
	proxy := &httputil.ReverseProxy{
		Rewrite: func(pr *httputil.ProxyRequest) {
			pr.Out.URL = location
			pr.Out.Host = location.Host
			pr.Out.Header = http.Header{} // the transport adds the credential
			pr.Out.Body = http.NoBody
			pr.Out.ContentLength = 0
		},
		Transport: p.logs, FlushInterval: -1, BufferPool: s,
		ModifyResponse: s.toKubeletResponse,
		ErrorHandler: func(w http.ResponseWriter, r *http.Request, err error) {
			if r.Context().Err() == nil {
				s.log.Debug("cannot get logs from the peer", zap.Error(err))
				writeError(w, httpError{http.StatusBadGateway, s.unreachableMessage(err)})
			}
		},
		ErrorLog: zap.NewStdLog(s.log.WithOptions(zap.IncreaseLevel(zap.ErrorLevel))),
	}
	s.track("logs", func() { proxy.ServeHTTP(w, r) })
}

// toKubeletResponse converts a response of the peer's API server to a kubelet's: plain text, also for errors, instead
// of Status objects.
func (s *streamProxy) toKubeletResponse(response *http.Response) error {
	header := http.Header{"Content-Type": {"text/plain"}}
	if length := response.Header.Get("Content-Length"); length != "" {
		header.Set("Content-Length", length)
	}

	response.Header = header
	if response.StatusCode < http.StatusBadRequest {
		response.Body = newReadAheadReader(response.Body)
		return nil
	}

	body, err := io.ReadAll(io.LimitReader(response.Body, maxErrorBodySize))
	_ = response.Body.Close()
	if err != nil {
		return err
	}
	return s.setErrorBody(response, statusMessage(body))
}

// setErrorBody replaces the body of an error response with text.
func (s *streamProxy) setErrorBody(response *http.Response, text string) error {
	if response.StatusCode == http.StatusUnauthorized { // the tenant's credential was rejected, not the caller's
		response.StatusCode = http.StatusBadGateway
		text = fmt.Sprintf("peer %s rejects the credential of this cluster: %s", s.node.Peer(), text)
	}
	response.Status = ""
	response.Body = io.NopCloser(bytes.NewBufferString(text))
	response.ContentLength = int64(len(text))
	response.Header.Set("Content-Length", strconv.Itoa(len(text)))
	return nil
}

// statusMessage returns the message of a Status object, or the body itself if it is not one.
func statusMessage(body []byte) string {
	var status metav1.Status
	if err := json.Unmarshal(body, &status); err == nil && status.Message != "" {
		return status.Message
	}
	return string(body)
}

// Get implements httputil.BufferPool.
func (s *streamProxy) Get() []byte {
	if b, ok := s.buffers.Get().(*[]byte); ok {
		return *b
	}
	return make([]byte, copyBufferSize)
}

// Put implements httputil.BufferPool.
func (s *streamProxy) Put(b []byte) { s.buffers.Put(&b) }
