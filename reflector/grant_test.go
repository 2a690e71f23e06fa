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

func using(secrets ...string) func(*corev1.Pod) {
	return func(pod *corev1.Pod) {
		for _, name := range secrets {
			pod.Spec.ImagePullSecrets = append(pod.Spec.ImagePullSecrets, corev1.LocalObjectReference{Name: name})
		}
	}
}

// wroteAtPeer is wrote for the peer alone, in any order. A delete counts once: it is repeated if its key is queued again before the watch reports it.
func (l *loop) wroteAtPeer(what string, want ...string) {
	l.Helper()
	got := slices.CompactFunc(slices.Sorted(slices.Values(l.writes(l.peer))), func(a, b string) bool { return a == b && strings.HasPrefix(a, "delete ") })
	if diff := cmp.Diff(slices.Sorted(slices.Values(want)), got); diff != "" {
		l.Errorf("%s: writes at the peer (-want +got):\n%s", what, diff)
	}
}

func (l *loop) wants(what string, tenant []string, reachable map[string]bool) {
	l.Helper()
	got, _ := l.pair.Access()
	if diff := cmp.Diff(Access{Tenant: tenant, Reachable: reachable}, got); diff != "" {
		l.Errorf("%s: access (-want +got):\n%s", what, diff)
	}
}

func (l *loop) closeShop() {
	l.put(l.home, "namespaces", &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "shop"}})
	l.settle()
}

// A pod that is refused, or runs nowhere, takes nothing along, even if the provider offers a namespace for it and forges a twin there.
func TestLoop_RefusedPodTakesNothingAlong(t *testing.T) {
	ofDaemonSet := func(pod *corev1.Pod) {
		pod.OwnerReferences = []metav1.OwnerReference{{Kind: "DaemonSet", Name: "agent", Controller: new(true)}}
	}
	for name, change := range map[string]func(*corev1.Pod){"refused": func(*corev1.Pod) {}, "of a DaemonSet": ofDaemonSet} {
		t.Run(name, func(t *testing.T) {
			pod, there, reach := identified()
			changed(pod, []func(*corev1.Pod){using("key"), change})
			there = append(there, secretNamed("key"), webService(), &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "closed"}})
			for _, o := range there[:len(there)-1] {
				o.(metav1.Object).SetNamespace("closed")
			}
			prepare := func(l *loop) {
				reach(l)
				l.tell(func(s *State) { s.Namespaces = map[string]string{"closed": "shop-1f2e"} })
			}
			forged := twinOf(localPod(func(pod *corev1.Pod) { pod.Name, pod.UID = "forged", "forged" }), running)
			runLoop(t, there, objects(forged), prepare, func(l *loop) {
				l.pass(time.Minute)
				l.wroteAtPeer("start", "delete pods shop-1f2e/forged")
				l.wants("start", []string{"shop"}, map[string]bool{"shop": true})
			})
		})
	}
}

func TestLoop_PodThatNoPolicySelectsKeepsItsSecretsAtHome(t *testing.T) {
	prepare := func(l *loop) { l.rules.pod.Refusal = "no OffloadPolicy selects this pod" }
	runLoop(t, objects(localPod(using("key")), secretNamed("key")), nil, prepare, func(l *loop) {
		l.wroteAtPeer("refused")
		l.rules.change(l, func(r *testRules) { r.pod.Refusal = "" })
		l.wroteAtPeer("allowed", "create secrets shop-1f2e/key", "create pods shop-1f2e/web")
	})
}

