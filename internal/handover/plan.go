// Package handover plans how a provider, the cloud, takes over a namespace of its consumer, home. The package is pure.
// Check refuses a handover or returns its Record, and Plan returns one write at a time, so that a command can stop after
// any of them, and then resume or roll back.
//
// The steps keep these invariants:
//   - A Service leads to the ready pods of both clusters, from either one.
//   - The claimRef of a PersistentVolume alone decides who mounts a disk. Between two owners the disk is parked, so
//     that no pod can mount it.
//   - Disks are retained, and native PVCs name them, before any workload is copied.
//   - An ordinal, a Deployment that stops first, and a scheduled time of a CronJob run in at most one cluster.
//   - A running pod is stopped only if its replacement can start, and mounts the same disks.
//   - Admission policies, the fences, keep other tools from starting the application on empty PVCs.
//   - Until finish, start and rollback can each follow the other. A refusal names a command only with what it needs.
package handover

import (
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/rules/cnipolicy"
	"github.com/spillway-dev/spillway/internal/rules/fit"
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
	Peering *v1alpha1.Peering // this cluster's Peering for the other cluster
	Now     time.Time         // the time by this cluster's clock
}

// Facts are the input of Check and Plan. The cloud's PersistentVolumes must have been read before its pods.
type Facts struct {
	Namespace   string
	Home, Cloud Cluster
	// Hidden reports whether twins cannot reach a Service of home.
	Hidden func(service, namespace string) bool
	// Manifests replace the objects of the same name at home. May be nil.
	Manifests *Objects
	// CheckHomeNode returns why a new pod of the namespace cannot run on a node of home. Only Plan needs it.
	CheckHomeNode func(*corev1.Pod, *corev1.Node) fit.Obstacle
	// Gap returns the network policies that the pods of a template lose in a peer. Only Check needs it. May be nil.
	Gap func(template *corev1.PodTemplateSpec, peer string) cnipolicy.Gap
	// ControllerDown says why no controller is running at home. It is empty if one is.
	ControllerDown string
	// Skip are the checks that the user overrides.
	Skip []Precondition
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
	Stage       string // what the step works towards, for the progress output
	Side        Side
	Object, Old Object
	Subresource string
	// Message says what Wait waits for, or why the handover stops.
	Message, Remedy string
	// Down is true if a pod was stopped, and Wait is for its native replacement. A timeout calls for a rollback.
	Down bool

	next Goal // the command that resolves a Stop, if it is another one
}

// planner is the state of one call of Plan or Check. Its methods return nil if they have nothing to do.
type planner struct {
	Facts
	record    *Record
	from, to  Side
	abandoned bool // see isAbandoned
}

func newPlanner(f Facts, r *Record, goal Goal) *planner {
	if goal != Rollback {
		return &planner{Facts: f, record: r, from: Home, to: Cloud}
	}

	p := &planner{Facts: f, record: r, from: Cloud, to: Home}
	if p.isAbandoned() {
		p.abandoned = true
		p.record = p.remainingAtHome()
	}
	return p
}

// Plan returns the next step towards a goal. r is the Record that is stored at home. If none is stored, r is the
// Record that Check has returned, or nil.
func Plan(f Facts, r *Record, goal Goal) Step {
	if r == nil && goal == Rollback {
		return Step{Action: Done}
	}
	if r == nil {
		return *stop("A handover begins with spillway handover start.", "namespace %s is not being handed over", f.Namespace)
	}

	s := newPlanner(f, r, goal).plan(goal)
	if s == nil {
		return Step{Action: Done}
	}
	if s.next != "" {
		s.Remedy = joinSentences(adviceFor(f, r, s.next), s.Remedy)
	}
	return *s
}

