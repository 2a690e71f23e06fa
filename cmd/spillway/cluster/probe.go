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
	// RequestTimeout limits a single request. A healthy API server responds in well under a second.
	RequestTimeout = 5 * time.Second
)

// Probe requests discovery of Spillway's API group. That verifies that the API server responds, accepts the credential
// and has the CRDs.
func Probe(ctx context.Context, c *Cluster) error {
	ctx, cancel := context.WithTimeout(ctx, RequestTimeout)
	defer cancel()

	data, err := c.Get(ctx, "/apis/"+v1alpha1.GroupVersion.String())
	if apierrors.IsNotFound(err) {
		return console.Problemf("Install Spillway there: "+c.Ref().Spillway("install"),
			"Spillway's CRDs are not installed in %s", c.Title())
	}
	if apierrors.IsForbidden(err) {
		p := console.Problemf("Log in, or use a context whose user the API server knows.",
			"the API server of %s at %s denies API discovery (403): it treats you as an anonymous user", c.Title(), c.Server)
		p.Cause = err
		return p
	}
	if err != nil {
		return WrapError(c, "discover API resources", err)
	}

	var list metav1.APIResourceList
	if err := json.Unmarshal(data, &list); err != nil {
		return console.Problemf("Check the server address in the kubeconfig.",
			"%s at %s does not answer like an API server: %s", c.Title(), c.Server, err)
	}

	for _, resource := range list.APIResources {
		if resource.Name == v1alpha1.PeeringResource.Resource {
			return nil
		}
	}

	return console.Problemf("Install Spillway there: "+c.Ref().Spillway("install"),
		"the CRD for Peerings is not installed in %s", c.Title())
}

// Get requests a path of c's API server that has no typed client.
func (c *Cluster) Get(ctx context.Context, path string) ([]byte, error) {
	return c.Kube.Discovery().RESTClient().Get().AbsPath(path).Do(ctx).Raw()
}

// ForBoth calls fn for a and b concurrently. It returns a's error, or else b's.
func ForBoth(a, b *Cluster, fn func(*Cluster) error) error {
	var errA, errB error
	var group sync.WaitGroup
	group.Go(func() { errA = fn(a) })
	group.Go(func() { errB = fn(b) })
	group.Wait()
	if errA != nil {
		return errA
	}
	return errB
}

// ReadID sets c.ID unless it is already known.
func ReadID(ctx context.Context, c *Cluster) error {
	if c.ID != "" {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, RequestTimeout)
	defer cancel()

	id, err := peeringclient.ClusterID(ctx, c.Kube)
	if err != nil {
		return WrapError(c, "read the cluster ID", err)
	}

	c.ID = id
	return nil
}

// ProbeStep is Probe as a step of a command.
func ProbeStep(ctx context.Context, c *Cluster, steps *console.Steps) error {
	return steps.Run("the API server answers", func() (string, error) { return c.Server, Probe(ctx, c) })
}
