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

// meshInjector imitates the sidecar injection of a service mesh: a label requests it, and an existing sidecar is
// rendered again.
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

// companyApplication is the manifest of a broker with a sidecar, a cloud role, and an image that can be pulled only
// under the mirror's name.
const companyApplication = `---
{apiVersion: spillway.dev/v1alpha1, kind: OffloadPolicy, metadata: {name: peer, namespace: company},
 spec: {when: Always, podSelector: {matchLabels: {app: broker}}}}
---
{apiVersion: v1, kind: ServiceAccount, metadata: {name: reader, namespace: company, annotations: {iam.gke.io/gcp-service-account: reader@example.invalid}}}
---
{apiVersion: v1, kind: Service, metadata: {name: brokers, namespace: company}, spec: {clusterIP: None, selector: {app: broker}, ports: [{port: 8080}]}}
---
{apiVersion: v1, kind: Pod, metadata: {name: client, namespace: company}, spec: {containers: [{name: app, image: "%s", args: [serve]}]}}
---
{apiVersion: apps/v1, kind: StatefulSet, metadata: {name: broker, namespace: company}, spec: {serviceName: brokers, selector: {matchLabels: {app: broker}},
 template: {metadata: {labels: {app: broker, sidecar.istio.io/inject: "true"}}, spec: {serviceAccountName: reader, containers: [
  {name: app, image: "registry.corp.internal/app:v1", args: [serve], env: [{name: DATABASE, value: "192.168.77.10:5432"},
   {name: CA_ADDR, value: "control.mesh-system.svc:15012"}]}]}}}}
`

// meshControlPlane answers with the name of its cluster.
const meshControlPlane = `---
{apiVersion: v1, kind: Namespace, metadata: {name: mesh-system}}
---
{apiVersion: v1, kind: Service, metadata: {name: control, namespace: mesh-system}, spec: {selector: {app: control}, ports: [{port: 15012}]}}
---
{apiVersion: apps/v1, kind: Deployment, metadata: {name: control, namespace: mesh-system}, spec: {selector: {matchLabels: {app: control}},
 template: {metadata: {labels: {app: control}}, spec: {hostname: control-of-%[2]s, containers: [{name: app, image: "%[1]s", args: [serve, ":15012"]}]}}}}
`

// startProxy cuts home's nodes off from the provider, and returns the URL of a proxy that reaches it.
func (env *testEnv) startProxy(t *testing.T) string {
	nodes := env.lab.RealNodes()
	home := nodes.Plan().Clusters[0]
	away := nodes.Plan().Clusters[1]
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

// startBehindProxy starts a lab in which home reaches its provider only through an HTTP proxy, and both have a mesh.
func startBehindProxy(t *testing.T) *testEnv {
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
		if err := c.Apply(t.Context(), fmt.Appendf(fmt.Appendf(nil, meshInjector, appImage, c.Name()), meshControlPlane, appImage, c.Name())); err != nil {
			t.Fatal(err)
		}
	}

	mirror, _, _ := strings.Cut(appImage, "/app:")
	if out := env.spillway(t, "peer", "--context", homeName, "--remote-context", awayName, "--timeout", waitTimeout.String(),
		"--same-namespaces", "--image-mirror", "registry.corp.internal="+mirror); !strings.Contains(out, "over TLS") {
		t.Errorf("the tunnel does not use TLS:\n%s", out)
	}
	return env
}

// awaitOutput waits until kubectl, in the namespace company of home, prints want.
func (env *testEnv) awaitOutput(t *testing.T, args, want string) {
	t.Helper()
	framework.Eventually(t, waitTimeout, "kubectl "+args, func(ctx context.Context) error {
		out, err := env.command(ctx, env.kubectl, append([]string{"--context", homeName, "-n", "company"}, strings.Fields(args)...)...)
		if err == nil && !strings.Contains(out, want) {
			err = fmt.Errorf("got %q, want %q", out, want)
		}
		return err
	})
}

// expectOutput runs the CLI in the namespace company of home, and checks its output whatever its exit code.
func (env *testEnv) expectOutput(t *testing.T, args string, wants ...string) {
	t.Helper()
	out, _ := env.run(t.Context(), append(strings.Fields(args), "--context", homeName, "-n", "company")...)
	for _, want := range wants {
		if !strings.Contains(out, want) {
			t.Errorf("spillway %s lacks %q:\n%s", args, want, out)
		}
	}
}

// TestBehindProxy runs an application with a sidecar, a cloud role and a mirrored image in a provider behind a proxy.
func TestBehindProxy(t *testing.T) {
	env := startBehindProxy(t)
	env.createNamespace(t, "company", nil)
	if err := env.home.Apply(t.Context(), fmt.Appendf(nil, companyApplication, appImage)); err != nil {
		t.Fatal(err)
	}
	const fqdn = "broker-0.brokers.company.svc.cluster.local"
	env.awaitOutput(t, "exec broker-0 -c app -- /app cat /etc/hosts", fqdn)
	env.awaitOutput(t, "exec client -- /app get http://"+fqdn+":8080/", "hostname: broker-0")
	clientIP := env.mustKubectl(t, "--context", homeName, "-n", "company", "get", "pod", "client", "-o", "jsonpath={.status.podIP}")
	env.awaitOutput(t, "exec broker-0 -c app -- /app get http://"+clientIP+":8080/", "hostname: client") // no Service selects it
	env.awaitOutput(t, "exec broker-0 -c sidecar -- /app env MESH", homeName)
	env.awaitOutput(t, "--context "+awayName+" get pods -l sidecar.istio.io/inject=true", "broker-0")
	env.awaitOutput(t, "logs broker-0 -c app", ":8080")
	env.awaitOutput(t, "get pod broker-0 -o jsonpath={.spec.containers[0].image}", "registry.corp.internal/app:v1")
	env.awaitOutput(t, "get offloadpolicy peer -o jsonpath={.status.conditions}", "loses its cloud role")

	const remedy = "label namespace mesh-system spillway.dev/offload=services"
	env.expectOutput(t, "explain pod/broker-0 --remote-context "+awayName, "resolves to the provider's own Service", remedy, "loses its cloud role")
	env.mustKubectl(t, append([]string{"--context", homeName}, strings.Fields(remedy)...)...)
	env.awaitOutput(t, "exec broker-0 -c sidecar -- /app get http://control.mesh-system.svc:15012/", "control-of-"+homeName)

	env.mustKubectl(t, "--context", homeName, "-n", "company", "delete", "offloadpolicy", "peer")
	env.expectOutput(t, "migrate statefulset/broker --dry-run --to "+awayName, "--home-network 192.168.77.10/32:5432", "of ServiceAccount reader")
}
