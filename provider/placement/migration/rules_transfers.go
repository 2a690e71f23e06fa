package migration

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/spillway-dev/spillway/internal/rules/nodestatus"
	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/internal/rules/volumes"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// These rules apply to a Migration with spec.volumes.

// classQuotaInfix joins a StorageClass and a resource to the name of a quota for that class.
const classQuotaInfix = ".storageclass.storage.k8s.io/"

// withPVCs plans the PVCs of a workload. The source of a workload without pods is where its volumes are.
func (c *checker) withPVCs(s workloadInfo) workloadInfo {
	if c.in.Spec.Volumes == nil || c.in.Storage == nil {
		return s
	}

	var existing []string
	for i := range c.in.Storage.PVCs {
		existing = append(existing, c.in.Storage.PVCs[i].Name)
	}

	for _, g := range groupPVCs(s.workload(), s.mounts, existing) {
		for _, name := range g.names {
			if slices.ContainsFunc(s.pvcs, func(p PVCPlan) bool { return p.Name == name }) {
				continue
			}

			s.pvcs = append(s.pvcs, c.planGroupPVC(&s, g, name))
		}
	}

	moving := s.movingPVCs()
	if len(s.members) == 0 && len(s.pvcs) > 0 {
		s.from = c.to
		if len(moving) > 0 {
			s.from = moving[0].From
		}
	}
	return s
}

// planGroupPVC plans the transfer of one PVC of a group.
func (c *checker) planGroupPVC(s *workloadInfo, g pvcGroup, name string) PVCPlan {
	p := c.in.Storage.planPVC(name, c.to, c.in.Spec.Volumes.StorageClasses, false)
	if size := targetSize(c.in.Spec.Volumes, name); size != nil && size.Cmp(p.Size) > 0 && !p.There {
		p.Size = *size
	}
	if g.pod != nil {
		p.Pod = g.pod.Name
	}
	if !p.There {
		p.Refusal = cmp.Or(c.unsuitableWorkload(s, g, name), c.otherUser(s, name), p.Refusal, c.unreadySource(p.From))
	}
	return p
}

func (s *workloadInfo) workload() placement.Workload {
	return placement.Workload{Kind: string(s.Kind), Name: s.Name, Replicas: s.replicas, Members: s.members}
}

// movingPVCs returns the PVCs of a workload that are not at the destination.
func (s *workloadInfo) movingPVCs() []PVCPlan {
	return slices.DeleteFunc(slices.Clone(s.pvcs), func(p PVCPlan) bool { return p.There })
}

// isTransferred reports whether the pods of a workload move by VolumeTransfers, which stop a pod before it is replaced.
func (c *checker) isTransferred(s *workloadInfo) bool {
	return c.in.Spec.Volumes != nil && len(s.mounts.PVCs)+len(s.mounts.Templates)+len(s.pvcs) > 0
}

// unsuitableWorkload explains why a workload cannot be stopped and started elsewhere for one of its PVCs, or returns "".
func (c *checker) unsuitableWorkload(s *workloadInfo, g pvcGroup, pvc string) string {
	selector := s.template.Spec.NodeSelector
	switch _, perPod := s.mounts.ordinalOf(s.Name, pvc); {
	case s.Kind == v1alpha1.WorkloadCronJob:
		return fmt.Sprintf("the Jobs of %s cannot be stopped for the final copy: name other workloads", s)
	case len(g.names) > maxPVCsPerPod:
		return fmt.Sprintf("its pod has more than %d PVCs: move their data by other means", maxPVCsPerPod)
	case c.to == placement.Home && selector[v1alpha1.LabelPeer]+selector[v1alpha1.LabelPool] != "":
		return fmt.Sprintf("the nodeSelector of %s keeps its pods in a peer: remove it from the template", s)
	case perPod:
		return ""
	}

	for i := range c.in.Storage.Autoscalers {
		hpa := &c.in.Storage.Autoscalers[i]
		if target := hpa.Spec.ScaleTargetRef; target.Kind == string(s.Kind) && target.Name == s.Name && hpa.Spec.MaxReplicas > 1 {
			return fmt.Sprintf("HorizontalPodAutoscaler %s may add a second pod that mounts it: set maxReplicas to 1", hpa.Name)
		}
	}
	return sharedByReplicas(s.workload(), s.mounts)
}

