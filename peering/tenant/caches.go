package tenant

import (
	"cmp"
	"context"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	resourcev1 "k8s.io/api/resource/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/peering/podnet"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	// indexTenant indexes namespaces by the consumer's cluster id.
	indexTenant = "tenant"
	// indexNode indexes the pods that are not terminal by their node.
	indexNode = "node"
	// indexHoldExpired has the pods with v1alpha1.LabelHoldExpired under the empty key.
	indexHoldExpired = "holdExpired"
)

// Caches holds the informers of a provider. A cluster that shares nothing does not run them.
type Caches struct {
	ledger        *ledger
	Nodes         *informer.Cache[*corev1.Node] // also used by the tunnel
	nodesOnce     sync.Once
	Pods          *informer.Cache[*corev1.Pod] // also used by the tunnel, on some networks
	podsOnce      sync.Once
	Namespaces    *informer.Cache[*corev1.Namespace] // tenant namespaces only
	Requests      *informer.Cache[*corev1.ConfigMap] // the ConfigMaps in which tenants write their requests
	credentials   *informer.Cache[*corev1.Secret]    // the tenants' long-lived credentials, without the tokens
	quotas        *informer.Cache[*corev1.ResourceQuota]
	budgets       *informer.Cache[*policyv1.PodDisruptionBudget]
	deviceClasses *informer.Cache[*resourcev1.DeviceClass] // optional, so Synced does not wait for it
	recounts      recounts
	cordoned      cordonedNodes
	readiness     *readinessController
	results       *resultController
	externalNames *externalNameController

	mu      sync.Mutex
	deleted []*corev1.Namespace     // guarded by mu; see takeDeletedNamespaces
	offered map[string]tenantLimits // guarded by mu; each tenant's limits, by cluster id
}

// NewCaches returns caches that are empty until Run. It calls tenantChanged when a tenant's requests, credential or
// namespaces change, nodeChanged for each change of a node, and podChanged with each new state of a pod, or nil once it
// is deleted.
func NewCaches(client kubernetes.Interface, tenantChanged func(), nodeChanged func(oldObj, newObj *corev1.Node),
	podChanged func(types.UID, *corev1.Pod)) *Caches {
	c := &Caches{ledger: newLedger(), readiness: newReadinessController(client)}
	c.externalNames = newExternalNameController(client, func(namespace string) bool {
		ns, known := c.Namespaces.Get("", namespace)
		return known && ns.Labels[v1alpha1.LabelIngressClass] != "" &&
			ns.Annotations[v1alpha1.AnnotationIngressNames] == string(v1alpha1.ExternalNamesRefused)
	})

	core := client.CoreV1()
	selectTenants := func(o *metav1.ListOptions) { o.LabelSelector = v1alpha1.LabelTenant }
	c.Nodes = informer.New(informer.Options[*corev1.Node]{
		Name: "nodes", ListWatch: informer.ListWatch(client, core.Nodes(), nil), Trim: trimNode,
		Changed: func(oldObj, newObj *corev1.Node) {
			c.ledger.setNode(cmp.Or(newObj, oldObj).Name, newObj)
			c.cordoned.observe(oldObj, newObj, time.Now())
			if newObj == nil {
				c.markTwinsNotReady(oldObj.Name)
			}
			nodeChanged(oldObj, newObj)
		},
	})

	c.initPods(client, podChanged)
	c.Namespaces = informer.New(informer.Options[*corev1.Namespace]{
		Name: "tenant namespaces", ListWatch: informer.ListWatch(client, core.Namespaces(), selectTenants),
		Indexers: cache.Indexers{indexTenant: func(obj any) ([]string, error) {
			return []string{obj.(*corev1.Namespace).Labels[v1alpha1.LabelTenant]}, nil
		}},
		Changed: func(oldObj, newObj *corev1.Namespace) {
			if newObj == nil {
				c.recordDeletedNamespace(oldObj)
			}
			tenantChanged()
		},
	})

	c.results = newResultController(client, c.Namespaces)
	c.Requests = informer.New(informer.Options[*corev1.ConfigMap]{
		Name: "tenant requests", ListWatch: informer.ListWatch(client, core.ConfigMaps(metav1.NamespaceAll), selectTenants),
		Trim: trimRequests,
		Changed: func(oldObj, newObj *corev1.ConfigMap) {
			if oldObj == nil {
				c.results.onConfigMapAdded(newObj)
			}
			if isRequestsConfigMap(cmp.Or(newObj, oldObj)) {
				tenantChanged()
			}
		},
	})

	c.deviceClasses = newDeviceClassCache(client, c.ledger.markChanged)
	c.budgets = newBudgetCache(client, c.ledger.markChanged)
	c.initCredentialsAndQuotas(client, selectTenants, tenantChanged)
	return c
}

// initPods creates the cache of all pods.
func (c *Caches) initPods(client kubernetes.Interface, podChanged func(types.UID, *corev1.Pod)) {
	c.Pods = informer.New(informer.Options[*corev1.Pod]{
		Name: "pods", ListWatch: informer.ListWatch(client, client.CoreV1().Pods(metav1.NamespaceAll), nil), Trim: informer.WithDedup(trimPod),
		PageSize: informer.UserPageSize,
		Indexers: cache.Indexers{
			indexNode: func(obj any) ([]string, error) {
				if pod := obj.(*corev1.Pod); !podstatus.IsTerminal(pod) {
					return []string{pod.Spec.NodeName}, nil
				}
				return nil, nil
			},
			indexHoldExpired: func(obj any) ([]string, error) {
				if metav1.HasLabel(obj.(*corev1.Pod).ObjectMeta, v1alpha1.LabelHoldExpired) {
					return []string{""}, nil
				}
				return nil, nil
			},
		},
		Changed: func(oldObj, newObj *corev1.Pod) {
			c.results.onPodChange(oldObj, newObj)
			if oldObj != nil && (newObj == nil || oldObj.UID != newObj.UID) {
				c.ledger.setPod(oldObj.UID, nil)
				podChanged(oldObj.UID, nil)
			}

			if newObj != nil {
				podChanged(newObj.UID, newObj)
				c.ledger.setPod(newObj.UID, newObj)
				c.readiness.observe(newObj)
				if metav1.HasLabel(newObj.ObjectMeta, v1alpha1.LabelHoldExpired) {
					c.ledger.markChanged() // its grace period may need to be capped
				}
			}
		},
	})
}

