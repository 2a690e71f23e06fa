package provider

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	vknode "github.com/virtual-kubelet/virtual-kubelet/node"
	corev1 "k8s.io/api/core/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/client-go/kubernetes"

	"github.com/spillway-dev/spillway/internal/rules/nodepool"
	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/internal/runtime/loop"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	// The Lease has the same duration and renewal interval as a kubelet's.
	leaseDurationSeconds = 40
	leaseRenewInterval   = 10 * time.Second
	// statusUpdateInterval is how often an unchanged node status is written.
	statusUpdateInterval = 5 * time.Minute
	// registerRetryInterval is the delay before a failed node registration is retried.
	registerRetryInterval = time.Second
)

// Labels and annotations of virtual nodes, in addition to the well-known ones.
const (
	// labelType is also set by other virtual kubelets. System DaemonSets commonly avoid nodes that have it.
	labelType      = "type"
	labelTypeValue = "virtual-kubelet"
	// labelExcludeDisruption keeps the node lifecycle controller from counting the node when it detects zone
	// disruptions: a peer's health says nothing about the local nodes.
	labelExcludeDisruption = "node.kubernetes.io/exclude-disruption"
	// annotationResourcePath tells metrics-server which path to scrape when several nodes share a port.
	annotationResourcePath = "metrics.k8s.io/resource-metrics-path"
)

// nodeState is the desired state of a Node. Compare it with sameStatus.
type nodeState struct {
	labels      map[string]string
	taints      []corev1.Taint // in addition to v1alpha1.TaintVirtualNode
	allocatable corev1.ResourceList
	capacity    string   // the value of v1alpha1.AnnotationCapacity; empty if unknown
	storage     string   // the value of v1alpha1.AnnotationStorageLimit
	version     string   // Kubernetes version of the peer
	volumes     string   // share.volumes of the peer; empty if unknown
	podSecurity string   // Pod Security Standard that the peer enforces; empty if unknown
	features    []string // declared features, sorted
	tunnelDown  bool
	ready       bool
	reason      string
	message     string
}

// sameStatus compares everything except the taints, which a status update cannot write.
func (s nodeState) sameStatus(o nodeState) bool {
	sameResources := apiequality.Semantic.DeepEqual(s.allocatable, o.allocatable) && s.capacity == o.capacity
	sameStorage := s.storage == o.storage && s.volumes == o.volumes
	sameProperties := maps.Equal(s.labels, o.labels) && slices.Equal(s.features, o.features) &&
		s.version == o.version && s.podSecurity == o.podSecurity
	sameHealth := s.ready == o.ready && s.reason == o.reason && s.message == o.message && s.tunnelDown == o.tunnelDown
	return sameResources && sameStorage && sameProperties && sameHealth
}

// nodeController keeps one Node and its Lease in the desired state, using virtual-kubelet's NodeController. It
// implements vknode.NodeProvider.
type nodeController struct {
	guard        *guardReconciler // set before run; nil if guards are disabled
	resourcePath string           // replaces /metrics/resource if not empty; set before run
	internalIP   bool             // see Config.InternalIP; set before run
	name         string
	client       kubernetes.Interface

	observed func() *informer.Cache[*corev1.Node] // the Node's labels and taints

	mu              sync.Mutex
	state           nodeState      // guarded by mu
	cluster         clusterInfo    // guarded by mu
	readyTransition metav1.Time    // guarded by mu; when state.ready last changed
	endpoint        netip.AddrPort // guarded by mu; the kubelet API's address, or the zero value
	registered      bool           // guarded by mu
	err             error          // guarded by mu; why the node could not be registered or updated
	taintsErr       error          // guarded by mu; why its taints could not be updated
	guardErr        error          // guarded by mu; why its guards are not as desired
	changed         chan struct{}  // capacity 1; signaled when the NodeController needs a new desired Node
	taintsChanged   chan struct{}  // capacity 1; signaled when the Node's taints may differ from the desired ones
	created         chan struct{}  // capacity 1; signaled when a Node with a new UID is observed
	onStatusChange  func()         // called when registered or an error changed
}

