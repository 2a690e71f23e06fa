package reflector

import (
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/reflector/translate"
)

// recordTwinDeleted remembers that the watch has reported the deletion of a twin, and the provider's reason, for as
// long as the local pod exists.
func (p *Pair) recordTwinDeleted(namespace string, twin *corev1.Pod) {
	uid := originUID(twin)
	if local, ok := p.pods.Get(namespace, twin.Name); !ok || local.UID != uid {
		return
	}
	message := "it was deleted at the provider"
	if target := translate.Condition(twin.Status.Conditions, corev1.DisruptionTarget); target != nil && target.Message != "" {
		message = target.Message
	} else if twin.DeletionTimestamp == nil {
		message = "it no longer exists at the provider"
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.deletedTwins[uid] = message
}

// twinDeletionMessage returns why the twin of a local pod was deleted, or "" if no deletion was observed.
func (p *Pair) twinDeletionMessage(uid types.UID) string {
	p.mu.RLock()
	defer p.mu.RUnlock()
	return p.deletedTwins[uid]
}

func (p *Pair) sawTwinDeleted(uid types.UID) bool { return p.twinDeletionMessage(uid) != "" }

// forget drops all state of a deleted local pod.
func (p *Pair) forget(local *corev1.Pod) {
	p.home.events.forget(local.UID)
	p.traces.abort(local.UID)
	p.displaced.observe(local.UID, false, time.Time{})
	p.expectations.forget(p.podKey(local.Namespace, local.Name))
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.deletedTwins, local.UID)
}

func (p *Pair) forgetTwinDeleted(uid types.UID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.deletedTwins, uid)
}
