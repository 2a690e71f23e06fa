package tenant

import (
	"testing"

	authenticationv1 "k8s.io/api/authentication/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	clienttesting "k8s.io/client-go/testing"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestCredentials_ReportsANewSigningKey(t *testing.T) {
	for _, accepted := range []bool{true, false} {
		f := newCredentialFixture(t, "home-id")
		_, err := f.client.CoreV1().Secrets(identityNamespace).Patch(t.Context(), v1alpha1.RenewalSecret, types.MergePatchType,
			[]byte(`{"metadata":{"labels":{"`+labelLastUsed+`":"2026-01-01"}}}`), metav1.PatchOptions{})
		f.must(err)
		f.client.PrependReactor("create", "tokenreviews", func(clienttesting.Action) (bool, runtime.Object, error) {
			return true, &authenticationv1.TokenReview{Status: authenticationv1.TokenReviewStatus{Authenticated: accepted}}, nil
		})
		f.state.lastResync = f.now
		(&Tenants{Client: f.client}).observeAccess(t.Context(), f.peering, Tenant{Peering: "home"}, f.state, nil)

		tenant := &v1alpha1.Tenant{Warnings: f.state.credentials.warnings()}
		if hasWarning(tenant, v1alpha1.ReasonCredentialInvalid) == accepted {
			t.Errorf("the API server accepts the credential: %t, but the warnings are %v", accepted, tenant.Warnings)
		}
	}
}
