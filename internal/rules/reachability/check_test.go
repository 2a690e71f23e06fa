package reachability_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/discovery"
	"k8s.io/client-go/rest"

	"github.com/spillway-dev/spillway/internal/rules/reachability"
	"github.com/spillway-dev/spillway/internal/rules/reachability/reachabilitytest"
)

const (
	ciliumNode = `{apiVersion: cilium.io/v2, kind: CiliumNode, metadata: {name: a}}`
	namespace  = `{apiVersion: v1, kind: Namespace, metadata: {name: shop, labels: {team: sales}}}`
	peering    = `{apiVersion: spillway.dev/v1alpha1, kind: Peering, metadata: {name: west}, spec: {tunnel: {
  aliases: [{range: 10.244.0.0/16, as: 100.70.0.0/16}], remote: {ranges: [{kind: Pods, cidr: 10.244.0.0/16},
  {kind: Nodes, cidr: 10.0.0.0/24}, {kind: Pods, cidr: 10.9.0.0/16, standsFor: other}]}}}}`
	webPods = `{podSelector: {matchLabels: {app: web}}}`
	fromWeb = `ingress: [{from: [` + webPods + `]}]`
)

func object(apiVersion, kind, namespace, annotations, spec string) string {
	return fmt.Sprintf("apiVersion: %s\nkind: %s\nmetadata: {namespace: %q, name: web, annotations: {%s}}\nspec: {%s}\n",
		apiVersion, kind, namespace, annotations, spec)
}

func networkPolicy(namespace, spec string) string {
	return object("networking.k8s.io/v1", "NetworkPolicy", namespace, "", spec)
}

// expect checks a pod with app=web in namespace shop. want is part of the only finding, or empty for none.
func expect(t *testing.T, api reachabilitytest.API, gate, want string) *reachability.Snapshot {
	t.Helper()
	s, err := api.Load(t.Context(), "shop")
	if err != nil {
		t.Fatal(err)
	}

	pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Labels: map[string]string{"app": "web"}},
		Spec: corev1.PodSpec{ReadinessGates: []corev1.PodReadinessGate{{ConditionType: corev1.PodConditionType(gate)}}}}
	got := s.Check([]*corev1.Pod{pod, pod}, []string{"west"})
	if len(got) != min(len(want), 1) || !strings.Contains(fmt.Sprintf("%+v", got), want) {
		t.Errorf("got %+v, want %q", got, want)
	}
	return s
}

