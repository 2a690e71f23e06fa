package reflector

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/internal/residency"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/translate"
)

func secretNamed(name string) *corev1.Secret {
	return &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: name, Namespace: "shop", UID: types.UID(name)}, Data: map[string][]byte{"key": []byte("1")}}
}

func withSecrets(secrets ...string) func(*corev1.Pod) {
	return func(pod *corev1.Pod) {
		for _, name := range secrets {
			pod.Spec.ImagePullSecrets = append(pod.Spec.ImagePullSecrets, corev1.LocalObjectReference{Name: name})
		}
	}
}

// expectPeerWrites is expectWrites for the peer alone, in any order. A delete counts once, because it is repeated if
// its key is queued again before the watch reports it.
func (l *testEnv) expectPeerWrites(what string, want ...string) {
	l.Helper()
	got := slices.CompactFunc(slices.Sorted(slices.Values(l.writes(l.peer))), func(a, b string) bool { return a == b && strings.HasPrefix(a, "delete ") })
	if diff := cmp.Diff(slices.Sorted(slices.Values(want)), got); diff != "" {
		l.Errorf("%s: writes at the peer (-want +got):\n%s", what, diff)
	}
}

func (l *testEnv) expectAccess(what string, tenant []string, reachable map[string]bool) {
	l.Helper()
	got, _ := l.pair.Access()
	if diff := cmp.Diff(Access{Tenant: tenant, Reachable: reachable}, got); diff != "" {
		l.Errorf("%s: access (-want +got):\n%s", what, diff)
	}
}

func (l *testEnv) closeShop() {
	l.update(l.home, "namespaces", &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "shop"}})
	l.settle()
}

// A refused or idle pod causes no copies, even if the provider offers a namespace for it and forges a twin there.
func TestPair_RefusedPodTakesNothingAlong(t *testing.T) {
	ofDaemonSet := func(pod *corev1.Pod) {
		pod.OwnerReferences = []metav1.OwnerReference{{Kind: "DaemonSet", Name: "agent", Controller: new(true)}}
	}
	for name, change := range map[string]func(*corev1.Pod){"refused": func(*corev1.Pod) {}, "of a DaemonSet": ofDaemonSet} {
		t.Run(name, func(t *testing.T) {
			pod, atHome, enableTokens := podWithToken()
			modify(pod, []func(*corev1.Pod){withSecrets("key"), change})
			atHome = append(atHome, secretNamed("key"), webService(), &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "closed"}})
			for _, o := range atHome[:len(atHome)-1] {
				o.(metav1.Object).SetNamespace("closed")
			}
			prepare := func(l *testEnv) {
				enableTokens(l)
				l.setState(func(s *State) { s.Namespaces = map[string]string{"closed": "shop-1f2e"} })
			}
			forged := twinOf(localPod(func(pod *corev1.Pod) { pod.Name, pod.UID = "forged", "forged" }), running)
			runPair(t, atHome, objs(forged), prepare, func(l *testEnv) {
				l.advance(time.Minute)
				l.expectPeerWrites("start", "delete pods shop-1f2e/forged")
				l.expectAccess("start", []string{"shop"}, map[string]bool{"shop": true})
			})
		})
	}
}

func TestPair_PodThatNoPolicySelectsKeepsItsSecretsAtHome(t *testing.T) {
	prepare := func(l *testEnv) { l.rules.pod.Refusal = "no OffloadPolicy selects this pod" }
	runPair(t, objs(localPod(withSecrets("key")), secretNamed("key")), nil, prepare, func(l *testEnv) {
		l.expectPeerWrites("refused")
		l.rules.change(l, func(r *testRules) { r.pod.Refusal = "" })
		l.expectPeerWrites("allowed", "create secrets shop-1f2e/key", "create pods shop-1f2e/web")
	})
}

func TestPair_RunningPodKeepsWhatItUses(t *testing.T) {
	prepare := func(l *testEnv) { l.rules.all = map[string]bool{"secret": true} }
	runPair(t, objs(localPod(withSecrets("key"), restartNever), secretNamed("key"), secretNamed("unused"), webService()), nil, prepare, func(l *testEnv) {
		l.writes(l.peer)
		l.closeShop()
		l.expectPeerWrites("the namespace is closed", "delete secrets shop-1f2e/unused")
		l.expectAccess("the namespace is closed", []string{"shop"}, map[string]bool{"shop": true})
		rotated := secretNamed("key")
		rotated.Data["key"] = []byte("2")
		l.update(l.home, "secrets", rotated)
		l.settle()
		l.expectPeerWrites("its Secret is rotated", "update secrets shop-1f2e/key")
		l.update(l.peer, "pods", modify(l.twin(), []func(*corev1.Pod){func(pod *corev1.Pod) { pod.Status.Phase = corev1.PodSucceeded }}))
		l.settle()
		l.expectPeerWrites("it has terminated", "delete secrets shop-1f2e/key", "delete services shop-1f2e/web")
		l.expectAccess("it has terminated", []string{"shop"}, map[string]bool{})
		l.remove(l.home, "pods", "shop", "web")
		l.settle()
		l.expectAccess("it is gone", []string{}, map[string]bool{})
	})
}

