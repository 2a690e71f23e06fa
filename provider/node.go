package provider

import (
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

	"github.com/spillway-dev/spillway/internal/informer"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	// leaseSeconds and leaseEvery are those of a kubelet: six renewals a minute.
	leaseSeconds = 40
	leaseEvery   = 10 * time.Second
	// statusEvery is how often the node's status is written when nothing changed.
	statusEvery = 5 * time.Minute
	// registerRetry is how long to wait before a node that could not be registered is tried again.
	registerRetry = time.Second
)

// Labels and taint of every virtual node, besides those every node has.
const (
	// labelType is what other virtual kubelets carry too: system DaemonSets are commonly written to avoid it.
	labelType      = "type"
	labelTypeValue = "virtual-kubelet"
	// labelNoDisruption keeps home's node controller from counting the node among those that may have failed together: a peer says nothing
	// about home's nodes.
	labelNoDisruption = "node.kubernetes.io/exclude-disruption"
	// annotationResourcePath tells metrics-server what to ask for, where several nodes answer at one port.
	annotationResourcePath = "metrics.k8s.io/resource-metrics-path"
)

// nodeState is what a Node object should say. Plain values; compare with equal.
type nodeState struct {
	labels      map[string]string
	allocatable corev1.ResourceList
	version     string   // Kubernetes version of the peer
	security    string   // Pod Security Standard there; empty: not known
	features    []string // declared features, sorted
	ready       bool
	reason      string
	message     string
}

func (s nodeState) equal(o nodeState) bool {
	return maps.Equal(s.labels, o.labels) && apiequality.Semantic.DeepEqual(s.allocatable, o.allocatable) && slices.Equal(s.features, o.features) &&
		s.version == o.version && s.security == o.security && s.ready == o.ready && s.reason == o.reason && s.message == o.message
}

// node keeps one Node object and its Lease as its state says, through virtual-kubelet's NodeController. It implements
// vknode.NodeProvider.
type node struct {
	guard   *guard // keeps strangers off it; set before run; nil: nobody does
	usageAt string // path of /metrics/resource, where that is another; set before run
	name    string
	client  kubernetes.Interface

	observed func() *informer.Cache[*corev1.Node] // the Node's metadata

	mu         sync.Mutex
	state      nodeState      // guarded by mu
	here       surroundings   // guarded by mu
	since      metav1.Time    // guarded by mu; when state.ready last changed
	endpoint   netip.AddrPort // guarded by mu; of the kubelet API; not valid when there is none
	registered bool           // guarded by mu
	err        error          // guarded by mu; why the node could not be registered or updated
	guardErr   error          // guarded by mu; why its guards are not as desired
	changed    chan struct{}  // capacity 1: state differs from what was last handed to the NodeController
	noteState  func()         // called when registered, err or guardErr changed
}

func newNode(name string, client kubernetes.Interface, state nodeState, noteState func()) *node {
	n := &node{
		name: name, client: client, state: state, since: metav1.Now(),
		here: surroundings{address: corev1.NodeHostName}, changed: make(chan struct{}, 1), noteState: noteState,
	}
	n.observed = sync.OnceValue(n.newCache)
	return n
}

// set hands over the whole wanted state. A change is written at once, an equal state costs nothing.
func (n *node) set(state nodeState) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.state.equal(state) {
		return
	}
	if n.state.ready != state.ready {
		n.since = metav1.Now()
	}
	if !maps.Equal(n.state.labels, state.labels) {
		n.guard.look()
	}
	n.state = state
	n.signal()
}

// labels returns the labels of the desired state. The caller must not change them.
func (n *node) labels() map[string]string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.state.labels
}

// setEndpoint says where the node's kubelet API is. The address is that of the node too.
func (n *node) setEndpoint(at netip.AddrPort) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.endpoint != at {
		n.endpoint = at
		n.signal()
	}
}

func (n *node) signal() {
	select {
	case n.changed <- struct{}{}:
	default:
	}
}

