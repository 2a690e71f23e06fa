package reachability

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/netip"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/rest"

	"github.com/spillway-dev/spillway/internal/rules/podcidr"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	coreAPI       = "/api/v1"
	networkingAPI = "/apis/networking.k8s.io/v1"
	gatewayAPI    = "/apis/gateway.networking.k8s.io/v1"
	ciliumAPI     = "/apis/cilium.io/v2"

	pageSize = "100"
	// maxListBytes limits all pages of one list together.
	maxListBytes   = 16 << 20
	requestTimeout = 15 * time.Second
)

// Load reads what Check needs for the pods of some namespaces. It skips resources that the cluster does not serve.
// Lists that are forbidden or too large are not errors: Incomplete names them. After an error, a Migration without
// allowUnreachable stays Pending until the check succeeds.
func Load(ctx context.Context, client rest.Interface, namespaces ...string) (*Snapshot, error) {
	s := &Snapshot{services: map[string][]service{}, loadBalancers: map[types.NamespacedName]string{},
		namespaceLabels: map[string]map[string]string{}, cidrRules: map[ruleScope][]rule{}, podCIDRs: map[string][]netip.Prefix{},
		providers: map[string]podcidr.Set{}}
	l := &loader{client: client, namespaces: namespaces, snapshot: s}
	l.loadLoadBalancers(ctx)
	l.loadPolicies(ctx)
	if l.err != nil {
		return nil, l.err
	}

	slices.Sort(s.skipped)
	s.skipped = slices.Compact(s.skipped)
	return s, nil
}

// loader makes no more requests after its first error.
type loader struct {
	client     rest.Interface
	namespaces []string
	snapshot   *Snapshot
	err        error
}

func (l *loader) loadLoadBalancers(ctx context.Context) {
	s := l.snapshot
	l.listNamespaces(ctx, coreAPI, "services", decode(s.addService))
	var controllers map[string]string
	l.listNamespaces(ctx, networkingAPI, "ingresses", decode(func(ing *networkingv1.Ingress) {
		if controllers == nil {
			controllers = map[string]string{}
			l.list(ctx, networkingAPI, "ingressclasses",
				decode(func(c *networkingv1.IngressClass) { controllers[c.Name] = c.Spec.Controller }))
		}
		s.addIngress(ing, controllers)
	}))

	for _, api := range []string{"/apis/elbv2.k8s.aws/v1beta1", "/apis/eks.amazonaws.com/v1"} {
		if l.discover(ctx, api)["targetgroupbindings"] {
			l.listNamespaces(ctx, api, "targetgroupbindings", decode(s.addTargetGroupBinding))
		}
	}

	served := l.discover(ctx, gatewayAPI)
	for _, resource := range []string{"httproutes", "grpcroutes"} {
		if served[resource] {
			l.listAll(ctx, gatewayAPI, resource, decode(s.addRoute))
		}
	}
}

func (l *loader) loadPolicies(ctx context.Context) {
	s := l.snapshot
	served := l.discover(ctx, ciliumAPI)
	s.cilium = served["ciliumnodes"]
	l.loadNetworkPolicies(ctx)
	if s.cilium && served["ciliumnetworkpolicies"] {
		l.listAll(ctx, ciliumAPI, "ciliumnetworkpolicies", decode(s.addCiliumPolicy))
	}
	if s.cilium && served["ciliumclusterwidenetworkpolicies"] {
		l.list(ctx, ciliumAPI, "ciliumclusterwidenetworkpolicies", decode(s.addCiliumPolicy))
	}
	if len(s.labelRules)+len(s.networkPolicies) == 0 {
		return
	}

	l.list(ctx, "/apis/"+v1alpha1.GroupVersion.String(), "peerings", decode(s.addPeering))
	for _, name := range l.namespaces {
		var namespace corev1.Namespace
		if _, ok := l.get(ctx, l.client.Get().AbsPath(coreAPI, "namespaces", name), maxListBytes, &namespace); !ok {
			s.skipped = append(s.skipped, "namespaces")
		}
		s.namespaceLabels[name] = namespace.Labels
	}
}

// loadNetworkPolicies reads those of all namespaces if it may. Only under Cilium can one in another namespace block a
// Migration, so only there is the check incomplete for the owner of a namespace.
func (l *loader) loadNetworkPolicies(ctx context.Context) {
	s := l.snapshot
	skipped := s.skipped
	if l.list(ctx, networkingAPI, "networkpolicies", decode(s.addNetworkPolicy)) {
		return
	}

	if !s.cilium {
		s.skipped = skipped
	}
	l.listNamespaces(ctx, networkingAPI, "networkpolicies", decode(s.addNetworkPolicy))
}

// discover returns the resources of an API version. A list cannot tell: without permission it is forbidden even if
// there is no such CRD.
func (l *loader) discover(ctx context.Context, api string) map[string]bool {
	var list metav1.APIResourceList
	l.get(ctx, l.client.Get().AbsPath(api), maxListBytes, &list)
	served := map[string]bool{}
	for _, r := range list.APIResources {
		served[r.Name] = true
	}
	return served
}

// visitor processes one item of a list, and reports whether it could be decoded.
type visitor func(json.RawMessage) bool

func decode[T any](add func(*T)) visitor {
	return func(data json.RawMessage) bool {
		var object T
		if json.Unmarshal(data, &object) != nil {
			return false
		}
		add(&object)
		return true
	}
}

// listAll lists a resource in all namespaces, or failing that in those of the pods.
func (l *loader) listAll(ctx context.Context, api, resource string, visit visitor) {
	if !l.list(ctx, api, resource, visit) {
		l.listNamespaces(ctx, api, resource, visit)
	}
}

func (l *loader) listNamespaces(ctx context.Context, api, resource string, visit visitor) {
	for _, namespace := range l.namespaces {
		l.list(ctx, api+"/namespaces/"+namespace, resource, visit)
	}
}

// list reports whether it read all pages.
func (l *loader) list(ctx context.Context, prefix, resource string, visit visitor) bool {
	for token, remaining := "", int64(maxListBytes); ; {
		var page struct {
			Metadata metav1.ListMeta
			Items    []json.RawMessage
		}
		size, ok := l.get(ctx, l.client.Get().AbsPath(prefix, resource).Param("limit", pageSize).Param("continue", token), remaining, &page)

		complete := ok
		for _, item := range page.Items {
			complete = visit(item) && complete
		}

		if !complete {
			l.snapshot.skipped = append(l.snapshot.skipped, resource)
		}

		token = page.Metadata.Continue
		remaining = remaining - size
		if !ok || token == "" {
			return ok
		}
	}
}

// get decodes a response of at most limit bytes. ok is false if it is larger, forbidden or fails. What is not found
// counts as empty.
func (l *loader) get(ctx context.Context, request *rest.Request, limit int64, into any) (size int64, ok bool) {
	if l.err != nil {
		return 0, false
	}

	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	var data []byte
	body, err := request.SetHeader("Accept", runtime.ContentTypeJSON).Stream(ctx)
	if err == nil {
		defer body.Close()
		data, err = io.ReadAll(io.LimitReader(body, limit+1))
	}

	size = int64(len(data))
	switch {
	case apierrors.IsNotFound(err):
		return 0, true
	case apierrors.IsForbidden(err), size > limit:
		return size, false
	case err == nil:
		err = json.Unmarshal(data, into)
	}
	if err != nil {
		l.err = fmt.Errorf("get %s: %w", request.URL().Path, err)
	}

	return size, err == nil
}