// markTwinsNotReady takes the tenants' pods on a deleted node out of their Services at home. Kubernetes deletes them
// about a minute later, and until then they would stay Ready.
func (c *Caches) markTwinsNotReady(node string) {
	for _, pod := range c.Pods.Index(indexNode, node) {
		if _, isTenant := c.Namespaces.Get("", pod.Namespace); isTenant {
			c.readiness.markNodeDeleted(pod)
		}
	}
}

// initCredentialsAndQuotas creates the caches of the tenants' credentials and quotas.
func (c *Caches) initCredentialsAndQuotas(client kubernetes.Interface, selectTenants func(*metav1.ListOptions), tenantChanged func()) {
	core := client.CoreV1()
	c.credentials = informer.New(informer.Options[*corev1.Secret]{
		Name: "tenant credentials", ListWatch: informer.ListWatch(client, core.Secrets(metav1.NamespaceAll), func(o *metav1.ListOptions) {
			selectTenants(o)
			o.FieldSelector = fields.OneTermEqualSelector("type", string(corev1.SecretTypeServiceAccountToken)).String()
		}),
		Trim:    func(secret *corev1.Secret) { *secret = corev1.Secret{ObjectMeta: trimmedMeta(&secret.ObjectMeta)} },
		Changed: func(_, _ *corev1.Secret) { tenantChanged() },
	})

	c.quotas = informer.New(informer.Options[*corev1.ResourceQuota]{
		Name: "tenant quotas", ListWatch: informer.IfAllowed(informer.ListWatch(client,
			core.ResourceQuotas(metav1.NamespaceAll), selectTenants)),
		Trim: trimQuota,
		Changed: func(oldObj, newObj *corev1.ResourceQuota) {
			if usedStorage(oldObj) != usedStorage(newObj) || usedBudgets(newObj) > 0 || refusesBudgets(oldObj) != refusesBudgets(newObj) {
				c.ledger.markChanged()
			}
		},
	})
}

func (c *Caches) recordDeletedNamespace(ns *corev1.Namespace) {
	c.recounts.forget(ns.Name)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.deleted = append(c.deleted, ns)
}

// takeDeletedNamespaces returns the tenant namespaces that were deleted since the last call.
func (c *Caches) takeDeletedNamespaces() []*corev1.Namespace {
	c.mu.Lock()
	defer c.mu.Unlock()
	deleted := c.deleted
	c.deleted = nil
	return deleted
}

// Run runs the informers and their workers until ctx is done.
func (c *Caches) Run(ctx context.Context) {
	var wg sync.WaitGroup
	for _, run := range []func(context.Context){c.RunNodes, c.RunPods, c.Namespaces.Run, c.Requests.Run,
		c.credentials.Run, c.quotas.Run, c.budgets.Run, c.deviceClasses.Run, c.readiness.run, c.externalNames.services.Run,
		c.externalNames.run, c.results.run} {
		wg.Go(func() { run(ctx) })
	}
	wg.Wait()
}

// RunNodes runs the node informer until ctx is done. A second call blocks as well, but starts no second informer.
func (c *Caches) RunNodes(ctx context.Context) {
	c.nodesOnce.Do(func() { c.Nodes.Run(ctx) })
}

// RunPods is like RunNodes for the pod informer.
func (c *Caches) RunPods(ctx context.Context) {
	c.podsOnce.Do(func() { c.Pods.Run(ctx) })
}

// Synced reports whether the caches that are needed to reconcile tenants have synced.
func (c *Caches) Synced() bool {
	return c.Nodes.HasSynced() && c.Pods.HasSynced() && c.Namespaces.HasSynced() && c.Requests.HasSynced() &&
		c.credentials.HasSynced()
}

// NamespacesOf returns the names of a consumer's tenant namespaces.
func (c *Caches) NamespacesOf(consumer string) map[string]bool {
	out := map[string]bool{}
	for _, ns := range c.Namespaces.Index(indexTenant, consumer) {
		out[ns.Name] = true
	}
	return out
}

// trimNode keeps what the ledger, the tunnel and package usage read.
func trimNode(node *corev1.Node) {
	network := node.Annotations[podnet.AnnotationOVN]
	node.ObjectMeta = metav1.ObjectMeta{
		Name: node.Name, UID: node.UID, ResourceVersion: node.ResourceVersion, Labels: node.Labels,
		CreationTimestamp: node.CreationTimestamp, DeletionTimestamp: node.DeletionTimestamp,
	}
	if network != "" {
		node.Annotations = map[string]string{podnet.AnnotationOVN: network}
	}

	node.Status = corev1.NodeStatus{
		Allocatable: node.Status.Allocatable, Conditions: node.Status.Conditions, Addresses: node.Status.Addresses,
		DaemonEndpoints: node.Status.DaemonEndpoints, DeclaredFeatures: node.Status.DeclaredFeatures,
	}
}
