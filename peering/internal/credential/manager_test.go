package credential

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes/fake"
	corev1client "k8s.io/client-go/kubernetes/typed/core/v1"
	clienttesting "k8s.io/client-go/testing"
	certutil "k8s.io/client-go/util/cert"

	"github.com/spillway-dev/spillway/internal/rules/invitation"
	"github.com/spillway-dev/spillway/peering/internal/credentialdelivery"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const tenantNamespace = "spillway-tenant-home"

// fixture is a consumer whose process is killed after each write, and a provider that responds at once.
type fixture struct {
	*testing.T
	local, remote *fake.Clientset
	peering       *v1alpha1.Peering
	provider      *v1alpha1.Peering
	now           time.Time
	accepted      []string // the bearer tokens that the provider accepts
	issued        int
	silent        bool // the provider's controller is down
	writes        int  // that the current process may still make; negative for any number
}

func newFixture(t *testing.T, secret map[string]string) *fixture {
	f := &fixture{T: t, local: fake.NewClientset(), remote: fake.NewClientset(), writes: -1, accepted: []string{"first", "invited"}}
	f.now = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	f.peering = &v1alpha1.Peering{ObjectMeta: metav1.ObjectMeta{Name: "cloud"}, Spec: v1alpha1.PeeringSpec{
		ClusterID: "id-cloud", API: &v1alpha1.APIEndpoint{SecretName: "given", TenantNamespace: tenantNamespace, PeeringName: "home"},
	}}
	f.provider = &v1alpha1.Peering{Status: v1alpha1.PeeringStatus{Tenant: &v1alpha1.Tenant{
		RenewalSecretName: "first", CredentialIssueTime: &metav1.Time{Time: f.now},
	}}}

	given := &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Namespace: v1alpha1.SystemNamespace, Name: "given"}, Data: map[string][]byte{}}
	for key, value := range secret {
		given.Data[key] = []byte(value)
	}

	f.must(f.local.Tracker().Add(given))
	f.setData(v1alpha1.RotationConfigMap, nil)
	f.setData(v1alpha1.InvitationConfigMap, map[string]string{v1alpha1.InvitationIDKey: "inv-1"})
	for _, client := range []*fake.Clientset{f.local, f.remote} {
		client.PrependReactor("patch", "*", func(clienttesting.Action) (bool, runtime.Object, error) {
			if f.writes == 0 {
				return true, nil, errors.New("killed")
			}
			f.writes--
			return false, nil, nil
		})
	}

	return f
}

func (f *fixture) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

func (f *fixture) data(name string) map[string]string {
	cm, err := f.remote.CoreV1().ConfigMaps(tenantNamespace).Get(f.Context(), name, metav1.GetOptions{})
	f.must(err)
	return cm.Data
}

func (f *fixture) setData(name string, data map[string]string) {
	configMaps := f.remote.CoreV1().ConfigMaps(tenantNamespace)
	cm := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: name}, Data: data}
	_, err := configMaps.Update(f.Context(), cm, metav1.UpdateOptions{})
	if apierrors.IsNotFound(err) {
		_, err = configMaps.Create(f.Context(), cm, metav1.CreateOptions{})
	}
	f.must(err)
}

func (f *fixture) ClientFor(bearerToken string) (corev1client.CoreV1Interface, error) {
	if !slices.Contains(f.accepted, bearerToken) {
		return nil, apierrors.NewUnauthorized("")
	}
	return f.remote.CoreV1(), nil
}

func (f *fixture) SetCredentials([]string) {}

// respond plays the provider's controller. A credential is named after itself.
func (f *fixture) respond() {
	tenant := f.provider.Status.Tenant
	for _, name := range []string{v1alpha1.InvitationConfigMap, v1alpha1.RotationConfigMap} {
		data := f.data(name)
		request, ok := credentialdelivery.ParseRequest(data)
		if !ok || f.silent || (name == v1alpha1.RotationConfigMap && !request.Proves(tenant.RenewalSecretName)) {
			continue
		}

		response, _ := credentialdelivery.ParseResponse(data)
		commit := data[credentialdelivery.ConfirmationKey] == credentialdelivery.Confirmation(response.Name)
		if !slices.Equal(response.PublicKey, request.PublicKey) {
			f.issued++
			next := fmt.Sprint("issued-", f.issued)
			var err error
			response, err = request.Grant(next, next, "")
			f.must(err)
			data[credentialdelivery.ResponseKey] = response.Encode()
			f.accepted = append(f.accepted, next)
			commit = name == v1alpha1.InvitationConfigMap
			f.setData(name, data)
		}

		if commit {
			tenant.RenewalSecretName = response.Name
			tenant.CredentialIssueTime = &metav1.Time{Time: f.now}
			f.accepted = []string{response.Name, "invited"}
		}
	}
}

