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
)

// podWithToken returns a pod that mounts a token, the objects at home for it, and a function that makes home issue
// tokens and be reachable from the peer.
func podWithToken() (local *corev1.Pod, atHome []runtime.Object, prepare func(*testEnv)) {
	local = localPod(func(pod *corev1.Pod) {
		pod.Spec.ServiceAccountName = "web"
		pod.Spec.Volumes = []corev1.Volume{{Name: "kube-api-access-x", VolumeSource: corev1.VolumeSource{Projected: &corev1.ProjectedVolumeSource{
			Sources: []corev1.VolumeProjection{{ServiceAccountToken: &corev1.ServiceAccountTokenProjection{Path: "token"}}},
		}}}}
	})
	roots := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: rootCAConfigMap, Namespace: "shop"}, Data: map[string]string{"ca.crt": "PEM"}}
	return local, objs(local, roots), func(l *testEnv) {
		l.setState(func(s *State) { s.HomeAPI = netip.MustParseAddrPort("100.71.0.1:443") })
		l.home.PrependReactor("create", "serviceaccounts", func(a clienttesting.Action) (bool, runtime.Object, error) {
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
	prepare := func(l *testEnv) {
		enableTokens(l)
		l.rules.none = map[string]bool{"token": true}
	}
	runPair(t, atHome, nil, prepare, func(l *testEnv) {
		l.expectWrites("start", nil, []string{"create pods shop-1f2e/web"})
		if volumes := l.twin().Spec.Volumes; len(volumes) > 0 {
			t.Errorf("the pod in the peer mounts %v", volumes)
		}
		l.advance(2 * time.Hour)
		l.expectWrites("two hours later", nil, nil)
	})
}

// A token Secret is created before the twin, renewed before it expires, and deleted with the pod.
func TestPair_Tokens(t *testing.T) {
	local, atHome, prepare := podWithToken()
	runPair(t, atHome, nil, prepare, func(l *testEnv) {
		secret := "secrets shop-1f2e/spillway-token-" + string(local.UID)
		requested := []string{"create serviceaccounts/token shop/"}
		l.expectWrites("start", requested, []string{"create " + secret, "create pods shop-1f2e/web"})
		l.advance(29 * time.Minute)
		l.expectWrites("while the token is fresh", nil, nil)
		l.advance(2 * time.Minute)
		l.expectWrites("at half of its lifetime", requested, []string{"update " + secret})
		l.remove(l.home, "pods", "shop", "web")
		l.settle()
		gone := l.writes(l.peer)
		l.writes(l.home)
		for _, w := range gone {
			if w == "delete "+secret {
				return
			}
		}
		t.Errorf("the pod is gone, writes at the peer: %v", gone)
	})
}