// otherUser explains that something besides a workload mounts a PVC, or returns "".
func (c *checker) otherUser(s *workloadInfo, pvc string) string {
	var users []string
	for _, other := range c.all {
		_, generated := other.mounts.ordinalOf(other.Name, pvc)
		if other.WorkloadName != s.WorkloadName && (generated || slices.Contains(other.mounts.PVCs, pvc)) {
			users = append(users, other.String())
		}
	}

	for i := range c.in.Storage.Jobs {
		if job := &c.in.Storage.Jobs[i]; !isJobFinished(job) && slices.Contains(translate.Claims(&job.Spec.Template.Spec), pvc) {
			users = append(users, "job/"+job.Name)
		}
	}

	for _, pod := range c.in.Pods {
		if pod.Namespace != c.in.Namespace.Name || podstatus.IsTerminal(pod) || pod.DeletionTimestamp != nil ||
			!slices.Contains(translate.Claims(&pod.Spec), pvc) {
			continue
		}
		if !slices.ContainsFunc(s.members, func(m placement.Member) bool { return m.Name == pod.Name }) {
			users = append(users, "pod/"+pod.Name)
		}
	}

	if len(users) == 0 {
		return ""
	}
	return slices.Min(users) + " mounts it too, and only one writer can be stopped: ask its owner to stop mounting the PVC"
}

func isJobFinished(job *batchv1.Job) bool {
	return slices.ContainsFunc(job.Status.Conditions, func(c batchv1.JobCondition) bool {
		return c.Status == corev1.ConditionTrue && (c.Type == batchv1.JobComplete || c.Type == batchv1.JobFailed)
	})
}

func (c *checker) unreadySource(from string) string {
	if from == placement.Home || slices.Contains(ReadyPeers(c.in.Nodes), from) {
		return ""
	}
	return fmt.Sprintf("its volume is in %s, which is not Ready: wait until it is; spillway status shows why", from)
}

// ReadyPeers returns the peers that have a Ready virtual node.
func ReadyPeers(nodes []*corev1.Node) []string {
	var peers []string
	for _, n := range nodes {
		if peer := n.Labels[v1alpha1.LabelPeer]; peer != "" && nodestatus.IsReady(n) {
			peers = append(peers, peer)
		}
	}
	return peers
}

// checkTransfers checks the PVCs of all workloads together.
func (c *checker) checkTransfers() {
	if c.in.Spec.Volumes == nil {
		return
	}
	if c.in.Storage == nil {
		c.warn("PVCs, PersistentVolumes or StorageClasses could not be read, so only the controller checks the PVCs")
		return
	}

	var moving []PVCPlan
	transfers := 0 // how many run at the same time
	for i := range c.workloads {
		if pvcs := c.workloads[i].movingPVCs(); len(pvcs) > 0 {
			moving = append(moving, pvcs...)
			transfers = transfers + 1
		}
	}

	c.checkMapping()
	if len(moving) == 0 {
		return
	}
	if c.in.Storage.Disabled {
		c.refuse("%s", DisabledMessage)
	}

	c.refusePVCs(moving)
	c.checkStorageQuotas(moving, transfers)
	c.checkReservationQuotas()
	c.checkPeerStorage(moving)
	c.warnOfOfflineCopies(moving)
	c.warnOfLeavingHome(moving)
	c.checkPreemption()
}

// refusePVCs adds one refusal for each cause, so that a large StatefulSet does not exceed the size of a condition.
func (c *checker) refusePVCs(pvcs []PVCPlan) {
	byCause := map[string][]string{}
	for _, p := range pvcs {
		if p.Refusal != "" && !slices.Contains(byCause[p.Refusal], p.Name) {
			byCause[p.Refusal] = append(byCause[p.Refusal], p.Name)
		}
	}
	for _, cause := range slices.Sorted(maps.Keys(byCause)) {
		c.refuse("%s cannot move to %s: %s", listPVCs(byCause[cause]), placeName(c.to), cause)
	}
}

func (c *checker) checkMapping() {
	used := map[string]bool{}
	for i := range c.workloads {
		for _, p := range c.workloads[i].pvcs {
			if pvc := find(c.in.Storage.PVCs, p.Name); pvc != nil {
				used[volumes.ClassOf(pvc)] = true
				used[originalClassOf(pvc)] = true
			}
		}
	}

	for _, class := range slices.Sorted(maps.Keys(c.in.Spec.Volumes.StorageClasses)) {
		if !used[class] {
			c.warn("no PVC of these workloads has the StorageClass %s, so its mapping has no effect: check the name", class)
		}
	}

	for _, pattern := range slices.Sorted(maps.Keys(c.in.Spec.Volumes.TargetSizes)) {
		if !slices.ContainsFunc(c.workloads, func(s workloadInfo) bool {
			return slices.ContainsFunc(s.pvcs, func(p PVCPlan) bool {
				matches, _ := path.Match(pattern, p.Name)
				return matches
			})
		}) {
			c.warn("no PVC of these workloads matches %s, so its target size has no effect: check the name", pattern)
		}
	}
}

