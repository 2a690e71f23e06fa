package cnipolicy

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/rest"
)

const (
	calicoGroup = "crd.projectcalico.org"
	// calicoV3Group is served either by CRDs, or by Calico's API server as a view of calicoGroup.
	calicoV3Group   = "projectcalico.org"
	ciliumGroup     = "cilium.io"
	antreaGroup     = "crd.antrea.io"
	kubernetesGroup = "policy.networking.k8s.io"

	discoveryTimeout = 10 * time.Second
)

// Kind is a kind of network policy that a cluster serves.
type Kind struct {
	schema.GroupVersionResource
	Namespaced bool
}

// String returns RESOURCE.GROUP.
func (k Kind) String() string { return k.GroupResource().String() }

// resourcesOf returns the policy resources of an API group. The chart grants access to each.
func resourcesOf(group string) []string {
	switch group {
	case calicoGroup, calicoV3Group:
		return []string{"networkpolicies", "globalnetworkpolicies"}
	case ciliumGroup:
		return []string{"ciliumnetworkpolicies", "ciliumclusterwidenetworkpolicies"}
	case antreaGroup:
		return []string{"networkpolicies", "clusternetworkpolicies"}
	case kubernetesGroup:
		return []string{"clusternetworkpolicies", "adminnetworkpolicies", "baselineadminnetworkpolicies"}
	}
	return nil
}

// object is the part of a policy that says which pods it applies to.
type object interface{ selector() selector }

func (k Kind) newObject() object {
	switch k.Group {
	case calicoGroup, calicoV3Group:
		return &calicoPolicy{}
	case ciliumGroup:
		return &ciliumPolicy{}
	case antreaGroup:
		return &antreaPolicy{}
	}
	return &adminPolicy{}
}

// Discover returns the kinds that a cluster serves, with one request if it has none of their groups. A list could not
// tell: without permission, it is forbidden even if there is no such CRD.
func Discover(ctx context.Context, client rest.Interface) (kinds []Kind, err error) {
	var list metav1.APIGroupList
	if err := get(ctx, client, "/apis", &list); err != nil {
		return nil, err
	}

	hasCalicoCRDs := slices.ContainsFunc(list.Groups, func(g metav1.APIGroup) bool { return g.Name == calicoGroup })
	for _, group := range list.Groups {
		found, err := discoverGroup(ctx, client, group)
		isView := group.Name == calicoV3Group && (hasCalicoCRDs || apierrors.IsServiceUnavailable(err))
		if err != nil && !isView { // an outage of Calico's API server hides no policy
			return nil, err
		}
		kinds = append(kinds, found...)
	}
	return kinds, nil
}

// discoverGroup returns each policy kind of a group in the most preferred version that has it.
func discoverGroup(ctx context.Context, client rest.Interface, group metav1.APIGroup) (kinds []Kind, err error) {
	missing := resourcesOf(group.Name)
	for _, version := range group.Versions {
		if len(missing) == 0 {
			break
		}

		var list metav1.APIResourceList
		groupVersion := schema.GroupVersion{Group: group.Name, Version: version.Version}
		if err := get(ctx, client, "/apis/"+groupVersion.String(), &list); err != nil {
			return nil, err
		}
		if group.Name == calicoV3Group && !slices.ContainsFunc(list.APIResources, isServedOnlyByCRD) {
			continue
		}

		for _, r := range list.APIResources {
			if i := slices.Index(missing, r.Name); i >= 0 {
				kinds = append(kinds, Kind{groupVersion.WithResource(r.Name), r.Namespaced})
				missing = slices.Delete(missing, i, i+1)
			}
		}
	}
	return kinds, nil
}

// isServedOnlyByCRD reports whether a resource of calicoV3Group is one that Calico's API server lacks.
func isServedOnlyByCRD(r metav1.APIResource) bool { return r.Name == "ipamblocks" }

// get decodes a discovery document. One that is not found is empty.
func get(ctx context.Context, client rest.Interface, path string, into any) error {
	ctx, cancel := context.WithTimeout(ctx, discoveryTimeout)
	defer cancel()

	data, err := client.Get().AbsPath(path).SetHeader("Accept", runtime.ContentTypeJSON).Do(ctx).Raw()
	if err == nil {
		err = json.Unmarshal(data, into)
	}
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("get %s: %w", path, err)
	}
	return nil
}
