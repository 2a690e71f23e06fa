package tenant

import (
	"cmp"
	"context"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"

	"github.com/spillway-dev/spillway/internal/informer"
	"github.com/spillway-dev/spillway/peering/podnet"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// indexTenant files namespaces under the consumer's cluster id.
const indexTenant = "tenant"

// Caches is what a provider watches in its own cluster. A cluster that shares nothing does not run them.
type Caches struct {
	ledger     *ledger
	Nodes      *informer.Cache[*corev1.Node]      // the tunnel needs them too
	nodesOnce  sync.Once                          // runs nodes
	Pods       *informer.Cache[*corev1.Pod]       // so it does, on some networks
	podsOnce   sync.Once                          // runs pods
	Namespaces *informer.Cache[*corev1.Namespace] // those of tenants
	Requests   *informer.Cache[*corev1.ConfigMap] // what tenants ask for
	renewals   *informer.Cache[*corev1.Secret]    // their long-lived credentials, without the tokens
	quotas     *informer.Cache[*corev1.ResourceQuota]
	recounts   recounts
	closed     closedNodes
	readiness  *readiness
	external   *external

	mu      sync.Mutex
	gone    []*corev1.Namespace // guarded by mu; see takeGone
	offered map[string]amounts  // guarded by mu; what the tenants may use, by their clusters' ids
}

// NewCaches returns caches that are empty until Run. requested is called when a tenant asks for something or
// one of its namespaces changes, nodeChanged with each change of a node, podChanged with each pod as it is; nil: it is gone.
func NewCaches(client kubernetes.Interface, requested func(), nodeChanged func(before, now *corev1.Node), podChanged func(types.UID, *corev1.Pod)) *Caches {
	c := &Caches{ledger: newLedger(), readiness: newReadiness(client)}
	c.external = newExternal(client, func(namespace string) bool {
		ns, known := c.Namespaces.Get("", namespace)
		return known && ns.Labels[v1alpha1.LabelIngressClass] != "" && ns.Annotations[v1alpha1.AnnotationIngressNames] == string(v1alpha1.ExternalNamesRefused)
	})
	core := client.CoreV1()
	ofTenants := func(o *metav1.ListOptions) { o.LabelSelector = v1alpha1.LabelTenant }
	c.Nodes = informer.New(informer.Options[*corev1.Node]{
		Name: "nodes", ListWatch: informer.ListWatch(client, core.Nodes(), nil), Trim: trimNode,
		Changed: func(before, now *corev1.Node) {
			c.ledger.setNode(cmp.Or(now, before).Name, now)
			c.closed.note(cmp.Or(now, before).Name, now, time.Now())
			nodeChanged(before, now)
		},
	})
	c.Pods = informer.New(informer.Options[*corev1.Pod]{
		Name: "pods", ListWatch: informer.ListWatch(client, core.Pods(metav1.NamespaceAll), nil), Trim: trimPod, PageSize: informer.UserPageSize,
		Changed: func(before, now *corev1.Pod) {
			if before != nil && (now == nil || before.UID != now.UID) {
				c.ledger.setPod(before.UID, nil)
				podChanged(before.UID, nil)
			}
			if now != nil {
				podChanged(now.UID, now)
				c.ledger.setPod(now.UID, now)
				c.readiness.look(now)
			}
		},
	})
	c.Namespaces = informer.New(informer.Options[*corev1.Namespace]{
		Name: "tenant namespaces", ListWatch: informer.ListWatch(client, core.Namespaces(), ofTenants),
		Indexers: cache.Indexers{indexTenant: func(obj any) ([]string, error) {
			return []string{obj.(*corev1.Namespace).Labels[v1alpha1.LabelTenant]}, nil
		}},
		Changed: func(before, now *corev1.Namespace) {
			if now == nil {
				c.noteGone(before)
			}
			requested()
		},
	})
	c.Requests = informer.New(informer.Options[*corev1.ConfigMap]{
		Name: "tenant requests", ListWatch: informer.ListWatch(client, core.ConfigMaps(metav1.NamespaceAll), ofTenants), Trim: trimRequests,
		Changed: func(before, now *corev1.ConfigMap) {
			if isRequests(cmp.Or(now, before)) {
				requested()
			}
		},
	})
	c.watchGiven(client, ofTenants, requested)
	return c
}

// watchGiven makes the caches of what tenants were given and may lose: credentials and quotas.
func (c *Caches) watchGiven(client kubernetes.Interface, ofTenants func(*metav1.ListOptions), requested func()) {
	core := client.CoreV1()
	c.renewals = informer.New(informer.Options[*corev1.Secret]{
		Name: "tenant credentials", ListWatch: informer.ListWatch(client, core.Secrets(metav1.NamespaceAll), func(o *metav1.ListOptions) {
			ofTenants(o)
			o.FieldSelector = fields.OneTermEqualSelector("type", string(corev1.SecretTypeServiceAccountToken)).String()
		}),
		Trim: func(secret *corev1.Secret) { *secret = corev1.Secret{ObjectMeta: trimmedMeta(&secret.ObjectMeta)} },
		Changed: func(before, now *corev1.Secret) {
			if before == nil || now == nil {
				requested()
			}
		},
	})
	c.quotas = informer.New(informer.Options[*corev1.ResourceQuota]{
		Name: "tenant quotas", ListWatch: informer.IfAllowed(informer.ListWatch(client, core.ResourceQuotas(metav1.NamespaceAll), ofTenants)),
		Trim: trimQuota,
		Changed: func(before, now *corev1.ResourceQuota) {
			if storageIn(before) != storageIn(now) || budgetsIn(now) > 0 || refusesBudgets(before) != refusesBudgets(now) {
				c.ledger.note()
			}
		},
	})
}

func (c *Caches) noteGone(ns *corev1.Namespace) {
	c.recounts.forget(ns.Name)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.gone = append(c.gone, ns)
}

// takeGone are the tenants' namespaces that were seen to go since it was asked last.
func (c *Caches) takeGone() []*corev1.Namespace {
	c.mu.Lock()
	defer c.mu.Unlock()
	gone := c.gone
	c.gone = nil
	return gone
}

// Run watches until ctx ends.
func (c *Caches) Run(ctx context.Context) {
	var wg sync.WaitGroup
	for _, run := range []func(context.Context){c.RunNodes, c.RunPods, c.Namespaces.Run, c.Requests.Run, c.renewals.Run, c.quotas.Run, c.readiness.run, c.external.services.Run, c.external.run} {
		wg.Go(func() { run(ctx) })
	}
	wg.Wait()
}

// RunNodes watches the nodes until ctx ends; so does a second call, without watching twice.
func (c *Caches) RunNodes(ctx context.Context) {
	c.nodesOnce.Do(func() { c.Nodes.Run(ctx) })
}

// RunPods is the same for the pods.
func (c *Caches) RunPods(ctx context.Context) {
	c.podsOnce.Do(func() { c.Pods.Run(ctx) })
}

// Synced says whether everything that is needed to judge tenants is known.
func (c *Caches) Synced() bool {
	return c.Nodes.HasSynced() && c.Pods.HasSynced() && c.Namespaces.HasSynced() && c.Requests.HasSynced() &&
		c.renewals.HasSynced()
}

// NamespacesOf is the set of namespaces in which the pods of a consumer run.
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
	}
	if network != "" {
		node.Annotations = map[string]string{podnet.AnnotationOVN: network}
	}
	node.Status = corev1.NodeStatus{
		Allocatable: node.Status.Allocatable, Conditions: node.Status.Conditions, Addresses: node.Status.Addresses,
		DaemonEndpoints: node.Status.DaemonEndpoints, DeclaredFeatures: node.Status.DeclaredFeatures,
	}
}
