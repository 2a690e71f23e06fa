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

// judgeService returns the ruling of the first rule that applies.
func judgeService(f serviceFacts) ruling {
	for _, rule := range []func(serviceFacts) *ruling{judgeOff, judgeTenant, judgeUnimported, judgeUnusable, judgeNodeLocal, judgeSilent} {
		if v := rule(f); v != nil {
			return *v
		}
	}
	return judgeAnswering(f)
}

// foreign says whether another program manages the ServiceImport.
func (f serviceFacts) foreign() bool {
	return f.imported != nil && f.imported.Labels[v1alpha1.LabelExchange] != v1alpha1.ExchangeImport
}

// judgeOff: nobody exchanges Services here.
func judgeOff(f serviceFacts) *ruling {
	if !f.off || f.foreign() {
		return nil
	}
	return &ruling{text: "is not exported: Spillway does not exchange Services in this cluster", next: f.steps()}
}

// judgeTenant: the Service is here for another cluster.
func judgeTenant(f serviceFacts) *ruling {
	if !f.tenant {
		return nil
	}
	return &ruling{text: "is not exported: the namespace belongs to another cluster, which exports its Services itself", ok: true}
}

// judgeUnimported: no cluster exports it, as far as is known here.
func judgeUnimported(f serviceFacts) *ruling {
	if f.imported != nil {
		return nil
	}
	if f.refused != "" {
		return &ruling{text: "is not imported: " + f.refused, next: []string{"Raise the quota or change the admission policy that refuses it. Spillway retries by itself."}}
	}
	if f.export == nil {
		return judgeUnexported(f)
	}
	switch {
	case f.refusal() != "":
		return &ruling{text: "is not exported: " + f.refusal(), next: []string{f.howToEnd()}}
	case f.idle != "":
		return &ruling{text: "is not exported yet: no spillwayd controller works here: " + f.idle, next: []string{f.logs()}}
	}
	return &ruling{text: "is not exported yet: the controller has not made a ServiceImport of its ServiceExport", next: []string{"Wait some seconds. If it stays: " + f.logs()}}
}

// judgeUnexported: there is not even a ServiceExport.
func judgeUnexported(f serviceFacts) *ruling {
	wait := []string{"Wait some seconds. If it stays: " + f.logs()}
	switch asked := clusterset.SharingOf(f.service).Export; {
	case f.unfit() != "":
		return &ruling{text: "is not exported: " + f.unfit(), ok: true}
	case asked && f.anyExchanges():
		return &ruling{text: "is not exported yet: the controller has not made the ServiceExport that its labels or annotations ask for", next: wait}
	case asked:
		return &ruling{text: "is not exported: its labels or annotations ask for it, but no Peering exchanges Services of its namespace", next: f.steps()}
	}
	return &ruling{text: "is not exported: there is no ServiceExport for it", ok: true, next: f.steps()}
}

// unfit says why no cluster could export such a Service; empty: this one could.
func (f serviceFacts) unfit() string {
	wish := &mcs.ServiceExport{ObjectMeta: metav1.ObjectMeta{Name: f.name}}
	if _, refusal := clusterset.NewExport(wish, f.service, nil); refusal != nil {
		return refusal.Message
	}
	return ""
}

// anyExchanges says whether Services of the namespace are exchanged with any peer, or may be: the user may not read Peerings.
func (f serviceFacts) anyExchanges() bool {
	return f.clusters.Unread || slices.ContainsFunc(f.clusters.Peerings, func(p v1alpha1.Peering) bool { return f.exchangedWith(&p) })
}

// judgeUnusable: the import has no address that this cluster could use.
func judgeUnusable(f serviceFacts) *ruling {
	c := meta.FindStatusCondition(f.imported.Status.Conditions, string(mcs.ServiceImportConditionReady))
	if c == nil || c.Status != metav1.ConditionFalse {
		return nil
	}
	if slices.Contains([]string{clusterset.ReasonTrafficPolicyLocal, clusterset.ReasonExportersUnreachable, clusterset.ReasonNoReadyEndpoints}, c.Reason) {
		return nil // the following rules give details
	}
	return &ruling{text: "cannot be used here: " + cmp.Or(c.Message, c.Reason)}
}

