package kubelet

import (
	"net/http"

	"github.com/spillway-dev/spillway/internal/runtime/metrics"
)

var (
	streamsTotal = metrics.NewCounter(metrics.Spec{
		Name: "spillway_kubelet_streams_total",
		Help: "Number of logs, exec, attach and portforward requests to virtual nodes. The result is handed_over (proxied to the peer) or " +
			"refused (the container does not exist, or the peer is unreachable).",
		In: metrics.Controller, Labels: []string{"peer", "stream", "result"},
	})
	streamsOpen = metrics.NewGauge(metrics.Spec{
		Name: "spillway_kubelet_streams_open", Help: "Number of open logs, exec, attach and portforward streams.",
		In: metrics.Controller, Labels: []string{"peer", "stream"},
	})
	certificateSelfSigned = metrics.NewGauge(metrics.Spec{
		Name: "spillway_kubelet_certificate_self_signed",
		Help: "1 while the kubelet API of virtual nodes uses a self-signed certificate because no signer has issued one. API servers that verify kubelets reject it.",
		In:   metrics.Controller,
	})
)

// track counts a proxied stream, and reports it as open while serve runs.
func (s *streamProxy) track(stream string, serve func()) {
	peer := s.node.Peer()
	streamsTotal.WithLabelValues(peer, stream, "handed_over").Inc()
	open := streamsOpen.WithLabelValues(peer, stream)
	open.Inc()
	defer open.Dec()
	serve()
}

// reject counts a stream that cannot be proxied, and writes the error response.
func (s *streamProxy) reject(w http.ResponseWriter, stream string, err error) {
	streamsTotal.WithLabelValues(s.node.Peer(), stream, "refused").Inc()
	writeError(w, err)
}
