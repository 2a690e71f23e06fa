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

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	peeringclient "github.com/spillway-dev/spillway/peering/v1alpha1/client"
)

// TestGatewayKeys: an agent reads the keys of the gateways while its node is one, and not otherwise; no node makes itself a gateway, neither by its
// label nor in what peers are told; and a node that has just become a gateway takes over from the one that ends.
func TestGatewayKeys(t *testing.T) {
	w := newWorld(t)
	w.arrive(t)
	w.tunnelIsUp(t)
	active := w.activeGateway(t)
	other := w.home.Nodes[0]
	if other == active {
		other = w.home.Nodes[1]
	}
	if err := w.mayRead(t, active); err != nil {
		t.Errorf("the agent of a gateway does not get the keys: %v", err)
	}

	w.label(t, other, "null")
	t.Cleanup(func() { w.label(t, other, `""`) })
	framework.Eventually(t, soon, "a node that is no gateway any more gets no keys", func(context.Context) error {
		if err := w.mayRead(t, other); !apierrors.IsForbidden(err) || !strings.Contains(err.Error(), "is no gateway") {
			return fmt.Errorf("the answer is %w", errors.Join(err, errors.New("that is not the refusal of the policy")))
		}
		return nil
	})
	framework.Eventually(t, soon, "it keeps none", func(ctx context.Context) error { return w.keeps(ctx, other, 0) })
	if _, err := w.agent(t, other).CoreV1().Secrets(lab.SpillwayNamespace).Get(t.Context(), v1alpha1.GatewaySecret, metav1.GetOptions{}); !apierrors.IsForbidden(err) {
		t.Errorf("its agent reads the keys itself: %v", err)
	}
	w.refusals(t, other)

	w.label(t, other, `""`)
	framework.Eventually(t, soon, "a new gateway has the keys", func(ctx context.Context) error { return w.keeps(ctx, other, v1alpha1.MaxSlots) })
	w.kube(t, "--context", homeName, "-n", lab.AgentNamespace, "delete", "pod", "--field-selector", "spec.nodeName="+active, "--wait=false")
	framework.Eventually(t, soon, "the other gateway takes over, and packets pass", func(ctx context.Context) error {
		p, err := w.home.Peerings.Get(ctx, awayName, metav1.GetOptions{})
		if err != nil {
			return err
		}
		if path := p.Status.Tunnel.Paths[0]; path.Node != other || !path.Up {
			return fmt.Errorf("the path is %+v", path)
		}
		return nil
	})
}

// refusals: neither the kubelet of a node nor its agent makes it a gateway.
func (w *world) refusals(t *testing.T, node string) {
	t.Helper()
	kubelet := rest.CopyConfig(w.home.Config())
	kubelet.Impersonate = rest.ImpersonationConfig{UserName: "system:node:" + node, Groups: []string{"system:nodes", "system:authenticated"}}
	client, err := kubernetes.NewForConfig(kubelet)
	if err != nil {
		t.Fatal(err)
	}
	patch := func(label string, subresources ...string) error {
		data := fmt.Appendf(nil, `{"metadata":{"labels":{%q:"yes"}}}`, label)
		_, err := client.CoreV1().Nodes().Patch(t.Context(), node, types.MergePatchType, data, metav1.PatchOptions{DryRun: []string{metav1.DryRunAll}}, subresources...)
		return err
	}
	for _, subresources := range [][]string{nil, {"status"}} {
		if err := patch("example.com/rack", subresources...); err != nil {
			t.Errorf("a kubelet cannot label its node %v: %v", subresources, err)
		}
		if err := patch(v1alpha1.LabelGateway, subresources...); err == nil || !strings.Contains(err.Error(), "a kubelet does not change the label") {
			t.Errorf("a kubelet makes its node a gateway %v: %v", subresources, err)
		}
	}
	peerings, err := peeringclient.New(w.agentConfig(t, node))
	if err != nil {
		t.Fatal(err)
	}
	for status, allowed := range map[string]bool{
		`{"tunnel":{"paths":[]}}`: true,
		`{"tunnel":{"local":{"gateways":[{"publicKey":"hSDwCYkwp1R0i33ctD73Wg2/Og0mOBr066SpjqqbTmo="}]}}}`: false,
		`{"openNamespaces":["kube-system"]}`: false,
	} {
		_, err := peerings.Patch(t.Context(), awayName, types.MergePatchType, []byte(`{"status":`+status+`}`), metav1.PatchOptions{DryRun: []string{metav1.DryRunAll}}, "status")
		if (err == nil) != allowed || err != nil && !strings.Contains(err.Error(), "an agent changes nothing of a Peering but") {
			t.Errorf("an agent writes the status %s: %v", status, err)
		}
	}
}

