package main

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/internal/rules/invitation"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const joinSecretPath = "/api/v1/namespaces/spillway-system/secrets/peering-cloud"

// runWithInput is like run, with stdin.
func (p *pair) runWithInput(t *testing.T, stdin string, args ...string) (code int, out, errs string) {
	var stdout, stderr bytes.Buffer
	t.Setenv("KUBECONFIG", p.Kubeconfig)
	code = run(t.Context(), append([]string{"spillway"}, args...), console.Terminal{In: strings.NewReader(stdin), Out: &stdout, Err: &stderr})
	return code, stdout.String(), stderr.String()
}

func (p *pair) mustJoin(t *testing.T, token, flags string) string {
	t.Helper()
	code, out, errs := p.runWithInput(t, token, strings.Fields("join "+flags)...)
	if code != exitOK || strings.Contains(out+errs, "spillway-invitation") {
		t.Fatalf("spillway join %s: exit %d\n%s%s", flags, code, out, errs)
	}
	return out
}

// interruptJoin runs join until the consumer's Peering satisfies when.
func (p *pair) interruptJoin(t *testing.T, token string, when func(*v1alpha1.Peering) bool) {
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		run(ctx, []string{"spillway", "join", "--kubeconfig", p.Kubeconfig},
			console.Terminal{In: strings.NewReader(token), Out: &bytes.Buffer{}, Err: &bytes.Buffer{}})
	}()
	p.awaitPeering(t, "home", "cloud", when)
	cancel()
	<-done
}

