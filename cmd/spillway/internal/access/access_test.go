package access

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/spf13/cobra"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/clustertest"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/peering/v1alpha1/client"
)

const (
	peeringPath    = "/apis/spillway.dev/v1alpha1/peerings/peer"
	credentialPath = "/api/v1/namespaces/spillway-tenant-peer/secrets/renewal-token"
)

// fixture is a cluster with the Peering peer.
type fixture struct {
	*clustertest.Clusters
	t         *testing.T
	questions int
	declines  bool // the user answers no
}

func setCondition(p *v1alpha1.Peering, conditionType string, status metav1.ConditionStatus, reason string) {
	meta.SetStatusCondition(&p.Status.Conditions,
		metav1.Condition{Type: conditionType, Status: status, Reason: reason, ObservedGeneration: max(p.Generation, 1)})
}

func shares(p *v1alpha1.Peering) {
	issued := clustertest.Ago(time.Hour)
	p.Spec.Share = &v1alpha1.Share{}
	p.Status.Tenant = &v1alpha1.Tenant{Namespace: "spillway-tenant-peer", RenewalSecretName: v1alpha1.RenewalSecret,
		CredentialIssueTime: &issued, JoinTime: &issued}
	setCondition(p, v1alpha1.ConditionTenantReady, metav1.ConditionTrue, v1alpha1.ReasonTenantReady)
}

func borrows(p *v1alpha1.Peering) {
	p.Spec.Borrow = &v1alpha1.Borrow{}
	p.Spec.API = &v1alpha1.APIEndpoint{}
	p.Spec.Tunnel = &v1alpha1.Tunnel{Mode: v1alpha1.TunnelModeTunnel}
	p.Status.Credential = &v1alpha1.CredentialStatus{Name: v1alpha1.RenewalSecret}
	setCondition(p, v1alpha1.ConditionAuthenticated, metav1.ConditionTrue, v1alpha1.ReasonAuthenticated)
}

func newFixture(t *testing.T, edits ...func(*v1alpha1.Peering)) *fixture {
	f := &fixture{Clusters: clustertest.New(t), t: t}
	p := &v1alpha1.Peering{ObjectMeta: metav1.ObjectMeta{Name: "peer"}, Spec: v1alpha1.PeeringSpec{ClusterID: "id-peer"}}
	for _, edit := range edits {
		edit(p)
	}

	if _, err := f.Open(t, "home").Peerings.Create(t.Context(), p, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}

	f.Home.Put("/apis/coordination.k8s.io/v1/namespaces/spillway-system/leases/"+v1alpha1.ControllerLease,
		clustertest.Stored(v1alpha1.SystemNamespace, v1alpha1.ControllerLease, nil, map[string]any{"spec": map[string]any{
			"holderIdentity": "test", "leaseDurationSeconds": 3600, "renewTime": time.Now().UTC().Format(metav1.RFC3339Micro)}}))
	f.Home.Put(credentialPath, clustertest.Stored("spillway-tenant-peer", v1alpha1.RenewalSecret, nil, nil))

	for namespace, id := range map[string]string{"shop": "id-peer", "other": "id-other"} {
		f.Home.Put("/api/v1/namespaces/"+namespace, clustertest.Stored("", namespace, map[string]any{v1alpha1.LabelTenant: id}, nil))
		for name, phase := range map[string]string{"web": "Running", "db": "Pending", "job": "Succeeded"} {
			f.Home.Put("/api/v1/namespaces/"+namespace+"/pods/"+name, clustertest.Stored(namespace, name,
				map[string]any{v1alpha1.LabelOrigin: "id-peer"}, map[string]any{"status": map[string]any{"phase": phase}}))
		}
	}

	f.Home.Written()
	return f
}

// runController applies reconcile to the status of the Peering until the test ends.
func (f *fixture) runController(reconcile func(*v1alpha1.Peering)) {
	c := f.Open(f.t, "home")
	ctx := f.t.Context()
	var group sync.WaitGroup
	group.Go(func() {
		for ticker := time.Tick(20 * time.Millisecond); ctx.Err() == nil; <-ticker {
			p, err := c.Peerings.Get(ctx, "peer", metav1.GetOptions{})
			if err != nil {
				continue
			}
			before := p.Status.DeepCopy()
			reconcile(p)
			if !equality.Semantic.DeepEqual(before, &p.Status) {
				_, _ = c.Peerings.UpdateStatus(ctx, p, metav1.UpdateOptions{}) // retried
			}
		}
	})
	f.t.Cleanup(group.Wait)
}

