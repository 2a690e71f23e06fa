package dashboard

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/podview"
	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// inventory classifies the pods of a snapshot.
type inventory struct {
	// peerOf has the peer of each virtual node, and "" for each node that is known to be real.
	peerOf      map[string]string
	own         []*corev1.Pod            // this cluster's pods, wherever they run
	offloaded   []*corev1.Pod            // own pods and twins that run in a peer
	twins       map[string][]*corev1.Pod // by the cluster ID of their origin
	unreachable map[string]bool          // by peer
}

// newInventory omits terminal pods, and the guard and DaemonSet pods of virtual nodes, which run nowhere.
func newInventory(s *snapshot) inventory {
	known := podview.Cluster{Nodes: s.nodes, Peerings: cluster.Pointers(s.peerings), PeeringsKnown: s.availability[resourcePeerings] != forbidden}
	inv := inventory{peerOf: known.PeersByNode(s.pods), twins: map[string][]*corev1.Pod{}, unreachable: map[string]bool{}}
	for _, p := range known.Peerings {
		inv.unreachable[p.Name] = podview.IsUnreachable(p)
	}

	for _, pod := range s.pods {
		_, guard := pod.Labels[v1alpha1.LabelGuard]
		offloaded := inv.peerOf[pod.Spec.NodeName] != ""
		if guard || podstatus.IsTerminal(pod) || (offloaded && cluster.IsDaemonSetPod(pod)) {
			continue
		}
		if offloaded {
			inv.offloaded = append(inv.offloaded, pod)
		}
		if origin := pod.Labels[v1alpha1.LabelOrigin]; origin != "" {
			inv.twins[origin] = append(inv.twins[origin], pod)
		} else {
			inv.own = append(inv.own, pod)
		}
	}

	return inv
}

// countUnclassified returns the number of own pods whose node may be real or virtual.
func (inv inventory) countUnclassified() (count int) {
	for _, pod := range inv.own {
		if _, known := inv.peerOf[pod.Spec.NodeName]; !known && pod.Spec.NodeName != "" && !cluster.IsDaemonSetPod(pod) {
			count++
		}
	}
	return count
}

// isUnknown reports whether a pod is in an unreachable peer.
func (inv inventory) isUnknown(pod *corev1.Pod) bool {
	return inv.unreachable[inv.peerOf[pod.Spec.NodeName]]
}

// tenantNamespaces counts the pods that other clusters run here.
func (inv inventory) tenantNamespaces(peerings []v1alpha1.Peering) (all []tenantNamespace) {
	for origin, twins := range inv.twins {
		tenant := origin
		byName := map[string]*tenantNamespace{}
		if i := slices.IndexFunc(peerings, func(p v1alpha1.Peering) bool { return p.Spec.ClusterID == origin }); i >= 0 {
			tenant = peerings[i].Name
		}

		for _, pod := range twins {
			if byName[pod.Namespace] == nil {
				byName[pod.Namespace] = &tenantNamespace{Tenant: tenant, Namespace: pod.Namespace, Origin: pod.Annotations[v1alpha1.AnnotationOriginNamespace]}
			}

			ns := byName[pod.Namespace]
			ns.Pods++
			if podstatus.IsReady(pod) {
				ns.Ready++
			}

			requests := pod.Spec.Containers[0].Resources.Requests
			ns.CPU = ns.CPU + amount(requests, corev1.ResourceCPU)
			ns.Memory = ns.Memory + amount(requests, corev1.ResourceMemory)
		}

		for _, ns := range byName {
			all = append(all, *ns)
		}
	}

	slices.SortFunc(all, func(a, b tenantNamespace) int {
		return cmp.Or(cmp.Compare(a.Tenant, b.Tenant), cmp.Compare(a.Namespace, b.Namespace))
	})
	return all
}

type workloadKey struct{ namespace, kind, name string }

// workloadOf returns the workload of a stripped pod.
func workloadOf(pod *corev1.Pod) workloadKey {
	if owner := metav1.GetControllerOfNoCopy(pod); owner != nil {
		return workloadKey{pod.Namespace, owner.Kind, owner.Name}
	}
	return workloadKey{pod.Namespace, "Pod", ""}
}

func (inv inventory) workloads() []workload {
	byKey := map[workloadKey]workload{}
	for _, pod := range inv.own {
		key := workloadOf(pod)
		w := byKey[key]
		w.Namespace = key.namespace
		w.Kind = key.kind
		w.Name = key.name
		w.Pods++
		if inv.isUnknown(pod) {
			w.Unknown++
		} else if podstatus.IsReady(pod) {
			w.Ready++
		}

		switch peer := inv.peerOf[pod.Spec.NodeName]; {
		case pod.Spec.NodeName == "":
			w.Unscheduled++
		case peer == "":
			w.Home++
		case w.Peers == nil:
			w.Peers = map[string]int{peer: 1}
		default:
			w.Peers[peer]++
		}
		byKey[key] = w
	}

	return slices.SortedFunc(maps.Values(byKey), func(a, b workload) int {
		return cmp.Or(cmp.Compare(a.Namespace, b.Namespace), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Kind, b.Kind))
	})
}

// listPods returns the first limit pods of a workload whose names contain filter.
func listPods(s *snapshot, key workloadKey, filter string, limit int) podList {
	inv := newInventory(s)
	notReady := []podRow{}
	ready := []podRow{}
	for _, pod := range inv.own {
		if workloadOf(pod) != key || !strings.Contains(pod.Name, filter) {
			continue
		}

		row := podRow{Name: pod.Name, Node: pod.Spec.NodeName, Peer: inv.peerOf[pod.Spec.NodeName], Ready: podstatus.IsReady(pod), Status: pod.Status.Reason}
		if inv.isUnknown(pod) {
			row.Ready = false
			row.Status = "Unknown"
		}
		if row.Ready {
			ready = append(ready, row)
		} else {
			notReady = append(notReady, row)
		}
	}

	rows := append(notReady, ready...)
	return podList{Total: len(rows), Pods: rows[:min(len(rows), limit)]}
}
