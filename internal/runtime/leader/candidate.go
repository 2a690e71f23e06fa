package leader

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"runtime/pprof"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/leaderelection"
	"k8s.io/client-go/tools/leaderelection/resourcelock"
)

const (
	leaseDuration = 15 * time.Second // an unresponsive leader is replaced after this time
	renewDeadline = 10 * time.Second
	retryPeriod   = 2 * time.Second
	// stopTimeout is how long the work may take to stop after the Lease is lost, before another replica can acquire it.
	// The Lease counts as lost once renewals have failed for renewDeadline, starting retryPeriod after the last
	// successful one.
	stopTimeout = leaseDuration - renewDeadline - retryPeriod
	// releaseTimeout bounds the release of the Lease.
	releaseTimeout = 5 * time.Second
	// healthzTimeout is how long after its Lease has expired a leader that has not stopped becomes unhealthy.
	healthzTimeout = 5 * time.Second
)

// Config configures a Candidate.
type Config struct {
	Client kubernetes.Interface
	// Namespace and Lease name the Lease. Identity names this replica; in a cluster, it must be the name of the
	// replica's pod in Namespace. A replica that restarts with the same Identity while it holds the Lease resumes
	// immediately.
	Namespace, Lease, Identity string
	// Port is the port on which the pods of all replicas serve Path. Zero disables fast takeover, for replicas that are
	// not pods.
	Port uint16
	Log  *zap.Logger
}

// ErrStuck is returned by Run if the work does not stop after the Lease is lost. The process must then exit.
var ErrStuck = errors.New("the controllers did not stop after the Lease was lost")

// Candidate is one replica in the election. Create it with New and call Run once.
type Candidate struct {
	cfg    Config
	health *leaderelection.HealthzAdaptor
	log    *zap.Logger
	dial   func(ctx context.Context, network, address string) (net.Conn, error) // connects to the leader

	mu       sync.Mutex
	termDone chan struct{} // guarded by mu; nil unless this replica leads; closed when the term ends
	waiters  int           // guarded by mu; number of requests that wait for the term to end
	leaderIP string        // guarded by mu; see Leader
}

// New returns a Candidate that joins the election when Run is called.
func New(cfg Config) *Candidate {
	return &Candidate{cfg: cfg, health: leaderelection.NewLeaderHealthzAdaptor(healthzTimeout), log: cfg.Log,
		dial: (&net.Dialer{Timeout: dialTimeout}).DialContext}
}

// Healthy returns an error if this replica leads and has failed to renew its Lease for longer than the lease duration.
func (c *Candidate) Healthy(r *http.Request) error { return c.health.Check(r) }

// Run calls work whenever this replica becomes the leader, until ctx is done or work returns an error. Unless it
// returns ErrStuck, work has stopped and the Lease has been released when it returns.
func (c *Candidate) Run(ctx context.Context, work func(context.Context) error) error {
	for ctx.Err() == nil {
		t := &term{candidate: c, work: work, parent: ctx, done: make(chan struct{})}
		if err := t.run(); err != nil {
			return err
		}
		if t.lock.hasAcquired() && ctx.Err() == nil {
			c.log.Warn("standing by: another replica has the Lease, or it could not be renewed in time")
		}
	}
	return nil
}

// term is one attempt to acquire the Lease and, if that succeeds, the work that follows.
type term struct {
	candidate *Candidate
	work      func(context.Context) error
	parent    context.Context
	lock      *observedLock
	stop      context.CancelFunc // stops the election, including the renewals
	done      chan struct{}      // closed when work has returned, if it was started
	err       error              // the result of work; written before done is closed
}

