package podnet

import (
	"context"
	"fmt"
	"net/netip"
	"sync"
	"testing"
	"testing/synctest"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/discovery"
	"k8s.io/client-go/dynamic/fake"
)

// oneGroup is the discovery of a cluster with one API group, which is unavailable if it has no resources.
type oneGroup struct {
	discovery.DiscoveryInterfaceWithContext
	version   schema.GroupVersion
	resources []metav1.APIResource
}

func (g oneGroup) ServerResourcesForGroupVersionWithContext(_ context.Context, version string) (*metav1.APIResourceList, error) {
	switch {
	case version != g.version.String():
		return nil, apierrors.NewNotFound(schema.GroupResource{}, version)
	case len(g.resources) == 0:
		return nil, apierrors.NewServiceUnavailable("no endpoints")
	}
	return &metav1.APIResourceList{APIResources: g.resources}, nil
}

// The CIDR that is announced for a pool's first block stays, so a new pool must be known without any delay.
func TestObjects_NewIPPool(t *testing.T) {
	const (
		found   = "[10.233.64.0/18] map[a:[10.233.76.192/26]]"
		ignored = "[] map[]"
	)
	v1 := schema.GroupVersion{Group: "crd.projectcalico.org", Version: "v1"}
	v3 := schema.GroupVersion{Group: "projectcalico.org", Version: "v3"}
	crds := []metav1.APIResource{{Name: "ippools"}, {Name: "blockaffinities"}, {Name: "ipamblocks"}}

	for name, row := range map[string]struct {
		group oneGroup
		want  string
	}{
		"CRDs of v1":                  {oneGroup{version: v1, resources: crds}, found},
		"CRDs of v3":                  {oneGroup{version: v3, resources: crds}, found},
		"Calico's API server":         {oneGroup{version: v3, resources: crds[:2]}, ignored},
		"Calico's API server is down": {oneGroup{version: v3}, ignored},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				o := startObjects(t, row.group)
				createObject(t, o, row.group.version.WithResource("ippools"), map[string]any{"cidr": "10.233.64.0/18"})
				createObject(t, o, row.group.version.WithResource("blockaffinities"),
					map[string]any{"cidr": "10.233.76.192/26", "node": "a", "state": "confirmed"})
				synctest.Wait()

				if got := fmt.Sprint(o.finder.IPPools(), o.finder.Network().Nodes); got != row.want {
					t.Errorf("got %s, want %s", got, row.want)
				}
			})
		})
	}
}

// While Calico moves to its other API group, a pool exists in both.
func TestFinder_IPPoolInBothGroups(t *testing.T) {
	finder := NewFinder(func() {})
	pool := []netip.Prefix{netip.MustParsePrefix("10.233.64.0/18")}
	finder.setIPPool("old/pods", pool)
	finder.setIPPool("new/pods", pool)
	for _, object := range []string{"old/pods", "new/pods"} {
		if got := finder.IPPools(); len(got) != 1 {
			t.Errorf("got %v before %s is deleted", got, object)
		}
		finder.setIPPool(object, nil)
	}

	if got := finder.IPPools(); len(got) != 0 {
		t.Errorf("%v remains", got)
	}
}

func startObjects(t *testing.T, group oneGroup) *Objects {
	client := fake.NewSimpleDynamicClientWithCustomListKinds(runtime.NewScheme(), map[schema.GroupVersionResource]string{
		group.version.WithResource("ippools"): "IPPoolList", group.version.WithResource("blockaffinities"): "BlockAffinityList",
	})
	o := &Objects{finder: NewFinder(func() {}), discovery: group, client: client, ready: make(chan struct{})}
	o.finder.SetNode("a", &corev1.Node{})

	var wg sync.WaitGroup
	wg.Go(func() { o.Run(t.Context()) })
	t.Cleanup(wg.Wait)

	<-o.Synced()
	synctest.Wait()
	return o
}

func createObject(t *testing.T, o *Objects, resource schema.GroupVersionResource, spec map[string]any) {
	object := &unstructured.Unstructured{Object: map[string]any{"spec": spec}}
	object.SetName("pods")
	if _, err := o.client.Resource(resource).Create(t.Context(), object, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
}
