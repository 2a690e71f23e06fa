package reflector

import (
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/internal/rules/residency"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	. "github.com/spillway-dev/spillway/reflector/internal/reflectortest"
	"github.com/spillway-dev/spillway/reflector/translate"
)

func secretNamed(name string) *corev1.Secret {
	return &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: name, Namespace: "shop", UID: types.UID(name)},
		Data: map[string][]byte{"key": []byte("1")}}
}

func withSecrets(secrets ...string) func(*corev1.Pod) {
	return func(pod *corev1.Pod) {
		for _, name := range secrets {
			pod.Spec.ImagePullSecrets = append(pod.Spec.ImagePullSecrets, corev1.LocalObjectReference{Name: name})
		}
	}
}

func (env *testEnv) expectAccess(what string, tenant []string, reachable map[string]bool) {
	env.Helper()
	got, _ := env.pair.Access()
	if diff := cmp.Diff(Access{Tenant: tenant, Reachable: reachable}, got); diff != "" {
		env.Errorf("%s: access (-want +got):\n%s", what, diff)
	}
}

func (env *testEnv) closeShop() {
	env.update(env.home, "namespaces", &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "shop"}})
	env.settle()
}

// A refused or idle pod causes no copies, even if the provider offers a namespace for it and forges a twin there.
func TestPair_RefusedPodTakesNothingAlong(t *testing.T) {
	ofDaemonSet := func(pod *corev1.Pod) {
		pod.OwnerReferences = []metav1.OwnerReference{{Kind: "DaemonSet", Name: "agent", Controller: new(true)}}
	}
	for name, change := range map[string]func(*corev1.Pod){"refused": func(*corev1.Pod) {}, "of a DaemonSet": ofDaemonSet} {
		t.Run(name, func(t *testing.T) {
			pod, atHome, enableTokens := podWithToken()
			Modify(pod, []func(*corev1.Pod){withSecrets("key"), change})
			atHome = append(atHome, secretNamed("key"), webService(), &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "closed"}})
			for _, o := range atHome[:len(atHome)-1] {
				o.(metav1.Object).SetNamespace("closed")
			}

			prepare := func(env *testEnv) {
				enableTokens(env)
				env.setState(func(s *State) { s.Namespaces = map[string]string{"closed": "shop-1f2e"} })
			}
			forged := TwinOf(LocalPod(func(pod *corev1.Pod) {
				pod.Name = "forged"
				pod.UID = "forged"
			}), Running)
			runPair(t, atHome, objs(forged), prepare, func(env *testEnv) {
				env.advance(time.Minute)
				env.expectPeerWrites("start", "delete pods shop-1f2e/forged")
				env.expectAccess("start", []string{"shop"}, map[string]bool{"shop": true})
			})
		})
	}
}

func TestPair_PodThatNoPolicySelectsKeepsItsSecretsAtHome(t *testing.T) {
	prepare := func(env *testEnv) { env.rules.pod.Refusal = "no OffloadPolicy selects this pod" }
	runPair(t, objs(LocalPod(withSecrets("key")), secretNamed("key")), nil, prepare, func(env *testEnv) {
		env.expectPeerWrites("refused")
		env.rules.change(env, func(r *testRules) { r.pod.Refusal = "" })
		env.expectPeerWrites("allowed", "create secrets shop-1f2e/key", "create pods shop-1f2e/web")
	})
}

func TestPair_RunningPodKeepsWhatItUses(t *testing.T) {
	prepare := func(env *testEnv) { env.rules.all = map[string]bool{"secret": true} }
	runPair(t, objs(LocalPod(withSecrets("key"), RestartNever), secretNamed("key"), secretNamed("unused"), webService()),
		nil, prepare, func(env *testEnv) {
			env.writes(env.peer)
			env.closeShop()
			env.expectPeerWrites("the namespace is closed", "delete secrets shop-1f2e/unused")
			env.expectAccess("the namespace is closed", []string{"shop"}, map[string]bool{"shop": true})
			rotated := secretNamed("key")
			rotated.Data["key"] = []byte("2")
			env.update(env.home, "secrets", rotated)
			env.settle()
			env.expectPeerWrites("its Secret is rotated", "update secrets shop-1f2e/key")
			env.update(env.peer, "pods",
				Modify(env.twin(), []func(*corev1.Pod){func(pod *corev1.Pod) { pod.Status.Phase = corev1.PodSucceeded }}))
			env.settle()
			env.expectPeerWrites("it has terminated", "delete secrets shop-1f2e/key", "delete services shop-1f2e/web",
				"patch pods shop-1f2e/web")
			env.expectAccess("it has terminated", []string{"shop"}, map[string]bool{})
			env.remove(env.home, "pods", "shop", "web")
			env.settle()
			env.expectAccess("it is gone", []string{}, map[string]bool{})
		})
}