// activeGateway is the node at home that holds the first slot.
func (w *world) activeGateway(t *testing.T) string {
	t.Helper()
	lease, err := w.home.Kube.CoordinationV1().Leases(lab.SpillwayNamespace).Get(t.Context(), v1alpha1.GatewayPrefix+"0", metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	return *lease.Spec.HolderIdentity
}

// label gives a node of home the label of gateways; null takes it away.
func (w *world) label(t testing.TB, node, value string) {
	t.Helper()
	data := fmt.Appendf(nil, `{"metadata":{"labels":{%q:%s}}}`, v1alpha1.LabelGateway, value)
	if _, err := w.home.Kube.CoreV1().Nodes().Patch(context.WithoutCancel(t.Context()), node, types.MergePatchType, data, metav1.PatchOptions{}); err != nil {
		t.Fatal(err)
	}
}

// agentConfig reaches home as the agent of a node, with a token like that of its pod.
func (w *world) agentConfig(t *testing.T, node string) *rest.Config {
	t.Helper()
	pods, err := w.home.Kube.CoreV1().Pods(lab.AgentNamespace).List(t.Context(), metav1.ListOptions{FieldSelector: "spec.nodeName=" + node})
	if err != nil || len(pods.Items) == 0 {
		t.Fatalf("no agent is on %s: %v", node, err)
	}
	token, err := w.home.Kube.CoreV1().ServiceAccounts(lab.AgentNamespace).CreateToken(t.Context(), "spillway-node", &authenticationv1.TokenRequest{
		Spec: authenticationv1.TokenRequestSpec{BoundObjectRef: &authenticationv1.BoundObjectReference{APIVersion: "v1", Kind: "Pod", Name: pods.Items[0].Name}},
	}, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	config := rest.AnonymousClientConfig(w.home.Config())
	config.BearerToken = token.Status.Token
	return config
}

func (w *world) agent(t *testing.T, node string) kubernetes.Interface {
	t.Helper()
	client, err := kubernetes.NewForConfig(w.agentConfig(t, node))
	if err != nil {
		t.Fatal(err)
	}
	return client
}

// mayRead reads the keys as the agent of a node does, and gives the refusal.
func (w *world) mayRead(t *testing.T, node string) error {
	t.Helper()
	token, err := w.agent(t, node).CoreV1().ServiceAccounts(lab.AgentNamespace).CreateToken(t.Context(), v1alpha1.GatewayAccount,
		&authenticationv1.TokenRequest{}, metav1.CreateOptions{})
	if err != nil {
		return err
	}
	config := rest.AnonymousClientConfig(w.home.Config())
	config.BearerToken = token.Status.Token
	client, err := kubernetes.NewForConfig(config)
	if err != nil {
		return err
	}
	_, err = client.CoreV1().Secrets(lab.SpillwayNamespace).Get(t.Context(), v1alpha1.GatewaySecret, metav1.GetOptions{})
	return err
}

// keeps is an error unless the agent of a node keeps that many private keys for its next start.
func (w *world) keeps(ctx context.Context, node string, want int) error {
	cmd, err := w.lab.RealNodes().Command(ctx, node, "cat", "/var/lib/spillway/node.json")
	if err != nil {
		return err
	}
	out, err := cmd.Output()
	if err != nil {
		return fmt.Errorf("read what the agent of %s keeps: %w", node, err)
	}
	var kept struct{ Keys []string }
	if err := json.Unmarshal(out, &kept); err != nil {
		return err
	}
	if len(kept.Keys) != want {
		return fmt.Errorf("the agent of %s keeps %d keys, not %d", node, len(kept.Keys), want)
	}
	return nil
}