func (f *fixture) load() Secrets {
	secrets, err := Load(f.Context(), f.local.CoreV1(), f.peering)
	f.must(err)
	return secrets
}

func (f *fixture) hasAccess() bool {
	return slices.ContainsFunc(f.load().Credentials(), func(c string) bool { return slices.Contains(f.accepted, c) })
}

func (f *fixture) start() *Manager {
	m := newManager(Config{
		Local: f.local.CoreV1(), Remote: f.remote.CoreV1(), Link: f, ClusterID: "id-home",
		Peering: f.peering, Secrets: f.load(), OnChange: func() {}, Log: zap.NewNop(),
	})
	if f.hasAccess() {
		m.Update(f.peering, f.provider)
	}
	return m
}

// settle starts processes until one has nothing to do. A consumer that has access must keep it after every write.
func (f *fixture) settle() State {
	f.Helper()
	for range 20 {
		m := f.start()
		hadAccess := f.hasAccess()
		f.writes = 1
		delay := m.sync(f.Context(), f.now)
		idle := f.writes == 1 && delay == resyncInterval
		f.respond()
		if hadAccess && !f.hasAccess() {
			f.Fatalf("locked out with %q; the provider accepts %q", f.load().Credentials(), f.accepted)
		}
		if idle {
			return m.State()
		}
	}

	f.Fatal("the handover does not end")
	return State{}
}

func newInvitation(edit func(*invitation.Invitation)) string {
	inv := &invitation.Invitation{
		ID: "inv-1", ExpirationTime: time.Date(2030, 1, 2, 0, 0, 0, 0, time.UTC), Token: "invited", ProviderID: "id-cloud",
		PeeringName: "home", Server: "https://cloud",
	}
	if edit != nil {
		edit(inv)
	}
	return inv.Encode()
}

func TestManager_Redeems(t *testing.T) {
	f := newFixture(t, map[string]string{v1alpha1.InvitationSecretKey: newInvitation(nil)})
	for _, when := range []string{"at first", "after its expiration"} {
		if state := f.settle(); state.Invitation.State != v1alpha1.InvitationRedeemed || !f.hasAccess() || f.issued != 1 {
			t.Errorf("%s: invitation %+v, %d credentials issued", when, state.Invitation, f.issued)
		}
		f.now = f.now.Add(48 * time.Hour)
	}
}

func TestManager_RefusedInvitationDoesNoHarm(t *testing.T) {
	type inv = invitation.Invitation
	other := credentialdelivery.Request{PublicKey: credentialdelivery.NewKey().Public(), ClusterID: "id-edge"}.Encode()
	for name, row := range map[string]struct {
		text, key, value, want string // key and value are set in the provider's ConfigMap
	}{
		"truncated":             {text: newInvitation(nil)[:80], want: "truncated"},
		"expired":               {text: newInvitation(func(i *inv) { i.ExpirationTime = time.Time{} }), want: "expired"},
		"for another cluster":   {text: newInvitation(func(i *inv) { i.ConsumerID = "id-edge" }), want: "meant for another cluster"},
		"from another provider": {text: newInvitation(func(i *inv) { i.ProviderID = "id-edge" }), want: "but spec names"},
		"withdrawn":             {text: newInvitation(func(i *inv) { i.Token = "deleted" }), want: "withdrawn"},
		"replaced":              {text: newInvitation(nil), key: v1alpha1.InvitationIDKey, value: "inv-2", want: "replaced"},
		"used":                  {text: newInvitation(nil), key: credentialdelivery.RequestKey, value: other, want: `already used, by cluster "id-edge"`},
		"refused": {text: newInvitation(nil), key: credentialdelivery.ResponseKey, value: credentialdelivery.Response{Refusal: "no thanks"}.Encode(),
			want: "no thanks"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, map[string]string{v1alpha1.InvitationSecretKey: row.text, "token": "first\n"})
			f.silent = true
			data := f.data(v1alpha1.InvitationConfigMap)
			if row.key != "" {
				data[row.key] = row.value
				f.setData(v1alpha1.InvitationConfigMap, data)
			}
			if got := f.settle().Invitation; got.State == v1alpha1.InvitationOpen || !strings.Contains(got.Message, row.want) || !f.hasAccess() {
				t.Errorf("invitation %+v, want %q", got, row.want)
			}
		})
	}
}

