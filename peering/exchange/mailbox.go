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
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/internal/address"
	"github.com/spillway-dev/spillway/internal/fairqueue"
	"github.com/spillway-dev/spillway/internal/informer"
	"github.com/spillway-dev/spillway/peering/clusterset"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	// letterKey is the key of a ConfigMap under which an export stands, as JSON. Released versions read it.
	letterKey = "service.json"
	// senders is how many exports are told to one peer side by side.
	senders = 4
	// sendTimeout bounds one request to a peer.
	sendTimeout = 10 * time.Second
	indexLetter = "letter"
)

// Peer is a cluster with which Services are exchanged.
type Peer struct {
	Name, ClusterID string
	// Labels are those of the Peering, which data residency rules select.
	Labels map[string]string
	// Namespaces are those whose Services both exchange, as the Peering lists them. Without any, this cluster withdraws its exports from Place.
	Namespaces []string
	// MaxImports limits how many of the peer's exports are imported; 0: the default.
	MaxImports int
	// Changed is called when Refusals may return something else. It must not block, and may be nil.
	Changed func()
	// Seen is as what the peer's addresses are seen here.
	Seen *address.Table
	// Down says that the peer's pods are not reached.
	Down bool
	// Place is the mailbox; nil: there is none. Why says then what is missing, for people.
	Place *Place
	Why   string
	// Silent says that the peer has not answered this process yet: what came from it stays.
	Silent bool
}

// Place is where two clusters say what they export.
type Place struct {
	Client    kubernetes.Interface
	Namespace string
	Provider  bool // it is in this cluster
}

// mailbox is the way to one peer and from it.
type mailbox struct {
	name     string
	exchange *Exchange
	letters  *informer.Cache[*corev1.ConfigMap] // of both sides; nil without a place
	outbox   workqueue.TypedRateLimitingInterface[types.NamespacedName]
	quota    *importQuota
	cancel   context.CancelFunc
	wg       sync.WaitGroup

	mu     sync.Mutex
	peer   Peer                            // guarded by mu
	failed map[types.NamespacedName]string // guarded by mu; why an export is not at the peer
}

// Set says how Services are exchanged with a peer from now on. It does not block.
func (e *Exchange) Set(p Peer) {
	e.need.Do(func() { close(e.needed) }) // Services may say that they are exported
	e.mu.Lock()
	m := e.peers[p.Name]
	old := m
	if m == nil || !samePlace(m.current().Place, p.Place) {
		m = newMailbox(e, p)
		e.peers[p.Name] = m
		if e.ctx != nil {
			m.start(e.ctx)
		}
	}
	e.mu.Unlock()
	if m == old {
		if before := m.change(p); before.Down == p.Down && before.Seen.Equal(p.Seen) && slices.Equal(before.Namespaces, p.Namespaces) && before.Why == p.Why &&
			before.Silent == p.Silent && before.MaxImports == p.MaxImports && maps.Equal(before.Labels, p.Labels) {
			return
		}
	} else if old != nil {
		go old.close() // its requests may take a moment to end
	}
	e.wakeAll()
}

// Forget ends the exchange with a peer: what came from it goes.
func (e *Exchange) Forget(name string) {
	e.mu.Lock()
	m := e.peers[name]
	delete(e.peers, name)
	e.mu.Unlock()
	if m != nil {
		go m.close()
		e.wakeAll()
	}
}

// wakeExports looks at every Service that this cluster exports.
func (e *Exchange) wakeExports() {
	for _, o := range e.exports.List() {
		e.wake(o)
	}
}

// wakeAll looks at every Service that is exported or imported.
func (e *Exchange) wakeAll() {
	e.wakeExports()
	for _, o := range e.imports.List() {
		e.wake(o)
	}
	for _, o := range e.services.List() {
		if hasSharing(o) {
			e.wake(o)
		}
	}
	for _, m := range e.mailboxes() {
		for _, key := range m.keys() {
			e.queue.Add(key)
		}
	}
}

func samePlace(a, b *Place) bool { return a == b || a != nil && b != nil && *a == *b }

func newMailbox(e *Exchange, p Peer) *mailbox {
	m := &mailbox{
		name: p.Name, exchange: e, peer: p, failed: map[types.NamespacedName]string{}, cancel: func() {},
		quota: newImportQuota(), outbox: fairqueue.OfNames("exports", 50*time.Millisecond, 30*time.Second),
	}
	if p.Place == nil {
		return m
	}
	client := p.Place.Client
	_, theirs := p.Place.sides()
	budget := &mailboxBudget{theirs: theirs, sizes: map[string]cost{}, used: map[bool]int{}}
	m.letters = informer.New(informer.Options[*corev1.ConfigMap]{
		Name: "services exchanged with " + p.Name, Trim: budget.trim, PageSize: informer.UserPageSize,
		ListWatch: informer.ListWatch(client, client.CoreV1().ConfigMaps(p.Place.Namespace), func(o *metav1.ListOptions) {
			o.LabelSelector = v1alpha1.LabelExchange
		}),
		Indexers: cache.Indexers{indexLetter: func(obj any) ([]string, error) { return []string{addressee(obj.(*corev1.ConfigMap)).String()}, nil }},
		Changed: func(before, now *corev1.ConfigMap) {
			letter := cmp.Or(now, before)
			if now == nil {
				budget.release(letter.Name)
			}
			if isMissing(letter) {
				e.wakeExports()
				return
			}
			if before != nil {
				e.queue.Add(addressee(before))
			}
			e.queue.Add(addressee(letter))
			m.outbox.AddAfter(ofMissing(), lookAgain) // once for many
		},
	})
	return m
}

