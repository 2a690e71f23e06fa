package tenant

import (
	"slices"
	"strings"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// warnings returns status.tenant.warnings. maxNamespaces is the effective limit.
func (s *State) warnings(maxNamespaces int32) []v1alpha1.TenantWarning {
	warnings := s.credentials.warnings()
	if message := s.heartbeat.warning; message != "" {
		warnings = append(warnings, v1alpha1.TenantWarning{Reason: v1alpha1.ReasonConsumerSilent, Message: message})
	}
	if message := retainedMessage(s.Kept); message != "" {
		warnings = append(warnings, v1alpha1.TenantWarning{Reason: v1alpha1.ReasonNamespacesRetained, Message: message})
	}
	if message := overLimitMessage(s.Over, &maxNamespaces); message != "" {
		warnings = append(warnings, v1alpha1.TenantWarning{Reason: v1alpha1.ReasonNamespaceLimitExceeded, Message: message})
	}
	if message := invalidPoolsMessage(s.share); message != "" {
		warnings = append(warnings, v1alpha1.TenantWarning{Reason: v1alpha1.ReasonInvalidPool, Message: message})
	}

	if classes := s.terms.classes; classes != nil && classes.warning != "" {
		warnings = append(warnings, v1alpha1.TenantWarning{Reason: v1alpha1.ReasonNoScaleUpPriorityClass, Message: classes.warning})
	}
	return warnings
}

func hasWarning(tenant *v1alpha1.Tenant, reason string) bool {
	return tenant != nil && slices.ContainsFunc(tenant.Warnings, func(w v1alpha1.TenantWarning) bool { return w.Reason == reason })
}

// invalidPoolsMessage says what to change in each invalid pool. It is empty if there are none.
func invalidPoolsMessage(share *v1alpha1.Share) string {
	if share == nil {
		return ""
	}
	var messages []string
	for _, p := range poolsOf(share) {
		if p.invalid != "" {
			messages = append(messages, "nothing is offered in "+p.invalid)
		}
	}
	return strings.Join(messages, "; ")
}

// asSuffix formats a warning for appending to a condition message.
func asSuffix(warning string) string {
	if warning == "" {
		return ""
	}
	return "; " + warning
}
