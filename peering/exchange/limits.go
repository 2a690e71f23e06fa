package exchange

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/validation"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"

	"github.com/spillway-dev/spillway/peering/clusterset"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	// defaultMaxImports applies to a Peering without spec.services.maxImports.
	defaultMaxImports = 1000
	// maxCachedBytes limits the cached message data of each side of a Peering.
	maxCachedBytes = 64 << 20
)

// importQuota counts the Services that are imported from one peer, and records which exports are refused. Safe for
// concurrent use.
type importQuota struct {
	seed sync.Once // fills admitted from the ServiceImports that exist

	mu       sync.Mutex
	admitted map[types.NamespacedName]bool   // guarded by mu
	waiting  map[types.NamespacedName]bool   // guarded by mu; refused because of the limit
	refused  map[types.NamespacedName]string // guarded by mu; the reason, also for waiting exports
	failed   map[types.NamespacedName]string // guarded by mu; why an admitted export cannot be written
}

func newImportQuota() *importQuota {
	return &importQuota{
		admitted: map[types.NamespacedName]bool{}, waiting: map[types.NamespacedName]bool{},
		refused: map[types.NamespacedName]string{}, failed: map[types.NamespacedName]string{},
	}
}

// adopt admits the existing imports from a cluster, even beyond the limit.
func (q *importQuota) adopt(imports func() []*mcs.ServiceImport, cluster string) {
	q.seed.Do(func() {
		q.mu.Lock()
		defer q.mu.Unlock()
		for _, have := range imports() {
			if isImportObject(have) && importsFrom(have, cluster) {
				q.admitted[types.NamespacedName{Namespace: have.Namespace, Name: have.Name}] = true
			}
		}
	})
}

func importsFrom(have *mcs.ServiceImport, cluster string) bool {
	return have != nil && slices.ContainsFunc(have.Status.Clusters, func(c mcs.ClusterStatus) bool { return c.Cluster == cluster })
}

// quotaResult is the outcome of importQuota.update.
type quotaResult struct {
	admitted bool
	changed  bool                  // the export's refusal was added, removed or changed
	next     *types.NamespacedName // a waiting export that fits now
}

// update records whether the peer offers an export, and its validation error. An admitted export stays admitted if the
// limit is lowered.
func (q *importQuota) update(key types.NamespacedName, offered bool, invalid error, limit int) quotaResult {
	q.mu.Lock()
	defer q.mu.Unlock()

	before := q.refused[key]
	had := q.admitted[key]
	delete(q.admitted, key)
	delete(q.waiting, key)
	delete(q.refused, key)

	switch {
	case !offered:
	case invalid != nil:
		q.refused[key] = shortMessage(invalid)
	case had || len(q.admitted) < limit:
		q.admitted[key] = true
	default:
		q.waiting[key] = true
		q.refused[key] = fmt.Sprintf("the limit of %d imports from this peer is reached: raise spec.services.maxImports, or export fewer Services there", limit)
	}

	result := quotaResult{admitted: q.admitted[key], changed: before != q.refused[key]}
	if len(q.admitted) < limit {
		for next := range q.waiting {
			result.next = &next
			break
		}
	}
	return result
}

// setFailure records why an import cannot be written, or with an empty reason that it can. It reports a change.
func (q *importQuota) setFailure(key types.NamespacedName, reason string) (changed bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	before := q.failed[key]
	delete(q.failed, key)
	if reason != "" && q.admitted[key] {
		q.failed[key] = reason
	}
	return before != q.failed[key]
}

// refusals returns the sorted names of the refused exports, and the reason of the first.
func (q *importQuota) refusals() (names []string, reason string) {
	q.mu.Lock()
	defer q.mu.Unlock()

	reasons := maps.Clone(q.failed)
	maps.Copy(reasons, q.refused)
	keys := slices.SortedFunc(maps.Keys(reasons), func(a, b types.NamespacedName) int {
		return cmp.Or(strings.Compare(a.Namespace, b.Namespace), strings.Compare(a.Name, b.Name))
	})
	if len(keys) == 0 {
		return nil, ""
	}

	for _, key := range keys {
		names = append(names, key.String())
	}
	return names, reasons[keys[0]]
}

// Refusals describes the exports of a peer that are not imported because they are invalid, exceed a limit or cannot be
// written. It is empty if there are none.
func (e *Exchange) Refusals(peer string) string {
	e.mu.Lock()
	m := e.peers[peer]
	e.mu.Unlock()

	if m == nil {
		return ""
	}

	names, reason := m.quota.refusals()
	if len(names) == 0 {
		return ""
	}
	return fmt.Sprintf("%d of the peer's exports refused, such as %q: %s", len(names), names[0], reason)
}

// sizeLimit returns the size to which a cluster's export is truncated. An import that is already larger may keep its
// size.
func (e *Exchange) sizeLimit(key types.NamespacedName, cluster string) clusterset.Size {
	var have clusterset.Size
	for _, s := range e.endpoints.Index(indexService, importPrefix+key.String()) {
		if s.Labels[mcs.LabelSourceCluster] == cluster {
			have.Add(s.Endpoints)
		}
	}
	limit := clusterset.MaxSize()
	return clusterset.Size{Slices: max(limit.Slices, have.Slices), Addresses: max(limit.Addresses, have.Addresses)}
}

// cacheBudget bounds the message cache, whose ConfigMaps the peer can write. Only the cache's goroutine uses it.
type cacheBudget struct {
	theirs string                 // label value of the peer's side
	sizes  map[string]messageSize // by ConfigMap name
	used   map[bool]int           // bytes, by messageSize.theirs
}

type messageSize struct {
	theirs bool
	bytes  int
}

// trim keeps only the fields that are read. Beyond maxCachedBytes it also sets Data to nil.
func (b *cacheBudget) trim(c *corev1.ConfigMap) {
	b.release(c.Name)
	service := c.Annotations[v1alpha1.AnnotationExchanged]
	data := c.Data
	if len(service) > 2*validation.DNS1123LabelMaxLength+1 {
		service = ""
	}

	*c = corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{
		Namespace: c.Namespace, Name: c.Name, UID: c.UID, ResourceVersion: c.ResourceVersion,
		Labels:      map[string]string{v1alpha1.LabelExchange: c.Labels[v1alpha1.LabelExchange]},
		Annotations: map[string]string{v1alpha1.AnnotationExchanged: service},
	}}

	kept := map[string]string{}
	size := messageSize{theirs: c.Labels[v1alpha1.LabelExchange] == b.theirs}
	for _, key := range []string{exportKey, missingKey, refusedKey} {
		if value, ok := data[key]; ok {
			kept[key] = value
			size.bytes = size.bytes + len(value)
		}
	}

	if size.bytes > 0 && b.used[size.theirs]+size.bytes <= maxCachedBytes {
		c.Data = kept
		b.sizes[c.Name] = size
		b.used[size.theirs] += size.bytes
	}
}

func (b *cacheBudget) release(name string) {
	size := b.sizes[name]
	b.used[size.theirs] -= size.bytes
	delete(b.sizes, name)
}
