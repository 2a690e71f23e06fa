package offload

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"hash/fnv"
	"strings"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"

	"github.com/spillway-dev/spillway/internal/informer"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	peeringclient "github.com/spillway-dev/spillway/peering/v1alpha1/client"
)

// maxWhy is how much is said of what cannot be read in an object, in bytes.
const maxWhy = 1000

// unreadable tells of objects with fields that cannot be read: in a condition, as long as it is so, and by one Event.
type unreadable struct {
	client   kubernetes.Interface
	log      *zap.Logger
	policies *Policies
	peerings *informer.Cache[*v1alpha1.Peering]
	patch    func(ctx context.Context, s subject, status []byte) error // of the status
}

// subject is an object that may have such fields.
type subject struct {
	metav1.Object
	kind       string
	conditions []metav1.Condition
}

func newUnreadable(cfg MisfitsConfig) (*unreadable, error) {
	peerings, err := peeringclient.New(cfg.REST)
	if err != nil {
		return nil, err
	}
	migrations, err := peeringclient.NewMigrations(cfg.REST)
	if err != nil {
		return nil, err
	}
	u := &unreadable{client: cfg.Client, log: cfg.Log, policies: cfg.Policies}
	u.peerings = informer.New(informer.Options[*v1alpha1.Peering]{Name: "peerings that may be unreadable", ListWatch: informer.ListWatch(peerings, peerings, nil)})
	u.patch = func(ctx context.Context, s subject, status []byte) (err error) {
		opts := metav1.PatchOptions{FieldManager: v1alpha1.FieldManager}
		switch s.kind {
		case v1alpha1.OffloadPolicyKind:
			_, err = cfg.Policies.client(s.GetNamespace()).Patch(ctx, s.GetName(), types.MergePatchType, status, opts, "status")
		case v1alpha1.MigrationKind:
			_, err = migrations(s.GetNamespace()).Patch(ctx, s.GetName(), types.MergePatchType, status, opts, "status")
		default:
			_, err = peerings.Patch(ctx, s.GetName(), types.MergePatchType, status, opts, "status")
		}
		return err
	}
	return u, nil
}

// pass looks at every object once.
func (u *unreadable) pass(ctx context.Context) {
	var all []subject
	for _, p := range u.policies.cache.List() {
		all = append(all, subject{p, v1alpha1.OffloadPolicyKind, p.Status.Conditions})
	}
	for _, m := range u.policies.migrations.List() {
		all = append(all, subject{m, v1alpha1.MigrationKind, m.Status.Conditions})
	}
	for _, p := range u.peerings.List() {
		all = append(all, subject{p, v1alpha1.PeeringKind, p.Status.Conditions})
	}
	for _, s := range all {
		if err := u.tell(ctx, s); err != nil && ctx.Err() == nil {
			u.log.Warn("not told that an object cannot be read", zap.String("kind", s.kind), zap.String("namespace", s.GetNamespace()),
				zap.String("name", s.GetName()), zap.String("why", v1alpha1.Unreadable(s, "")), zap.Error(err))
		}
	}
}

// tell writes what differs: the condition, and the Event when it comes.
func (u *unreadable) tell(ctx context.Context, s subject) error {
	conditions, why := append([]metav1.Condition{}, s.conditions...), v1alpha1.Unreadable(s, "")
	if len(why) > maxWhy {
		why = strings.ToValidUTF8(why[:maxWhy], "") + "…"
	}
	if why == "" {
		if !meta.RemoveStatusCondition(&conditions, v1alpha1.ConditionReadable) {
			return nil
		}
	} else if !meta.SetStatusCondition(&conditions, metav1.Condition{
		Type: v1alpha1.ConditionReadable, Status: metav1.ConditionFalse, Reason: v1alpha1.ReasonFieldsUnreadable, Message: why,
		ObservedGeneration: s.GetGeneration(),
	}) {
		return nil
	} else if err := u.event(ctx, s, why); err != nil {
		return err
	}
	patch, err := json.Marshal(map[string]any{
		"metadata": map[string]any{"resourceVersion": s.GetResourceVersion()}, // conditions that others have written since stay
		"status":   map[string]any{"conditions": conditions},
	})
	if err != nil {
		return err
	}
	if err = u.patch(ctx, s, patch); apierrors.IsNotFound(err) || apierrors.IsConflict(err) {
		return nil // in the next pass, with what is there then
	}
	return err
}

// event says it once: another process, or another try, makes an Event of the same name.
func (u *unreadable) event(ctx context.Context, s subject, why string) error {
	said, now := fnv.New64a(), metav1.Now()
	fmt.Fprint(said, s.GetUID(), why)
	namespace := s.GetNamespace()
	namespace = cmp.Or(namespace, metav1.NamespaceDefault)
	_, err := u.client.CoreV1().Events(namespace).Create(ctx, &corev1.Event{
		ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: fmt.Sprintf("%s.%x", s.GetName(), said.Sum64())},
		InvolvedObject: corev1.ObjectReference{APIVersion: v1alpha1.GroupVersion.String(), Kind: s.kind, Namespace: s.GetNamespace(), Name: s.GetName(),
			UID: s.GetUID(), ResourceVersion: s.GetResourceVersion()},
		Type: corev1.EventTypeWarning, Reason: v1alpha1.ReasonFieldsUnreadable, Message: why, Source: corev1.EventSource{Component: "spillway"},
		FirstTimestamp: now, LastTimestamp: now, Count: 1,
	}, metav1.CreateOptions{FieldManager: v1alpha1.FieldManager})
	if err != nil && !apierrors.IsAlreadyExists(err) {
		return fmt.Errorf("create an event on %s %s: %w", s.kind, s.GetName(), err)
	}
	return nil
}
