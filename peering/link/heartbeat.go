package link

import (
	"context"
	"fmt"
	"time"

	"go.uber.org/zap"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// heartbeatInterval is how often the peer is told that this cluster still manages its twins.
const heartbeatInterval = time.Minute

// heartbeatLoop sends heartbeats until ctx is canceled. Without namespaces there are no twins, and it sends none.
func (l *Link) heartbeatLoop(ctx context.Context) {
	ticker := time.NewTicker(heartbeatInterval)
	defer ticker.Stop()

	for {
		select {
		case <-ctx.Done():
			return
		case now := <-ticker.C:
			if err := l.sendHeartbeat(ctx, now); err != nil { // the probes report an unreachable peer
				l.log.Debug("failed to send a heartbeat", zap.String("peer", l.name), zap.Error(err))
			}
		}
	}
}

func (l *Link) sendHeartbeat(ctx context.Context, now time.Time) error {
	l.requester.mu.Lock()
	idle := len(l.requester.granted) == 0
	l.requester.mu.Unlock()

	if idle {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, heartbeatInterval)
	defer cancel()

	patch := fmt.Appendf(nil, `{"metadata":{"annotations":{%q:%q}}}`, v1alpha1.AnnotationHeartbeat, now.UTC().Format(time.RFC3339))
	_, err := l.Client.CoreV1().ConfigMaps(l.endpoint.TenantNamespace).Patch(ctx, v1alpha1.RequestsConfigMap, types.MergePatchType, patch,
		metav1.PatchOptions{FieldManager: v1alpha1.FieldManager})
	return err
}
