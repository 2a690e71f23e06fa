//go:build linux

package access

import (
	"bytes"
	"context"
	"crypto/ecdh"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"strings"

	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/charts"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	rootCAConfigMap = "kube-root-ca.crt"
	// Keys of the ConfigMaps invitation and rotation.
	requestKey  = "request"
	responseKey = "response"
)

// request is a consumer's request for a credential, in the format that both clusters of a Peering rely on.
type request struct {
	PublicKey []byte `json:"publicKey"`
	ClusterID string `json:"clusterID,omitempty"`
	Proof     string `json:"proof,omitempty"`
}

func (s *scenario) newPublicKey() []byte {
	s.Helper()
	key, err := ecdh.X25519().GenerateKey(rand.Reader)
	s.must(err)
	return key.PublicKey().Bytes()
}

func (s *scenario) encode(r request) string {
	s.Helper()
	text, err := json.Marshal(r)
	s.must(err)
	return string(text)
}

// newRequest returns a request that redeems an invitation.
func (s *scenario) newRequest(clusterID string) string {
	return s.encode(request{PublicKey: s.newPublicKey(), ClusterID: clusterID})
}

// requestSuccessor requests the next credential as a second holder of a credential would. It returns the public key
// that a response would repeat.
func (s *scenario) requestSuccessor(credential string) (publicKey []byte, err error) {
	publicKey = s.newPublicKey()
	proof := hmac.New(sha256.New, []byte(credential))
	proof.Write(append([]byte("spillway.dev/credential/v1/request/"), publicKey...))
	return publicKey, s.patchData(credential, v1alpha1.RotationConfigMap, requestKey,
		s.encode(request{PublicKey: publicKey, Proof: hex.EncodeToString(proof.Sum(nil))}))
}

// grantedSecret returns the name of the credential that the provider has granted to a public key, or "".
func (s *scenario) grantedSecret(publicKey []byte) string {
	s.Helper()
	rotation, err := s.provider.Kube.CoreV1().ConfigMaps(s.identityNamespace()).Get(s.ctx, v1alpha1.RotationConfigMap, metav1.GetOptions{})
	s.must(err)
	var response struct {
		PublicKey []byte
		Name      string
	}
	if text, ok := rotation.Data[responseKey]; ok {
		s.must(json.Unmarshal([]byte(text), &response))
	}
	if !bytes.Equal(response.PublicKey, publicKey) {
		return ""
	}

	return response.Name
}

// patchData sets a key of a ConfigMap in the identity namespace, or removes it if value is nil.
func (s *scenario) patchData(token, configMap, key string, value any) error {
	patch, err := json.Marshal(map[string]any{"data": map[string]any{key: value}})
	if err != nil {
		return err
	}
	return errorOf(s.as(token).CoreV1().ConfigMaps(s.identityNamespace()).Patch(s.ctx, configMap, types.MergePatchType, patch,
		metav1.PatchOptions{}))
}

func errorOf[T any](_ T, err error) error { return err }

// expectDenied verifies that RBAC or an admission policy has denied each request.
func (s *scenario) expectDenied(results map[string]error) {
	s.Helper()
	for request, err := range results {
		if !isDenied(err) {
			s.Errorf("%s is not denied: %v", request, err)
		}
	}
}

func isDenied(err error) bool {
	return apierrors.IsForbidden(err) || (apierrors.IsInvalid(err) && strings.Contains(err.Error(), "ValidatingAdmissionPolicy"))
}

