// Package clusterprofile publishes each peer that this cluster borrows from as a ClusterProfile (KEP-4322) in the
// system namespace.
//
// It reads Peerings and virtual nodes, and never connects to a peer. The ClusterProfile CRD is optional: without it,
// the only request is one watch for that CRD.
//
//	controller, err := clusterprofile.New(config, client, log)
//	go controller.Run(ctx)
package clusterprofile

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"go.uber.org/zap"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/cache"

	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/internal/runtime/loop"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	peeringclient "github.com/spillway-dev/spillway/peering/v1alpha1/client"
)

const crdName = resource + "." + group

// Controller runs a publisher while the ClusterProfile CRD is installed. Create it with New and call Run once.
type Controller struct {
	client          dynamic.Interface
	peerings, nodes cache.ListerWatcher
	log             *zap.Logger
}

// New returns a Controller for the cluster of config and kube. It is inactive until Run is called.
func New(config *rest.Config, kube kubernetes.Interface, log *zap.Logger) (*Controller, error) {
	client, err := dynamic.NewForConfig(config)
	if err != nil {
		return nil, fmt.Errorf("create dynamic client: %w", err)
	}

	peerings, err := peeringclient.New(config)
	if err != nil {
		return nil, err
	}

	return &Controller{
		client: client, log: log, peerings: informer.ListWatch(peerings, peerings, nil),
		nodes: informer.ListWatch(kube, kube.CoreV1().Nodes(), func(o *metav1.ListOptions) { o.LabelSelector = v1alpha1.LabelPeer }),
	}, nil
}

// Run publishes until ctx is done, and waits for its goroutines.
//
// It watches the CRD because informer.IfServed polls while a CRD is missing, which for this one is the rule, and logs
// errors once it has been removed.
func (c *Controller) Run(ctx context.Context) {
	changed := make(chan struct{}, 1)
	client := c.client.Resource(schema.GroupVersionResource{Group: "apiextensions.k8s.io", Version: "v1", Resource: "customresourcedefinitions"})
	crds := informer.New(informer.Options[*unstructured.Unstructured]{
		Name: "CRD of ClusterProfiles",
		ListWatch: informer.IfAllowed(informer.ListWatch(c.client, client, func(o *metav1.ListOptions) {
			o.FieldSelector = fields.OneTermEqualSelector("metadata.name", crdName).String()
		})),
		Changed: func(_, _ *unstructured.Unstructured) {
			loop.Trigger(changed)
		},
	})

	var wg sync.WaitGroup
	defer wg.Wait()

	wg.Go(func() { crds.Run(ctx) })
	running := ""
	stop := func() {}
	for {
		select {
		case <-ctx.Done():
			stop()
			return
		case <-changed:
		}

		crd, _ := crds.Get("", crdName)
		if version := servedVersion(crd); version != running {
			stop()
			running = version
			stop = c.start(ctx, version)
		}
	}
}

// start runs a publisher for an API version, unless version is empty. stop returns once the publisher has stopped.
func (c *Controller) start(ctx context.Context, version string) (stop func()) {
	if version == "" {
		return func() {}
	}

	c.log.Info("publishing peers as ClusterProfiles", zap.String("version", version))
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() { newPublisher(c, version).run(ctx) })
	return func() {
		cancel()
		wg.Wait()
	}
}

// servedVersion returns the newest known version that crd serves, or "" if crd is nil, not established or being deleted.
func servedVersion(crd *unstructured.Unstructured) string {
	if crd == nil || crd.GetDeletionTimestamp() != nil {
		return ""
	}

	conditions, _, _ := unstructured.NestedSlice(crd.Object, "status", "conditions")
	if !slices.ContainsFunc(conditions, func(item any) bool {
		condition, _ := item.(map[string]any)
		return condition["type"] == "Established" && condition["status"] == string(metav1.ConditionTrue)
	}) {
		return ""
	}

	versions, _, _ := unstructured.NestedSlice(crd.Object, "spec", "versions")
	for _, name := range []string{"v1alpha2", "v1alpha1"} { // a CRD that has both warns about each request for v1alpha1
		if slices.ContainsFunc(versions, func(item any) bool {
			version, _ := item.(map[string]any)
			return version["name"] == name && version["served"] == true
		}) {
			return name
		}
	}

	return ""
}
