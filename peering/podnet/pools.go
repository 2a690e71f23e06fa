package podnet

import (
	"context"
	"fmt"
	"net/netip"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/rest"
)

// ListIPPools returns the CIDRs of Calico's IPPools, or nil if that kind is not installed or not readable. It includes
// disabled pools, which may still have pods.
func ListIPPools(ctx context.Context, config *rest.Config) ([]netip.Prefix, error) {
	client, err := dynamic.NewForConfig(config)
	if err != nil {
		return nil, fmt.Errorf("create dynamic client: %w", err)
	}

	resource := schema.GroupVersionResource{Group: "crd.projectcalico.org", Version: "v1", Resource: "ippools"}
	list, err := client.Resource(resource).List(ctx, metav1.ListOptions{})
	if apierrors.IsNotFound(err) || apierrors.IsForbidden(err) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("list IPPools: %w", err)
	}

	var cidrs []string
	for _, pool := range list.Items {
		cidr, _, _ := unstructured.NestedString(pool.Object, "spec", "cidr")
		cidrs = append(cidrs, cidr)
	}
	return prefixes(cidrs), nil
}
