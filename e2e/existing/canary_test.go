//go:build linux

package main

import (
	"context"
	"errors"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const fixedPoolWorks = "pool fixed of cloud: DNS, a Service at home and home's API server work on " + gatewayNode + ", " + workerNode

// TestCanary runs spillway doctor --pods. RefusalAndImage needs the node that Growth adds.
func TestCanary(t *testing.T) {
	framework.SkipUnlessRealNodes(t)
	f := shared.Get(t)
	framework.Eventually(t, framework.DefaultTimeout, "doctor passes without pods", func(ctx context.Context) error {
		out, err := f.command(ctx, f.cli, "doctor --context home --remote-context cloud").CombinedOutput()
		if err != nil {
			return errors.New(string(out))
		}
		return nil
	})

	t.Run("WithoutConsent", func(t *testing.T) {
		expect := f.doctor(t, "")
		expect(0, fixedPoolWorks, "pool elastic of cloud: it has no node; --yes", "both ways", "1 simulated")
	})
	t.Run("Growth", f.testGrowth)
	t.Run("RefusalAndImage", f.testRefusalAndImage)
	t.Run("ClosedPorts", f.testClosedPorts)
	t.Run("Bundle", f.testBundle)
}

func (f *fixture) doctor(t *testing.T, flags string) func(status int, parts ...string) {
	return start(t, f.command(t.Context(), f.cli, "doctor --context home --remote-context cloud --pods "+flags))
}

// testGrowth acts as the autoscaler, and adds a simulated node for the waiting twin.
func (f *fixture) testGrowth(t *testing.T) {
	expect := f.doctor(t, "--yes")
	framework.Eventually(t, framework.DefaultTimeout, "a twin waits for a node", func(ctx context.Context) error {
		twins, err := f.cloud.Kube.CoreV1().Pods("").List(ctx, metav1.ListOptions{LabelSelector: v1alpha1.LabelNode + "=spillway-cloud.elastic"})
		if err == nil && (len(twins.Items) == 0 || len(twins.Items[0].Status.Conditions) == 0) {
			return errors.New("the scheduler has seen no twin of the pool")
		}
		return err
	})

	_, err := f.cloud.AddNodes(t.Context(), lab.NodeGroup{Count: 1, Labels: map[string]string{"group": "elastic"}, Taints: elasticTaints()})
	check(t, err)
	expect(0, fixedPoolWorks, "pool elastic of cloud: the twin was admitted and scheduled, but its node is simulated", "both ways")
}

// testRefusalAndImage has the provider refuse the twins of one pool, and uses an image that only home has.
func (f *fixture) testRefusalAndImage(t *testing.T) {
	check(t, f.cloud.Apply(t.Context(), []byte(`
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: closed}
spec:
  matchConstraints:
    objectSelector: {matchLabels: {`+v1alpha1.LabelNode+`: spillway-cloud.elastic}}
    resourceRules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods]}]
  validations: [{expression: "false", message: this pool is closed}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: closed}
spec: {policyName: closed, validationActions: [Deny]}
`)))

	const image = "127.0.0.1:1/spillwayd:v1"
	controller, err := f.home.Kube.AppsV1().Deployments(v1alpha1.SystemNamespace).Get(t.Context(), cluster.ControllerName, metav1.GetOptions{})
	check(t, err)
	f.onNode(t, homeNode, "ctr", "-n", "k8s.io", "images", "tag", controller.Spec.Template.Spec.Containers[0].Image, image)

	expect := f.doctor(t, "--image "+image)
	expect(1, "pool fixed of cloud: the node cannot pull the image "+image, "pool elastic of cloud: the provider refuses the twin", "this pool is closed")
	check(t, f.cloud.Kube.AdmissionregistrationV1().ValidatingAdmissionPolicyBindings().Delete(t.Context(), "closed", metav1.DeleteOptions{}))
}

// testClosedPorts closes UDP 5380 on one node and the pods' DNS on the other, and the agents' reports on both.
func (f *fixture) testClosedPorts(t *testing.T) {
	for node, match := range map[string]string{workerNode: "udp dport 5380", gatewayNode: "ip daddr 169.254.83.53"} {
		f.onNode(t, node, "nft", "add table inet closed; add chain inet closed input { type filter hook input priority -10; }; "+
			"add rule inet closed input iifname != lo tcp dport 9640 drop; add rule inet closed input "+match+" drop")
		defer f.onNode(t, node, "nft", "delete table inet closed")
	}

	expect := f.doctor(t, "")
	expect(1, "no response from the agent", `the path fails at "canary"`, "DNS fails on node "+gatewayNode,
		"a twin on node "+workerNode+" reaches nothing at home; that node needs UDP 5380")
}

func (f *fixture) testBundle(t *testing.T) {
	check(t, f.home.Apply(t.Context(), []byte(`
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: fast}
provisioner: example.com/disks
parameters: {password: planted}
---
apiVersion: v1
kind: ConfigMap
metadata: {namespace: spillway-system, name: spillway-handover-shop, labels: {`+v1alpha1.LabelHandoverLink+`: old}}
data: {handover.json: '{"namespace":"shop","peering":"old","phase":"Finished"}'}
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {namespace: spillway-system, name: spillway-gateway-0}
addressType: IPv4
endpoints: []
`)))

	file := filepath.Join(t.TempDir(), "bundle.tar.gz")
	_ = f.command(t.Context(), f.cli, "doctor --context home --remote-context cloud --bundle "+file).Run() // a check may fail
	for name, want := range map[string]string{
		"remote/real-nodes":                    "name: " + workerNode,
		"local/storageclasses":                 "password: REDACTED",
		"local/handovers":                      `"phase":"Finished"`,
		"local/spillway-system/endpointslices": "name: spillway-gateway-0",
	} {
		out, err := exec.CommandContext(t.Context(), "tar", "-xzOf", file, "spillway-bundle/"+name+".yaml").CombinedOutput()
		if err != nil || !strings.Contains(string(out), want) {
			t.Errorf("%s lacks %q: %v\n%s", name, want, err, out)
		}
	}
}

func (f *fixture) onNode(t *testing.T, node string, args ...string) {
	t.Helper()
	cmd, err := f.RealNodes().Command(t.Context(), node, args...)
	check(t, err)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v on %s: %v\n%s", args, node, err, out)
	}
}