func TestLoop_RunningPodKeepsWhatItUses(t *testing.T) {
	prepare := func(l *loop) { l.rules.all = map[string]bool{"secret": true} }
	runLoop(t, objects(localPod(using("key"), never), secretNamed("key"), secretNamed("unused"), webService()), nil, prepare, func(l *loop) {
		l.writes(l.peer)
		l.closeShop()
		l.wroteAtPeer("the namespace is closed", "delete secrets shop-1f2e/unused")
		l.wants("the namespace is closed", []string{"shop"}, map[string]bool{"shop": true})
		rotated := secretNamed("key")
		rotated.Data["key"] = []byte("2")
		l.put(l.home, "secrets", rotated)
		l.settle()
		l.wroteAtPeer("its Secret is rotated", "update secrets shop-1f2e/key")
		l.put(l.peer, "pods", changed(l.twin(), []func(*corev1.Pod){func(pod *corev1.Pod) { pod.Status.Phase = corev1.PodSucceeded }}))
		l.settle()
		l.wroteAtPeer("it has terminated", "delete secrets shop-1f2e/key", "delete services shop-1f2e/web")
		l.wants("it has terminated", []string{"shop"}, map[string]bool{})
		l.remove(l.home, "pods", "shop", "web")
		l.settle()
		l.wants("it is gone", []string{}, map[string]bool{})
	})
}

func TestLoop_TightenedRule(t *testing.T) {
	for name, verdict := range map[string]residency.Verdict{"excluded": residency.Excluded, "invalid": residency.Invalid} {
		t.Run(name, func(t *testing.T) {
			pod, there, reach := identified()
			using("key")(pod)
			prepare := func(l *loop) {
				reach(l)
				l.rules.all = map[string]bool{"secret": true}
			}
			runLoop(t, append(there, secretNamed("key"), secretNamed("unused"), webService()), nil, prepare, func(l *loop) {
				l.writes(l.peer)
				l.rules.change(l, func(r *testRules) { r.rule = residency.Rule{Verdict: verdict, Message: "not there"} })
				if verdict == residency.Excluded {
					l.wroteAtPeer("tightened", "delete secrets shop-1f2e/unused")
				}
				rotated, service := secretNamed("key"), webService()
				rotated.Data["key"], service.Spec.Ports[0].Port = []byte("2"), 81
				l.put(l.home, "secrets", rotated)
				l.put(l.home, "services", service)
				for _, o := range objects(secretNamed("new"), localPod(using("new"), func(pod *corev1.Pod) { pod.Name, pod.UID = "new", "local-2" })) {
					if err := l.home.Tracker().Add(o); err != nil {
						t.Fatal(err)
					}
				}
				l.pass(31 * time.Minute)
				l.wroteAtPeer("changes at home", "update services shop-1f2e/web", "update secrets shop-1f2e/"+translate.TokenSecretName(pod.UID))
				l.wants("changes at home", []string{"shop"}, map[string]bool{"shop": true})
				got := l.pair.Inventory().Namespaces[0]
				if got.Objects[residency.Pod] != 1 || got.Objects[residency.Token] != 1 || len(got.Violations) == 0 || got.Violations[0].Message != "not there" {
					t.Errorf("inventory: %+v", got)
				}
			})
		})
	}
}

func TestLoop_DisabledSecret(t *testing.T) {
	disabled := secretNamed("key")
	disabled.Labels = residency.DisabledLabels()
	runLoop(t, objects(localPod(using("key", "other")), disabled, secretNamed("other")), nil, nil, func(l *loop) {
		l.wroteAtPeer("start")
		if event := <-l.events.Events; !strings.Contains(event, "secret key") || !strings.Contains(event, "offload=disabled") {
			t.Errorf("Event: %s", event)
		}
		l.put(l.home, "secrets", secretNamed("key"))
		l.settle()
		l.wroteAtPeer("without the label", "create secrets shop-1f2e/key", "create secrets shop-1f2e/other", "create pods shop-1f2e/web")
		disabled.Data["key"] = []byte("2")
		l.put(l.home, "secrets", disabled)
		l.pass(time.Minute)
		l.wroteAtPeer("labelled while the pod runs")
		want := []residency.Violation{
			{Kind: residency.Pod, Count: 1, Names: []string{"web"}, Message: residency.DisabledInUse},
			{Kind: residency.Secret, Count: 1, Names: []string{"key"}, Message: residency.DisabledInUse},
		}
		if diff := cmp.Diff(want, l.pair.Inventory().Namespaces[0].Violations); diff != "" {
			t.Errorf("violations (-want +got):\n%s", diff)
		}
	})
}

