//go:build linux

package main

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/discovery"
	"k8s.io/client-go/metadata"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// inventory maps each object of a cluster, as "resource namespace/name", to its UID. It excludes Events, the demo's
// namespace and gateway state.
type inventory struct {
	objects        map[string]string
	kinds          int
	hasTerminating bool // at least one object is being deleted
}

// takeInventory lists the objects of every listable resource.
func (c *cluster) takeInventory(ctx context.Context) (inventory, error) {
	out := inventory{objects: map[string]string{}}
	client, err := metadata.NewForConfig(c.config)
	if err != nil {
		return out, fmt.Errorf("create client for %s: %w", c.name, err)
	}

	all, err := discovery.ServerPreferredResources(c.kube.Discovery())
	if err != nil {
		return out, fmt.Errorf("discover API resources of %s: %w", c.name, err)
	}

	for _, list := range discovery.FilteredBy(discovery.SupportsAllVerbs{Verbs: []string{"list"}}, all) {
		group, err := schema.ParseGroupVersion(list.GroupVersion)
		if err != nil {
			return out, fmt.Errorf("discover API resources of %s: %w", c.name, err)
		}

		for _, resource := range list.APIResources {
			if resource.Name == "events" || resource.Name == "componentstatuses" {
				continue
			}
			out.kinds++
			found, err := client.Resource(group.WithResource(resource.Name)).List(ctx, metav1.ListOptions{})
			if err != nil {
				return out, fmt.Errorf("list %s in %s: %w", resource.Name, c.name, err)
			}
			out.add(resource.Name, found.Items)
		}
	}

	return out, nil
}

func (inv *inventory) add(resource string, items []metav1.PartialObjectMetadata) {
	for _, o := range items {
		if o.Namespace == namespace || (resource == "namespaces" && o.Name == namespace) || isGatewayState(resource, o) {
			continue
		}
		name := o.Name
		if o.Namespace != corev1.NamespaceAll {
			name = o.Namespace + "/" + o.Name
		}
		inv.objects[resource+" "+name] = string(o.UID)
		inv.hasTerminating = inv.hasTerminating || o.DeletionTimestamp != nil
	}
}

// isGatewayState reports whether o is a gateway's private key Secret or Lease. These are created for the first peering
// and kept for later ones.
func isGatewayState(resource string, o metav1.PartialObjectMetadata) bool {
	keys := []string{v1alpha1.TunnelSecret, v1alpha1.GatewaySecret}
	return o.Namespace == v1alpha1.SystemNamespace &&
		((resource == "secrets" && slices.Contains(keys, o.Name)) ||
			(resource == "leases" && strings.HasPrefix(o.Name, v1alpha1.GatewayPrefix)))
}

// diffInventories lists the added (+) and recreated (~) objects, then the removed (-) ones, each sorted by name.
func diffInventories(before, now inventory) []string {
	var out []string
	for _, name := range slices.Sorted(maps.Keys(now.objects)) {
		if uid, ok := before.objects[name]; !ok {
			out = append(out, "+ "+name)
		} else if uid != now.objects[name] {
			out = append(out, "~ "+name)
		}
	}

	for _, name := range slices.Sorted(maps.Keys(before.objects)) {
		if _, ok := now.objects[name]; !ok {
			out = append(out, "- "+name)
		}
	}
	return out
}

// waitForBaseline waits until the cluster has the same objects as before peering. On timeout, the error lists the
// differences.
func (d *demo) waitForBaseline(ctx context.Context, c *cluster) (inventory, error) {
	var now inventory
	var diff []string
	err := d.poll(ctx, func(ctx context.Context) (bool, error) {
		var err error
		if now, err = c.takeInventory(ctx); err != nil {
			return false, err
		}
		diff = diffInventories(c.before, now)
		return len(diff) == 0, nil
	})
	if err != nil && len(diff) > 0 {
		return now, fmt.Errorf("%s is not as it was before peering:\n       %s", c.name, strings.Join(diff, "\n       "))
	}

	return now, err
}
