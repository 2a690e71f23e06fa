//go:build linux

package install

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"

	authenticationv1 "k8s.io/api/authentication/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/spillway-dev/spillway/cmd/spillway/install"
	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	peeringclient "github.com/spillway-dev/spillway/peering/v1alpha1/client"
)

// TestGatewayKeys checks that a cordoned node stops being a gateway, that an agent can read the gateway keys only while
// its node is one, that a node cannot make itself a gateway through its label or the Peering's status, and that a gateway
// that is labelled by hand takes over from one that terminates.
func TestGatewayKeys(t *testing.T) {
	env := sharedEnv(t)
	env.ensurePeered(t)
	env.tunnelIsUp(t)
	active := env.activeGateway(t)
	other := env.home.Nodes[0]
	if other == active {
		other = env.home.Nodes[1]
	}
	if err := env.readGatewayKeys(t, active); err != nil {
		t.Errorf("a gateway's agent cannot read the keys: %v", err)
	}

	env.mustKubectl(t, "--context", homeName, "cordon", other)
	// with the installer's value, because uninstall keeps a label that a user has set
	t.Cleanup(func() { env.setGatewayLabel(t, other, `"`+install.GatewayInstalled+`"`) })
	framework.Eventually(t, waitTimeout, "a former gateway cannot read the keys", func(context.Context) error {
		if err := env.readGatewayKeys(t, other); !apierrors.IsForbidden(err) || !strings.Contains(err.Error(), "is not a gateway") {
			return fmt.Errorf("got %w", errors.Join(err, errors.New("want a denial by the admission policy")))
		}
		return nil
	})
	framework.Eventually(t, waitTimeout, "the former gateway stores no keys",
		func(ctx context.Context) error { return env.hasStoredKeys(ctx, other, 0) })
	if _, err := env.agentClient(t, other).CoreV1().Secrets(lab.SpillwayNamespace).Get(t.Context(),
		v1alpha1.GatewaySecret, metav1.GetOptions{}); !apierrors.IsForbidden(err) {
		t.Errorf("get the Secret with the agent's own token: got %v, want Forbidden", err)
	}
	env.expectSelfPromotionDenied(t, other)

	env.setGatewayLabel(t, other, `""`)
	env.mustKubectl(t, "--context", homeName, "uncordon", other)
	framework.Eventually(t, waitTimeout, "a new gateway has the keys",
		func(ctx context.Context) error { return env.hasStoredKeys(ctx, other, v1alpha1.MaxSlots) })
	env.mustKubectl(t, "--context", homeName, "-n", lab.AgentNamespace, "delete", "pod", "--field-selector",
		"spec.nodeName="+active, "--wait=false")
	framework.Eventually(t, waitTimeout, "the other gateway takes over, and packets pass", func(ctx context.Context) error {
		p, err := env.home.Peerings.Get(ctx, awayName, metav1.GetOptions{})
		if err != nil {
			return err
		}
		if path := p.Status.Tunnel.Paths[0]; path.Node != other || !path.Up {
			return fmt.Errorf("the path is %+v", path)
		}
		return nil
	})
}

// expectSelfPromotionDenied checks that neither a node's kubelet nor its agent can make the node a gateway.
func (env *testEnv) expectSelfPromotionDenied(t *testing.T, node string) {
	t.Helper()
	kubelet := rest.CopyConfig(env.home.Config())
	kubelet.Impersonate = rest.ImpersonationConfig{UserName: "system:node:" + node,
		Groups: []string{"system:nodes", "system:authenticated"}}

	client, err := kubernetes.NewForConfig(kubelet)
	if err != nil {
		t.Fatal(err)
	}

	patch := func(label string, subresources ...string) error {
		data := fmt.Appendf(nil, `{"metadata":{"labels":{%q:"yes"}}}`, label)
		_, err := client.CoreV1().Nodes().Patch(t.Context(), node, types.MergePatchType, data,
			metav1.PatchOptions{DryRun: []string{metav1.DryRunAll}}, subresources...)
		return err
	}

	for _, subresources := range [][]string{nil, {"status"}} {
		if err := patch("example.com/rack", subresources...); err != nil {
			t.Errorf("a kubelet cannot label its node %v: %v", subresources, err)
		}
		if err := patch(v1alpha1.LabelGateway, subresources...); err == nil ||
			!strings.Contains(err.Error(), "a kubelet must not change the label") {
			t.Errorf("a kubelet makes its node a gateway %v: %v", subresources, err)
		}
	}

	peerings, err := peeringclient.New(env.agentConfig(t, node))
	if err != nil {
		t.Fatal(err)
	}

	for status, allowed := range map[string]bool{
		`{"tunnel":{"paths":[]}}`: true,
		`{"tunnel":{"local":{"gateways":[{"publicKey":"hSDwCYkwp1R0i33ctD73Wg2/Og0mOBr066SpjqqbTmo="}]}}}`: false,
		`{"openNamespaces":["kube-system"]}`: false,
	} {
		_, err := peerings.Patch(t.Context(), awayName, types.MergePatchType, []byte(`{"status":`+status+`}`),
			metav1.PatchOptions{DryRun: []string{metav1.DryRunAll}}, "status")
		if (err == nil) != allowed || (err != nil && !strings.Contains(err.Error(), "an agent may only change status.tunnel.paths")) {
			t.Errorf("an agent writes the status %s: %v", status, err)
		}
	}
}

