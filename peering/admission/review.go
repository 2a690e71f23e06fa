package admission

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"time"

	admissionv1 "k8s.io/api/admission/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/wait"

	"github.com/spillway-dev/spillway/internal/rules/volumes"
	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	// maxReviewBytes limits the request body. API servers accept requests of 3 MiB, and etcd objects of half that size.
	maxReviewBytes = 4 << 20
	maxHeaderBytes = 64 << 10
	// pvcCacheTimeout is how long the admission of a pod waits for a PVC that is not in the cache.
	pvcCacheTimeout = 250 * time.Millisecond
)

// Policies provides the OffloadPolicies and Migrations of each namespace.
type Policies interface {
	// Synced reports whether the caches have synced. No review is served before.
	Synced() bool
	Set(namespace string) policy.Set
	// Governed returns the policy sets of all namespaces in which pods are steered.
	Governed() map[string]policy.Set
	// Notify calls changed after each change, until stop is called.
	Notify(changed func(namespace string)) (stop func())
}

// patchOperation is an operation of a JSON patch (RFC 6902).
type patchOperation struct {
	Op    string `json:"op"`
	Path  string `json:"path"`
	Value any    `json:"value"`
}

// handle serves the mutating webhooks.
func (s *Server) handle(w http.ResponseWriter, r *http.Request) {
	if s.draining.Load() {
		w.Header().Set("Connection", "close")
	}
	if !s.cfg.Policies.Synced() {
		reviewsTotal.WithLabelValues("other", "not_ready").Inc()
		http.Error(w, "the OffloadPolicies and Migrations have not been loaded yet", http.StatusServiceUnavailable)
		return
	}

	var review admissionv1.AdmissionReview
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxReviewBytes)).Decode(&review); err != nil || review.Request == nil {
		w.Header().Set("Connection", "close") // the client is not an API server
		http.Error(w, fmt.Sprintf("send an AdmissionReview (admission.k8s.io/v1): %v", err), http.StatusBadRequest)
		return
	}

	start := time.Now()
	response, err := s.respond(r.Context(), review.Request)
	recordReview(review.Request, response, start)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}

	review.Request = nil
	review.Response = response
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(review) // the API server handles a failed call
}

// respond decides a review. It admits a policy once the webhook covers its namespace, and patches a pod as its policy
// or Migration requires. It rejects only pods whose policy is unreadable and has failurePolicy Fail.
func (s *Server) respond(ctx context.Context, request *admissionv1.AdmissionRequest) (*admissionv1.AdmissionResponse, error) {
	if resource := request.Resource.Resource; resource == "endpoints" || resource == "endpointslices" {
		aliases, _ := s.aliases()
		return endpointsReview{s.cfg.Client, aliases, request}.respond(ctx)
	}

	response := &admissionv1.AdmissionResponse{UID: request.UID, Allowed: true}
	if request.Resource.Resource == "namespaces" {
		return labelNamespace(request, response)
	}
	if request.Operation != admissionv1.Create || request.SubResource != "" {
		return response, nil
	}

	resource := schema.GroupResource{Group: request.Resource.Group, Resource: request.Resource.Resource}
	switch resource {
	case v1alpha1.OffloadPolicyResource.GroupResource():
		if request.DryRun == nil || !*request.DryRun {
			s.announce(ctx, request.Namespace)
		}
		return response, nil
	case corev1.Resource("pods"):
		s.awaitAnnounced(ctx, request.Namespace)
		return steer(ctx, s.cfg.Policies, request, response)
	case corev1.Resource("persistentvolumeclaims"):
		return s.redirectPVC(ctx, request, response)
	}

	return response, nil
}

// steer adds to response the patch that the pod's policy or Migration requires, or rejects the pod.
func steer(ctx context.Context, policies Policies, request *admissionv1.AdmissionRequest,
	response *admissionv1.AdmissionResponse) (*admissionv1.AdmissionResponse, error) {
	var pod corev1.Pod
	if err := json.Unmarshal(request.Object.Raw, &pod); err != nil {
		return nil, fmt.Errorf("decode the pod: %w", err)
	}

	pod.Namespace = request.Namespace
	set := policies.Set(request.Namespace)
	if reason := set.Unsteerable(&pod); reason != "" {
		response.Allowed = false
		response.Result = &metav1.Status{Status: metav1.StatusFailure,
			Code: http.StatusForbidden, Reason: metav1.StatusReasonForbidden, Message: reason}
		return response, nil
	}

	awaitVolumes(ctx, set, &pod)
	steered, ok := set.Steer(&pod)
	if !ok {
		return response, nil
	}
	return withPatch(response, steeringPatch(&pod, steered))
}

// withPatch adds a JSON patch to response.
func withPatch(response *admissionv1.AdmissionResponse, operations []patchOperation) (*admissionv1.AdmissionResponse, error) {
	patch, err := json.Marshal(operations)
	if err != nil {
		return nil, fmt.Errorf("encode the patch: %w", err)
	}
	patchType := admissionv1.PatchTypeJSONPatch
	response.Patch = patch
	response.PatchType = &patchType
	return response, nil
}

// awaitVolumes gives the cache a moment to show a PVC that was created just before its pod, as a StatefulSet's is.
func awaitVolumes(ctx context.Context, set policy.Set, pod *corev1.Pod) {
	if set.Volumes(pod).Constraint != volumes.Unknown {
		return
	}
	// After the timeout the pod is gated.
	_ = wait.PollUntilContextTimeout(ctx, cachePollInterval, pvcCacheTimeout, false, func(context.Context) (bool, error) {
		return set.Volumes(pod).Constraint != volumes.Unknown, nil
	})
}

// steeringPatch returns the JSON patch that applies s to the pod.
func steeringPatch(pod *corev1.Pod, s policy.Steered) []patchOperation {
	var out []patchOperation
	if len(s.Tolerations) > 0 {
		out = append(out, patchOperation{"add", "/spec/tolerations", s.Tolerations})
	}
	if s.Affinity != nil {
		out = append(out, patchOperation{"add", "/spec/affinity", s.Affinity})
	}
	if s.Spread != nil {
		out = append(out, patchOperation{"add", "/spec/topologySpreadConstraints", s.Spread})
	}
	if s.Gates != nil {
		out = append(out, patchOperation{"add", "/spec/schedulingGates", s.Gates})
	}

	if len(s.Labels) > 0 {
		labels := map[string]string{}
		maps.Copy(labels, pod.Labels)
		maps.Copy(labels, s.Labels)
		out = append(out, patchOperation{"add", "/metadata/labels", labels})
	}

	annotations := map[string]string{}
	maps.Copy(annotations, pod.Annotations)
	maps.Copy(annotations, s.Annotations)
	if s.Policy != "" {
		annotations[v1alpha1.AnnotationPolicy] = s.Policy
	}
	return append(out, patchOperation{"add", "/metadata/annotations", annotations})
}