func TestPair_TightenedRule(t *testing.T) {
	for name, verdict := range map[string]residency.Verdict{"excluded": residency.Excluded, "invalid": residency.Invalid} {
		t.Run(name, func(t *testing.T) {
			pod, atHome, enableTokens := podWithToken()
			withSecrets("key")(pod)
			prepare := func(l *testEnv) {
				enableTokens(l)
				l.rules.all = map[string]bool{"secret": true}
			}
			runPair(t, append(atHome, secretNamed("key"), secretNamed("unused"), webService()), nil, prepare, func(l *testEnv) {
				l.writes(l.peer)
				l.rules.change(l, func(r *testRules) { r.rule = residency.Rule{Verdict: verdict, Message: "not there"} })
				if verdict == residency.Excluded {
					l.expectPeerWrites("tightened", "delete secrets shop-1f2e/unused")
				}
				rotated, service := secretNamed("key"), webService()
				rotated.Data["key"], service.Spec.Ports[0].Port = []byte("2"), 81
				l.update(l.home, "secrets", rotated)
				l.update(l.home, "services", service)
				for _, o := range objs(secretNamed("new"), localPod(withSecrets("new"), func(pod *corev1.Pod) { pod.Name, pod.UID = "new", "local-2" })) {
					if err := l.home.Tracker().Add(o); err != nil {
						t.Fatal(err)
					}
				}
				l.advance(31 * time.Minute)
				l.expectPeerWrites("changes at home", "update services shop-1f2e/web", "update secrets shop-1f2e/"+translate.TokenSecretName(pod.UID))
				l.expectAccess("changes at home", []string{"shop"}, map[string]bool{"shop": true})
				got := l.pair.Inventory().Namespaces[0]
				if got.Objects[residency.Pod] != 1 || got.Objects[residency.Token] != 1 || len(got.Violations) == 0 || got.Violations[0].Message != "not there" {
					t.Errorf("inventory: %+v", got)
				}
			})
		})
	}
}

func TestPair_DisabledSecret(t *testing.T) {
	disabled := secretNamed("key")
	disabled.Labels = residency.DisabledLabels()
	runPair(t, objs(localPod(withSecrets("key", "other")), disabled, secretNamed("other")), nil, nil, func(l *testEnv) {
		l.expectPeerWrites("start")
		if event := <-l.events.Events; !strings.Contains(event, "secret key") || !strings.Contains(event, "offload=disabled") {
			t.Errorf("Event: %s", event)
		}
		l.update(l.home, "secrets", secretNamed("key"))
		l.settle()
		l.expectPeerWrites("without the label", "create secrets shop-1f2e/key", "create secrets shop-1f2e/other", "create pods shop-1f2e/web")
		disabled.Data["key"] = []byte("2")
		l.update(l.home, "secrets", disabled)
		l.advance(time.Minute)
		l.expectPeerWrites("labelled while the pod runs")
		want := []residency.Violation{
			{Kind: residency.Pod, Count: 1, Names: []string{"web"}, Message: residency.DisabledInUse},
			{Kind: residency.Secret, Count: 1, Names: []string{"key"}, Message: residency.DisabledInUse},
		}
		if diff := cmp.Diff(want, l.pair.Inventory().Namespaces[0].Violations); diff != "" {
			t.Errorf("violations (-want +got):\n%s", diff)
		}
	})
}

func TestPair_NamespaceWithPVCIsKept(t *testing.T) {
	retained := &corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{
		Name: "data", Namespace: "shop-1f2e", Labels: map[string]string{v1alpha1.LabelOrigin: "consumer-1"},
	}}
	runPair(t, nil, objs(retained), nil, func(l *testEnv) {
		l.closeShop()
		l.rules.change(l, func(r *testRules) { r.rule.Verdict = residency.Excluded })
		l.expectPeerWrites("closed and excluded")
		l.expectAccess("closed and excluded", []string{"shop"}, map[string]bool{})
	})
}