func TestCheck_LoadBalancers(t *testing.T) {
	const (
		defaultNEG = `cloud.google.com/neg: '{"ingress":true}'`
		negGate    = "cloud.google.com/load-balancer-neg-ready"
		albIP      = "alb.ingress.kubernetes.io/target-type: ip"
		aws        = "service.beta.kubernetes.io/aws-load-balancer-"
	)

	ingress := func(class, annotations string) string {
		return object("networking.k8s.io/v1", "Ingress", "shop", annotations,
			"ingressClassName: '"+class+"', rules: [{http: {paths: [{backend: {service: {name: web}}}]}}]")
	}
	binding := func(apiVersion, targetType, service string) string {
		return object(apiVersion, "TargetGroupBinding", "shop", "", "targetType: "+targetType+", serviceRef: {name: "+service+"}")
	}
	route := func(kind, namespace, backend, controller string) string {
		return object("gateway.networking.k8s.io/v1", kind, namespace, "", "rules: [{backendRefs: [{"+backend+"}]}]") +
			"status: {parents: [{controllerName: " + controller + "}]}"
	}
	for name, row := range map[string]struct{ annotations, object, gate, want string }{
		"plain Service":                       {},
		"GKE default annotation":              {annotations: defaultNEG},
		"GKE default annotation with a gate":  {annotations: defaultNEG, gate: negGate},
		"GKE default annotation behind nginx": {annotations: defaultNEG, object: ingress("nginx", "")},
		"GKE Ingress": {annotations: defaultNEG, object: ingress("", ""),
			want: "GKE load balancer of Ingress web"},
		"GKE internal Ingress": {annotations: defaultNEG,
			object: ingress("", "kubernetes.io/ingress.class: gce-internal"), want: "GKE"},
		"GKE Ingress with instance groups": {annotations: `cloud.google.com/neg: '{"ingress":false}'`, object: ingress("", "")},
		"GKE standalone group": {annotations: `cloud.google.com/neg: '{"exposed_ports":{"80":{"name":"a"}}}'`,
			gate: negGate, want: "endpoint group"},
		"GKE group of pods in the status": {annotations: `cloud.google.com/neg-status: '{"network_endpoint_groups":{"80":"a"}}'`,
			want: "endpoint group"},
		"GKE group of nodes in the status": {annotations: defaultNEG +
			`, cloud.google.com/neg-status: '{"network_endpoint_groups":{"0":"a"}}'`},
		"GKE invalid annotation": {annotations: `cloud.google.com/neg: '{'`},
		"GKE gate":               {gate: negGate, want: negGate},
		"GKE Gateway": {object: route("HTTPRoute", "shop", "name: web", "networking.gke.io/gateway"),
			want: "HTTPRoute shop/web"},
		"route to another namespace's Service": {object: route("HTTPRoute", "edge", "name: web", "networking.gke.io/gateway")},
		"in-cluster Gateway":                   {object: route("HTTPRoute", "shop", "name: web", "istio.io/gateway-controller")},
		"NLB with IP targets": {annotations: aws + "type: external, " + aws + "nlb-target-type: ip",
			want: "Network Load Balancer"},
		"NLB with the legacy type":           {annotations: aws + "type: nlb-ip", want: "Network Load Balancer"},
		"NLB with instance targets":          {annotations: aws + "type: external, " + aws + "nlb-target-type: instance"},
		"ALB with IP targets":                {object: ingress("alb", albIP), want: "AWS load balancer of Ingress web"},
		"ALB with IP targets on the Service": {annotations: albIP, object: ingress("alb", ""), want: "AWS"},
		"ALB overridden by the Service": {annotations: "alb.ingress.kubernetes.io/target-type: instance",
			object: ingress("alb", albIP)},
		"ALB annotation on nginx":       {object: ingress("nginx", albIP)},
		"binding with IP targets":       {object: binding("elbv2.k8s.aws/v1beta1", "ip", "web"), want: "TargetGroupBinding web"},
		"binding of EKS Auto Mode":      {object: binding("eks.amazonaws.com/v1", "ip", "web"), want: "TargetGroupBinding web"},
		"binding with instance targets": {object: binding("elbv2.k8s.aws/v1beta1", "instance", "web")},
		"binding for other pods":        {object: binding("elbv2.k8s.aws/v1beta1", "ip", "db")},
		"AWS gate":                      {gate: "target-health.elbv2.k8s.aws/web", want: "readiness gate"},
		"unrelated gate":                {gate: "example.org/warm"},
		"Azure by annotation": {object: ingress("",
			"kubernetes.io/ingress.class: azure/application-gateway"), want: "Azure"},
		"Azure by IngressClass": {object: ingress("public", ""), want: "Azure"},
		"Azure route across namespaces": {object: route("GRPCRoute", "edge", "name: web, namespace: shop",
			"alb.networking.azure.io/alb-controller"), want: "edge/web"},
	} {
		t.Run(name, func(t *testing.T) {
			expect(t, reachabilitytest.API{Objects: []string{
				`{apiVersion: networking.k8s.io/v1, kind: IngressClass, metadata: {name: public}, spec: {controller: azure/application-gateway}}`,
				`{apiVersion: v1, kind: Service, metadata: {namespace: shop, name: db}, spec: {selector: {app: db}}}`,
				object("v1", "Service", "shop", row.annotations, "selector: {app: web}"), row.object,
			}}, row.gate, row.want)
		})
	}
}

