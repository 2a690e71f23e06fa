package clustertest

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Controller is a fake spillwayd. It reconciles the parts of a Peering that the CLI observes.
type Controller struct {
	C           *cluster.Cluster
	authFailure string           // if set, Authenticated stays False with this reason
	NoHandshake bool             // TunnelUp stays False with reason NoHandshake
	peer        *cluster.Cluster // where invitations are redeemed; if nil, they are ignored
}

// RunController runs a Controller in c until the test ends. A non-empty authFailure is the reason with which
// authentication fails.
func RunController(t *testing.T, c *cluster.Cluster, authFailure string) {
	(&Controller{C: c, authFailure: authFailure}).Run(t)
}

func (k *Controller) Run(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	c := k.C
	createLease(ctx, t, c)
	queue := make(chan struct{}, 1)
	enqueue := func() {
		select {
		case queue <- struct{}{}:
		default:
		}
	}

	var group sync.WaitGroup
	k.watchInvitations(ctx, &group, enqueue)
	group.Go(func() {
		_ = cluster.WatchUntil(ctx, cluster.PeeringSource(c), metav1.ListOptions{},
			func(map[string]*v1alpha1.Peering) bool {
				enqueue()
				return false
			})
	})

	group.Go(func() {
		_ = cluster.WatchUntil(ctx, secretSource(c), metav1.ListOptions{}, func(map[string]*corev1.Secret) bool {
			enqueue()
			return false
		})
	})

	group.Go(func() {
		_ = cluster.WatchUntil(ctx, cluster.PodSource(c), metav1.ListOptions{},
			func(map[string]*corev1.Pod) bool {
				enqueue()
				return false
			})
	})

	group.Go(func() {
		for {
			select {
			case <-ctx.Done():
				return
			case <-queue:
				if err := k.reconcile(ctx); err != nil && ctx.Err() == nil {
					t.Logf("controller of %s: %v", c.Context, err)
					enqueue()
				}
			}
		}
	})
	t.Cleanup(func() {
		cancel()
		group.Wait()
	})
}

// createLease creates the controller's Lease, valid for an hour.
func createLease(ctx context.Context, t *testing.T, c *cluster.Cluster) {
	holder := "test"
	seconds := int32(3600)
	now := metav1.NewMicroTime(time.Now())
	_, err := c.Kube.CoreV1().Namespaces().Create(ctx,
		&corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: v1alpha1.SystemNamespace}}, metav1.CreateOptions{})
	if err == nil || apierrors.IsAlreadyExists(err) {
		_, err = c.Kube.CoordinationV1().Leases(v1alpha1.SystemNamespace).Create(ctx, &coordinationv1.Lease{
			ObjectMeta: metav1.ObjectMeta{Name: v1alpha1.ControllerLease, Namespace: v1alpha1.SystemNamespace},
			Spec:       coordinationv1.LeaseSpec{HolderIdentity: &holder, LeaseDurationSeconds: &seconds, RenewTime: &now},
		}, metav1.CreateOptions{})
	}
	if err != nil && !apierrors.IsAlreadyExists(err) {
		t.Fatal(err)
	}
}

func (k *Controller) reconcile(ctx context.Context) error {
	list, err := k.C.Peerings.List(ctx, metav1.ListOptions{})
	if err != nil {
		return err
	}

	for i := range list.Items {
		p := &list.Items[i]
		if p.DeletionTimestamp != nil {
			err = errors.Join(err, k.finalize(ctx, p))
			continue
		}
		err = errors.Join(err, k.sync(ctx, p))
	}

	return err
}

func (k *Controller) sync(ctx context.Context, p *v1alpha1.Peering) error {
	var want []string
	if p.Spec.Borrow != nil {
		want = append(want, peerings.FinalizerConsumer)
	}
	if p.Spec.Share != nil {
		want = append(want, peerings.FinalizerProvider)
	}

	if !slices.Equal(p.Finalizers, want) {
		if p.Spec.Borrow == nil {
			_ = k.C.Kube.CoreV1().Nodes().Delete(ctx, v1alpha1.VirtualNodeOf(p.Name, nil), metav1.DeleteOptions{})
		}
		// Server does not detect conflicts, so an update could revert a write of the CLI.
		return patchPeering(ctx, k.C, p.Name, map[string]any{"metadata": map[string]any{"finalizers": want}})
	}

	status := *p.Status.DeepCopy()
	if p.Spec.Share != nil {
		if err := k.syncTenant(ctx, p, &status); err != nil {
			return err
		}
	}
	if p.Spec.Borrow != nil && p.Spec.API != nil { // Server does not validate
		if err := k.syncNode(ctx, p, &status); err != nil {
			return err
		}
	}

	k.syncTunnel(p, &status)
	k.syncExchange(p, &status)
	status.ObservedGeneration = p.Generation
	if equality.Semantic.DeepEqual(status, p.Status) {
		return nil
	}

	p.Status = status
	_, err := k.C.Peerings.UpdateStatus(ctx, p, metav1.UpdateOptions{})
	return err
}

