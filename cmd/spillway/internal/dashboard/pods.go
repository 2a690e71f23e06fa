package dashboard

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// inventory classifies the pods of a snapshot.
type inventory struct {
	// peerOf has the peer of each virtual node, and "" for each node that is known to be real.
	peerOf    map[string]string
	own       []*corev1.Pod            // this cluster's pods, wherever they run
	offloaded []*corev1.Pod            // own pods and twins that run in a peer
	twins     map[string][]*corev1.Pod // by the cluster ID of their origin
}

// newInventory omits terminal pods, and the guard and DaemonSet pods of virtual nodes, which run nowhere.
func newInventory(s *snapshot) inventory {
	inv := inventory{peerOf: classifyNodes(s), twins: map[string][]*corev1.Pod{}}
	for _, pod := range s.pods {
		_, guard := pod.Labels[v1alpha1.LabelGuard]
		offloaded := inv.peerOf[pod.Spec.NodeName] != ""
		if guard || podstatus.IsTerminal(pod) || offloaded && cluster.IsDaemonSetPod(pod) {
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

// classifyNodes returns inventory.peerOf. A node that cannot be read is classified by the node names in the Peerings.
// If those cannot be read either, a node is real if one of its pods does not tolerate virtual nodes, and otherwise
// virtual if it has a default name. Other nodes are omitted.
func classifyNodes(s *snapshot) map[string]string {
	peerOf, peerByName := map[string]string{}, map[string]string{}
	for _, node := range s.nodes {
		peerOf[node.Name] = node.Labels[v1alpha1.LabelPeer]
	}
	for _, p := range cluster.Pointers(s.peerings) {
		if p.Spec.Borrow != nil {
			peerByName[v1alpha1.VirtualNodeOf(p.Name, p.Spec.Borrow)] = p.Name
		}
	}
	mayBeVirtual := map[string]bool{}
	for _, pod := range s.pods {
		if _, known := peerOf[pod.Spec.NodeName]; !known && pod.Spec.NodeName != "" {
			may, seen := mayBeVirtual[pod.Spec.NodeName]
			mayBeVirtual[pod.Spec.NodeName] = (may || !seen) && slices.ContainsFunc(pod.Spec.Tolerations, mayTolerateVirtualNode)
		}
	}
	for name, may := range mayBeVirtual {
		withoutPool := name
		if i := strings.LastIndex(name, "."); i >= 0 {
			withoutPool = name[:i]
		}
		switch peer, hasDefaultName := strings.CutPrefix(withoutPool, v1alpha1.VirtualNodeOf("", nil)); {
		case s.availability[resourcePeerings] != forbidden:
			peerOf[name] = cmp.Or(peerByName[name], peerByName[withoutPool])
		case !may:
			peerOf[name] = ""
		case hasDefaultName:
			peerOf[name] = peer
		}
	}
	return peerOf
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
		w.Namespace, w.Kind, w.Name = key.namespace, key.kind, key.name
		if w.Pods++; isReady(pod) {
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
	notReady, ready := []podRow{}, []podRow{}
	for _, pod := range inv.own {
		if workloadOf(pod) != key || !strings.Contains(pod.Name, filter) {
			continue
		}
		row := podRow{Name: pod.Name, Node: pod.Spec.NodeName, Peer: inv.peerOf[pod.Spec.NodeName], Ready: isReady(pod), Status: pod.Status.Reason}
		if row.Ready {
			ready = append(ready, row)
		} else {
			notReady = append(notReady, row)
		}
	}
	rows := append(notReady, ready...)
	return podList{Total: len(rows), Pods: rows[:min(len(rows), limit)]}
}
