package explain

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"

	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/exchanged"
	"github.com/spillway-dev/spillway/peering/clusterset"
)

// ServiceReport is the output of explain for a Service.
type ServiceReport struct {
	Command   string       `json:"command"`
	OK        bool         `json:"ok"`
	Context   string       `json:"context"`
	Namespace string       `json:"namespace"`
	Name      string       `json:"name"`
	Verdict   string       `json:"verdict"`
	Export    exportState  `json:"export"`
	Import    *importState `json:"import,omitempty"` // nil if no cluster exports the Service to this one
	LocalName localName    `json:"usualName"`
	Next      []string     `json:"next,omitempty"` // suggested actions

	Warnings []clusterset.Warning `json:"warnings,omitempty"` // settings that have no effect

	Traffic trafficReport `json:"trafficInPeer,omitzero"`
}

// exportState describes the export of this cluster's Service.
type exportState struct {
	Exists   bool           `json:"exists"`            // there is a ServiceExport
	Implied  bool           `json:"implied,omitempty"` // requested by labels or annotations of the Service
	Message  string         `json:"says,omitempty"`    // message of the Ready condition, if the user may not read Peerings
	Refusal  string         `json:"refusal,omitempty"` // why it cannot be exported
	Conflict string         `json:"conflict,omitempty"`
	Peers    []peerDelivery `json:"peers,omitempty"`
}

// importState describes the ServiceImport and the clusters behind it.
type importState struct {
	Domain   string     `json:"domain"`
	IPs      []string   `json:"ips,omitempty"`
	Headless bool       `json:"headless,omitempty"`
	Clusters []exporter `json:"clusters,omitempty"`
}

func newServiceReport(f serviceFacts) ServiceReport {
	v := diagnoseService(f)
	s := ServiceReport{Command: "explain", OK: v.ok, Context: f.context, Namespace: f.namespace, Name: f.name,
		Verdict: console.Sentence(fmt.Sprintf("Service %s/%s %s", f.namespace, f.name, v.text)), Export: f.exportState(),
		LocalName: f.describeLocalName()}
	if f.serviceImport != nil {
		s.Import = &importState{Domain: exchanged.Domain(f.namespace, f.name), IPs: f.serviceImport.Spec.IPs,
			Headless: f.serviceImport.Spec.Type == mcs.Headless, Clusters: f.exporters()}
	}

	s.Next = f.advice(v)
	s.Warnings = f.warnings()
	s.OK = s.OK && len(s.Warnings) == 0
	s.Traffic = f.traffic
	return s
}

// advice returns the suggested actions: fixes first, then optional changes.
func (f serviceFacts) advice(v verdict) []string {
	fixes := slices.Clone(v.advice)
	optional := []string(nil)
	for _, delivery := range f.deliveries() {
		if delivery.expected {
			fixes = append(fixes, delivery.advice)
		} else {
			optional = append(optional, delivery.advice)
		}
	}

	for _, a := range f.exporters() {
		fixes = append(fixes, a.advice)
	}

	var next []string
	for _, action := range slices.Concat(fixes, optional, []string{f.describeLocalName().advice}) {
		if action != "" && !slices.Contains(next, action) {
			next = append(next, action)
		}
	}
	return next
}

func (f serviceFacts) exportState() exportState {
	if f.export == nil {
		return exportState{}
	}
	e := exportState{Exists: true, Implied: f.isImplied(), Refusal: f.invalidExportMessage(),
		Conflict: f.conflictMessage(), Peers: f.deliveries()}
	if ready := f.exportCondition(mcs.ServiceExportConditionReady); ready != nil && f.clusters.PeeringsForbidden {
		e.Message = ready.Message
	}
	return e
}

// print writes the report as text.
func (s ServiceReport) print(w io.Writer) error {
	var text strings.Builder
	fmt.Fprintln(&text, s.Verdict)
	s.printExport(&text)
	s.printImport(&text)
	fmt.Fprint(&text, "\nLocal name\n")
	writeField(&text, s.LocalName.Name, "routes %s", s.LocalName.Target)
	if len(s.Warnings) > 0 {
		fmt.Fprint(&text, "\nWarnings\n")
	}

	for _, warning := range s.Warnings {
		fmt.Fprintf(&text, "  %s\n", warning.Message)
	}

	s.Traffic.print(&text)
	if len(s.Next) > 0 {
		fmt.Fprint(&text, "\nWhat you can do\n")
	}

	for _, next := range s.Next {
		fmt.Fprintf(&text, "  → %s\n", next)
	}

	_, err := io.WriteString(w, text.String())
	return err
}

func (s ServiceReport) printExport(text *strings.Builder) {
	e := s.Export
	fmt.Fprint(text, "\nExport\n")
	switch {
	case !e.Exists:
		writeField(text, "ServiceExport", "none")
	case e.Implied:
		writeField(text, "ServiceExport", "%s, because labels or annotations of the Service request it", s.Name)
	default:
		writeField(text, "ServiceExport", "%s", s.Name)
	}

	for _, fact := range [][2]string{{"not valid", e.Refusal}, {"conflict", e.Conflict}, {"controller", e.Message}} {
		if fact[1] != "" {
			writeField(text, fact[0], "%s", fact[1])
		}
	}

	for _, peer := range e.Peers {
		writeField(text, peer.Peer, "%s", peer.Message)
	}
}

func (s ServiceReport) printImport(text *strings.Builder) {
	i := s.Import
	fmt.Fprint(text, "\nImport\n")
	if i == nil {
		writeField(text, "ServiceImport", "none")
		return
	}

	writeField(text, "name", "%s", i.Domain)
	address := strings.Join(i.IPs, ", ")
	if i.Headless {
		address = corev1.ClusterIPNone + ", it is headless"
	}

	writeField(text, "address", "%s", cmp.Or(address, "none yet"))
	for _, a := range i.Clusters {
		summary := console.Plural(a.Ready, "ready endpoint")
		if a.Reason != "" {
			summary += ": " + a.Reason
		}
		if i.Headless {
			summary += fmt.Sprintf(". Its pods are HOSTNAME.%s.%s", a.ID, i.Domain)
		}
		writeField(text, a.Cluster, "%s", summary)
	}
}
