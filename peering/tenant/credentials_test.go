package tenant

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes/fake"
	clienttesting "k8s.io/client-go/testing"

	"github.com/spillway-dev/spillway/peering/internal/credentialdelivery"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const identityNamespace = "spillway-tenant-home"

// credentialFixture runs ensureCredentials in a new process for each write, as if the controller were killed after it.
type credentialFixture struct {
	*testing.T
	client  *fake.Clientset
	peering *v1alpha1.Peering
	state   *State
	now     time.Time
	writes  int  // that the current process may still make; negative for any number
	killed  bool // the current process has tried to make more
}

func newCredentialFixture(t *testing.T, clusterID string) *credentialFixture {
	f := &credentialFixture{T: t, client: fake.NewClientset(), writes: -1, now: time.Unix(1, 0), peering: &v1alpha1.Peering{
		ObjectMeta: metav1.ObjectMeta{Name: "home"}, Spec: v1alpha1.PeeringSpec{ClusterID: clusterID, Share: &v1alpha1.Share{}},
	}}
	f.client.PrependReactor("*", "*", func(a clienttesting.Action) (bool, runtime.Object, error) {
		// Writes of ServiceAccounts are repeated with the write that follows them.
		if a.GetVerb() == "get" || a.GetVerb() == "list" || (f.writes != 0 && a.GetResource().Resource == "serviceaccounts") {
			return false, nil, nil
		}

		f.killed = f.writes == 0 && a.GetResource().Resource != "serviceaccounts"
		if f.killed {
			return true, nil, errors.New("killed")
		}
		if f.writes > 0 {
			f.writes--
		}
		return false, nil, nil
	})

	f.reconcile()
	return f
}

func (f *credentialFixture) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

// reconcile starts processes until one has nothing to write.
func (f *credentialFixture) reconcile() {
	f.Helper()
	for range 30 {
		tenants := &Tenants{Client: f.client, Caches: NewCaches(f.client, nil, nil, nil), Bind: f.bind}
		want := Tenant{Peering: "home", consumer: consumerOf(f.peering), share: *f.peering.Spec.Share}
		f.state = &State{credentials: credentialState{lastRemoval: f.now.Add(-authenticationCacheTime)}}
		f.must(tenants.ensureIdentity(f.Context(), want, f.state, time.Now()))
		f.writes = 1
		f.killed = false

		err := tenants.ensureCredentials(f.Context(), f.peering, want, f.state, f.now)
		idle := f.writes == 1 && want.consumer == consumerOf(f.peering)
		f.writes = -1
		if !f.killed {
			f.must(err)
		}

		f.fillSecrets()
		if idle {
			return
		}
	}
	f.Fatal("the writes do not end")
}

func (f *credentialFixture) bind(_ context.Context, p *v1alpha1.Peering, clusterID string) (string, error) {
	if clusterID == "taken" {
		return "in use", nil
	}
	p.Spec.ClusterID = clusterID
	return "", nil
}

// fillSecrets does what Kubernetes' token controller does with an RSA key: the token depends only on the name.
func (f *credentialFixture) fillSecrets() {
	secrets := f.client.CoreV1().Secrets(identityNamespace)
	list, err := secrets.List(f.Context(), metav1.ListOptions{})
	f.must(err)
	for _, secret := range list.Items {
		if len(secret.Data[corev1.ServiceAccountTokenKey]) == 0 {
			secret.Labels[labelLastUsed] = "2030-01-01"
			secret.Data = map[string][]byte{corev1.ServiceAccountTokenKey: []byte("token of " + secret.Name)}
			_, err := secrets.Update(f.Context(), &secret, metav1.UpdateOptions{})
			f.must(err)
		}
	}
}

// expectValid checks which credentials the API server would accept.
func (f *credentialFixture) expectValid(when string, want ...string) {
	f.Helper()
	if got := f.valid(); !slices.Equal(got, slices.Sorted(slices.Values(want))) {
		f.Fatalf("%s: valid credentials are %q, want %q", when, got, want)
	}
}

func (f *credentialFixture) valid() (out []string) {
	list, err := f.client.CoreV1().Secrets(identityNamespace).List(f.Context(), metav1.ListOptions{})
	f.must(err)
	for _, secret := range list.Items {
		if token := string(secret.Data[corev1.ServiceAccountTokenKey]); token == "token of "+secret.Name {
			out = append(out, token)
		}
	}
	slices.Sort(out)
	return out
}

// send writes a key of a ConfigMap as the consumer, reconciles, and returns the response.
func (f *credentialFixture) send(name, key, value string) credentialdelivery.Response {
	f.Helper()
	configMaps := f.client.CoreV1().ConfigMaps(identityNamespace)
	_, err := configMaps.Patch(f.Context(), name, types.MergePatchType, fmt.Appendf(nil, `{"data":{%q:%q}}`, key, value), metav1.PatchOptions{})
	f.must(err)
	f.reconcile()
	cm, err := configMaps.Get(f.Context(), name, metav1.GetOptions{})
	f.must(err)
	response, _ := credentialdelivery.ParseResponse(cm.Data)
	return response
}

