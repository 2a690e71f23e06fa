package link

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"

	"github.com/spillway-dev/spillway/internal/runtime/loop"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// requestResyncInterval is how long a requested namespace may be missing before the requests are read from the peer
// again.
const requestResyncInterval = 10 * time.Second

// requests is the content of the ConfigMap in which a consumer requests tenant namespaces.
type requests struct {
	names    map[string]string // local namespace to preferred remote name
	released string            // value of v1alpha1.AnnotationReleased
	renewal  string            // value of v1alpha1.AnnotationTokenRenewal
	unpeered bool              // it has v1alpha1.AnnotationUnpeered
	syncedAt time.Time         // when the ConfigMap was last read or written
}

// namespaceRequester holds the namespaces that a link should request.
type namespaceRequester struct {
	mu      sync.Mutex
	wanted  map[string]string          // guarded by mu; local namespace to preferred remote name
	granted []v1alpha1.TenantNamespace // guarded by mu; the namespaces that the peer has created
	updated chan struct{}              // capacity 1

	requestMu sync.Mutex // serializes Request
	unpeered  bool       // guarded by requestMu
}

// RequestAsync is like Request but returns immediately, so that an unresponsive peer does not block others. The caller
// must not modify the arguments afterwards.
func (l *Link) RequestAsync(wanted map[string]string, granted []v1alpha1.TenantNamespace) {
	l.requester.mu.Lock()
	l.requester.wanted = wanted
	l.requester.granted = granted
	l.requester.mu.Unlock()
	loop.Trigger(l.requester.updated)
}

// requestLoop sends the latest requests to the peer until ctx is canceled.
func (l *Link) requestLoop(ctx context.Context) {
	retry := time.NewTimer(time.Hour)
	retry.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-l.requester.updated:
		case <-retry.C:
		}

		l.requester.mu.Lock()
		wanted := l.requester.wanted
		granted := l.requester.granted
		l.requester.mu.Unlock()

		if err := l.Request(ctx, wanted, granted); err != nil && ctx.Err() == nil {
			l.log.Warn("failed to request tenant namespaces", zap.String("peer", l.name), zap.Error(err))
			retry.Reset(time.Second)
		}
	}
}

// Request requests exactly the wanted tenant namespaces, given as a map from local name to preferred remote name, and
// releases the other granted ones. It writes only the difference from the previous request and times out like a probe.
func (l *Link) Request(ctx context.Context, wanted map[string]string, granted []v1alpha1.TenantNamespace) error {
	l.requester.requestMu.Lock()
	defer l.requester.requestMu.Unlock()

	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()

	now := time.Now()
	l.mu.Lock()
	before := l.requested
	l.mu.Unlock()

	configMaps := l.Client.CoreV1().ConfigMaps(l.endpoint.TenantNamespace)
	if before == nil || (now.Sub(before.syncedAt) > requestResyncInterval && hasUngranted(granted, wanted)) {
		have, err := configMaps.Get(ctx, v1alpha1.RequestsConfigMap, metav1.GetOptions{})
		if err != nil {
			return fmt.Errorf("get namespace requests from peer %s: %w", l.name, err)
		}
		before = &requests{
			names: have.Data, released: have.Annotations[v1alpha1.AnnotationReleased],
			renewal: have.Annotations[v1alpha1.AnnotationTokenRenewal], syncedAt: now,
			unpeered: metav1.HasAnnotation(have.ObjectMeta, v1alpha1.AnnotationUnpeered),
		}
	}

	next := &requests{
		names: maps.Clone(wanted), released: releasedAnnotation(before.released, granted, wanted),
		renewal: string(v1alpha1.TokenRenewalCredential), syncedAt: before.syncedAt, unpeered: l.requester.unpeered,
	}
	if patch := requestPatch(before, next); patch != nil {
		if _, err := configMaps.Patch(ctx, v1alpha1.RequestsConfigMap, types.MergePatchType, patch,
			metav1.PatchOptions{FieldManager: v1alpha1.FieldManager}); err != nil {
			return fmt.Errorf("request namespaces from peer %s: %w", l.name, err)
		}
		next.syncedAt = now
	}

	l.mu.Lock()
	l.requested = next
	l.mu.Unlock()
	return nil
}

// Unpeer releases the granted namespaces, and tells the peer that this cluster has removed its Peering.
func (l *Link) Unpeer(ctx context.Context, granted []v1alpha1.TenantNamespace) error {
	l.requester.requestMu.Lock()
	l.requester.unpeered = true
	l.requester.requestMu.Unlock()
	l.RequestAsync(nil, granted) // keep the background sync from requesting them again
	return l.Request(ctx, nil, granted)
}

// GrantedNamespaces returns the tenant namespaces listed in the peer's Peering.
func GrantedNamespaces(remote *v1alpha1.Peering) []v1alpha1.TenantNamespace {
	if remote == nil || remote.Status.Tenant == nil {
		return nil
	}
	return remote.Status.Tenant.Namespaces
}

// hasUngranted reports whether a wanted namespace has not been granted.
func hasUngranted(granted []v1alpha1.TenantNamespace, wanted map[string]string) bool {
	count := 0
	for _, ns := range granted {
		if _, ok := wanted[ns.Name]; ok {
			count++
		}
	}
	return count < len(wanted)
}

// releasedAnnotation returns the value of v1alpha1.AnnotationReleased: the UIDs of the namespaces that are granted but
// not wanted. The deletion of a released namespace does not change the value, which saves a write.
func releasedAnnotation(before string, granted []v1alpha1.TenantNamespace, wanted map[string]string) string {
	previous := sets.New(strings.Fields(before)...)
	changed := false
	var released []string
	for _, ns := range granted {
		_, keep := wanted[ns.Name]
		if !keep {
			released = append(released, string(ns.UID))
		}
		changed = changed || keep == previous.Has(string(ns.UID))
	}

	if !changed {
		return before
	}

	slices.Sort(released)
	return strings.Join(released, " ")
}

// requestPatch returns the JSON merge patch from before to wanted, or nil if they are equal.
func requestPatch(before, wanted *requests) []byte {
	data := map[string]any{}
	patch := map[string]any{}
	for name, remoteName := range wanted.names {
		if old, ok := before.names[name]; !ok || old != remoteName {
			data[name] = remoteName
		}
	}

	for name := range before.names {
		if _, ok := wanted.names[name]; !ok {
			data[name] = nil
		}
	}

	if len(data) > 0 {
		patch["data"] = data
	}

	annotations := map[string]any{}
	if wanted.released != before.released {
		annotations[v1alpha1.AnnotationReleased] = wanted.released
		if wanted.released == "" {
			annotations[v1alpha1.AnnotationReleased] = nil
		}
	}

	if wanted.renewal != before.renewal {
		annotations[v1alpha1.AnnotationTokenRenewal] = wanted.renewal
	}

	if wanted.unpeered != before.unpeered {
		annotations[v1alpha1.AnnotationUnpeered] = nil
		if wanted.unpeered {
			annotations[v1alpha1.AnnotationUnpeered] = "true"
		}
	}

	if len(annotations) > 0 {
		patch["metadata"] = map[string]any{"annotations": annotations}
	}
	if len(patch) == 0 {
		return nil
	}

	text, err := json.Marshal(patch)
	if err != nil {
		panic(err) // strings and nil always marshal
	}
	return text
}
