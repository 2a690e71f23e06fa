package reflector

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"
	clienttesting "k8s.io/client-go/testing"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/internal/objects"
	. "github.com/spillway-dev/spillway/reflector/internal/reflectortest"
	"github.com/spillway-dev/spillway/reflector/translate"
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
		env.expectPeerWrites("the pod is gone", "delete pods shop-1f2e/web")
		env.advance(time.Minute)
		env.expectPeerWrites("soon after", "delete-collection secrets shop-1f2e/")
		env.expectTokenSecrets()
	})
}

// expectTokenSecrets fails the test unless the peer has the token Secrets of exactly these pods.
func (env *testEnv) expectTokenSecrets(uids ...types.UID) {
	env.Helper()
	list, err := env.peer.CoreV1().Secrets("shop-1f2e").List(env.Context(), metav1.ListOptions{})
	if err != nil {
		env.Fatal(err)
	}

	var got, want []string
	for _, s := range list.Items {
		got = append(got, s.Name)
	}

	for _, uid := range uids {
		want = append(want, translate.TokenSecretName(uid))
	}

	if !slices.Equal(got, want) {
		env.Errorf("Secrets in the peer: got %v, want %v", got, want)
	}
}

// The peer has the token Secrets of one running pod and of many deleted ones.
func TestPair_TokenCleanup(t *testing.T) {
	const orphans = 50 // the watch of a fake server holds 100 events
	forbidden := apierrors.NewForbidden(corev1.Resource("secrets"), "", errors.New("cannot deletecollection"))
	for name, row := range map[string]struct {
		unlabeled            bool
		firstError           error
		wantBatches, wantOne int
	}{
		"one request deletes all":                    {wantBatches: 1},
		"a failed request is repeated":               {firstError: apierrors.NewServiceUnavailable("later"), wantBatches: 2},
		"an older provider gets single deletes":      {firstError: forbidden, wantBatches: 1, wantOne: orphans},
		"Secrets of an older consumer have no label": {unlabeled: true, wantOne: orphans},
	} {
		t.Run(name, func(t *testing.T) {
			local, atHome, enableTokens := podWithToken()
			var atPeer []runtime.Object
			for i := range orphans {
				gone := LocalPod(func(pod *corev1.Pod) { pod.UID = types.UID(fmt.Sprint("gone-", i)) })
				s := translate.TokenSecret(gone, translate.Env{Origin: "consumer-1", RemoteNamespace: "shop-1f2e"}, nil, "", time.Time{})
				if row.unlabeled {
					delete(s.Labels, v1alpha1.LabelTokenOwner)
				}
				atPeer = append(atPeer, s)
			}

			prepare := func(env *testEnv) {
				enableTokens(env)
				next := row.firstError
				env.peer.PrependReactor("delete-collection", "secrets", func(clienttesting.Action) (bool, runtime.Object, error) {
					err := next
					next = nil
					return err != nil, nil, err
				})
			}

			runPair(t, atHome, atPeer, prepare, func(env *testEnv) {
				env.advance(time.Minute)
				batches := 0
				deleted := sets.New[string]()
				for _, w := range env.writes(env.peer) {
					if strings.HasPrefix(w, "delete-collection secrets") {
						batches++
					} else if strings.HasPrefix(w, "delete secrets") {
						deleted.Insert(w)
					}
				}

				if batches != row.wantBatches || deleted.Len() != row.wantOne {
					t.Errorf("got %d batches and %d single deletes, want %d and %d", batches, deleted.Len(), row.wantBatches, row.wantOne)
				}
				env.expectTokenSecrets(local.UID)
			})
		})
	}
}
