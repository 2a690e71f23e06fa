package objects

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/internal/core"
	"github.com/spillway-dev/spillway/reflector/translate"
)

const (
	// tokenCleanupDelay is how long the token Secrets of deleted pods accumulate. Home already rejects their tokens.
	tokenCleanupDelay = 2 * time.Second
	// tokenBatchSize keeps the URL of a request at about 4 KiB, which proxies accept.
	tokenBatchSize = 100
	// tokenBatchScope is the scope of the denial if a peer forbids DeleteCollection, as the RBAC of an older one does.
	tokenBatchScope = "deletecollection secrets"
	// tokenCleanupName is the name in the key of a namespace's cleanup. No Secret has it.
	tokenCleanupName = ""
)

// isSelectable reports whether a token Secret has the label by which a batch selects it.
func isSelectable(s *corev1.Secret) bool {
	return s.Name == translate.TokenSecretName(types.UID(s.Labels[v1alpha1.LabelTokenOwner]))
}

// scheduleTokenCleanup schedules the token Secret of a deleted pod for the next batch of its namespace. It returns false
// if the Secret has to be deleted by name.
func scheduleTokenCleanup(ns *core.RemoteNamespace, s *corev1.Secret) bool {
	p := ns.Pair
	if !isSelectable(s) || p.Expectations.IsDenied(tokenBatchScope, time.Now()) {
		return false
	}
	p.Home.Queue.AddAfter(p.KeyFor(core.KindToken, ns.Local, tokenCleanupName), tokenCleanupDelay)
	return true
}

// cleanUpTokens deletes the token Secrets of all deleted pods of a namespace. It needs no preconditions, because the
// UID of a pod is never reused.
func (c *Controller) cleanUpTokens(ctx context.Context, ns *core.RemoteNamespace) (time.Duration, error) {
	p := ns.Pair
	var uids []string
	for _, s := range c.secrets.CopiesIn(ns).List() {
		if s.DeletionTimestamp == nil && isSelectable(s) && p.TokenOwner(ns.Local, s.Name) == nil {
			uids = append(uids, s.Labels[v1alpha1.LabelTokenOwner])
		}
	}

	if len(uids) == 0 {
		return 0, nil
	}

	for batch := range slices.Chunk(uids, tokenBatchSize) {
		// The API server lists from its watch cache. What a stale cache misses is deleted after the requeue.
		list := metav1.ListOptions{ResourceVersion: "0"}
		ns.OriginSelector(nil)(&list)
		list.LabelSelector += fmt.Sprintf(",%s in (%s)", v1alpha1.LabelTokenOwner, strings.Join(batch, ","))
		err := p.Config.Remote.CoreV1().Secrets(ns.Remote).DeleteCollection(ctx, metav1.DeleteOptions{}, list)
		if _, rejected := core.RejectionReason(err); rejected {
			p.Expectations.Deny(tokenBatchScope, time.Now())
			for _, uid := range uids {
				p.Home.Queue.Add(p.KeyFor(core.KindToken, ns.Local, translate.TokenSecretName(types.UID(uid))))
			}
			return 0, nil
		}
		if err != nil {
			return 0, fmt.Errorf("delete %d token Secrets in %s on %s: %w", len(batch), ns.Remote, p.Config.Node, err)
		}
	}

	return tokenCleanupDelay, nil
}
