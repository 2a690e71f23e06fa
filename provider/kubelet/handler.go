package kubelet

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apiserver/pkg/server/healthz"
)

// contentTypeMetrics is the content type of the Prometheus text format.
const contentTypeMetrics = "text/plain; version=0.0.4; charset=utf-8"

// HandlerConfig configures the kubelet API of one virtual node.
type HandlerConfig struct {
	Node Node
	// Auth authenticates and authorizes callers; see Auth.Node.
	Auth Access
	// Usage reports the resource usage of pods. If it is nil, the usage endpoints return 503.
	Usage Usage
	Log   *zap.Logger
}

// NewHandler returns the kubelet API of a virtual node. Serve it over TLS, and request client certificates without
// verifying them: Auth does that. Each path is also served under /nodes/NODE. Error responses are plain text.
//
// A stream ends when either of its connections is closed or its request's context is done. http.Server does not track
// upgraded connections, so cancel its BaseContext to close them at shutdown.
func NewHandler(config HandlerConfig) http.Handler {
	log := config.Log.With(zap.String("node", config.Node.Name()), zap.String("peer", config.Node.Peer()))
	mux := http.NewServeMux()
	s := &streamProxy{node: config.Node, log: log, responseTimeout: streamResponseTimeout}
	handleGetAndPost := func(pattern string, h http.HandlerFunc) {
		mux.HandleFunc("GET "+pattern, h)
		mux.HandleFunc("POST "+pattern, h)
	}
	exec := s.upgradeHandler("exec", execQuery)
	attach := s.upgradeHandler("attach", attachQuery)
	forward := s.upgradeHandler("portforward", portForwardQuery)
	handleGetAndPost("/exec/{namespace}/{pod}/{container}", exec)
	handleGetAndPost("/exec/{namespace}/{pod}/{uid}/{container}", exec)
	handleGetAndPost("/attach/{namespace}/{pod}/{container}", attach)
	handleGetAndPost("/attach/{namespace}/{pod}/{uid}/{container}", attach)
	handleGetAndPost("/portForward/{namespace}/{pod}", forward)
	handleGetAndPost("/portForward/{namespace}/{pod}/{uid}", forward)
	mux.HandleFunc("GET /containerLogs/{namespace}/{pod}/{container}", s.serveLogs)

	stats := statsHandler{config.Node, config.Usage}
	mux.HandleFunc("GET /pods", stats.listPods(anyPod))
	mux.HandleFunc("GET /runningpods", stats.listPods(isRunning))
	mux.HandleFunc("GET /runningpods/{$}", stats.listPods(isRunning))
	handleGetAndPost("/stats/summary", stats.summary)
	mux.HandleFunc("GET /metrics", stats.kubeletMetrics)
	mux.HandleFunc("GET /metrics/probes", func(w http.ResponseWriter, _ *http.Request) { writeMetrics(w, nil) })
	mux.HandleFunc("GET /metrics/resource", stats.usageMetrics(Usage.Resource))
	mux.HandleFunc("GET /metrics/cadvisor", stats.usageMetrics(Usage.Cadvisor))

	// The health checks cover only this process. The Node's Ready condition shows whether the peer is reachable.
	healthz.InstallHandler(mux, healthz.PingHealthz, healthz.NamedCheck("syncloop", func(*http.Request) error { return nil }))
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		http.Error(w, fmt.Sprintf("the kubelet API of a virtual node has no %s", r.URL.Path), http.StatusNotFound)
	})
	return withNodePrefix(config.Node.Name(), withAuth(config.Auth, log, mux))
}

// statsHandler serves a node's pod lists and metrics.
type statsHandler struct {
	node  Node
	usage Usage
}

func anyPod(*corev1.Pod) bool { return true }

func isRunning(pod *corev1.Pod) bool { return pod.Status.Phase == corev1.PodRunning }

// pods returns shallow copies of the pods that match keep. What their fields point to must not be modified.
func (h statsHandler) pods(keep func(*corev1.Pod) bool) []corev1.Pod {
	pods := []corev1.Pod{}
	for _, pod := range h.node.Pods() {
		if keep(pod) {
			pods = append(pods, *pod)
		}
	}
	return pods
}

// listPods serves a PodList. virtual-kubelet's node/api is not used, because it builds a scheme of 100 KiB for each
// node.
func (h statsHandler) listPods(keep func(*corev1.Pod) bool) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(&corev1.PodList{ // fails only if the client has disconnected
			TypeMeta: metav1.TypeMeta{Kind: "PodList", APIVersion: "v1"}, Items: h.pods(keep),
		})
	}
}

// kubeletMetrics serves /metrics with the kubelet metrics that dashboards join on.
func (h statsHandler) kubeletMetrics(w http.ResponseWriter, _ *http.Request) {
	writeMetrics(w, fmt.Appendf(nil, `# HELP kubelet_node_name [ALPHA] The node's name. The count is always 1.
# TYPE kubelet_node_name gauge
kubelet_node_name{node=%q} 1
# HELP kubelet_running_pods [ALPHA] Number of pods that have a running pod sandbox
# TYPE kubelet_running_pods gauge
kubelet_running_pods %d
`, h.node.Name(), len(h.pods(isRunning))))
}

// usageMetrics serves one of the two Prometheus endpoints of Usage.
func (h statsHandler) usageMetrics(read func(Usage, context.Context, Node) ([]byte, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if h.usage == nil {
			h.usageUnavailable(w)
			return
		}

		body, err := read(h.usage, r.Context(), h.node)
		if err != nil {
			writeError(w, err)
			return
		}
		writeMetrics(w, body)
	}
}

func (h statsHandler) summary(w http.ResponseWriter, r *http.Request) {
	if h.usage == nil {
		h.usageUnavailable(w)
		return
	}

	summary, err := h.usage.Summary(r.Context(), h.node)
	if err != nil {
		writeError(w, err)
		return
	}

	body, err := json.Marshal(summary)
	if err != nil {
		writeError(w, fmt.Errorf("encode the summary of node %s: %w", h.node.Name(), err))
		return
	}

	w.Header().Set("Content-Type", "application/json")
	_, _ = w.Write(body) // fails only if the client has disconnected
}

func (h statsHandler) usageUnavailable(w http.ResponseWriter) {
	writeError(w, httpError{http.StatusServiceUnavailable, fmt.Sprintf("peer %s does not report resource usage", h.node.Peer())})
}

func writeMetrics(w http.ResponseWriter, body []byte) {
	w.Header().Set("Content-Type", contentTypeMetrics)
	_, _ = w.Write(body) // fails only if the client has disconnected
}