func TestPair_TightenedRule(t *testing.T) {
	for name, verdict := range map[string]residency.Verdict{"excluded": residency.Excluded, "invalid": residency.Invalid} {
		t.Run(name, func(t *testing.T) {
			pod, atHome, enableTokens := podWithToken()
			withSecrets("key")(pod)
			prepare := func(env *testEnv) {
				enableTokens(env)
				env.rules.all = map[string]bool{"secret": true}
			}
			runPair(t, append(atHome, secretNamed("key"), secretNamed("unused"), webService()), nil, prepare, func(env *testEnv) {
				env.writes(env.peer)
				env.rules.change(env, func(r *testRules) { r.rule = residency.Rule{Verdict: verdict, Message: "not there"} })
				if verdict == residency.Excluded {
					env.expectPeerWrites("tightened", "delete secrets shop-1f2e/unused")
				}

				rotated := secretNamed("key")
				service := webService()
				rotated.Data["key"] = []byte("2")
				service.Spec.Ports[0].Port = 81
				env.update(env.home, "secrets", rotated)
				env.update(env.home, "services", service)

				for _, o := range objs(secretNamed("new"),
					LocalPod(withSecrets("new"), func(pod *corev1.Pod) {
						pod.Name = "new"
						pod.UID = "local-2"
					})) {
					if err := env.home.Tracker().Add(o); err != nil {
						t.Fatal(err)
					}
				}

				env.advance(31 * time.Minute)
				env.expectPeerWrites("changes at home", "update services shop-1f2e/web",
					"update secrets shop-1f2e/"+translate.TokenSecretName(pod.UID))
				env.expectAccess("changes at home", []string{"shop"}, map[string]bool{"shop": true})

				got := env.pair.Inventory().Namespaces[0]
				if got.Objects[residency.Pod] != 1 || got.Objects[residency.Token] != 1 || len(got.Violations) == 0 ||
					got.Violations[0].Message != "not there" {
					t.Errorf("inventory: %+v", got)
				}
			})
		})
	}
}

func TestPair_DisabledSecret(t *testing.T) {
	disabled := secretNamed("key")
	disabled.Labels = residency.DisabledLabels()
	runPair(t, objs(LocalPod(withSecrets("key", "other")), disabled, secretNamed("other")), nil, nil, func(env *testEnv) {
		env.expectPeerWrites("start")
		if event := <-env.events.Events; !strings.Contains(event, "secret key") || !strings.Contains(event, "offload=disabled") {
			t.Errorf("Event: %s", event)
		}

		env.update(env.home, "secrets", secretNamed("key"))
		env.settle()
		env.expectPeerWrites("without the label", "create secrets shop-1f2e/key", "create secrets shop-1f2e/other",
			"create pods shop-1f2e/web")
		disabled.Data["key"] = []byte("2")
		env.update(env.home, "secrets", disabled)
		env.advance(time.Minute)
		env.expectPeerWrites("labelled while the pod runs")

		want := []residency.Violation{
			{Kind: residency.Pod, Count: 1, Names: []string{"web"}, Message: residency.DisabledInUse},
			{Kind: residency.Secret, Count: 1, Names: []string{"key"}, Message: residency.DisabledInUse},
		}
		if diff := cmp.Diff(want, env.pair.Inventory().Namespaces[0].Violations); diff != "" {
			t.Errorf("violations (-want +got):\n%s", diff)
		}
	})
}

func TestPair_NamespaceWithPVCIsKept(t *testing.T) {
	retained := &corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{
		Name: "data", Namespace: "shop-1f2e", Labels: map[string]string{v1alpha1.LabelOrigin: "consumer-1"},
	}}
	runPair(t, nil, objs(retained), nil, func(env *testEnv) {
		env.closeShop()
		env.rules.change(env, func(r *testRules) { r.rule.Verdict = residency.Excluded })
		env.expectPeerWrites("closed and excluded")
		env.expectAccess("closed and excluded", []string{"shop"}, map[string]bool{})
	})
}

