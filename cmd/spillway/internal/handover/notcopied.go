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
			if handled[version.WithKind(resource.Kind).GroupKind()] || resource.Kind == "Event" || version.Group == mcs.GroupName ||
				version.Group == v1alpha1.GroupVersion.Group || resource.Kind == "Lease" {
				continue
			}
			objects, listErr := client.Resource(version.WithResource(resource.Name)).Namespace(r.namespace).List(ctx, metav1.ListOptions{})
			if err = cmp.Or(err, listErr); listErr != nil {
				continue
			}
			for _, o := range objects.Items {
				if len(o.OwnerReferences) == 0 && o.Labels[v1alpha1.LabelExchange] == "" {
					r.result.NotCopied = append(r.result.NotCopied, strings.ToLower(resource.Kind)+"/"+o.Name)
				}
			}
		}
	}
	r.result.NotCopied = append(r.result.NotCopied, r.Leave...)
	slices.Sort(r.result.NotCopied)
	if r.result.NotCopied = slices.Compact(r.result.NotCopied); len(r.result.NotCopied) > 0 {
		r.steps.Note("Not copied: %s", strings.Join(r.result.NotCopied, ", "))
	}
	if err != nil {
		r.steps.Note("There may be more objects that are not copied: %s", err)
	}
}
