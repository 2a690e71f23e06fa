//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	corelisters "k8s.io/client-go/listers/core/v1"
	storagelisters "k8s.io/client-go/listers/storage/v1"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/tools/clientcmd"
	"k8s.io/client-go/util/workqueue"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/e2e/lab/realnode/nodespec"
)

// attacher reconciles VolumeAttachments, with the finalizers of external-attacher: one on the VolumeAttachment until
// the volume is detached, and one on its PV until that is being deleted and no VolumeAttachment names it.
//
// Kubernetes derives a VolumeAttachment's name from the volume handle. Two PVs with the same handle therefore share
// one, and only the PV that it names gets the finalizer.
type attacher struct {
	client      kubernetes.Interface
	controller  *controller
	finalizer   string
	attachments storagelisters.VolumeAttachmentLister
	pvs         corelisters.PersistentVolumeLister
}

// runAttacher reconciles all objects on any change, until ctx is done. A lab has few volumes.
func runAttacher(ctx context.Context, log *zap.Logger, kubeconfig string, c *controller) error {
	config, err := clientcmd.BuildConfigFromFlags("", kubeconfig)
	if err != nil {
		return fmt.Errorf("read kubeconfig: %w", err)
	}

	config.QPS = -1
	client, err := kubernetes.NewForConfig(config)
	if err != nil {
		return fmt.Errorf("create client: %w", err)
	}

	factory := informers.NewSharedInformerFactory(client, 0)
	attachments := factory.Storage().V1().VolumeAttachments()
	pvs := factory.Core().V1().PersistentVolumes()
	a := attacher{
		client: client, controller: c, attachments: attachments.Lister(), pvs: pvs.Lister(),
		finalizer: "external-attacher/" + strings.ReplaceAll(nodespec.StorageDriver, ".", "-"),
	}
	queue := workqueue.NewTypedDelayingQueue[struct{}]()
	context.AfterFunc(ctx, queue.ShutDown)

	enqueue := func(any) { queue.Add(struct{}{}) }
	handler := cache.ResourceEventHandlerFuncs{AddFunc: enqueue, UpdateFunc: func(_, obj any) { enqueue(obj) }, DeleteFunc: enqueue}
	for _, informer := range []cache.SharedIndexInformer{attachments.Informer(), pvs.Informer()} {
		if _, err := informer.AddEventHandler(handler); err != nil {
			return err
		}
	}

	factory.Start(ctx.Done())
	defer factory.Shutdown()

	factory.WaitForCacheSync(ctx.Done())
	for {
		key, shutdown := queue.Get()
		if shutdown {
			return nil
		}
		if err := a.reconcile(ctx); err != nil {
			log.Error("reconcile failed", zap.Error(err))
			queue.AddAfter(key, time.Second)
		}
		queue.Done(key)
	}
}

func (a attacher) reconcile(ctx context.Context) error {
	attachments, err := a.attachments.List(labels.Everything())
	if err != nil {
		return err
	}

	pvs, err := a.pvs.List(labels.Everything())
	if err != nil {
		return err
	}

	var errs []error
	inUse := map[string]bool{}
	for _, va := range attachments {
		if va.Spec.Attacher != nodespec.StorageDriver {
			continue
		}
		inUse[pvName(va)] = true
		if err := a.reconcileAttachment(ctx, va.DeepCopy()); err != nil {
			errs = append(errs, fmt.Errorf("reconcile the attachment of PV %s to node %s: %w", pvName(va), va.Spec.NodeName, err))
		}
	}

	for _, pv := range pvs {
		if pv.DeletionTimestamp != nil && !inUse[pv.Name] && slices.Contains(pv.Finalizers, a.finalizer) {
			pv = pv.DeepCopy()
			pv.Finalizers = a.withoutFinalizer(pv.Finalizers)
			_, err := a.client.CoreV1().PersistentVolumes().Update(ctx, pv, metav1.UpdateOptions{})
			errs = append(errs, err)
		}
	}

	return errors.Join(errs...)
}

func (a attacher) reconcileAttachment(ctx context.Context, va *storagev1.VolumeAttachment) error {
	client := a.client.StorageV1().VolumeAttachments()
	deleting := va.DeletionTimestamp != nil
	protected := slices.Contains(va.Finalizers, a.finalizer)
	switch {
	case deleting && protected:
		if err := a.detach(va); err != nil {
			return a.recordError(ctx, va, &va.Status.DetachError, err)
		}
		va.Finalizers = a.withoutFinalizer(va.Finalizers)
	case deleting || va.Status.Attached:
		return nil
	case !protected:
		va.Finalizers = append(va.Finalizers, a.finalizer)
	default:
		if err := a.attach(ctx, va); err != nil {
			return a.recordError(ctx, va, &va.Status.AttachError, err)
		}
		va.Status = storagev1.VolumeAttachmentStatus{Attached: true}
		_, err := client.UpdateStatus(ctx, va, metav1.UpdateOptions{})
		return err
	}

	_, err := client.Update(ctx, va, metav1.UpdateOptions{})
	return err
}

func (a attacher) attach(ctx context.Context, va *storagev1.VolumeAttachment) error {
	pv, err := a.pvOf(va)
	if err != nil {
		return err
	}
	if pv.DeletionTimestamp != nil {
		return fmt.Errorf("PV %s is being deleted", pv.Name)
	}

	if !slices.Contains(pv.Finalizers, a.finalizer) {
		pv = pv.DeepCopy()
		pv.Finalizers = append(pv.Finalizers, a.finalizer)
		if _, err := a.client.CoreV1().PersistentVolumes().Update(ctx, pv, metav1.UpdateOptions{}); err != nil {
			return err
		}
	}
	return a.controller.attach(pv.Spec.CSI.VolumeHandle, va.Spec.NodeName)
}

func (a attacher) detach(va *storagev1.VolumeAttachment) error {
	pv, err := a.pvOf(va)
	if err != nil {
		return err
	}
	return a.controller.detach(pv.Spec.CSI.VolumeHandle, va.Spec.NodeName)
}

// recordError writes err to field, which is in the status of va, and returns err.
func (a attacher) recordError(ctx context.Context, va *storagev1.VolumeAttachment, field **storagev1.VolumeError, err error) error {
	if *field != nil && (*field).Message == err.Error() {
		return err
	}
	*field = &storagev1.VolumeError{Time: metav1.Now(), Message: err.Error()}
	_, updateErr := a.client.StorageV1().VolumeAttachments().UpdateStatus(ctx, va, metav1.UpdateOptions{})
	return errors.Join(err, updateErr)
}

func (a attacher) pvOf(va *storagev1.VolumeAttachment) (*corev1.PersistentVolume, error) {
	pv, err := a.pvs.Get(pvName(va))
	if err == nil && pv.Spec.CSI == nil {
		err = fmt.Errorf("PV %s is not a CSI volume", pv.Name)
	}
	return pv, err
}

func pvName(va *storagev1.VolumeAttachment) string {
	return ptr.Deref(va.Spec.Source.PersistentVolumeName, "")
}

func (a attacher) withoutFinalizer(finalizers []string) []string {
	return slices.DeleteFunc(finalizers, func(f string) bool { return f == a.finalizer })
}
