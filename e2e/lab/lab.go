//go:build linux

package lab

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/spillway-dev/spillway/e2e/lab/realnode"
)

// Lab is a set of running clusters. It is safe for concurrent use.
type Lab struct {
	opts      Options
	dir       string
	startedAt time.Time
	binaries  map[string]string
	clusters  []*Cluster
	real      *realNodes
	lock      *os.File
	attached  bool // another process owns the lab

	mu    sync.Mutex // guards state, procs, out, down
	state State
	procs []*Proc // started by Start, oldest first
	out   io.Writer
	down  bool
}

// Up starts the clusters and returns when all their nodes are Ready. It first removes labs whose owner has exited and
// builds missing binaries. On an error, or when ctx is done, it removes everything it created. The caller owns the lab
// and must call Down.
//
// The error is ErrInvalid, ErrExists, ErrNeedsRoot, or a startup failure with the tail of the component's log.
func Up(ctx context.Context, o Options) (*Lab, error) {
	o, err := o.withDefaults()
	if err != nil {
		return nil, err
	}
	if err := checkReal(o); err != nil {
		return nil, err
	}
	if err := Sweep(ctx); err != nil {
		fmt.Fprintf(o.Progress, "failed to remove an orphaned lab: %v\n", err)
	}

	binaries, err := Binaries(ctx, o.Progress, neededBinaries(o)...)
	if err != nil {
		return nil, err
	}

	others, err := versionedBinaries(ctx, o.Progress, o.otherVersions(versionedPrograms()))
	if err != nil {
		return nil, err
	}

	maps.Copy(binaries, others)
	real, err := prepareReal(ctx, o, binaries)
	if err != nil {
		return nil, err
	}

	l := &Lab{opts: o, dir: Dir(o.Name), startedAt: time.Now(), binaries: binaries, real: real, out: o.Progress}
	l.state = State{Name: o.Name, Owner: currentProcess(), Serve: o.Serve, Created: time.Now().UTC()}
	if l.lock, err = createStateDir(l.state); err != nil {
		return nil, err
	}

	if err := l.up(ctx); err != nil {
		if ctx.Err() != nil {
			// any other error is a result of the cancellation
			err = fmt.Errorf("start lab %s: %w", l.Name(), context.Cause(ctx))
		}
		return nil, errors.Join(err, l.Down(context.WithoutCancel(ctx)))
	}
	return l, nil
}

func neededBinaries(o Options) []string {
	names := []string{Etcd, APIServer, ControllerManager, Scheduler}
	if o.wantsSimulated() {
		names = append(names, Kwok)
	}
	if o.wantsReal() {
		names = append(names, realnode.Binaries()...)
		names = append(names, o.networkPrograms()...)
	}
	if o.wantsKarpenter() {
		names = append(names, Karpenter)
	}
	if o.wantsStorage() {
		names = append(names, CSIProvisioner, CSIResizer)
	}

	if o.wantsMetrics() {
		names = append(names, MetricsServer)
	}
	return names
}

func (l *Lab) up(ctx context.Context) error {
	if err := l.real.reserve(ctx); err != nil {
		return err
	}

	for i := range l.opts.Clusters {
		c, err := newCluster(ctx, l, i, l.real.apiAddress(i))
		l.clusters = append(l.clusters, c) // even if incomplete, so that Down closes it
		if err != nil {
			return err
		}
	}

	if err := l.recordClusters(); err != nil {
		return err
	}

	g, gctx := errgroup.WithContext(ctx)
	for _, c := range l.clusters {
		g.Go(func() error { return c.up(gctx) })
	}

	g.Go(func() error { return l.real.start(gctx, l) })
	if err := g.Wait(); err != nil {
		return err
	}

	for _, c := range l.clusters {
		if err := c.waitForStorage(ctx); err != nil {
			return err
		}
		if err := c.startCloud(ctx); err != nil {
			return err
		}
	}

	l.progress("lab %s: ready after %.1f s", l.Name(), time.Since(l.startedAt).Seconds())
	return l.updateState(func(s *State) { s.Ready = true })
}