func (f *fixture) reconcileTenant(p *v1alpha1.Peering) {
	setCondition(p, v1alpha1.ConditionTenantReady, metav1.ConditionTrue, v1alpha1.ReasonTenantReady)
	if p.Spec.IsRevoked() {
		setCondition(p, v1alpha1.ConditionTenantReady, metav1.ConditionFalse, v1alpha1.ReasonRevoked)
	}
	if !slices.Contains(f.Home.Paths(), credentialPath) {
		p.Status.Tenant.RenewalSecretName = "renewal-token-2"
	}
}

func (f *fixture) run(command string, args ...string) (string, error) {
	var out bytes.Buffer
	term := console.Terminal{Out: &out, Err: io.Discard}
	confirm := func(context.Context, console.Terminal, *console.Steps, string) bool {
		f.questions++
		return !f.declines
	}
	root := &cobra.Command{SilenceErrors: true, SilenceUsage: true}
	root.AddCommand(RotateCommand(term), revokeCommand(&revocation{term: term, confirm: confirm}))
	root.SetArgs(append([]string{command, "--kubeconfig", f.Kubeconfig}, args...))
	err := root.ExecuteContext(f.t.Context())
	return out.String(), err
}

func (f *fixture) expectOutput(want []string, command string, args ...string) {
	f.t.Helper()
	out, err := f.run(command, args...)
	if err != nil {
		f.t.Fatalf("%s %v: %v\n%s", command, args, err, out)
	}
	for _, text := range want {
		if !strings.Contains(out, text) {
			f.t.Errorf("%s %v: output lacks %q:\n%s", command, args, text, out)
		}
	}
}

// expectWrites compares the writes since the last call, except those of the controller.
func (f *fixture) expectWrites(want ...string) {
	f.t.Helper()
	got := slices.DeleteFunc(f.Home.Written(), func(write string) bool { return strings.HasSuffix(write, "/status") })
	if diff := cmp.Diff(strings.Join(want, "\n"), strings.Join(got, "\n")); diff != "" {
		f.t.Errorf("writes (-want +got):\n%s", diff)
	}
}

func TestRevoke_TerminateAndUndo(t *testing.T) {
	f := newFixture(t, shares)
	f.runController(f.reconcileTenant)
	f.expectOutput([]string{"2 pods keep running", "namespaces and volumes are kept", "streams", "revoke peer --undo"}, "revoke", "peer")
	f.expectWrites("PATCH " + peeringPath)
	f.expectOutput([]string{`"changed": false`, `"revoked": true`, `"runningPods": 2`}, "revoke", "peer", "-o", "json")
	f.expectWrites()
	if f.questions != 0 {
		t.Errorf("%d questions for a plain revocation", f.questions)
	}

	f.expectOutput([]string{"2 pods deleted", "None of its pods"}, "revoke", "peer", "--terminate-pods")
	f.expectWrites("DELETE /api/v1/namespaces/shop/pods/db", "DELETE /api/v1/namespaces/shop/pods/web")
	f.expectOutput([]string{"existing credential"}, "revoke", "peer", "--undo")
	f.expectWrites("PATCH " + peeringPath)
	if f.Peering(t, "home", "peer").Spec.IsRevoked() {
		t.Error("the Peering is still revoked")
	}
}

