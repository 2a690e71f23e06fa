package clusterset

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/utils/ptr"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"
)

// Conflict describes how exports of one name disagree, for the Conflict condition.
type Conflict struct {
	Reason  string // the KEP's reasons, separated by commas
	Message string
}

// conflictField is a field on which exports can disagree. Two exports agree if and only if text returns the same for
// both.
type conflictField struct {
	reason    mcs.ServiceExportConditionReason
	name      string
	text      func(Export) string
	appliesTo func(Export) bool // nil means all exports
}

func conflictFields() []conflictField {
	clientIP := func(e Export) bool { return e.SessionAffinity == corev1.ServiceAffinityClientIP }
	return []conflictField{
		{mcs.ServiceExportReasonTypeConflict, "type", func(e Export) string { return string(e.Type) }, nil},
		{mcs.ServiceExportReasonPortConflict, "ports", portText, nil},
		{mcs.ServiceExportReasonSessionAffinityConflict, "session affinity", func(e Export) string {
			return string(cmp.Or(e.SessionAffinity, corev1.ServiceAffinityNone))
		}, nil},
		{mcs.ServiceExportReasonSessionAffinityConfigConflict, "timeout of the session affinity", func(e Export) string {
			if c := e.SessionAffinityConfig; c != nil && c.ClientIP != nil && c.ClientIP.TimeoutSeconds != nil {
				return fmt.Sprintf("%d s", *c.ClientIP.TimeoutSeconds)
			}
			return "default"
		}, clientIP},
		{mcs.ServiceExportReasonInternalTrafficPolicyConflict, "internal traffic policy", func(e Export) string {
			if e.InternalTrafficPolicy == nil {
				return string(corev1.ServiceInternalTrafficPolicyCluster)
			}
			return string(*e.InternalTrafficPolicy)
		}, nil},
		{mcs.ServiceExportReasonTrafficDistributionConflict, "traffic distribution", func(e Export) string {
			if e.TrafficDistribution == nil {
				return "default"
			}
			return *e.TrafficDistribution
		}, nil},
		{mcs.ServiceExportReasonIPFamilyConflict, "IP families", func(e Export) string {
			families := slices.Sorted(slices.Values(e.IPFamilies))
			return strings.Trim(fmt.Sprint(families), "[]")
		}, nil},
		{mcs.ServiceExportReasonLabelsConflict, "exported labels", func(e Export) string { return mapText(e.Labels) }, nil},
		{mcs.ServiceExportReasonAnnotationsConflict, "exported annotations", func(e Export) string { return mapText(e.Annotations) }, nil},
	}
}

// findConflict compares the exports with the first, which is the oldest, and describes what the import drops.
func findConflict(exports []ClusterExport) *Conflict {
	var reasons, messages []string
	oldest := exports[0]
	for _, p := range conflictFields() {
		applies := func(e Export) bool { return p.appliesTo == nil || p.appliesTo(e) }
		value := func(from ClusterExport) string {
			return cmp.Or(abbreviate(p.text(from.Export)), "none") + " of " + from.title()
		}
		var differing []string
		for _, from := range exports[1:] {
			if applies(oldest.Export) && applies(from.Export) && p.text(from.Export) != p.text(oldest.Export) {
				differing = append(differing, value(from))
			}
		}

		if len(differing) == 0 {
			continue
		}

		message := fmt.Sprintf("%s, the oldest export, is used; dropped: %s", value(oldest), firstFew(differing))
		switch p.reason {
		case mcs.ServiceExportReasonPortConflict:
			message = fmt.Sprintf("%s, the oldest export, against %s; %s", value(oldest), firstFew(differing), portOutcome(exports))
		case mcs.ServiceExportReasonIPFamilyConflict:
			message = fmt.Sprintf("%s, the oldest export, against %s; each family is routed only to the clusters that have it",
				value(oldest), firstFew(differing))
		}

		reasons = append(reasons, string(p.reason))
		messages = append(messages, p.name+": "+message)
	}

	if reasons == nil {
		return nil
	}
	return &Conflict{Reason: strings.Join(reasons, ","), Message: strings.Join(messages, ". ")}
}

// portOutcome describes what mergePorts drops of each export.
func portOutcome(exports []ClusterExport) string {
	merged := mergePorts(exports)
	var dropped []string
	for _, from := range exports {
		for _, p := range from.Export.Ports {
			i := slices.IndexFunc(merged, func(o mcs.ServicePort) bool { return sameNumber(o, p) })
			port := "port " + numberText(p) + " of " + from.title()
			if i < 0 {
				dropped = append(dropped, fmt.Sprintf("%s (an older port has the name %q)", port, p.Name))
				continue
			}
			if p.Name != "" && p.Name != merged[i].Name {
				dropped = append(dropped, fmt.Sprintf("the name %q of %s", p.Name, port))
			}
			if p.AppProtocol != nil && !ptr.Equal(p.AppProtocol, merged[i].AppProtocol) {
				dropped = append(dropped, fmt.Sprintf("the appProtocol %q of %s", *p.AppProtocol, port))
			}
		}
	}

	outcome := "each port is routed only to the clusters that have its protocol and number"
	if len(dropped) > 0 {
		outcome += "; dropped: " + firstFew(dropped)
	}
	return outcome
}

// firstFew joins the first few items, so that a list of any length fits into a condition.
func firstFew(items []string) string {
	const maxItems = 4
	if len(items) > maxItems {
		return fmt.Sprintf("%s and %d more", strings.Join(items[:maxItems], " and "), len(items)-maxItems)
	}
	return strings.Join(items, " and ")
}

// portText formats the ports independently of their order.
func portText(e Export) string {
	var out []string
	for _, p := range e.Ports {
		text := numberText(p)
		if p.Name != "" {
			text = p.Name + " " + text
		}
		if p.AppProtocol != nil {
			text += " " + *p.AppProtocol
		}
		out = append(out, text)
	}

	slices.Sort(out)
	return strings.Join(out, ", ")
}

func mapText(m map[string]string) string {
	var out []string
	for _, k := range sortedKeys(m) {
		out = append(out, k+"="+m[k])
	}
	return strings.Join(out, ", ")
}

// abbreviate truncates text to keep a condition readable.
func abbreviate(text string) string {
	const maxBytes = 200
	if len(text) > maxBytes {
		return strings.ToValidUTF8(text[:maxBytes], "") + "…"
	}
	return text
}
