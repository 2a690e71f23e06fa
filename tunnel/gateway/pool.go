//go:build linux

package gateway

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/spillway-dev/spillway/internal/runtime/recovery"
)

// ErrUnreachable is returned by a Fence that cannot be reached.
var ErrUnreachable = errors.New("fence is unreachable")

// Fence arbitrates slot ownership, even between gateways that cannot reach each other.
type Fence interface {
	// Take makes node the holder of the slot, regardless of the previous holder, and returns an epoch higher than any
	// it has returned for the slot. An error that wraps ErrUnreachable means that the fence was not reached. Any other
	// error means that another node won the race, and the call is retried. Calls for one slot are serialized, but calls
	// for different slots may be concurrent. Take is also called for a slot that node already holds.
	Take(ctx context.Context, slot int, node string) (epoch uint64, err error)
}

// NodeAddr is the address at which a node of the cluster can be joined.
type NodeAddr struct {
	Name string
	Addr netip.Addr
}

// Config configures a Pool.
type Config struct {
	// Node is the name of this node. It listens for members on Addr and Port, over UDP and TCP. All nodes use the same
	// port.
	Node string
	Addr netip.Addr
	Port uint16
	// Key is the encryption key that all nodes share: 16, 24 or 32 bytes.
	Key []byte
	// Gateway is whether this node is a gateway. It applies until SetCluster is called.
	Gateway bool
	// Fence issues epochs. A nil Fence is always unreachable.
	Fence Fence
	// Known are the holders from a previous run, indexed by slot. They are trusted until newer claims arrive.
	Known []Holder
	// Changed is called after Holders or Members have changed, never concurrently with itself. It may call the Pool.
	Changed func()
	Log     *zap.Logger

	transport  memberlist.Transport      // for tests
	canConnect func(netip.AddrPort) bool // for tests
}

// Member is a node in the pool.
type Member struct {
	Name    string
	Addr    netip.Addr
	Gateway bool
	// Slots are the slots that the member claims.
	Slots []int
}

// Pool is this node's membership in the gateway pool. It is safe for concurrent use.
type Pool struct {
	config       Config
	log          *zap.Logger
	recovery     *recovery.Reporter
	sampledLog   *zap.Logger   // logs a repeated message once a minute
	wake         chan struct{} // the table has changed
	publish      chan struct{} // this node's announcement has changed
	join         chan struct{} // there may be new nodes to join
	pingRequests chan message  // indirect pings that other members requested

	mu    sync.Mutex // mu guards table. It is never held while calling memberlist, which calls back under its own lock.
	table *slotTable
}

// New returns a Pool that does nothing until Run.
func New(c Config) *Pool {
	if c.Log == nil {
		c.Log = zap.NewNop()
	}
	if c.canConnect == nil {
		c.canConnect = canConnect
	}

	p := &Pool{
		config: c, log: c.Log, recovery: recovery.New(c.Log, "gossip"),
		sampledLog: c.Log.WithOptions(zap.WrapCore(func(core zapcore.Core) zapcore.Core {
			return zapcore.NewSamplerWithOptions(core, time.Minute, 1, 0)
		})),
		wake: make(chan struct{}, 1), publish: make(chan struct{}, 1), join: make(chan struct{}, 1), pingRequests: make(chan message, 16),
		table: newSlotTable(c.Node, c.Gateway, rand.Uint32()|1, time.Now()),
	}

	for slot, h := range c.Known {
		p.table.observe(slot, h, time.Now())
	}

	p.table.slots = min(len(c.Known), MaxSlots)
	return p
}

// SetCluster sets the names of the gateways, the addresses of all nodes and the number of slots. It is idempotent.
func (p *Pool) SetCluster(gateways []string, nodes []NodeAddr, slots int) {
	slots = min(max(slots, 0), MaxSlots)
	p.mu.Lock()
	t := p.table
	same := t.clusterKnown && t.slots == slots && slices.Equal(t.gateways, gateways) && slices.Equal(t.nodes, nodes)
	if !same {
		t.clusterKnown = true
		t.gateways = slices.Clone(gateways)
		t.nodes = slices.Clone(nodes)
		t.slots = slots
	}
	p.mu.Unlock()

	if same {
		return
	}

	signal(p.join)
	signal(p.wake)
}

// Holders returns the holder of each slot. An unresponsive holder is reported until it is replaced.
func (p *Pool) Holders() []Holder {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.table.holders(time.Now())
}

// Members returns the current members, starting with this node.
func (p *Pool) Members() []Member {
	p.mu.Lock()
	defer p.mu.Unlock()
	members := []Member{p.table.toMember(p.config.Node, p.config.Addr, p.table.announce())}
	for name, m := range p.table.members {
		members = append(members, p.table.toMember(name, m.addr, m.announced))
	}
	slices.SortFunc(members[1:], func(a, b Member) int { return strings.Compare(a.Name, b.Name) })
	return members
}

func (t *slotTable) toMember(name string, addr netip.Addr, a announcement) Member {
	m := Member{Name: name, Addr: addr, Gateway: t.isGateway(name)}
	for slot := range MaxSlots {
		if _, ok := a.claims[slot]; ok {
			m.Slots = append(m.Slots, slot)
		}
	}
	return m
}

// Drop releases a slot of this node that the fence has given to another node. This node backs off before it takes the
// slot again.
func (p *Pool) Drop(slot int) {
	p.updateTable(func(t *slotTable, now time.Time) { t.drop(slot, now) })
}

// Observe records the holder that the fence names. The holder is accepted if its epoch is the highest known, which keeps
// a node that is partitioned from the pool up to date. Otherwise, if this node holds the slot, it corrects the fence.
func (p *Pool) Observe(slot int, h Holder) {
	p.updateTable(func(t *slotTable, now time.Time) { t.observeFence(slot, h, now) })
}

// updateTable calls f under the lock and wakes the main loop.
func (p *Pool) updateTable(f func(t *slotTable, now time.Time)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f(p.table, time.Now())
	signal(p.wake)
}

// Run participates in the pool until ctx is cancelled. It then hands over its slots and leaves, which takes at most 0.2
// s. It returns an error if the pool cannot be opened.
func (p *Pool) Run(ctx context.Context) error {
	list, err := p.open()
	if err != nil {
		return fmt.Errorf("open gateway pool on %s port %d: %w", p.config.Addr, p.config.Port, err)
	}

	workerCtx, stop := context.WithCancel(context.WithoutCancel(ctx))
	r := &runner{Pool: p, list: list, gossip: make(chan struct{}, 1)}
	r.group.Go(func() { r.joinLoop(workerCtx) })
	r.group.Go(func() { r.monitorLoop(workerCtx) })
	r.group.Go(func() { r.publishLoop(workerCtx) })
	r.group.Go(func() { r.gossipLoop(workerCtx) })
	r.group.Go(func() { r.servePingRequests(workerCtx) })
	r.loop(ctx, workerCtx)

	leaveErr := r.leave()
	stop()
	r.group.Wait()
	if err := errors.Join(leaveErr, list.Shutdown()); err != nil {
		p.log.Debug("leave gateway pool", zap.Error(err))
	}
	return nil
}

func (p *Pool) open() (*memberlist.Memberlist, error) {
	tr := p.config.transport
	if tr == nil {
		socketTransport, err := newTransport(netip.AddrPortFrom(p.config.Addr, p.config.Port))
		if err != nil {
			return nil, err
		}
		tr = socketTransport
	}

	list, err := memberlist.Create(p.memberlistConfig(tr))
	if err != nil {
		return nil, errors.Join(err, tr.Shutdown())
	}
	return list, nil
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
