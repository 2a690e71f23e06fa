package placer

import (
	"context"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"

	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/internal/runtime/loop"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// The indexers of Caches.
const (
	indexOwner  = "owner"  // by controller UID; released pods by the UID of their former controller
	indexOrphan = "orphan" // pods that a ReplicaSet may adopt, by namespace and pod-template-hash
	indexMoving = "moving" // all released pods, under the key ""
	indexUID    = "uid"    // by the object's UID
)

// Caches holds this cluster's pods, nodes and workload controllers. It is safe for concurrent use. Returned objects are
// shared, so copy them before modifying them.
type Caches struct {
	pods         *informer.Cache[*corev1.Pod]
	nodes        *informer.Cache[*corev1.Node]
	replicaSets  *informer.Cache[*appsv1.ReplicaSet]
	deployments  *informer.Cache[*appsv1.Deployment]
	statefulSets *informer.Cache[*appsv1.StatefulSet]
}

// NewCaches returns caches that are empty until Run. changed is called for every change that affects placement, and
// must not block.
func NewCaches(client kubernetes.Interface, changed func()) *Caches {
	core := client.CoreV1()
	apps := client.AppsV1()
	all := metav1.NamespaceAll
	return &Caches{
		pods: informer.New(informer.Options[*corev1.Pod]{
			Name: "pods to place", ListWatch: informer.ListWatch(client, core.Pods(all), nil), Trim: informer.WithDedup(trimPod),
			PageSize: informer.UserPageSize,
			Changed:  onRelevantChange(samePod, changed), Indexers: cache.Indexers{
				indexOwner: podOwnerIndexFunc, indexOrphan: orphanIndexFunc, indexMoving: movingIndexFunc,
			},
		}),
		nodes: informer.New(informer.Options[*corev1.Node]{
			Name: "nodes to place on", ListWatch: informer.ListWatch(client, core.Nodes(), nil), Trim: trimNode,
			Changed: onRelevantChange(sameNode, changed),
		}),
		replicaSets: informer.New(informer.Options[*appsv1.ReplicaSet]{
			Name: "replicasets", ListWatch: informer.ListWatch(client, apps.ReplicaSets(all), nil), Trim: trimReplicaSet,
			PageSize: informer.UserPageSize,
			Changed:  onRelevantChange(sameReplicaSet, changed),
			Indexers: cache.Indexers{indexOwner: controllerIndexFunc, indexUID: uidIndexFunc},
		}),
		deployments: informer.New(informer.Options[*appsv1.Deployment]{
			Name: "deployments", ListWatch: informer.ListWatch(client, apps.Deployments(all), nil), Trim: trimDeployment,
			PageSize: informer.UserPageSize,
			Changed:  onRelevantChange(sameSpec[*appsv1.Deployment], changed),
		}),
		statefulSets: informer.New(informer.Options[*appsv1.StatefulSet]{
			Name: "statefulsets", ListWatch: informer.ListWatch(client, apps.StatefulSets(all), nil),
			Trim: trimStatefulSet, PageSize: informer.UserPageSize,
			Changed: onRelevantChange(sameSpec[*appsv1.StatefulSet], changed),
		}),
	}
}

// onRelevantChange returns a handler that calls changed for additions, deletions, and updates for which same is false.
func onRelevantChange[T informer.Object](same func(before, after T) bool, changed func()) func(before, after T) {
	var none T
	return func(before, after T) {
		if before == none || after == none || before.GetUID() != after.GetUID() || !same(before, after) {
			changed()
		}
	}
}

// Run runs the informers until ctx is done. Call it once.
func (c *Caches) Run(ctx context.Context) {
	loop.RunAll(ctx, c.nodes.Run, c.replicaSets.Run, c.deployments.Run, c.statefulSets.Run, c.pods.Run)
}

// Synced reports whether all informers have synced. No decision may be made before that.
func (c *Caches) Synced() bool {
	return c.pods.HasSynced() && c.nodes.HasSynced() && c.replicaSets.HasSynced() && c.deployments.HasSynced() &&
		c.statefulSets.HasSynced()
}

// Pods returns the trimmed pods of all namespaces, in no particular order.
func (c *Caches) Pods() []*corev1.Pod { return c.pods.List() }

// Nodes returns all nodes, including virtual nodes.
func (c *Caches) Nodes() []*corev1.Node { return c.nodes.List() }

// PeerOf returns the peer of a virtual node, or placement.Home for a local or unknown node.
func (c *Caches) PeerOf(nodeName string) string {
	node, ok := c.nodes.Get("", nodeName)
	if !ok {
		return ""
	}
	return node.Labels[v1alpha1.LabelPeer]
}

func uidIndexFunc(obj any) ([]string, error) {
	return []string{string(obj.(metav1.Object).GetUID())}, nil
}

func controllerIndexFunc(obj any) ([]string, error) {
	if owner := metav1.GetControllerOfNoCopy(obj.(metav1.Object)); owner != nil {
		return []string{string(owner.UID)}, nil
	}
	return nil, nil
}

func podOwnerIndexFunc(obj any) ([]string, error) {
	if formerOwner := obj.(*corev1.Pod).Labels[v1alpha1.LabelMoving]; formerOwner != "" {
		return []string{formerOwner}, nil
	}
	return controllerIndexFunc(obj)
}

func orphanIndexFunc(obj any) ([]string, error) {
	pod := obj.(*corev1.Pod)
	hash := pod.Labels[appsv1.DefaultDeploymentUniqueLabelKey]
	if hash == "" || pod.Labels[v1alpha1.LabelMoving] != "" || metav1.GetControllerOfNoCopy(pod) != nil {
		return nil, nil
	}
	return []string{pod.Namespace + "/" + hash}, nil
}

func movingIndexFunc(obj any) ([]string, error) {
	if obj.(*corev1.Pod).Labels[v1alpha1.LabelMoving] == "" {
		return nil, nil
	}
	return []string{""}, nil
}

func (c *Caches) replicaSetByUID(uid types.UID) (*appsv1.ReplicaSet, bool) {
	found := c.replicaSets.Index(indexUID, string(uid))
	if len(found) == 0 {
		return nil, false
	}
	return found[0], true
}