func TestCheck_NetworkPolicies(t *testing.T) {
	cilium := func(namespace, rules string) string {
		return object("cilium.io/v2", "CiliumNetworkPolicy", namespace, "", "endpointSelector: {}, "+rules)
	}
	withBlock := func(block string) string {
		return networkPolicy("shop", "ingress: [{from: ["+webPods+", {ipBlock: {"+block+"}}]}]")
	}
	db := networkPolicy("shop", "podSelector: {matchLabels: {app: db}}, ingress: [{ports: [{port: 5432}], from: ["+webPods+"]}]")
	const fromPeer = "from: [{ipBlock: {cidr: 100.70.0.0/16}}]"
	for name, row := range map[string]struct{ policy, other, want string }{
		"ingress by labels": {policy: db, want: "NetworkPolicy shop/web allows ingress from the pods"},
		"egress by labels":  {policy: networkPolicy("shop", "egress: [{to: ["+webPods+"]}]"), want: "egress to the pods"},
		"whole namespace":   {policy: networkPolicy("shop", "ingress: [{from: [{podSelector: {}}]}]"), want: "Advisory:false"},
		"other pods": {policy: networkPolicy("shop",
			"ingress: [{from: [{podSelector: {matchExpressions: [{key: app, operator: NotIn, values: [web]}]}}]}]")},
		"default deny":          {policy: networkPolicy("shop", "podSelector: {}")},
		"same labels elsewhere": {policy: networkPolicy("data", fromWeb)},
		"namespace labels": {policy: networkPolicy("data",
			"ingress: [{from: [{namespaceSelector: {matchLabels: {team: sales}}}]}]"), want: "data/web"},
		"other namespace labels": {policy: networkPolicy("data",
			"ingress: [{from: [{namespaceSelector: {matchLabels: {team: hr}}}]}]")},
		"add-on open to all pods": {policy: networkPolicy("flux", "ingress: [{from: [{namespaceSelector: {}}]}]"),
			want: "Advisory:true"},
		"neighbor open to all pods": {policy: networkPolicy("shop", "ingress: [{from: [{namespaceSelector: {}}]}]"),
			want: "Advisory:false"},
		"proxy's egress to all pods": {policy: networkPolicy("edge", "egress: [{to: [{namespaceSelector: {}}]}]"), want: "Advisory:false"},
		"DNS egress to all pods": {policy: networkPolicy("edge",
			"egress: [{ports: [{port: 53, protocol: UDP}], to: [{namespaceSelector: {}}]}]")},
		"block with the alias":     {policy: withBlock("cidr: 100.64.0.0/10")},
		"block with the real CIDR": {policy: withBlock("cidr: 10.244.0.0/16"), want: "[100.70.0.0/16]"},
		"block too small":          {policy: withBlock("cidr: 100.70.0.0/24"), want: "by labels"},
		"block with an exception":  {policy: withBlock("cidr: 0.0.0.0/0, except: [100.64.0.0/10]"), want: "by labels"},
		"block in another policy":  {policy: db, other: networkPolicy("shop", "ingress: [{ports: [{port: 5432}], "+fromPeer+"}]")},
		"block for another port": {policy: db,
			other: networkPolicy("shop", "ingress: [{ports: [{port: 80}], "+fromPeer+"}]"), want: "by labels"},
		"block for other pods": {policy: db,
			other: networkPolicy("shop", "podSelector: {matchLabels: {app: a}}, ingress: [{"+fromPeer+"}]"), want: "by labels"},
		"all ingress allowed": {policy: db, other: networkPolicy("shop", "ingress: [{}]")},
		"all egress allowed":  {policy: db, other: networkPolicy("shop", "egress: [{}]"), want: "by labels"},
		"Cilium endpoints": {policy: cilium("shop", "ingress: [{fromEndpoints: [{matchLabels: {'k8s:app': web}}]}]"),
			want: "CiliumNetworkPolicy shop/web"},
		"Cilium endpoints elsewhere": {policy: cilium("data", "ingress: [{fromEndpoints: [{}]}]")},
		"Cilium namespace": {policy: cilium("data",
			"egress: [{toEndpoints: [{matchLabels: {io.kubernetes.pod.namespace: shop}}]}]"), want: "egress"},
		"Cilium ServiceAccount": {policy: cilium("shop",
			"ingress: [{fromEndpoints: [{matchLabels: {io.cilium.k8s.policy.serviceaccount: default}}]}]"), want: "ingress"},
		"Cilium cluster entity": {policy: cilium("shop", "ingress: [{fromEntities: [cluster]}]"), want: "all pods at home"},
		"Cilium world entity":   {policy: cilium("shop", "ingress: [{fromEntities: [cluster, world]}]")},
		"Cilium CIDR": {policy: db,
			other: cilium("shop", "ingress: [{fromCIDR: [100.70.0.0/16], toPorts: [{ports: [{port: '5432', protocol: TCP}]}]}]")},
		"Cilium ICMP only": {policy: db, other: cilium("shop", "ingress: [{fromEntities: [world], icmps: [{}]}]"),
			want: "by labels"},
		"Cilium cluster-wide specs": {policy: object("cilium.io/v2", "CiliumClusterwideNetworkPolicy", "", "", "") +
			"specs: [{endpointSelector: {}, ingress: [{fromEndpoints: [{matchLabels: {app: web}}]}]}]",
			want: "CiliumClusterwideNetworkPolicy web"},
	} {
		t.Run(name, func(t *testing.T) {
			withoutCilium := []string{namespace, peering, row.policy, row.other}
			expect(t, reachabilitytest.API{Objects: withoutCilium}, "", "")
			if s := expect(t, reachabilitytest.API{Objects: append(withoutCilium, ciliumNode)}, "", row.want); s.Incomplete() != "" {
				t.Error(s.Incomplete())
			}
		})
	}
}

