//go:build linux

package install

import (
	"bytes"
	"context"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"

	"github.com/spillway-dev/spillway/e2e/footprint"
	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// cliFixture is the CLI and one cluster with simulated nodes, which is enough to check what install, upgrade, rollback
// and uninstall write.
type cliFixture struct {
	t       *testing.T
	cluster *lab.Cluster
	program string
	config  string // path of the kubeconfig
	kube    kubernetes.Interface
}

// commandResult is the output of a command with -o json.
type commandResult struct {
	OK                 bool
	Changed            bool
	Revision           int
	Gateways           []string
	Remains            []string
	MistypedNamespaces []string
	Error              struct{ Message, Action string }
}

func newCLIFixture(t *testing.T) *cliFixture {
	t.Helper()
	if testing.Short() {
		t.Skip("starts a cluster")
	}

	dir, err := lab.BuildSpillway(t.Context(), os.Stderr)
	if err != nil {
		t.Fatal(err)
	}

	l, err := lab.Up(t.Context(), lab.Options{Clusters: []lab.ClusterOptions{{Name: "east", Simulated: []lab.NodeGroup{{Count: 3}}}}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := l.Down(context.Background()); err != nil {
			t.Error(err)
		}
	})

	b := &cliFixture{t: t, cluster: l.Cluster("east"), program: filepath.Join(dir, "spillway"), config: l.Kubeconfig()}
	if b.kube, err = kubernetes.NewForConfig(b.cluster.Config()); err != nil {
		t.Fatal(err)
	}
	return b
}

// run runs a command with -o json, and returns its parsed stdout and its stderr.
func (b *cliFixture) run(args ...string) (result commandResult, stderr string) {
	b.t.Helper()
	var out, errs bytes.Buffer
	args = append(args, "-o", "json", "--kubeconfig", b.config, "--context", b.cluster.Name())
	cmd := exec.CommandContext(b.t.Context(), b.program, args...)
	cmd.Stdout = &out
	cmd.Stderr = &errs

	err := cmd.Run()
	if out.Len() > 0 {
		if err := json.Unmarshal(out.Bytes(), &result); err != nil {
			b.t.Fatalf("%s: %v\n%s", args, err, &out)
		}
	}
	if (err == nil) != result.OK {
		b.t.Fatalf("%s: exit %v, but ok is %t\n%s", args, err, result.OK, &errs)
	}
	return result, errs.String()
}

// mustRun is like run, but fails the test if the command fails.
func (b *cliFixture) mustRun(args ...string) commandResult {
	b.t.Helper()
	result, stderr := b.run(args...)
	if !result.OK {
		b.t.Fatalf("spillway %s:\n%s", args, stderr)
	}
	return result
}

func (b *cliFixture) objects() footprint.Footprint {
	b.t.Helper()
	f, err := footprint.SnapshotCluster(b.t.Context(), b.cluster.Config())
	if err != nil {
		b.t.Fatal(err)
	}
	return f
}

// resourceVersions returns the resource versions of objects that install writes, to detect writes.
func (b *cliFixture) resourceVersions() map[string]string {
	b.t.Helper()
	versions := map[string]string{}
	record := func(kind string, object metav1.ObjectMeta) { versions[kind+" "+object.Name] = object.ResourceVersion }
	ctx := b.t.Context()
	all := metav1.ListOptions{}

	secrets, err := b.kube.CoreV1().Secrets("spillway-system").List(ctx, all)
	if err != nil {
		b.t.Fatal(err)
	}

	for _, o := range secrets.Items {
		record("secret", o.ObjectMeta)
	}

	roles, err := b.kube.RbacV1().ClusterRoles().List(ctx, all)
	if err != nil {
		b.t.Fatal(err)
	}

	for _, o := range roles.Items {
		record("clusterrole", o.ObjectMeta)
	}

	classes, err := b.kube.StorageV1().StorageClasses().List(ctx, all)
	if err != nil {
		b.t.Fatal(err)
	}

	for _, o := range classes.Items {
		record("storageclass", o.ObjectMeta)
	}
	return versions
}

// TestCommand runs the lifecycle of an installation against a real API server.
func TestCommand(t *testing.T) {
	b := newCLIFixture(t)
	before := b.objects()
	if result := b.mustRun("uninstall", "--yes"); result.Changed {
		t.Error("uninstall without an installation reported a change")
	}
	if first := b.mustRun("install", "--dry-run"); first.Changed || len(footprint.Diff(before, b.objects())) > 0 {
		t.Errorf("the dry run changed something: %v", footprint.Diff(before, b.objects()))
	}

	first := b.mustRun("install", "--no-wait")
	if !first.Changed || first.Revision != 1 || len(first.Gateways) != 2 {
		t.Errorf("first installation: %+v", first)
	}

	t.Run("Idempotent", b.installIsIdempotent)
	t.Run("RestoresMissingObjects", b.installRestoresMissingObjects)
	t.Run("RejectsInvalidValues", b.rejectsInvalidValues)
	t.Run("UpgradeAndRollBack", b.upgradeAndRollBack)
	t.Run("UninstallLeavesNothing", func(t *testing.T) { b.uninstallLeavesNothing(t, before) })
	b.mustRun("install", "--no-wait", "--no-tunnel")
	t.Run("UninstallPartial", func(t *testing.T) { b.uninstallPartial(t, before) })
	t.Run("CoreDNSKeepsRBACWhileNeeded", b.coreDNSKeepsRBACWhileNeeded)
}

func (b *cliFixture) installIsIdempotent(t *testing.T) {
	before := b.resourceVersions()
	second := b.mustRun("install", "--no-wait")
	if second.Changed || second.Revision != 1 || len(second.Gateways) != 0 {
		t.Errorf("second installation: %+v", second)
	}
	for name, version := range b.resourceVersions() {
		if before[name] != version {
			t.Errorf("%s was written: %s, then %s", name, before[name], version)
		}
	}
}

func (b *cliFixture) installRestoresMissingObjects(t *testing.T) {
	if err := b.kube.RbacV1().ClusterRoles().Delete(t.Context(), "spillway-tenant", metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	if again := b.mustRun("install", "--no-wait"); !again.Changed || again.Revision != 2 {
		t.Errorf("install after deleting a ClusterRole: %+v", again)
	}
	if _, err := b.kube.RbacV1().ClusterRoles().Get(t.Context(), "spillway-tenant", metav1.GetOptions{}); err != nil {
		t.Error(err)
	}
}

func (b *cliFixture) rejectsInvalidValues(t *testing.T) {
	before := b.resourceVersions()
	_, stderr := b.run("upgrade", "--no-wait", "--set", "node.enabled=perhaps", "--set", "controller.replicaz=3")
	for _, want := range []string{"2 values", "node.enabled: ", "controller: ", "replicaz"} {
		if !strings.Contains(stderr, want) {
			t.Errorf("the output lacks %q:\n%s", want, stderr)
		}
	}
	if len(b.resourceVersions()) != len(before) {
		t.Error("the rejected upgrade created objects")
	}
}

func (b *cliFixture) upgradeAndRollBack(t *testing.T) {
	label := func(value string) {
		patch := []byte(`{"metadata":{"labels":{"spillway.dev/offload":` + value + `}}}`)
		if _, err := b.kube.CoreV1().Namespaces().Patch(t.Context(), "default", types.MergePatchType, patch, metav1.PatchOptions{}); err != nil {
			t.Fatal(err)
		}
	}

	label(`"false"`)
	if got := b.mustRun("upgrade", "--dry-run").MistypedNamespaces; len(got) != 1 {
		t.Errorf("upgrade lists the mistyped namespaces %q", got)
	}

	label("null")
	b.mustRun("upgrade", "--no-wait", "--set", "controller.replicas=3")
	b.mustRun("upgrade", "--no-wait", "--set", "node.httpPort=9641", "--set", "crds.install=true")
	replicas := func() int32 {
		d, err := b.kube.AppsV1().Deployments("spillway-system").Get(t.Context(), "spillway-controller", metav1.GetOptions{})
		if err != nil {
			t.Fatal(err)
		}
		return *d.Spec.Replicas
	}

	if n := replicas(); n != 3 {
		t.Errorf("an upgrade lost a value of the release: %d replicas", n)
	}

	// script runs the command at a terminal, at which the user declines.
	asking := exec.CommandContext(t.Context(), "script", "--quiet", "--return", "--command",
		b.program+" rollback --no-wait --kubeconfig "+b.config+" --context "+b.cluster.Name(), "/dev/null")
	asking.Stdin = strings.NewReader("n\n")
	if out, err := asking.CombinedOutput(); err == nil || !bytes.Contains(out, []byte("Roll back Spillway in")) || !bytes.Contains(out, []byte("not confirmed")) {
		t.Errorf("rollback at a terminal: %v\n%s", err, out)
	}

	b.mustRun("rollback", "--no-wait", "--revision", "1")
	if n := replicas(); n != 2 {
		t.Errorf("after rolling back to revision 1: %d replicas", n)
	}
}

func (b *cliFixture) uninstallLeavesNothing(t *testing.T, before footprint.Footprint) {
	b.createImportedService(t)
	if result := b.mustRun("uninstall", "--yes"); !result.Changed {
		t.Errorf("uninstall: %+v", result)
	}
	for _, diff := range footprint.Diff(before, b.objects()) {
		t.Error(diff)
	}
	if result := b.mustRun("uninstall", "--yes"); result.Changed {
		t.Error("the second run changed something")
	}
}

// createImportedService creates the objects that the controller would create for a Service exported by a peer.
func (b *cliFixture) createImportedService(t *testing.T) {
	labels := map[string]string{v1alpha1.LabelExchange: v1alpha1.ExchangeImport}
	service := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: "derived", Labels: labels},
		Spec: corev1.ServiceSpec{ClusterIP: corev1.ClusterIPNone}}
	if _, err := b.kube.CoreV1().Services(metav1.NamespaceDefault).Create(t.Context(), service, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}

	slice := &discoveryv1.EndpointSlice{ObjectMeta: metav1.ObjectMeta{Name: "derived", Labels: labels},
		AddressType: discoveryv1.AddressTypeIPv4,
		Endpoints:   []discoveryv1.Endpoint{{Addresses: []string{"100.64.2.7"}}}}
	if _, err := b.kube.DiscoveryV1().EndpointSlices(metav1.NamespaceDefault).Create(t.Context(), slice,
		metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
}

// uninstallPartial uninstalls after Helm's release record, a CRD and a ClusterRole have been deleted.
func (b *cliFixture) uninstallPartial(t *testing.T, before footprint.Footprint) {
	ctx := t.Context()
	if err := b.kube.CoreV1().Secrets("spillway-system").DeleteCollection(ctx, metav1.DeleteOptions{},
		metav1.ListOptions{LabelSelector: "owner=helm"}); err != nil {
		t.Fatal(err)
	}
	if err := b.kube.Discovery().RESTClient().Delete().AbsPath("/apis/apiextensions.k8s.io/v1/customresourcedefinitions/migrations.spillway.dev").Do(ctx).Error(); err != nil {
		t.Fatal(err)
	}
	if err := b.kube.RbacV1().ClusterRoles().Delete(ctx, "spillwayd", metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}

	b.mustRun("uninstall", "--yes")
	for _, diff := range footprint.Diff(before, b.objects()) {
		t.Error(diff)
	}
}