// recordClusters writes the kubeconfig and records the clusters in the state.
func (l *Lab) recordClusters() error {
	var accesses []access
	var states []ClusterState
	for _, c := range l.clusters {
		accesses = append(accesses, c.proxied(), c.admin)
		states = append(states, ClusterState{
			Name: c.Name(), Server: c.admin.server, Proxy: c.proxied().server,
			PodCIDR: c.PodCIDR(), ServiceCIDR: c.ServiceCIDR(),
			Simulated: c.opts.simulatedCount(), Real: c.opts.Real, Network: c.opts.Network, Kubernetes: c.opts.version(),
		})
	}

	if err := writeKubeconfig(l.Kubeconfig(), accesses...); err != nil {
		return err
	}
	return l.updateState(func(s *State) { s.Clusters = states })
}

// Name returns the name of the lab.
func (l *Lab) Name() string { return l.opts.Name }

// Dir returns the lab's state directory, which contains log/, kubeconfig and state.json.
func (l *Lab) Dir() string { return l.dir }

// Kubeconfig returns the path of an admin kubeconfig with two contexts per cluster: NAME (through the proxy) and
// NAME-direct.
func (l *Lab) Kubeconfig() string { return filepath.Join(l.dir, "kubeconfig") }

// Cluster returns the named cluster, or nil if there is none.
func (l *Lab) Cluster(name string) *Cluster {
	for _, c := range l.clusters {
		if c.Name() == name {
			return c
		}
	}
	return nil
}

// Clusters returns the clusters in the order of Options.Clusters.
func (l *Lab) Clusters() []*Cluster { return l.clusters }

// Start runs a program as part of the lab. The process carries the lab's mark and logs to log/NAME.log in the state
// directory, and Down stops it before the clusters. ctx applies only to the start.
func (l *Lab) Start(ctx context.Context, spec Process) (*Proc, error) {
	if err := ctx.Err(); err != nil {
		return nil, fmt.Errorf("start %s: %w", spec.Name, err)
	}

	p, err := l.startProcess(spec)
	if err != nil {
		return nil, err
	}

	l.mu.Lock()
	defer l.mu.Unlock()

	l.procs = append(l.procs, p)
	return p, nil
}

func (l *Lab) startProcess(spec Process) (*Proc, error) {
	return startProcess(l.dir, l.Name(), spec, func(p *Proc) { l.recordProcess(p.spec.Name, p.run) })
}

// recordProcess updates the state's process list. The list is best effort, because cleanup relies on markEnv.
func (l *Lab) recordProcess(name string, r *run) {
	now := r.process
	now.Name = name
	_ = l.updateState(func(s *State) {
		for i, p := range s.Processes {
			if p.Name == name {
				s.Processes[i] = now
				return
			}
		}
		s.Processes = append(s.Processes, now)
	})
}

func (l *Lab) updateState(change func(*State)) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.down || l.attached {
		return nil
	}
	change(&l.state)
	if err := writeState(l.dir, l.state); err != nil {
		return fmt.Errorf("write the state of lab %s: %w", l.Name(), err)
	}
	return nil
}

func binaryPath(binaries map[string]string, name string) (string, error) {
	path, ok := binaries[name]
	if !ok {
		return "", fmt.Errorf("binary %s was not built", name)
	}
	return path, nil
}

// progress writes a line with the time since the start.
func (l *Lab) progress(format string, args ...any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	fmt.Fprintf(l.out, "%5.1f s  %s\n", time.Since(l.startedAt).Seconds(), fmt.Sprintf(format, args...))
}

// firstAddress returns the address of the kubernetes Service.
func firstAddress(cidr string) string {
	return netip.MustParsePrefix(cidr).Addr().Next().String() // checked in withDefaults
}
