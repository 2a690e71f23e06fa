//go:build linux

package scenario

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/discovery"
	"k8s.io/client-go/metadata"
	"k8s.io/client-go/rest"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// inventory maps "resource namespace/name" of each object in a cluster to a fingerprint that detects changes.
type inventory map[string]string

// takeInventory records the UID and generation of all objects except Events.
func (s *testCluster) takeInventory(ctx context.Context) (inventory, error) {
	out := inventory{}
	err := s.eachObject(ctx, metav1.ListOptions{}, func(kind string, o *metav1.PartialObjectMetadata) {
		out[fmt.Sprintf("%s %s/%s", kind, o.Namespace, o.Name)] = fmt.Sprintf("uid %s generation %d", o.UID, o.Generation)
	})
	if err != nil {
		return nil, err
	}

	// This configuration has webhooks only while there are tenants, so peering changes its generation. Compare the
	// number of webhooks instead.
	shares, err := s.Kube.AdmissionregistrationV1().ValidatingWebhookConfigurations().Get(ctx, v1alpha1.WebhookName, getOptions())
	if err != nil {
		return nil, err
	}

	out["validatingwebhookconfigurations /"+shares.Name] = fmt.Sprintf("uid %s, %d webhooks", shares.UID, len(shares.Webhooks))
	return out, nil
}

// listLabeled lists all objects that have the given label.
func (s *testCluster) listLabeled(ctx context.Context, label string) ([]string, error) {
	var out []string
	err := s.eachObject(ctx, metav1.ListOptions{LabelSelector: label}, func(kind string, o *metav1.PartialObjectMetadata) {
		out = append(out, fmt.Sprintf("%s %s/%s", kind, o.Namespace, o.Name))
	})
	return out, err
}

// eachObject calls visit for every object except Events.
func (s *testCluster) eachObject(ctx context.Context, options metav1.ListOptions, visit func(string, *metav1.PartialObjectMetadata)) error {
	config := s.Config()
	config.WarningHandler = rest.NoWarnings{}
	client, err := metadata.NewForConfig(config)
	if err != nil {
		return err
	}

	resources, err := discovery.ServerPreferredResources(s.Kube.Discovery())
	if err != nil {
		return err
	}

	for _, list := range discovery.FilteredBy(discovery.SupportsAllVerbs{Verbs: []string{"list"}}, resources) {
		group, err := schema.ParseGroupVersion(list.GroupVersion)
		if err != nil {
			return err
		}

		for _, r := range list.APIResources {
			if r.Name == "events" || r.Name == "componentstatuses" {
				continue
			}

			found, err := client.Resource(group.WithResource(r.Name)).List(ctx, options)
			if err != nil {
				return fmt.Errorf("list %s: %w", r.Name, err)
			}

			for i := range found.Items {
				visit(r.Name, &found.Items[i])
			}
		}
	}

	return nil
}

// diffInventories lists the objects that were removed, changed or added from a to b, in a stable order.
func diffInventories(a, b inventory) []string {
	var out []string
	for _, name := range slices.Sorted(maps.Keys(a)) {
		if b[name] == "" {
			out = append(out, "- "+name)
		} else if a[name] != b[name] {
			out = append(out, "~ "+name+": "+a[name]+" → "+b[name])
		}
	}

	for _, name := range slices.Sorted(maps.Keys(b)) {
		if a[name] == "" {
			out = append(out, "+ "+name)
		}
	}
	return out
}

// checkUnchanged returns an error if the cluster differs from an earlier inventory.
func (s *testCluster) checkUnchanged(ctx context.Context, before inventory) error {
	current, err := s.takeInventory(ctx)
	if err != nil {
		return err
	}
	if d := diffInventories(before, current); len(d) > 0 {
		return fmt.Errorf("cluster %s differs:\n%s", s.Name(), strings.Join(d, "\n"))
	}
	return nil
}

// checkClean returns an error if the cluster has any object left from a peering.
func (s *testCluster) checkClean(ctx context.Context) error {
	var found []string
	for _, label := range []string{v1alpha1.LabelOrigin, v1alpha1.LabelTenant, v1alpha1.LabelPeer} {
		marked, err := s.listLabeled(ctx, label)
		if err != nil {
			return err
		}
		found = append(found, marked...)
	}

	all, err := s.takeInventory(ctx)
	if err != nil {
		return err
	}

	// the policy webhook exists without any peering
	delete(all, "secrets "+v1alpha1.SystemNamespace+"/"+v1alpha1.WebhookName)
	for name := range all {
		if strings.HasPrefix(name, "peerings ") || strings.Contains(name, nodeName) || strings.Contains(name, "spillway-tenant-"+east) ||
			strings.HasPrefix(name, "secrets "+v1alpha1.SystemNamespace) {
			found = append(found, name)
		}
	}

	if len(found) > 0 {
		slices.Sort(found)
		return fmt.Errorf("cluster %s still has:\n%s", s.Name(), strings.Join(slices.Compact(found), "\n"))
	}
	return nil
}