func (p *pair) joinSecret(t *testing.T) map[string][]byte {
	t.Helper()
	secret, err := p.Open(t, "home").Kube.CoreV1().Secrets(v1alpha1.SystemNamespace).Get(t.Context(), "peering-cloud", metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	return secret.Data
}

// edited returns the invitation token with change applied.
func edited(t *testing.T, token string, change func(*invitation.Invitation)) string {
	inv := decodeInvitation(t, token)
	change(inv)
	return inv.Encode()
}

func expire(inv *invitation.Invitation) { inv.ExpirationTime = time.Unix(1_000_000_000, 0) }

func TestJoin_WithTunnel(t *testing.T) {
	p := newInvitationPair(t)
	p.AddGateways()
	token := p.invite(t, "--services shop")
	file := filepath.Join(t.TempDir(), "invitation.txt")
	if err := os.WriteFile(file, []byte("\ufeff\""+token[:80]+"\r\n"+token[80:]+"\""), 0o600); err != nil {
		t.Fatal(err)
	}
	expectOutput(t, p.mustJoin(t, "", file+" --node-labels cost=low"), "Provider id-cloud", "✓ consumer: TunnelUp", "Joined in", "spillway-cloud")
	got := p.Peering(t, "home", "cloud")
	got.Spec.Tunnel.Remote = nil
	want := v1alpha1.PeeringSpec{
		ClusterID: "id-cloud",
		API: &v1alpha1.APIEndpoint{Server: p.Cloud.URL, CABundle: p.Open(t, "cloud").CABundle, SecretName: "peering-cloud",
			TenantNamespace: "spillway-tenant-home", PeeringName: "home", Via: v1alpha1.APIDirect},
		Borrow: &v1alpha1.Borrow{NodeName: "spillway-cloud", Labels: map[string]string{"cost": "low"}},
		Tunnel: &v1alpha1.Tunnel{Mode: v1alpha1.TunnelModeTunnel}, // no Services and no accepted CIDRs
	}
	if diff := cmp.Diff(want, got.Spec); diff != "" {
		t.Errorf("consumer's Peering (-want +got):\n%s", diff)
	}
	p.Home.Written()
	expectOutput(t, p.mustJoin(t, edited(t, token, expire), "-"), "already joined", "nothing was changed")
	expectNoCLIWrites(t, p.Home, peeringsPath, "secrets")

	p.mustJoin(t, token, "--services shop --accept-cidrs 10.7.0.0/16")
	if spec := p.Peering(t, "home", "cloud").Spec; spec.Services == nil || len(spec.Tunnel.AcceptedRanges) != 1 || len(spec.Borrow.Labels) != 1 {
		t.Errorf("after a repetition with flags: %+v", spec)
	}
}

func TestJoin_WithoutGateway(t *testing.T) {
	p := newInvitationPair(t)
	expectOutput(t, p.mustJoin(t, p.invite(t, "--tunnel Tunnel"), ""), "although the provider offers a tunnel", "label node NODE")
	if tunnel := p.Peering(t, "home", "cloud").Spec.Tunnel; tunnel != nil {
		t.Errorf("tunnel: %+v", tunnel)
	}
}

func TestJoin_Refusals(t *testing.T) {
	p := newInvitationPair(t)
	token := strings.TrimSpace(p.invite(t, "--pool gpu:gpu=a100"))
	with := func(change func(*invitation.Invitation)) string { return edited(t, token, change) }
	p.Home.PutYAML(t, peeringsPath+"lent", "{apiVersion: spillway.dev/v1alpha1, kind: Peering, "+
		"metadata: {name: lent, finalizers: [spillway.dev/provider]}, spec: {clusterID: id-lent, share: {}}}")
	p.Home.PutYAML(t, peeringsPath+"invited", "{apiVersion: spillway.dev/v1alpha1, kind: Peering, "+
		"metadata: {name: invited, finalizers: [spillway.dev/provider]}, spec: {share: {}}}")

	for name, row := range map[string]struct{ stdin, args, want string }{
		"as the argument":         {"", token, "not accepted as an argument"},
		"as the value of a flag":  {"", "--timeout " + token, "not accepted as an argument"},
		"its end as the argument": {"", token[30:], "cannot read the invitation"},
		"in several arguments":    {"", token[:10] + " " + token[10:], "at most one argument"},
		"empty":                   {"", "", "the invitation is empty"},
		"truncated":               {token[:200], "", "is truncated"},
		"expired":                 {with(expire), "", "the invitation expired"},
		"for another cluster":     {with(func(i *invitation.Invitation) { i.ConsumerID = "id-other" }), "", "meant for another cluster"},
		"in the provider":         {token, "--context cloud --name self", "issued by this cluster"},
		"a line break in a field": {with(func(i *invitation.Invitation) { i.Pools = []string{"a\n✓ done"} }), "", "invalid fields"},
		"a server without TLS":    {with(func(i *invitation.Invitation) { i.Server = "http://cloud" }), "", "invalid fields"},
		"name of another peer":    {token, "--name lent", "with another cluster"},
		"name of an invited peer": {token, "--name invited", "waits for a cluster that you have invited"},
		"claims to be a tenant": {with(func(i *invitation.Invitation) {
			i.ProviderID = "id-lent"
			i.ProviderName = "lent"
		}), "", "confirm with --name lent"},
		"unknown pool":          {token, "--pool web", `offers no pool "web"`},
		"selector of a pool":    {token, "--pool gpu:a=b", "only the provider can select"},
		"tunnel is not offered": {token, "--tunnel Tunnel", "the provider offers no tunnel"},
		"API needs missing tunnel": {with(func(i *invitation.Invitation) {
			i.Via = "Tunnel"
			i.TunnelMode = "Tunnel"
		}), "", "Make a node a gateway"},
	} {
		t.Run(name, func(t *testing.T) {
			code, out, errs := p.runWithInput(t, row.stdin, strings.Fields("join -o json "+row.args)...)
			if code == exitOK || strings.Contains(out+errs, token[100:130]) {
				t.Errorf("exit %d, or the output repeats the invitation:\n%s%s", code, out, errs)
			}
			expectOutput(t, errs, row.want)
			expectNoCLIWrites(t, p.Home, peeringsPath, "secrets/peering-")
		})
	}
}

func TestJoin_RefusedRemovesWhatItCreated(t *testing.T) {
	p := newInvitationPair(t)
	replaced := p.invite(t, "")
	token := p.invite(t, "")
	code, _, errs := p.runWithInput(t, replaced, "join")
	expectOutput(t, errs, "withdrawn or replaced", "Nothing was changed.")
	if paths := p.Home.Paths(); code != exitFailed || slices.Contains(paths, peeringsPath+"cloud") || slices.Contains(paths, joinSecretPath) {
		t.Errorf("exit %d, objects: %v", code, paths)
	}
	p.mustJoin(t, token, "")
}

func TestJoin_RefusedKeepsWorkingPeering(t *testing.T) {
	for name, setUp := range map[string]func(*testing.T, *pair){
		"created by peer": func(t *testing.T, p *pair) { p.mustRun(t, peerArgs("")...) },
		"created by join": func(t *testing.T, p *pair) { p.mustJoin(t, p.invite(t, ""), "") },
	} {
		t.Run(name, func(t *testing.T) {
			p := newInvitationPair(t)
			setUp(t, p)
			before := p.Peering(t, "home", "cloud")
			secret := p.joinSecret(t)
			stale := p.invite(t, "")
			p.invite(t, "")

			for want, token := range map[string]string{
				"withdrawn or replaced":  edited(t, stale, func(i *invitation.Invitation) { i.Server = "https://elsewhere.invalid" }),
				"with another cluster":   edited(t, stale, func(i *invitation.Invitation) { i.ProviderID = "id-other" }),
				`for the tenant "other"`: edited(t, stale, func(i *invitation.Invitation) { i.PeeringName = "other" }),
			} {
				t.Run(want, func(t *testing.T) {
					_, _, errs := p.runWithInput(t, token, "join", "--node-labels", "a=b", "--services", "shop", "--api-via", "direct")
					expectOutput(t, errs, want, "Nothing was changed.")
					after := p.Peering(t, "home", "cloud")
					if diff := cmp.Diff(before.Spec, after.Spec) + cmp.Diff(secret, p.joinSecret(t)); diff != "" || before.UID != after.UID ||
						before.Annotations[v1alpha1.AnnotationInvitation] != after.Annotations[v1alpha1.AnnotationInvitation] {
						t.Errorf("%s: changed (-before +after):\n%s%v", want, diff, after.Annotations)
					}
				})
			}
		})
	}
}

func TestJoin_RecoveryKeepsSettings(t *testing.T) {
	p := newInvitationPair(t)
	p.mustRun(t, peerArgs("--name big --node-name far --node-labels cost=low")...)
	before := p.Peering(t, "home", "big")
	p.mustJoin(t, p.invite(t, "--server https://other.invalid"), "")
	after := p.Peering(t, "home", "big")
	if diff := cmp.Diff(before.Spec, after.Spec); diff != "" || before.UID != after.UID || after.Status.Credential == nil {
		t.Errorf("changed (-before +after):\n%s%+v", diff, after.Status)
	}
}

func TestJoin_NewInvitationCorrectsTheAddress(t *testing.T) {
	p := newInvitationPair(t)
	p.interruptJoin(t, p.invite(t, "--server https://wrong.invalid"), func(got *v1alpha1.Peering) bool { return got.Status.Credential != nil })
	p.mustJoin(t, p.invite(t, ""), "")
	if server := p.Peering(t, "home", "cloud").Spec.API.Server; server != p.Cloud.URL {
		t.Errorf("server %s", server)
	}
}

// lineWriter sends each write that contains prefix to lines.
type lineWriter struct {
	prefix string
	lines  chan string
}

func (w lineWriter) Write(data []byte) (int, error) {
	if bytes.Contains(data, []byte(w.prefix)) {
		w.lines <- string(data)
	}
	return len(data), nil
}

func TestJoin_APIViaTunnel(t *testing.T) {
	p := newInvitationPair(t)
	p.AddGateways()
	token := p.invite(t, "--api-via tunnel")
	p.interruptJoin(t, token, func(got *v1alpha1.Peering) bool { return peerings.RemoteNetwork(got) != nil })
	answers := make(chan string, 1)
	codes := make(chan int, 1)
	var errs bytes.Buffer
	go func() {
		codes <- run(t.Context(), []string{"spillway", "join", "--kubeconfig", p.Kubeconfig, "--timeout", "1m"},
			console.Terminal{In: strings.NewReader(token), Out: lineWriter{"spillway-answer.", answers}, Err: &errs})
	}()

	var text string
	select {
	case text = <-answers:
	case code := <-codes:
		t.Fatalf("join printed no answer: exit %d\n%s", code, &errs)
	}

	answer, err := invitation.DecodeAnswer([]byte(text))
	if err != nil || len(answer.Network.Aliases) == 0 {
		t.Fatalf("answer %+v: %v", answer, err)
	}

	p.Cloud.PutYAML(t, peeringsPath+"other", "{apiVersion: spillway.dev/v1alpha1, kind: Peering, metadata: {name: other}, "+
		"spec: {clusterID: id-other, share: {}}}")
	p.Cloud.PutYAML(t, "/api/v1/namespaces/left", "{metadata: {name: left, labels: {spillway.dev/tenant: id-gone}}}")
	for want, wrong := range map[string]invitation.Answer{
		"but the latest invitation":    {InvitationID: "earlier", ConsumerID: "id-home", Network: answer.Network},
		`under the name "other"`:       {InvitationID: answer.InvitationID, ConsumerID: "id-other", Network: answer.Network},
		"already belongs to a tenant":  {InvitationID: answer.InvitationID, ConsumerID: "id-gone", Network: answer.Network},
		"is meant for another cluster": {InvitationID: answer.InvitationID, ConsumerID: "id-cloud", Network: answer.Network},
	} {
		t.Run(want, func(t *testing.T) {
			_, _, errs := p.runWithInput(t, wrong.Encode(), inviteArgs("--answer -")...)
			expectOutput(t, errs, want, "Nothing was changed.")
		})
	}

	p.Cloud.PutYAML(t, "/api/v1/namespaces/spillway-tenant-home/configmaps/network", "{metadata: {name: network}, data: {"+v1alpha1.NetworkKey+": old}}")
	if code, _, errs := p.runWithInput(t, text, inviteArgs("--answer -")...); code != exitOK {
		t.Fatalf("invite --answer: exit %d\n%s", code, errs)
	}
	if code := <-codes; code != exitOK {
		t.Fatalf("join: exit %d\n%s", code, &errs)
	}
	if got := p.Peering(t, "cloud", "home"); got.Spec.ClusterID != "id-home" || got.Annotations[v1alpha1.AnnotationClusterIDUnverified] == "" {
		t.Errorf("provider's Peering: %+v", got)
	}

	announced, err := p.Open(t, "cloud").Kube.CoreV1().ConfigMaps("spillway-tenant-home").Get(t.Context(), "network", metav1.GetOptions{})
	if err != nil || len(announced.Data) > 0 {
		t.Errorf("the network from before a restore is still announced: %v, %v", announced.Data, err)
	}
}
