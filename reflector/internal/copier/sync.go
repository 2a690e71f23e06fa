package copier

import (
	"context"
	"errors"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/internal/core"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// Input is the state of one object at home and in the peer. The zero value of T means absent.
type Input[T informer.Object] struct {
	Config[T]
	Local      T
	Want, Have T     // the desired and the existing copy
	Skip       bool  // write nothing
	Err        error // why no copy can be written

	IfUnchanged bool // delete have only if its resourceVersion still matches
}

// planObject returns the next step for an object. StepPatch is performed as an update.
func planObject[T informer.Object](in Input[T]) core.StepKind {
	var none T
	switch {
	case in.Skip, in.Err != nil, in.Want == none && in.Have == none:
		return core.StepNone
	case in.Want == none:
		return core.StepDeleteTwin
	case in.Have == none:
		return core.StepCreate
	case in.Have.GetDeletionTimestamp() != nil || in.Equal(in.Want, in.Have):
		return core.StepNone
	case in.NeedsRecreate(in.Want, in.Have):
		return core.StepDeleteTwin // recreated once it is gone
	default:
		return core.StepPatch
	}
}

// Sync plans and performs the next step for an object.
func Sync[T informer.Object](ctx context.Context, ns *core.RemoteNamespace, k core.Key, in Input[T]) (time.Duration, error) {
	var none T
	p := ns.Pair
	err := in.Err
	if in.Want != none && ((in.Have != none && in.Have.GetName() != in.Want.GetName()) || p.Expectations.UsesFallbackName(k)) {
		translate.SetFallbackName(in.Want)
	}
	if in.CarryOver != nil && in.Want != none && in.Have != none {
		in.CarryOver(in.Want, in.Have, in.Local)
	}

	next := planObject(in)
	if in.Want != none && in.Have != none && next != core.StepNone && in.isAdmissionResult(p.Expectations.AdmissionResult(k)) {
		next = core.StepNone
	}
	if next != core.StepCreate {
		p.Expectations.ClearCreate(k)
	} else if p.Expectations.IsCreatePending(k, time.Now()) {
		return core.ExpectationsTimeout, nil
	}
	if in.Want == none {
		p.Expectations.SetAdmissionResult(k, nil)
	}

	began := time.Now()
	if next != core.StepNone {
		defer p.ReportIfObjectSlow(k)()
		err = in.write(ctx, ns, k, next)
	}

	p.RecordObjectStep(k, next, began, err)
	if in.Err != nil {
		return handleError(ns, k, in, in.Err)
	}
	if err != nil {
		err = fmt.Errorf("%s %s %s/%s on %s: %w", next, k.Kind, k.Namespace, k.Name, p.Config.Node, err)
		return handleError(ns, k, in, err)
	}

	p.SetSyncError(k, core.SyncError{})
	return 0, nil
}

// write sends one step to the peer.
func (in Input[T]) write(ctx context.Context, ns *core.RemoteNamespace, k core.Key, next core.StepKind) error {
	var none, got T
	var err error
	p := ns.Pair
	client := in.Client(ns.Pair.Config.Remote, ns.Remote)
	sent := in.Want

	switch next {
	case core.StepCreate:
		ns.Watch(in.Kind)
		if got, err = in.create(ctx, client, k, p); err == nil {
			p.Expectations.ExpectCreate(k, time.Now())
		}
	case core.StepPatch:
		if in.KeepAssigned != nil {
			in.Want = in.Want.DeepCopyObject().(T)
			in.KeepAssigned(in.Want, in.Have)
		}
		in.Want.SetUID(in.Have.GetUID())
		in.Want.SetResourceVersion(in.Have.GetResourceVersion())
		got, err = in.writeWithFallback(in.Want, func(twin T) (T, error) {
			return client.Update(ctx, twin, metav1.UpdateOptions{FieldManager: core.FieldManager})
		})
	case core.StepDeleteTwin:
		preconditions := metav1.NewUIDPreconditions(string(in.Have.GetUID()))
		if in.IfUnchanged {
			preconditions.ResourceVersion = new(in.Have.GetResourceVersion())
		}
		err = client.Delete(ctx, in.Have.GetName(), metav1.DeleteOptions{Preconditions: preconditions})
		if apierrors.IsNotFound(err) || apierrors.IsConflict(err) {
			err = nil
		}
		p.Expectations.SetFallbackName(k, in.Want != none && in.Have.GetName() != k.Name)
	}
	if err == nil && got != none && !in.Equal(sent, got) {
		p.Expectations.SetAdmissionResult(k, admissionResult[T]{sent, got})
	} else {
		p.Expectations.SetAdmissionResult(k, nil)
	}

	return err
}

// create creates the copy, under the fallback name if a foreign object has its name. It returns the stored object, or
// the zero value if the copy already exists and is not cached yet.
func (in Input[T]) create(ctx context.Context, client ObjectClient[T], k core.Key, p *core.Pair) (got T, err error) {
	for {
		if got, err = in.createWithPreference(ctx, client, p); !apierrors.IsAlreadyExists(err) {
			return got, err
		}
		var none T
		err = checkOwnership(ctx, client, in.Want.GetName(), k.Name, p.Home.Config.Origin)
		if !errors.Is(err, core.ErrForeignObject) || in.FixedName || in.Want.GetName() != k.Name {
			return none, err
		}
		translate.SetFallbackName(in.Want)
	}
}

// createWithPreference creates the copy with its preferred value, or without it if the peer rejects that value.
func (in Input[T]) createWithPreference(ctx context.Context, client ObjectClient[T], p *core.Pair) (got T, err error) {
	create := func(twin T) (T, error) {
		return in.writeWithFallback(twin, func(twin T) (T, error) {
			return client.Create(ctx, twin, metav1.CreateOptions{FieldManager: core.FieldManager})
		})
	}

	if pref := in.Preference; pref != nil {
		preferred := in.Want.DeepCopyObject().(T)
		switch now := time.Now(); {
		case !pref.Apply(preferred, in.Local):
		case p.Expectations.IsDenied(pref.Scope(in.Local), now):
			pref.Fallback(in.Want, in.Local)
		default:
			got, err = create(preferred)
			unrelated, reason, message := pref.CheckError(in.Local, err)
			if err == nil || unrelated {
				return got, err
			}

			if reason == "" {
				p.Expectations.Deny(pref.Scope(in.Local), now)
				pref.Fallback(in.Want, in.Local)
			} else {
				p.Home.Config.Events.Event(in.Local, corev1.EventTypeWarning, reason, p.Config.Node+": "+message)
			}
		}
	}

	return create(in.Want)
}

// writeWithFallback writes a copy, and retries without the optional fields whose values the peer's API server does not
// support.
func (in Input[T]) writeWithFallback(twin T, write func(T) (T, error)) (T, error) {
	got, err := write(twin)
	var status apierrors.APIStatus
	if len(in.OptionalFields) == 0 || !apierrors.IsInvalid(err) || !errors.As(err, &status) || status.Status().Details == nil {
		return got, err
	}

	reduced := twin.DeepCopyObject().(T)
	dropped := false
	for _, cause := range status.Status().Details.Causes {
		if drop := in.OptionalFields[cause.Field]; drop != nil && cause.Type == metav1.CauseTypeFieldValueNotSupported {
			drop(reduced)
			dropped = true
		}
	}

	if !dropped {
		return got, err
	}
	return write(reduced)
}

// checkOwnership returns nil if the existing object with that name is the copy of the local object, and
// ErrForeignObject otherwise.
func checkOwnership[T informer.Object](ctx context.Context, client ObjectClient[T], name, local, origin string) error {
	have, err := client.Get(ctx, name, metav1.GetOptions{})
	if err == nil && (have.GetLabels()[v1alpha1.LabelOrigin] != origin || translate.OriginName(have) != local) {
		return core.ErrForeignObject
	}
	return err
}

// admissionResult is an object that was sent to the peer, and the different object that the peer's admission stored.
type admissionResult[T informer.Object] struct{ sent, got T }

// isAdmissionResult reports whether want and have differ only by what the provider's admission changed in the last
// write. Writing again would change nothing.
func (in Input[T]) isAdmissionResult(last any) bool {
	a, ok := last.(admissionResult[T])
	return ok && in.Equal(a.sent, in.Want) && in.Equal(in.Want, a.sent) && in.Equal(a.got, in.Have)
}

// handleError reports why an object is not copied, and returns when to retry. An object that is copied only because
// pods reference it gets no Event; those pods report the error.
func handleError[T informer.Object](ns *core.RemoteNamespace, k core.Key, in Input[T], err error) (time.Duration, error) {
	var none T
	p := ns.Pair
	syncErr, rejected, report := ns.ClassifyError(k, err)
	if k.Kind == core.KindPVC && in.Want != none && in.Have != none {
		syncErr.Message = fmt.Sprintf("%s does not update the PVC, whose volume stays usable: %s", p.Config.Node, ns.FailureMessage(err))
	}

	isNewError := report && p.SetSyncError(k, syncErr)
	warnsOnObject := (in.CopyAll || in.Overrides != nil) && in.Local != none
	if isNewError && warnsOnObject {
		p.Home.Config.Events.Event(in.Local, corev1.EventTypeWarning, syncErr.Reason, syncErr.Message)
	}
	if rejected {
		return core.RejectedRetryInterval, nil
	}
	return 0, err
}
