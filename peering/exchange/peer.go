package exchange

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/util/workqueue"

	"github.com/spillway-dev/spillway/internal/network/address"
	"github.com/spillway-dev/spillway/internal/runtime/fairqueue"
	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/peering/clusterset"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	// exportKey is the ConfigMap key that holds an export as JSON. Released versions read it.
	exportKey = "service.json"
	// sendWorkers is the number of exports that are sent to one peer concurrently.
	sendWorkers = 4
	// sendTimeout bounds one request to a peer.
	sendTimeout  = 10 * time.Second
	indexMessage = "message"
)

// Peer is a cluster with which Services are exchanged.
type Peer struct {
	Name, ClusterID string
	// Labels are those of the Peering, which data residency rules select.
	Labels map[string]string
	// Namespaces is the Peering's list of namespaces whose Services are exchanged. If it is empty, this cluster
	// withdraws its exports from Place.
	Namespaces []string
	// MaxImports limits how many of the peer's exports are imported. 0 means the default.
	MaxImports int
	// Changed is called when the result of Refusals may have changed. It must not block, and may be nil.
	Changed func()
	// Seen translates the peer's addresses to their aliases in this cluster.
	Seen *address.Table
	// Down means that the peer's pods are unreachable.
	Down bool
	// Place is the exchange namespace. If it is nil, Why explains to the user what is missing.
	Place *Location
	Why   string
	// Silent means that the peer has not responded since this process started. Its existing imports are kept.
	Silent bool
}

// Location identifies the exchange namespace, to which both clusters write their exports.
type Location struct {
	Client    kubernetes.Interface
	Namespace string
	Provider  bool // this cluster is the provider, and holds the namespace
}

// peerSyncer sends this cluster's exports to one peer, and caches the peer's exports.
type peerSyncer struct {
	name      string
	exchange  *Exchange
	messages  *informer.Cache[*corev1.ConfigMap] // from both sides; nil without an exchange namespace
	sendQueue workqueue.TypedRateLimitingInterface[types.NamespacedName]
	quota     *importQuota
	cancel    context.CancelFunc
	wg        sync.WaitGroup

	mu         sync.Mutex
	peer       Peer                            // guarded by mu
	sendErrors map[types.NamespacedName]string // guarded by mu; the last error of each export that could not be sent
}

// Set adds or updates a peer. It does not block.
func (e *Exchange) Set(p Peer) {
	e.startOnce.Do(func() { close(e.started) }) // a Service's annotations can imply an export
	e.mu.Lock()
	s := e.peers[p.Name]
	old := s
	if s == nil || !sameLocation(s.current().Place, p.Place) {
		s = newPeerSyncer(e, p)
		e.peers[p.Name] = s
		if e.ctx != nil {
			s.start(e.ctx)
		}
	}
	e.mu.Unlock()

	if s == old {
		before := s.setPeer(p)
		sameReachability := before.Down == p.Down && before.Seen.Equal(p.Seen) && before.Why == p.Why && before.Silent == p.Silent
		sameSettings := slices.Equal(before.Namespaces, p.Namespaces) && before.MaxImports == p.MaxImports && maps.Equal(before.Labels, p.Labels)
		if sameReachability && sameSettings {
			return
		}
	} else if old != nil {
		go old.close() // its requests may take a moment to return
	}
	e.enqueueAll()
}

// Forget removes a peer and, with it, the endpoints imported from it.
func (e *Exchange) Forget(name string) {
	e.mu.Lock()
	s := e.peers[name]
	delete(e.peers, name)
	e.mu.Unlock()
	if s != nil {
		go s.close()
		e.enqueueAll()
	}
}

// enqueueExports queues every Service that this cluster exports.
func (e *Exchange) enqueueExports() {
	for _, o := range e.exports.List() {
		e.enqueue(o)
	}
}

// enqueueAll queues every Service that is exported or imported.
func (e *Exchange) enqueueAll() {
	e.enqueueExports()
	for _, o := range e.imports.List() {
		e.enqueue(o)
	}

	for _, o := range e.services.List() {
		if hasSharing(o) {
			e.enqueue(o)
		}
	}

	for _, s := range e.peerSyncers() {
		for _, key := range s.keys() {
			e.queue.Add(key)
		}
	}
}

func sameLocation(a, b *Location) bool { return a == b || (a != nil && b != nil && *a == *b) }

