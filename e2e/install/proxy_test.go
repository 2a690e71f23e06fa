//go:build linux

package install

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spillway-dev/spillway/e2e/framework"
)

// proxyEnvVar makes the test binary a proxy that listens on the address in its value.
const proxyEnvVar = "SPILLWAY_TEST_PROXY"

// meshInjector is like a mesh's webhook: a label asks for it, and it renders an existing sidecar again.
const meshInjector = `---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicy
metadata: {name: injector}
spec:
  reinvocationPolicy: Never
  matchConstraints:
    objectSelector: {matchLabels: {sidecar.istio.io/inject: "true"}}
    resourceRules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods]}]
  mutations:
    - patchType: JSONPatch
      jsonPatch:
        expression: >-
          [JSONPatch{op: size(object.spec.containers) > 1 ? "replace" : "add", path: "/spec/containers/1", value: Object.spec.containers{
            name: "sidecar", image: "%s", args: ["sleep"], env: [Object.spec.containers.env{name: "MESH", value: "%s"}]}}]
---
{apiVersion: admissionregistration.k8s.io/v1, kind: MutatingAdmissionPolicyBinding, metadata: {name: injector}, spec: {policyName: injector}}
`

// companyApplication has a broker with a sidecar, a cloud role and an image that only the mirror's name finds.
const companyApplication = `---
{apiVersion: spillway.dev/v1alpha1, kind: OffloadPolicy, metadata: {name: peer, namespace: company},
 spec: {when: Always, podSelector: {matchLabels: {app: broker}}}}
---
{apiVersion: v1, kind: ServiceAccount, metadata: {name: reader, namespace: company, annotations: {iam.gke.io/gcp-service-account: reader@example.invalid}}}
---
{apiVersion: v1, kind: Service, metadata: {name: brokers, namespace: company}, spec: {clusterIP: None, selector: {app: broker}, ports: [{port: 8080}]}}
---
{apiVersion: v1, kind: Pod, metadata: {name: client, namespace: company}, spec: {containers: [{name: app, image: "%s", args: [sleep]}]}}
---
{apiVersion: apps/v1, kind: StatefulSet, metadata: {name: broker, namespace: company}, spec: {serviceName: brokers, selector: {matchLabels: {app: broker}},
 template: {metadata: {labels: {app: broker, sidecar.istio.io/inject: "true"}}, spec: {serviceAccountName: reader, containers: [
  {name: app, image: "registry.corp.internal/app:v1", args: [serve], env: [{name: DATABASE, value: "192.168.77.10:5432"}]}]}}}}
`

// startProxy cuts home's nodes off from the provider, and returns the URL of a proxy that reaches it.
func (env *testEnv) startProxy(t *testing.T) string {
	nodes := env.lab.RealNodes()
	home, away := nodes.Plan().Clusters[0], nodes.Plan().Clusters[1]
	cut, err := nodes.RouterCommand(t.Context(), "nft", fmt.Sprintf(`add table ip cut; add chain ip cut forward { type filter hook forward priority 0; };
		add rule ip cut forward ip saddr %[1]s ip daddr { %[2]s, %[3]s } drop; add rule ip cut forward ip saddr %[2]s ip daddr %[1]s drop`,
		home.NodeCIDR, away.NodeCIDR, away.APIServer))
	if err != nil {
		t.Fatal(err)
	}
	if out, err := cut.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	address := home.Gateway.String() + ":3128"
	proxy, err := nodes.RouterCommand(t.Context(), "env", proxyEnvVar+"="+address, os.Args[0])
	if err == nil {
		err = proxy.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = proxy.Wait() }) // the test's context has killed it
	return "http://" + address
}

// TestBehindProxy runs an application in a provider that home reaches only through an HTTP proxy. It has its own lab.
func TestBehindProxy(t *testing.T) {
	framework.SkipUnlessRealNodes(t)
	env, err := startEnv(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(env.diagnostics())
		}
		if err := env.down(context.Background()); err != nil {
			t.Error(err)
		}
	})
	values := filepath.Join(t.TempDir(), "values.yaml")
	if err := os.WriteFile(values, fmt.Appendf(nil, `controller: {extraEnv: [{name: HTTPS_PROXY, value: %q}, {name: NO_PROXY, value: "10.0.0.0/8,.svc,%s"}]}`,
		env.startProxy(t), env.lab.RealNodes().Plan().Clusters[0].APIServer), 0o600); err != nil {
		t.Fatal(err)
	}
	env.spillway(t, "install", "--context", homeName, "--chart", env.chart, "--values", values)
	env.spillway(t, "install", "--context", awayName, "--chart", env.chart)
	for _, c := range env.clusters() {
		if err := c.Apply(t.Context(), fmt.Appendf(nil, meshInjector, appImage, c.Name())); err != nil {
			t.Fatal(err)
		}
	}
	mirror, _, _ := strings.Cut(appImage, "/app:")
	if out := env.spillway(t, "peer", "--context", homeName, "--remote-context", awayName, "--timeout", waitTimeout.String(),
		"--same-namespaces", "--image-mirror", "registry.corp.internal="+mirror); !strings.Contains(out, "over TLS") {
		t.Errorf("the tunnel does not use TLS:\n%s", out)
	}
	env.createNamespace(t, "company", nil)
	if err := env.home.Apply(t.Context(), fmt.Appendf(nil, companyApplication, appImage)); err != nil {
		t.Fatal(err)
	}
	const fqdn = "broker-0.brokers.company.svc.cluster.local"
	for _, step := range [][2]string{
		{"exec broker-0 -c app -- /app cat /etc/hosts", fqdn},
		{"exec client -- /app get http://" + fqdn + ":8080/", "hostname: broker-0"},
		{"exec broker-0 -c sidecar -- /app env MESH", homeName},
		{"--context " + awayName + " get pods -l sidecar.istio.io/inject=true", "broker-0"},
		{"logs broker-0 -c app", ":8080"},
		{"get pod broker-0 -o jsonpath={.spec.containers[0].image}", "registry.corp.internal/app:v1"},
		{"get offloadpolicy peer -o jsonpath={.status.conditions}", "loses its cloud role"},
	} {
		framework.Eventually(t, waitTimeout, "kubectl "+step[0], func(ctx context.Context) error {
			out, err := env.command(ctx, env.kubectl, append([]string{"--context", homeName, "-n", "company"}, strings.Fields(step[0])...)...)
			if err == nil && !strings.Contains(out, step[1]) {
				err = fmt.Errorf("got %q, want %q", out, step[1])
			}
			return err
		})
	}
	env.mustKubectl(t, "--context", homeName, "-n", "company", "delete", "offloadpolicy", "peer")
	out, _ := env.run(t.Context(), "migrate", "statefulset/broker", "--context", homeName, "-n", "company", "--to", awayName, "--dry-run")
	for _, want := range []string{"--home-network 192.168.77.10/32:5432", "of ServiceAccount reader"} {
		if !strings.Contains(out, want) {
			t.Errorf("the dry run lacks %q:\n%s", want, out)
		}
	}
}