func TestManager_Rotates(t *testing.T) {
	const day = 24 * time.Hour
	f := newFixture(t, map[string]string{"token": "first"})
	request := func(p *v1alpha1.Peering, value string) {
		metav1.SetMetaDataAnnotation(&p.ObjectMeta, v1alpha1.AnnotationRotateCredential, value)
	}
	for _, step := range []struct {
		when   string
		change func()
		issued int
	}{
		{"a second before 30 days", func() { f.now = f.now.Add(30*day - time.Second) }, 0},
		{"after 30 days", func() { f.now = f.now.Add(time.Second) }, 1},
		{"on request", func() { request(f.peering, "1") }, 2},
		{"on the provider's request", func() { request(f.provider, "1") }, 3},
		{"when the requests are removed", func() {
			f.peering.Annotations = nil
			f.provider.Annotations = nil
		}, 3},
		{"when it is turned off", func() {
			f.peering.Spec.API.RotateAfterDays = new(int32(0))
			f.now = f.now.Add(900 * day)
		}, 3},
		{"when the request was lost", func() {
			request(f.peering, "2")
			f.writes = -1
			f.start().sync(t.Context(), f.now)
			f.setData(v1alpha1.RotationConfigMap, nil)
		}, 4},
	} {
		step.change()
		if state := f.settle(); f.issued != step.issued || len(f.accepted) != 2 || state.RotationReason != "" {
			t.Fatalf("%s: %d credentials issued, want %d; valid: %q; %s", step.when, f.issued, step.issued, f.accepted, state.RotationMessage)
		}
	}
}

func TestManager_ReportsFailingRotation(t *testing.T) {
	f := newFixture(t, map[string]string{"token": "first"})
	f.peering.Annotations = map[string]string{v1alpha1.AnnotationRotateCredential: "1"}
	m := f.start()
	for elapsed, want := range []string{"", v1alpha1.ReasonRotationFailed} {
		m.sync(t.Context(), f.now.Add(time.Duration(elapsed)*responseTimeout))
		if m.State().RotationReason != want {
			t.Errorf("reason %q, want %q", m.State().RotationReason, want)
		}
	}

	f.provider.Status.Tenant.CredentialIssueTime = nil
	if got := f.settle().RotationReason; got != v1alpha1.ReasonRotationUnsupported {
		t.Errorf("with an old provider: reason %q", got)
	}
}

func TestManager_PicksUpCA(t *testing.T) {
	f := newFixture(t, map[string]string{"token": "first"})
	newCA := func() string {
		pem, _, err := certutil.GenerateSelfSignedCertKey("cloud", nil, nil)
		f.must(err)
		return string(pem)
	}

	old := newCA()
	next := newCA()
	f.peering.Spec.API.CABundle = []byte(old)
	for _, step := range []struct {
		when, published, trusted string
		reconnect                bool
	}{
		{"without a change", old, old, false},
		{"during the CA rotation", old + next, old + next, true},
		{"with an invalid bundle", "garbage", old + next, false},
		{"after the CA rotation", next, old + next, false},
	} {
		f.setData(rootCAConfigMap, map[string]string{rootCAKey: step.published})
		m := f.start()
		m.sync(t.Context(), f.now)
		if trusted := f.load().Endpoint(f.peering.Spec.API).CABundle; string(trusted) != step.trusted || m.State().Outdated != step.reconnect {
			t.Errorf("%s: reconnect is %t, trusted:\n%s", step.when, m.State().Outdated, trusted)
		}
	}
}

func TestManager_RestoresDeletedSecret(t *testing.T) {
	f := newFixture(t, map[string]string{v1alpha1.InvitationSecretKey: newInvitation(nil)})
	f.settle()
	m := f.start()
	f.must(f.local.CoreV1().Secrets(v1alpha1.SystemNamespace).Delete(t.Context(), "spillway-credential-cloud", metav1.DeleteOptions{}))
	m.sync(t.Context(), f.now)
	if !f.hasAccess() {
		t.Error("a restart would lock the consumer out")
	}
}

func TestLoad_IgnoresCredentialOfAnotherProvider(t *testing.T) {
	f := newFixture(t, nil)
	f.must(save(t.Context(), f.local.CoreV1(), f.peering, stored{clusterID: "id-edge", token: "secret"}))
	if got := f.load(); !got.IsEmpty() {
		t.Errorf("credentials %q", got.Credentials())
	}
}
