package placer

import (
	"context"
	"time"

	"go.uber.org/zap"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	// notTriggerScaleUp is the reason of the Event that a cluster autoscaler records for a pod that it adds no node
	// for.
	notTriggerScaleUp = "NotTriggerScaleUp"
	// autoscalerPollInterval is how often those Events are listed while pods wait for an autoscaler. They are needed
	// too rarely for a watch.
	autoscalerPollInterval = 5 * time.Second
)

// scaleUpRefusals caches the pending pods that a cluster autoscaler adds no node for.
type scaleUpRefusals struct {
	at   time.Time // time of the last poll
	pods sets.Set[types.UID]
}

// poll sets ScaleUpRefused on the unschedulable pods whose policy tries the cluster autoscaler first.
func (r *scaleUpRefusals) poll(ctx context.Context, cfg Config, g *burstInput, w *requeue) {
	var waiting []int
	namespaces := sets.New[string]()
	for i, pod := range g.input.Pods {
		if pod.Policy >= 0 && g.input.Policies[pod.Policy].Burst.ClusterAutoscaler == v1alpha1.AutoscalerFirst && isUnschedulable(pod.Pod) {
			waiting = append(waiting, i)
			namespaces.Insert(pod.Namespace)
		}
	}

	if len(waiting) == 0 {
		r.pods = nil
		return
	}

	if w.now.Sub(r.at) >= autoscalerPollInterval {
		r.at = w.now
		r.pods = sets.New[types.UID]()
		for _, namespace := range sets.List(namespaces) {
			r.listEvents(ctx, cfg, namespace)
		}
	}

	for _, i := range waiting {
		g.input.Pods[i].ScaleUpRefused = r.pods.Has(g.input.Pods[i].UID)
	}
	w.at(r.at.Add(autoscalerPollInterval))
}

func (r *scaleUpRefusals) listEvents(ctx context.Context, cfg Config, namespace string) {
	events, err := cfg.Client.CoreV1().Events(namespace).List(ctx, metav1.ListOptions{
		FieldSelector: fields.Set{"reason": notTriggerScaleUp, "involvedObject.kind": "Pod"}.String(),
	})
	if err != nil {
		if ctx.Err() == nil {
			cfg.Log.Warn("cannot list cluster autoscaler Events", zap.String("namespace", namespace), zap.Error(err))
		}
		return
	}

	for i := range events.Items {
		if e := &events.Items[i]; e.Reason == notTriggerScaleUp {
			r.pods.Insert(e.InvolvedObject.UID)
		}
	}
}
