package pods

import (
	"context"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/watch"
	corev1client "k8s.io/client-go/kubernetes/typed/core/v1"

	"github.com/spillway-dev/spillway/internal/rules/twinresult"
	"github.com/spillway-dev/spillway/reflector/internal/core"
)

// replayResult returns the status with which a deleted twin had finished after a resourceVersion, or nil. The provider
// has no record if its controller was down too, but its API server may still have the events that a relist has skipped.
func replayResult(ctx context.Context, twins corev1client.PodInterface, local *corev1.Pod, resourceVersion string) (*corev1.PodStatus, error) {
	ctx, cancel := context.WithTimeout(ctx, recordTimeout)
	defer cancel()

	events, err := twins.Watch(ctx, metav1.ListOptions{
		FieldSelector: fields.OneTermEqualSelector("metadata.name", local.Name).String(), ResourceVersion: resourceVersion,
	})
	if apierrors.IsResourceExpired(err) || apierrors.IsGone(err) || apierrors.IsForbidden(err) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("watch the twin of pod %s/%s: %w", local.Namespace, local.Name, err)
	}

	defer events.Stop()
	defer context.AfterFunc(ctx, events.Stop)()

	for event := range events.ResultChan() {
		twin, isPod := event.Object.(*corev1.Pod) // otherwise the events have expired
		if !isPod || event.Type == watch.Deleted || core.OriginUID(twin) != local.UID {
			break
		}
		if twinresult.HasFinished(twin) {
			return twinresult.FinalStatus(twin), nil
		}
	}
	return nil, nil
}