func (p *planner) plan(goal Goal) *Step {
	// A command that resumes its own phase first protects the disks, and completes the move of a pod that is down.
	phase := p.record.Phase
	if goal == Start && phase == Starting {
		return p.start()
	}
	if goal == Rollback && phase == RollingBack {
		return p.rollBack()
	}

	if s := p.refusal(goal); s != nil {
		return s
	}

	switch {
	case goal == Rollback:
		return p.setPhase(RollingBack)()
	case goal == Start && (phase == RollingBack || p.checkNative() != nil):
		return p.setPhase(Starting)()
	case goal == Start:
		return first(p.fencePVCs, stage(stageConnect, p.connect), stage(stageCopy, p.copyAll(configKinds()...), p.copyAll(autoscalerKind())))
	case phase == Started:
		return p.setPhase(Finishing)()
	case phase == Finishing:
		return p.finish()
	}
	return stage(stageFence, p.fenceWorkloads)() // version 0.4 finished without a fence
}

const (
	stageConnect = "Services are connected"
	stageCopy    = "the configuration is copied"
	stageFence   = "the workloads cannot start at home again"
)

func (p *planner) start() *Step {
	return first(
		p.createRecord, p.fencePVCs, p.retainDisks, p.markNamespace(p.record.Peering), p.completeStopped,
		func() *Step { return each(p.record.Workloads, p.unparkIfScaledUp) },
		func() *Step { return p.refusal(Start) },
		stage("the namespace and its PVCs exist", p.createNamespace, p.reserveDisks, p.limitPVCs),
		stage(stageConnect, p.connect, p.awaitImports),
		stage(stageCopy, p.copyAll(configKinds()...), p.copyWorkloads),
		p.moveWorkloads,
		stage("unused disks have moved", p.moveDisks("")),
		func() *Step { return each(p.record.Workloads, p.awaitReady) },
		p.copyAll(autoscalerKind()), p.unlimitPVCs, p.setPhase(Started))
}

func (p *planner) rollBack() *Step {
	return first(
		p.completeStopped, p.checkWayBack, p.limitPVCs, p.moveWorkloads,
		stage("unused disks have moved", p.moveDisks("")),
		stage("the pods are Ready at home", p.awaitReadyAtHome),
		stage("the copies are removed", p.deleteCopies, p.restorePolicies(Home)),
		stage("Services are disconnected", p.disconnect),
		p.liftFence(Cloud), p.liftFence(Home),
		p.markNamespace(""), func() *Step { return remove(Home, p.Home.Find(p.record.configMap())) })
}

// storedRecord returns the ConfigMap of the Record, or nil.
func (p *planner) storedRecord() *corev1.ConfigMap {
	return Get[corev1.ConfigMap](p.Home.Objects, v1alpha1.SystemNamespace, RecordName(p.Namespace))
}

func (p *planner) createRecord() *Step {
	if o := p.record.configMap(); p.Home.Find(o) == nil {
		return create(Home, o)
	}
	return nil
}

func (p *planner) setPhase(phase Phase) func() *Step {
	return func() *Step {
		r, err := decodeRecord(p.storedRecord()) // p.record may be a subset
		if err != nil {
			return stop("Restore it.", "%s", err)
		}

		r.Phase = phase
		want := r.configMap()
		return patch(Home, p.storedRecord(), func(o *corev1.ConfigMap) { o.Data = want.Data })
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

// first calls the rules in order, and returns the first step that is not nil.
func first(rules ...func() *Step) *Step {
	return each(rules, func(rule func() *Step) *Step { return rule() })
}

// each calls rule for the items in order, and returns the first step that is not nil.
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

// patch returns the step that applies change to an object. It returns nil if old is nil, or if nothing would change.
func patch[O interface {
	comparable
	Object
}](side Side, old O, change func(O)) *Step {
	var none O
	if old == none {
		return nil
	}
	o := old.DeepCopyObject().(O)
	change(o)
	if equality.Semantic.DeepEqual(old, o) {
		return nil
	}
	return &Step{Action: Patch, Side: side, Object: o, Old: old}
}

// remove returns the step that deletes o, or nil if o is nil or already terminating.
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

// joinSentences joins the sentences that are not empty.
func joinSentences(sentences ...string) string {
	return strings.Join(slices.DeleteFunc(sentences, func(s string) bool { return s == "" }), " ")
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
