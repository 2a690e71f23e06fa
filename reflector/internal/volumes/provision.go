package volumes

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/rules/residency"
	"github.com/spillway-dev/spillway/internal/runtime/serverclock"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/internal/core"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// provision performs the next step for a PVC that may need a volume. pvc may be nil.
func (c *Controller) provision(ctx context.Context, pvc *corev1.PersistentVolumeClaim) (time.Duration, error) {
	if !needsVolume(pvc) {
		return 0, nil
	}
	if _, exists := c.pvs.Get("", volumeName(pvc.UID)); exists {
		return 0, nil // the PersistentVolume controller binds them
	}

	input, err := c.provisionInputFor(ctx, pvc)
	if err != nil {
		return 0, err
	}

	next := planVolume(input)
	err = c.applyProvisionStep(ctx, pvc, next)
	if _, rejected := core.RejectionReason(err); rejected {
		next = reportFailure("%s", core.StatusMessage(err))
		err = nil
	}
	if err != nil {
		return 0, fmt.Errorf("%s volume of PVC %s/%s: %w", next.kind, pvc.Namespace, pvc.Name, err)
	}
	if next.reason != "" {
		c.home.Config.Events.Event(pvc, corev1.EventTypeWarning, next.reason, next.message)
	}

	return next.requeueAfter, nil
}

// provisionInputFor collects the input of planVolume. It reads StorageClasses and nodes live, because such reads are
// too rare to justify watches.
func (c *Controller) provisionInputFor(ctx context.Context, pvc *corev1.PersistentVolumeClaim) (in provisionInput, err error) {
	in = provisionInput{pvc: pvc, backingNamespace: c.home.Config.VolumeNamespace, now: serverclock.Home.Now()}
	client := c.home.Config.Client
	in.class, err = client.StorageV1().StorageClasses().Get(ctx, *pvc.Spec.StorageClassName, metav1.GetOptions{})
	if err != nil {
		return in, fmt.Errorf("get StorageClass %s: %w", *pvc.Spec.StorageClassName, err)
	}

	in.backing, _ = c.pvcs.Local.Get(in.backingNamespace, volumeName(pvc.UID))
	if hasDataSource(pvc) {
		in.clone, in.cloneErr = c.cloneSourceOf(pvc)
	}

	if node := pvc.Annotations[AnnotationSelectedNode]; node != "" {
		in.node, err = client.CoreV1().Nodes().Get(ctx, node, metav1.GetOptions{})
		if apierrors.IsNotFound(err) {
			in.node = nil
		} else if err != nil {
			return in, fmt.Errorf("get node %s: %w", node, err)
		}
	}

	switch {
	case in.backing == nil && in.node == nil:
		return in, nil
	case in.backing == nil && targetPeer(in) != "":
		err = c.addPeerInput(ctx, &in)
	case in.backingNamespace != "":
		err = c.addHomeInput(ctx, &in)
	}

	return in, err
}

func (c *Controller) addPeerInput(ctx context.Context, in *provisionInput) error {
	pvc := in.pvc
	g := c.home.Grant(pvc.Namespace, in.node.Name)
	if in.clone == nil {
		in.policyClass = c.home.Config.Rules.StorageClass(pvc.Namespace, in.node.Name)
	} else if ns := c.remoteNamespaceOf(in.clone.pv); ns != nil {
		g = ns.Pair.Grant(pvc.Namespace) // a clone has the peer and the class of its source
	} else {
		return fmt.Errorf("find the source of PVC %s/%s: peer %s is unreachable", pvc.Namespace, pvc.Name, peerOf(in.clone.pv))
	}

	if residency.Decide(g, residency.Object{Kind: residency.PersistentVolumeClaim}) != residency.Sync {
		in.refusal = cmp.Or(g.Rule.Message, "namespace "+pvc.Namespace+" is not open towards it")
	}

	owner := ephemeralOwner(pvc)
	if owner == nil {
		return nil
	}

	// The pod is not bound yet, so no cache has it.
	pod, err := c.home.Config.Client.CoreV1().Pods(pvc.Namespace).Get(ctx, owner.Name, metav1.GetOptions{})
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("get pod %s/%s: %w", pvc.Namespace, owner.Name, err)
	}

	in.ephemeral = err == nil && pod.UID == owner.UID && slices.Contains(translate.EphemeralClaims(pod), pvc.Name)
	return nil
}

func (c *Controller) addHomeInput(ctx context.Context, in *provisionInput) error {
	if in.backing == nil || in.backing.Spec.VolumeName == "" {
		var err error
		in.localClass, err = c.localClass(ctx, in.class)
		return err
	}
	if in.backing.Status.Phase != corev1.ClaimBound {
		return nil
	}

	var err error
	in.backingVolume, err = c.home.Config.Client.CoreV1().PersistentVolumes().Get(ctx, in.backing.Spec.VolumeName, metav1.GetOptions{})
	if err != nil {
		return fmt.Errorf("get volume %s: %w", in.backing.Spec.VolumeName, err)
	}
	return nil
}

// localClass returns the StorageClass for backing PVCs at home, or nil if there is none.
func (c *Controller) localClass(ctx context.Context, class *storagev1.StorageClass) (*storagev1.StorageClass, error) {
	classes := c.home.Config.Client.StorageV1().StorageClasses()
	if named := class.Parameters[v1alpha1.KeyLocalClass]; named != "" {
		local, err := classes.Get(ctx, named, metav1.GetOptions{})
		if apierrors.IsNotFound(err) {
			return nil, nil
		}
		if err != nil {
			return nil, fmt.Errorf("get StorageClass %s: %w", named, err)
		}
		return local, nil
	}

	all, err := classes.List(ctx, metav1.ListOptions{})
	if err != nil {
		return nil, fmt.Errorf("list StorageClasses: %w", err)
	}
	return defaultClass(all.Items), nil
}

func (c *Controller) applyProvisionStep(ctx context.Context, pvc *corev1.PersistentVolumeClaim, next volumeStep) error {
	opts := metav1.CreateOptions{FieldManager: core.FieldManager}
	core := c.home.Config.Client.CoreV1()
	var err error
	switch next.kind {
	case volumeCreate:
		_, err = core.PersistentVolumes().Create(ctx, next.pv, opts)
	case volumeCreateBacking:
		_, err = core.PersistentVolumeClaims(next.backing.Namespace).Create(ctx, next.backing, opts)
	case volumeReschedule:
		return c.patchPVC(ctx, pvc, jsonObject{"metadata": jsonObject{"annotations": jsonObject{AnnotationSelectedNode: nil}}})
	case volumeDeleteBacking:
		return c.deleteBacking(ctx, next.backing)
	}
	if apierrors.IsAlreadyExists(err) {
		return nil // created a moment ago: both names contain the UID of the PVC
	}

	return err
}