// addressee is the Service that a letter is about.
func addressee(letter *corev1.ConfigMap) types.NamespacedName {
	namespace, name, _ := strings.Cut(letter.Annotations[v1alpha1.AnnotationExchanged], "/")
	return types.NamespacedName{Namespace: namespace, Name: name}
}

// start begins to read and write; without a place there is nothing to do.
func (m *mailbox) start(ctx context.Context) {
	if m.letters == nil {
		return
	}
	ctx, m.cancel = context.WithCancel(ctx)
	context.AfterFunc(ctx, m.outbox.ShutDown)
	m.wg.Go(func() { m.letters.Run(ctx) })
	m.wg.Go(func() {
		select {
		case <-ctx.Done():
		case <-m.letters.Synced():
			m.exchange.wakeAll() // what the peer exports no longer has no letter that would tell
		}
	})
	for range senders {
		m.wg.Go(func() {
			for m.work(ctx) {
			}
		})
	}
}

func (m *mailbox) close() {
	m.cancel()
	m.outbox.ShutDown() // also of a mailbox that never started
	m.wg.Wait()
}

func (m *mailbox) current() Peer {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.peer
}

func (m *mailbox) change(p Peer) (before Peer) {
	m.mu.Lock()
	defer m.mu.Unlock()
	before, m.peer = m.peer, p
	return before
}

// synced says whether it is known what the peer exports.
func (m *mailbox) synced() bool { return m.letters != nil && m.letters.HasSynced() }

// keys are the Services that letters are about.
func (m *mailbox) keys() []types.NamespacedName {
	if m.letters == nil {
		return nil
	}
	var out []types.NamespacedName
	for _, letter := range m.letters.List() {
		if !isMissing(letter) {
			out = append(out, addressee(letter))
		}
	}
	return out
}

// sides are the labels of this cluster's letters, and of the peer's.
func (p Place) sides() (ours, theirs string) {
	if p.Provider {
		return v1alpha1.ExchangeProvider, v1alpha1.ExchangeConsumer
	}
	return v1alpha1.ExchangeConsumer, v1alpha1.ExchangeProvider
}

// letter is what one side says of a Service; nil: nothing.
func (m *mailbox) letter(key types.NamespacedName, side string) *corev1.ConfigMap {
	for _, letter := range m.letters.Index(indexLetter, key.String()) {
		if letter.Labels[v1alpha1.LabelExchange] == side && letter.Name == letterName(key, side) {
			return letter
		}
	}
	return nil
}

func letterName(key types.NamespacedName, side string) string {
	sum := sha256.Sum256([]byte(key.String()))
	return "service-" + side + "-" + hex.EncodeToString(sum[:10])
}

// received is what this cluster imports of the peer's export of a name, and how many endpoints that omits.
func (m *mailbox) received(key types.NamespacedName) (from clusterset.From, omitted int, ok bool) {
	p, e := m.current(), m.exchange
	cluster := clusterset.Name(p.ClusterID)
	_, theirs := p.Place.sides()
	letter := m.letter(key, theirs)
	_, exists := e.namespaces.Get("", key.Namespace)
	offered := letter != nil && exists && m.means(key.Namespace)
	var export clusterset.Export
	var invalid error
	switch {
	case offered && letter.Data == nil:
		invalid = fmt.Errorf("it is empty, or the peer's exports exceed %d MiB in total: export less there", maxMailboxBytes>>20)
	case offered:
		export, invalid = decode(letter.Data[letterKey], key)
	}
	m.quota.adopt(e.imports.List, cluster)
	result := m.quota.update(key, offered, invalid, cmp.Or(p.MaxImports, defaultMaxImports))
	if result.next != nil {
		e.queue.Add(*result.next)
	}
	if result.changed {
		m.refusalsChanged()
		if invalid != nil {
			e.cfg.Log.Warn("export of a peer refused", zap.String("peer", m.name), zap.Stringer("service", key), zap.String("reason", brief(invalid)))
		}
	}
	if !result.admitted {
		return clusterset.From{}, 0, false
	}
	export, omitted = export.Seen(p.Seen.Map, p.Down).Truncate(e.sizeLimit(key, cluster))
	return clusterset.From{Cluster: cluster, Export: export}, omitted, true
}

