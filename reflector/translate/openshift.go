package translate

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
)

// Annotations in which OpenShift records what it has allocated to a namespace. Its admission plugin for security context
// constraints (SCCs) defaults pods to these values, and rejects those of other namespaces.
const (
	AnnotationSCCUsers  = "openshift.io/sa.scc.uid-range"
	AnnotationSCCGroups = "openshift.io/sa.scc.supplemental-groups"
	AnnotationSCCLevel  = "openshift.io/sa.scc.mcs"
)

// ClearAllocatedLevel removes from spec the SELinux level that OpenShift has allocated to ns. It reports whether spec
// changed.
func ClearAllocatedLevel(spec *corev1.PodSpec, ns *corev1.Namespace) (changed bool) {
	withoutLevel := func(options *corev1.SELinuxOptions) *corev1.SELinuxOptions {
		if options == nil || options.Level == "" ||
			!slices.Equal(levelParts(options.Level), levelParts(ns.Annotations[AnnotationSCCLevel])) {
			return options
		}

		options.Level = ""
		changed = true
		if *options == (corev1.SELinuxOptions{}) {
			return nil // OpenShift does not default empty options
		}
		return options
	}

	if sc := spec.SecurityContext; sc != nil {
		sc.SELinuxOptions = withoutLevel(sc.SELinuxOptions)
	}

	eachContainer(spec, func(c *corev1.Container) {
		if sc := c.SecurityContext; sc != nil {
			sc.SELinuxOptions = withoutLevel(sc.SELinuxOptions)
		}
	})
	return changed
}

// levelParts returns the sensitivity and categories of a level such as "s0:c26,c5", sorted: their order has no meaning.
func levelParts(level string) []string {
	return slices.Sorted(strings.FieldsFuncSeq(level, func(r rune) bool { return r == ':' || r == ',' }))
}

// ClearAllocatedIDs removes from spec the user and group IDs that OpenShift has allocated to ns. It reports whether
// spec changed. A container that loses its user gets runAsNonRoot, so it cannot fall back to root. SCCs do not check
// runAsGroup, which is kept.
func ClearAllocatedIDs(spec *corev1.PodSpec, ns *corev1.Namespace) (changed bool) {
	users := ns.Annotations[AnnotationSCCUsers]
	groups := cmp.Or(ns.Annotations[AnnotationSCCGroups], users)
	pod := cmp.Or(spec.SecurityContext, &corev1.PodSecurityContext{})
	eachContainer(spec, func(c *corev1.Container) {
		sc := cmp.Or(c.SecurityContext, &corev1.SecurityContext{})
		if inIDBlocks(cmp.Or(sc.RunAsUser, pod.RunAsUser), users) {
			sc.RunAsUser = nil
			sc.RunAsNonRoot = new(true)
			c.SecurityContext = sc
			changed = true
		}
	})

	if inIDBlocks(pod.RunAsUser, users) {
		pod.RunAsUser = nil
		changed = true
	}
	if inIDBlocks(pod.FSGroup, groups) {
		pod.FSGroup = nil
		changed = true
	}

	before := len(pod.SupplementalGroups)
	pod.SupplementalGroups = slices.DeleteFunc(pod.SupplementalGroups, func(id int64) bool { return inIDBlocks(&id, groups) })
	return changed || len(pod.SupplementalGroups) < before
}

// inIDBlocks reports whether id is in a comma-separated list of blocks, each FIRST/SIZE or FIRST-LAST. Malformed blocks
// are ignored.
func inIDBlocks(id *int64, blocks string) bool {
	if id == nil {
		return false
	}

	for block := range strings.SplitSeq(blocks, ",") {
		left, right, hasSize := strings.Cut(block, "/")
		if !hasSize {
			left, right, _ = strings.Cut(block, "-")
		}

		first, firstErr := strconv.ParseInt(strings.TrimSpace(left), 10, 64)
		last, lastErr := strconv.ParseInt(strings.TrimSpace(right), 10, 64)
		if hasSize {
			last += first - 1
		}
		if firstErr == nil && lastErr == nil && first <= *id && *id <= last {
			return true
		}
	}

	return false
}
