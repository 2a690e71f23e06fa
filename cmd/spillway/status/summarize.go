package status

import (
	"slices"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/handover"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/cmd/spillway/services"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Objects are the input of Summarize. Objects that the user may not read are omitted.
type Objects struct {
	Context string
	Flags   cluster.KubeconfigRef // for suggested commands
	Now     time.Time             // by the cluster's clock

	// ControllerAlive and ControllerReason are the result of cluster.CheckLease. Both are unset if the Lease is unknown.
	ControllerAlive  bool
	ControllerReason string
	Controller       *appsv1.Deployment
	AgentNamespace   *corev1.Namespace

	Peerings  []v1alpha1.Peering
	Nodes     []corev1.Node // virtual nodes
	Offloaded []*corev1.Pod // the pods bound to Nodes, without guard pods
	// PeersByNode has the peers of the virtual nodes that Nodes lacks.
	PeersByNode map[string]string
	Twins       map[string][]*corev1.Pod // by the cluster ID of their origin
	Migrations  []v1alpha1.Migration
	Policies    []v1alpha1.OffloadPolicy
	Transfers   []v1alpha1.VolumeTransfer
	// Pods has at least the pods of the namespaces whose PVs have migrated to a peer.
	PVs       []*corev1.PersistentVolume
	Pods      []*corev1.Pod
	Services  *services.Objects
	Mistakes  []peerings.Mistake
	Handovers []*handover.Summary
}

// Summarize returns the Overview of the named Peering, or of all if name is empty. It does not modify objects.
func Summarize(objects Objects, name string) Overview {
	o := Overview{Context: objects.Context, Version: cluster.VersionOf(objects.Controller), Peerings: []PeeringRow{},
		ControllerAlive: objects.ControllerAlive, ControllerReason: objects.ControllerReason,
		Handovers: objects.Handovers, flags: objects.Flags, now: objects.Now, named: name != ""}
	selected := slices.DeleteFunc(slices.Clone(objects.Peerings), func(p v1alpha1.Peering) bool { return o.named && p.Name != name })
	byNode := groupByNode(objects.Offloaded)
	for _, p := range cluster.Pointers(selected) {
		var nodes []corev1.Node
		var pods []*corev1.Pod
		for _, node := range cluster.Pointers(objects.Nodes) {
			if node.Labels[v1alpha1.LabelPeer] == p.Name {
				nodes = append(nodes, *node)
				pods = append(pods, byNode[node.Name]...)
			}
		}

		row := newPeeringRow(o.flags, p, nodes, pods, objects.Twins[p.Spec.ClusterID])
		row.addAccess(o.flags, p, o.now)
		row.Notes = append(row.Notes, servicesNotes(o.flags, p, objects.Peerings)...)
		o.Peerings = append(o.Peerings, row)
		o.addUnreadable(v1alpha1.PeeringKind, p)
	}

	o.addExchange(selected, objects.Services, o.named)
	o.addMoves(objects.Migrations, objects.Policies, name)
	o.addTransfers(objects.Transfers, objects.PVs, name)
	o.addDeletedTwins(objects.PVs, name)
	o.addMigratedPods(objects, name)
	o.addFailingPods(objects, name)
	o.Notes = append(installationNotes(o.ref(), objects.Controller), clusterNotes(o.flags, objects.AgentNamespace)...)
	o.Notes = append(o.Notes, mistakeNotes(o.flags, objects.Mistakes)...)
	return o
}

func groupByNode(pods []*corev1.Pod) map[string][]*corev1.Pod {
	byNode := map[string][]*corev1.Pod{}
	for _, pod := range pods {
		byNode[pod.Spec.NodeName] = append(byNode[pod.Spec.NodeName], pod)
	}
	return byNode
}
