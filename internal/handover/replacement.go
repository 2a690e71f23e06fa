package handover

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	volumehelpers "k8s.io/component-helpers/storage/volume"

	"github.com/spillway-dev/spillway/internal/rules/fit"
	"github.com/spillway-dev/spillway/internal/rules/nodepool"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// obstacle is why a pod cannot start. The zero value means that nothing is known to prevent it.
type obstacle struct{ cause, remedy string }

func (o obstacle) exists() bool { return o.cause != "" }

// checkReplacement stops if a workload has running pods, and their replacements could not start in the other cluster.
func (p *planner) checkReplacement(w Workload) *Step {
	if w.Kind == v1alpha1.WorkloadCronJob || !slices.ContainsFunc(p.pods(p.from, w), isRunning) {
		return nil
	}
	return p.checkStart(w)
}

// awaitReplacement is checkReplacement for a command that is under way. An obstacle that appears then often passes.
func (p *planner) awaitReplacement(w Workload) *Step {
	s := p.checkReplacement(w)
	if s != nil {
		s.Action = Wait
		s.Message = "a place for the pods: " + s.Message
	}
	return s
}

// checkStart stops if the pods of a workload could not start in the cluster that it moves to.
func (p *planner) checkStart(w Workload) *Step {
	find := p.obstacleInCloud
	if p.to == Home {
		find = p.obstacleAtHome
	}

	o := find(w)
	if !o.exists() {
		return nil
	}
	return p.unlessSkipped(Scheduling, stop(o.remedy, "%s could not start %s, because %s", w, locative(p.to), o.cause))
}

func isRunning(pod *corev1.Pod) bool {
	return pod != nil && pod.DeletionTimestamp == nil && pod.Status.Phase == corev1.PodRunning
}

func (p *planner) obstacleInCloud(w Workload) obstacle {
	// A native pod waits until its twin is gone, and only the controller at home deletes the twin.
	if o := p.linkObstacle(); o.exists() && len(p.twins(w)) > 0 {
		return o
	}

	pod := p.newPod(Cloud, w)
	requirements := fit.RequirementsOf(pod)
	check := func(node *corev1.Node) fit.Obstacle {
		return cmp.Or(requirements.Check(node), fit.CheckSize(pod, node))
	}
	return cmp.Or(p.cloudNodeObstacle(w, check), p.namespaceQuotaObstacle(Cloud))
}

func (p *planner) obstacleAtHome(w Workload) obstacle {
	running := slices.DeleteFunc(p.pods(Home, w), func(pod *corev1.Pod) bool { return !isRunning(pod) })
	if len(running) >= int(w.Replicas) {
		return obstacle{}
	}
	if o := cmp.Or(p.configurationObstacle(w), p.namespaceQuotaObstacle(Home)); o.exists() {
		return o
	}
	if !p.needsTwins(w) {
		return obstacle{}
	}

	anyNode := func(*corev1.Node) fit.Obstacle { return fit.Obstacle{} } // the virtual node stands for the pod's requirements
	return cmp.Or(p.linkObstacle(), p.virtualNodeObstacle(w), p.cloudNodeObstacle(w, anyNode), p.tenantQuotaObstacle())
}

// needsTwins reports whether home can run the pods of a workload only on the virtual nodes of the cloud.
func (p *planner) needsTwins(w Workload) bool {
	if len(p.disksOf(w)) > 0 {
		return true
	}
	pod := p.newPod(Home, w)
	return !slices.ContainsFunc(List[corev1.Node](p.Home.Objects, ""), func(node *corev1.Node) bool {
		return node.Labels[v1alpha1.LabelPeer] != p.record.Peering && p.CheckHomeNode(pod, node).Cause == fit.None
	})
}

// linkObstacle returns why home can neither create nor delete twins.
func (p *planner) linkObstacle() obstacle {
	if share := p.Cloud.Peering.Spec.Share; share != nil && share.Revoked {
		return obstacle{"the cloud has revoked home's access", "In the cloud, run spillway revoke " + p.Cloud.Peering.Name + " --undo."}
	}
	if p.ControllerDown != "" {
		return obstacle{"no spillwayd controller is running at home (" + p.ControllerDown + ")", "For the cause, run spillway status."}
	}
	return obstacle{}
}

func (p *planner) virtualNodeObstacle(w Workload) obstacle {
	const remedy = "For the cause, run spillway status."
	pod := p.newPod(Home, w)

	found := obstacle{"no node at home can run it", remedy}
	var cordoned obstacle
	for _, node := range List[corev1.Node](p.Home.Objects, "") {
		if node.Labels[v1alpha1.LabelPeer] != p.record.Peering {
			continue
		}

		o := p.CheckHomeNode(pod, node)
		if o.Cause == fit.None {
			return obstacle{}
		}
		found = obstacle{o.Describe("the virtual node " + node.Name), remedy}
		if node.Spec.Unschedulable {
			cordoned = obstacle{found.cause, "Run spillway uncordon " + p.record.Peering + "."}
		}
	}
	return cmp.Or(cordoned, found)
}