// run acquires the Lease, runs the work and releases the Lease.
func (t *term) run() error {
	c := t.candidate
	// The election outlives the parent context, so that the Lease is renewed until the work has stopped.
	electionCtx, stop := context.WithCancel(context.WithoutCancel(t.parent))
	defer stop()

	t.stop = stop
	t.lock = &observedLock{Interface: &resourcelock.LeaseLock{
		LeaseMeta:  metav1.ObjectMeta{Namespace: c.cfg.Namespace, Name: c.cfg.Lease},
		Client:     c.cfg.Client.CoordinationV1(),
		LockConfig: resourcelock.ResourceLockConfig{Identity: c.cfg.Identity},
	}, onLost: stop}

	elector, err := leaderelection.NewLeaderElector(leaderelection.LeaderElectionConfig{
		Lock: t.lock, Name: c.cfg.Lease,
		LeaseDuration: leaseDuration, RenewDeadline: renewDeadline, RetryPeriod: retryPeriod,
		WatchDog:  c.health,
		Callbacks: leaderelection.LeaderCallbacks{OnStartedLeading: t.lead, OnStoppedLeading: func() {}, OnNewLeader: t.logNewLeader},
	})
	if err != nil {
		return fmt.Errorf("create leader elector for Lease %s: %w", c.cfg.Lease, err)
	}

	c.health.SetLeaderElection(elector)
	defer context.AfterFunc(t.parent, func() {
		if !t.lock.hasAcquired() {
			stop()
		}
	})()

	var wg sync.WaitGroup
	wg.Go(func() {
		if c.follow(electionCtx, t.lock.hasAcquired) {
			stop() // the next term tries to acquire the Lease immediately
		}
	})

	elector.Run(electionCtx)
	stop()
	wg.Wait()
	if t.lock.hasAcquired() {
		select {
		case <-t.done:
		case <-time.After(stopTimeout):
			var stacks strings.Builder
			_ = pprof.Lookup("goroutine").WriteTo(&stacks, 1) // writing to a Builder cannot fail
			c.log.Error("work has not stopped after the Lease was lost", zap.String("goroutines", stacks.String()))
			return ErrStuck
		}
	} else if t.parent.Err() == nil {
		return nil
	}

	c.release(context.WithoutCancel(t.parent)) // a cancelled attempt to acquire the Lease may have succeeded
	c.endTerm()
	return t.err
}

// lead is called when this replica has acquired the Lease. leaderCtx is cancelled when it loses the Lease.
func (t *term) lead(leaderCtx context.Context) {
	defer close(t.done)
	defer t.stop()

	ctx, cancel := context.WithCancel(t.parent)
	defer cancel()
	defer context.AfterFunc(leaderCtx, cancel)()

	if ctx.Err() != nil || leaderCtx.Err() != nil {
		return
	}

	t.candidate.beginTerm()
	t.candidate.log.Info("leading", zap.String("identity", t.candidate.cfg.Identity))
	t.err = t.work(ctx)
}

func (t *term) logNewLeader(leader string) {
	if leader != "" && leader != t.candidate.cfg.Identity {
		t.candidate.log.Info("another replica leads", zap.String("leader", leader))
	}
}

func (c *Candidate) beginTerm() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.termDone = make(chan struct{})
}

// endTerm completes the requests that wait for the term to end.
func (c *Candidate) endTerm() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.termDone != nil {
		close(c.termDone)
	}
	c.termDone = nil
}

// release releases the Lease if this replica still holds it. The work must have stopped. If the release fails, the
// Lease expires.
func (c *Candidate) release(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, releaseTimeout)
	defer cancel()
	leases := c.cfg.Client.CoordinationV1().Leases(c.cfg.Namespace)
	lease, err := leases.Get(ctx, c.cfg.Lease, metav1.GetOptions{})
	if err == nil && holder(lease) == c.cfg.Identity {
		err = clearHolder(ctx, leases, lease)
	}
	if err != nil {
		c.log.Warn("cannot release the Lease; it has to expire", zap.Error(err))
	}
}

// observedLock wraps the election's lock. It calls onLost as soon as another replica holds the Lease that this one had
// acquired; the elector alone would keep trying for renewDeadline.
type observedLock struct {
	resourcelock.Interface
	onLost func()

	mu   sync.Mutex
	held bool // guarded by mu
}

// hasAcquired reports whether the Lease was acquired in this term, even if it has since been lost.
func (l *observedLock) hasAcquired() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.held
}

func (l *observedLock) recordWrite(err error) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.held = l.held || err == nil
	return err
}

// Get implements [resourcelock.Interface].
func (l *observedLock) Get(ctx context.Context) (*resourcelock.LeaderElectionRecord, []byte, error) {
	record, raw, err := l.Interface.Get(ctx)
	if err == nil && record.HolderIdentity != l.Identity() && l.hasAcquired() {
		l.onLost()
	}
	return record, raw, err
}

// Create implements [resourcelock.Interface].
func (l *observedLock) Create(ctx context.Context, record resourcelock.LeaderElectionRecord) error {
	return l.recordWrite(l.Interface.Create(ctx, record))
}

// Update implements [resourcelock.Interface].
func (l *observedLock) Update(ctx context.Context, record resourcelock.LeaderElectionRecord) error {
	return l.recordWrite(l.Interface.Update(ctx, record))
}
