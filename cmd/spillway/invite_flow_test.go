package main

import (
	"encoding/base64"
	"encoding/json"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/clustertest"
	"github.com/spillway-dev/spillway/cmd/spillway/peer"
	"github.com/spillway-dev/spillway/internal/rules/invitation"
	"github.com/spillway-dev/spillway/internal/testing/golden"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	peeringsPath   = "/apis/spillway.dev/v1alpha1/peerings/"
	invitationPath = "/api/v1/namespaces/spillway-tenant-home/configmaps/invitation"
	invitedPath    = "/api/v1/namespaces/spillway-tenant-home/serviceaccounts/invited"
)

func newInvitationPair(t *testing.T) *pair {
	p := newPair(t)
	p.RunControllersWithInvitations(t)
	return p
}

func inviteArgs(flags string) []string {
	return strings.Fields("invite home --context cloud " + flags)
}

// invite invites home to cloud, and returns the invitation.
func (p *pair) invite(t *testing.T, flags string) string {
	t.Helper()
	return p.mustRun(t, inviteArgs(flags)...)
}

func decodeInvitation(t *testing.T, text string) *invitation.Invitation {
	t.Helper()
	inv, err := invitation.Decode([]byte(text))
	if err != nil {
		t.Fatal(err)
	}
	return inv
}

func (p *pair) mergePatchPeering(t *testing.T, context, name, patch string) {
	t.Helper()
	if _, err := p.Open(t, context).Peerings.Patch(t.Context(), name, types.MergePatchType, []byte(patch), metav1.PatchOptions{}); err != nil {
		t.Fatal(err)
	}
}

// awaitPeering waits until a Peering exists and satisfies done.
func (p *pair) awaitPeering(t *testing.T, context, name string, done func(*v1alpha1.Peering) bool) {
	t.Helper()
	err := cluster.WatchUntil(t.Context(), cluster.PeeringSource(p.Open(t, context)), cluster.ByName(name),
		func(found map[string]*v1alpha1.Peering) bool { return found["/"+name] != nil && done(found["/"+name]) })
	if err != nil {
		t.Fatal(err)
	}
}

// expectNoCLIWrites fails if s has seen a write to a path that contains one of parts, except to a status.
func expectNoCLIWrites(t *testing.T, s *clustertest.Server, parts ...string) {
	t.Helper()
	for _, write := range s.Written() {
		if !strings.HasSuffix(write, "/status") && slices.ContainsFunc(parts, func(part string) bool { return strings.Contains(write, part) }) {
			t.Errorf("unexpected write: %s", write)
		}
	}
}

func TestInvite_PrintsOnlyTheInvitation(t *testing.T) {
	p := newInvitationPair(t)
	code, out, errs := p.run(t, inviteArgs("--share 80 --ttl 168h")...)
	inv := decodeInvitation(t, out)
	if code != exitOK || out != inv.Encode()+"\n" || strings.Contains(errs, "spillway-invitation") {
		t.Fatalf("exit %d\nstdout: %s\nstderr: %s", code, out, errs)
	}

	expectOutput(t, errs, "is a loopback address", "--server", "no node of this cluster is a gateway")
	if inv.ProviderID != "id-cloud" || inv.ProviderName != "cloud" || inv.ConsumerID != "" || inv.Server != p.Cloud.URL ||
		time.Until(inv.ExpirationTime) > clustertest.MaxTokenLifetime {
		t.Errorf("invitation: %+v", inv)
	}

	core := p.Open(t, "cloud").Kube.CoreV1()
	account, err := core.ServiceAccounts(inv.TenantNamespace()).Get(t.Context(), v1alpha1.InvitedAccount, metav1.GetOptions{})
	if err != nil || string(account.UID) != inv.ID {
		t.Errorf("ServiceAccount %+v (%v), want UID %s", account, err, inv.ID)
	}

	record, err := core.ConfigMaps(inv.TenantNamespace()).Get(t.Context(), v1alpha1.InvitationConfigMap, metav1.GetOptions{})
	if err != nil || record.Data[v1alpha1.InvitationIDKey] != inv.ID {
		t.Errorf("ConfigMap %+v (%v), want ID %s", record, err, inv.ID)
	}
	if spec := p.Peering(t, "cloud", "home").Spec; spec.ClusterID != "" || spec.Share.Percent != 80 {
		t.Errorf("Peering: %+v", spec)
	}

	var result peer.Result
	if err := json.Unmarshal([]byte(p.invite(t, "-o json")), &result); err != nil {
		t.Fatal(err)
	}
	if second := decodeInvitation(t, result.Token); second.ID == inv.ID || second.ID != result.Invitation.ID {
		t.Errorf("IDs: first %s, second %s, reported %s", inv.ID, second.ID, result.Invitation.ID)
	}
}