func newPeerSyncer(e *Exchange, p Peer) *peerSyncer {
	s := &peerSyncer{
		name: p.Name, exchange: e, peer: p, sendErrors: map[types.NamespacedName]string{}, cancel: func() {},
		quota: newImportQuota(), sendQueue: fairqueue.NewNamespaced("exports", 50*time.Millisecond, 30*time.Second),
	}
	if p.Place == nil {
		return s
	}

	client := p.Place.Client
	_, theirs := p.Place.sides()
	budget := &cacheBudget{theirs: theirs, sizes: map[string]messageSize{}, used: map[bool]int{}}
	s.messages = informer.New(informer.Options[*corev1.ConfigMap]{
		Name: "services exchanged with " + p.Name, Trim: budget.trim, PageSize: informer.UserPageSize,
		ListWatch: informer.ListWatch(client, client.CoreV1().ConfigMaps(p.Place.Namespace), func(o *metav1.ListOptions) {
			o.LabelSelector = v1alpha1.LabelExchange
		}),
		Indexers: cache.Indexers{indexMessage: func(obj any) ([]string, error) { return []string{serviceKey(obj.(*corev1.ConfigMap)).String()}, nil }},
		Changed: func(before, now *corev1.ConfigMap) {
			message := cmp.Or(now, before)
			if now == nil {
				budget.release(message.Name)
			}
			if isReport(message) {
				e.enqueueExports()
				return
			}
			if before != nil {
				e.queue.Add(serviceKey(before))
			}

			e.queue.Add(serviceKey(message))
			s.sendQueue.AddAfter(reportQueueKey(), requeueDelay) // the delay batches events
		},
	})
	return s
}

// serviceKey returns the Service that a message describes.
func serviceKey(message *corev1.ConfigMap) types.NamespacedName {
	namespace, name, _ := strings.Cut(message.Annotations[v1alpha1.AnnotationExchanged], "/")
	return types.NamespacedName{Namespace: namespace, Name: name}
}

// start starts the cache and the send workers. It does nothing without an exchange namespace.
func (s *peerSyncer) start(ctx context.Context) {
	if s.messages == nil {
		return
	}

	ctx, s.cancel = context.WithCancel(ctx)
	context.AfterFunc(ctx, s.sendQueue.ShutDown)
	s.wg.Go(func() { s.messages.Run(ctx) })
	s.wg.Go(func() {
		select {
		case <-ctx.Done():
		case <-s.messages.Synced():
			s.exchange.enqueueAll() // an export that the peer has withdrawn causes no event
		}
	})

	for range sendWorkers {
		s.wg.Go(func() {
			for s.processNextItem(ctx) {
			}
		})
	}
}

func (s *peerSyncer) close() {
	s.cancel()
	s.sendQueue.ShutDown() // start may never have been called
	s.wg.Wait()
}

func (s *peerSyncer) current() Peer {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.peer
}

func (s *peerSyncer) setPeer(p Peer) (before Peer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	before = s.peer
	s.peer = p
	return before
}

// hasSynced reports whether the peer's exports are known.
func (s *peerSyncer) hasSynced() bool { return s.messages != nil && s.messages.HasSynced() }

// keys returns the Services that have a message from either side.
func (s *peerSyncer) keys() []types.NamespacedName {
	if s.messages == nil {
		return nil
	}
	var out []types.NamespacedName
	for _, message := range s.messages.List() {
		if !isReport(message) {
			out = append(out, serviceKey(message))
		}
	}
	return out
}

// sides returns the label values of this cluster's messages and of the peer's.
func (p Location) sides() (ours, theirs string) {
	if p.Provider {
		return v1alpha1.ExchangeProvider, v1alpha1.ExchangeConsumer
	}
	return v1alpha1.ExchangeConsumer, v1alpha1.ExchangeProvider
}

// message returns one side's message about a Service, or nil.
func (s *peerSyncer) message(key types.NamespacedName, side string) *corev1.ConfigMap {
	for _, message := range s.messages.Index(indexMessage, key.String()) {
		if message.Labels[v1alpha1.LabelExchange] == side && message.Name == messageName(key, side) {
			return message
		}
	}
	return nil
}

func messageName(key types.NamespacedName, side string) string {
	sum := sha256.Sum256([]byte(key.String()))
	return "service-" + side + "-" + hex.EncodeToString(sum[:10])
}

// receive returns the part of the peer's export that this cluster imports, and the number of endpoints that it omits.
// It updates the import quota.
func (s *peerSyncer) receive(key types.NamespacedName) (from clusterset.ClusterExport, omitted int, ok bool) {
	p := s.current()
	e := s.exchange
	cluster := clusterset.Name(p.ClusterID)
	_, theirs := p.Place.sides()
	message := s.message(key, theirs)
	_, exists := e.namespaces.Get("", key.Namespace)

	offered := message != nil && exists && s.exchangesNamespace(key.Namespace)
	var export clusterset.Export
	var invalid error
	switch {
	case offered && message.Data == nil:
		invalid = fmt.Errorf("it is empty, or the peer's exports exceed %d MiB in total: export less there", maxCachedBytes>>20)
	case offered:
		export, invalid = decode(message.Data[exportKey], key)
	}

	s.quota.adopt(e.imports.List, cluster)
	result := s.quota.update(key, offered, invalid, cmp.Or(p.MaxImports, defaultMaxImports))
	if result.next != nil {
		e.queue.Add(*result.next)
	}

	if result.changed {
		s.refusalsChanged()
		if invalid != nil {
			e.cfg.Log.Warn("export of a peer refused", zap.String("peer", s.name), zap.Stringer("service", key),
				zap.String("reason", shortMessage(invalid)))
		}
	}

	if !result.admitted {
		return clusterset.ClusterExport{}, 0, false
	}

	export, omitted = export.Translate(p.Seen.Map, p.Down).Truncate(e.sizeLimit(key, cluster))
	return clusterset.ClusterExport{Cluster: cluster, Export: export}, omitted, true
}

