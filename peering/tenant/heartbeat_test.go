package tenant

import (
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestHeartbeat(t *testing.T) {
	var h heartbeat
	p := &v1alpha1.Peering{ObjectMeta: metav1.ObjectMeta{Name: "home"}}
	now := time.Now()
	for _, step := range []struct {
		what            string
		after           time.Duration
		value           string
		pods            int64
		restart, silent bool
	}{
		{what: "an earlier version sends none", pods: 2},
		{what: "and is never silent", after: time.Hour, pods: 2},
		{what: "the first heartbeat", value: "a", pods: 2},
		{what: "some are missed", after: heartbeatTimeout - time.Second, value: "a", pods: 2},
		{what: "too many", after: time.Second, value: "a", pods: 2, silent: true},
		{what: "the provider restarts", value: "a", pods: 2, restart: true, silent: true},
		{what: "the consumer returns", value: "b", pods: 2},
		{what: "it has no pods", after: time.Hour, value: "b"},
	} {
		now = now.Add(step.after)
		if step.restart {
			h = heartbeat{}
		}

		requests := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Namespace: Tenant{Peering: "home"}.Namespace(), Name: v1alpha1.RequestsConfigMap,
			Annotations: map[string]string{v1alpha1.AnnotationHeartbeat: step.value}}}
		trimRequests(requests)
		requeueAfter := h.update(p, requests, step.pods, now)
		p.Status.Tenant = &v1alpha1.Tenant{Warnings: (&State{heartbeat: h}).warnings(1)}
		if hasWarning(p.Status.Tenant, v1alpha1.ReasonConsumerSilent) != step.silent ||
			step.silent != strings.Contains(h.warning, "spillway revoke home --terminate-pods") ||
			(requeueAfter > 0) != (!step.silent && step.value != "" && step.pods > 0) {
			t.Errorf("%s: warning %q, requeue after %s", step.what, h.warning, requeueAfter)
		}
	}
}
