// Package migration validates Migrations and advances them through their steps. Check reports what a Migration would
// move and what would break, Advance computes its next status and desired placement, Transfers derives its
// VolumeTransfers, and Assign places new pods. The package is pure, like package placement, whose Next turns a desired
// placement into moves.
package migration

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/spillway-dev/spillway/internal/rules/reachability"
	"github.com/spillway-dev/spillway/internal/rules/volumes"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// Input is the input of Check, which neither modifies nor retains it. Lists may be in any order.
type Input struct {
	// Name is the name of the Migration. It is empty for a dry run.
	Name      string
	Namespace *corev1.Namespace
	Spec      v1alpha1.MigrationSpec

	// The objects in the namespace.
	Deployments     []appsv1.Deployment
	StatefulSets    []appsv1.StatefulSet
	CronJobs        []batchv1.CronJob
	Budgets         []policyv1.PodDisruptionBudget
	Services        []corev1.Service
	Quotas          []corev1.ResourceQuota
	ConfigMaps      map[string]map[string]string // data by name; nil if unknown
	Secrets         map[string]map[string]string // data of those that ReferencedSecrets names; no message has their values
	ServiceAccounts []corev1.ServiceAccount
	// Peering is the Peering of the destination. If nil, what pods would lack there is not checked.
	Peering *v1alpha1.Peering
	// Others are the Migrations of the namespace.
	Others []*v1alpha1.Migration

	Nodes []*corev1.Node // local and virtual
	Pods  []*corev1.Pod  // the pods of the namespace, and all pods on the destination's nodes
	// Policy returns the OffloadPolicy for pods with these labels, or nil (policy.Set.For). May be nil.
	Policy func(podLabels map[string]string) *v1alpha1.OffloadPolicy
	// Hidden reports whether a Service of another namespace exists but cannot be resolved from peers. May be nil.
	Hidden func(service, namespace string) bool
	// WhyHidden explains why the Services of a namespace are hidden, or returns "" if labeling it would expose them.
	// May be nil.
	WhyHidden func(namespace string) string
	// Residency are the data residency rules of the namespace. May be nil.
	Residency Residency
	// Volumes returns where a pod's PVCs allow it to run (policy.Set.Volumes). If nil, ephemeral volumes are not
	// checked.
	Volumes func(*corev1.Pod) volumes.Verdict
	// Network has the load balancers and network policies of the cluster. If nil, they are not checked.
	Network *reachability.Snapshot
	// Storage is read only with spec.volumes. If nil, PVCs are not checked, and the verdict warns of that.
	Storage *Storage
}

// Verdict is the result of Check.
type Verdict struct {
	To        string // the destination peer; empty for Home
	Workloads []Plan // sorted by kind and name
	// Refusals prevent the Migration from starting, and Warnings do not. Each message tells the user what to do.
	Refusals, Warnings []string
	// Causes names the check behind each of Refusals, in a few words.
	Causes []string
	// Expendable is true if volumes move to a peer whose cluster autoscaler would delete the nodes of their pods.
	Expendable bool
	// LeftBehind lists, sorted, the running pods that a Migration of the whole namespace does not move, each with its
	// controller.
	LeftBehind []string
}

// Plan describes how one workload would move.
type Plan struct {
	v1alpha1.WorkloadName
	From     string // the source peer; empty for Home
	Replicas int32
	There    int32 // pods that are already at the destination
	// Steps is the number of pods at the destination after each step. It is empty for a CronJob, whose new Jobs switch
	// at the last step.
	Steps []int32
	// Along lists the workload's dependencies by kind and name, such as "configmap/settings".
	Along []string
	// PVCs lists the workload's PVCs by ordinal and name. It is empty without spec.volumes.
	PVCs []PVCPlan
	// Gap names the network policies that the workload would lose, and says what to do. It is empty if there are none.
	Gap string
}

// Check reports what a Migration would move, what those workloads depend on, and what would break.
func Check(in Input) Verdict {
	c := newChecker(in)
	for _, rule := range rules() {
		c.cause = rule.cause
		rule.check(c)
	}
	for i := range c.workloads {
		c.verdict.Workloads = append(c.verdict.Workloads, c.plan(&c.workloads[i]))
	}
	return c.verdict
}

