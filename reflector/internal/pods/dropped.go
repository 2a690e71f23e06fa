package pods

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/sets"

	"github.com/spillway-dev/spillway/reflector/internal/core"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// Reasons of the Events on a pod whose twin lacks some of its fields.
const (
	reasonFieldsUnsupported = "FieldsNotSupported"
	reasonFieldsPruned      = "FieldsDroppedByProvider"
)

// prunedAdvice ends the messages about fields that the peer drops.
const prunedAdvice = "ask the provider to check its Kubernetes version, feature gates and admission, or exclude the pod from its OffloadPolicy"

// intactTTL is how long the check for dropped fields is skipped for a template, after one of its twins has passed it.
const intactTTL = 10 * time.Second

// MaxReportedFields is how many fields one Event names.
const MaxReportedFields = 8

// reportDroppedFields records which fields of local were not sent to the peer, and which the peer did not store.
func (c *Controller) reportDroppedFields(ns *core.RemoteNamespace, local, sent, stored *corev1.Pod) {
	cfg := &c.home.Config
	node := local.Spec.NodeName
	if paths := translate.UnsupportedFields(local, ns.PodEnv(local)); len(paths) > 0 {
		cfg.Events.Eventf(local, corev1.EventTypeWarning, reasonFieldsUnsupported,
			"%s does not support %s: if the pod depends on that, exclude it from its OffloadPolicy", node, joinFields(paths))
	}

	template, hasTemplate := templateOf(local)
	if hasTemplate && c.intact.has(template, time.Now()) {
		return
	}

	paths, err := translate.PrunedFields(&sent.Spec, &stored.Spec)
	if hasTemplate && err == nil && len(paths) == 0 {
		c.intact.set(template, time.Now().Add(intactTTL))
	}
	if err != nil {
		cfg.Log.Error("cannot check the twin for dropped fields", zap.String("namespace", local.Namespace),
			zap.String("name", local.Name), zap.Error(err))
	}
	if len(paths) > 0 {
		cfg.Events.Eventf(local, corev1.EventTypeWarning, reasonFieldsPruned, "%s dropped %s: %s", node, joinFields(paths), prunedAdvice)
	}
}

// checkEssentialFields returns a BadRequest error if the peer would drop a field without which twin must not start. It
// uses a dry run, because a twin that was created may be running before it can be deleted. Most pods have no such field
// and cause no request.
func (c *Controller) checkEssentialFields(ctx context.Context, twin *corev1.Pod) error {
	essential := translate.EssentialFields(&twin.Spec)
	if essential.Len() == 0 {
		return nil
	}

	opts := metav1.CreateOptions{FieldManager: core.FieldManager, DryRun: []string{metav1.DryRunAll}}
	stored, err := c.pair.Config.Remote.CoreV1().Pods(twin.Namespace).Create(ctx, twin, opts)
	if err != nil {
		return err
	}
	if dropped := essential.Difference(translate.EssentialFields(&stored.Spec)); dropped.Len() > 0 {
		return apierrors.NewBadRequest("the pod would run without " + joinFields(sets.List(dropped)) + ": " + prunedAdvice)
	}
	return nil
}

// checkResizeSupported turns the NotFound error of an API server without pods/resize into a BadRequest error, so that
// it is not taken for a deleted twin. It returns other errors unchanged.
func checkResizeSupported(subresource string, err error) error {
	var status apierrors.APIStatus
	if subresource != translate.SubresourceResize || !apierrors.IsNotFound(err) || !errors.As(err, &status) {
		return err
	}
	if details := status.Status().Details; details != nil && details.Name != "" && !apierrors.IsUnexpectedServerError(err) {
		return err
	}
	return apierrors.NewBadRequest("the peer's Kubernetes version cannot resize pods in place: recreate the pod with the new resources")
}

func joinFields(paths []string) string {
	if more := len(paths) - MaxReportedFields; more > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(paths[:MaxReportedFields], ", "), more)
	}
	return strings.Join(paths, ", ")
}
