package explain

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"

	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/exchanged"
	"github.com/spillway-dev/spillway/peering/clusterset"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// diagnoseService returns the verdict of the first rule that applies.
func diagnoseService(f serviceFacts) verdict {
	for _, rule := range []func(serviceFacts) *verdict{diagnoseExchangeDisabled, diagnoseTenantNamespace,
		diagnoseNotImported, diagnoseImportNotReady, diagnoseNodeLocal, diagnoseNoEndpoints} {
		if v := rule(f); v != nil {
			return *v
		}
	}
	return diagnoseServing(f)
}

// isForeignImport reports whether another controller manages the ServiceImport.
func (f serviceFacts) isForeignImport() bool {
	return f.serviceImport != nil && f.serviceImport.Labels[v1alpha1.LabelExchange] != v1alpha1.ExchangeImport
}

// diagnoseExchangeDisabled applies if neither Spillway nor another controller exchanges Services in this cluster.
func diagnoseExchangeDisabled(f serviceFacts) *verdict {
	if !f.exchangeDisabled || f.isForeignImport() {
		return nil
	}
	return &verdict{text: "is not exported: Spillway does not exchange Services in this cluster", advice: f.setupAdvice()}
}

// diagnoseTenantNamespace applies if the Service is in a tenant namespace.
func diagnoseTenantNamespace(f serviceFacts) *verdict {
	if !f.inTenantNamespace {
		return nil
	}
	return &verdict{text: "is not exported: the namespace belongs to another cluster, which exports its Services itself", ok: true}
}

// diagnoseNotImported applies if there is no ServiceImport.
func diagnoseNotImported(f serviceFacts) *verdict {
	if f.serviceImport != nil {
		return nil
	}
	if f.importError != "" {
		return &verdict{text: "is not imported: " + f.importError,
			advice: []string{"Raise the quota or change the admission policy that rejects it. Spillway retries automatically."}}
	}
	if f.export == nil {
		return diagnoseNotExported(f)
	}

	switch {
	case f.invalidExportMessage() != "":
		return &verdict{text: "is not exported: " + f.invalidExportMessage(), advice: []string{f.unexportAdvice()}}
	case f.controllerDown != "":
		return &verdict{text: "is not exported yet: no spillwayd controller is running here: " + f.controllerDown,
			advice: []string{f.logsCommand()}}
	}

	return &verdict{text: "is not exported yet: the controller has not created a ServiceImport for its ServiceExport",
		advice: []string{"Wait a few seconds. If this persists: " + f.logsCommand()}}
}

// diagnoseNotExported returns the verdict for a Service with neither a ServiceImport nor a ServiceExport.
func diagnoseNotExported(f serviceFacts) *verdict {
	wait := []string{"Wait a few seconds. If this persists: " + f.logsCommand()}
	switch requested := clusterset.SharingOf(f.service).Export; {
	case f.unexportableReason() != "":
		return &verdict{text: "is not exported: " + f.unexportableReason(), ok: true}
	case requested && f.isExchangedWithAnyPeer():
		return &verdict{text: "is not exported yet: the controller has not created the ServiceExport that its labels or annotations request", advice: wait}
	case requested:
		return &verdict{text: "is not exported: its labels or annotations request an export, but no Peering exchanges Services of its namespace",
			advice: f.setupAdvice()}
	}

	return &verdict{text: "is not exported: there is no ServiceExport for it", ok: true, advice: f.setupAdvice()}
}

// unexportableReason returns why the Service cannot be exported, or "" if it can.
func (f serviceFacts) unexportableReason() string {
	opts := &mcs.ServiceExport{ObjectMeta: metav1.ObjectMeta{Name: f.name}}
	if _, refusal := clusterset.NewExport(opts, f.service, nil); refusal != nil {
		return refusal.Message
	}
	return ""
}

// isExchangedWithAnyPeer reports whether any Peering exchanges the Services of the namespace. It assumes so if the user
// may not read Peerings.
func (f serviceFacts) isExchangedWithAnyPeer() bool {
	return f.clusters.PeeringsForbidden ||
		slices.ContainsFunc(f.clusters.Peerings, func(p v1alpha1.Peering) bool { return f.isExchangedWith(&p) })
}

// diagnoseImportNotReady applies if the ServiceImport has no address that this cluster can use.
func diagnoseImportNotReady(f serviceFacts) *verdict {
	c := meta.FindStatusCondition(f.serviceImport.Status.Conditions, string(mcs.ServiceImportConditionReady))
	if c == nil || c.Status != metav1.ConditionFalse {
		return nil
	}
	if slices.Contains([]string{clusterset.ReasonTrafficPolicyLocal, clusterset.ReasonExportersUnreachable,
		clusterset.ReasonNoReadyEndpoints}, c.Reason) {
		return nil // the following rules give details
	}
	return &verdict{text: "cannot be used here: " + cmp.Or(c.Message, c.Reason)}
}