// refusalsChanged updates the peer and the Peering's status.
func (m *mailbox) refusalsChanged() {
	m.outbox.AddAfter(ofMissing(), lookAgain)
	if changed := m.current().Changed; changed != nil {
		changed()
	}
}

func (m *mailbox) work(ctx context.Context) bool {
	key, quit := m.outbox.Get()
	if quit {
		return false
	}
	defer m.outbox.Done(key)
	if !m.synced() || !m.exchange.synced() {
		m.outbox.AddAfter(key, lookAgain)
		return true
	}
	bounded, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()
	send := func(ctx context.Context) error { return m.send(ctx, key) }
	if key == ofMissing() {
		send = m.sendMissing
	}
	err := send(bounded)
	if ctx.Err() != nil {
		return true
	}
	if m.note(key, err) && key != ofMissing() {
		m.exchange.queue.Add(key) // the ServiceExport says it
	}
	if err != nil {
		m.outbox.AddRateLimited(key)
	} else {
		m.outbox.Forget(key)
	}
	return true
}

// note remembers why an export is not at the peer, and says whether that is something else than before.
func (m *mailbox) note(key types.NamespacedName, err error) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	before := m.failed[key]
	if err == nil {
		delete(m.failed, key)
		return before != ""
	}
	m.failed[key] = brief(err)
	return before != m.failed[key]
}

func (m *mailbox) failure(key types.NamespacedName) string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.failed[key]
}

// wanted is the letter that the peer should have of a Service, and how many endpoints it omits. It is nil if the peer should have none, also with an
// error: an outdated letter would keep stale endpoints ready there.
func (m *mailbox) wanted(key types.NamespacedName) (letter *corev1.ConfigMap, omitted int, err error) {
	p := m.current()
	wish, ok := m.exchange.exports.Get(key.Namespace, key.Name)
	if !ok || wish.DeletionTimestamp != nil {
		return nil, 0, nil
	}
	export, refusal := m.exchange.own(wish)
	if gets, _ := m.gets(wish); !gets || refusal != nil {
		return nil, 0, nil
	}
	text, omitted, err := encode(export)
	if err != nil {
		return nil, 0, err
	}
	ours, _ := p.Place.sides()
	return &corev1.ConfigMap{
		ObjectMeta: metav1.ObjectMeta{
			Namespace: p.Place.Namespace, Name: letterName(key, ours), Labels: map[string]string{v1alpha1.LabelExchange: ours},
			Annotations: map[string]string{v1alpha1.AnnotationExchanged: key.String()},
		},
		Data: map[string]string{letterKey: text},
	}, omitted, nil
}

// means says whether Services of a namespace are exchanged with the peer.
func (m *mailbox) means(namespace string) bool {
	return clusterset.Exchanged(m.current().Namespaces, namespace) && !m.exchange.ofTenant(namespace)
}

// sent says whether the peer knows of a Service what it should, and how many endpoints that omits.
func (m *mailbox) sent(key types.NamespacedName) (ok bool, omitted int) {
	if !m.synced() {
		return false, 0
	}
	want, omitted, err := m.wanted(key)
	ours, _ := m.current().Place.sides()
	have := m.letter(key, ours)
	return err == nil && (want == nil && have == nil || want != nil && have != nil && have.Data[letterKey] == want.Data[letterKey]), omitted
}

// send has the peer know of a Service what it should.
func (m *mailbox) send(ctx context.Context, key types.NamespacedName) error {
	p := m.current()
	want, _, invalid := m.wanted(key)
	var err error
	ours, _ := p.Place.sides()
	letters, have := p.Place.Client.CoreV1().ConfigMaps(p.Place.Namespace), m.letter(key, ours)
	switch {
	case want == nil && have == nil, want != nil && have != nil && have.Data[letterKey] == want.Data[letterKey]:
	case want == nil:
		err = ignore(letters.Delete(ctx, have.Name, metav1.DeleteOptions{Preconditions: &metav1.Preconditions{UID: ptr.To(have.UID)}}), apierrors.IsNotFound)
	case have == nil:
		_, err = letters.Create(ctx, want, metav1.CreateOptions{FieldManager: v1alpha1.FieldManager})
		err = ignore(err, apierrors.IsAlreadyExists) // it comes as an event
	default:
		_, err = letters.Update(ctx, want, metav1.UpdateOptions{FieldManager: v1alpha1.FieldManager})
	}
	if err != nil {
		return fmt.Errorf("tell peer %s of Service %s: %w", m.name, key, err)
	}
	return invalid
}

// ignore drops errors that say that what was wanted is so already.
func ignore(err error, fine func(error) bool) error {
	if fine(err) {
		return nil
	}
	return err
}