func (k *Controller) syncTenant(ctx context.Context, p *v1alpha1.Peering, status *v1alpha1.PeeringStatus) error {
	namespace := "spillway-tenant-" + p.Name
	_, err := k.C.Kube.CoreV1().Namespaces().Create(ctx, &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{
		Name: namespace, Labels: map[string]string{v1alpha1.LabelTenant: p.Spec.ClusterID},
	}}, metav1.CreateOptions{})
	if err != nil && !apierrors.IsAlreadyExists(err) {
		return err
	}
	if err := k.reportInvitation(ctx, namespace, status); err != nil {
		return err
	}
	if p.Spec.ClusterID == "" {
		k.setCondition(p, status, v1alpha1.ConditionTenantReady, v1alpha1.ReasonNotJoined)
		return nil
	}

	_, err = k.C.Kube.CoreV1().Secrets(namespace).Get(ctx, "renewal", metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		_, err = k.C.Kube.CoreV1().Secrets(namespace).Create(ctx, &corev1.Secret{
			ObjectMeta: metav1.ObjectMeta{Name: "renewal", Namespace: namespace}, Data: map[string][]byte{"token": []byte("renew-me")},
		}, metav1.CreateOptions{})
	}
	if err != nil {
		return err
	}

	status.Offer = corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("8"), corev1.ResourceMemory: resource.MustParse("16Gi")}
	status.Tenant = &v1alpha1.Tenant{Namespace: namespace, RenewalSecretName: "renewal", CredentialIssueTime: new(Ago(0))}
	k.setCondition(p, status, v1alpha1.ConditionTenantReady, v1alpha1.ReasonTenantReady)
	if p.Spec.Borrow == nil {
		k.setCondition(p, status, v1alpha1.ConditionReady, v1alpha1.ReasonPeeringReady)
	}
	return nil
}

func (k *Controller) syncNode(ctx context.Context, p *v1alpha1.Peering, status *v1alpha1.PeeringStatus) error {
	secret, err := k.C.Kube.CoreV1().Secrets(v1alpha1.SystemNamespace).Get(ctx, p.Spec.API.SecretName, metav1.GetOptions{})
	if err != nil && !apierrors.IsNotFound(err) {
		return err
	}

	reason := k.authFailure
	joined, err := k.syncInvitation(ctx, p, secret.Data[v1alpha1.InvitationSecretKey], status)
	if err != nil {
		return err
	}
	if !joined && len(secret.Data["token"]) == 0 {
		reason = v1alpha1.ReasonCredentialMissing
	}
	if reason != "" {
		k.setCondition(p, status, v1alpha1.ConditionAuthenticated, reason)
		k.setCondition(p, status, v1alpha1.ConditionReady, reason)
		return nil
	}

	node := v1alpha1.VirtualNodeOf(p.Name, p.Spec.Borrow)
	_, err = k.C.Kube.CoreV1().Nodes().Create(ctx, &corev1.Node{
		ObjectMeta: metav1.ObjectMeta{Name: node, Labels: map[string]string{v1alpha1.LabelPeer: p.Name}},
		Status: corev1.NodeStatus{Allocatable: corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("8"),
			corev1.ResourceMemory: resource.MustParse("16Gi")}},
	}, metav1.CreateOptions{})
	if err != nil && !apierrors.IsAlreadyExists(err) {
		return err
	}

	status.Nodes = []v1alpha1.VirtualNode{{Name: node}}
	k.setCondition(p, status, v1alpha1.ConditionAuthenticated, v1alpha1.ReasonAuthenticated)
	k.setCondition(p, status, v1alpha1.ConditionNodeReady, v1alpha1.ReasonNodeReady)
	k.setCondition(p, status, v1alpha1.ConditionReady, v1alpha1.ReasonPeeringReady)
	return nil
}

const (
	podCIDR  = "10.244.0.0/16"
	podAlias = "100.64.0.0/16"
)