// testInvitationPermissions uses the token of an invitation for everything but its one request. tenant has joined.
func (s *scenario) testInvitationPermissions(tenant *scenario) {
	token := s.decode(s.invite()).Token
	core := s.as(token).CoreV1()
	namespace := s.identityNamespace()
	get := metav1.GetOptions{}
	list := metav1.ListOptions{}
	configMaps := core.ConfigMaps(namespace)
	patch := func(key string, value any) error { return s.patchData(token, v1alpha1.InvitationConfigMap, key, value) }
	s.must(errorOf(configMaps.Get(s.ctx, v1alpha1.InvitationConfigMap, get)))
	s.expectDenied(map[string]error{
		"listing Secrets": errorOf(core.Secrets(namespace).List(s.ctx, list)),
		"reading another tenant's credential": errorOf(core.Secrets(tenant.identityNamespace()).Get(s.ctx,
			tenant.providerPeering().Status.Tenant.RenewalSecretName, get)),
		"reading another tenant's invitation": errorOf(core.ConfigMaps(tenant.identityNamespace()).Get(s.ctx, v1alpha1.InvitationConfigMap, get)),
		"listing ConfigMaps":                  errorOf(configMaps.List(s.ctx, list)),
		"listing pods":                        errorOf(core.Pods(metav1.NamespaceAll).List(s.ctx, list)),
		"requesting a token of the tenant":    errorOf(s.requestToken(s.ctx, token)),
		"renewing itself": errorOf(core.ServiceAccounts(namespace).CreateToken(s.ctx, v1alpha1.InvitedAccount,
			&authenticationv1.TokenRequest{}, metav1.CreateOptions{})),
		"creating a ConfigMap": errorOf(configMaps.Create(s.ctx, &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: "new"}},
			metav1.CreateOptions{})),
		"requesting a rotation":   s.patchData(token, v1alpha1.RotationConfigMap, requestKey, s.newRequest(s.consumer.id)),
		"deleting the invitation": configMaps.Delete(s.ctx, v1alpha1.InvitationConfigMap, metav1.DeleteOptions{}),
		"changing the ID":         patch(v1alpha1.InvitationIDKey, "another"),
		"extending itself":        patch(v1alpha1.InvitationExpirationKey, "2099-01-01T00:00:00Z"),
		"writing a response":      patch(responseKey, "{}"),
		"adding another key":      patch("another", "value"),
		"adding a finalizer": errorOf(configMaps.Patch(s.ctx, v1alpha1.InvitationConfigMap, types.MergePatchType,
			[]byte(`{"metadata":{"finalizers":["example.com/keep"]}}`), metav1.PatchOptions{})),
	})

	s.must(patch(requestKey, s.newRequest(s.consumer.id)))
	s.expectDenied(map[string]error{
		"a second request":     patch(requestKey, s.newRequest(s.consumer.id)),
		"removing the request": patch(requestKey, nil),
	})
	s.eventually("the provider responds", func(ctx context.Context) error {
		current, err := configMaps.Get(ctx, v1alpha1.InvitationConfigMap, get)
		if err == nil && current.Data[responseKey] == "" {
			err = errors.New("the ConfigMap has no response")
		}
		return err
	})
	s.expectDenied(map[string]error{
		"changing the response":           patch(responseKey, "{}"),
		"removing the response":           patch(responseKey, nil),
		"listing Secrets after a request": errorOf(core.Secrets(namespace).List(s.ctx, list)),
	})
}

// testHourTokenPermissions verifies that a tenant's one-hour token cannot write the ConfigMaps of the handover, even
// when spec.services lets it write other ConfigMaps in that namespace.
func (s *scenario) testHourTokenPermissions() {
	token := s.hourToken()
	configMaps := s.as(token).CoreV1().ConfigMaps(s.identityNamespace())
	create := func(name string) error {
		return errorOf(configMaps.Create(s.ctx, &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: name}},
			metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}}))
	}
	expectNoWrites := func() {
		results := map[string]error{}
		for _, name := range []string{v1alpha1.InvitationConfigMap, v1alpha1.RotationConfigMap, rootCAConfigMap} {
			results["creating "+name] = create(name)
			current, err := s.provider.Kube.CoreV1().ConfigMaps(s.identityNamespace()).Get(s.ctx, name, metav1.GetOptions{})
			s.must(err)
			current.Data = map[string]string{requestKey: s.newRequest(s.consumer.id)}
			results["updating "+name] = errorOf(configMaps.Update(s.ctx, current, metav1.UpdateOptions{}))
			results["adding a request to "+name] = s.patchData(token, name, requestKey, s.newRequest(s.consumer.id))
			results["deleting "+name] = configMaps.Delete(s.ctx, name, metav1.DeleteOptions{})
		}
		s.expectDenied(results)
	}

	s.invite() // so that all three ConfigMaps exist
	expectNoWrites()
	s.installExchangeRBAC()
	s.patchPeering(s.provider, s.tenant, `{"spec":{"services":{"namespaces":["*"]}}}`)
	s.eventually("the token may write ConfigMaps", func(context.Context) error { return create("another") })
	expectNoWrites()
}

// installExchangeRBAC upgrades the provider's chart to one whose controller may let tenants exchange Services.
func (s *scenario) installExchangeRBAC() {
	s.Helper()
	manifests, err := charts.Render(map[string]any{
		"services": map[string]any{"enabled": true}, "controller": map[string]any{"enabled": false}, "node": map[string]any{"enabled": false},
	}, charts.RenderOptions{})
	s.must(err)
	s.must(s.provider.Apply(s.ctx, charts.Join(manifests)))
}
