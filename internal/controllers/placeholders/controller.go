package placeholders

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/util/flowcontrol"
	"k8s.io/client-go/util/workqueue"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/internal/runtime/loop"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	minRetryDelay = 20 * time.Millisecond
	maxRetryDelay = 30 * time.Second
	// pollInterval is how often a placeholder is compared with its tenant's share.
	pollInterval = time.Second

	// These limit how many placeholders a tenant gets, so that it cannot exceed its share by one overlap after another.
	placeholderBurst      = 50
	placeholdersPerSecond = 1.0 / 60

	indexKey = "reservation"
)

// Shares knows the tenants of this cluster.
type Shares interface {
	// TenantOf returns the tenant of a namespace, or "".
	TenantOf(namespace string) string
	// Admit returns why a pod would exceed its tenant's share, or "".
	Admit(pod *corev1.Pod, dryRun bool) string
}

// Controller manages the placeholders of all tenants.
type Controller struct {
	client kubernetes.Interface
	shares Shares
	image  string
	log    *zap.Logger

	pods     *informer.Cache[*corev1.Pod]
	queue    workqueue.TypedRateLimitingInterface[key]
	limiters map[string]flowcontrol.PassiveRateLimiter // by tenant; only the single worker uses it
}

// New returns a Controller that does nothing until Run. image only has to pass admission: no node pulls it.
func New(client kubernetes.Interface, shares Shares, image string, log *zap.Logger) *Controller {
	c := &Controller{client: client, shares: shares, image: image, log: log, limiters: map[string]flowcontrol.PassiveRateLimiter{}}
	c.queue = workqueue.NewTypedRateLimitingQueue(workqueue.NewTypedItemExponentialFailureRateLimiter[key](minRetryDelay, maxRetryDelay))

	c.pods = informer.New(informer.Options[*corev1.Pod]{
		Name: "pods that pass a reservation",
		ListWatch: informer.ListWatch(client, client.CoreV1().Pods(metav1.NamespaceAll), func(o *metav1.ListOptions) {
			o.LabelSelector = v1alpha1.LabelReservation
		}),
		PageSize: informer.UserPageSize,
		Trim:     trimPod,
		Indexers: cache.Indexers{indexKey: func(obj any) ([]string, error) { return []string{keyOf(obj.(*corev1.Pod)).String()}, nil }},
		Changed:  func(before, after *corev1.Pod) { c.queue.Add(keyOf(cmp.Or(after, before))) },
	})
	return c
}

// Run reconciles until ctx is done.
func (c *Controller) Run(ctx context.Context) {
	workers := loop.Workers[key]{
		Queue: c.queue, Count: 1, Synced: c.pods.HasSynced, Reconcile: c.reconcile,
		OnError: func(k key, _ int, err error) {
			if !apierrors.IsConflict(err) {
				c.log.Warn("failed to pass the reservation of a volume transfer", zap.String("namespace", k.namespace), zap.Error(err))
			}
		},
	}
	loop.RunAll(ctx, c.pods.Run, workers.Run)
}

func (c *Controller) reconcile(ctx context.Context, k key) (time.Duration, error) {
	in := c.readPods(k)
	job, err := c.client.BatchV1().Jobs(v1alpha1.SystemNamespace).Get(ctx, k.jobName(), metav1.GetOptions{})
	if err == nil {
		in.job = job
	} else if !apierrors.IsNotFound(err) {
		return 0, fmt.Errorf("get Job %s: %w", k.jobName(), err)
	}

	next := plan(in)
	if err := c.apply(ctx, in, next); err != nil && !apierrors.IsNotFound(err) {
		return 0, fmt.Errorf("%s: %w", next, err)
	}

	if in.job != nil {
		return pollInterval, nil
	}
	return 0, nil
}