// run keeps the node registered until ctx ends.
func (n *node) run(ctx context.Context) {
	var minding sync.WaitGroup
	defer minding.Wait()
	minding.Go(func() { n.observed().Run(ctx) })
	if n.guard != nil && !receive(ctx, n.guard.all.ready) {
		return
	}
	for ctx.Err() == nil {
		err := n.runOnce(ctx)
		n.setRegistered(false, err)
		select {
		case <-ctx.Done():
		case <-time.After(registerRetry):
		}
	}
}

func (n *node) runOnce(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if err := n.lookAround(ctx); err != nil {
		return err
	}
	select {
	case <-n.changed: // is in the object
	default:
	}
	there, err := n.adopt(ctx)
	if err == nil && !there && n.guard != nil {
		err = n.guard.createBeforeNode(ctx)
	}
	if err != nil {
		return err
	}
	controller, err := vknode.NewNodeController(n, n.object(), n.client.CoreV1().Nodes(),
		vknode.WithNodeEnableLeaseV1WithRenewInterval(
			patientLeases{n.client.CoordinationV1().Leases(corev1.NamespaceNodeLease)}, leaseSeconds, leaseEvery),
		vknode.WithNodePingInterval(leaseEvery),
		vknode.WithNodeStatusUpdateInterval(statusEvery),
		vknode.WithNodeStatusUpdateErrorHandler(n.statusFailed),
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

// statusFailed makes the node again when somebody deleted it, and sees to it that any other failed write is repeated
// soon: the NodeController itself would wait for the next regular one.
func (n *node) statusFailed(ctx context.Context, err error) error {
	if !apierrors.IsNotFound(err) {
		time.AfterFunc(registerRetry, n.signal)
		return err
	}
	_, err = n.client.CoreV1().Nodes().Create(ctx, n.object(), metav1.CreateOptions{})
	return err
}

// newCache watches the Node. A deleted Node must be recreated within 40 s, or its pods are garbage collected.
func (n *node) newCache() *informer.Cache[*corev1.Node] {
	nodes := n.client.CoreV1().Nodes()
	return informer.New(informer.Options[*corev1.Node]{
		Name: "node " + n.name,
		ListWatch: informer.ListWatch(n.client, nodes, func(o *metav1.ListOptions) {
			o.FieldSelector = fields.OneTermEqualSelector(metav1.ObjectNameField, n.name).String()
		}),
		Trim: func(o *corev1.Node) {
			*o = corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: o.Name, UID: o.UID, ResourceVersion: o.ResourceVersion, Labels: o.Labels}}
		},
		Changed: func(before, now *corev1.Node) {
			if now == nil {
				n.signal() // writing its status finds out, and makes it again
			} else if before == nil || !maps.Equal(before.Labels, now.Labels) {
				n.guard.look()
			}
		},
	})
}

// setGuardErr records the result of reconciling the guards, and reports whether it has changed.
func (n *node) setGuardErr(err error) bool {
	n.mu.Lock()
	changed := fmt.Sprint(n.guardErr) != fmt.Sprint(err)
	n.guardErr = err
	n.mu.Unlock()
	if changed {
		n.noteState()
	}
	return changed
}

func (n *node) guardError() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.guardErr
}

func (n *node) setRegistered(registered bool, err error) {
	n.mu.Lock()
	same := n.registered == registered && n.err == err
	n.registered, n.err = registered, err
	n.mu.Unlock()
	if !same {
		n.guard.look()
		n.noteState()
	}
}

func (n *node) status() (registered bool, err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.registered, n.err
}

// Ping implements vknode.NodeProvider. The Lease says that this process lives, not that the peer answers: that is what
// the Ready condition says.
func (n *node) Ping(ctx context.Context) error { return ctx.Err() }