func TestPair_PodWithoutTenantNamespaceCanBeDeleted(t *testing.T) {
	deleted := func(pod *corev1.Pod) {
		pod.DeletionTimestamp = new(metav1.NewTime(time.Now().Add(30 * time.Second)))
		pod.DeletionGracePeriodSeconds = new(int64(30))
	}
	failed := func(pod *corev1.Pod) { pod.Status.Phase = corev1.PodFailed }
	gone := []string{"delete pods shop/web"}
	for name, row := range map[string]struct {
		pod                *corev1.Pod
		lost               bool
		atOnce, afterGrace []string
	}{
		"it never started":            {pod: LocalPod(), atOnce: gone},
		"it has terminated":           {pod: LocalPod(failed), atOnce: gone},
		"its twin may be terminating": {pod: LocalPod(Running), afterGrace: gone},
		"the peer is lost":            {pod: LocalPod(Running), lost: true},
	} {
		t.Run(name, func(t *testing.T) {
			prepare := func(env *testEnv) {
				env.setState(func(s *State) {
					s.Namespaces = map[string]string{}
					s.Lost = row.lost
				})
			}

			runPair(t, objs(row.pod), nil, prepare, func(env *testEnv) {
				env.writes(env.home)
				env.update(env.home, "pods", Modify(env.localPod(), []func(*corev1.Pod){deleted}))
				env.settle()
				env.expectWrites("at once", row.atOnce, nil)
				env.advance(time.Minute)
				env.expectWrites("after its grace period", row.afterGrace, nil)
			})
		})
	}
}

// What a policy has withheld does not go to running pods when the policy is deleted.
func TestPair_ClosingSendsNothingNew(t *testing.T) {
	_, atHome, enableTokens := podWithToken()
	prepare := func(env *testEnv) {
		enableTokens(env)
		env.rules.none = map[string]bool{"token": true, "service": true, "endpointslice": true}
	}
	runPair(t, append(atHome, webService()), nil, prepare, func(env *testEnv) {
		env.expectPeerWrites("start", "create pods shop-1f2e/web")
		env.closeShop()
		env.rules.change(env, func(r *testRules) { r.none = nil })
		env.expectPeerWrites("without a policy")
	})
}

func TestPair_ForgedSecretGetsNoTokens(t *testing.T) {
	pod, atHome, enableTokens := podWithToken()
	prepare := func(env *testEnv) {
		enableTokens(env)
		env.rules.none = map[string]bool{"token": true}
	}
	forged := &corev1.Secret{ObjectMeta: metav1.ObjectMeta{
		Name: translate.TokenSecretName(pod.UID), Namespace: "shop-1f2e", Labels: map[string]string{v1alpha1.LabelOrigin: "consumer-1"},
	}}
	runPair(t, atHome, objs(TwinOf(pod, Running), forged), prepare, func(env *testEnv) {
		env.advance(time.Hour)
		if writes := env.writes(env.home); slices.Contains(writes, "create serviceaccounts/token shop/") {
			t.Errorf("writes at home: %v", writes)
		}
	})
}

func TestPair_InvalidRuleDoesNotOpenThePacketFilter(t *testing.T) {
	runPair(t, nil, nil, func(env *testEnv) { env.rules.rule.Verdict = residency.Invalid }, func(env *testEnv) {
		env.expectAccess("invalid", []string{"shop"}, map[string]bool{"shop": false})
	})
}

// The peer has a tenant namespace for a namespace that home no longer has. WantedChanged is called once it is known to
// be empty.
func TestPair_EmptyLeftoverNamespaceIsNotWanted(t *testing.T) {
	var lastWanted atomic.Value
	prepare := func(env *testEnv) {
		env.pair.core.Config.WantedChanged = func() { go func() { lastWanted.Store(env.pair.Wanted()) }() }
	}
	runPair(t, nil, nil, prepare, func(env *testEnv) {
		lastWanted.Store([]string{"WantedChanged was not called"})
		env.setState(func(s *State) { s.Namespaces = map[string]string{"shop": "shop-1f2e", "forgotten": "forgotten-1f2e"} })
		env.settle()
		if diff := cmp.Diff([]string{"shop"}, lastWanted.Load()); diff != "" {
			env.Errorf("Wanted at the last callback (-want +got):\n%s", diff)
		}
	})
}