// checkStorageQuotas refuses transfers that a quota would stop. Until the release, each PVC has two more: one for the
// retained disk, which requests one byte, and one for the target. Each transfer runs two Jobs. Its two Secrets and up
// to two NetworkPolicies are not checked.
func (c *checker) checkStorageQuotas(pvcs []PVCPlan, transfers int) {
	count := func(n int) resource.Quantity { return *resource.NewQuantity(int64(n), resource.DecimalSI) }
	movers := count(2 * transfers)
	need := corev1.ResourceList{corev1.ResourcePods: movers, "count/pods": movers, "count/jobs.batch": movers}
	for _, p := range pvcs {
		class := p.TargetClass
		if own := c.in.Storage.findClass(isSpillwayClass); own != nil && c.to != placement.Home {
			class = own.Name
		}

		prefix := corev1.ResourceName(class + classQuotaInfix)
		add(need, corev1.ResourceList{
			corev1.ResourcePersistentVolumeClaims: count(2), "count/persistentvolumeclaims": count(2),
			prefix + corev1.ResourcePersistentVolumeClaims: count(1),
			corev1.ResourceRequestsStorage:                 p.Size, prefix + corev1.ResourceRequestsStorage: p.Size,
		})
	}

	for i := range c.in.Quotas {
		q := &c.in.Quotas[i]
		if len(q.Spec.Scopes) > 0 || q.Spec.ScopeSelector != nil {
			continue
		}

		for _, name := range slices.Sorted(maps.Keys(q.Status.Hard)) {
			more := need[name]
			used := q.Status.Used[name]
			hard := q.Status.Hard[name]
			total := used.DeepCopy()
			amount := more.String()
			if name == corev1.ResourceRequestsStorage {
				total.Add(count(len(pvcs)))
				amount = "more than " + amount
			}

			total.Add(more)
			if !more.IsZero() && total.Cmp(hard) > 0 {
				c.refuse("the transfers need %s of %s until their release, and the ResourceQuota %s has %s of %s used: raise it",
					amount, name, q.Name, used.String(), hard.String())
			}
		}
	}
}

// checkReservationQuotas refuses to leave home if a quota would reject the receivers, which have the requests of the
// pods that still run.
func (c *checker) checkReservationQuotas() {
	if c.to == placement.Home || c.in.Spec.Volumes.Skips(v1alpha1.TransferCheckReservation) {
		return
	}

	need := corev1.ResourceList{}
	for i := range c.workloads {
		if s := &c.workloads[i]; len(s.movingPVCs()) > 0 && s.replicas > 0 {
			add(need, requestsOf(s.samplePod()))
		}
	}

	delete(need, corev1.ResourcePods)
	for i := range c.in.Quotas {
		q := &c.in.Quotas[i]
		for _, name := range slices.Sorted(maps.Keys(q.Status.Hard)) {
			more := need[corev1.ResourceName(strings.TrimPrefix(string(name), corev1.DefaultResourceRequestsPrefix))]
			total := q.Status.Used[name].DeepCopy()
			hard := q.Status.Hard[name]
			total.Add(more)
			if len(q.Spec.Scopes) == 0 && q.Spec.ScopeSelector == nil && !more.IsZero() && total.Cmp(hard) > 0 {
				c.refuse("holding the pods' places in %s before they are stopped needs %s more of %s than they use, which exceeds the "+
					"ResourceQuota %s: raise it to %s, or add --skip-checks=Reservation", c.to, more.String(), name, q.Name, total.String())
			}
		}
	}
}

// checkPeerStorage refuses volumes that exceed the storage that the peer shares.
func (c *checker) checkPeerStorage(pvcs []PVCPlan) {
	if c.to == placement.Home || len(c.nodes) == 0 {
		return
	}

	limit, err := resource.ParseQuantity(c.nodes[0].Annotations[v1alpha1.AnnotationStorageLimit])
	if err != nil {
		return // no limit
	}

	var used, need resource.Quantity
	counted := map[string]bool{} // two PersistentVolumes may name one twin
	for i := range c.in.Storage.PVs {
		pv := &c.in.Storage.PVs[i]
		twin := pv.Annotations[v1alpha1.AnnotationOriginNamespace] + "/" + cmp.Or(pv.Annotations[v1alpha1.AnnotationTwinName], pv.Name)
		if pv.Labels[v1alpha1.LabelPeer] == c.to && !counted[twin] {
			counted[twin] = true
			used.Add(*pv.Spec.Capacity.Storage())
		}
	}

	for _, p := range pvcs {
		need.Add(p.Size)
	}

	total := used.DeepCopy()
	total.Add(need)
	if total.Cmp(limit) > 0 {
		c.refuse("the volumes need %s of storage, and peer %s shares %s, of which %s is used: ask the provider for more, "+
			"or move fewer workloads", need.String(), c.to, limit.String(), used.String())
	}
}