// judgeNodeLocal reports an import whose address does not lead to other clusters, whatever endpoints they have.
func judgeNodeLocal(f serviceFacts) *ruling {
	if !clusterset.NodeLocal(f.imported.Spec) {
		return nil
	}
	text := "does not answer"
	if slices.ContainsFunc(f.answering(), func(a answer) bool { return a.Cluster == exchanged.Here && a.Ready > 0 }) {
		text = "answers only on the nodes of this cluster that run one of its pods"
	}
	return &ruling{
		text: text + ": it is exported with internalTrafficPolicy: Local, which never leads to another cluster",
		next: []string{"In each cluster that exports it: " + f.flags.Kubectl("-n", f.namespace, "patch service", f.name) + ` -p '{"spec":{"internalTrafficPolicy":"Cluster"}}'`},
	}
}

// judgeSilent: clusters export it, and none has a ready endpoint.
func judgeSilent(f serviceFacts) *ruling {
	all := f.answering()
	if slices.ContainsFunc(all, func(a answer) bool { return a.Ready > 0 }) {
		return nil
	}
	if len(all) == 0 {
		return &ruling{text: "does not answer yet: its ServiceImport names no cluster that exports it", next: []string{"Wait some seconds. If it stays: " + f.logs()}}
	}
	var names []string
	for _, a := range all {
		names = append(names, a.Cluster)
	}
	return &ruling{text: "does not answer: no endpoint is ready in the clusters that export it: " + strings.Join(names, ", ")}
}

// judgeAnswering: it can be used. What is wrong all the same follows.
func judgeAnswering(f serviceFacts) ruling {
	var names []string
	for _, a := range f.answering() {
		if a.Ready > 0 {
			names = append(names, a.Cluster)
		}
	}
	v := ruling{text: fmt.Sprintf("answers in %s: %s", console.Plural(len(names), "cluster"), strings.Join(names, ", "))}
	but, next := f.trouble()
	switch {
	case but != "":
		v.text += "; but " + but
		v.next = next
	case f.service != nil && f.export == nil:
		v.text, v.ok = v.text+"; the Service of this cluster is not exported", true
		v.next = f.steps()
	default:
		v.ok = true
	}
	return v
}

// trouble is the first thing that is wrong with a Service that answers; what its rows below advise is not repeated.
func (f serviceFacts) trouble() (but string, next []string) {
	shares, answers := f.shares(), f.answering()
	lacks := slices.IndexFunc(shares, func(s peerShare) bool { return s.wanted && !s.Has })
	silent := slices.IndexFunc(answers, func(a answer) bool { return a.Ready == 0 })
	switch {
	case f.foreign() && !f.off:
		return "another program manages its ServiceImport, and Spillway leaves that alone",
			[]string{"Let only one program manage ServiceImports. To switch it off in Spillway: " + f.ref().Spillway("upgrade") + " --set services.enabled=false"}
	case f.idle != "" && !f.foreign():
		return "changes have no effect, because no spillwayd controller works here: " + f.idle, []string{f.logs()}
	case f.refusal() != "":
		return "not from this cluster: " + f.refusal(), []string{f.howToEnd()}
	case f.export != nil && !f.foreign() && !f.clusters.Unread && !slices.ContainsFunc(shares, func(s peerShare) bool { return s.wanted }):
		return "no peer gets it from this cluster", f.steps()
	case lacks >= 0:
		return shares[lacks].Peer + " " + shares[lacks].Says, nil
	case f.conflict() != "":
		return "the clusters that export it disagree", []string{"Change the Service in one of the clusters, so that they agree.", f.howToEnd()}
	case silent >= 0:
		return "not in " + clusterName(answers[silent].Cluster) + ": " + answers[silent].Why, nil
	}
	return "", nil
}

// steps are what lets peers use the Service of this cluster, as far as it is missing, in the order in which to type it.
func (f serviceFacts) steps() []string {
	var next []string
	if f.off && !f.foreign() {
		next = append(next, "To let Spillway exchange Services, here and in each peer: "+exchanged.HowToEnable(f.ref()))
	}
	switch all := f.clusters.Peerings; {
	case f.anyExchanges(), f.foreign():
	case len(all) == 0:
		next = append(next, "To peer this cluster with another: "+f.ref().Spillway("peer")+" --remote-context OTHER --services "+f.namespace)
	case f.export == nil || f.off: // else each peer has its line
		for i := range all {
			next = append(next, f.howToExchange(&all[i]))
		}
	}
	if f.export == nil && f.unfit() == "" && !clusterset.SharingOf(f.service).Export {
		next = append(next, "To export the Service: "+f.howToExport())
	}
	return next
}
