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

// objectPair is one object, here and at the peer. The zero value of T stands for absent.
type objectPair[T informer.Object] struct {
	objectKind[T]
	local      T     // at home
	want, have T     // the wanted twin and the twin there is
	leave      bool  // nothing is to be done
	err        error // why nothing can be done

	ifUnchanged bool // delete have only in the version that was read
}

// planObject decides the one next step for a reflected object: none, create, patch (by update) or delete twin.
func planObject[T informer.Object](o objectPair[T]) stepKind {
	var none T
	switch {
	case o.leave, o.err != nil, o.want == none && o.have == none:
		return stepNone
	case o.want == none:
		return stepDeleteTwin
	case o.have == none:
		return stepCreate
	case o.have.GetDeletionTimestamp() != nil || o.equal(o.want, o.have):
		return stepNone
	case o.replace(o.want, o.have):
		return stepDeleteTwin // made again when it is gone
	default:
		return stepPatch
	}
}

func (p *Pair) syncObject(ctx context.Context, k key) (time.Duration, error) {
	s := p.space(k.namespace)
	if s == nil || !s.ready.Load() || p.lost() {
		return 0, nil // both come back through enqueueAll
	}
	return p.home.loops[k.kind].sync(ctx, s, k)
}

// doObject performs the one step of a reflected object.
func doObject[T informer.Object](ctx context.Context, s *space, k key, o objectPair[T]) (time.Duration, error) {
	var none T
	p, err := s.pair, o.err
	if o.want != none && (o.have != none && o.have.GetName() != o.want.GetName() || p.wrote.otherwise(k)) {
		translate.GiveOtherName(o.want)
	}
	if o.carry != nil && o.want != none && o.have != none {
		o.carry(o.want, o.have, o.local)
	}
	todo := planObject(o)
	if o.want != none && o.have != none && todo != stepNone && o.decided(p.wrote.answer(k)) {
		todo = stepNone
	}
	if todo != stepCreate {
		p.wrote.shown(k)
	} else if p.wrote.createdLately(k, time.Now()) {
		return echoWithin, nil
	}
	if o.want == none {
		p.wrote.answered(k, nil)
	}
	began := time.Now()
	if todo != stepNone {
		defer p.tellSlowObject(k)()
		err = o.do(ctx, s, k, todo)
	}
	p.steppedObject(k, todo, began, err)
	if o.err != nil {
		return objectFailed(s, k, o, o.err)
	}
	if err != nil {
		err = fmt.Errorf("%s %s %s/%s on %s: %w", todo, k.kind, k.namespace, k.name, p.cfg.Node, err)
		return objectFailed(s, k, o, err)
	}
	p.hinder(k, hindrance{})
	return 0, nil
}

// do writes to the peer.
func (o objectPair[T]) do(ctx context.Context, s *space, k key, todo stepKind) error {
	var none, got T
	var err error
	p, client, sent := s.pair, o.client(s.pair.cfg.Remote, s.remote), o.want
	switch todo {
	case stepCreate:
		if got, err = o.create(ctx, client, k, p); err == nil {
			p.wrote.create(k, time.Now())
		}
	case stepPatch:
		if o.keep != nil {
			o.want = o.want.DeepCopyObject().(T)
			o.keep(o.want, o.have)
		}
		o.want.SetUID(o.have.GetUID())
		o.want.SetResourceVersion(o.have.GetResourceVersion())
		got, err = o.unhinted(o.want, func(twin T) (T, error) {
			return client.Update(ctx, twin, metav1.UpdateOptions{FieldManager: fieldManager})
		})
	case stepDeleteTwin:
		only := metav1.NewUIDPreconditions(string(o.have.GetUID()))
		if o.ifUnchanged {
			only.ResourceVersion = new(o.have.GetResourceVersion())
		}
		err = client.Delete(ctx, o.have.GetName(), metav1.DeleteOptions{Preconditions: only})
		if apierrors.IsNotFound(err) || apierrors.IsConflict(err) {
			err = nil
		}
		p.wrote.nameOtherwise(k, o.want != none && o.have.GetName() != k.name)
	}
	if err == nil && got != none && !o.equal(sent, got) {
		p.wrote.answered(k, answer[T]{sent, got})
	} else {
		p.wrote.answered(k, nil)
	}
	return err
}

