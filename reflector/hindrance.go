package reflector

import (
	"errors"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/spillway-dev/spillway/internal/informer"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// hindrance is why an object does not follow to the peer: a reason (CamelCase) and a sentence. The zero value: nothing hinders it.
type hindrance struct{ reason, words string }

// hinder keeps what hinders an object, so that its pods can say so. It says whether that is news.
func (p *Pair) hinder(k key, h hindrance) (news bool) {
	p.mu.Lock()
	before := p.hindered[k]
	if h == (hindrance{}) {
		delete(p.hindered, k)
	} else {
		p.hindered[k] = h
	}
	p.mu.Unlock()
	if before == h {
		return false
	}
	for _, pod := range p.users(k.kind, k.namespace, k.name) {
		p.home.queue.Add(p.podKey(pod.Namespace, pod.Name))
	}
	return true
}

// hindranceOf is what hinders something that the pod needs; the zero value where nothing does. A PVC whose volume is in the
// peer hinders no pod, even if the provider refuses an update of it.
func (s *space) hindranceOf(local *corev1.Pod) (found hindrance) {
	p := s.pair
	look := func(k kind, name string) {
		p.mu.RLock()
		h, ok := p.hindered[key{p.cfg.Node, k, local.Namespace, name}]
		p.mu.RUnlock()
		if ok && (k != kindClaim || p.home.volumes.claims.missing(s, name)) {
			found = h
		}
	}
	eachReference(local, look)
	look(kindToken, translate.TokenSecretName(local.UID))
	return found
}

// whyNot says why a write to the peer failed, and whether only somebody's change can heal that; told is false as long as it may be over in
// a moment.
func (s *space) whyNot(k key, err error) (h hindrance, refused, told bool) {
	p, tries := s.pair, s.pair.home.queue.NumRequeues(k)
	reason, refused := refusalReason(err)
	if refused && (!mayPass(err) || tries >= quickRetries) {
		return hindrance{reason, s.cannotFollow(k, s.words(err))}, true, true
	}
	return hindrance{reasonDelayed, s.cannotFollow(k, s.failure(err)+": it is tried again")}, false, tries >= quickRetries && !p.lost()
}

func (s *space) cannotFollow(k key, why string) string {
	name := fmt.Sprintf("%s %s", k.kind, k.name)
	if k.kind == kindToken {
		name = "the tokens of this pod"
	}
	return fmt.Sprintf("%s cannot follow to %s: %s", name, s.pair.cfg.Node, why)
}

// failure is what the peer's API server says, if it answers.
func (s *space) failure(err error) string {
	if status := apierrors.APIStatus(nil); errors.As(err, &status) {
		return s.words(err)
	}
	return "its API server does not answer"
}

// objectFailed says why an object does not follow, and when it is tried again. The user hears of an object that follows by itself from its
// own Event, and of another from those of its pods.
func objectFailed[T informer.Object](s *space, k key, o objectPair[T], err error) (time.Duration, error) {
	var none T
	p := s.pair
	why, refused, told := s.whyNot(k, err)
	if k.kind == kindClaim && o.want != none && o.have != none {
		why.words = fmt.Sprintf("%s does not update the PVC, whose volume stays usable: %s", p.cfg.Node, s.failure(err))
	}
	if told && p.hinder(k, why) && (o.byItself || o.own != nil) && o.local != none {
		p.home.cfg.Events.Event(o.local, corev1.EventTypeWarning, why.reason, why.words)
	}
	if refused {
		return retryRefused, nil
	}
	return 0, err
}

// tellSlowObject has the pods that wait for an object say so, should the peer take long to answer. Call stop when it has.
func (p *Pair) tellSlowObject(k key) (stop func() bool) {
	return time.AfterFunc(slowAfter, func() {
		if s := p.space(k.namespace); s != nil && !p.lost() {
			p.hinder(k, hindrance{reasonDelayed, s.cannotFollow(k, "it has not answered for "+slowAfter.String()+": an admission webhook there may be slow")})
		}
	}).Stop
}
