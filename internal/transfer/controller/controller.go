// Package controller runs VolumeTransfers in the leader. It reads the facts of package transfer, and makes the request
// that Plan returns.
//
// It caches only VolumeTransfers. Everything else is read live and polled, because a stale cache must never count as
// proof, and because a cluster without transfers should not pay for watches.
package controller

import (
	"cmp"
	"context"
	"sync"
	"time"

	"go.uber.org/zap"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/tools/record"
	"k8s.io/client-go/util/workqueue"

	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/internal/runtime/metrics"
	"github.com/spillway-dev/spillway/internal/transfer"
	"github.com/spillway-dev/spillway/internal/transfer/movers"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/peering/v1alpha1/client"
)

const (
	// passTimeout bounds the reads of a pass, and its write. queryTimeout bounds a request to the movers or to a peer.
	passTimeout  = 30 * time.Second
	queryTimeout = 10 * time.Second
	// progressInterval is the minimum time between status writes that only report progress.
	progressInterval = 2 * time.Second

	indexPVC = "pvc" // indexes transfers by the UIDs of their PVCs
)

// Config has the dependencies of a Controller.
type Config struct {
	Client     kubernetes.Interface
	Transfers  client.VolumeTransfers
	Peerings   client.Peerings
	Migrations func(namespace string) client.Migrations
	Movers     movers.Interface
	// Tenant returns a client for a peer, and the tenant namespace of a local namespace. It must not block.
	Tenant func(peer, namespace string) (kubernetes.Interface, string, error)
	Events record.EventRecorder
	Log    *zap.Logger
}

// Controller runs all VolumeTransfers of a cluster.
type Controller struct {
	cfg       Config
	transfers *informer.Cache[*v1alpha1.VolumeTransfer]
	queue     workqueue.TypedRateLimitingInterface[string]
	paces     sync.Map // the *pace of each transfer, by name
}

// pace is what the controller remembers about a transfer. It only affects timing.
type pace struct {
	step       string    // describes the last step
	stepTime   time.Time // of the last write that was not optional
	statusTime time.Time // of the last status write
	// podsResourceVersion is that of the last list of pods that status.pods accounts for.
	podsResourceVersion string
}

func (c *Controller) paceOf(name string) *pace {
	stored, _ := c.paces.LoadOrStore(name, &pace{stepTime: time.Now()})
	return stored.(*pace)
}

// New returns a Controller. Call Run to start it.
func New(cfg Config) *Controller {
	cfg.Log = cfg.Log.Named("transfers")
	c := &Controller{cfg: cfg, queue: workqueue.NewTypedRateLimitingQueueWithConfig(
		workqueue.NewTypedItemExponentialFailureRateLimiter[string](5*time.Millisecond, 5*time.Second),
		workqueue.TypedRateLimitingQueueConfig[string]{Name: "transfers", MetricsProvider: metrics.Queues{}},
	)}
	c.transfers = informer.New(informer.Options[*v1alpha1.VolumeTransfer]{
		Name:      "VolumeTransfers",
		ListWatch: informer.IfServed(informer.ListWatch(cfg.Client, cfg.Transfers, nil)),
		Indexers: cache.Indexers{indexPVC: func(obj any) (uids []string, _ error) {
			for _, pvc := range obj.(*v1alpha1.VolumeTransfer).Spec.PVCs {
				uids = append(uids, string(pvc.UID))
			}
			return uids, nil
		}},
		Changed: c.onChange,
	})
	return c
}

// onChange enqueues a transfer. A new phase also concerns the other transfers of its PVCs.
func (c *Controller) onChange(before, after *v1alpha1.VolumeTransfer) {
	t := cmp.Or(after, before)
	c.queue.Add(t.Name)
	if before != nil && after != nil && before.Status.Phase == after.Status.Phase {
		return
	}
	for _, pvc := range t.Spec.PVCs {
		for _, other := range c.transfers.Index(indexPVC, string(pvc.UID)) {
			c.queue.Add(other.Name)
		}
	}
}