func TestRevoke_DiscardsCredentialBeforeUndo(t *testing.T) {
	f := newFixture(t, shares, func(p *v1alpha1.Peering) {
		p.Spec.Share.Revoked = true
		setCondition(p, v1alpha1.ConditionTenantReady, metav1.ConditionFalse, v1alpha1.ReasonRevoked)
	})
	if _, err := f.run("revoke", "peer", "--undo", "--discard-credential", "--force", "--timeout", "1s"); err == nil {
		t.Fatal("succeeded although the controller has not replaced the credential")
	}
	if !f.Peering(t, "home", "peer").Spec.IsRevoked() {
		t.Fatal("access was restored while the old tokens were valid")
	}

	f = newFixture(t, shares, func(p *v1alpha1.Peering) { p.Spec.Share.Revoked = true })
	f.runController(f.reconcileTenant)
	if _, err := f.run("revoke", "peer", "--undo", "--discard-credential"); err == nil || !strings.Contains(err.Error(), "cannot tell whether") {
		t.Fatalf("without Leases of API servers: %v", err)
	}

	f.expectOutput([]string{"spillway invite peer"}, "revoke", "peer", "--undo", "--discard-credential", "--force")
	f.expectWrites("DELETE "+credentialPath, "PATCH "+peeringPath)
}

func TestRevoke_AsksForConfirmation(t *testing.T) {
	f := newFixture(t, shares, borrows)
	f.declines = true
	f.runController(f.reconcileTenant)
	for want, args := range map[string][]string{"cuts off its own pods": {"peer"}, "2 pods of peer will be": {"peer", "--terminate-pods"}} {
		if out, err := f.run("revoke", args...); err == nil || !strings.Contains(out, want) {
			t.Errorf("%v: error %v, want one after %q:\n%s", args, err, want, out)
		}
	}
	f.expectWrites()
	f.expectOutput([]string{"Revoked"}, "revoke", "peer", "--yes")
}

func TestRevoke_TerminatesNothingWhileTenantHasAccess(t *testing.T) {
	f := newFixture(t, shares)
	if _, err := f.run("revoke", "peer", "--terminate-pods", "--timeout", "1s"); err == nil {
		t.Error("succeeded although the controller has not ended the access")
	}
	if slices.ContainsFunc(f.Home.Written(), func(write string) bool { return strings.HasPrefix(write, http.MethodDelete) }) {
		t.Error("a pod was deleted")
	}
}

// pruningPeerings answers a patch as an API server whose CRD lacks the patched field.
type pruningPeerings struct{ client.Peerings }

func (c pruningPeerings) Patch(ctx context.Context, name string, _ types.PatchType, _ []byte, _ metav1.PatchOptions,
	_ ...string) (*v1alpha1.Peering, error) {
	return c.Get(ctx, name, metav1.GetOptions{})
}

func TestOlderCRD(t *testing.T) {
	f := newFixture(t, shares, borrows, func(p *v1alpha1.Peering) { p.Status.Credential = nil })
	c := f.Open(t, "home")
	c.Peerings = pruningPeerings{c.Peerings}
	old := target{options: options{name: "peer"}, cluster: c, peering: f.Peering(t, "home", "peer"),
		steps: console.NewSteps(console.Terminal{Out: io.Discard}, "")}
	_, revokeErr := (&revocation{target: old}).setRevoked(t.Context(), true)
	for command, err := range map[string]error{"revoke": revokeErr, "rotate": (&rotation{target: old}).request(t.Context())} {
		if err == nil || !strings.Contains(err.Error(), "too old") {
			t.Errorf("%s: %v", command, err)
		}
	}
}

func TestRotate(t *testing.T) {
	own := &credential{Name: "own-2"}
	tenant := &credential{Name: "tenant-2"}
	revoked := func(p *v1alpha1.Peering) { p.Spec.Share.Revoked = true }
	for name, row := range map[string]struct {
		edits       []func(*v1alpha1.Peering)
		own, tenant *credential
	}{
		"at the consumer":              {[]func(*v1alpha1.Peering){borrows}, own, nil},
		"at the provider":              {[]func(*v1alpha1.Peering){shares}, nil, tenant},
		"both ways":                    {[]func(*v1alpha1.Peering){borrows, shares}, own, tenant},
		"both ways, the other revoked": {[]func(*v1alpha1.Peering){borrows, shares, revoked}, own, nil},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, row.edits...)
			f.runController(func(p *v1alpha1.Peering) {
				if p.Annotations[v1alpha1.AnnotationRotateCredential] != "" {
					p.Status.Credential = &v1alpha1.CredentialStatus{Name: own.Name}
					p.Status.Tenant = &v1alpha1.Tenant{RenewalSecretName: tenant.Name}
				}
			})

			out, err := f.run("rotate", "peer", "-o", "json")
			var got rotateResult
			if err != nil || json.Unmarshal([]byte(out), &got) != nil {
				t.Fatalf("%v\n%s", err, out)
			}
			if diff := cmp.Diff([]*credential{row.own, row.tenant}, []*credential{got.Credential, got.TenantCredential}); diff != "" {
				t.Errorf("credentials (-want +got):\n%s", diff)
			}
			f.expectWrites("PATCH " + peeringPath)
		})
	}
}

