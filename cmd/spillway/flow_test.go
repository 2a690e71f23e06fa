package main

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/clustertest"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/peer"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// pair runs CLI commands against two fake clusters.
type pair struct{ *clustertest.Clusters }

func newPair(t *testing.T) *pair { return &pair{clustertest.New(t)} }

// run executes a command line on the kubeconfig of p.
func (p *pair) run(t *testing.T, args ...string) (code int, out, errs string) {
	var stdout, stderr bytes.Buffer
	t.Setenv("KUBECONFIG", p.Kubeconfig)
	code = run(t.Context(), append([]string{"spillway"}, args...), console.Terminal{Out: &stdout, Err: &stderr})
	return code, stdout.String(), stderr.String()
}

// mustRun is like run, but fails the test on a non-zero exit code. It returns stdout.
func (p *pair) mustRun(t *testing.T, args ...string) string {
	t.Helper()
	code, out, errs := p.run(t, args...)
	if code != 0 {
		t.Fatalf("spillway %s: exit %d\n%s%s", strings.Join(args, " "), code, out, errs)
	}
	return out
}

func TestPeer_FirstTime(t *testing.T) {
	p := newPair(t)
	p.RunControllers(t)
	out := p.mustRun(t, "peer", "--remote-context", "cloud", "--share", "80%", "--share-resources", "cpu=4", "--node-labels", "cost=low")
	for _, want := range []string{"✓ provider: Peering home", "✓ consumer: credential", "✓ consumer: NodeReady",
		"✓ consumer: Ready", "spillway-cloud"} {
		if !strings.Contains(out, want) {
			t.Errorf("output lacks %q:\n%s", want, out)
		}
	}

	home := p.Open(t, "home")
	cloud := p.Open(t, "cloud")
	atCloud, err := cloud.Peerings.Get(t.Context(), "home", metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(int32(80), atCloud.Spec.Share.Percent); diff != "" || atCloud.Spec.ClusterID != "id-home" {
		t.Errorf("provider's Peering: %+v", atCloud.Spec)
	}

	atHome, err := home.Peerings.Get(t.Context(), "cloud", metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}

	want := v1alpha1.PeeringSpec{
		ClusterID: "id-cloud",
		API: &v1alpha1.APIEndpoint{Server: cloud.Server, CABundle: cloud.CABundle, SecretName: "peering-cloud",
			TenantNamespace: "spillway-tenant-home", PeeringName: "home"},
		Borrow: &v1alpha1.Borrow{NodeName: "spillway-cloud", Labels: map[string]string{"cost": "low"}},
	}

	if diff := cmp.Diff(want, atHome.Spec); diff != "" {
		t.Errorf("consumer's Peering (-want +got):\n%s", diff)
	}

	secret, err := home.Kube.CoreV1().Secrets(v1alpha1.SystemNamespace).Get(t.Context(), "peering-cloud", metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	if string(secret.Data["token"]) != "renew-me" || secret.Annotations[v1alpha1.AnnotationPeering] != atHome.Name ||
		secret.Labels[cluster.LabelManagedBy] != cluster.ManagedBy {
		t.Errorf("credential: %+v", secret)
	}
}

func TestPeer_RepeatedWritesNothing(t *testing.T) {
	p := newPair(t)
	p.RunControllers(t)
	p.mustRun(t, "peer", "--remote-context", "cloud", "--share", "80", "--node-labels", "cost=low")
	p.Home.Written()
	p.Cloud.Written()
	out := p.mustRun(t, "peer", "--remote-context", "cloud")
	if n := strings.Count(out, console.Unchanged); n != 3 {
		t.Errorf("%d steps unchanged, want 3:\n%s", n, out)
	}
	expectNoWrites(t, p)
}

func TestPeer_BothWays(t *testing.T) {
	p := newPair(t)
	p.RunControllers(t)
	p.mustRun(t, "peer", "--remote-context", "cloud")
	p.mustRun(t, "peer", "--context", "cloud", "--remote-context", "home")

	for context, name := range map[string]string{"home": "cloud", "cloud": "home"} {
		peering, err := p.Open(t, context).Peerings.Get(t.Context(), name, metav1.GetOptions{})
		if err != nil {
			t.Fatal(err)
		}
		if peerings.RoleOf(peering) != peerings.RoleBoth {
			t.Errorf("%s in %s is %s, want both", name, context, peerings.RoleOf(peering))
		}
	}

	p.mustRun(t, "unpeer", "cloud", "--borrow-only")
	for context, want := range map[string]string{"home": peerings.RoleShare, "cloud": peerings.RoleBorrow} {
		list, err := p.Open(t, context).Peerings.List(t.Context(), metav1.ListOptions{})
		if err != nil || len(list.Items) != 1 {
			t.Fatalf("Peerings of %s: %v %v", context, list, err)
		}
		if got := peerings.RoleOf(&list.Items[0]); got != want {
			t.Errorf("after unpeer --borrow-only %s is %s, want %s", context, got, want)
		}
	}
}

func TestPeer_JSON(t *testing.T) {
	p := newPair(t)
	p.RunControllers(t)
	var result peer.Result
	if err := json.Unmarshal([]byte(p.mustRun(t, "peer", "--remote-context", "cloud", "-o", "json")), &result); err != nil {
		t.Fatal(err)
	}
	if !result.OK || !result.Changed || result.Consumer.Peering != "cloud" || result.Provider.ClusterID != "id-cloud" ||
		!slices.Equal(result.Nodes, []string{"spillway-cloud"}) {
		t.Errorf("result: %+v", result)
	}
}

func TestPeer_NeverAuthenticated(t *testing.T) {
	p := newPair(t)
	clustertest.RunController(t, p.Open(t, "home"), v1alpha1.ReasonCredentialRejected)
	clustertest.RunController(t, p.Open(t, "cloud"), "")
	code, out, errs := p.run(t, "peer", "--remote-context", "cloud", "--timeout", "5s")
	if code != exitFailed || !strings.Contains(out, "✗ consumer: Authenticated") ||
		!strings.Contains(errs, "Authenticated is False (CredentialRejected)") ||
		!strings.Contains(errs, "running `spillway peer` again") {
		t.Errorf("exit %d\n%s%s", code, out, errs)
	}
}

// addPod stores a pod on the virtual node. If owner is empty, the pod has no controller.
func (p *pair) addPod(name, owner string) {
	pod := map[string]any{
		"metadata": map[string]any{"name": name, "namespace": "shop", "annotations": map[string]any{v1alpha1.AnnotationBurst: "cloud"}},
		"spec": map[string]any{"nodeName": "spillway-cloud", "containers": []any{map[string]any{"name": "a",
			"resources": map[string]any{"requests": map[string]any{"cpu": "500m"}}}}},
		"status": map[string]any{"phase": string(corev1.PodRunning)},
	}
	if owner != "" {
		pod["metadata"].(map[string]any)["ownerReferences"] = []any{map[string]any{"kind": "ReplicaSet", "name": owner, "controller": true}}
	}
	p.Home.Put("/api/v1/namespaces/shop/pods/"+name, pod)
}

func TestUnpeer_LeavesNothing(t *testing.T) {
	p := newPair(t)
	p.RunControllers(t)
	before := [][]string{p.Home.Paths(), p.Cloud.Paths()}
	p.mustRun(t, "peer", "--remote-context", "cloud")
	p.addPod("web-1", "web")
	p.addPod("bare", "")

	out := p.mustRun(t, "unpeer", "--dry-run")
	for _, want := range []string{"1 pod will be deleted and recreated elsewhere: ReplicaSet shop/web (1)",
		"1 pod without a controller will be lost: shop/bare", "nothing was changed"} {
		if !strings.Contains(out, want) {
			t.Errorf("dry run lacks %q:\n%s", want, out)
		}
	}

	out = p.mustRun(t, "unpeer", "cloud")
	if !strings.Contains(out, "nothing is left") || !strings.Contains(out, `The other cluster is context "Cloud_2"`) {
		t.Errorf("unpeer output:\n%s", out)
	}
	if diff := cmp.Diff(before, [][]string{p.Home.Paths(), p.Cloud.Paths()}); diff != "" {
		t.Errorf("left behind (-before +after):\n%s", diff)
	}
}

func TestUnpeer_UnreachableProvider(t *testing.T) {
	for name, args := range map[string][]string{"found in kubeconfig": {"unpeer"}, "named": {"unpeer", "--remote-context", "cloud"}} {
		t.Run(name, func(t *testing.T) {
			p := newPair(t)
			before := p.Home.Paths()
			clustertest.RunController(t, p.Open(t, "home"), "")
			clustertest.RunController(t, p.Open(t, "cloud"), "")
			p.mustRun(t, "peer", "--remote-context", "cloud")
			p.Cloud.CloseClientConnections()
			p.Cloud.Close()

			out := p.mustRun(t, args...)
			for _, want := range []string{"home is clean", "The provider still has its Peering home", "spillway unpeer --context"} {
				if !strings.Contains(out, want) {
					t.Errorf("output lacks %q:\n%s", want, out)
				}
			}

			if left := len(p.Home.Paths()) - len(before); left != 2 { // system namespace and Lease
				t.Errorf("home has %v", p.Home.Paths())
			}
		})
	}
}

func TestUnpeer_AtProviderOnly(t *testing.T) {
	p := newPair(t)
	p.RunControllers(t)
	p.mustRun(t, "peer", "--remote-context", "cloud")
	out := p.mustRun(t, "unpeer", "--context", "cloud", "home")
	if !strings.Contains(out, "The consumer still has its Peering") {
		t.Errorf("unpeer output:\n%s", out)
	}
	if list, err := p.Open(t, "cloud").Peerings.List(t.Context(), metav1.ListOptions{}); err != nil || len(list.Items) != 0 {
		t.Errorf("provider has %v %v", list, err)
	}
}

func TestUnpeer_NoController(t *testing.T) {
	p := newPair(t)
	t.Run("peer", func(t *testing.T) {
		p.RunControllers(t)
		p.mustRun(t, "peer", "--remote-context", "cloud")
	})
	p.addPod("web-1", "web")

	for _, s := range []*clustertest.Server{p.Home, p.Cloud} {
		s.Put("/apis/coordination.k8s.io/v1/namespaces/spillway-system/leases/spillwayd", map[string]any{
			"metadata": map[string]any{"name": "spillwayd"},
			"spec":     map[string]any{"renewTime": "2020-01-01T00:00:00.000000Z", "leaseDurationSeconds": 15}})
		s.Written()
	}

	code, _, errs := p.run(t, "unpeer", "cloud")
	if code != exitFailed || !strings.Contains(errs, "no spillwayd controller is running in the consumer") ||
		!strings.Contains(errs, "--force") {
		t.Errorf("exit %d: %s", code, errs)
	}

	expectNoWrites(t, p)
	p.mustRun(t, "unpeer", "cloud", "--force")
	for _, s := range []*clustertest.Server{p.Home, p.Cloud} {
		for _, path := range s.Paths() {
			if strings.Contains(path, "/peerings/") || strings.Contains(path, "/nodes/") || strings.Contains(path, "/pods/") ||
				strings.HasSuffix(path, "/peering-cloud") {
				t.Errorf("--force left %s", path)
			}
		}
	}
}

// expectNoWrites fails if anything was written since the last call of Written. It ignores status updates, which the
// controllers make.
func expectNoWrites(t *testing.T, p *pair) {
	t.Helper()
	for _, s := range []*clustertest.Server{p.Home, p.Cloud} {
		if writes := slices.DeleteFunc(s.Written(), func(w string) bool { return strings.HasSuffix(w, "/status") }); len(writes) > 0 {
			t.Errorf("unexpected writes: %v", writes)
		}
	}
}

func TestPeer_WarnsBeforeFirstWrite(t *testing.T) {
	p := newPair(t)
	p.RunControllers(t)
	p.Home.Put("/api/v1/namespaces/shop/services/cart", map[string]any{"metadata": map[string]any{
		"name": "cart", "namespace": "shop", "annotations": map[string]any{corev1.AnnotationTopologyMode: "Auto"}}})
	out := p.mustRun(t, "peer", "--remote-context", "cloud")
	warned := strings.Index(out, "shop/cart")
	written := strings.Index(out, "provider: Peering")
	if warned < 0 || warned > written {
		t.Errorf("the Service with topology hints is not named before the first write:\n%s", out)
	}
}
