package tenant

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	utilruntime "k8s.io/apimachinery/pkg/util/runtime"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/util/workqueue"

	"github.com/spillway-dev/spillway/internal/rules/twinresult"
	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/internal/runtime/loop"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	// cachedStatus is the annotation in which a trimmed pod has its unreported result. It exists only in the cache.
	cachedStatus = "status"
	// maxUnwrittenBytes limits the records of one tenant that wait in memory. A tenant can make their writes fail.
	maxUnwrittenBytes = 8 << 20
	resultWorkers     = 4
)

// unreportedResult returns the UID at home and the encoded status of a finished twin whose result home still waits for.
// Both are empty for any other pod. The pod may be trimmed.
func unreportedResult(pod *corev1.Pod) (uid, status string) {
	if len(pod.Spec.Containers) == 0 { // only trimPod produces such a pod
		return pod.Annotations[v1alpha1.AnnotationOriginUID], pod.Annotations[cachedStatus]
	}
	if !metav1.HasAnnotation(pod.ObjectMeta, v1alpha1.AnnotationKeepResult) || !twinresult.HasFinished(pod) {
		return "", ""
	}

	uid = pod.Annotations[v1alpha1.AnnotationOriginUID]
	if len(validation.IsConfigMapKey(uid)) > 0 {
		return "", ""
	}
	return uid, twinresult.EncodeStatus(pod)
}

// resultController records the results of finished twins that are deleted before home has reported them, and removes
// the records when they expire.
type resultController struct {
	client     kubernetes.Interface
	namespaces *informer.Cache[*corev1.Namespace]
	queue      workqueue.TypedRateLimitingInterface[cache.ObjectName] // of ConfigMaps

	mu             sync.Mutex
	unwritten      map[cache.ObjectName]map[string]unwrittenRecord // guarded by mu; by ConfigMap and key
	unwrittenBytes map[string]int                                  // guarded by mu; by tenant
}

type unwrittenRecord struct{ tenant, value string }

func newResultController(client kubernetes.Interface, namespaces *informer.Cache[*corev1.Namespace]) *resultController {
	backoff := workqueue.NewTypedItemExponentialFailureRateLimiter[cache.ObjectName](50*time.Millisecond, 30*time.Second)
	return &resultController{
		client: client, namespaces: namespaces, queue: workqueue.NewTypedRateLimitingQueue(backoff),
		unwritten: map[cache.ObjectName]map[string]unwrittenRecord{}, unwrittenBytes: map[string]int{},
	}
}

// tenantOf returns the tenant of a namespace, or "" if it has none or is being deleted.
func (c *resultController) tenantOf(namespace string) string {
	ns, ok := c.namespaces.Get("", namespace)
	if !ok || ns.DeletionTimestamp != nil {
		return ""
	}
	return ns.Labels[v1alpha1.LabelTenant]
}

// onPodChange queues a record when the deletion of a twin with an unreported result begins. Either pod may be nil.
func (c *resultController) onPodChange(before, after *corev1.Pod) {
	if before == nil || (after != nil && after.UID == before.UID && after.DeletionTimestamp == nil) {
		return
	}

	uid, status := unreportedResult(before)
	tenant := c.tenantOf(before.Namespace)
	if status == "" || tenant == "" {
		return
	}

	name := cache.NewObjectName(before.Namespace, twinresult.ConfigMapName(types.UID(uid)))
	value := twinresult.NewRecord(status, time.Now())
	c.mu.Lock()
	defer c.mu.Unlock()

	_, queued := c.unwritten[name][uid]
	if queued || c.unwrittenBytes[tenant]+len(value) > maxUnwrittenBytes {
		return
	}

	if c.unwritten[name] == nil {
		c.unwritten[name] = map[string]unwrittenRecord{}
	}
	c.unwritten[name][uid] = unwrittenRecord{tenant, value}
	c.unwrittenBytes[tenant] += len(value)
	c.queue.Add(name)
}

// onConfigMapAdded lets the records of an earlier process expire.
func (c *resultController) onConfigMapAdded(cm *corev1.ConfigMap) {
	if twinresult.IsConfigMapName(cm.Name) {
		c.queue.Add(cache.MetaObjectToName(cm))
	}
}

func (c *resultController) run(ctx context.Context) {
	loop.Workers[cache.ObjectName]{
		Queue: c.queue, Count: resultWorkers, Synced: c.namespaces.HasSynced, Reconcile: c.reconcile,
		OnError: func(name cache.ObjectName, retries int, err error) {
			if retries == 1 { // once, and not for a single conflict
				utilruntime.HandleError(fmt.Errorf("record the results of deleted twins in ConfigMap %s: %w", name, err))
			}
		},
	}.Run(ctx)
}

func (c *resultController) reconcile(ctx context.Context, name cache.ObjectName) (expiresIn time.Duration, err error) {
	c.mu.Lock()
	added := maps.Clone(c.unwritten[name])
	c.mu.Unlock()

	if tenant := c.tenantOf(name.Namespace); tenant != "" {
		expiresIn, err = c.write(ctx, name, tenant, added)
		if err != nil {
			return 0, err
		}
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	for uid, record := range added {
		delete(c.unwritten[name], uid)
		c.unwrittenBytes[record.tenant] -= len(record.value)
	}
	if len(c.unwritten[name]) == 0 {
		delete(c.unwritten, name)
	}
	return expiresIn, nil
}

// write adds records to a ConfigMap and prunes it. It returns when the next record expires.
func (c *resultController) write(ctx context.Context, name cache.ObjectName, tenant string,
	added map[string]unwrittenRecord) (time.Duration, error) {
	configMaps := c.client.CoreV1().ConfigMaps(name.Namespace)
	cm, err := configMaps.Get(ctx, name.Name, metav1.GetOptions{})
	missing := apierrors.IsNotFound(err)
	switch {
	case missing:
		cm = &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: name.Name, Labels: map[string]string{v1alpha1.LabelTenant: tenant}}}
	case err != nil:
		return 0, err
	case cm.Labels[v1alpha1.LabelTenant] == "": // a user's ConfigMap has taken the name
		return 0, nil
	}

	records := map[string]string{}
	maps.Copy(records, cm.Data)
	for uid, record := range added {
		records[uid] = record.value
	}

	kept, expiresIn := twinresult.Prune(records, time.Now())
	if maps.Equal(kept, cm.Data) {
		return expiresIn, nil
	}

	if missing {
		cm.Data = kept
		_, err = configMaps.Create(ctx, cm, metav1.CreateOptions{FieldManager: v1alpha1.FieldManager})
		return expiresIn, err
	}

	patch, err := json.Marshal([]map[string]any{{"op": "add", "path": "/data", "value": kept}})
	if err != nil {
		return 0, err
	}
	_, err = configMaps.Patch(ctx, name.Name, types.JSONPatchType, patch, metav1.PatchOptions{FieldManager: v1alpha1.FieldManager})
	return expiresIn, err
}
