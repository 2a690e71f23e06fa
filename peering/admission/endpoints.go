package admission

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	admissionv1 "k8s.io/api/admission/v1"
	admissionregistrationv1 "k8s.io/api/admissionregistration/v1"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/util/wait"
	registrationac "k8s.io/client-go/applyconfigurations/admissionregistration/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/spillway-dev/spillway/internal/network/address"
	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/internal/rules/residency"
	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/peering/network"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	peeringclient "github.com/spillway-dev/spillway/peering/v1alpha1/client"
)

// An offloaded pod knows only its address in the peer. If the peer's pod CIDR has an alias, that address leads nowhere
// at home, or to another pod. So when such a pod writes its address into Endpoints or an EndpointSlice, as Patroni
// does, the webhook replaces it with the alias. A later correction would not do: the writer would revert it.

// Keys of the user info of a pod's ServiceAccount token.
const (
	extraNodeName = "authentication.kubernetes.io/node-name"
	extraPodName  = "authentication.kubernetes.io/pod-name"
)

const (
	// endpointsTimeoutSeconds is well below the 10 s in which Patroni must renew its leader lock, which is the same
	// write.
	endpointsTimeoutSeconds = 3
	// podLookupTimeout bounds all lookups of one review.
	podLookupTimeout = 2 * time.Second
	podPollInterval  = 200 * time.Millisecond
)

// newPeeringCache caches the names of virtual nodes and the aliases of their peers. It calls changed when these change.
func newPeeringCache(client peeringclient.Peerings, changed func()) *informer.Cache[*v1alpha1.Peering] {
	return informer.New(informer.Options[*v1alpha1.Peering]{
		Name: "aliases of peerings", ListWatch: informer.ListWatch(client, client, nil),
		Trim: func(p *v1alpha1.Peering) {
			p.ManagedFields = nil
			p.Status = v1alpha1.PeeringStatus{Nodes: p.Status.Nodes}
		},
		Changed: func(oldPeering, newPeering *v1alpha1.Peering) {
			if oldPeering == nil || newPeering == nil || !reflect.DeepEqual(aliasesByNode(oldPeering), aliasesByNode(newPeering)) {
				changed()
			}
		},
	})
}

// aliasesByNode returns the aliases of the peers whose pods may have another address at home, by the name of the
// virtual node.
func aliasesByNode(peerings ...*v1alpha1.Peering) map[string][]address.Alias {
	out := map[string][]address.Alias{}
	for _, p := range peerings {
		if p.Spec.Borrow == nil || !network.HasTunnel(&p.Spec) || p.Spec.Tunnel.Remote == nil {
			continue
		}

		for _, a := range network.PodAliases(&p.Spec) {
			if a.Range != a.As {
				for node := range residency.VirtualNodes(p) {
					out[node] = append(out[node], a)
				}
			}
		}
	}

	return out
}

// endpointsWebhook matches only writes by pods on the given virtual nodes. It fails open while Spillway is down.
func (s *Server) endpointsWebhook(aliases map[string][]address.Alias, ca []byte) *registrationac.MutatingWebhookApplyConfiguration {
	var nodes []string
	for _, node := range slices.Sorted(maps.Keys(aliases)) {
		nodes = append(nodes, strconv.Quote(node))
	}

	rule := func(group, resource string) *registrationac.RuleWithOperationsApplyConfiguration {
		return registrationac.RuleWithOperations().WithOperations(admissionregistrationv1.Create, admissionregistrationv1.Update).
			WithAPIGroups(group).WithAPIVersions("v1").WithResources(resource)
	}
	offloaded := fmt.Sprintf("has(request.userInfo.extra) && %[1]q in request.userInfo.extra && request.userInfo.extra[%[1]q].exists(n, n in [%s])",
		extraNodeName, strings.Join(nodes, ", "))
	return s.webhook("endpoints.spillway.dev", ca).WithFailurePolicy(admissionregistrationv1.Ignore).
		WithSideEffects(admissionregistrationv1.SideEffectClassNone).WithTimeoutSeconds(endpointsTimeoutSeconds).
		WithRules(rule(corev1.GroupName, "endpoints"), rule(discoveryv1.GroupName, "endpointslices")).
		WithMatchConditions(registrationac.MatchCondition().WithName("written-by-offloaded-pod").WithExpression(offloaded))
}

// endpointAddress is one address in an Endpoints object or an EndpointSlice.
type endpointAddress struct {
	path     string // JSON pointer
	ip       string
	nodeName *string
	ref      *corev1.ObjectReference
}

