package tenant

import (
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// heartbeatTimeout is how long a consumer with pods may send no heartbeat.
const heartbeatTimeout = 5 * time.Minute

// heartbeat detects a consumer that has gone silent. It uses only this cluster's clock. The zero value is ready to use.
type heartbeat struct {
	value   string    // of v1alpha1.AnnotationHeartbeat; consumers before 0.4 set none
	since   time.Time // when value changed, or the tenant last had no pods
	warning string    // empty unless the consumer is silent
}

// update reads the consumer's heartbeat from requests, which may be nil, and sets or clears the warning. Silence
// causes no watch event, so update returns the delay after which it must be called again, or 0 for none.
func (h *heartbeat) update(p *v1alpha1.Peering, requests *corev1.ConfigMap, pods int64, now time.Time) (requeueAfter time.Duration) {
	value := ""
	if requests != nil {
		value = requests.Annotations[v1alpha1.AnnotationHeartbeat]
	}

	switch {
	case value == "" || pods == 0:
		*h = heartbeat{value: value, since: now}
		return 0
	case h.since.IsZero() && hasWarning(p.Status.Tenant, v1alpha1.ReasonConsumerSilent): // a restart does not end the warning
		h.value = value
		h.since = now.Add(-heartbeatTimeout)
	case value != h.value:
		*h = heartbeat{value: value, since: now}
	}

	if left := heartbeatTimeout - now.Sub(h.since); left > 0 {
		return left
	}

	h.warning = fmt.Sprintf("the consumer has sent no heartbeat for more than %.0f minutes, and its pods still run here (%d): "+
		"if the consumer is permanently lost, delete them with spillway revoke %s --terminate-pods", heartbeatTimeout.Minutes(), pods, p.Name)
	return 0
}
