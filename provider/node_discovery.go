package provider

import (
	"context"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/discovery"
)

// clusterInfoInterval is how often a node refreshes its clusterInfo.
const clusterInfoInterval = time.Hour

// openShiftAPI is an API that only OpenShift serves.
const openShiftAPI = "config.openshift.io/v1"

// clusterInfo holds the Node fields that depend on the home cluster. It is comparable.
type clusterInfo struct {
	// version is the home cluster's Kubernetes version. Upgrade tools and version checks expect it on every node; the
	// peer's may be much older.
	version string
	// addressType is the type of the kubelet API's address. Only API servers and metrics-server use a Hostname, whereas
	// DNS, CNI plugins and the Prometheus operator assume that an InternalIP is a real machine. OpenShift's API servers
	// accept only an InternalIP, and so do some installations of metrics-server.
	addressType corev1.NodeAddressType
}

// discoverCluster refreshes the node's clusterInfo.
func (n *nodeController) discoverCluster(ctx context.Context) error {
	api := n.client.Discovery()
	version, err := api.ServerVersionWithContext(ctx)
	if err != nil {
		return fmt.Errorf("get server version: %w", err)
	}

	info := clusterInfo{version: version.GitVersion, addressType: corev1.NodeHostName}
	_, err = api.ServerResourcesForGroupVersionWithContext(ctx, openShiftAPI)
	if err == nil || n.internalIP {
		info.addressType = corev1.NodeInternalIP
	} else if !apierrors.IsNotFound(err) {
		return fmt.Errorf("discover OpenShift API: %w", err)
	}

	n.mu.Lock()
	defer n.mu.Unlock()

	if n.cluster != info {
		n.cluster = info
		n.requestUpdate()
	}
	return nil
}

// servesResource reports whether the API server serves a resource. Discovery needs no RBAC.
func servesResource(ctx context.Context, api discovery.DiscoveryInterfaceWithContext, groupVersion, resource string) (bool, error) {
	list, err := api.ServerResourcesForGroupVersionWithContext(ctx, groupVersion)
	switch {
	case apierrors.IsNotFound(err), apierrors.IsForbidden(err):
		return false, nil
	case err != nil:
		return false, fmt.Errorf("discover %s: %w", groupVersion, err)
	}
	return slices.ContainsFunc(list.APIResources, func(r metav1.APIResource) bool { return r.Name == resource }), nil
}
