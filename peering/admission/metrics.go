package admission

import (
	"time"

	admissionv1 "k8s.io/api/admission/v1"

	"github.com/spillway-dev/spillway/internal/runtime/metrics"
)

var (
	reviewsTotal = metrics.NewCounter(metrics.Spec{
		Name: "spillway_webhook_reviews_total",
		Help: "Admission reviews by resource and decision. steered: a pod was mutated. translated: endpoints, a " +
			"PVC or a namespace were mutated. announced: a policy was admitted. left_alone: admitted unchanged. refused: the pod's policy " +
			"cannot be parsed. not_ready: the policy cache has not synced. invalid: the object cannot be decoded.",
		In: metrics.Controller, Labels: []string{"resource", "decision"},
	})
	reviewDuration = metrics.NewHistogram(metrics.Spec{
		Name: "spillway_webhook_duration_seconds",
		Help: "Latency of admission reviews. The review of a namespace's first policy includes the wait for the API server to load the new webhook configuration.",
		In:   metrics.Controller, Labels: []string{"resource"},
		Buckets: []float64{.0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5},
	})
)

func recordReview(request *admissionv1.AdmissionRequest, response *admissionv1.AdmissionResponse, start time.Time) {
	resource := "other"
	decision := "left_alone"
	switch request.Resource.Resource {
	case "pods", "persistentvolumeclaims", "offloadpolicies", "endpoints", "endpointslices", "namespaces":
		resource = request.Resource.Resource
	}

	switch {
	case response == nil:
		decision = "invalid"
	case !response.Allowed:
		decision = "refused"
	case len(response.Patch) > 0 && resource != "pods":
		decision = "translated"
	case len(response.Patch) > 0:
		decision = "steered"
	case resource == "offloadpolicies":
		decision = "announced"
	}

	reviewsTotal.WithLabelValues(resource, decision).Inc()
	reviewDuration.WithLabelValues(resource).Observe(time.Since(start).Seconds())
}
