//go:build linux

package framework

import (
	"context"
	"fmt"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/spillway-dev/spillway/e2e/lab"
	peeringclient "github.com/spillway-dev/spillway/peering/v1alpha1/client"
)

// ClusterClients is a lab cluster with admin clients.
type ClusterClients struct {
	*lab.Cluster
	Kube     kubernetes.Interface
	Peerings peeringclient.Peerings
	Nodes    []string // names of the nodes that existed when NewClusterClients was called
}

// NewClusterClients creates clients that connect directly to the cluster's API server with the given user agent.
func NewClusterClients(ctx context.Context, c *lab.Cluster, userAgent string) (*ClusterClients, error) {
	s := &ClusterClients{Cluster: c}
	config := rest.CopyConfig(c.Config())
	config.UserAgent = userAgent
	var err error
	if s.Kube, err = kubernetes.NewForConfig(config); err != nil {
		return nil, err
	}
	if s.Peerings, err = peeringclient.New(config); err != nil {
		return nil, err
	}

	list, err := s.Kube.CoreV1().Nodes().List(ctx, metav1.ListOptions{})
	if err != nil {
		return nil, fmt.Errorf("list the nodes of cluster %s: %w", c.Name(), err)
	}

	for _, n := range list.Items {
		s.Nodes = append(s.Nodes, n.Name)
	}
	return s, nil
}