// NotifyNodeStatus implements vknode.NodeProvider.
func (n *node) NotifyNodeStatus(ctx context.Context, notify func(*corev1.Node)) {
	go func() {
		for {
			select {
			case <-ctx.Done():
				return
			case <-n.changed:
				notify(n.object())
			case <-time.After(homeEvery):
				_ = n.lookAround(ctx) // what was known holds on
			}
		}
	}()
}

// object is the wanted Node.
func (n *node) object() *corev1.Node {
	n.mu.Lock()
	defer n.mu.Unlock()
	labels := map[string]string{
		corev1.LabelOSStable:             "linux",
		corev1.LabelNodeExcludeBalancers: "true",
		labelNoDisruption:                "true",
		labelType:                        labelTypeValue,
	}
	maps.Copy(labels, n.state.labels)
	maps.Copy(labels, n.guard.nodeLabels(n.state.labels))
	annotations := map[string]string{v1alpha1.AnnotationPeerVersion: n.state.version}
	if n.state.security != "" {
		annotations[v1alpha1.AnnotationPodSecurity] = n.state.security
	}
	if n.usageAt != "" {
		annotations[annotationResourcePath] = n.usageAt
	}
	addresses, endpoints := addressesOf(n.name, n.endpoint, n.here.address)
	return &corev1.Node{
		ObjectMeta: metav1.ObjectMeta{Name: n.name, Labels: labels, Annotations: annotations},
		Spec: corev1.NodeSpec{
			ProviderID: providerID(n.name),
			Taints:     []corev1.Taint{{Key: v1alpha1.TaintVirtualNode, Value: n.state.labels[v1alpha1.LabelPeer], Effect: corev1.TaintEffectNoSchedule}},
		},
		Status: corev1.NodeStatus{
			Capacity:    n.state.allocatable,
			Allocatable: n.allocatable(),
			Conditions:  conditions(n.state, n.since),
			Addresses:   addresses,

			DaemonEndpoints:  endpoints,
			DeclaredFeatures: n.state.features,
			NodeInfo: corev1.NodeSystemInfo{
				KubeletVersion: n.here.version, OperatingSystem: "linux", Architecture: n.state.labels[corev1.LabelArchStable],
			},
		},
	}
}

// providerID is the node's own: Karpenter files nodes by it. Nobody can change that of a Node that is there, and those that early versions made keep
// that of their peer. It must have no further part: the cluster autoscaler for Compute Engine stops at an id that does not look like three.
func providerID(node string) string { return "spillway://" + node }

// allocatable is what the peer offers, and the places of the guards, which take nothing of it. mu is held.
func (n *node) allocatable() corev1.ResourceList {
	offered, bounded := n.state.allocatable[corev1.ResourcePods]
	if n.guard == nil || !bounded {
		return n.state.allocatable
	}
	out := maps.Clone(n.state.allocatable)
	offered.Add(*resource.NewQuantity(int64(n.guard.places.Load()), resource.DecimalSI))
	out[corev1.ResourcePods] = offered
	return out
}

// addressesOf says where a node is. The API server asks its kubelet API at the first address of the type that it prefers; without a
// port it would ask port 10250, where another machine's kubelet may be: a node without kubelet API has no address but its name. One
// with it has no name among them, which nobody could resolve, but one address of the given type.
func addressesOf(name string, endpoint netip.AddrPort, kind corev1.NodeAddressType) (addresses []corev1.NodeAddress, endpoints corev1.NodeDaemonEndpoints) {
	if !endpoint.IsValid() {
		return []corev1.NodeAddress{{Type: corev1.NodeHostName, Address: name}}, endpoints
	}
	endpoints.KubeletEndpoint.Port = int32(endpoint.Port())
	return []corev1.NodeAddress{{Type: kind, Address: endpoint.Addr().String()}}, endpoints
}

// conditions are those of a kubelet. A peer has no disk or memory of its own to be short of. NetworkUnavailable is not among them: a cloud that
// makes routes to nodes says it of a virtual one again after each write of ours, and pods that are sent there tolerate it.
func conditions(s nodeState, since metav1.Time) []corev1.NodeCondition {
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
