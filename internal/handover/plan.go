// Package handover plans how a provider, the cloud, takes over a namespace of its consumer, home. The package is pure.
// Check refuses a handover or returns its Record, and Plan returns one write at a time, so that a command can stop after
// any of them, and then resume or roll back.
//
// The steps keep these invariants:
//   - A Service leads to the ready pods of both clusters, from either one.
//   - The claimRef of a PersistentVolume alone decides who mounts a disk. It passes through a fence, at which no pod may
//     use the disk.
//   - Disks are retained, and native PVCs name them, before any workload is copied.
//   - An ordinal, a Deployment that stops first, and a scheduled time of a CronJob run in at most one cluster.
package handover

import (
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// FieldManager is the field manager of all writes.
const FieldManager = "spillway-handover"

// Side is one of the two clusters.
type Side string

// Values of Side.
const (
	Home  Side = "home"
	Cloud Side = "cloud"
)

// Cluster is what was read from one cluster.
type Cluster struct {
	*Objects
	Peering *v1alpha1.Peering // for the other cluster
	Now     time.Time         // by its own clock
}

// Facts are the input of Check and Plan. The cloud's PersistentVolumes must have been read before its pods.
type Facts struct {
	Namespace   string
	Home, Cloud Cluster
	// Hidden reports whether twins cannot reach a Service of home.
	Hidden func(service, namespace string) bool
	// Manifests replace the objects of the same name at home. May be nil.
	Manifests *Objects
}

// Goal is what a command wants.
type Goal string

// Values of Goal.
const (
	Start    Goal = "start"
	Rollback Goal = "rollback"
	Finish   Goal = "finish"
)

// Action is the kind of a Step.
type Action string

// Values of Action.
const (
	Create Action = "create"
	Patch  Action = "patch" // from Old to Object, if Old is still current
	Delete Action = "delete"
	Wait   Action = "wait"
	Stop   Action = "stop" // the user has to act
	Done   Action = "done"
)

// Step is the next action of a handover.
type Step struct {
	Action      Action
	Stage       string // what the step works towards, for progress
	Side        Side
	Object, Old Object
	Subresource string
	// Message says what Wait waits for, or why the handover stops.
	Message, Remedy string
	// Down is true if a pod was stopped, and Wait is for its native replacement. A timeout calls for a rollback.
	Down bool
}

// planner is the state of one call of Plan or Check. Its methods return nil if they have nothing to do.
type planner struct {
	Facts
	record   *Record
	from, to Side
}

// Plan returns the next step towards a goal. r is the Record at home or, if there is none, that of Check or nil.
func Plan(f Facts, r *Record, goal Goal) Step {
	p := &planner{Facts: f, record: r, from: Home, to: Cloud}
	if goal == Rollback {
		p.from, p.to = Cloud, Home
	}
	if s := p.plan(goal); s != nil {
		return *s
	}
	return Step{Action: Done}
}

func (p *planner) plan(goal Goal) *Step {
	if p.record == nil {
		if goal == Rollback {
			return nil
		}
		return stop("Run spillway handover start first.", "namespace %s is not being handed over", p.Namespace)
	}
	switch phase := p.record.Phase; {
	case goal == Start && phase == Starting:
		return p.start()
	case goal == Start && phase == Started:
		return first(p.checkHolds, stage(stageConnect, p.connect))
	case goal == Rollback && (phase == Starting || phase == Started):
		return first(p.checkWayBack, p.setPhase(RollingBack))
	case goal == Rollback && phase == RollingBack:
		return p.rollBack()
	case goal == Finish && phase == Started:
		return first(p.checkHolds, p.checkNative, p.setPhase(Finishing))
	case goal == Finish && phase == Finishing:
		return p.finish()
	case goal == Finish && phase == Finished:
		return nil
	case phase == Finished:
		return stop("The cloud's API server manages it now.", "the handover of namespace %s is finished, which cannot be undone", p.Namespace)
	}
	next := map[Phase]Goal{Starting: Start, RollingBack: Rollback, Finishing: Finish}[p.record.Phase]
	return stop(fmt.Sprintf("Complete that first, with spillway handover %s.", next),
		"the handover of namespace %s is in the phase %s", p.Namespace, p.record.Phase)
}

const stageConnect = "Services are connected"

func (p *planner) start() *Step {
	return first(
		p.createRecord, p.markNamespace(p.record.Peering), p.completeStopped, p.checkHolds,
		stage("the namespace and its PVCs exist", p.createNamespace, p.reserveDisks, p.limitPVCs),
		stage(stageConnect, p.connect, p.awaitImports),
		stage("the configuration is copied", p.copyAll(configKinds()...), p.copyWorkloads),
		p.moveWorkloads,
		stage("unused disks have moved", p.moveDisks("")),
		p.copyAll(autoscalerKind()), p.unlimitPVCs, p.setPhase(Started))
}

func (p *planner) rollBack() *Step {
	return first(
		p.completeStopped, p.moveWorkloads,
		stage("unused disks have moved", p.moveDisks("")),
		stage("the pods are Ready at home", func() *Step { return each(p.record.Workloads, p.awaitReady) }),
		p.checkWayBack, // a PVC may have been created meanwhile
		stage("the copies are removed", p.deleteCopies, p.restorePolicies(Home)),
		stage("Services are disconnected", p.disconnect),
		p.markNamespace(""), func() *Step { return remove(Home, p.Home.Find(p.record.configMap())) })
}

func (p *planner) createRecord() *Step {
	if o := p.record.configMap(); p.Home.Find(o) == nil {
		return create(Home, o)
	}
	return nil
}

func (p *planner) setPhase(phase Phase) func() *Step {
	return func() *Step {
		r := *p.record
		r.Phase = phase
		want := r.configMap()
		return patch(Home, Get[corev1.ConfigMap](p.Home.Objects, want.Namespace, want.Name), func(o *corev1.ConfigMap) { o.Data = want.Data })
	}
}

// markNamespace sets the annotation that makes Migrations refuse the namespace, or removes it if peering is empty.
func (p *planner) markNamespace(peering string) func() *Step {
	return func() *Step {
		return patch(Home, Get[corev1.Namespace](p.Home.Objects, "", p.Namespace), func(o *corev1.Namespace) {
			set(&o.Annotations, v1alpha1.AnnotationHandover, peering)
		})
	}
}

func (p *planner) cluster(side Side) Cluster {
	if side == Home {
		return p.Home
	}
	return p.Cloud
}

// first returns the first step that one of rules has.
func first(rules ...func() *Step) *Step {
	return each(rules, func(rule func() *Step) *Step { return rule() })
}

// each returns the first step that rule has for one of items.
func each[T any](items []T, rule func(T) *Step) *Step {
	for _, item := range items {
		if s := rule(item); s != nil {
			return s
		}
	}
	return nil
}

func stage(name string, rules ...func() *Step) func() *Step {
	return func() *Step {
		s := first(rules...)
		if s != nil {
			s.Stage = name
		}
		return s
	}
}

func create(side Side, o Object) *Step { return &Step{Action: Create, Side: side, Object: o} }

// patch returns nil if old is nil, or if change leaves it as it is.
func patch[O interface {
	comparable
	Object
}](side Side, old O, change func(O)) *Step {
	var none O
	if old == none {
		return nil
	}
	o := old.DeepCopyObject().(O)
	if change(o); equality.Semantic.DeepEqual(old, o) {
		return nil
	}
	return &Step{Action: Patch, Side: side, Object: o, Old: old}
}

// remove returns nil if o is nil or terminating.
func remove(side Side, o Object) *Step {
	if o == nil || o.GetDeletionTimestamp() != nil {
		return nil
	}
	return &Step{Action: Delete, Side: side, Object: o}
}

func wait(format string, args ...any) *Step {
	return &Step{Action: Wait, Message: fmt.Sprintf(format, args...)}
}

func stop(remedy, format string, args ...any) *Step {
	return &Step{Action: Stop, Message: fmt.Sprintf(format, args...), Remedy: remedy}
}

// set sets a label or an annotation, or removes it if value is empty.
func set(m *map[string]string, key, value string) {
	if value == "" {
		delete(*m, key)
		return
	}
	if *m == nil {
		*m = map[string]string{}
	}
	(*m)[key] = value
}

func named(namespace, name string) metav1.ObjectMeta {
	return metav1.ObjectMeta{Namespace: namespace, Name: name}
}
