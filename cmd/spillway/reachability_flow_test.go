package main

import (
	"fmt"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"

	"github.com/spillway-dev/spillway/internal/rules/reachability/reachabilitytest"
	"github.com/spillway-dev/spillway/internal/testing/golden"
)

// TestUnreachable compares what migrate and explain print about load balancers and network policies with
// testdata/unreachable.txtar.
func TestUnreachable(t *testing.T) {
	p := withShop(t)
	for path, text := range map[string]string{
		"/api/v1/namespaces/shop/services/web": reachabilitytest.NEGService,
		"/api/v1/namespaces/shop/pods/web-0":   `{metadata: {namespace: shop, name: web-0, labels: {app: web}}}`,
		"/apis/cilium.io/v2":                   `{metadata: {}, resources: [{name: ciliumnodes}]}`,
		"/apis/networking.k8s.io/v1/namespaces/shop/networkpolicies/db": `{metadata: {namespace: shop, name: db},
  spec: {ingress: [{from: [{podSelector: {matchLabels: {app: web}}}]}]}}`,
		"/apis/networking.k8s.io/v1/namespaces/flux/networkpolicies/metrics": `{metadata: {namespace: flux, name: metrics},
  spec: {ingress: [{from: [{namespaceSelector: {}}]}]}}`,
	} {
		var object map[string]any
		if err := yaml.Unmarshal([]byte(text), &object); err != nil {
			t.Fatal(err)
		}
		p.Home.Put(path, object)
	}

	migrate := func(args string) string {
		code, out, _ := p.run(t, strings.Fields("migrate -n shop --dry-run "+args)...)
		text := fmt.Sprintf("exit code %d\n", code)
		for line := range strings.Lines(out) {
			if strings.Contains(line, "traffic") || strings.Contains(line, "incomplete") {
				text += line
			}
		}
		return text
	}

	explain := func(object string) string {
		_, out, _ := p.run(t, "explain", "-n", "shop", object)
		_, section, _ := strings.Cut(out, "\nTraffic in a peer\n")
		section, _, _ = strings.Cut(section, "\n\n")
		return section
	}

	cases := map[string]string{
		"migrate":          migrate("deployment/web statefulset/queue --to cloud"),
		"migrate, allowed": migrate("deployment/web --to cloud --allow-unreachable"),
		"migrate, home":    migrate("deployment/web --to home"),
		"explain pod":      explain("pod/web-0"),
		"explain service":  explain("service/web"),
	}

	p.Home.Deny("get networkpolicies")
	cases["migrate, forbidden"] = migrate("deployment/web --to cloud")
	cases["explain pod, forbidden"] = explain("pod/web-0")
	golden.Compare(t, "unreachable", cases)
}