// refusalsChanged triggers an update of the import report and of the Peering's status.
func (s *peerSyncer) refusalsChanged() {
	s.sendQueue.AddAfter(reportQueueKey(), requeueDelay)
	if changed := s.current().Changed; changed != nil {
		changed()
	}
}

func (s *peerSyncer) processNextItem(ctx context.Context) bool {
	key, quit := s.sendQueue.Get()
	if quit {
		return false
	}
	defer s.sendQueue.Done(key)

	if !s.hasSynced() || !s.exchange.hasSynced() {
		s.sendQueue.AddAfter(key, requeueDelay)
		return true
	}

	timeoutCtx, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()

	send := func(ctx context.Context) error { return s.send(ctx, key) }
	if key == reportQueueKey() {
		send = s.sendReport
	}

	err := send(timeoutCtx)
	if ctx.Err() != nil {
		return true
	}
	if s.recordSendResult(key, err) && key != reportQueueKey() {
		s.exchange.queue.Add(key) // update the ServiceExport's status
	}
	if err != nil {
		s.sendQueue.AddRateLimited(key)
	} else {
		s.sendQueue.Forget(key)
	}

	return true
}

// recordSendResult records or clears the send error of an export, and reports whether it changed.
func (s *peerSyncer) recordSendResult(key types.NamespacedName, err error) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	before := s.sendErrors[key]
	if err == nil {
		delete(s.sendErrors, key)
		return before != ""
	}
	s.sendErrors[key] = shortMessage(err)
	return before != s.sendErrors[key]
}

func (s *peerSyncer) sendError(key types.NamespacedName) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.sendErrors[key]
}

// desiredMessage returns the message that the peer should have for a Service, and the number of endpoints that it
// omits. The message is nil if the peer should have none. It is also nil on error, because an outdated message would
// keep stale endpoints ready in the peer.
func (s *peerSyncer) desiredMessage(key types.NamespacedName) (message *corev1.ConfigMap, omitted int, err error) {
	p := s.current()
	serviceExport, ok := s.exchange.exports.Get(key.Namespace, key.Name)
	if !ok || serviceExport.DeletionTimestamp != nil {
		return nil, 0, nil
	}

	export, refusal := s.exchange.localExport(serviceExport)
	if exported, _ := s.shouldExport(serviceExport); !exported || refusal != nil {
		return nil, 0, nil
	}

	text, omitted, err := encode(export)
	if err != nil {
		return nil, 0, err
	}

	ours, _ := p.Place.sides()
	return &corev1.ConfigMap{
		ObjectMeta: metav1.ObjectMeta{
			Namespace: p.Place.Namespace, Name: messageName(key, ours), Labels: map[string]string{v1alpha1.LabelExchange: ours},
			Annotations: map[string]string{v1alpha1.AnnotationExchanged: key.String()},
		},
		Data: map[string]string{exportKey: text},
	}, omitted, nil
}

// exchangesNamespace reports whether the Services of a namespace are exchanged with the peer.
func (s *peerSyncer) exchangesNamespace(namespace string) bool {
	return clusterset.IncludesNamespace(s.current().Namespaces, namespace) && !s.exchange.isTenantNamespace(namespace)
}

// isDelivered reports whether the message for a Service is up to date, and how many endpoints it omits.
func (s *peerSyncer) isDelivered(key types.NamespacedName) (ok bool, omitted int) {
	if !s.hasSynced() {
		return false, 0
	}
	want, omitted, err := s.desiredMessage(key)
	ours, _ := s.current().Place.sides()
	have := s.message(key, ours)
	bothAbsent := want == nil && have == nil
	sameExport := want != nil && have != nil && have.Data[exportKey] == want.Data[exportKey]
	return err == nil && (bothAbsent || sameExport), omitted
}

// send creates, updates or deletes the message for a Service.
func (s *peerSyncer) send(ctx context.Context, key types.NamespacedName) error {
	p := s.current()
	want, _, invalid := s.desiredMessage(key)
	var err error
	ours, _ := p.Place.sides()

	messages := p.Place.Client.CoreV1().ConfigMaps(p.Place.Namespace)
	have := s.message(key, ours)
	switch {
	case want == nil && have == nil, want != nil && have != nil && have.Data[exportKey] == want.Data[exportKey]:
	case want == nil:
		err = ignore(messages.Delete(ctx, have.Name, deleteOptions(have)), apierrors.IsNotFound)
	case have == nil:
		_, err = messages.Create(ctx, want, createOptions())
		err = ignore(err, apierrors.IsAlreadyExists) // the watch event requeues the key
	default:
		_, err = messages.Update(ctx, want, updateOptions())
	}
	if err != nil {
		return fmt.Errorf("update peer %s about Service %s: %w", s.name, key, err)
	}

	return invalid
}

// ignore returns nil for an expected error.
func ignore(err error, isExpected func(error) bool) error {
	if isExpected(err) {
		return nil
	}
	return err
}
