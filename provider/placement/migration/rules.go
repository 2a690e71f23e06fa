package migration

import (
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/spillway-dev/spillway/internal/rules/fit"
	"github.com/spillway-dev/spillway/internal/rules/nodestatus"
	"github.com/spillway-dev/spillway/internal/rules/volumes"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
)

// rule is a check that adds its refusals and warnings to the verdict.
type rule struct {
	cause string // for Verdict.Causes
	check func(*checker)
}

// rules returns the checks in the order in which they run.
func rules() []rule {
	return []rule{
		{"steps", (*checker).checkSteps},
		{"peer not available", (*checker).checkDestination},
		{"closed namespace", (*checker).checkNamespace},
		{"data residency", (*checker).checkResidency},
		{"gate", (*checker).checkGate},
		{"OffloadPolicy", perWorkload((*checker).checkPolicy)},
		{"volumes that cannot follow", perWorkload((*checker).checkVolumes)},
		{"volume transfer", (*checker).checkTransfers},
		{"PodDisruptionBudget", perWorkload((*checker).checkPDBs)},
		{"ResourceQuota", perWorkload((*checker).checkQuotas)},
		{"pod does not fit the peer", perWorkload((*checker).checkFit)},
		{"one pod per node", perWorkload((*checker).checkOnePerNode)},
		{"capacity", (*checker).checkCapacity},
		{"disruption", perWorkload((*checker).checkDisruption)},
		{"topology spread", perWorkload((*checker).checkTopologySpread)},
		{"images", perWorkload((*checker).checkImages)},
		{"hidden Services", perWorkload((*checker).checkServiceReferences)},
		{"portability", perWorkload((*checker).checkPortability)},
		{"host IP", perWorkload((*checker).checkHostIP)},
		{"node-local traffic", perWorkload((*checker).checkLocalTraffic)},
		{"load balancer or network policy", (*checker).checkReachability},
		{"network policy that cannot follow", (*checker).checkGaps},
		{"other Migration", perWorkload((*checker).checkOtherMigrations)},
		{"already moved", (*checker).checkAlreadyMoved},
		{"other pods", (*checker).checkLeftBehind},
	}
}

// perWorkload runs a rule for each selected workload.
func perWorkload(rule func(*checker, *workloadInfo)) func(*checker) {
	return func(c *checker) {
		for i := range c.workloads {
			rule(c, &c.workloads[i])
		}
	}
}

func (c *checker) checkSteps() {
	steps := Steps(&c.in.Spec)
	last := int32(0)
	for _, s := range steps {
		if s <= last || s > 100 {
			c.refuse("steps %v do not increase to 100: use, for example, 10,50,100", steps)
			return
		}
		last = s
	}

	if last != 100 {
		c.refuse("steps %v do not end with 100: use, for example, 10,50,100", steps)
	}
}

func (c *checker) checkDestination() {
	if c.to == placement.Home {
		return
	}
	if len(c.nodes) == 0 {
		c.refuse("there is no peer %s with a virtual node: spillway status lists the peers", c.to)
		return
	}
	if !slices.ContainsFunc(c.nodes, nodestatus.IsReady) {
		c.refuse("peer %s is not Ready: wait until it is; spillway status shows why", c.to)
	} else if len(c.schedulableNodes()) == 0 {
		c.refuse("peer %s is cordoned: run spillway uncordon %s", c.to, c.to)
	}
}

// schedulableNodes returns the destination's nodes that are Ready and not cordoned.
func (c *checker) schedulableNodes() []*corev1.Node {
	var out []*corev1.Node
	for _, n := range c.nodes {
		if nodestatus.IsReady(n) && !n.Spec.Unschedulable {
			out = append(out, n)
		}
	}
	return out
}

func (c *checker) checkNamespace() {
	if peer := c.in.Namespace.Annotations[v1alpha1.AnnotationHandover]; peer != "" {
		c.refuse("namespace %s is being handed over to %s: that has to be finished or rolled back first", c.in.Namespace.Name, peer)
	}
	value := c.in.Namespace.Labels[v1alpha1.LabelOffload]
	if c.to != placement.Home && (value == v1alpha1.OffloadDisabled || value == v1alpha1.OffloadServices) {
		c.refuse("namespace %s is closed for offloading by its label %s=%s: kubectl label namespace %s %s- opens it", c.in.Namespace.Name,
			v1alpha1.LabelOffload, value, c.in.Namespace.Name, v1alpha1.LabelOffload)
	}
}

func (c *checker) checkGate() {
	job := c.in.Spec.Gate.Job
	if job == nil {
		return
	}

	for i := range c.in.CronJobs {
		if c.in.CronJobs[i].Name == job.FromCronJob {
			return
		}
	}

	c.refuse("the gate's CronJob %s is not in namespace %s: create it with suspend: true, or name another",
		job.FromCronJob, c.in.Namespace.Name)
}

func (c *checker) checkPolicy(s *workloadInfo) {
	if c.in.Policy == nil || c.to == placement.Home {
		return
	}
	if p := c.in.Policy(s.template.Labels); p != nil && p.Spec.When == v1alpha1.OffloadNever {
		c.refuse("OffloadPolicy %s keeps the pods of %s at home: change its when, or its podSelector", p.Name, s)
	}
}

