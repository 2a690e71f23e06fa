package view

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/wait"
	clienttesting "k8s.io/client-go/testing"

	"github.com/spillway-dev/spillway/internal/runtime/informer/informertest"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// TestView_WaitsForTenantServices checks that there is no Snapshot before the tenants' Services are listed. One without
// them would stop the translation of home's cluster IPs, and reset connections.
func TestView_WaitsForTenantServices(t *testing.T) {
	var lists atomic.Int32
	client := informertest.NewClientset()
	client.PrependReactor("list", "services", func(a clienttesting.Action) (bool, runtime.Object, error) {
		isTenantList := a.(clienttesting.ListAction).GetListRestrictions().Labels.String() == v1alpha1.LabelByAddress
		return isTenantList && lists.Add(1) <= 3, nil, errors.New("the API server is busy")
	})

	v := startView(t, Config{Client: client, Node: "worker-1", DNS: true, Changed: func() {}}, exampleInput().peerings[0])
	if err := wait.PollUntilContextTimeout(t.Context(), 10*time.Millisecond, time.Minute, true, func(context.Context) (bool, error) {
		_, ok := v.Snapshot()
		return ok, nil
	}); err != nil || !v.tenantServices.hasSynced() {
		t.Errorf("got a Snapshot before the Services were listed, or none: %v", err)
	}
}
