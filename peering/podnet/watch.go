package podnet

import (
	"context"
	"fmt"
	"sync"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/discovery"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/rest"

	"github.com/spillway-dev/spillway/internal/informer"
)

// lookEvery is how often it is looked whether a kind is served that was not: a network plug-in is installed once.
const lookEvery = time.Minute

// Objects watches what network plug-ins say in objects of their own, as far as there are such.
type Objects struct {
	finder    *Finder
	discovery discovery.DiscoveryInterfaceWithContext
	client    dynamic.Interface

	ready chan struct{} // closed when all that was there at the start is known
}

// NewObjects returns Objects that tell finder what they see.
func NewObjects(config *rest.Config, finder *Finder) (*Objects, error) {
	about, err := discovery.NewDiscoveryClientForConfig(config)
	if err != nil {
		return nil, fmt.Errorf("make client for the kinds that are served: %w", err)
	}
	client, err := dynamic.NewForConfig(config)
	if err != nil {
		return nil, fmt.Errorf("make client for the objects of network plug-ins: %w", err)
	}
	return &Objects{finder: finder, discovery: about, client: client, ready: make(chan struct{})}, nil
}

// Synced is closed when all that was there at the start is known.
func (o *Objects) Synced() <-chan struct{} { return o.ready }

// Run watches until ctx ends.
func (o *Objects) Run(ctx context.Context) {
	var watching sync.WaitGroup
	defer watching.Wait()
	var first []<-chan struct{}
	missing := kinds()
	for looked := false; ; {
		var left []kind
		failed := false
		for _, k := range missing {
			served, err := o.served(ctx, k)
			if !served {
				left, failed = append(left, k), failed || err != nil
				continue
			}
			c := o.cache(k)
			watching.Go(func() { c.Run(ctx) })
			first = append(first, c.Synced())
		}
		missing = left
		wait := lookEvery
		if failed {
			wait = time.Second
		} else if !looked {
			looked = true
			watching.Go(func() { o.await(ctx, first) })
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(wait):
		}
	}
}

// await closes ready.
func (o *Objects) await(ctx context.Context, all []<-chan struct{}) {
	for _, synced := range all {
		select {
		case <-ctx.Done():
			return
		case <-synced:
		}
	}
	close(o.ready)
}

// served says whether the API server has the kind and shows it to us.
func (o *Objects) served(ctx context.Context, k kind) (bool, error) {
	list, err := o.discovery.ServerResourcesForGroupVersionWithContext(ctx, k.resource.GroupVersion().String())
	if err != nil {
		if apierrors.IsNotFound(err) || apierrors.IsForbidden(err) {
			err = nil
		}
		return false, err
	}
	for _, r := range list.APIResources {
		if r.Name == k.resource.Resource {
			return true, nil
		}
	}
	return false, nil
}

func (o *Objects) cache(k kind) *informer.Cache[*unstructured.Unstructured] {
	return informer.New(informer.Options[*unstructured.Unstructured]{
		Name: k.resource.Resource, ListWatch: informer.IfAllowed(informer.ListWatch(o.client, o.client.Resource(k.resource), nil)),
		Trim: trim,
		Changed: func(before, now *unstructured.Unstructured) {
			if now == nil {
				o.finder.SetObject(k.source, before.GetName(), "", nil)
				return
			}
			node, parts := k.read(now.Object)
			o.finder.SetObject(k.source, now.GetName(), node, parts)
		},
	})
}

// trim keeps what is read.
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
