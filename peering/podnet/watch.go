package podnet

import (
	"context"
	"fmt"
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/discovery"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/rest"

	"github.com/spillway-dev/spillway/internal/runtime/informer"
)

// discoveryInterval is how often missing CNI kinds are looked up again. It is long because a CNI is rarely installed
// later.
const discoveryInterval = time.Minute

// Objects watches the IPAM objects of the installed CNIs.
type Objects struct {
	finder    *Finder
	discovery discovery.DiscoveryInterfaceWithContext
	client    dynamic.Interface

	ready chan struct{} // closed once the initial caches have synced
}

// NewObjects returns an Objects that passes its events to finder.
func NewObjects(config *rest.Config, finder *Finder) (*Objects, error) {
	discoveryClient, err := discovery.NewDiscoveryClientForConfig(config)
	if err != nil {
		return nil, fmt.Errorf("create discovery client: %w", err)
	}
	client, err := dynamic.NewForConfig(config)
	if err != nil {
		return nil, fmt.Errorf("create dynamic client: %w", err)
	}
	return &Objects{finder: finder, discovery: discoveryClient, client: client, ready: make(chan struct{})}, nil
}

// Synced returns a channel that is closed once the kinds that were served at startup have synced.
func (o *Objects) Synced() <-chan struct{} { return o.ready }

// Run watches until ctx is canceled.
func (o *Objects) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()

	var syncs []<-chan struct{}
	missing := cniKinds()
	for discovered := false; ; {
		var stillMissing []cniKind
		failed := false
		for _, k := range missing {
			served, err := o.isServed(ctx, k)
			if !served {
				stillMissing = append(stillMissing, k)
				failed = failed || err != nil
				continue
			}
			c := o.newCache(k)
			wg.Go(func() { c.Run(ctx) })
			syncs = append(syncs, c.Synced())
		}

		missing = stillMissing
		wait := discoveryInterval
		if failed {
			wait = time.Second
		} else if !discovered {
			discovered = true
			wg.Go(func() { o.waitForSync(ctx, syncs) })
		}

		select {
		case <-ctx.Done():
			return
		case <-time.After(wait):
		}
	}
}

// waitForSync closes ready once all caches have synced.
func (o *Objects) waitForSync(ctx context.Context, all []<-chan struct{}) {
	for _, synced := range all {
		select {
		case <-ctx.Done():
			return
		case <-synced:
		}
	}
	close(o.ready)
}

// isServed reports whether the API server serves the kind and allows discovering it.
func (o *Objects) isServed(ctx context.Context, k cniKind) (bool, error) {
	list, err := o.discovery.ServerResourcesForGroupVersionWithContext(ctx, k.resource.GroupVersion().String())
	if err != nil {
		if k.isAbsent(err) {
			err = nil
		}
		return false, err
	}

	served := map[string]bool{}
	for _, r := range list.APIResources {
		served[r.Name] = true
	}

	isView := k.resource.Group == calicoV3Group && !served["ipamblocks"] // Calico's API server lacks that resource
	return served[k.resource.Resource] && !isView, nil
}

func (o *Objects) newCache(k cniKind) *informer.Cache[*unstructured.Unstructured] {
	return informer.New(informer.Options[*unstructured.Unstructured]{
		Name: k.resource.Resource, ListWatch: informer.IfAllowed(informer.ListWatch(o.client, o.client.Resource(k.resource), nil)),
		Trim: trim,
		Changed: func(before, current *unstructured.Unstructured) {
			if current == nil {
				k.record(o.finder, before.GetName(), nil)
				return
			}
			k.record(o.finder, current.GetName(), current.Object)
		},
	})
}

// trim drops the fields that are not read.
func trim(u *unstructured.Unstructured) {
	metadata := map[string]any{"name": u.GetName(), "uid": string(u.GetUID()), "resourceVersion": u.GetResourceVersion()}
	spec, _, _ := unstructured.NestedMap(u.Object, "spec")
	kept := map[string]any{}
	for _, field := range []string{"cidr", "node", "state", "ipam"} {
		if value, ok := spec[field]; ok {
			kept[field] = value
		}
	}
	u.Object = map[string]any{"apiVersion": u.GetAPIVersion(), "kind": u.GetKind(), "metadata": metadata, "spec": kept}
}
