package exchange

import (
	"context"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"

	"github.com/spillway-dev/spillway/peering/clusterset"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// syncJoinedSlices adds the endpoints of other clusters to a local Service that asks for them.
func (e *Exchange) syncJoinedSlices(ctx context.Context, merged clusterset.Import, service *corev1.Service) error {
	key := merged.Namespace + "/" + merged.Name
	return e.writeSlices(ctx, merged.Namespace, e.endpoints.Index(indexService, joinedPrefix+key),
		merged.JoinedSlices(service, e.self, e.endpoints.Index(indexService, key)))
}

// syncImpliedExport creates or deletes the ServiceExport that a Service's annotations imply, and reports whether it
// did. It never deletes a ServiceExport that a user created.
func (e *Exchange) syncImpliedExport(ctx context.Context, key types.NamespacedName, service *corev1.Service,
	have *mcs.ServiceExport) (changed bool, err error) {
	exchanges := func(s *peerSyncer) bool { return s.exchangesNamespace(key.Namespace) }
	wanted := clusterset.SharingOf(service).Export && service.DeletionTimestamp == nil && slices.ContainsFunc(e.peerSyncers(), exchanges)
	exports := e.mcs.ServiceExports(key.Namespace)
	switch {
	case wanted && have == nil:
		want := &mcs.ServiceExport{ObjectMeta: metav1.ObjectMeta{
			Name: key.Name, Labels: map[string]string{v1alpha1.LabelExchange: v1alpha1.ExchangeImplied},
			OwnerReferences: []metav1.OwnerReference{{APIVersion: "v1", Kind: "Service", Name: service.Name, UID: service.UID}},
		}}
		_, err = exports.Create(ctx, want, createOptions())
		err = ignore(err, apierrors.IsAlreadyExists)
	case !wanted && have != nil && have.Labels[v1alpha1.LabelExchange] == v1alpha1.ExchangeImplied && have.DeletionTimestamp == nil:
		err = ignore(exports.Delete(ctx, key.Name, deleteOptions(have)), apierrors.IsNotFound)
	default:
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("write ServiceExport %s: %w", key, err)
	}

	return true, nil
}