func newNodeController(name string, client kubernetes.Interface, state nodeState, onStatusChange func()) *nodeController {
	n := &nodeController{
		name: name, client: client, state: state, readyTransition: metav1.Now(),
		cluster: clusterInfo{addressType: corev1.NodeHostName}, changed: make(chan struct{}, 1), onStatusChange: onStatusChange,
		taintsChanged: make(chan struct{}, 1), created: make(chan struct{}, 1),
	}
	n.observed = sync.OnceValue(n.newCache)
	return n
}

// setState replaces the desired state. A change is written within minWriteInterval; an equal state causes no write.
func (n *nodeController) setState(state nodeState) {
	n.mu.Lock()
	defer n.mu.Unlock()

	if !slices.Equal(n.state.taints, state.taints) {
		loop.Trigger(n.taintsChanged)
	}
	if !n.state.sameStatus(state) {
		n.requestUpdate()
	}
	if n.state.ready != state.ready {
		n.readyTransition = metav1.Now()
	}
	if !sameGuardLabels(n.state.labels, state.labels) {
		n.guard.enqueue()
	}
	n.state = state
}

// sameGuardLabels compares labels without the size labels, which change often and do not affect guards.
func sameGuardLabels(a, b map[string]string) bool {
	return maps.Equal(nodepool.WithoutSizeLabels(a), nodepool.WithoutSizeLabels(b))
}

// labels returns the labels of the desired state. The caller must not change them.
func (n *nodeController) labels() map[string]string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.state.labels
}

// setEndpoint sets the address of the node's kubelet API, which is also the node's address.
func (n *nodeController) setEndpoint(endpoint netip.AddrPort) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.endpoint != endpoint {
		n.endpoint = endpoint
		n.requestUpdate()
	}
}

func (n *nodeController) requestUpdate() { loop.Trigger(n.changed) }

// takeSignal clears a channel of capacity 1, and reports whether it was set.
func takeSignal(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// run keeps the node registered until ctx is done.
func (n *nodeController) run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()

	wg.Go(func() { n.observed().Run(ctx) })
	wg.Go(func() { n.syncCSINode(ctx) })
	if n.guard != nil && !receive(ctx, n.guard.manager.ready) {
		return
	}

	for ctx.Err() == nil {
		err := n.runOnce(ctx)
		n.setRegistered(false, err)
		select {
		case <-ctx.Done():
		case <-time.After(registerRetryInterval):
		}
	}
}

func (n *nodeController) runOnce(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	if err := n.discoverCluster(ctx); err != nil {
		return err
	}

	takeSignal(n.changed) // desiredNode below includes the change
	exists, err := n.adopt(ctx)
	if err == nil && !exists && n.guard != nil {
		err = n.guard.createBeforeNode(ctx)
	}
	if err != nil {
		return err
	}

	leases := retryingLeaseClient{n.client.CoordinationV1().Leases(corev1.NamespaceNodeLease), n.labels()[v1alpha1.LabelPeer]}
	controller, err := vknode.NewNodeController(n, n.desiredNode(), nodeClient{n.client.CoreV1().Nodes()},
		vknode.WithNodeEnableLeaseV1WithRenewInterval(leases, leaseDurationSeconds, leaseRenewInterval),
		vknode.WithNodePingInterval(leaseRenewInterval),
		vknode.WithNodeStatusUpdateInterval(statusUpdateInterval),
		vknode.WithNodeStatusUpdateErrorHandler(n.handleStatusError),
	)
	if err != nil {
		return err
	}

	go func() {
		select {
		case <-controller.Ready():
			n.setRegistered(true, nil)
		case <-controller.Done():
		}
	}()
	return controller.Run(ctx)
}

// handleStatusError recreates a deleted Node. After any other error it schedules a retry, because the NodeController
// would wait for the next periodic update.
func (n *nodeController) handleStatusError(ctx context.Context, err error) error {
	if !apierrors.IsNotFound(err) {
		time.AfterFunc(registerRetryInterval, n.requestUpdate)
		return err
	}
	_, err = nodeClient{n.client.CoreV1().Nodes()}.Create(ctx, n.desiredNode(), metav1.CreateOptions{})
	return err
}