// create makes the twin, with another name where somebody else's object has its own. It returns what the peer's API server has made of it;
// nothing where the twin is there already, and the cache does not show it yet.
func (o objectPair[T]) create(ctx context.Context, client objectClient[T], k key, p *Pair) (got T, err error) {
	for {
		if got, err = o.createAsking(ctx, client, p); !apierrors.IsAlreadyExists(err) {
			return got, err
		}
		var none T
		err = ownObject(ctx, client, o.want.GetName(), k.name, p.home.cfg.Origin)
		if !errors.Is(err, errForeign) || o.byName || o.want.GetName() != k.name {
			return none, err
		}
		translate.GiveOtherName(o.want)
	}
}

// createAsking makes the twin with what it asks for, or without if that is refused.
func (o objectPair[T]) createAsking(ctx context.Context, client objectClient[T], p *Pair) (got T, err error) {
	create := func(twin T) (T, error) {
		return o.unhinted(twin, func(twin T) (T, error) {
			return client.Create(ctx, twin, metav1.CreateOptions{FieldManager: fieldManager})
		})
	}
	if w := o.wish; w != nil {
		asking := o.want.DeepCopyObject().(T)
		switch now := time.Now(); {
		case !w.ask(asking, o.local):
		case p.wrote.denied(w.around(o.local), now):
			w.instead(o.want, o.local)
		default:
			got, err = create(asking)
			granted, reason, words := w.granted(o.local, err)
			if err == nil || granted {
				return got, err
			}
			if reason == "" {
				p.wrote.deny(w.around(o.local), now)
				w.instead(o.want, o.local)
			} else {
				p.home.cfg.Events.Event(o.local, corev1.EventTypeWarning, reason, p.cfg.Node+": "+words)
			}
		}
	}
	return create(o.want)
}

// unhinted writes a twin, and once more without those of its hints whose values the peer's API server does not know.
func (o objectPair[T]) unhinted(twin T, write func(T) (T, error)) (T, error) {
	got, err := write(twin)
	var refused apierrors.APIStatus
	if len(o.hints) == 0 || !apierrors.IsInvalid(err) || !errors.As(err, &refused) || refused.Status().Details == nil {
		return got, err
	}
	less, fewer := twin.DeepCopyObject().(T), false
	for _, cause := range refused.Status().Details.Causes {
		if drop := o.hints[cause.Field]; drop != nil && cause.Type == metav1.CauseTypeFieldValueNotSupported {
			drop(less)
			fewer = true
		}
	}
	if !fewer {
		return got, err
	}
	return write(less)
}

// ownObject is called when a name is taken: it returns nil when the object is the twin of the local one, which the cache does not show yet, and
// errForeign when it is another.
func ownObject[T informer.Object](ctx context.Context, client objectClient[T], name, local, origin string) error {
	have, err := client.Get(ctx, name, metav1.GetOptions{})
	if err == nil && (have.GetLabels()[v1alpha1.LabelOrigin] != origin || translate.OriginName(have) != local) {
		return errForeign
	}
	return err
}

// answer is what the peer's API server made of an object that it was sent, where that is something else: its admission has decided so.
type answer[T informer.Object] struct{ sent, got T }

// decided says whether what differs is what the provider's admission has made of the same object. To write it again would change nothing.
func (o objectPair[T]) decided(last any) bool {
	a, ok := last.(answer[T])
	return ok && o.equal(a.sent, o.want) && o.equal(o.want, a.sent) && o.equal(a.got, o.have)
}
