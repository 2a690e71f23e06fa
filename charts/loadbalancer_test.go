package charts

import (
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/yaml"
)

func renderLoadBalancers(t *testing.T, values map[string]any, live ...runtime.Object) (services []corev1.Service) {
	t.Helper()
	text := renderInCluster(t, values, live...)["spillway/templates/loadbalancer.yaml"]
	for _, document := range strings.Split(text, "\n---\n")[1:] {
		var service corev1.Service
		if err := yaml.UnmarshalStrict([]byte(document), &service); err != nil {
			t.Fatal(err)
		}
		services = append(services, service)
	}
	return services
}

func networkValues(t *testing.T, text string) (values map[string]any) {
	t.Helper()
	if err := yaml.Unmarshal([]byte("network: {"+text+"}"), &values); err != nil {
		t.Fatal(err)
	}
	return values
}

// A load balancer is public and costs money, so only the files that say so create one.
func TestLoadBalancer_OnlyInItsExamples(t *testing.T) {
	for name, values := range examples(t) {
		t.Run(name, func(t *testing.T) {
			all, err := Render(values, RenderOptions{})
			if err != nil {
				t.Fatal(err)
			}

			got := strings.Contains(string(Join(all)), "\n  type: LoadBalancer\n")
			if want := strings.HasSuffix(name, "-load-balancer.yaml"); got != want {
				t.Errorf("creates a load balancer: %v, want %v", got, want)
			}
		})
	}
}

func TestLoadBalancer_LeavesOtherServicesAlone(t *testing.T) {
	existing := func(annotations map[string]any) []runtime.Object {
		return []runtime.Object{newObject("v1", "Service", ReleaseNamespace, "spillway-gateway-0",
			map[string]any{"metadata": map[string]any{"annotations": annotations}})}
	}

	both := []string{"spillway-gateway-0 UDP 51840", "spillway-gateway-1 UDP 51841"}
	for name, row := range map[string]struct {
		live []runtime.Object
		want []string
	}{
		"no Service":          {nil, both},
		"the release's":       {existing(map[string]any{"meta.helm.sh/release-name": ReleaseName}), both},
		"the administrator's": {existing(map[string]any{}), both[1:]},
	} {
		t.Run(name, func(t *testing.T) {
			var got []string
			for _, s := range renderLoadBalancers(t, networkValues(t, "gateways: 2, loadBalancer: {enabled: true}"), row.live...) {
				got = append(got, fmt.Sprintf("%s %s %d", s.Name, s.Spec.Ports[0].Protocol, s.Spec.Ports[0].Port))
			}
			if diff := cmp.Diff(row.want, got); diff != "" {
				t.Errorf("Services (-want +got):\n%s", diff)
			}
		})
	}
}

func TestLoadBalancer_Annotations(t *testing.T) {
	const aws = "service.beta.kubernetes.io/aws-load-balancer-"
	for name, row := range map[string]struct{ values, key, want string }{
		"public":                {"loadBalancer: {enabled: true}", "scheme", "internet-facing"},
		"overridden":            {"loadBalancer: {enabled: true, annotations: {" + aws + "scheme: internal}}", "scheme", "internal"},
		"the agent's health":    {"loadBalancer: {enabled: true}", "healthcheck-port", "9640"},
		"kube-proxy's if Local": {"loadBalancer: {enabled: true, externalTrafficPolicy: Local}", "healthcheck-port", ""},
		"the gateways' group":   {"loadBalancer: {enabled: true}, gatewayNodeSelector: {a: b, c: d}", "target-node-labels", "a=b,c=d"},
	} {
		t.Run(name, func(t *testing.T) {
			if got := renderLoadBalancers(t, networkValues(t, row.values))[0].Annotations[aws+row.key]; got != row.want {
				t.Errorf("%s is %q, want %q", row.key, got, row.want)
			}
		})
	}
}

func TestLoadBalancer_NeedsTheNumberOfGateways(t *testing.T) {
	_, err := Render(networkValues(t, "gateways: 0, loadBalancer: {enabled: true}"), RenderOptions{})
	if err == nil || !strings.Contains(err.Error(), "set network.gateways") {
		t.Errorf("got %v", err)
	}
}