// newCache watches the Node. A deleted Node must be recreated within 40 s, or its pods are garbage collected.
func (n *nodeController) newCache() *informer.Cache[*corev1.Node] {
	nodes := n.client.CoreV1().Nodes()
	return informer.New(informer.Options[*corev1.Node]{
		Name: "node " + n.name,
		ListWatch: informer.ListWatch(n.client, nodes, func(o *metav1.ListOptions) {
			o.FieldSelector = fields.OneTermEqualSelector(metav1.ObjectNameField, n.name).String()
		}),
		Trim: func(o *corev1.Node) {
			*o = corev1.Node{
				ObjectMeta: metav1.ObjectMeta{Name: o.Name, UID: o.UID, ResourceVersion: o.ResourceVersion, Labels: o.Labels},
				Spec:       corev1.NodeSpec{Taints: o.Spec.Taints},
			}
		},
		Changed: func(oldNode, newNode *corev1.Node) {
			if newNode == nil {
				n.requestUpdate() // the status update fails with NotFound, and handleStatusError recreates the Node
				return
			}
			if oldNode == nil || oldNode.UID != newNode.UID {
				loop.Trigger(n.created)
			}
			if oldNode == nil || !sameGuardLabels(oldNode.Labels, newNode.Labels) {
				n.guard.enqueue()
			}
			if oldNode == nil || !apiequality.Semantic.DeepEqual(oldNode.Spec.Taints, newNode.Spec.Taints) {
				loop.Trigger(n.taintsChanged)
			}
		},
	})
}

// setGuardErr records the result of reconciling the guards, and reports whether it has changed.
func (n *nodeController) setGuardErr(err error) bool {
	n.mu.Lock()
	changed := fmt.Sprint(n.guardErr) != fmt.Sprint(err)
	n.guardErr = err
	n.mu.Unlock()
	if changed {
		n.onStatusChange()
	}
	return changed
}

func (n *nodeController) guardError() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.guardErr
}

func (n *nodeController) setRegistered(registered bool, err error) {
	n.mu.Lock()
	same := n.registered == registered && n.err == err
	n.registered = registered
	n.err = err
	n.mu.Unlock()
	if !same {
		n.guard.enqueue()
		n.onStatusChange()
	}
}

func (n *nodeController) status() (registered bool, err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.registered, cmp.Or(n.err, n.taintsErr)
}

// Ping implements vknode.NodeProvider. The Lease shows only that this process is alive; the Ready condition shows
// whether the peer is reachable.
func (n *nodeController) Ping(ctx context.Context) error { return ctx.Err() }

