package tenant

import (
	"maps"
	"strings"
	"testing"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const userAgent = "system:serviceaccount:spillway-node:spillway-node"

// Only agents on gateways get a token to read the keys.
func TestNodePolicies_Tokens(t *testing.T) {
	policies := policiesIn(t, "node.yaml")
	namespace := func(gateways string) *corev1.Namespace {
		return &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{
			Name: v1alpha1.AgentNamespace, Labels: map[string]string{corev1.LabelMetadataName: v1alpha1.AgentNamespace},
			Annotations: map[string]string{v1alpha1.AnnotationGateways: gateways},
		}}
	}

	bare := namespace("")
	bare.Annotations = nil
	onNode := func(node string) user.DefaultInfo {
		return user.DefaultInfo{Extra: map[string][]string{"authentication.kubernetes.io/node-name": {node}}}
	}
	for name, row := range map[string]struct {
		namespace *corev1.Namespace
		username  string
		user      user.DefaultInfo
		seconds   int64
		want      string // part of the refusal
	}{
		"a gateway": {namespace: namespace("gate-1,gate-2"), user: onNode("gate-2")},
		"another node": {namespace: namespace("gate-1,gate-2"), user: onNode("worker"),
			want: `"worker" is not a gateway`},
		"a node whose name is part of one": {namespace: namespace("gate-1,gate-2"), user: onNode("gate"), want: "not a gateway"},
		"a token without a node":           {namespace: namespace("gate-1"), want: "not a gateway"},
		"no token with a node, no gateway": {namespace: namespace(""), want: "not a gateway"},
		"no gateways annotation":           {namespace: bare, user: onNode("gate-1"), want: "not a gateway"},
		"a gateway that requests a longer lifetime": {namespace: namespace("gate-1"), user: onNode("gate-1"),
			seconds: 7200, want: "within an hour"},
		"an administrator": {namespace: namespace("gate-1"), username: "alice", seconds: 7200},
	} {
		t.Run(name, func(t *testing.T) {
			request := policyRequest{username: userAgent, user: row.user, namespace: row.namespace, object: &authenticationv1.TokenRequest{
				ObjectMeta: metav1.ObjectMeta{Name: v1alpha1.GatewayAccount, Namespace: v1alpha1.AgentNamespace},
				Spec:       authenticationv1.TokenRequestSpec{ExpirationSeconds: ptr.To(max(row.seconds, 3600))},
			}}
			if row.username != "" {
				request.username = row.username
			}
			if got := validate(t, policies, request); (row.want == "" && got != "") || !strings.Contains(got, row.want) {
				t.Errorf("got %q, want %q", got, row.want)
			}
		})
	}
}

// Kubelets cannot change the gateway label, but can change everything else of their nodes.
func TestNodePolicies_Label(t *testing.T) {
	policies := policiesIn(t, "node.yaml")
	node := func(labels map[string]string) *corev1.Node {
		return &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "worker", Labels: labels}}
	}
	gate := map[string]string{v1alpha1.LabelGateway: ""}
	more := maps.Clone(gate)
	more["zone"] = "a"

	kubelet := user.DefaultInfo{Groups: []string{"system:nodes", "system:authenticated"}}
	for name, row := range map[string]struct {
		before, after map[string]string
		user          user.DefaultInfo
		refused       bool
	}{
		"a kubelet makes its node a gateway": {nil, gate, kubelet, true},
		"a kubelet removes the label":        {gate, nil, kubelet, true},
		"a kubelet changes its value":        {gate, map[string]string{v1alpha1.LabelGateway: "x"}, kubelet, true},
		"a kubelet changes another label":    {gate, more, kubelet, false},
		"a kubelet changes no label":         {nil, nil, kubelet, false},
		"an administrator makes it one":      {nil, gate, user.DefaultInfo{Groups: []string{"system:masters"}}, false},
		"a user without groups":              {nil, gate, user.DefaultInfo{}, false},
	} {
		t.Run(name, func(t *testing.T) {
			for _, subresource := range []string{"", "status"} {
				got := validate(t, policies, policyRequest{username: "system:node:worker", user: row.user,
					subresource: subresource, old: node(row.before), object: node(row.after)})
				if (got != "") != row.refused {
					t.Errorf("%s (%q): got %q", name, subresource, got)
				}
			}
		})
	}

	if got := validate(t, policies, policyRequest{username: "system:node:worker", user: kubelet, object: node(gate)}); got != "" {
		t.Errorf("a node that has the label from the start cannot join: %q", got)
	}
}