// Run blocks until ctx is done and all passes have ended. Each pass has its own goroutine, so that transfers that wait
// for an unresponsive peer delay no other. The queue hands out a name only once at a time.
func (c *Controller) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	defer scraped.Add(c.collectMetrics)()

	wg.Go(func() {
		defer c.queue.ShutDown()
		c.transfers.Run(ctx)
	})

	for {
		name, shutdown := c.queue.Get()
		if shutdown {
			return
		}

		wg.Go(func() {
			defer c.queue.Done(name)
			err := c.reconcile(ctx, name)
			if err == nil || ctx.Err() != nil {
				return
			}
			if !isOutdated(err) {
				c.cfg.Log.Warn("cannot reconcile VolumeTransfer", zap.String("name", name), zap.Error(err))
			}
			c.queue.AddRateLimited(name)
		})
	}
}

// isOutdated reports whether a write failed only because the object has changed since it was read.
func isOutdated(err error) bool { return apierrors.IsConflict(err) || apierrors.IsAlreadyExists(err) }

// reconcile makes one pass, and schedules the next.
func (c *Controller) reconcile(ctx context.Context, name string) error {
	getCtx, cancel := context.WithTimeout(ctx, passTimeout)
	defer cancel()

	t, err := orNil(c.cfg.Transfers.Get(getCtx, name, metav1.GetOptions{}))
	if err != nil {
		return err
	}
	if t == nil {
		c.paces.Delete(name)
		c.queue.Forget(name)
		return nil
	}

	p := c.paceOf(name)
	step, err := c.plan(getCtx, t)
	if err == nil {
		err = c.take(ctx, step, p)
	}
	if err != nil {
		if !isOutdated(err) {
			_ = c.take(ctx, transfer.PlanError(t, err), p) // the first error is the one to log
		}
		return err
	}

	previous := p.step
	p.step = describe(step)
	switch {
	case step.Kind == transfer.Wait || step.Optional:
		c.queue.Forget(name)
		if interval := pollInterval(t, time.Since(p.stepTime)); interval > 0 || step.Optional {
			c.queue.AddAfter(name, cmp.Or(interval, progressInterval))
		}
	case p.step == previous: // something may be undoing the write
		c.queue.AddRateLimited(name)
	default:
		c.queue.Forget(name)
		c.queue.Add(name)
	}

	return nil
}

// take performs a step, unless it only reports progress and the status was written a moment ago.
func (c *Controller) take(ctx context.Context, step transfer.Step, p *pace) error {
	if step.Kind == transfer.Wait || (step.Optional && time.Since(p.statusTime) < progressInterval) {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, passTimeout)
	defer cancel()

	if err := c.write(ctx, step); err != nil {
		return err
	}
	if !step.Optional {
		p.stepTime = time.Now()
	}
	if step.Kind == transfer.PatchStatus {
		p.statusTime = time.Now()
		c.announce(step.Old.(*v1alpha1.VolumeTransfer), step.Object.(*v1alpha1.VolumeTransfer))
	}

	return nil
}

// pollInterval returns when to look again at a transfer that has been waiting for a while, or 0 for never. While the
// pod is down, polling adds at most a tenth to each wait.
func pollInterval(t *v1alpha1.VolumeTransfer, waited time.Duration) time.Duration {
	switch t.Status.Phase {
	case v1alpha1.TransferStopping, v1alpha1.TransferFencing, v1alpha1.TransferFinalizing, v1alpha1.TransferSwitching,
		v1alpha1.TransferAborting:
		return min(max(waited/10, 50*time.Millisecond), time.Second)
	case v1alpha1.TransferAborted, v1alpha1.TransferReleased: // waiting for the deletion of the Migration
		return min(max(waited/10, time.Second), time.Minute)
	case v1alpha1.TransferCompleted:
		if !t.Spec.Release && !t.Status.HasPods() {
			return 0
		}
	}

	return min(max(waited/10, 250*time.Millisecond), progressInterval)
}
