package provider

import (
	"context"
	"time"

	"github.com/virtual-kubelet/virtual-kubelet/log"
	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	coordinationclient "k8s.io/client-go/kubernetes/typed/coordination/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// retryingLeaseClient retries while the API server is unavailable, and stops as soon as the context is done.
// virtual-kubelet's own retry loop sleeps for up to 14 s regardless of its context, but a controller that has lost
// leadership must stop sooner, or its process exits.
//
// It also labels the Lease with its peer, which permits gateways to renew it while no controller runs.
type retryingLeaseClient struct {
	coordinationclient.LeaseInterface
	peer string
}

// Update implements [coordinationclient.LeaseInterface].
func (l retryingLeaseClient) Update(ctx context.Context, lease *coordinationv1.Lease, o metav1.UpdateOptions) (*coordinationv1.Lease, error) {
	metav1.SetMetaDataLabel(&lease.ObjectMeta, v1alpha1.LabelPeer, l.peer)
	return l.LeaseInterface.Update(ctx, lease, o)
}

// Get implements [coordinationclient.LeaseInterface].
func (l retryingLeaseClient) Get(ctx context.Context, name string, o metav1.GetOptions) (*coordinationv1.Lease, error) {
	return retryLeaseRequest(ctx, func() (*coordinationv1.Lease, error) { return l.LeaseInterface.Get(ctx, name, o) })
}

// Create implements [coordinationclient.LeaseInterface].
func (l retryingLeaseClient) Create(ctx context.Context, lease *coordinationv1.Lease,
	o metav1.CreateOptions) (*coordinationv1.Lease, error) {
	metav1.SetMetaDataLabel(&lease.ObjectMeta, v1alpha1.LabelPeer, l.peer)
	return retryLeaseRequest(ctx, func() (*coordinationv1.Lease, error) { return l.LeaseInterface.Create(ctx, lease, o) })
}

// retryLeaseRequest repeats request until it succeeds or fails with NotFound or AlreadyExists. If ctx is done first, it
// returns nil, nil, because virtual-kubelet would sleep after an error.
func retryLeaseRequest(ctx context.Context, request func() (*coordinationv1.Lease, error)) (*coordinationv1.Lease, error) {
	for logged := false; ; logged = true {
		lease, err := request()
		if err == nil || apierrors.IsNotFound(err) || apierrors.IsAlreadyExists(err) {
			return lease, err
		}
		if !logged && ctx.Err() == nil {
			log.G(ctx).WithError(err).Warn("cannot get or create the node's Lease; retrying every second")
		}

		select {
		case <-ctx.Done():
			return nil, nil
		case <-time.After(registerRetryInterval):
		}
	}
}