// syncTunnel reports the local network, and sets TunnelUp once each cluster has seen the other's CIDRs. All fake
// clusters use the same pod CIDR, so each assigns an alias.
func (k *Controller) syncTunnel(p *v1alpha1.Peering, status *v1alpha1.PeeringStatus) {
	if peerings.ModeOf(p) != v1alpha1.TunnelModeTunnel {
		meta.RemoveStatusCondition(&status.Conditions, v1alpha1.ConditionTunnelUp)
		status.Tunnel = nil
		return
	}

	local := &v1alpha1.ClusterNetwork{
		Gateways: []v1alpha1.GatewaySlot{{PublicKey: "key-of-" + k.C.Context, Endpoints: p.Spec.Tunnel.Endpoints}},
		Ranges:   []v1alpha1.NetworkRange{{CIDR: podCIDR, Kind: v1alpha1.RangePods}},
	}
	status.Tunnel = &v1alpha1.TunnelStatus{Local: local}

	reason := v1alpha1.ReasonNoNetwork
	if remote := p.Spec.Tunnel.Remote; remote != nil {
		local.SeenRanges = []string{remote.Ranges[0].CIDR}
		local.Aliases = []v1alpha1.Alias{{Range: podCIDR, As: podAlias}}
		reason = v1alpha1.ReasonAliasPending
		if len(remote.SeenRanges) > 0 {
			reason = v1alpha1.ReasonTunnelUp
			rtt := metav1.Duration{Duration: 430 * time.Microsecond}
			status.Tunnel.Paths = []v1alpha1.TunnelPath{{Node: "gate", Up: true, Transport: "UDP", MTU: 1420, RTT: &rtt}}
		}
	}

	awaitsAnswer := status.Credential != nil && status.Credential.Invitation != nil &&
		status.Credential.Invitation.State == v1alpha1.InvitationOpen && p.Spec.API.Via == v1alpha1.APIViaTunnel
	if k.NoHandshake || awaitsAnswer {
		reason = v1alpha1.ReasonNoHandshake
	}

	k.setCondition(p, status, v1alpha1.ConditionTunnelUp, reason)
	if reason != v1alpha1.ReasonTunnelUp {
		k.setCondition(p, status, v1alpha1.ConditionReady, reason)
	}
}

// syncExchange reports that Services are exchanged if there is a tunnel.
func (k *Controller) syncExchange(p *v1alpha1.Peering, status *v1alpha1.PeeringStatus) {
	switch {
	case p.Spec.Services == nil:
		meta.RemoveStatusCondition(&status.Conditions, v1alpha1.ConditionServicesExchanged)
	case peerings.ModeOf(p) == v1alpha1.TunnelModeTunnel:
		k.setCondition(p, status, v1alpha1.ConditionServicesExchanged, v1alpha1.ReasonServicesExchanged)
	default:
		k.setCondition(p, status, v1alpha1.ConditionServicesExchanged, v1alpha1.ReasonNotExchanged)
	}
}

// setCondition sets a condition, which is True if reason is a success reason.
func (k *Controller) setCondition(p *v1alpha1.Peering, status *v1alpha1.PeeringStatus, conditionType, reason string) {
	c := metav1.Condition{Type: conditionType, Status: metav1.ConditionFalse, Reason: reason, ObservedGeneration: p.Generation}
	if reason == conditionType || reason == v1alpha1.ReasonPeeringReady {
		c.Status = metav1.ConditionTrue
	}
	meta.SetStatusCondition(&status.Conditions, c)
}

// finalize deletes the virtual nodes, their pods and the tenant of p, and then removes its finalizers.
func (k *Controller) finalize(ctx context.Context, p *v1alpha1.Peering) error {
	nodes, err := cluster.VirtualNodes(ctx, k.C, p.Name)
	if err != nil {
		return err
	}

	for _, node := range nodes {
		pods, err := k.C.Kube.CoreV1().Pods("").List(ctx, cluster.OnNode(node.Name))
		if err != nil {
			return err
		}

		for _, pod := range pods.Items {
			if err := k.C.Kube.CoreV1().Pods(pod.Namespace).Delete(ctx, pod.Name,
				metav1.DeleteOptions{GracePeriodSeconds: new(int64)}); err != nil {
				return err
			}
		}

		if err := k.C.Kube.CoreV1().Nodes().Delete(ctx, node.Name, metav1.DeleteOptions{}); err != nil {
			return err
		}
	}

	if p.Status.Tenant != nil {
		if held, err := k.holdsTenant(ctx, p); held || err != nil {
			return err
		}
		_ = k.C.Kube.CoreV1().Secrets(p.Status.Tenant.Namespace).Delete(ctx, "renewal", metav1.DeleteOptions{})
		_ = k.C.Kube.CoreV1().Namespaces().Delete(ctx, p.Status.Tenant.Namespace, metav1.DeleteOptions{})
	}

	p.Finalizers = nil
	_, err = k.C.Peerings.Update(ctx, p, metav1.UpdateOptions{})
	if apierrors.IsNotFound(err) {
		return nil
	}
	return err
}

// holdsTenant reports whether the removal of p's tenant waits for transferred volumes.
func (k *Controller) holdsTenant(ctx context.Context, p *v1alpha1.Peering) (bool, error) {
	pvcs, err := k.C.Kube.CoreV1().PersistentVolumeClaims(metav1.NamespaceAll).List(ctx, metav1.ListOptions{})
	if err != nil || p.Annotations[v1alpha1.AnnotationDiscardVolumes] == "true" {
		return false, err
	}
	return slices.ContainsFunc(pvcs.Items, func(pvc corev1.PersistentVolumeClaim) bool {
		return pvc.Annotations[v1alpha1.AnnotationTransferredBy] != ""
	}), nil
}

func secretSource(c *cluster.Cluster) cluster.Source[*corev1.Secret] {
	return cluster.NewSource[*corev1.Secret](c.Kube.CoreV1().Secrets(metav1.NamespaceAll))
}