// An agent may write the paths that it has measured, and no other part of the status.
func TestNodePolicies_Status(t *testing.T) {
	policies := policiesIn(t, "node.yaml")
	key := func(key string) map[string]any {
		return map[string]any{"gateways": []any{map[string]any{"publicKey": key}}}
	}
	paths := []any{map[string]any{"slot": int64(0), "up": true}}

	peering := func(status map[string]any) *unstructured.Unstructured {
		out := &unstructured.Unstructured{Object: map[string]any{"metadata": map[string]any{"name": "west"}}}
		out.SetGroupVersionKind(v1alpha1.GroupVersion.WithKind(v1alpha1.PeeringKind))
		if status != nil {
			out.Object["status"] = status
		}
		return out
	}

	before := map[string]any{"clusterID": "home", "tunnel": map[string]any{"local": key("ours")}}
	for name, row := range map[string]struct {
		before, after map[string]any
		refused       bool
	}{
		"a path": {before,
			map[string]any{"clusterID": "home", "tunnel": map[string]any{"local": key("ours"), "paths": paths}}, false},
		"the first status": {nil, map[string]any{"tunnel": map[string]any{"paths": paths}}, false},
		"nothing":          {before, before, false},
		"a key of its own": {before,
			map[string]any{"clusterID": "home", "tunnel": map[string]any{"local": key("mine"), "paths": paths}}, true},
		"a key added":     {nil, map[string]any{"tunnel": map[string]any{"local": key("mine")}}, true},
		"the key removed": {before, map[string]any{"clusterID": "home", "tunnel": map[string]any{}}, true},
		"another field":   {before, map[string]any{"clusterID": "other", "tunnel": map[string]any{"local": key("ours")}}, true},
		"a field added": {before,
			map[string]any{"clusterID": "home", "offer": "all", "tunnel": map[string]any{"local": key("ours")}}, true},
		"a field removed": {before, map[string]any{"tunnel": map[string]any{"local": key("ours")}}, true},
	} {
		t.Run(name, func(t *testing.T) {
			for user, restricted := range map[string]bool{userAgent: true, userSpillwayd: false} {
				got := validate(t, policies,
					policyRequest{username: user, subresource: "status", old: peering(row.before), object: peering(row.after)})
				if (got != "") != (row.refused && restricted) {
					t.Errorf("%s, by %s: got %q", name, user, got)
				}
			}
		})
	}
}

// A gateway may renew the Leases of virtual nodes, and nothing else.
func TestNodePolicies_Leases(t *testing.T) {
	const gateway = "system:serviceaccount:spillway-node:spillway-gateway"
	policies := policiesIn(t, "node.yaml")
	namespace := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Labels: map[string]string{corev1.LabelMetadataName: corev1.NamespaceNodeLease}}}
	virtual := map[string]string{v1alpha1.LabelPeer: "cloud"}

	lease := func(labels map[string]string, holder string, second int64) *coordinationv1.Lease {
		return &coordinationv1.Lease{
			ObjectMeta: metav1.ObjectMeta{Name: "node", Namespace: corev1.NamespaceNodeLease, Labels: labels},
			Spec:       coordinationv1.LeaseSpec{HolderIdentity: &holder, RenewTime: &metav1.MicroTime{Time: time.Unix(second, 0)}},
		}
	}

	for name, row := range map[string]struct {
		username    string
		old, object *coordinationv1.Lease
		want        string
	}{
		"a virtual node":        {gateway, lease(virtual, "a", 1), lease(virtual, "a", 2), ""},
		"a real node":           {gateway, lease(nil, "a", 1), lease(nil, "a", 2), "Leases of virtual nodes"},
		"labeling a real node":  {gateway, lease(nil, "a", 1), lease(virtual, "a", 2), "Leases of virtual nodes"},
		"removing the label":    {gateway, lease(virtual, "a", 1), lease(nil, "a", 2), "only change spec.renewTime"},
		"changing the holder":   {gateway, lease(virtual, "a", 1), lease(virtual, "b", 2), "only change spec.renewTime"},
		"a kubelet's heartbeat": {"system:node:node", lease(nil, "a", 1), lease(nil, "a", 2), ""},
	} {
		t.Run(name, func(t *testing.T) {
			got := validate(t, policies, policyRequest{username: row.username, namespace: namespace, old: row.old, object: row.object})
			if (row.want == "" && got != "") || !strings.Contains(got, row.want) {
				t.Errorf("%s: %q, want %q", name, got, row.want)
			}
		})
	}
}