func TestInvite_LeavesPeeringFromGitAlone(t *testing.T) {
	for name, spec := range map[string]string{
		"without a tunnel, although there is a gateway": "{share: {percent: 50}}",
		"with a tunnel, Services and an ID": "{clusterID: id-home, share: {}, services: {namespaces: [shop]}, " +
			"tunnel: {mode: Tunnel, endpoints: [none], acceptedRanges: [10.9.0.0/16]}}",
	} {
		t.Run(name, func(t *testing.T) {
			p := newInvitationPair(t)
			p.AddGateways()
			p.Cloud.PutYAML(t, peeringsPath+"home", "{apiVersion: spillway.dev/v1alpha1, kind: Peering, "+
				"metadata: {name: home, finalizers: [spillway.dev/provider]}, spec: "+spec+"}")
			p.invite(t, "")
			expectNoCLIWrites(t, p.Cloud, peeringsPath)
		})
	}
}

func TestInvite_Withdraw(t *testing.T) {
	p := newInvitationPair(t)
	p.invite(t, "")
	for _, want := range []string{"withdrawn", "there is none"} {
		_, _, errs := p.run(t, inviteArgs("--withdraw")...)
		expectOutput(t, errs, want)
	}

	if paths := p.Cloud.Paths(); slices.Contains(paths, invitationPath) || slices.Contains(paths, invitedPath) ||
		!slices.Contains(paths, peeringsPath+"home") {
		t.Errorf("objects: %v", paths)
	}

	p.mustJoin(t, p.invite(t, ""), "")
	p.awaitPeering(t, "cloud", "home", func(got *v1alpha1.Peering) bool {
		return got.Status.Invitation != nil && got.Status.Invitation.State == v1alpha1.InvitationRedeemed
	})
	_, _, errs := p.run(t, inviteArgs("--withdraw")...)
	expectOutput(t, errs, "was already redeemed", "spillway revoke home")
}

func TestInvite_Refusals(t *testing.T) {
	put := func(name, spec string) func(*testing.T, *pair) {
		return func(t *testing.T, p *pair) {
			p.Cloud.PutYAML(t, peeringsPath+name, "{apiVersion: spillway.dev/v1alpha1, kind: Peering, metadata: {name: "+name+
				", finalizers: [spillway.dev/provider]}, spec: "+spec+"}")
		}
	}

	for name, row := range map[string]struct {
		prepare func(*testing.T, *pair)
		args    []string
		want    string
	}{
		"no name":                {nil, []string{"invite"}, "there is no cluster to invite"},
		"invalid name":           {nil, []string{"invite", "Home"}, `"Home" is not a valid Peering name`},
		"short lifetime":         {nil, inviteArgs("--ttl 1m"), "--ttl 1m0s is out of range"},
		"invalid cluster ID":     {nil, inviteArgs("--cluster-id a/b"), "is not a cluster ID"},
		"http":                   {nil, inviteArgs("--server http://cloud"), "is not an https address"},
		"invalid CIDR":           {nil, inviteArgs("--accept-cidrs 10.0.0.1/8"), "is not a CIDR"},
		"withdraw and share":     {nil, inviteArgs("--withdraw --share 5"), "--withdraw cannot be combined with --share"},
		"itself":                 {nil, inviteArgs("--cluster-id id-cloud"), "cannot invite itself"},
		"API via missing tunnel": {nil, inviteArgs("--api-via tunnel"), "there is no tunnel for --api-via tunnel"},
		"name of another tenant": {put("home", "{clusterID: id-other, share: {}}"), inviteArgs("--cluster-id id-home"), "with another cluster"},
		"ID of another tenant":   {put("other", "{clusterID: id-home, share: {}}"), inviteArgs("--cluster-id id-home"), `under the name "other"`},
		"revoked":                {put("home", "{clusterID: id-home, share: {revoked: true}}"), inviteArgs("--share 5"), "revoke home --undo"},
		"revoked, with peer":     {put("home", "{clusterID: id-home, share: {revoked: true}}"), peerArgs(""), "revoke home --undo"},
		"missing permission": {func(_ *testing.T, p *pair) { p.Cloud.Deny("create serviceaccounts/token") }, inviteArgs(""),
			"create serviceaccounts/token in namespace spillway-tenant-home"},
		"old CRD": {func(t *testing.T, p *pair) {
			p.Cloud.PutYAML(t, "/openapi/v3/apis/spillway.dev/v1alpha1", `{metadata: {}, components: {schemas: {
  dev.spillway.v1alpha1.Peering: {properties: {spec: {properties: {share: {properties: {percent: {}}}}}}}}}}`)
		}, inviteArgs(""), "does not support invitations"},
	} {
		t.Run(name, func(t *testing.T) {
			p := newInvitationPair(t)
			if row.prepare != nil {
				row.prepare(t, p)
			}

			code, out, errs := p.run(t, row.args...)
			if code == exitOK || (row.args[0] == "invite" && out != "") {
				t.Errorf("exit %d, stdout %q", code, out)
			}

			expectOutput(t, errs, row.want)
			expectNoCLIWrites(t, p.Cloud, peeringsPath, "serviceaccounts", "configmaps")
		})
	}
}