func (c *checker) checkVolumes(s *workloadInfo) {
	const advice = "to move the data too, migrate with --volumes (spec.volumes), or name other workloads"
	if len(s.mounts.Templates) > 0 && c.in.Spec.Volumes == nil {
		c.refuse("%s has PVCs (volumeClaimTemplates %s), which cannot follow: %s", s, strings.Join(s.mounts.Templates, ", "), advice)
	}

	for i := range s.template.Spec.Volumes {
		v := &s.template.Spec.Volumes[i]
		if v.PersistentVolumeClaim != nil && c.in.Spec.Volumes == nil {
			c.refuse("%s has volume %s (PVC %s), which cannot follow: %s", s, v.Name, v.PersistentVolumeClaim.ClaimName, advice)
		} else if what := describeUnmovable(v); what != "" {
			c.refuse("%s has volume %s (%s), which cannot follow: remove it from the template, or name other workloads", s, v.Name, what)
		}
	}

	if c.in.Volumes == nil || c.to == placement.Home {
		return
	}

	pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: c.in.Namespace.Name}}
	pod.Spec.Volumes = slices.DeleteFunc(slices.Clone(s.template.Spec.Volumes), func(v corev1.Volume) bool { return v.Ephemeral == nil })
	if v := c.in.Volumes(pod); v.HomeOnly() || (v.Peer != "" && v.Peer != c.to) {
		c.refuse("%s cannot move to %s: %s", s, c.to, v)
	}
}

// describeUnmovable describes a volume, other than a PVC, that cannot follow its pod, or returns "".
func describeUnmovable(v *corev1.Volume) string {
	switch {
	case v.HostPath != nil:
		return "hostPath " + v.HostPath.Path
	case !fit.NeedsNode(v):
		return ""
	}
	return "storage that is attached to this cluster's nodes"
}

func (c *checker) checkPDBs(s *workloadInfo) {
	if s.Kind == v1alpha1.WorkloadCronJob || s.replicas == 0 || c.atDestination(s) == s.replicas {
		return
	}

	for i := range c.in.Budgets {
		b := &c.in.Budgets[i]
		selector, err := metav1.LabelSelectorAsSelector(b.Spec.Selector)
		if err != nil || b.Spec.Selector == nil || !selector.Matches(labels.Set(s.template.Labels)) {
			continue
		}
		if why := blockingField(b, c.expectedPods(selector)); why != "" && !c.surges(s) {
			c.refuse("PodDisruptionBudget %s never allows evicting a pod of %s (%s): change it to allow at least one disruption", b.Name, s, why)
		}
	}

	if found := placement.MatchingPDBs(c.in.Budgets, s.template.Labels); len(found) > 1 {
		c.refuse("PodDisruptionBudgets %s all select the pods of %s, so the Eviction API rejects them: change the selectors so that only one does",
			strings.Join(found, ", "), s)
	}
}

// surges reports whether a move creates the replacement of a workload's pod before it evicts the pod.
func (c *checker) surges(s *workloadInfo) bool {
	return s.Kind == v1alpha1.WorkloadDeployment && s.disruption == "" && !c.isTransferred(s)
}

// checkQuotas refuses a workload that moves with surge if a quota would reject the additional pod.
func (c *checker) checkQuotas(s *workloadInfo) {
	if !c.surges(s) || s.replicas == 0 || c.atDestination(s) == s.replicas {
		return
	}
	if why := placement.QuotaShortfall(c.in.Quotas, &s.template.Spec); why != "" {
		c.refuse("%s creates each replacement before it evicts the old pod, but %s", s, why)
	}
}

// expectedPods returns the total replicas of the workloads whose pods match a selector.
func (c *checker) expectedPods(selector labels.Selector) int {
	var n int32
	for _, s := range c.all {
		if selector.Matches(labels.Set(s.template.Labels)) {
			n += s.replicas
		}
	}
	return int(n)
}

// blockingField returns the field by which a PodDisruptionBudget over that many pods never allows an eviction, or "".
func blockingField(b *policyv1.PodDisruptionBudget, pods int) string {
	if maxUnavailable := b.Spec.MaxUnavailable; maxUnavailable != nil {
		if n, err := intstr.GetScaledValueFromIntOrPercent(maxUnavailable, pods, true); err == nil && n <= 0 {
			return "maxUnavailable " + maxUnavailable.String()
		}
	}
	if minAvailable := b.Spec.MinAvailable; minAvailable != nil {
		if n, err := intstr.GetScaledValueFromIntOrPercent(minAvailable, pods, true); err == nil && n >= pods {
			return "minAvailable " + minAvailable.String()
		}
	}

	return ""
}

// checkFit refuses a workload whose pods fit none of the destination's virtual nodes.
func (c *checker) checkFit(s *workloadInfo) {
	if c.to == placement.Home {
		return
	}

	pod := &corev1.Pod{Spec: s.template.Spec}
	pod.Spec.TopologySpreadConstraints = nil // the webhook relaxes them
	var closest fit.Obstacle
	for _, n := range c.schedulableNodes() {
		o := fit.Check(pod, volumes.Verdict{}, n)
		if o.Cause == fit.None || o.Cause == fit.Refused {
			c.checkRestrictions(s, n)
			return
		}
		if o.Cause > closest.Cause {
			closest = o
		}
	}

	switch closest.Cause {
	case fit.None: // checkDestination has reported this
	case fit.Selector:
		c.refuse("%s selects nodes by labels that the virtual node of peer %s does not have: change its nodeSelector or affinity, or give the "+
			"node these labels (spec.borrow.labels of the Peering)", s, c.to)
	case fit.Taint:
		c.refuse("%s does not tolerate taint %s of the virtual node of peer %s: tolerate it in the template, or remove the taint",
			s, closest.Subject, c.to)
	default:
		c.refuse("%s cannot run in peer %s: %s. Change its template, or name other workloads", s, c.to, closest.Describe("the peer"))
	}
}
