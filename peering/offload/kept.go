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

	"github.com/spillway-dev/spillway/internal/informer"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	reasonKeptAtHome = "KeptAtHome"
	// keptMaxAge is the age up to which a pod gets its Event. It is below the lifetime of Events, so that a restart repeats none.
	keptMaxAge = 10 * time.Minute
	// maxKeptEvents limits the Events that wait to be created, and the pods that are remembered as reported.
	maxKeptEvents = 4096
)

// reportKept creates one Event for each new pod that the webhook has kept at home, until ctx ends. It watches nothing before the cluster
// borrows from a peer.
func (m *Misfits) reportKept(ctx context.Context, borrowed func() []string) {
	borrows := func(context.Context) (bool, error) { return len(borrowed()) > 0, nil }
	if wait.PollUntilContextCancel(ctx, time.Second, true, borrows) != nil {
		return
	}
	client, err := metadata.NewForConfig(m.cfg.REST)
	if err != nil {
		m.cfg.Log.Error("pods that are kept at home get no Events", zap.Error(err))
		return
	}
	pods := informer.ListWatch(client, client.Resource(corev1.SchemeGroupVersion.WithResource("pods")),
		func(o *metav1.ListOptions) { o.LabelSelector = v1alpha1.LabelKeptAtHome })
	streamKept(ctx, pods, m.cfg.Client, m.cfg.Log)
}

// streamKept creates the Events. One that is dropped or refused is tried again when its pod changes.
func streamKept(ctx context.Context, pods cache.ListerWatcher, client kubernetes.Interface, log *zap.Logger) {
	queue, reported := make(chan *corev1.Event, maxKeptEvents), lru.New(maxKeptEvents)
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
				log.Debug("Event not created", zap.String("namespace", event.Namespace), zap.String("pod", event.InvolvedObject.Name), zap.Error(err))
			}
		}
	}
}

// keptEvent has the same name in every process, so that the API server stores it once.
func keptEvent(pod *metav1.PartialObjectMetadata) *corev1.Event {
	why, now := pod.Annotations[v1alpha1.AnnotationPlacement], metav1.Now()
	if len(why) > maxWhy {
		why = strings.ToValidUTF8(why[:maxWhy], "") + "…"
	}
	return &corev1.Event{
		ObjectMeta:     metav1.ObjectMeta{Namespace: pod.Namespace, Name: fmt.Sprintf("kept-at-home.%s", pod.UID)},
		InvolvedObject: corev1.ObjectReference{APIVersion: "v1", Kind: "Pod", Namespace: pod.Namespace, Name: pod.Name, UID: pod.UID},
		Type:           corev1.EventTypeWarning, Reason: reasonKeptAtHome, Message: why, Source: corev1.EventSource{Component: "spillway"},
		FirstTimestamp: now, LastTimestamp: now, Count: 1,
	}
}
