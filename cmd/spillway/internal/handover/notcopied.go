package handover

import (
	"cmp"
	"context"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/discovery"
	"k8s.io/client-go/metadata"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/internal/handover"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// listNotCopied names the objects of the namespace that the user has to create in the cloud. It reads only metadata.
func (r *run) listNotCopied(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 6*cluster.RequestTimeout)
	defer cancel()

	handled := map[schema.GroupKind]bool{{Kind: "Pod"}: true, {Kind: "Endpoints"}: true}
	for _, o := range handover.CopiedKinds() {
		handled[kindOf(o).GroupKind()] = true
	}

	client := metadata.NewForConfigOrDie(r.home.Config) // the same config has worked for other clients
	lists, err := r.home.Kube.Discovery().ServerPreferredNamespacedResources()
	for _, list := range discovery.FilteredBy(discovery.SupportsAllVerbs{Verbs: []string{"list", "create"}}, lists) {
		version, _ := schema.ParseGroupVersion(list.GroupVersion) // discovery has parsed it
		for _, resource := range list.APIResources {
			kind := version.WithKind(resource.Kind).GroupKind()
			if handled[kind] || needsNoCopy(kind) {
				continue
			}

			names, listErr := listUserObjects(ctx, client.Resource(version.WithResource(resource.Name)).Namespace(r.namespace), resource.Kind)
			err = cmp.Or(err, listErr)
			r.result.NotCopied = append(r.result.NotCopied, names...)
		}
	}

	r.result.NotCopied = append(r.result.NotCopied, r.Leave...)
	slices.Sort(r.result.NotCopied)
	r.result.NotCopied = slices.Compact(r.result.NotCopied)

	if len(r.result.NotCopied) > 0 {
		r.steps.Note("Not copied: %s", strings.Join(r.result.NotCopied, ", "))
	}
	if err != nil {
		r.steps.Note("There may be more objects that are not copied: %s", err)
	}
}

// needsNoCopy reports whether a kind holds only transient state, or configures Spillway and its exchange of Services.
func needsNoCopy(kind schema.GroupKind) bool {
	transient := kind.Kind == "Event" || kind.Kind == "Lease"
	return transient || kind.Group == mcs.GroupName || kind.Group == v1alpha1.GroupVersion.Group
}

// listUserObjects returns, as kind/name, the objects that have no owner and do not come from the exchange of Services.
func listUserObjects(ctx context.Context, client metadata.ResourceInterface, kind string) ([]string, error) {
	objects, err := client.List(ctx, metav1.ListOptions{})
	if err != nil {
		return nil, err
	}

	var names []string
	for _, o := range objects.Items {
		if len(o.OwnerReferences) == 0 && o.Labels[v1alpha1.LabelExchange] == "" {
			names = append(names, strings.ToLower(kind)+"/"+o.Name)
		}
	}
	return names, nil
}