func TestLoop_NamespaceWithPVCIsKept(t *testing.T) {
	retained := &corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{
		Name: "data", Namespace: "shop-1f2e", Labels: map[string]string{v1alpha1.LabelOrigin: "consumer-1"},
	}}
	runLoop(t, nil, objects(retained), nil, func(l *loop) {
		l.closeShop()
		l.rules.change(l, func(r *testRules) { r.rule.Verdict = residency.Excluded })
		l.wroteAtPeer("closed and excluded")
		l.wants("closed and excluded", []string{"shop"}, map[string]bool{})
	})
}

func TestLoop_PodWithoutTenantNamespaceCanBeDeleted(t *testing.T) {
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
		"it never started":       {pod: localPod(), atOnce: gone},
		"it has terminated":      {pod: localPod(failed), atOnce: gone},
		"its twin may be ending": {pod: localPod(running), afterGrace: gone},
		"the peer is lost":       {pod: localPod(running), lost: true},
	} {
		t.Run(name, func(t *testing.T) {
			prepare := func(l *loop) { l.tell(func(s *State) { s.Namespaces, s.Lost = map[string]string{}, row.lost }) }
			runLoop(t, objects(row.pod), nil, prepare, func(l *loop) {
				l.writes(l.home)
				l.put(l.home, "pods", changed(l.localPod(), []func(*corev1.Pod){deleted}))
				l.settle()
				l.wrote("at once", row.atOnce, nil)
				l.pass(time.Minute)
				l.wrote("after its grace period", row.afterGrace, nil)
			})
		})
	}
}

// What a policy has withheld does not go to running pods when the policy is deleted.
func TestLoop_ClosingSendsNothingNew(t *testing.T) {
	_, there, reach := identified()
	prepare := func(l *loop) {
		reach(l)
		l.rules.none = map[string]bool{"token": true, "service": true, "endpointslice": true}
	}
	runLoop(t, append(there, webService()), nil, prepare, func(l *loop) {
		l.wroteAtPeer("start", "create pods shop-1f2e/web")
		l.closeShop()
		l.rules.change(l, func(r *testRules) { r.none = nil })
		l.wroteAtPeer("without a policy")
	})
}

func TestLoop_ForgedSecretGetsNoTokens(t *testing.T) {
	pod, there, reach := identified()
	prepare := func(l *loop) {
		reach(l)
		l.rules.none = map[string]bool{"token": true}
	}
	forged := &corev1.Secret{ObjectMeta: metav1.ObjectMeta{
		Name: translate.TokenSecretName(pod.UID), Namespace: "shop-1f2e", Labels: map[string]string{v1alpha1.LabelOrigin: "consumer-1"},
	}}
	runLoop(t, there, objects(twinOf(pod, running), forged), prepare, func(l *loop) {
		l.pass(time.Hour)
		if writes := l.writes(l.home); slices.Contains(writes, "create serviceaccounts/token shop/") {
			t.Errorf("writes at home: %v", writes)
		}
	})
}

func TestLoop_InvalidRuleDoesNotOpenThePacketFilter(t *testing.T) {
	runLoop(t, nil, nil, func(l *loop) { l.rules.rule.Verdict = residency.Invalid }, func(l *loop) {
		l.wants("invalid", []string{"shop"}, map[string]bool{"shop": false})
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
		t.Errorf("the Ingress names the Secrets %v", got)
	}
	var slice discoveryv1.EndpointSlice
	endpointSlices().summarize(&slice, &discoveryv1.EndpointSlice{AddressType: discoveryv1.AddressTypeIPv4, Endpoints: []discoveryv1.Endpoint{
		{Addresses: []string{"10.9.0.1"}}, {Addresses: []string{"10.1.0.7"}, NodeName: new("worker")},
	}})
	if got := machinesOf(&slice); len(got) != 1 || got[0].String() != "10.9.0.1" {
		t.Errorf("the EndpointSlice leads to %v", got)
	}
}