func TestPendingAtConsumer(t *testing.T) {
	peering := func(credential, failure string) *v1alpha1.Peering {
		p := &v1alpha1.Peering{}
		borrows(p)
		p.Status.Credential.Name = credential
		if failure != "" {
			setCondition(p, v1alpha1.ConditionCredentialRotated, metav1.ConditionFalse, failure)
		}
		return p
	}

	unsupported := peering("", v1alpha1.ReasonRotationUnsupported)
	failed := peering("a", v1alpha1.ReasonRotationFailed)
	for name, row := range map[string]struct {
		before, now *v1alpha1.Peering
		elapsed     time.Duration
		want        string
	}{
		"a new name":                            {failed, peering("b", ""), 0, "done"},
		"the first credential is reported":      {peering("", ""), peering(v1alpha1.RenewalSecret, ""), 0, "waiting"},
		"the provider turns out to be old":      {peering("", ""), unsupported, 0, "failed"},
		"the provider may have been upgraded":   {unsupported, unsupported, 0, "waiting"},
		"a failure that the controller retries": {peering("a", ""), failed, 0, "waiting"},
		"a failure that lasts":                  {peering("a", ""), failed, retryPeriod, "failed"},
	} {
		t.Run(name, func(t *testing.T) {
			got := "done"
			if p := pendingAtConsumer(cluster.KubeconfigRef{}, row.before, row.now, row.elapsed); p != nil && p.failed {
				got = "failed"
			} else if p != nil {
				got = "waiting"
			}
			if got != row.want {
				t.Errorf("%s: %s, want %s", name, got, row.want)
			}
		})
	}
}

func TestRotate_ConsumerDoesNotRespond(t *testing.T) {
	_, err := newFixture(t, shares).run("rotate", "peer", "--timeout", "3s")
	if err == nil || !strings.Contains(err.Error(), "offline, or its Spillway too old") {
		t.Errorf("got %v", err)
	}
}

func TestRefusals(t *testing.T) {
	for name, row := range map[string]struct {
		edit       func(*v1alpha1.Peering)
		args, want string
	}{
		"no name":              {shares, "revoke", "name of the peer is missing"},
		"an unknown peer":      {shares, "rotate other", "There are: peer"},
		"a zero timeout":       {shares, "rotate peer --timeout 0", "must be positive"},
		"undo and terminate":   {shares, "revoke peer --undo --terminate-pods", "cannot be combined"},
		"discard without undo": {shares, "revoke peer --discard-credential", "requires --undo"},
		"discard with access":  {shares, "revoke peer --undo --discard-credential", "is not revoked"},
		"revoke at a consumer": {borrows, "revoke peer", "at the provider"},
		"rotate while revoked": {func(p *v1alpha1.Peering) {
			shares(p)
			p.Spec.Share.Revoked = true
		}, "rotate peer", "is revoked"},
		"rotate before a join": {func(p *v1alpha1.Peering) {
			shares(p)
			p.Status.Tenant.JoinTime = nil
		}, "rotate peer", "has not joined"},
		"an older provider": {func(p *v1alpha1.Peering) {
			shares(p)
			p.Status.Tenant.CredentialIssueTime = nil
		},
			"rotate peer", "too old"},
		"a rejected credential": {func(p *v1alpha1.Peering) {
			borrows(p)
			setCondition(p, v1alpha1.ConditionAuthenticated, metav1.ConditionFalse, v1alpha1.ReasonCredentialRejected)
		}, "rotate peer", "new invitation"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, row.edit)
			args := strings.Fields(row.args)
			if _, err := f.run(args[0], args[1:]...); err == nil || !strings.Contains(err.Error(), row.want) {
				t.Errorf("got %v, want an error with %q", err, row.want)
			}
			f.expectWrites()
		})
	}
}
