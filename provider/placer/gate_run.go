package placer

import (
	"context"
	"encoding/json"
	"fmt"
	"hash/fnv"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	"k8s.io/utils/clock"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement/migration"
)

// gateRequestTimeout limits the probe of the gates before a Migration starts, and each Prometheus query.
const gateRequestTimeout = 5 * time.Second

// gateRunner evaluates the gates of Migrations, each in its own goroutine. Its methods must be called from one
// goroutine.
type gateRunner struct {
	client kubernetes.Interface
	http   *http.Client
	clock  clock.Clock
	runs   map[types.UID]*gateRun
	wg     sync.WaitGroup
}

// gateRun is the evaluation of a gate for one soak period.
type gateRun struct {
	key    string // see gateKey
	cancel context.CancelFunc

	mu   sync.Mutex
	view migration.GateView // guarded by mu
}

func (r *gateRun) setView(v migration.GateView) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.view = v
}

func newGateRunner(cfg Config) *gateRunner {
	return &gateRunner{client: cfg.Client, clock: cfg.Clock, runs: map[types.UID]*gateRun{}, http: &http.Client{
		// Services balance by connection, so each request uses a new one. A redirect counts as the response.
		Transport:     &http.Transport{DisableKeepAlives: true},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
}

// gateKey identifies a soak period by its step, start time and gate, so that editing the gate restarts the soak. The
// key is valid in an object name.
func gateKey(mg *v1alpha1.Migration) string {
	if mg.Status.Phase != v1alpha1.MigrationGating || mg.Status.ReadyTime == nil {
		return ""
	}
	gate, _ := json.Marshal(mg.Spec.Gate) // cannot fail: the gate was decoded from JSON
	h := fnv.New32a()
	_, _ = fmt.Fprintf(h, "%d %s", mg.Status.ReadyTime.Unix(), gate)
	return fmt.Sprintf("%d-%x", mg.Status.Step, h.Sum32())
}

// view returns the gate's result for the current soak period. restarted is true if no run exists for that period.
func (g *gateRunner) view(mg *v1alpha1.Migration) (v migration.GateView, restarted bool) {
	key := gateKey(mg)
	if key == "" {
		return v, false
	}

	r := g.runs[mg.UID]
	if r == nil || r.key != key {
		return v, true
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	return r.view, false
}

// sync starts a run for the current soak period, and stops the run of any other period.
func (g *gateRunner) sync(ctx context.Context, mg *v1alpha1.Migration) {
	key := gateKey(mg)
	if r := g.runs[mg.UID]; r != nil && r.key == key {
		return
	}

	g.stop(mg.UID)
	if key == "" {
		return
	}

	ctx, cancel := context.WithCancel(ctx)
	r := &gateRun{key: key, cancel: cancel}
	g.runs[mg.UID] = r
	g.wg.Go(func() {
		defer cancel()
		g.evaluate(ctx, mg, r)
	})
}

func (g *gateRunner) stop(uid types.UID) {
	if r := g.runs[uid]; r != nil {
		r.cancel()
		delete(g.runs, uid)
	}
}

// prune stops the runs of Migrations that are not in live.
func (g *gateRunner) prune(live map[types.UID]bool) {
	for uid := range g.runs {
		if !live[uid] {
			g.stop(uid)
		}
	}
}

// shutdown stops all runs and waits for them.
func (g *gateRunner) shutdown() {
	g.prune(nil)
	g.wg.Wait()
}

// evaluate runs the checks of a gate in order and publishes the combined result. The HTTP check runs during the soak,
// the others after it.
func (g *gateRunner) evaluate(ctx context.Context, mg *v1alpha1.Migration, r *gateRun) {
	until := mg.Status.ReadyTime.Add(migration.Soak(&mg.Spec))
	results := []string{fmt.Sprintf("its pods were Ready for %s", migration.Soak(&mg.Spec))}
	for _, check := range []struct {
		run     func(context.Context, *v1alpha1.Migration, time.Time) (migration.GateView, bool)
		pending string // the message while a slow check runs, or ""
	}{{g.checkHTTP, ""}, {g.checkPrometheus, ""}, {g.checkJob, jobPendingMessage(mg)}} {
		if check.pending != "" {
			r.setView(migration.GateView{Why: strings.Join(slices.Concat(results[1:], []string{check.pending}), "; ")})
		}

		v, configured := check.run(ctx, mg, until)
		if ctx.Err() != nil {
			return
		}
		if v.State == migration.GateFails {
			r.setView(v)
			return
		}
		if configured {
			results = append(results, v.Why)
			r.setView(migration.GateView{Why: strings.Join(results[1:], "; ")})
		}
	}
	r.setView(migration.GateView{State: migration.GateHolds, Why: strings.Join(results, "; ")})
}

// sleepUntil waits until a time. It returns false if ctx is done first.
func (g *gateRunner) sleepUntil(ctx context.Context, until time.Time) bool {
	remaining := until.Sub(g.clock.Now())
	if remaining <= 0 {
		return ctx.Err() == nil
	}
	select {
	case <-ctx.Done():
		return false
	case <-g.clock.After(remaining):
		return true
	}
}

// probe returns a refusal for each gate endpoint that does not work. It runs before a Migration starts.
func (g *gateRunner) probe(ctx context.Context, mg *v1alpha1.Migration) []string {
	ctx, cancel := context.WithTimeout(ctx, gateRequestTimeout)
	defer cancel()

	var out []string
	if h := mg.Spec.Gate.HTTP; h != nil {
		if _, err := g.get(ctx, h.URL); err != nil {
			out = append(out, fmt.Sprintf("the gate's url cannot be reached from Spillway: %v; use a reachable URL", err))
		}
	}
	if p := mg.Spec.Gate.Prometheus; p != nil {
		if _, err := g.query(ctx, p); err != nil && !isNoNumber(err) {
			out = append(out, fmt.Sprintf("the gate's Prometheus does not answer the query: %v; correct its url or the query", err))
		}
	}

	return out
}
