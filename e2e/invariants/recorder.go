package invariants

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"

	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Cluster is a cluster that a Recorder observes.
type Cluster struct {
	Name string
	// Kube must not use a link that the test cuts.
	Kube kubernetes.Interface
	// AuditLog is the path of the API server's audit log.
	AuditLog string
}

// Recorder records a History. It is safe for concurrent use.
type Recorder struct {
	namespaces []string
	cancel     context.CancelFunc
	watches    sync.WaitGroup

	mu      sync.Mutex // guards history
	history History

	auditMu sync.Mutex // guards the fields below. It is not mu, because a delayed watch would record wrong times
	logs    []*auditLog
	writes  []Write
}

// Start records some namespaces of home, and their twins, until Stop. It returns once existing objects are recorded.
func Start(ctx context.Context, namespaces []string, home Cluster, providers ...Cluster) (*Recorder, error) {
	r := &Recorder{namespaces: namespaces}
	for _, c := range append([]Cluster{home}, providers...) {
		file, err := os.Stat(c.AuditLog)
		if err != nil {
			return nil, fmt.Errorf("find the audit log of %s: %w", c.Name, err)
		}
		r.logs = append(r.logs, &auditLog{cluster: c.Name, path: c.AuditLog, offset: file.Size()})
	}

	ctx, r.cancel = context.WithCancel(ctx)
	kube := home.Kube
	watch(ctx, r, informer.ListWatch(kube, kube.AppsV1().Deployments(""), nil), r.history.recordDeployment)
	watch(ctx, r, informer.ListWatch(kube, kube.AppsV1().StatefulSets(""), nil), r.history.recordStatefulSet)
	watch(ctx, r, informer.ListWatch(kube, kube.PolicyV1().PodDisruptionBudgets(""), nil), r.history.recordBudget)

	r.watchPods(ctx, home, &r.history.Pods)
	for _, c := range providers {
		r.watchPods(ctx, c, &r.history.Twins)
	}

	if err := ctx.Err(); err != nil {
		r.Stop()
		return nil, err
	}
	return r, nil
}

// Stop ends the recording.
func (r *Recorder) Stop() {
	r.cancel()
	r.watches.Wait()
}

// Waive adds a Waiver.
func (r *Recorder) Waive(w Waiver) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.history.Waivers = append(r.history.Waivers, w)
}

// Objects returns the history without Writes. That is cheaper, and enough for StateOf and CheckConverged.
func (r *Recorder) Objects() *History {
	r.mu.Lock()
	defer r.mu.Unlock()
	h := r.history
	return &History{
		Now: time.Now(), Pods: slices.Clone(h.Pods), Twins: slices.Clone(h.Twins),
		Workloads: slices.Clone(h.Workloads), Budgets: slices.Clone(h.Budgets), Waivers: slices.Clone(h.Waivers),
	}
}

// History returns the whole history so far.
func (r *Recorder) History() (*History, error) {
	h := r.Objects()

	r.auditMu.Lock()
	defer r.auditMu.Unlock()

	for _, log := range r.logs {
		writes, err := log.read()
		if err != nil {
			return nil, fmt.Errorf("read the audit log of %s: %w", log.cluster, err)
		}
		r.writes = append(r.writes, writes...)
	}

	h.Writes = slices.Clip(r.writes)
	return h, nil
}

// change is one watch event.
type change struct {
	at      time.Time
	deleted bool
}

type object interface {
	comparable
	informer.Object
}

// watch calls record, with r.mu held, for each change in the recorded namespaces. It returns when the watch has synced.
func watch[T object](ctx context.Context, r *Recorder, source cache.ListerWatcher, record func(T, change)) {
	var none T
	changed := func(before, now T) {
		either := cmp.Or(now, before)
		namespace := cmp.Or(either.GetAnnotations()[v1alpha1.AnnotationOriginNamespace], either.GetNamespace())
		if !slices.Contains(r.namespaces, namespace) {
			return
		}

		r.mu.Lock()
		defer r.mu.Unlock()

		if before != none && (now == none || now.GetUID() != before.GetUID()) {
			record(before, change{at: time.Now(), deleted: true})
		}
		if now != none {
			record(now, change{at: time.Now()})
		}
	}

	objects := informer.New(informer.Options[T]{Name: fmt.Sprintf("%T", none), ListWatch: source, Changed: changed})
	r.watches.Go(func() { objects.Run(ctx) })
	select {
	case <-objects.Synced():
	case <-ctx.Done():
	}
}

func (r *Recorder) watchPods(ctx context.Context, cluster Cluster, pods *[]*Pod) {
	source := informer.ListWatch(cluster.Kube, cluster.Kube.CoreV1().Pods(""), nil)
	watch(ctx, r, source, func(pod *corev1.Pod, c change) { *pods = recordPod(*pods, cluster.Name, pod, c) })
}

// recordPod replaces the pod's entry instead of changing it, because earlier histories share the entry.
func recordPod(pods []*Pod, cluster string, pod *corev1.Pod, c change) []*Pod {
	entry := &Pod{Pod: pod, Cluster: cluster}
	if i := slices.IndexFunc(pods, func(p *Pod) bool { return p.UID == pod.UID }); i < 0 {
		pods = append(pods, entry)
	} else {
		entry.Versions = slices.Clone(pods[i].Versions)
		entry.Versions[len(entry.Versions)-1].Until = c.at
		pods[i] = entry
	}

	if !c.deleted {
		entry.Versions = append(entry.Versions, PodVersion{Period{From: c.at}, pod})
	}
	return pods
}

func (h *History) recordDeployment(d *appsv1.Deployment, c change) {
	w := Workload{
		Kind: "Deployment", Namespace: d.Namespace, Name: d.Name, Selector: d.Spec.Selector,
		Replicas: int(*d.Spec.Replicas), MaxUnavailable: 1,
	}

	if rolling := d.Spec.Strategy.RollingUpdate; rolling != nil {
		w.MaxUnavailable = scaled(rolling.MaxUnavailable, w.Replicas, false)
	}
	h.recordWorkload(w, c)
}

func (h *History) recordStatefulSet(s *appsv1.StatefulSet, c change) {
	h.recordWorkload(Workload{
		Kind: "StatefulSet", Namespace: s.Namespace, Name: s.Name, Selector: s.Spec.Selector,
		Replicas: int(*s.Spec.Replicas), MaxUnavailable: 1,
	}, c)
}

func (h *History) recordWorkload(w Workload, c change) {
	w.From = c.at
	if c.deleted {
		w.Replicas = 0
	}

	for i, old := range h.Workloads {
		if old.Until.IsZero() && old.Kind == w.Kind && old.Namespace == w.Namespace && old.Name == w.Name {
			h.Workloads[i].Until = c.at
		}
	}
	h.Workloads = append(h.Workloads, w)
}

func (h *History) recordBudget(b *policyv1.PodDisruptionBudget, c change) {
	current := slices.IndexFunc(h.Budgets, func(old Budget) bool { return old.UID == b.UID && old.Until.IsZero() })
	if current >= 0 {
		if !c.deleted && h.Budgets[current].Generation == b.Generation {
			return
		}
		h.Budgets[current].Until = c.at
	}

	if !c.deleted {
		h.Budgets = append(h.Budgets, Budget{Period{From: c.at}, b})
	}
}
