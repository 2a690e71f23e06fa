package twindisks

import (
	"cmp"
	"context"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/tools/record"
	"k8s.io/client-go/util/workqueue"

	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/internal/runtime/loop"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	minRetryDelay = 100 * time.Millisecond
	// pollInterval is how often a deleted twin is reconciled, because Peerings, namespaces and quotas are not watched.
	pollInterval = 15 * time.Second

	// indexTwin indexes retained volumes by namespace/name of their twins.
	indexTwin = "twin"

	// reasonTwinDeleted is the reason of the Events on a PersistentVolume.
	reasonTwinDeleted = "TwinDeleted"
)

// PeeringLister lists Peerings from the API server.
type PeeringLister interface {
	List(context.Context, metav1.ListOptions) (*v1alpha1.PeeringList, error)
}

// key names a twin, and optionally a volume that is retained for it.
type key struct {
	twin   cache.ObjectName
	volume string
}

// Controller retains disks and restores twins. Its caches only trigger it: steps are rare, and a stale object could cost
// a disk, so it plans from live reads.
type Controller struct {
	client   kubernetes.Interface
	peerings PeeringLister
	events   record.EventRecorder
	log      *zap.Logger

	pvcs     *informer.Cache[*corev1.PersistentVolumeClaim]
	retained *informer.Cache[*corev1.PersistentVolume]
	queue    workqueue.TypedRateLimitingInterface[key]
}

// New returns a Controller that does nothing until Run.
func New(client kubernetes.Interface, peerings PeeringLister, events record.EventRecorder, log *zap.Logger) *Controller {
	c := &Controller{client: client, peerings: peerings, events: events, log: log}
	c.queue = workqueue.NewTypedRateLimitingQueue(workqueue.NewTypedItemExponentialFailureRateLimiter[key](minRetryDelay, pollInterval))

	// The watch has no selector: a tenant could remove the label, and the finalizer would then keep its namespace forever.
	c.pvcs = informer.New(informer.Options[*corev1.PersistentVolumeClaim]{
		Name:      "PVCs whose disks may be retained",
		ListWatch: informer.ListWatch(client, client.CoreV1().PersistentVolumeClaims(metav1.NamespaceAll), nil),
		PageSize:  informer.UserPageSize,
		Trim:      trimPVC,
		Changed:   c.onPVCChange,
	})

	c.retained = informer.New(informer.Options[*corev1.PersistentVolume]{
		Name: "retained disks of tenants",
		ListWatch: informer.ListWatch(client, client.CoreV1().PersistentVolumes(), func(o *metav1.ListOptions) {
			o.LabelSelector = v1alpha1.LabelRetainedFor
		}),
		Indexers: cache.Indexers{indexTwin: func(obj any) ([]string, error) {
			return []string{recordedTwin(obj.(*corev1.PersistentVolume)).String()}, nil
		}},
		Changed: c.onVolumeChange,
	})
	return c
}

// trimPVC keeps what isSettled reads.
func trimPVC(pvc *corev1.PersistentVolumeClaim) {
	meta := metav1.ObjectMeta{
		Namespace: pvc.Namespace, Name: pvc.Name, ResourceVersion: pvc.ResourceVersion, DeletionTimestamp: pvc.DeletionTimestamp,
	}
	if requestsRetention(pvc) {
		meta.Annotations = map[string]string{v1alpha1.AnnotationRetainDisk: ""}
	}
	if hasFinalizer(pvc) {
		meta.Finalizers = []string{v1alpha1.FinalizerRetainDisk}
	}
	*pvc = corev1.PersistentVolumeClaim{ObjectMeta: meta}
}

// isSettled reports whether a PVC needs no step, unless a volume is retained for it.
func isSettled(pvc *corev1.PersistentVolumeClaim) bool {
	if requestsRetention(pvc) {
		return hasFinalizer(pvc) && pvc.DeletionTimestamp == nil
	}
	return !hasFinalizer(pvc)
}

func (c *Controller) onPVCChange(before, after *corev1.PersistentVolumeClaim) {
	name := cache.MetaObjectToName(cmp.Or(after, before))
	if after != nil && !isSettled(after) {
		c.queue.Add(key{twin: name})
	}
	for _, pv := range c.retained.Index(indexTwin, name.String()) {
		c.queue.Add(key{twin: name, volume: pv.Name})
	}
}

func (c *Controller) onVolumeChange(before, after *corev1.PersistentVolume) {
	pv := cmp.Or(after, before)
	if twin := recordedTwin(pv); twin.Namespace != "" {
		c.queue.Add(key{twin: twin, volume: pv.Name})
	}
}

// Run reconciles until ctx is done.
func (c *Controller) Run(ctx context.Context) {
	workers := loop.Workers[key]{
		Queue:     c.queue,
		Count:     1, // two keys can name one twin, and the storage limit spans twins
		Reconcile: c.reconcile,
		OnError: func(k key, _ int, err error) {
			if !apierrors.IsConflict(err) {
				c.log.Warn("failed to protect or restore a twin PVC",
					zap.String("namespace", k.twin.Namespace), zap.String("name", k.twin.Name), zap.Error(err))
			}
		},
	}
	loop.RunAll(ctx, c.pvcs.Run, c.retained.Run, workers.Run)
}

func (c *Controller) reconcile(ctx context.Context, k key) (time.Duration, error) {
	in, err := c.read(ctx, k)
	if err != nil {
		return 0, err
	}

	next := plan(in)
	if err := c.apply(ctx, in, next); err != nil {
		return 0, err
	}
	if next.warning != "" {
		c.events.Event(in.pv, corev1.EventTypeWarning, reasonTwinDeleted, next.warning)
	}

	unsettled := in.twin != nil && in.tenant() != "" && !isSettled(in.twin)
	if unsettled || in.isRecorded() {
		return pollInterval, nil
	}
	return 0, nil
}