func (f *credentialFixture) invite() {
	_, err := f.client.CoreV1().ConfigMaps(identityNamespace).Create(f.Context(), &corev1.ConfigMap{
		ObjectMeta: metav1.ObjectMeta{Name: v1alpha1.InvitationConfigMap, Namespace: identityNamespace,
			Labels: map[string]string{v1alpha1.LabelTenant: "x"}},
		Data: map[string]string{v1alpha1.InvitationIDKey: "id", v1alpha1.InvitationExpirationKey: "2030-01-01T00:00:00Z"},
	}, metav1.CreateOptions{})
	f.must(err)
	f.reconcile()
}

// request asks for a credential and returns it, or "" if none is granted.
func (f *credentialFixture) request(name string, key credentialdelivery.Key, request credentialdelivery.Request) string {
	f.Helper()
	response := f.send(name, credentialdelivery.RequestKey, request.Encode())
	if !response.IsFor(key) {
		return ""
	}
	credential, err := response.Decrypt(key)
	f.must(err)
	return credential
}

func (f *credentialFixture) requestRotation(current string) string {
	f.Helper()
	key := credentialdelivery.NewKey()
	return f.request(v1alpha1.RotationConfigMap, key, credentialdelivery.RotationRequest(key, current))
}

func (f *credentialFixture) deletedAccount(name string) bool {
	return slices.ContainsFunc(f.client.Actions(), func(a clienttesting.Action) bool {
		return a.Matches("delete", "serviceaccounts") && a.(clienttesting.DeleteAction).GetName() == name
	})
}

const firstCredential = "token of " + v1alpha1.RenewalSecret

func TestCredentials_Rotation(t *testing.T) {
	f := newCredentialFixture(t, "id-home")
	f.expectValid("at first", firstCredential)
	if f.requestRotation("guessed") != "" {
		t.Fatal("a request without the credential was granted")
	}

	f.requestRotation(firstCredential) // abandoned
	next := f.requestRotation(firstCredential)
	f.send(v1alpha1.RotationConfigMap, credentialdelivery.ConfirmationKey, credentialdelivery.Confirmation(firstCredential))
	f.expectValid("before the confirmation", firstCredential, next)
	f.send(v1alpha1.RotationConfigMap, credentialdelivery.ConfirmationKey, credentialdelivery.Confirmation(next))
	f.expectValid("after the confirmation", next)
	if f.requestRotation(firstCredential) != "" {
		t.Error("the replaced credential got a successor")
	}
	if f.deletedAccount(v1alpha1.TenantAccount) {
		t.Error("the rotation invalidated the one-hour tokens")
	}
}

func TestCredentials_DeletedCredentialIsNotIssuedAgain(t *testing.T) {
	f := newCredentialFixture(t, "id-home")
	pending := f.requestRotation(firstCredential)
	f.must(f.client.CoreV1().Secrets(identityNamespace).Delete(t.Context(), v1alpha1.RenewalSecret, metav1.DeleteOptions{}))
	f.reconcile()
	if got := f.valid(); len(got) != 1 || got[0] == firstCredential || got[0] == pending || !f.deletedAccount(v1alpha1.TenantAccount) {
		t.Errorf("valid credentials are %q, tokens invalidated: %t", got, f.deletedAccount(v1alpha1.TenantAccount))
	}
}

func TestCredentials_Redemption(t *testing.T) {
	for name, row := range map[string]struct{ pinned, claimed, wantRefusal string }{
		"a request that the provider sees too late": {pinned: "id-home", claimed: "id-home", wantRefusal: "expired"},
		"the first use binds the ID":                {claimed: "id-home"},
		"the pinned cluster":                        {pinned: "id-home", claimed: "id-home"},
		"another cluster":                           {pinned: "id-home", claimed: "id-edge", wantRefusal: "meant for another cluster"},
		"an ID that is in use":                      {claimed: "taken", wantRefusal: "in use"},
		"an ID that is no label value":              {claimed: "a,b", wantRefusal: "invalid request"},
		"the placeholder of a neighbor":             {claimed: unboundPrefix + "edge", wantRefusal: "invalid request"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newCredentialFixture(t, row.pinned)
			f.invite()
			if row.pinned != "" {
				f.requestRotation(firstCredential) // a thief's pending credential
			}
			if row.wantRefusal == "expired" {
				f.now = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
			}

			before := f.valid()
			key := credentialdelivery.NewKey()
			credential := f.request(v1alpha1.InvitationConfigMap, key, credentialdelivery.Request{PublicKey: key.Public(), ClusterID: row.claimed})
			status := f.state.invitationStatus(time.Time{})
			if row.wantRefusal != "" {
				f.expectValid("after a refusal", before...)
				if status.State != v1alpha1.InvitationRefused || !strings.Contains(status.Message, row.wantRefusal) || f.peering.Spec.ClusterID != row.pinned {
					t.Errorf("status %+v, cluster ID %q", status, f.peering.Spec.ClusterID)
				}
				return
			}

			f.expectValid("after the redemption", credential)
			if status.State != v1alpha1.InvitationRedeemed || f.state.credentials.joinTime(nil) == nil || !f.deletedAccount(v1alpha1.TenantAccount) {
				t.Errorf("status %+v, state %+v", status, f.state.credentials)
			}
		})
	}
}

