package offload

import (
	"cmp"
	"context"
	"fmt"
	"hash/fnv"
	"strings"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/internal/runtime/statuspatch"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	peeringclient "github.com/spillway-dev/spillway/peering/v1alpha1/client"
)

// maxMessageBytes limits the message of a condition or Event.
const maxMessageBytes = 1000

// unreadableReporter reports objects with fields that cannot be parsed, with a condition for as long as that lasts and
// with one Event.
type unreadableReporter struct {
	client      kubernetes.Interface
	log         *zap.Logger
	policies    *Policies
	peerings    *informer.Cache[*v1alpha1.Peering]
	patchStatus func(ctx context.Context, s statusObject, conditions []metav1.Condition) error
}

// statusObject is an OffloadPolicy, Migration or Peering with its conditions.
type statusObject struct {
	metav1.Object
	kind       string
	conditions []metav1.Condition
}

func newUnreadableReporter(cfg ControllerConfig) (*unreadableReporter, error) {
	peerings, err := peeringclient.New(cfg.REST)
	if err != nil {
		return nil, err
	}

	migrations, err := peeringclient.NewMigrations(cfg.REST)
	if err != nil {
		return nil, err
	}

	u := &unreadableReporter{client: cfg.Client, log: cfg.Log, policies: cfg.Policies}
	u.peerings = informer.New(informer.Options[*v1alpha1.Peering]{Name: "peerings that may be unreadable",
		ListWatch: informer.ListWatch(peerings, peerings, nil)})
	u.patchStatus = func(ctx context.Context, s statusObject, conditions []metav1.Condition) (err error) {
		status := map[string]any{"conditions": conditions} // other fields may have been decoded in part
		switch s.kind {
		case v1alpha1.OffloadPolicyKind:
			_, err = statuspatch.Replace(ctx, cfg.Policies.client(s.GetNamespace()), s, status, status)
		case v1alpha1.MigrationKind:
			_, err = statuspatch.Replace(ctx, migrations(s.GetNamespace()), s, status, status)
		default:
			_, err = statuspatch.Replace(ctx, peerings, s, status, status)
		}

		return err
	}
	return u, nil
}

func (u *unreadableReporter) reportAll(ctx context.Context) {
	var all []statusObject
	for _, p := range u.policies.all() {
		all = append(all, statusObject{p, v1alpha1.OffloadPolicyKind, p.Status.Conditions})
	}

	for _, m := range u.policies.Migrations() {
		all = append(all, statusObject{m, v1alpha1.MigrationKind, m.Status.Conditions})
	}

	for _, p := range u.peerings.List() {
		all = append(all, statusObject{p, v1alpha1.PeeringKind, p.Status.Conditions})
	}

	for _, s := range all {
		if err := u.report(ctx, s); err != nil && ctx.Err() == nil {
			u.log.Warn("unreadable object not reported", zap.String("kind", s.kind), zap.String("namespace", s.GetNamespace()),
				zap.String("name", s.GetName()), zap.String("why", v1alpha1.Unreadable(s, "")), zap.Error(err))
		}
	}
}

// report sets or removes the Readable condition, and creates the Event when it sets it.
func (u *unreadableReporter) report(ctx context.Context, s statusObject) error {
	conditions := append([]metav1.Condition{}, s.conditions...)
	message := v1alpha1.Unreadable(s, "")
	if len(message) > maxMessageBytes {
		message = strings.ToValidUTF8(message[:maxMessageBytes], "") + "…"
	}

	if message == "" {
		if !meta.RemoveStatusCondition(&conditions, v1alpha1.ConditionReadable) {
			return nil
		}
	} else if !meta.SetStatusCondition(&conditions, metav1.Condition{
		Type: v1alpha1.ConditionReadable, Status: metav1.ConditionFalse, Reason: v1alpha1.ReasonFieldsUnreadable, Message: message,
		ObservedGeneration: s.GetGeneration(),
	}) {
		return nil
	} else if err := u.createEvent(ctx, s, message); err != nil {
		return err
	}

	err := u.patchStatus(ctx, s, conditions)
	if apierrors.IsNotFound(err) || apierrors.IsConflict(err) {
		return nil // retried in the next reconcile
	}
	return err
}

// createEvent derives the Event's name from its content, so that retries and other processes create no duplicate.
func (u *unreadableReporter) createEvent(ctx context.Context, s statusObject, message string) error {
	hash := fnv.New64a()
	now := metav1.Now()
	fmt.Fprint(hash, s.GetUID(), message)
	namespace := s.GetNamespace()
	namespace = cmp.Or(namespace, metav1.NamespaceDefault)

	_, err := u.client.CoreV1().Events(namespace).Create(ctx, &corev1.Event{
		ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: fmt.Sprintf("%s.%x", s.GetName(), hash.Sum64())},
		InvolvedObject: corev1.ObjectReference{APIVersion: v1alpha1.GroupVersion.String(), Kind: s.kind,
			Namespace: s.GetNamespace(), Name: s.GetName(),
			UID: s.GetUID(), ResourceVersion: s.GetResourceVersion()},
		Type: corev1.EventTypeWarning, Reason: v1alpha1.ReasonFieldsUnreadable, Message: message,
		Source:         corev1.EventSource{Component: "spillway"},
		FirstTimestamp: now, LastTimestamp: now, Count: 1,
	}, metav1.CreateOptions{FieldManager: v1alpha1.FieldManager})
	if err != nil && !apierrors.IsAlreadyExists(err) {
		return fmt.Errorf("create an event on %s %s: %w", s.kind, s.GetName(), err)
	}

	return nil
}
