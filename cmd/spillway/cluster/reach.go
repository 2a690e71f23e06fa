package cluster

import (
	"context"
	"encoding/json"
	"sync"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	peeringclient "github.com/spillway-dev/spillway/peering/v1alpha1/client"
)

const (
	// ReachTimeout bounds the first request to an API server: a living one answers in well under a second.
	ReachTimeout = 5 * time.Second
)

// Reach asks c's API server for Spillway's kinds: that shows at once whether it answers, takes the credential and has
// the CRDs.
func Reach(ctx context.Context, c *Cluster) error {
	ctx, cancel := context.WithTimeout(ctx, ReachTimeout)
	defer cancel()
	data, err := c.Get(ctx, "/apis/"+v1alpha1.GroupVersion.String())
	if apierrors.IsNotFound(err) {
		return console.Problemf("Install Spillway there: "+c.Ref().Spillway("install"),
			"Spillway's CRDs are not installed in %s", c.Title())
	}
	if apierrors.IsForbidden(err) {
		p := console.Problemf("Log in, or use a context whose user the API server knows.",
			"the API server of %s at %s does not even tell you what it serves (403): it takes you for anonymous", c.Title(), c.Server)
		p.Cause = err
		return p
	}
	if err != nil {
		return Explain(c, "read the list of kinds", err)
	}
	var list metav1.APIResourceList
	if err := json.Unmarshal(data, &list); err != nil {
		return console.Problemf("Check the server address in the kubeconfig.", "%s at %s does not answer like an API server: %s", c.Title(), c.Server, err)
	}
	for _, resource := range list.APIResources {
		if resource.Name == v1alpha1.PeeringResource.Resource {
			return nil
		}
	}
	return console.Problemf("Install Spillway there: "+c.Ref().Spillway("install"),
		"the CRD for Peerings is not installed in %s", c.Title())
}

// Get reads a path of c's API server that has no typed client.
func (c *Cluster) Get(ctx context.Context, path string) ([]byte, error) {
	return c.Kube.Discovery().RESTClient().Get().AbsPath(path).Do(ctx).Raw()
}

// Both calls do for two clusters at once and returns the first's error, or else the second's.
func Both(a, b *Cluster, do func(*Cluster) error) error {
	var errA, errB error
	var group sync.WaitGroup
	group.Go(func() { errA = do(a) })
	group.Go(func() { errB = do(b) })
	group.Wait()
	if errA != nil {
		return errA
	}
	return errB
}

// Identify reads the id of c and keeps it.
func Identify(ctx context.Context, c *Cluster) error {
	if c.ID != "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, ReachTimeout)
	defer cancel()
	id, err := peeringclient.ClusterID(ctx, c.Kube)
	if err != nil {
		return Explain(c, "read the id of the cluster", err)
	}
	c.ID = id
	return nil
}