// cloudNodeObstacle returns why no node or pool of the cloud passes a check, or why none that does can attach a disk.
func (p *planner) cloudNodeObstacle(w Workload, check func(*corev1.Node) fit.Obstacle) obstacle {
	if slices.ContainsFunc(p.poolNodes(), func(node *corev1.Node) bool { return check(node).Cause == fit.None }) {
		return obstacle{}
	}

	var candidates []*corev1.Node
	example := "it has no node"
	for _, node := range List[corev1.Node](p.Cloud.Objects, "") {
		if node.Labels[v1alpha1.LabelPeer] != "" {
			continue
		}
		switch o := cmp.Or(fit.CheckAvailable(node), check(node)); {
		case o.Cause == fit.None:
			candidates = append(candidates, node)
		case o.Cause == fit.Selector && o.Subject != "":
			example = "node " + node.Name + " lacks the label " + o.Subject
		default:
			example = o.Describe("node " + node.Name)
		}
	}

	remedy := "Make such a node available."
	if p.workload(Cloud, w) == nil {
		remedy = "Make such a node available, or give the manifests for the cloud with -f."
	}
	if len(candidates) == 0 {
		return obstacle{"no node or pool of the cloud can run it (" + example + ")", remedy}
	}

	for _, d := range p.disksOf(w) {
		pv := p.volume(d)
		canAttach := func(node *corev1.Node) bool { return volumehelpers.CheckNodeAffinity(pv, node.Labels) == nil }
		if pv != nil && !slices.ContainsFunc(candidates, canAttach) {
			return obstacle{"no node of the cloud that can run it matches the node affinity of the PersistentVolume " + pv.Name, remedy}
		}
	}
	return obstacle{}
}

// poolNodes returns a node as each growing pool of the cloud would add it. A pool may have scaled to zero.
func (p *planner) poolNodes() []*corev1.Node {
	share := p.Cloud.Peering.Spec.Share
	if share == nil {
		return nil
	}

	var nodes []*corev1.Node
	for _, pool := range share.Pools {
		if pool.Grows == nil {
			continue
		}

		node := &corev1.Node{ObjectMeta: named("", pool.Name)}
		node.Labels = map[string]string{corev1.LabelOSStable: string(corev1.Linux)}
		node.Status.Allocatable = corev1.ResourceList{}
		for _, status := range p.Cloud.Peering.Status.Pools {
			if status.Name == pool.Name {
				maps.Copy(node.Labels, status.NodeLabels)
				maps.Copy(node.Status.Allocatable, status.Offer)
			}
		}
		maps.Copy(node.Labels, pool.NodeSelector)
		maps.Copy(node.Status.Allocatable, pool.Grows.NodeSize)

		for _, taint := range pool.Taints {
			node.Spec.Taints = append(node.Spec.Taints, nodepool.ParseTaint(taint))
		}
		nodes = append(nodes, node)
	}
	return nodes
}

// configurationObstacle returns an object that the pods of a workload use in the cloud, and would miss at home.
func (p *planner) configurationObstacle(w Workload) obstacle {
	spec := &TemplateOf(p.workload(Home, w)).Spec
	configMaps, secrets := translate.References(spec)

	used := []Object{&corev1.ServiceAccount{ObjectMeta: named(p.Namespace, spec.ServiceAccountName)}}
	for _, name := range configMaps {
		used = append(used, &corev1.ConfigMap{ObjectMeta: named(p.Namespace, name)})
	}
	for _, name := range secrets {
		used = append(used, &corev1.Secret{ObjectMeta: named(p.Namespace, name)})
	}

	for _, o := range used {
		if p.Home.Find(o) == nil && p.Cloud.Find(o) != nil {
			return obstacle{fmt.Sprintf("%s is missing at home", NameOf(o)), "Copy it from the cloud."}
		}
	}
	return obstacle{}
}

// newPod returns the first pod that a workload would get in one cluster. It has the owner by which a Migration
// recognizes it. It is empty if the workload was deleted.
func (p *planner) newPod(side Side, w Workload) *corev1.Pod {
	workload := p.workload(Home, w)
	if side == Cloud {
		workload = p.nativeOf(w)
	}
	if workload == nil {
		return &corev1.Pod{}
	}

	pod := PodOf(workload, podName(w, w.FirstOrdinal))
	owner := metav1.OwnerReference{APIVersion: appsv1.SchemeGroupVersion.String(), Kind: string(w.Kind), Name: w.Name, Controller: new(true)}
	if w.Kind == v1alpha1.WorkloadDeployment {
		const hash = "new"
		owner.Kind = "ReplicaSet"
		owner.Name += "-" + hash
		set(&pod.Labels, appsv1.DefaultDeploymentUniqueLabelKey, hash)
	}
	pod.OwnerReferences = []metav1.OwnerReference{owner}
	return pod
}

// PodOf returns a pod of a workload, with the volumes that a StatefulSet adds, and with requests that default to limits.
func PodOf(workload Object, name string) *corev1.Pod {
	template := TemplateOf(workload).DeepCopy()
	pod := &corev1.Pod{ObjectMeta: template.ObjectMeta, Spec: template.Spec}
	pod.Namespace = workload.GetNamespace()
	pod.Name = name

	if set, ok := workload.(*appsv1.StatefulSet); ok {
		for _, claim := range set.Spec.VolumeClaimTemplates {
			source := corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: claim.Name + "-" + name}}
			pod.Spec.Volumes = slices.DeleteFunc(pod.Spec.Volumes, func(v corev1.Volume) bool { return v.Name == claim.Name })
			pod.Spec.Volumes = append(pod.Spec.Volumes, corev1.Volume{Name: claim.Name, VolumeSource: source})
		}
	}

	for _, containers := range [][]corev1.Container{pod.Spec.InitContainers, pod.Spec.Containers} {
		for i := range containers {
			requests := corev1.ResourceList{}
			maps.Copy(requests, containers[i].Resources.Limits)
			maps.Copy(requests, containers[i].Resources.Requests)
			containers[i].Resources.Requests = requests
		}
	}
	return pod
}
