package cached

import (
	"context"
	"slices"
	"sync"
	"time"

	utilruntime "k8s.io/apimachinery/pkg/util/runtime"
	"k8s.io/client-go/dynamic"

	"github.com/spillway-dev/spillway/internal/rules/cnipolicy"
)

const (
	// discoveryInterval is how long a new CRD can go unnoticed. Watching CRDs instead would need access to all of them.
	discoveryInterval      = 15 * time.Second
	discoveryRetryInterval = time.Second
)

// cniPolicies has a watch for each kind of package cnipolicy that the cluster serves, and none for the others.
type cniPolicies struct {
	discover func(context.Context) ([]cnipolicy.Kind, error)
	client   dynamic.Interface
	changed  func(namespace string) // metav1.NamespaceAll stands for every namespace

	mu      sync.Mutex
	watches map[cnipolicy.Kind]*cniWatch // nil before the first discovery
	initial []*cniWatch                  // of the first discovery
}

func (c *cniPolicies) run(ctx context.Context) {
	if c.discover == nil {
		return
	}

	var running sync.WaitGroup
	defer running.Wait()

	for {
		interval := discoveryRetryInterval
		kinds, err := c.discover(ctx)
		if err == nil {
			interval = discoveryInterval
			c.setKinds(ctx, kinds, &running)
		} else if ctx.Err() == nil {
			utilruntime.HandleErrorWithContext(ctx, err, "cannot discover the kinds of network policies")
		}

		select {
		case <-ctx.Done():
			return
		case <-time.After(interval):
		}
	}
}

// setKinds starts and stops watches. A watch that works continues without its kind, because the discovery of an API server
// that has just started can be incomplete.
func (c *cniPolicies) setKinds(ctx context.Context, kinds []cnipolicy.Kind, running *sync.WaitGroup) {
	c.mu.Lock()
	defer c.mu.Unlock()

	isFirst := c.watches == nil
	if isFirst {
		c.watches = map[cnipolicy.Kind]*cniWatch{}
	}

	for kind, w := range c.watches {
		if !slices.Contains(kinds, kind) && w.state.Load() != watchCurrent {
			w.stop()
			delete(c.watches, kind)
		}
	}

	for _, kind := range kinds {
		if c.watches[kind] != nil {
			continue
		}

		watchCtx, stop := context.WithCancel(ctx)
		w := newCNIWatch(kind, c.client, c.changed, stop)
		c.watches[kind] = w
		running.Go(func() { w.run(watchCtx) })
		if isFirst {
			c.initial = append(c.initial, w)
		}
	}
}

// synced ignores the kinds that appear later, so that a new CRD does not interrupt the webhook.
func (c *cniPolicies) synced() bool {
	if c.discover == nil {
		return true
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	return c.watches != nil && !slices.ContainsFunc(c.initial, func(w *cniWatch) bool { return !w.reported.Load() })
}

// CNIPolicies implements state.Reader.
func (r *Reader) CNIPolicies(namespace string) (policies []cnipolicy.Policy) {
	r.cni.mu.Lock()
	defer r.cni.mu.Unlock()

	for _, w := range r.cni.watches {
		policies = append(policies, w.policies(namespace)...)
	}
	return policies
}
