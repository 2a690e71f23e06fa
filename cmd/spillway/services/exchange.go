package services

import (
	"context"
	"fmt"
	"slices"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"
	mcsclient "sigs.k8s.io/mcs-api/pkg/client/clientset/versioned/typed/apis/v1beta1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/exchanged"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/peering/clusterset"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Objects are the ServiceExports of a cluster and the ServiceImports that Spillway manages there.
type Objects struct {
	Exports []mcs.ServiceExport
	Imports []mcs.ServiceImport
}

// List reads the Objects of all namespaces. They are empty if the cluster does not have the CRDs.
func List(ctx context.Context, c *cluster.Cluster) (*Objects, error) {
	client, err := mcsclient.NewForConfig(c.Config)
	if err != nil {
		return nil, err
	}

	imports, err := client.ServiceImports(metav1.NamespaceAll).List(ctx, metav1.ListOptions{LabelSelector: v1alpha1.LabelExchange})
	if apierrors.IsNotFound(err) {
		return &Objects{}, nil
	}
	if err != nil {
		return nil, cluster.WrapError(c, "list ServiceImports", err)
	}

	exports, err := client.ServiceExports(metav1.NamespaceAll).List(ctx, metav1.ListOptions{})
	if err != nil {
		return nil, cluster.WrapError(c, "list ServiceExports", err)
	}
	return &Objects{Exports: exports.Items, Imports: imports.Items}, nil
}

// ImportsFrom returns the ServiceImports to which the peer of p contributes.
func (o *Objects) ImportsFrom(p *v1alpha1.Peering) []mcs.ServiceImport {
	if p.Spec.ClusterID == "" {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(o.Imports), func(i mcs.ServiceImport) bool {
		return !slices.ContainsFunc(i.Status.Clusters,
			func(c mcs.ClusterStatus) bool { return c.Cluster == clusterset.Name(p.Spec.ClusterID) })
	})
}

// Exchange summarizes the exchange of Services with one peer.
type Exchange struct {
	Namespaces []string `json:"namespaces"`
	// Exchanged is whether the Peering's condition ServicesExchanged is True.
	Exchanged bool `json:"exchanged"`
	// Imports and Exports list, as namespace/name, the ServiceImports that the peer contributes to and the
	// ServiceExports that are addressed to it. Both are nil if the objects were not read.
	Imports []string `json:"imports,omitzero"`
	Exports []string `json:"exports,omitzero"`
}

// Summarize summarizes the Service exchange of p, or returns nil if p exchanges no Services. objects may be nil.
func Summarize(p *v1alpha1.Peering, objects *Objects) *Exchange {
	if p == nil || p.Spec.Services == nil {
		return nil
	}

	e := &Exchange{Namespaces: p.Spec.Services.Namespaces, Exchanged: peerings.IsConditionTrue(p, v1alpha1.ConditionServicesExchanged)}
	if objects == nil {
		return e
	}

	e.Imports = []string{}
	e.Exports = []string{}
	for _, i := range objects.ImportsFrom(p) {
		e.Imports = append(e.Imports, i.Namespace+"/"+i.Name)
	}

	for _, export := range objects.Exports {
		if clusterset.IncludesNamespace(e.Namespaces, export.Namespace) &&
			clusterset.IsExportedTo(export.Annotations[v1alpha1.AnnotationExportTo], p.Name) {
			e.Exports = append(e.Exports, export.Namespace+"/"+export.Name)
		}
	}
	return e
}

// String returns, for example, "namespace shop; 1 import (shop/db), 0 exports".
func (e *Exchange) String() string {
	const maxNames = 3
	text := "namespaces " + strings.Join(e.Namespaces, ", ")
	switch {
	case slices.Equal(e.Namespaces, []string{"*"}):
		text = "all non-system namespaces"
	case len(e.Namespaces) == 1:
		text = "namespace " + e.Namespaces[0]
	}

	if e.Imports == nil {
		return text
	}

	count := func(names []string, noun string) string {
		if len(names) == 0 {
			return console.Plural(0, noun)
		}
		return fmt.Sprintf("%s (%s)", console.Plural(len(names), noun), console.JoinNames(names, maxNames))
	}
	return fmt.Sprintf("%s; %s, %s", text, count(e.Imports, "import"), count(e.Exports, "export"))
}

// Problem is a condition of a ServiceExport or ServiceImport that reports a fault.
type Problem struct {
	Kind      string `json:"kind"`
	Namespace string `json:"namespace"`
	Name      string `json:"name"`
	Condition string `json:"condition"`
	Status    string `json:"status"`
	Reason    string `json:"reason"`
	Message   string `json:"message"`
}

// Problems returns the problems of all objects, exports first.
func (o *Objects) Problems() []Problem {
	var all []Problem
	add := func(kind string, object metav1.ObjectMeta, conditions []metav1.Condition) {
		for _, c := range faults(conditions) {
			all = append(all, Problem{kind, object.Namespace, object.Name, c.Type, string(c.Status), c.Reason, c.Message})
		}
	}

	for _, export := range o.Exports {
		add(mcs.ServiceExportKindName, export.ObjectMeta, export.Status.Conditions)
	}

	for _, i := range o.Imports {
		add(mcs.ServiceImportKindName, i.ObjectMeta, i.Status.Conditions)
	}
	return all
}

// faults returns the conditions that report a fault, also of types that only a newer controller knows. All types but
// Conflict have positive polarity. Per-peer conditions are omitted, because Ready summarizes them.
func faults(conditions []metav1.Condition) []metav1.Condition {
	return slices.DeleteFunc(slices.Clone(conditions), func(c metav1.Condition) bool {
		if c.Type == string(mcs.ServiceExportConditionConflict) {
			return c.Status == metav1.ConditionFalse
		}
		return c.Status == metav1.ConditionTrue || exchanged.IsPeerCondition(c)
	})
}