// desiredNode builds the desired Node. status.runtimeHandlers and status.features stay empty, because no scheduler or
// admission plugin reads them. If the provider's runtime lacks what a pod needs, its kubelet's Warning is forwarded.
func (n *nodeController) desiredNode() *corev1.Node {
	n.mu.Lock()
	defer n.mu.Unlock()
	labels := map[string]string{
		corev1.LabelOSStable:             "linux",
		corev1.LabelNodeExcludeBalancers: "true",
		labelExcludeDisruption:           "true",
		labelType:                        labelTypeValue,
	}
	maps.Copy(labels, n.state.labels)
	maps.Copy(labels, n.guard.nodeLabels(n.state.labels))
	annotations := map[string]string{v1alpha1.AnnotationPeerVersion: n.state.version}
	if n.state.podSecurity != "" {
		annotations[v1alpha1.AnnotationPodSecurity] = n.state.podSecurity
	}
	if n.state.volumes != "" {
		annotations[v1alpha1.AnnotationVolumes] = n.state.volumes
	}
	if n.state.storage != "" {
		annotations[v1alpha1.AnnotationStorageLimit] = n.state.storage
	}
	if n.state.capacity != "" {
		annotations[v1alpha1.AnnotationCapacity] = n.state.capacity
	}
	if n.state.tunnelDown {
		annotations[v1alpha1.AnnotationTunnelDown] = "true"
	}
	if n.resourcePath != "" {
		annotations[annotationResourcePath] = n.resourcePath
	}
	addresses, endpoints := nodeAddresses(n.name, n.endpoint, n.cluster.addressType)
	return &corev1.Node{
		ObjectMeta: metav1.ObjectMeta{Name: n.name, Labels: labels, Annotations: annotations},
		Spec: corev1.NodeSpec{
			ProviderID: providerID(n.name),
			Taints: append([]corev1.Taint{{Key: v1alpha1.TaintVirtualNode, Value: n.state.labels[v1alpha1.LabelPeer],
				Effect: corev1.TaintEffectNoSchedule}}, n.state.taints...),
		},
		Status: corev1.NodeStatus{
			Capacity:    n.state.allocatable,
			Allocatable: n.allocatableLocked(),
			Conditions:  nodeConditions(n.state, n.readyTransition),
			Addresses:   addresses,

			DaemonEndpoints:  endpoints,
			DeclaredFeatures: n.state.features,
			NodeInfo: corev1.NodeSystemInfo{
				KubeletVersion: n.cluster.version, OperatingSystem: "linux", Architecture: n.state.labels[corev1.LabelArchStable],
			},
		},
	}
}

// providerID returns an ID that is unique to the node, because Karpenter indexes nodes by it. The field is immutable,
// so Nodes created by the first build of chart 0.2 keep an ID derived from their peer. The ID must not have more path
// segments: the cluster autoscaler for Compute Engine fails on an ID that does not split into three.
func providerID(node string) string { return "spillway://" + node }

// allocatableLocked returns the peer's offer plus one pod for each guard, since guards use none of the peer's capacity.
func (n *nodeController) allocatableLocked() corev1.ResourceList {
	offered, bounded := n.state.allocatable[corev1.ResourcePods]
	if n.guard == nil || !bounded {
		return n.state.allocatable
	}
	out := maps.Clone(n.state.allocatable)
	offered.Add(*resource.NewQuantity(int64(n.guard.podCount.Load()), resource.DecimalSI))
	out[corev1.ResourcePods] = offered
	return out
}

// nodeAddresses returns a node's addresses and kubelet port. The API server dials the first address of its preferred
// type, at port 10250 by default, where a real kubelet may be listening. So a node without a kubelet API has only its
// name as an address. A node with one has a single address of the given type, and omits its name, which does not
// resolve.
func nodeAddresses(name string, endpoint netip.AddrPort,
	addressType corev1.NodeAddressType) (addresses []corev1.NodeAddress, endpoints corev1.NodeDaemonEndpoints) {
	if !endpoint.IsValid() {
		return []corev1.NodeAddress{{Type: corev1.NodeHostName, Address: name}}, endpoints
	}
	endpoints.KubeletEndpoint.Port = int32(endpoint.Port())
	return []corev1.NodeAddress{{Type: addressType, Address: endpoint.Addr().String()}}, endpoints
}

// nodeConditions returns the conditions that a kubelet reports. The pressure conditions do not apply to a peer.
// NetworkUnavailable is left out: a cloud's route controller would set it again after each of our updates, and
// offloaded pods tolerate it.
func nodeConditions(s nodeState, since metav1.Time) []corev1.NodeCondition {
	ready := corev1.ConditionFalse
	if s.ready {
		ready = corev1.ConditionTrue
	}

	out := []corev1.NodeCondition{{
		Type: corev1.NodeReady, Status: ready, Reason: s.reason, Message: s.message, LastTransitionTime: since,
	}}
	for _, t := range []corev1.NodeConditionType{corev1.NodeMemoryPressure, corev1.NodeDiskPressure, corev1.NodePIDPressure} {
		out = append(out, corev1.NodeCondition{
			Type: t, Status: corev1.ConditionFalse, Reason: "NotApplicable", LastTransitionTime: since,
		})
	}
	return slices.Clip(out)
}