// endpointAddresses decodes an Endpoints object or an EndpointSlice.
func endpointAddresses(raw []byte) ([]endpointAddress, error) {
	var object struct {
		Subsets   []map[string][]corev1.EndpointAddress `json:"subsets"` // a port decodes as an empty address
		Endpoints []discoveryv1.Endpoint                `json:"endpoints"`
	}
	if err := json.Unmarshal(raw, &object); err != nil {
		return nil, fmt.Errorf("decode the endpoints: %w", err)
	}

	var out []endpointAddress
	for i, subset := range object.Subsets {
		for _, field := range []string{"addresses", "notReadyAddresses"} {
			for j, a := range subset[field] {
				out = append(out, endpointAddress{fmt.Sprintf("/subsets/%d/%s/%d/ip", i, field, j), a.IP, a.NodeName, a.TargetRef})
			}
		}
	}

	for i, e := range object.Endpoints {
		for j, ip := range e.Addresses {
			out = append(out, endpointAddress{fmt.Sprintf("/endpoints/%d/addresses/%d", i, j), ip, e.NodeName, e.TargetRef})
		}
	}
	return out, nil
}

// endpointsReview translates the addresses in one request.
type endpointsReview struct {
	client  kubernetes.Interface
	aliases map[string][]address.Alias // by virtual node
	request *admissionv1.AdmissionRequest
}

// respond always admits the object.
func (r endpointsReview) respond(ctx context.Context) (*admissionv1.AdmissionResponse, error) {
	addresses, err := endpointAddresses(r.request.Object.Raw)
	if err != nil {
		return nil, err
	}

	ctx, cancel := context.WithTimeout(ctx, podLookupTimeout)
	defer cancel()

	var patch []patchOperation
	for _, a := range addresses {
		if alias, ok := r.translate(ctx, a); ok {
			patch = append(patch, patchOperation{"replace", a.path, alias.String()})
		}
	}

	response := &admissionv1.AdmissionResponse{UID: r.request.UID, Allowed: true}
	if len(patch) > 0 {
		response.PatchType = new(admissionv1.PatchTypeJSONPatch)
		response.Patch, err = json.Marshal(patch)
	}
	return response, err
}

// translate returns the alias of an address that belongs to an offloaded pod. The pod is identified by the endpoint's
// nodeName, else by its targetRef. Without both, only the writer's own address is translated.
func (r endpointsReview) translate(ctx context.Context, a endpointAddress) (netip.Addr, bool) {
	ip, err := netip.ParseAddr(a.ip)
	if err != nil {
		return netip.Addr{}, false
	}
	if a.nodeName != nil {
		return aliasOf(r.aliases[*a.nodeName], ip)
	}

	alias, ok := aliasOf(r.aliases[r.extra(extraNodeName)], ip)
	switch {
	case !ok:
		return netip.Addr{}, false
	case a.ref != nil:
		return alias, a.ref.Kind == "Pod" && r.podHasIP(ctx, a.ref.Name, alias)
	}
	return alias, r.podHasIP(ctx, r.extra(extraPodName), alias) && r.unusedAtHome(ctx, ip)
}

func (r endpointsReview) extra(key string) string {
	return strings.Join(r.request.UserInfo.Extra[key], "")
}

// aliasOf returns false for an address that has no alias, or that is one.
func aliasOf(aliases []address.Alias, ip netip.Addr) (netip.Addr, bool) {
	if slices.ContainsFunc(aliases, func(a address.Alias) bool { return a.As.Contains(ip) }) {
		return netip.Addr{}, false
	}
	for _, a := range aliases {
		if alias, ok := address.Map(ip, a.Range, a.As); ok {
			return alias, true
		}
	}
	return netip.Addr{}, false
}

// podHasIP waits for the pod's address, because a pod's containers start before its status has reached home.
func (r endpointsReview) podHasIP(ctx context.Context, name string, ip netip.Addr) bool {
	var ips []corev1.PodIP
	err := wait.PollUntilContextCancel(ctx, podPollInterval, true, func(ctx context.Context) (bool, error) {
		pod, err := r.client.CoreV1().Pods(r.request.Namespace).Get(ctx, name, metav1.GetOptions{})
		if err != nil {
			return false, err
		}
		ips = pod.Status.PodIPs
		return len(ips) > 0 || r.aliases[pod.Spec.NodeName] == nil, nil
	})
	return err == nil && slices.Contains(ips, corev1.PodIP{IP: ip.String()})
}

// unusedAtHome reports whether no pod of the namespace has the address at home. With overlapping CIDRs, the writer may
// mean that pod.
func (r endpointsReview) unusedAtHome(ctx context.Context, ip netip.Addr) bool {
	pods, err := r.client.CoreV1().Pods(r.request.Namespace).List(ctx, metav1.ListOptions{
		FieldSelector: fields.OneTermEqualSelector("status.podIP", ip.String()).String(), ResourceVersion: "0",
	})
	return err == nil && !slices.ContainsFunc(pods.Items, func(pod corev1.Pod) bool {
		return pod.Status.PodIP == ip.String() && !podstatus.IsTerminal(&pod)
	})
}