func TestLoad_Incomplete(t *testing.T) {
	const bindings = "/apis/elbv2.k8s.aws/v1beta1/namespaces/shop/targetgroupbindings"
	for name, row := range map[string]struct{ object, forbidden, want string }{
		"forbidden without a CRD": {forbidden: bindings},
		"forbidden with a CRD": {object("elbv2.k8s.aws/v1beta1", "TargetGroupBinding", "shop", "", ""),
			bindings, "targetgroupbindings"},
		"forbidden in other namespaces": {"", "/apis/networking.k8s.io/v1/networkpolicies", "networkpolicies"},
		"malformed object": {object("cilium.io/v2", "CiliumNetworkPolicy", "shop", "", "ingress: 7"), "",
			"ciliumnetworkpolicies"},
	} {
		t.Run(name, func(t *testing.T) {
			s := expect(t, reachabilitytest.API{Objects: []string{ciliumNode, networkPolicy("shop", fromWeb), row.object},
				Errors: map[string]int{row.forbidden: http.StatusForbidden}}, "", "by labels")
			if _, got, _ := strings.Cut(s.Incomplete(), "cannot list all "); got != row.want {
				t.Errorf("skipped %q, want %q", got, row.want)
			}
		})
	}
}

func TestLoad_LimitsListSize(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasSuffix(r.URL.Path, "/services") {
			http.NotFound(w, r)
			return
		}
		fmt.Fprint(w, `{"metadata":{"continue":"more"}}`, strings.Repeat(" ", 1<<20))
	}))
	defer server.Close()

	s, err := reachability.Load(t.Context(),
		discovery.NewDiscoveryClientForConfigOrDie(&rest.Config{Host: server.URL}).RESTClient(), "shop")
	if err != nil || !strings.HasSuffix(s.Incomplete(), "services") {
		t.Errorf("got error %v and warning %q, want a warning about services", err, s.Incomplete())
	}
}

func TestSummarize_IsBounded(t *testing.T) {
	var findings []reachability.Finding
	for i := range 100 {
		findings = append(findings, reachability.Finding{Problem: fmt.Sprint(i), Remedy: "fix"})
	}
	if got, want := reachability.Summarize(findings), "0; 1; 2; 3; 4 (fix); and 95 more"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
