package provider

import (
	"context"
	"time"

	"github.com/virtual-kubelet/virtual-kubelet/log"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	metaac "k8s.io/client-go/applyconfigurations/meta/v1"
	storageac "k8s.io/client-go/applyconfigurations/storage/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// csiNodeRetryInterval is the delay before a CSINode that could not be written is retried.
const csiNodeRetryInterval = 10 * time.Second

// syncCSINode gives the Node a CSINode without drivers, as a kubelet does, until ctx is done. A cluster autoscaler that
// considers volume limits makes no decision for the whole cluster while one Node lacks it.
func (n *nodeController) syncCSINode(ctx context.Context) {
	var retry <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-n.created:
		case <-retry:
		}

		retry = nil
		node, exists := n.observed().Get("", n.name)
		if !exists {
			continue
		}

		csiNode := storageac.CSINode(n.name).WithSpec(storageac.CSINodeSpec()).
			WithOwnerReferences(metaac.OwnerReference().WithAPIVersion("v1").WithKind("Node").WithName(n.name).WithUID(node.UID))
		_, err := n.client.StorageV1().CSINodes().Apply(ctx, csiNode, metav1.ApplyOptions{FieldManager: v1alpha1.FieldManager, Force: true})
		if err != nil && ctx.Err() == nil {
			log.G(ctx).WithError(err).WithField("node", n.name).Warn("cannot write the CSINode of a virtual node")
			retry = time.After(csiNodeRetryInterval)
		}
	}
}
