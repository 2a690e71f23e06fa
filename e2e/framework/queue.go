//go:build linux

package framework

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes"
)

const (
	// QueueMetric is the name of the external metric that a QueueMetricServer serves.
	QueueMetric = "queue"

	queueService    = "queue"
	queueAPI        = "external.metrics.k8s.io/v1beta1"
	apiServicesPath = "/apis/apiregistration.k8s.io/v1/apiservices"
)

// QueueMetricServer serves a queue length as an external metric, like KEDA does. Autoscalers read it through the API
// server.
type QueueMetricServer struct {
	length atomic.Int64
	kube   kubernetes.Interface
	server *httptest.Server
}

// NewQueueMetricServer serves an empty queue until Close is called. A cluster can have only one at a time.
func NewQueueMetricServer(ctx context.Context, kube kubernetes.Interface) (*QueueMetricServer, error) {
	q := &QueueMetricServer{kube: kube}
	q.server = httptest.NewTLSServer(q)
	address := q.server.Listener.Addr().(*net.TCPAddr)
	_, err := kube.CoreV1().Services(metav1.NamespaceSystem).Create(ctx, &corev1.Service{
		ObjectMeta: metav1.ObjectMeta{Name: queueService},
		Spec:       corev1.ServiceSpec{Type: corev1.ServiceTypeExternalName, ExternalName: address.IP.String()},
	}, metav1.CreateOptions{})
	if err != nil {
		return nil, errors.Join(err, q.Close(ctx))
	}

	group, version, _ := strings.Cut(queueAPI, "/")
	registration, err := json.Marshal(map[string]any{
		"apiVersion": "apiregistration.k8s.io/v1", "kind": "APIService", "metadata": map[string]any{"name": version + "." + group},
		"spec": map[string]any{
			"service": map[string]any{"name": queueService, "namespace": metav1.NamespaceSystem, "port": address.Port},
			"group":   group, "version": version, "insecureSkipTLSVerify": true, "groupPriorityMinimum": 100, "versionPriority": 100,
		},
	})
	if err == nil {
		err = kube.Discovery().RESTClient().Post().AbsPath(apiServicesPath).Body(registration).Do(ctx).Error()
	}
	if err != nil {
		return nil, errors.Join(err, q.Close(ctx))
	}

	return q, PollUntil(ctx, DefaultTimeout, func(ctx context.Context) error {
		return kube.Discovery().RESTClient().Get().AbsPath("/apis/" + queueAPI).Do(ctx).Error()
	})
}

// Set sets the queue length.
func (q *QueueMetricServer) Set(length int64) { q.length.Store(length) }

// Close unregisters the metric. It does not delete the autoscalers that use it.
func (q *QueueMetricServer) Close(ctx context.Context) error {
	group, version, _ := strings.Cut(queueAPI, "/")
	unregisterErr := q.kube.Discovery().RESTClient().Delete().AbsPath(apiServicesPath, version+"."+group).Do(ctx).Error()
	if apierrors.IsNotFound(unregisterErr) {
		unregisterErr = nil
	}

	err := q.kube.CoreV1().Services(metav1.NamespaceSystem).Delete(ctx, queueService, metav1.DeleteOptions{})
	if apierrors.IsNotFound(err) {
		err = nil
	}

	q.server.Close()
	return errors.Join(unregisterErr, err)
}

// ServeHTTP serves API discovery and the metric's value.
func (q *QueueMetricServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", runtime.ContentTypeJSON)
	var response any = metav1.APIResourceList{
		TypeMeta: metav1.TypeMeta{Kind: "APIResourceList", APIVersion: "v1"}, GroupVersion: queueAPI,
		APIResources: []metav1.APIResource{{Name: QueueMetric, Namespaced: true, Kind: "ExternalMetricValueList",
			Verbs: metav1.Verbs{"get"}}},
	}

	if strings.HasSuffix(r.URL.Path, "/"+QueueMetric) {
		response = map[string]any{
			"kind": "ExternalMetricValueList", "apiVersion": queueAPI, "metadata": map[string]any{},
			"items": []any{map[string]any{
				"metricName": QueueMetric, "metricLabels": map[string]string{}, "timestamp": time.Now().UTC().Format(time.RFC3339),
				"value": fmt.Sprint(q.length.Load()),
			}},
		}
	} else if strings.TrimSuffix(r.URL.Path, "/") != "/apis/"+queueAPI {
		http.NotFound(w, r)
		return
	}
	_ = json.NewEncoder(w).Encode(response) // fails only if the client has disconnected
}