func (c *Controller) readPods(k key) input {
	in := input{now: time.Now()}
	for _, pod := range c.pods.Index(indexKey, k.String()) {
		switch label := pod.Labels[v1alpha1.LabelReservation]; {
		case podstatus.IsTerminal(pod):
		case isPlaceholder(pod):
			in.placeholder = pod
			in.exceedsShare = c.exceedsShare(pod)
		case label == v1alpha1.ReservationFrom+k.transfer:
			in.receiver = pod
		case label == v1alpha1.ReservationTo+k.transfer && !isGated(in.successor):
			in.successor = pod
		}
	}
	return in
}

// exceedsShare reports whether the tenant of a placeholder could not create a pod as large as all its placeholders.
func (c *Controller) exceedsShare(placeholder *corev1.Pod) bool {
	namespace := keyOf(placeholder).namespace
	tenant := c.shares.TenantOf(namespace)

	sum := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Labels: placeholder.Labels}}
	for _, pod := range c.pods.List() {
		if isPlaceholder(pod) && isNominated(pod) && c.shares.TenantOf(keyOf(pod).namespace) == tenant {
			container := corev1.Container{Resources: corev1.ResourceRequirements{Requests: requestsOf(pod)}}
			sum.Spec.Containers = append(sum.Spec.Containers, container)
		}
	}
	return c.shares.Admit(sum, true) != ""
}

func (c *Controller) apply(ctx context.Context, in input, next step) error {
	switch next {
	case createJob:
		return c.createJob(ctx, in.receiver)
	case nominatePlaceholder:
		return c.nominate(ctx, in.placeholder, in.placeholder.Annotations[v1alpha1.AnnotationReservedNode])
	case confirm:
		return c.patch(ctx, in.receiver, fmt.Sprintf(`{"metadata":{"uid":%q,"annotations":{%q:%q}}}`,
			in.receiver.UID, v1alpha1.AnnotationReservedNode, in.placeholder.Status.NominatedNodeName))
	case nominateSuccessor:
		return c.nominate(ctx, in.successor, in.placeholder.Status.NominatedNodeName)
	case withdrawPlaceholder:
		return c.nominate(ctx, in.placeholder, "")
	case ungateSuccessor:
		return c.patch(ctx, in.successor, fmt.Sprintf(`{"metadata":{"uid":%q},"spec":{"schedulingGates":[{"$patch":"delete","name":%q}]}}`,
			in.successor.UID, v1alpha1.GateReservation))
	case deleteJob:
		return c.client.BatchV1().Jobs(in.job.Namespace).Delete(ctx, in.job.Name, metav1.DeleteOptions{
			Preconditions: metav1.NewUIDPreconditions(string(in.job.UID)), PropagationPolicy: new(metav1.DeletePropagationBackground),
		})
	}

	return nil
}

// createJob does nothing for a pod that is not a tenant's, or beyond the tenant's rate. The consumer then goes on
// without a placeholder.
func (c *Controller) createJob(ctx context.Context, receiver *corev1.Pod) error {
	tenant := c.shares.TenantOf(receiver.Namespace)
	if tenant == "" {
		return nil
	}

	if c.limiters[tenant] == nil {
		c.limiters[tenant] = flowcontrol.NewTokenBucketPassiveRateLimiter(placeholdersPerSecond, placeholderBurst)
	}
	if !c.limiters[tenant].TryAccept() {
		return nil
	}

	job := newJob(receiver, c.image)
	_, err := c.client.BatchV1().Jobs(job.Namespace).Create(ctx, job, metav1.CreateOptions{FieldManager: v1alpha1.FieldManager})
	return err
}

func (c *Controller) nominate(ctx context.Context, pod *corev1.Pod, node string) error {
	patch := fmt.Sprintf(`{"metadata":{"resourceVersion":%q},"status":{"nominatedNodeName":%q}}`, pod.ResourceVersion, node)
	return c.patch(ctx, pod, patch, "status")
}

func (c *Controller) patch(ctx context.Context, pod *corev1.Pod, patch string, subresources ...string) error {
	_, err := c.client.CoreV1().Pods(pod.Namespace).Patch(ctx, pod.Name, types.StrategicMergePatchType, []byte(patch),
		metav1.PatchOptions{FieldManager: v1alpha1.FieldManager}, subresources...)
	return err
}
