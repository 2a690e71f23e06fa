package reflector

import (
	"net/netip"
	"testing"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	clienttesting "k8s.io/client-go/testing"

	"github.com/spillway-dev/spillway/reflector/internal/objects"
	. "github.com/spillway-dev/spillway/reflector/internal/reflectortest"
)

// podWithToken returns a pod that mounts a token, the objects at home for it, and a function that makes home issue
// tokens and be reachable from the peer.
func podWithToken() (local *corev1.Pod, atHome []runtime.Object, prepare func(*testEnv)) {
	local = LocalPod(func(pod *corev1.Pod) {
		pod.Spec.ServiceAccountName = "web"
		pod.Spec.Volumes = []corev1.Volume{{Name: "kube-api-access-x",
			VolumeSource: corev1.VolumeSource{Projected: &corev1.ProjectedVolumeSource{
				Sources: []corev1.VolumeProjection{{ServiceAccountToken: &corev1.ServiceAccountTokenProjection{Path: "token"}}},
			}}}}
	})
	roots := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: objects.RootCAConfigMap, Namespace: "shop"},
		Data: map[string]string{"ca.crt": "PEM"}}
	return local, objs(local, roots), func(env *testEnv) {
		env.setState(func(s *State) { s.HomeAPI = netip.MustParseAddrPort("100.71.0.1:443") })
		env.home.PrependReactor("create", "serviceaccounts", func(a clienttesting.Action) (bool, runtime.Object, error) {
			if a.GetSubresource() != "token" {
				return false, nil, nil
			}
			return true, &authenticationv1.TokenRequest{Status: authenticationv1.TokenRequestStatus{
				Token: "abc", ExpirationTimestamp: metav1.NewTime(time.Now().Add(time.Hour)),
			}}, nil
		})
	}
}

// If the rules withhold tokens, none is requested, and the twin runs without.
func TestPair_TokensWithheld(t *testing.T) {
	_, atHome, enableTokens := podWithToken()
	prepare := func(env *testEnv) {
		enableTokens(env)
		env.rules.none = map[string]bool{"token": true}
	}
	runPair(t, atHome, nil, prepare, func(env *testEnv) {
		env.expectWrites("start", nil, []string{"create pods shop-1f2e/web"})
		if volumes := env.twin().Spec.Volumes; len(volumes) > 0 {
			t.Errorf("the pod in the peer mounts %v", volumes)
		}
		env.advance(2 * time.Hour)
		env.expectWrites("two hours later", nil, nil)
	})
}

// A token Secret is created before the twin, renewed before it expires, and deleted with the pod.
func TestPair_Tokens(t *testing.T) {
	local, atHome, prepare := podWithToken()
	runPair(t, atHome, nil, prepare, func(env *testEnv) {
		secret := "secrets shop-1f2e/spillway-token-" + string(local.UID)
		requested := []string{"create serviceaccounts/token shop/"}
		env.expectWrites("start", requested, []string{"create " + secret, "create pods shop-1f2e/web"})
		env.advance(29 * time.Minute)
		env.expectWrites("while the token is fresh", nil, nil)
		env.advance(2 * time.Minute)
		env.expectWrites("at half of its lifetime", requested, []string{"update " + secret})
		env.remove(env.home, "pods", "shop", "web")
		env.settle()
		gone := env.writes(env.peer)
		env.writes(env.home)
		for _, w := range gone {
			if w == "delete "+secret {
				return
			}
		}
		t.Errorf("the pod is gone, writes at the peer: %v", gone)
	})
}