func TestCredentials_InvitationExpires(t *testing.T) {
	f := newCredentialFixture(t, "")
	f.invite()
	f.expectValid("before a cluster has joined")
	expiration := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	if got := f.state.invitationStatus(expiration.Add(-time.Hour)); got.State != v1alpha1.InvitationOpen || f.state.RequeueAfter() != time.Hour {
		t.Errorf("an hour before: %+v, requeue after %s", got, f.state.RequeueAfter())
	}
	if got := f.state.invitationStatus(expiration); got.State != v1alpha1.InvitationExpired {
		t.Errorf("at the expiration: %+v", got)
	}
}

func TestCredentials_Revocation(t *testing.T) {
	f := newCredentialFixture(t, "id-home")
	f.invite()
	f.requestRotation(firstCredential)
	f.peering.Spec.Share.Revoked = true
	f.reconcile()
	f.expectValid("while revoked")
	if f.requestRotation(revokedToken) != "" || !f.deletedAccount(v1alpha1.TenantAccount) || !f.deletedAccount(v1alpha1.InvitedAccount) {
		t.Error("the tenant still has access")
	}

	f.peering.Spec.Share.Revoked = false
	f.reconcile()
	f.expectValid("after the undo", firstCredential)
	_, err := f.client.CoreV1().ServiceAccounts(identityNamespace).Get(t.Context(), v1alpha1.TenantAccount, metav1.GetOptions{})
	if status := f.state.invitationStatus(time.Time{}); err != nil || status.State != v1alpha1.InvitationRefused {
		t.Errorf("ServiceAccount: %v; invitation: %+v", err, status)
	}
}

// The holder of a discarded credential can request tokens for as long as the API server has it in its cache.
func TestPlanCredentials_InvalidatesTokensAfterTheCacheTime(t *testing.T) {
	in := credentialInput{
		clusterID: "id-home", invitation: &corev1.ConfigMap{}, rotation: &corev1.ConfigMap{}, lastRemoval: time.Unix(1, 0), now: time.Unix(2, 0),
		annotations: map[string]string{v1alpha1.AnnotationCredentialIssueTime: "", v1alpha1.AnnotationInvalidateTokens: "true"},
		secrets:     map[string]*corev1.Secret{v1alpha1.RenewalSecret: {}},
	}

	step := planCredentials(in)
	if step.action != actionNone || step.after != authenticationCacheTime-time.Second {
		t.Fatalf("a second after the deletion: %+v", step)
	}

	in.now = in.now.Add(step.after)
	if step := planCredentials(in); step.action != actionInvalidate {
		t.Errorf("after the cache time: %+v", step)
	}
}

func TestPlanCredentials_LimitsRotations(t *testing.T) {
	in := credentialInput{
		clusterID: "id-home", invitation: &corev1.ConfigMap{}, lastCreation: time.Unix(1, 0), now: time.Unix(1, 0),
		rotation:    &corev1.ConfigMap{Data: map[string]string{credentialdelivery.RequestKey: credentialdelivery.RotationRequest(credentialdelivery.NewKey(), "t").Encode()}},
		annotations: map[string]string{v1alpha1.AnnotationCredentialIssueTime: ""},
		secrets:     map[string]*corev1.Secret{v1alpha1.RenewalSecret: {Data: map[string][]byte{"token": []byte("t")}}},
	}
	if step := planCredentials(in); step.action != actionNone || step.after != rotationInterval {
		t.Errorf("step %+v", step)
	}
}

func TestCredentials_IgnoresForgedInvitation(t *testing.T) {
	f := newCredentialFixture(t, "id-home")
	key := credentialdelivery.NewKey()
	f.invite()
	_, err := f.client.CoreV1().ConfigMaps(identityNamespace).Patch(t.Context(), v1alpha1.InvitationConfigMap, types.MergePatchType,
		[]byte(`{"metadata":{"labels":null}}`), metav1.PatchOptions{})
	f.must(err)
	f.request(v1alpha1.InvitationConfigMap, key, credentialdelivery.Request{PublicKey: key.Public(), ClusterID: "id-home"})
	f.expectValid("after a request without the tenant label", firstCredential)
}