// diagnoseNodeLocal applies if the import never routes to other clusters, whatever endpoints they have.
func diagnoseNodeLocal(f serviceFacts) *verdict {
	if !clusterset.NodeLocal(f.serviceImport.Spec) {
		return nil
	}

	text := "is unavailable"
	if slices.ContainsFunc(f.exporters(), func(a exporter) bool { return a.Cluster == exchanged.Here && a.Ready > 0 }) {
		text = "is available only on the nodes of this cluster that run one of its pods"
	}

	return &verdict{
		text: text + ": it is exported with internalTrafficPolicy: Local, which never routes to another cluster",
		advice: []string{"In each cluster that exports it: " + f.flags.Kubectl("-n", f.namespace, "patch service", f.name) +
			` -p '{"spec":{"internalTrafficPolicy":"Cluster"}}'`},
	}
}

// diagnoseNoEndpoints applies if no exporting cluster has a ready endpoint.
func diagnoseNoEndpoints(f serviceFacts) *verdict {
	all := f.exporters()
	if slices.ContainsFunc(all, func(a exporter) bool { return a.Ready > 0 }) {
		return nil
	}
	if len(all) == 0 {
		return &verdict{text: "is not available yet: its ServiceImport lists no cluster that exports it",
			advice: []string{"Wait a few seconds. If this persists: " + f.logsCommand()}}
	}

	var names []string
	for _, a := range all {
		names = append(names, a.Cluster)
	}
	return &verdict{text: "is unavailable: no endpoint is ready in the clusters that export it: " + strings.Join(names, ", ")}
}

// diagnoseServing returns the verdict for a Service with ready endpoints, including its first remaining problem.
func diagnoseServing(f serviceFacts) verdict {
	var names []string
	for _, a := range f.exporters() {
		if a.Ready > 0 {
			names = append(names, a.Cluster)
		}
	}

	v := verdict{text: fmt.Sprintf("is served by %s: %s", console.Plural(len(names), "cluster"), strings.Join(names, ", "))}
	problem, next := f.firstProblem()
	switch {
	case problem != "":
		v.text += "; but " + problem
		v.advice = next
	case f.service != nil && f.export == nil:
		v.text = v.text + "; the Service of this cluster is not exported"
		v.ok = true
		v.advice = f.setupAdvice()
	default:
		v.ok = true
	}

	return v
}

// firstProblem returns the first problem of a Service that has ready endpoints. It omits advice that the deliveries and
// exporters already carry.
func (f serviceFacts) firstProblem() (problem string, next []string) {
	deliveries := f.deliveries()
	exporters := f.exporters()
	undelivered := slices.IndexFunc(deliveries, func(s peerDelivery) bool { return s.expected && !s.Has })
	notReady := slices.IndexFunc(exporters, func(a exporter) bool { return a.Ready == 0 })
	switch {
	case f.isForeignImport() && !f.exchangeDisabled:
		return "another controller manages its ServiceImport, so Spillway does not update it",
			[]string{"Let only one controller manage ServiceImports. To disable this in Spillway: " +
				f.ref().Spillway("upgrade") + " --set services.enabled=false"}
	case f.controllerDown != "" && !f.isForeignImport():
		return "changes have no effect, because no spillwayd controller is running here: " + f.controllerDown, []string{f.logsCommand()}
	case f.invalidExportMessage() != "":
		return "not by this cluster: " + f.invalidExportMessage(), []string{f.unexportAdvice()}
	case f.export != nil && !f.isForeignImport() && !f.clusters.PeeringsForbidden &&
		!slices.ContainsFunc(deliveries, func(s peerDelivery) bool { return s.expected }):
		return "no peer gets it from this cluster", f.setupAdvice()
	case undelivered >= 0:
		return deliveries[undelivered].Peer + " " + deliveries[undelivered].Message, nil
	case f.conflictMessage() != "":
		return "the clusters that export it disagree", []string{"Change the Service in one of the clusters, so that they agree.",
			f.unexportAdvice()}
	case notReady >= 0:
		return "not by " + clusterName(exporters[notReady].Cluster) + ": " + exporters[notReady].Reason, nil
	}

	return "", nil
}

// setupAdvice returns the remaining steps to export the Service to peers, in order.
func (f serviceFacts) setupAdvice() []string {
	var next []string
	if f.exchangeDisabled && !f.isForeignImport() {
		next = append(next, "To let Spillway exchange Services, here and in each peer: "+exchanged.HowToEnable(f.ref()))
	}

	switch all := f.clusters.Peerings; {
	case f.isExchangedWithAnyPeer(), f.isForeignImport():
	case len(all) == 0:
		next = append(next, "To peer this cluster with another: "+f.ref().Spillway("peer")+
			" --remote-context OTHER --services "+f.namespace)
	case f.export == nil || f.exchangeDisabled: // otherwise each peer's delivery carries this advice
		for i := range all {
			next = append(next, f.exchangeAdvice(&all[i]))
		}
	}

	if f.export == nil && f.unexportableReason() == "" && !clusterset.SharingOf(f.service).Export {
		next = append(next, "To export the Service: "+f.exportCommand())
	}
	return next
}