// activeGateway returns the node at home that holds slot 0.
func (env *testEnv) activeGateway(t *testing.T) string {
	t.Helper()
	lease, err := env.home.Kube.CoordinationV1().Leases(lab.SpillwayNamespace).Get(t.Context(),
		v1alpha1.GatewayPrefix+"0", metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	return *lease.Spec.HolderIdentity
}

// setGatewayLabel sets the gateway label of a node at home to a JSON value. "null" removes it.
func (env *testEnv) setGatewayLabel(t testing.TB, node, value string) {
	t.Helper()
	data := fmt.Appendf(nil, `{"metadata":{"labels":{%q:%s}}}`, v1alpha1.LabelGateway, value)
	if _, err := env.home.Kube.CoreV1().Nodes().Patch(context.WithoutCancel(t.Context()), node, types.MergePatchType,
		data, metav1.PatchOptions{}); err != nil {
		t.Fatal(err)
	}
}

// agentConfig returns a config for home with a token that is bound to the agent pod of a node.
func (env *testEnv) agentConfig(t *testing.T, node string) *rest.Config {
	t.Helper()
	pods, err := env.home.Kube.CoreV1().Pods(lab.AgentNamespace).List(t.Context(),
		metav1.ListOptions{FieldSelector: "spec.nodeName=" + node})
	if err != nil || len(pods.Items) == 0 {
		t.Fatalf("no agent is on %s: %v", node, err)
	}

	token, err := env.home.Kube.CoreV1().ServiceAccounts(lab.AgentNamespace).CreateToken(t.Context(), "spillway-node",
		&authenticationv1.TokenRequest{
			Spec: authenticationv1.TokenRequestSpec{BoundObjectRef: &authenticationv1.BoundObjectReference{APIVersion: "v1",
				Kind: "Pod", Name: pods.Items[0].Name}},
		}, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}

	config := rest.AnonymousClientConfig(env.home.Config())
	config.BearerToken = token.Status.Token
	return config
}

func (env *testEnv) agentClient(t *testing.T, node string) kubernetes.Interface {
	t.Helper()
	client, err := kubernetes.NewForConfig(env.agentConfig(t, node))
	if err != nil {
		t.Fatal(err)
	}
	return client
}

// readGatewayKeys reads the gateway Secret the way a node's agent does, and returns the error.
func (env *testEnv) readGatewayKeys(t *testing.T, node string) error {
	t.Helper()
	token, err := env.agentClient(t, node).CoreV1().ServiceAccounts(lab.AgentNamespace).CreateToken(t.Context(), v1alpha1.GatewayAccount,
		&authenticationv1.TokenRequest{}, metav1.CreateOptions{})
	if err != nil {
		return err
	}

	config := rest.AnonymousClientConfig(env.home.Config())
	config.BearerToken = token.Status.Token
	client, err := kubernetes.NewForConfig(config)
	if err != nil {
		return err
	}

	_, err = client.CoreV1().Secrets(lab.SpillwayNamespace).Get(t.Context(), v1alpha1.GatewaySecret, metav1.GetOptions{})
	return err
}

// hasStoredKeys returns an error unless the state file of a node's agent holds want private keys.
func (env *testEnv) hasStoredKeys(ctx context.Context, node string, want int) error {
	cmd, err := env.lab.RealNodes().Command(ctx, node, "cat", "/var/lib/spillway/node.json")
	if err != nil {
		return err
	}

	out, err := cmd.Output()
	if err != nil {
		return fmt.Errorf("read the agent's state file on %s: %w", node, err)
	}

	var state struct{ Keys []string }
	if err := json.Unmarshal(out, &state); err != nil {
		return err
	}
	if len(state.Keys) != want {
		return fmt.Errorf("the agent of %s stores %d keys, want %d", node, len(state.Keys), want)
	}
	return nil
}
