package offload

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/metadata"
	"k8s.io/client-go/tools/cache"
	"k8s.io/utils/lru"

	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	reasonKeptAtHome = "KeptAtHome"
	// keptMaxAge is the maximum age of a pod that gets an Event. It is shorter than the TTL of Events, so that a
	// restart creates no duplicates.
	keptMaxAge = 10 * time.Minute
	// maxKeptEvents limits both the queue of Events and the cache of reported pods.
	maxKeptEvents = 4096
)

// reportKept creates one Event for each new pod that the webhook has kept at home, until ctx is done. It starts its
// watch only once the cluster borrows from a peer.
func (c *Controller) reportKept(ctx context.Context, providers func() []string) {
	borrows := func(context.Context) (bool, error) { return len(providers()) > 0, nil }
	if wait.PollUntilContextCancel(ctx, time.Second, true, borrows) != nil {
		return
	}

	client, err := metadata.NewForConfig(c.cfg.REST)
	if err != nil {
		c.cfg.Log.Error("cannot report Events for pods that are kept at home", zap.Error(err))
		return
	}

	pods := informer.ListWatch(client, client.Resource(corev1.SchemeGroupVersion.WithResource("pods")),
		func(o *metav1.ListOptions) { o.LabelSelector = v1alpha1.LabelKeptAtHome })
	streamKept(ctx, pods, c.cfg.Client, c.cfg.Log)
}

// streamKept creates the Events. A dropped or rejected Event is retried when its pod changes.
func streamKept(ctx context.Context, pods cache.ListerWatcher, client kubernetes.Interface, log *zap.Logger) {
	queue := make(chan *corev1.Event, maxKeptEvents)
	reported := lru.New(maxKeptEvents)
	var wg sync.WaitGroup
	defer wg.Wait()

	wg.Go(func() {
		informer.Stream(ctx, "pods kept at home", pods, func(pod *metav1.PartialObjectMetadata) {
			_, done := reported.Get(pod.UID)
			if done || time.Since(pod.CreationTimestamp.Time) > keptMaxAge || pod.Annotations[v1alpha1.AnnotationPlacement] == "" {
				return
			}

			reported.Add(pod.UID, nil)
			select {
			case queue <- keptEvent(pod):
			default:
				reported.Remove(pod.UID)
			}
		})
	})

	for {
		select {
		case <-ctx.Done():
			return
		case event := <-queue:
			_, err := client.CoreV1().Events(event.Namespace).Create(ctx, event, metav1.CreateOptions{FieldManager: v1alpha1.FieldManager})
			if err != nil && !apierrors.IsAlreadyExists(err) {
				reported.Remove(event.InvolvedObject.UID)
				log.Debug("Event not created", zap.String("namespace", event.Namespace),
					zap.String("pod", event.InvolvedObject.Name), zap.Error(err))
			}
		}
	}
}

// keptEvent returns the pod's Event. Its name is deterministic, so that the API server stores it only once.
func keptEvent(pod *metav1.PartialObjectMetadata) *corev1.Event {
	message := pod.Annotations[v1alpha1.AnnotationPlacement]
	now := metav1.Now()
	if len(message) > maxMessageBytes {
		message = strings.ToValidUTF8(message[:maxMessageBytes], "") + "…"
	}

	return &corev1.Event{
		ObjectMeta:     metav1.ObjectMeta{Namespace: pod.Namespace, Name: fmt.Sprintf("kept-at-home.%s", pod.UID)},
		InvolvedObject: corev1.ObjectReference{APIVersion: "v1", Kind: "Pod", Namespace: pod.Namespace, Name: pod.Name, UID: pod.UID},
		Type:           corev1.EventTypeWarning, Reason: reasonKeptAtHome, Message: message,
		Source:         corev1.EventSource{Component: "spillway"},
		FirstTimestamp: now, LastTimestamp: now, Count: 1,
	}
}