func TestPair_PodWithoutTenantNamespaceCanBeDeleted(t *testing.T) {
	deleted := func(pod *corev1.Pod) {
		pod.DeletionTimestamp, pod.DeletionGracePeriodSeconds = new(metav1.NewTime(time.Now().Add(30*time.Second))), new(int64(30))
	}
	failed := func(pod *corev1.Pod) { pod.Status.Phase = corev1.PodFailed }
	gone := []string{"delete pods shop/web"}
	for name, row := range map[string]struct {
		pod                *corev1.Pod
		lost               bool
		atOnce, afterGrace []string
	}{
		"it never started":            {pod: localPod(), atOnce: gone},
		"it has terminated":           {pod: localPod(failed), atOnce: gone},
		"its twin may be terminating": {pod: localPod(running), afterGrace: gone},
		"the peer is lost":            {pod: localPod(running), lost: true},
	} {
		t.Run(name, func(t *testing.T) {
			prepare := func(l *testEnv) { l.setState(func(s *State) { s.Namespaces, s.Lost = map[string]string{}, row.lost }) }
			runPair(t, objs(row.pod), nil, prepare, func(l *testEnv) {
				l.writes(l.home)
				l.update(l.home, "pods", modify(l.localPod(), []func(*corev1.Pod){deleted}))
				l.settle()
				l.expectWrites("at once", row.atOnce, nil)
				l.advance(time.Minute)
				l.expectWrites("after its grace period", row.afterGrace, nil)
			})
		})
	}
}

// What a policy has withheld does not go to running pods when the policy is deleted.
func TestPair_ClosingSendsNothingNew(t *testing.T) {
	_, atHome, enableTokens := podWithToken()
	prepare := func(l *testEnv) {
		enableTokens(l)
		l.rules.none = map[string]bool{"token": true, "service": true, "endpointslice": true}
	}
	runPair(t, append(atHome, webService()), nil, prepare, func(l *testEnv) {
		l.expectPeerWrites("start", "create pods shop-1f2e/web")
		l.closeShop()
		l.rules.change(l, func(r *testRules) { r.none = nil })
		l.expectPeerWrites("without a policy")
	})
}

func TestPair_ForgedSecretGetsNoTokens(t *testing.T) {
	pod, atHome, enableTokens := podWithToken()
	prepare := func(l *testEnv) {
		enableTokens(l)
		l.rules.none = map[string]bool{"token": true}
	}
	forged := &corev1.Secret{ObjectMeta: metav1.ObjectMeta{
		Name: translate.TokenSecretName(pod.UID), Namespace: "shop-1f2e", Labels: map[string]string{v1alpha1.LabelOrigin: "consumer-1"},
	}}
	runPair(t, atHome, objs(twinOf(pod, running), forged), prepare, func(l *testEnv) {
		l.advance(time.Hour)
		if writes := l.writes(l.home); slices.Contains(writes, "create serviceaccounts/token shop/") {
			t.Errorf("writes at home: %v", writes)
		}
	})
}

func TestPair_InvalidRuleDoesNotOpenThePacketFilter(t *testing.T) {
	runPair(t, nil, nil, func(l *testEnv) { l.rules.rule.Verdict = residency.Invalid }, func(l *testEnv) {
		l.expectAccess("invalid", []string{"shop"}, map[string]bool{"shop": false})
	})
}

// Stubs keep what running pods depend on before their objects are loaded.
func TestStubs_KeepDependencies(t *testing.T) {
	var ingress networkingv1.Ingress
	summarizeIngress(&ingress, &networkingv1.Ingress{
		ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Annotations: map[string]string{"nginx.ingress.kubernetes.io/auth-secret": "users"}},
		Spec:       networkingv1.IngressSpec{TLS: []networkingv1.IngressTLS{{SecretName: "tls"}}},
	})
	if got := translate.IngressSecrets(&ingress); !slices.Equal(got, []string{"tls", "users"}) {
		t.Errorf("the Ingress references the Secrets %v", got)
	}
	var slice discoveryv1.EndpointSlice
	endpointSliceConfig().summarize(&slice, &discoveryv1.EndpointSlice{AddressType: discoveryv1.AddressTypeIPv4, Endpoints: []discoveryv1.Endpoint{
		{Addresses: []string{"10.9.0.1"}}, {Addresses: []string{"10.1.0.7"}, NodeName: new("worker")},
	}})
	if got := externalAddresses(&slice); len(got) != 1 || got[0].String() != "10.9.0.1" {
		t.Errorf("the EndpointSlice has the external addresses %v", got)
	}
}
