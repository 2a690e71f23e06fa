package cached

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/dynamic"

	"github.com/spillway-dev/spillway/internal/rules/cnipolicy"
)

// policyAPI serves the policy shop/db, unless it has an error.
type policyAPI struct {
	dynamic.NamespaceableResourceInterface
	served atomic.Bool
	err    atomic.Pointer[error]
	events atomic.Pointer[watch.RaceFreeFakeWatcher]
}

func (a *policyAPI) discover(context.Context) ([]cnipolicy.Kind, error) {
	if !a.served.Load() {
		return nil, nil
	}
	return []cnipolicy.Kind{{GroupVersionResource: schema.GroupVersionResource{Resource: "walls"}, Namespaced: true}}, nil
}

func (a *policyAPI) Resource(schema.GroupVersionResource) dynamic.NamespaceableResourceInterface {
	return a
}

func (a *policyAPI) List(context.Context, metav1.ListOptions) (*unstructured.UnstructuredList, error) {
	db := map[string]any{"metadata": map[string]any{"namespace": "shop", "name": "db"}}
	return &unstructured.UnstructuredList{Items: []unstructured.Unstructured{{Object: db}}}, *a.err.Load()
}

func (a *policyAPI) Watch(context.Context, metav1.ListOptions) (watch.Interface, error) {
	a.events.Store(watch.NewRaceFreeFake())
	return a.events.Load(), *a.err.Load()
}

func TestCNIPolicies_FollowsCRDAndPermission(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		api := &policyAPI{}
		api.events.Store(watch.NewRaceFreeFake())
		var reported atomic.Value
		reported.Store("")
		r := &Reader{}
		r.cni = &cniPolicies{discover: api.discover, client: api, changed: func(string) {
			var ids []string
			for _, p := range r.CNIPolicies("shop") {
				ids = append(ids, p.ID)
			}
			reported.Store(strings.Join(ids, " "))
		}}

		var running sync.WaitGroup
		t.Cleanup(running.Wait)
		running.Go(func() { r.cni.run(t.Context()) })

		forbidden := apierrors.NewForbidden(schema.GroupResource{}, "", errors.New("no role"))
		for _, step := range []struct {
			name   string
			served bool
			err    error
			want   string
		}{
			{"no CRD", false, nil, ""},
			{"a CRD without permission", true, forbidden, "walls"},
			{"permission granted", true, nil, "walls/shop/db"},
			{"an outage with incomplete discovery", false, apierrors.NewServiceUnavailable("starting"), "walls/shop/db"},
			{"permission revoked", true, forbidden, "walls"},
			{"the CRD deleted", false, apierrors.NewNotFound(schema.GroupResource{}, ""), ""},
		} {
			api.err.Store(&step.err)
			api.served.Store(step.served)
			api.events.Load().Stop()
			<-time.After(90 * time.Second)

			if got := reported.Load(); got != step.want || !r.cni.synced() {
				t.Errorf("%s: got %q, want %q; synced %t", step.name, got, step.want, r.cni.synced())
			}
		}
	})
}
