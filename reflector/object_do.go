package reflector

import (
	"context"
	"errors"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/informer"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// syncInput is the state of one object at home and in the peer. The zero value of T means absent.
type syncInput[T informer.Object] struct {
	kindConfig[T]
	local      T
	want, have T     // the desired and the existing copy
	skip       bool  // write nothing
	err        error // why no copy can be written

	ifUnchanged bool // delete have only if its resourceVersion still matches
}

// planObject returns the next step for an object. stepPatch is performed as an update.
func planObject[T informer.Object](o syncInput[T]) stepKind {
	var none T
	switch {
	case o.skip, o.err != nil, o.want == none && o.have == none:
		return stepNone
	case o.want == none:
		return stepDeleteTwin
	case o.have == none:
		return stepCreate
	case o.have.GetDeletionTimestamp() != nil || o.equal(o.want, o.have):
		return stepNone
	case o.needsRecreate(o.want, o.have):
		return stepDeleteTwin // recreated once it is gone
	default:
		return stepPatch
	}
}

func (p *Pair) reconcileObject(ctx context.Context, k key) (time.Duration, error) {
	s := p.namespace(k.namespace)
	if s == nil || !s.synced.Load() || p.isLost() {
		return 0, nil // enqueueAll requeues the key when that changes
	}
	return p.home.copiers[k.kind].Reconcile(ctx, s, k)
}

// syncObject plans and performs the next step for an object.
func syncObject[T informer.Object](ctx context.Context, s *remoteNamespace, k key, o syncInput[T]) (time.Duration, error) {
	var none T
	p, err := s.pair, o.err
	if o.want != none && (o.have != none && o.have.GetName() != o.want.GetName() || p.expectations.usesFallbackName(k)) {
		translate.GiveOtherName(o.want)
	}
	if o.carryOver != nil && o.want != none && o.have != none {
		o.carryOver(o.want, o.have, o.local)
	}
	next := planObject(o)
	if o.want != none && o.have != none && next != stepNone && o.isAdmissionResult(p.expectations.admissionResult(k)) {
		next = stepNone
	}
	if next != stepCreate {
		p.expectations.clearCreate(k)
	} else if p.expectations.isCreatePending(k, time.Now()) {
		return expectationsTimeout, nil
	}
	if o.want == none {
		p.expectations.setAdmissionResult(k, nil)
	}
	began := time.Now()
	if next != stepNone {
		defer p.reportIfObjectSlow(k)()
		err = o.write(ctx, s, k, next)
	}
	p.recordObjectStep(k, next, began, err)
	if o.err != nil {
		return handleError(s, k, o, o.err)
	}
	if err != nil {
		err = fmt.Errorf("%s %s %s/%s on %s: %w", next, k.kind, k.namespace, k.name, p.cfg.Node, err)
		return handleError(s, k, o, err)
	}
	p.setSyncError(k, syncError{})
	return 0, nil
}

// write sends one step to the peer.
func (o syncInput[T]) write(ctx context.Context, s *remoteNamespace, k key, next stepKind) error {
	var none, got T
	var err error
	p, client, sent := s.pair, o.client(s.pair.cfg.Remote, s.remote), o.want
	switch next {
	case stepCreate:
		if got, err = o.create(ctx, client, k, p); err == nil {
			p.expectations.expectCreate(k, time.Now())
		}
	case stepPatch:
		if o.keepAssigned != nil {
			o.want = o.want.DeepCopyObject().(T)
			o.keepAssigned(o.want, o.have)
		}
		o.want.SetUID(o.have.GetUID())
		o.want.SetResourceVersion(o.have.GetResourceVersion())
		got, err = o.writeWithFallback(o.want, func(twin T) (T, error) {
			return client.Update(ctx, twin, metav1.UpdateOptions{FieldManager: fieldManager})
		})
	case stepDeleteTwin:
		preconditions := metav1.NewUIDPreconditions(string(o.have.GetUID()))
		if o.ifUnchanged {
			preconditions.ResourceVersion = new(o.have.GetResourceVersion())
		}
		err = client.Delete(ctx, o.have.GetName(), metav1.DeleteOptions{Preconditions: preconditions})
		if apierrors.IsNotFound(err) || apierrors.IsConflict(err) {
			err = nil
		}
		p.expectations.setFallbackName(k, o.want != none && o.have.GetName() != k.name)
	}
	if err == nil && got != none && !o.equal(sent, got) {
		p.expectations.setAdmissionResult(k, admissionResult[T]{sent, got})
	} else {
		p.expectations.setAdmissionResult(k, nil)
	}
	return err
}

// create creates the copy, under the fallback name if a foreign object has its name. It returns the stored object, or
// the zero value if the copy already exists and is not cached yet.
func (o syncInput[T]) create(ctx context.Context, client objectClient[T], k key, p *Pair) (got T, err error) {
	for {
		if got, err = o.createWithPreference(ctx, client, p); !apierrors.IsAlreadyExists(err) {
			return got, err
		}
		var none T
		err = checkOwnership(ctx, client, o.want.GetName(), k.name, p.home.cfg.Origin)
		if !errors.Is(err, errForeignObject) || o.fixedName || o.want.GetName() != k.name {
			return none, err
		}
		translate.GiveOtherName(o.want)
	}
}

// createWithPreference creates the copy with its preferred value, or without it if the peer rejects that value.
func (o syncInput[T]) createWithPreference(ctx context.Context, client objectClient[T], p *Pair) (got T, err error) {
	create := func(twin T) (T, error) {
		return o.writeWithFallback(twin, func(twin T) (T, error) {
			return client.Create(ctx, twin, metav1.CreateOptions{FieldManager: fieldManager})
		})
	}
	if pref := o.preference; pref != nil {
		preferred := o.want.DeepCopyObject().(T)
		switch now := time.Now(); {
		case !pref.apply(preferred, o.local):
		case p.expectations.isDenied(pref.scope(o.local), now):
			pref.fallback(o.want, o.local)
		default:
			got, err = create(preferred)
			unrelated, reason, message := pref.checkError(o.local, err)
			if err == nil || unrelated {
				return got, err
			}
			if reason == "" {
				p.expectations.deny(pref.scope(o.local), now)
				pref.fallback(o.want, o.local)
			} else {
				p.home.cfg.Events.Event(o.local, corev1.EventTypeWarning, reason, p.cfg.Node+": "+message)
			}
		}
	}
	return create(o.want)
}

// writeWithFallback writes a copy, and retries without the optional fields whose values the peer's API server does not
// support.
func (o syncInput[T]) writeWithFallback(twin T, write func(T) (T, error)) (T, error) {
	got, err := write(twin)
	var status apierrors.APIStatus
	if len(o.optionalFields) == 0 || !apierrors.IsInvalid(err) || !errors.As(err, &status) || status.Status().Details == nil {
		return got, err
	}
	reduced, dropped := twin.DeepCopyObject().(T), false
	for _, cause := range status.Status().Details.Causes {
		if drop := o.optionalFields[cause.Field]; drop != nil && cause.Type == metav1.CauseTypeFieldValueNotSupported {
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
// errForeignObject otherwise.
func checkOwnership[T informer.Object](ctx context.Context, client objectClient[T], name, local, origin string) error {
	have, err := client.Get(ctx, name, metav1.GetOptions{})
	if err == nil && (have.GetLabels()[v1alpha1.LabelOrigin] != origin || translate.OriginName(have) != local) {
		return errForeignObject
	}
	return err
}

// admissionResult is an object that was sent to the peer, and the different object that the peer's admission stored.
type admissionResult[T informer.Object] struct{ sent, got T }

// isAdmissionResult reports whether want and have differ only by what the provider's admission changed in the last
// write. Writing again would change nothing.
func (o syncInput[T]) isAdmissionResult(last any) bool {
	a, ok := last.(admissionResult[T])
	return ok && o.equal(a.sent, o.want) && o.equal(o.want, a.sent) && o.equal(a.got, o.have)
}