// ReferencedSecrets returns the sorted names of the Secrets that the selected workloads reference.
func ReferencedSecrets(in Input) []string {
	c := newChecker(in)
	var names []string
	for i := range c.workloads {
		_, secrets := translate.References(&c.workloads[i].samplePod().Spec)
		names = append(names, secrets...)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// checker is the state of one call of Check.
type checker struct {
	in        Input
	to        string
	peers     map[string]string // by virtual node name
	nodes     []*corev1.Node    // the destination's nodes, sorted by name
	all       []workloadInfo    // of the namespace
	workloads []workloadInfo    // the selected ones
	cause     string            // of the running check
	verdict   Verdict
}

// newChecker returns a checker with the workloads selected.
func newChecker(in Input) *checker {
	c := &checker{in: in, to: placeOf(in.Spec.To), cause: "workloads"}
	c.verdict.To = c.to
	c.peers, c.nodes = nodesOf(in.Nodes, c.to)
	c.all = c.allWorkloads()
	c.selectWorkloads()
	return c
}

// peerOf returns the peer of a virtual node, or Home.
func (c *checker) peerOf(node string) string { return c.peers[node] }

// workloadInfo is a Deployment, StatefulSet or CronJob that a Migration can move.
type workloadInfo struct {
	v1alpha1.WorkloadName
	meta       *metav1.ObjectMeta
	replicas   int32
	template   *corev1.PodTemplateSpec
	mounts     Mounts
	pvcs       []PVCPlan
	disruption string             // a warning if a move causes downtime or changes the pods
	members    []placement.Member // its active pods
	from       string
	gap        string // see Plan.Gap
}

// String returns the workload's name as kubectl prints it.
func (s *workloadInfo) String() string { return kindAndName(s.WorkloadName) }

// kindAndName formats a workload as kubectl does: "deployment/web".
func kindAndName(w v1alpha1.WorkloadName) string {
	return strings.ToLower(string(w.Kind)) + "/" + w.Name
}

// placeOf converts a destination to a place.
func placeOf(d v1alpha1.Destination) string {
	if d.Home {
		return placement.Home
	}
	return d.Peer
}

// placeName returns the name of a place for messages.
func placeName(place string) string {
	if place == placement.Home {
		return "home"
	}
	return place
}

// nodesOf returns the peer of each virtual node, and the nodes of a place sorted by name.
func nodesOf(all []*corev1.Node, place string) (peers map[string]string, nodes []*corev1.Node) {
	peers = map[string]string{}
	for _, n := range all {
		peer, virtual := n.Labels[v1alpha1.LabelPeer]
		if virtual {
			peers[n.Name] = peer
		}
		if (virtual && place == peer) || (!virtual && place == placement.Home) {
			nodes = append(nodes, n)
		}
	}

	slices.SortFunc(nodes, func(a, b *corev1.Node) int { return strings.Compare(a.Name, b.Name) })
	return peers, nodes
}

// selectWorkloads resolves spec.workloads.
func (c *checker) selectWorkloads() {
	choice := c.in.Spec.Workloads
	selects, err := choice.Matcher()
	if err != nil {
		c.refuse("spec.workloads.selector is invalid: %v", err)
		return
	}

	named := map[v1alpha1.WorkloadName]bool{}
	for _, n := range choice.Names {
		named[n] = true
	}

	for _, s := range c.all {
		if selects(s.WorkloadName, s.meta.Labels) {
			delete(named, s.WorkloadName)
			c.workloads = append(c.workloads, c.withPVCs(c.withSource(s)))
		}
	}

	for _, n := range slices.SortedFunc(maps.Keys(named), func(a, b v1alpha1.WorkloadName) int {
		return strings.Compare(kindAndName(a), kindAndName(b))
	}) {
		c.refuse("namespace %s has no %s: list its workloads with kubectl get deployments,statefulsets,cronjobs -n %s",
			c.in.Namespace.Name, kindAndName(n), c.in.Namespace.Name)
	}

	if len(c.workloads) == 0 && len(choice.Names) == 0 {
		c.refuse("no Deployment, StatefulSet or CronJob of namespace %s is selected: change spec.workloads", c.in.Namespace.Name)
	}
}

// allWorkloads returns the Deployments, StatefulSets and CronJobs of the namespace, sorted by kind and name.
func (c *checker) allWorkloads() []workloadInfo {
	var out []workloadInfo
	for i := range c.in.Deployments {
		d := &c.in.Deployments[i]
		s := workloadInfo{WorkloadName: v1alpha1.WorkloadName{Kind: v1alpha1.WorkloadDeployment, Name: d.Name}, meta: &d.ObjectMeta,
			replicas: replicasOf(d.Spec.Replicas), template: &d.Spec.Template, members: c.members(d.Spec.Selector, "ReplicaSet")}
		s.mounts = MountsOf(s.template)
		if d.Spec.Strategy.Type == appsv1.RecreateDeploymentStrategyType && !c.isTransferred(&s) {
			s.disruption = "has strategy Recreate: pods terminate in batches before their replacements start; with RollingUpdate, the " +
				"replacements start first"
		}
		out = append(out, s)
	}

	for i := range c.in.StatefulSets {
		d := &c.in.StatefulSets[i]
		s := workloadInfo{WorkloadName: v1alpha1.WorkloadName{Kind: v1alpha1.WorkloadStatefulSet, Name: d.Name}, meta: &d.ObjectMeta,
			replicas: replicasOf(d.Spec.Replicas), template: &d.Spec.Template, members: c.members(d.Spec.Selector, "StatefulSet")}
		s.mounts = MountsOfStatefulSet(d)
		if d.Spec.UpdateStrategy.Type == appsv1.OnDeleteStatefulSetStrategyType && d.Status.CurrentRevision != d.Status.UpdateRevision {
			s.disruption = "has updateStrategy OnDelete and a newer template: pods that move come back with the newer one"
		}
		out = append(out, s)
	}

	for i := range c.in.CronJobs {
		d := &c.in.CronJobs[i]
		out = append(out, workloadInfo{WorkloadName: v1alpha1.WorkloadName{Kind: v1alpha1.WorkloadCronJob, Name: d.Name},
			meta: &d.ObjectMeta, template: &d.Spec.JobTemplate.Spec.Template, members: c.cronJobPods(d.Name),
			mounts: MountsOf(&d.Spec.JobTemplate.Spec.Template)})
	}

	slices.SortFunc(out, func(a, b workloadInfo) int { return strings.Compare(a.String(), b.String()) })
	return out
}

func replicasOf(n *int32) int32 {
	if n == nil {
		return 1
	}
	return *n
}

// members returns the pods of the namespace that match a selector and have a controller of the given kind, or none.
func (c *checker) members(s *metav1.LabelSelector, kind string) []placement.Member {
	selector, err := metav1.LabelSelectorAsSelector(s)
	if err != nil {
		return nil
	}
	return c.filterPods(func(pod *corev1.Pod) bool {
		owner := metav1.GetControllerOf(pod)
		return selector.Matches(labels.Set(pod.Labels)) && (owner == nil || owner.Kind == kind)
	})
}

// cronJobPods returns the pods of a CronJob's Jobs.
func (c *checker) cronJobPods(cronJob string) []placement.Member {
	return c.filterPods(func(pod *corev1.Pod) bool { return BelongsToCronJob(pod, cronJob) })
}

// BelongsToCronJob reports whether a pod's Job has a name that the CronJob controller would generate for cronJob.
func BelongsToCronJob(pod *corev1.Pod, cronJob string) bool {
	owner := metav1.GetControllerOf(pod)
	if owner == nil || owner.Kind != "Job" {
		return false
	}
	digits, ok := strings.CutPrefix(owner.Name, cronJob+"-")
	return ok && digits != "" && strings.Trim(digits, "0123456789") == ""
}

func (c *checker) filterPods(match func(*corev1.Pod) bool) []placement.Member {
	var out []placement.Member
	for _, pod := range c.in.Pods {
		if pod.Namespace == c.in.Namespace.Name && !placement.IsInactive(pod) && match(pod) {
			out = append(out, placement.Member{Pod: pod, Place: placement.PlaceOf(pod, c.peerOf)})
		}
	}
	return out
}

// withSource sets a workload's source: the place with the most pods, other than the destination.
func (c *checker) withSource(s workloadInfo) workloadInfo {
	counts := map[string]int{}
	for _, m := range s.members {
		if m.Place != c.to {
			counts[m.Place]++
		}
	}

	switch {
	case len(counts) > 0:
		s.from = slices.MinFunc(slices.Sorted(maps.Keys(counts)), func(a, b string) int { return counts[b] - counts[a] })
	case len(s.members) > 0:
		s.from = c.to // all pods are at the destination
	}
	return s
}

// atDestination returns how many pods of a workload are at the destination.
func (c *checker) atDestination(s *workloadInfo) int32 {
	var n int32
	for _, m := range s.members {
		if m.Place == c.to {
			n++
		}
	}
	return min(n, s.replicas)
}

func (c *checker) plan(s *workloadInfo) Plan {
	p := Plan{WorkloadName: s.WorkloadName, Gap: s.gap, From: s.from, Replicas: s.replicas, There: c.atDestination(s), Along: c.dependencies(s),
		PVCs: s.pvcs}
	if s.Kind != v1alpha1.WorkloadCronJob {
		for _, share := range Steps(&c.in.Spec) {
			p.Steps = append(p.Steps, max(Count(s.replicas, share), p.There))
		}
	}
	return p
}

// Steps returns spec.steps, or the default of a single step.
func Steps(spec *v1alpha1.MigrationSpec) []int32 {
	if len(spec.Steps) == 0 {
		return []int32{100}
	}
	return spec.Steps
}

// Count returns share percent of replicas, rounded up.
func Count(replicas, share int32) int32 {
	return int32((int64(replicas)*int64(share) + 99) / 100)
}

func (c *checker) refuse(format string, args ...any) {
	c.verdict.Refusals = append(c.verdict.Refusals, fmt.Sprintf(format, args...))
	c.verdict.Causes = append(c.verdict.Causes, c.cause)
}

func (c *checker) warn(format string, args ...any) {
	c.verdict.Warnings = append(c.verdict.Warnings, fmt.Sprintf(format, args...))
}