func TestPeer_AfterInvite(t *testing.T) {
	p := newInvitationPair(t)
	p.invite(t, "--share 30")
	p.awaitPeering(t, "cloud", "home", func(got *v1alpha1.Peering) bool { return got.Status.Invitation != nil })
	expectOutput(t, p.mustRun(t, peerArgs("")...), "has an open invitation", "invite home --withdraw")
	if spec := p.Peering(t, "cloud", "home").Spec; spec.ClusterID != "id-home" || spec.Share.Percent != 30 {
		t.Errorf("provider's Peering: %+v", spec)
	}

	p.mergePatchPeering(t, "home", "cloud", `{"spec":{"api":{"rotateAfterDays":7}}}`)
	p.mustJoin(t, p.invite(t, ""), "")
	p.Home.Written()
	p.mustRun(t, peerArgs("")...)
	expectNoCLIWrites(t, p.Home, peeringsPath, "secrets")
	if data := p.joinSecret(t); len(data["token"]) == 0 || len(data[v1alpha1.InvitationSecretKey]) == 0 {
		t.Errorf("the Secret has only %d of its two keys", len(data))
	}
}

func TestDryRun_Manifests(t *testing.T) {
	got := map[string]string{}
	record := func(p *pair, name, stdin string, args ...string) {
		p.Home.Written()
		p.Cloud.Written()
		code, out, errs := p.runWithInput(t, stdin, append(args, "--dry-run", "-o", "yaml")...)
		if code != exitOK {
			t.Fatalf("%s: exit %d\n%s", name, code, errs)
		}

		expectNoCLIWrites(t, p.Home, "peerings", "secrets/peering-")
		expectNoCLIWrites(t, p.Cloud, "serviceaccounts", "configmaps")
		out = strings.NewReplacer(p.Cloud.URL, "SERVER", base64.StdEncoding.EncodeToString(p.Open(t, "cloud").CABundle), "CA").Replace(out)
		got[name] = regexp.MustCompile(`spillway-invitation\.v\S+|\d{4}-\d\d-\d\dT[\d:]+Z`).ReplaceAllString(out, "VARIES")
	}

	p := newInvitationPair(t)
	p.AddGateways()
	record(p, "invite", "", inviteArgs("--share 80 --pool gpu:gpu=a100 --services shop --endpoint vpn.example.org:51840")...)
	record(p, "peer", "", peerArgs("--share 80 --node-labels cost=low")...)
	record(p, "peer via the tunnel", "", peerArgs("--api-via tunnel --endpoint none")...)
	record(p, "join via the tunnel", p.invite(t, "--api-via tunnel"), "join")

	token := p.invite(t, "--pool gpu:gpu=a100 --pool web:web=yes --services shop")
	record(p, "join", token, "join", "--pool", "web", "--accept-cidrs", "10.244.0.0/16")
	p.mustJoin(t, token, "--node-labels cost=low")
	record(p, "invite after the join", "", inviteArgs("")...)
	record(p, "join after the join", token, "join")
	golden.Compare(t, "manifests", got)
}
