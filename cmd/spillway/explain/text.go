package explain

import (
	"fmt"
	"strings"

	"github.com/spillway-dev/spillway/cmd/spillway/console"
)

// This file renders the sections of a PodReport. It writes to a strings.Builder, so there are no errors to handle.

// writeField writes one indented name and value below a section heading.
func writeField(text *strings.Builder, name, format string, args ...any) {
	fmt.Fprintf(text, "  %-14s %s\n", name, fmt.Sprintf(format, args...))
}

func (s PodReport) printLocation(text *strings.Builder) {
	w := s.Where
	fmt.Fprint(text, "\nWhere\n")
	w.printNode(text)
	if w.Pool != "" {
		writeField(text, "pool", "%s: %s", w.Pool, w.PoolReason)
	}

	phase := console.OrDash(w.Phase)
	if w.Ready {
		phase += ", Ready"
	}
	if w.Deleting {
		phase += ", being deleted"
	}

	writeField(text, "phase", "%s", phase)
	if w.Scheduler != "" {
		writeField(text, "scheduler", "%s", w.Scheduler)
	}

	switch {
	case w.NamespaceAllows == nil:
		writeField(text, "namespace", "%s (no permission to read it)", s.Namespace)
	case *w.NamespaceAllows:
		writeField(text, "namespace", "%s allows offloading", s.Namespace)
	default:
		writeField(text, "not allowed", "%s", w.NamespaceRefusal)
	}

	if w.Policy != "" {
		writeField(text, "policy", "OffloadPolicy %s governs the pod: %s", w.Policy, w.PolicyWhen)
	}
	if len(w.Unreadable) > 0 {
		writeField(text, "unreadable", "OffloadPolicy %s, which may apply to this pod: see %s",
			strings.Join(w.Unreadable, ", "), s.flags.Spillway("status"))
	}
	if w.Migration != "" {
		writeField(text, "migration", "Migration %s places new pods of its workload: %s, with a share of %d %%",
			w.Migration, w.MigrationPhase, w.Share)
	}
	if w.PlacementReason != "" {
		writeField(text, "placed", "%s", w.PlacementReason)
	}

	if w.PolicyViolation != "" && w.NamespaceRefusal == "" {
		writeField(text, "", "it is no longer allowed there: %s", w.PolicyViolation)
	}
	if w.Tolerates {
		writeField(text, "toleration", "the pod tolerates the taint spillway.dev/virtual-node")
	} else {
		writeField(text, "toleration", "none for the taint spillway.dev/virtual-node: it is not scheduled to virtual nodes")
	}

	w.Placement.print(text)
	if len(w.VirtualNodes) > 0 && w.NodeKind == "" {
		writeField(text, "virtual nodes", "%s", strings.Join(w.VirtualNodes, ", "))
	}
}

func (w location) printNode(text *strings.Builder) {
	switch w.NodeKind {
	case "":
		writeField(text, "node", "none")
	case "virtual":
		writeField(text, "node", "%s, the virtual node of Peering %s%s", w.Node, w.Peering, w.readinessSuffix())
	case "real":
		writeField(text, "node", "%s, a real node of this cluster%s", w.Node, w.readinessSuffix())
	case "gone":
		writeField(text, "node", "%s, which does not exist", w.Node)
	default:
		writeField(text, "node", "%s (no permission to read it)", w.Node)
	}
}

func (w location) readinessSuffix() string {
	if w.NodeReady == "" || w.NodeReady == "True" {
		return ""
	}
	return ", not Ready"
}

func (s PodReport) printTwin(text *strings.Builder) {
	t := s.Twin
	if t == nil {
		return
	}

	fmt.Fprint(text, "\nTwin\n")
	switch {
	case t.State == string(PresenceFound):
		writeField(text, "pod", "%s/%s (context %s)", t.Namespace, t.Name, t.Context)
		writeField(text, "node", "%s", console.OrDash(t.Node))
		phase := console.OrDash(t.Phase)
		if t.Ready {
			phase += ", Ready"
		}
		writeField(text, "phase", "%s", phase)
	case t.State == string(presenceMissing) && t.Namespace == "":
		writeField(text, "pod", "none: the provider has no namespace for %s yet", s.Namespace)
	case t.State == string(presenceMissing):
		writeField(text, "pod", "none: there is no %s/%s (context %s)", t.Namespace, t.Name, t.Context)
	case t.State == string(PresenceForeign):
		writeField(text, "pod", "none: %s/%s (context %s) is not this pod's twin", t.Namespace, t.Name, t.Context)
	default:
		writeField(text, "pod", "%s, in the provider's tenant namespace for %s", t.Name, s.Namespace)
		writeField(text, "not inspected", "%s", t.Why)
	}

	address := t.PodIP
	switch {
	case t.PodIPAtHome != "" && t.PodIP != "":
		address += ", seen here as " + t.PodIPAtHome
	case t.PodIPAtHome != "":
		address = t.PodIPAtHome + ", as seen here"
	}

	if address != "" {
		writeField(text, "address", "%s", address)
	}
	if w := t.Warning; w != nil {
		writeField(text, "last warning", "%s: %s (%s)", w.Reason, console.OrDash(w.Message), w.formatAge())
	}
}

func (s PodReport) printDependencies(text *strings.Builder) {
	if len(s.Dependencies) == 0 {
		return
	}
	fmt.Fprint(text, "\nDependencies\n")
	for _, n := range s.Dependencies {
		fmt.Fprintf(text, "  %-14s %-24s %s\n", n.Kind, n.Name, n.describe(s.Twin != nil))
	}
}

func (s PodReport) printRelated(text *strings.Builder) {
	if len(s.Related) > 0 {
		fmt.Fprint(text, "\nRelated objects\n")
	}
	for _, n := range s.Related {
		fmt.Fprintf(text, "  %-14s %-24s %s\n", n.Kind, n.Name, n.describeRelated())
	}
}

// describe describes where the object exists. The provider is included only if the pod is offloaded.
func (n Dependency) describe(offloaded bool) string {
	text := map[presence]string{PresenceFound: "here", presenceMissing: "missing here", presenceUnknown: "could not be read"}[n.Home]
	if n.Optional {
		text += ", optional"
	}
	if !offloaded {
		return text
	}

	switch n.Provider {
	case PresenceFound:
		return text + ", at the provider too"
	case presenceMissing:
		return text + ", not at the provider"
	case PresenceForeign:
		return text + ", the provider has a different object of that name"
	}

	return text + "; follows the pod"
}

func (p peeringStatus) print(text *strings.Builder, style console.Style) {
	fmt.Fprintf(text, "\nPeering %s\n", p.Name)
	for _, c := range p.Conditions {
		if c.Status == "True" {
			writeField(text, c.Type, "%s", style.Good(c.Status))
			continue
		}
		writeField(text, c.Type, "%s (%s): %s", style.Bad(c.Status), c.Reason, console.OrDash(c.Message))
	}
}

func (s timelineEntry) print(text *strings.Builder) {
	what := s.Source + ": " + console.OrDash(s.Reason)
	if s.Count > 1 {
		what += fmt.Sprintf(" (%d times)", s.Count)
	}
	if s.Message != "" {
		what += ": " + s.Message
	}
	fmt.Fprintf(text, "  %-14s %s\n", s.formatAge(), what)
}

func (s timelineEntry) formatAge() string {
	if s.age == "" {
		return "now"
	}
	return s.age + " ago"
}
