package tenant

import "github.com/spillway-dev/spillway/peering/v1alpha1"

// warnings returns status.tenant.warnings. maxNamespaces is the effective limit.
func (s *State) warnings(maxNamespaces int32) []v1alpha1.TenantWarning {
	var warnings []v1alpha1.TenantWarning
	if message := retainedMessage(s.Kept); message != "" {
		warnings = append(warnings, v1alpha1.TenantWarning{Reason: v1alpha1.ReasonNamespacesRetained, Message: message})
	}
	if message := overLimitMessage(s.Over, &maxNamespaces); message != "" {
		warnings = append(warnings, v1alpha1.TenantWarning{Reason: v1alpha1.ReasonNamespaceLimitExceeded, Message: message})
	}
	return warnings
}

// asSuffix formats a warning for appending to a condition message.
func asSuffix(warning string) string {
	if warning == "" {
		return ""
	}
	return "; " + warning
}
