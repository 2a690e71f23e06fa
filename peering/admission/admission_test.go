package admission

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"reflect"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"go.uber.org/zap/zaptest"
	jsonpatch "gopkg.in/evanphx/json-patch.v4"
	admissionv1 "k8s.io/api/admission/v1"
	admissionregistrationv1 "k8s.io/api/admissionregistration/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/spillway-dev/spillway/internal/runtime/informer/informertest"
	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// staticPolicies is an immutable implementation of Policies.
type staticPolicies map[string]policy.Set

func (f staticPolicies) Synced() bool                         { return f != nil }
func (f staticPolicies) Set(namespace string) policy.Set      { return f[namespace] }
func (f staticPolicies) Governed() map[string]policy.Set      { return f }
func (f staticPolicies) Notify(func(namespace string)) func() { return func() {} }

// newTestServer returns a Server without a listener.
func newTestServer(policies Policies) *Server {
	return &Server{
		cfg: Config{Policies: policies}, announced: map[string]announcement{}, lastAwaited: map[string]time.Time{},
		changed: make(chan struct{}, 1),
	}
}

func policySet(spec v1alpha1.OffloadPolicySpec) policy.Set {
	return policy.NewSet([]*v1alpha1.OffloadPolicy{{ObjectMeta: metav1.ObjectMeta{Name: "p"}, Spec: spec}}, nil)
}

// migrationSet returns a set with a Migration of Deployment web to west that has reached the given share.
func migrationSet(share int32) policy.Set {
	m := &v1alpha1.Migration{ObjectMeta: metav1.ObjectMeta{Name: "m"}}
	m.Spec.To.Peer = "west"
	m.Status.Phase = v1alpha1.MigrationMoving
	m.Status.Share = share
	m.Status.Workloads = []v1alpha1.MigratedWorkload{{WorkloadName: v1alpha1.WorkloadName{Kind: v1alpha1.WorkloadDeployment, Name: "web"}}}
	return policy.NewSet(nil, []*v1alpha1.Migration{m})
}

func podReview(t *testing.T, namespace string, operation admissionv1.Operation, pod *corev1.Pod) []byte {
	t.Helper()
	raw, err := json.Marshal(pod)
	if err != nil {
		t.Fatal(err)
	}

	body, err := json.Marshal(admissionv1.AdmissionReview{
		TypeMeta: metav1.TypeMeta{APIVersion: "admission.k8s.io/v1", Kind: "AdmissionReview"},
		Request: &admissionv1.AdmissionRequest{
			UID: "u", Namespace: namespace, Operation: operation, Object: runtime.RawExtension{Raw: raw},
			Resource: metav1.GroupVersionResource{Version: "v1", Resource: "pods"},
		},
	})
	if err != nil {
		t.Fatal(err)
	}

	return body
}

// Every pod is admitted. A pod that a policy governs gets a patch that the API server can apply.
func TestReview(t *testing.T) {
	policies := staticPolicies{"shop": policySet(v1alpha1.OffloadPolicySpec{When: v1alpha1.OffloadAlways})}
	annotated := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Annotations: map[string]string{"a": "b"}}}
	for name, row := range map[string]struct {
		namespace string
		operation admissionv1.Operation
		pod       *corev1.Pod
		steered   bool
	}{
		"governed namespace":   {"shop", admissionv1.Create, &corev1.Pod{}, true},
		"existing annotations": {"shop", admissionv1.Create, annotated, true},
		"other namespace":      {"blog", admissionv1.Create, &corev1.Pod{}, false},
		"update":               {"shop", admissionv1.Update, &corev1.Pod{}, false},
		"nodeName is set":      {"shop", admissionv1.Create, &corev1.Pod{Spec: corev1.PodSpec{NodeName: "n"}}, false},
	} {
		t.Run(name, func(t *testing.T) {
			recorder := httptest.NewRecorder()
			newTestServer(policies).handle(recorder,
				httptest.NewRequest(http.MethodPost, steerPath, bytes.NewReader(podReview(t, row.namespace, row.operation, row.pod))))
			var got admissionv1.AdmissionReview
			if err := json.Unmarshal(recorder.Body.Bytes(), &got); err != nil || recorder.Code != http.StatusOK {
				t.Fatalf("code %d: %v", recorder.Code, err)
			}
			if !got.Response.Allowed || got.Response.UID != "u" || (got.Response.Patch != nil) != row.steered {
				t.Fatalf("response: %+v", got.Response)
			}
			if row.steered {
				checkPatch(t, row.pod, got.Response.Patch)
			}
		})
	}
}

// A pod of a migrating workload is patched as its Migration requires, and gets no policy annotation.
func TestReview_Migration(t *testing.T) {
	yes := true
	web := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Labels: map[string]string{"pod-template-hash": "5d4f"},
		OwnerReferences: []metav1.OwnerReference{{APIVersion: "apps/v1", Kind: "ReplicaSet", Name: "web-5d4f", Controller: &yes}}},
		Spec: corev1.PodSpec{SchedulingGates: []corev1.PodSchedulingGate{{Name: "example.com/quota"}}}}
	gated := web.DeepCopy()
	gated.Spec.SchedulingGates = append(gated.Spec.SchedulingGates, corev1.PodSchedulingGate{Name: v1alpha1.GatePlacement})
	gated.Annotations = map[string]string{v1alpha1.AnnotationPlacement: "Migration m sends 50% of deployment web to west: this pod is waiting for placement"}

	sent := web.DeepCopy()
	sent.Annotations = map[string]string{v1alpha1.AnnotationPlacement: "Migration m sends it to west"}
	sent.Spec.Tolerations = []corev1.Toleration{
		{Key: v1alpha1.TaintVirtualNode, Operator: corev1.TolerationOpEqual, Value: "west", Effect: corev1.TaintEffectNoSchedule},
		{Key: corev1.TaintNodeNetworkUnavailable, Operator: corev1.TolerationOpExists, Effect: corev1.TaintEffectNoSchedule},
		{Key: v1alpha1.TaintPool, Operator: corev1.TolerationOpExists, Effect: corev1.TaintEffectNoSchedule},
	}

	sent.Spec.Affinity = &corev1.Affinity{NodeAffinity: &corev1.NodeAffinity{RequiredDuringSchedulingIgnoredDuringExecution: &corev1.NodeSelector{
		NodeSelectorTerms: []corev1.NodeSelectorTerm{{MatchExpressions: []corev1.NodeSelectorRequirement{
			{Key: v1alpha1.LabelPeer, Operator: corev1.NodeSelectorOpIn, Values: []string{"west"}}}}}}}}
	for name, row := range map[string]struct {
		share int32
		want  *corev1.Pod
	}{"some": {50, gated}, "all": {100, sent}} {
		t.Run(name, func(t *testing.T) {
			recorder := httptest.NewRecorder()
			newTestServer(staticPolicies{"shop": migrationSet(row.share)}).handle(recorder,
				httptest.NewRequest(http.MethodPost, steerPath, bytes.NewReader(podReview(t, "shop", admissionv1.Create, web))))
			var got admissionv1.AdmissionReview
			if err := json.Unmarshal(recorder.Body.Bytes(), &got); err != nil || got.Response == nil {
				t.Fatalf("code %d: %v", recorder.Code, err)
			}

			steered := applyPatch(t, web, got.Response.Patch)
			if diff := cmp.Diff(row.want, &steered); diff != "" {
				t.Error(diff)
			}
		})
	}
}

// Every field of policy.Steered reaches the pod.
func TestSteeringPatch_CoversAllFields(t *testing.T) {
	steered := policy.Steered{
		Policy: "p", Tolerations: []corev1.Toleration{{Key: "k"}}, Affinity: &corev1.Affinity{PodAffinity: &corev1.PodAffinity{}},
		Spread: []corev1.TopologySpreadConstraint{{TopologyKey: "zone"}}, Gates: []corev1.PodSchedulingGate{{Name: "g"}},
		Annotations: map[string]string{"a": "b"},
		Labels:      map[string]string{"added": "1"},
	}

	for field, value := range reflect.ValueOf(steered).Fields() {
		if value.IsZero() {
			t.Fatalf("the test does not set %s", field.Name)
		}
	}

	before := corev1.Pod{ObjectMeta: metav1.ObjectMeta{Labels: map[string]string{"own": "1"}}}
	patch, err := json.Marshal(steeringPatch(&before, steered))
	if err != nil {
		t.Fatal(err)
	}

	want := corev1.Pod{ObjectMeta: metav1.ObjectMeta{Annotations: map[string]string{"a": "b", v1alpha1.AnnotationPolicy: "p"}},
		Spec: corev1.PodSpec{
			Tolerations: steered.Tolerations, Affinity: steered.Affinity, TopologySpreadConstraints: steered.Spread,
			SchedulingGates: steered.Gates}}
	want.Labels = map[string]string{"own": "1", "added": "1"}
	if diff := cmp.Diff(want, applyPatch(t, &before, patch)); diff != "" {
		t.Error(diff)
	}
}

func checkPatch(t *testing.T, pod *corev1.Pod, patch []byte) {
	t.Helper()
	steered := applyPatch(t, pod, patch)
	if steered.Annotations[v1alpha1.AnnotationPolicy] != "p" || len(steered.Spec.Tolerations) != 3 || steered.Spec.Affinity == nil {
		t.Errorf("steered: %+v", steered)
	}
	for key, value := range pod.Annotations {
		if steered.Annotations[key] != value {
			t.Errorf("annotation %s is %q", key, steered.Annotations[key])
		}
	}
}

// applyPatch returns the pod with a JSON patch applied.
func applyPatch(t *testing.T, pod *corev1.Pod, patch []byte) (steered corev1.Pod) {
	t.Helper()
	decoded, err := jsonpatch.DecodePatch(patch)
	if err != nil {
		t.Fatal(err)
	}

	before, err := json.Marshal(pod)
	if err != nil {
		t.Fatal(err)
	}

	after, err := decoded.Apply(before)
	if err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(after, &steered); err != nil {
		t.Fatal(err)
	}
	return steered
}

// The first policy of a namespace is admitted once the webhook covers the namespace. A pod that arrives before the
// policy is cached waits for it.
func TestAnnounce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := informertest.NewClientset(&admissionregistrationv1.MutatingWebhookConfiguration{ObjectMeta: metav1.ObjectMeta{Name: v1alpha1.WebhookName}},
			&corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "shop"}})
		policies := &mutablePolicies{policies: staticPolicies{}}
		server, err := New(Config{Client: client, Policies: policies, Address: "127.0.0.1:0", Log: zaptest.NewLogger(t)})
		if err != nil {
			t.Fatal(err)
		}

		server.cert.current.Store(&keyPair{ca: []byte("ca")})
		server.announce(t.Context(), "shop")
		got, err := client.AdmissionregistrationV1().MutatingWebhookConfigurations().Get(t.Context(),
			v1alpha1.WebhookName, metav1.GetOptions{})
		if err != nil || len(got.Webhooks) != 2 || got.Webhooks[1].NamespaceSelector.MatchExpressions[0].Values[0] != "shop" {
			t.Fatalf("not registered: %v %+v", err, got.Webhooks)
		}

		go func() {
			<-time.After(50 * time.Millisecond)
			policies.add("shop", policySet(v1alpha1.OffloadPolicySpec{}))
		}()
		recorder := httptest.NewRecorder()
		server.handle(recorder, httptest.NewRequest(http.MethodPost, steerPath,
			bytes.NewReader(podReview(t, "shop", admissionv1.Create, &corev1.Pod{}))))
		if !strings.Contains(recorder.Body.String(), "patch") {
			t.Errorf("the pod is not steered: %s", recorder.Body)
		}
		if left := server.announcedNamespaces(time.Now()); len(left) > 0 {
			t.Errorf("still announced: %v", left)
		}
	})
}

// Any client can send reviews. Those for missing or invalid namespaces cause no write, and repeated ones for an
// existing namespace cause one.
func TestAnnounce_LimitsWrites(t *testing.T) {
	all := policySet(v1alpha1.OffloadPolicySpec{})
	some := policySet(v1alpha1.OffloadPolicySpec{PodSelector: metav1.LabelSelector{MatchLabels: map[string]string{"app": "web"}}})
	for name, row := range map[string]struct {
		namespace string
		writes    int
	}{
		"missing namespace": {"nowhere", 0}, "empty name": {"", 0}, "path as name": {"../shop", 0}, "not a DNS label": {"A_b", 0},
		"existing namespace": {"blog", 1}, "has a policy for all pods": {"shop", 0}, "has a policy for some pods": {"bank", 1},
	} {
		t.Run(name, func(t *testing.T) {
			client := informertest.NewClientset(&admissionregistrationv1.MutatingWebhookConfiguration{ObjectMeta: metav1.ObjectMeta{Name: v1alpha1.WebhookName}},
				&corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "shop"}},
				&corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "blog"}},
				&corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "bank"}})

			server, err := New(Config{Client: client, Policies: staticPolicies{"shop": all, "bank": some},
				Address: "127.0.0.1:0", Log: zaptest.NewLogger(t)})
			if err != nil {
				t.Fatal(err)
			}
			defer func() { _ = server.listener.Close() }()

			server.cert.current.Store(&keyPair{ca: []byte("ca")})
			for range 3 {
				server.announce(t.Context(), row.namespace)
			}

			writes := 0
			for _, a := range client.Actions() {
				if a.GetVerb() != "get" {
					writes++
				}
			}

			if writes != row.writes {
				t.Errorf("%d writes, want %d: %v", writes, row.writes, client.Actions())
			}
		})
	}
}

// An announced policy that never appears is waited for only once.
func TestAwaitAnnounced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTestServer(staticPolicies{})
		s.expectPolicy("shop", time.Now())
		for i, want := range []time.Duration{policyCacheTimeout, 0} {
			start := time.Now()
			s.awaitAnnounced(t.Context(), "shop")
			if time.Since(start) != want {
				t.Errorf("pod %d waited %s, want %s", i, time.Since(start), want)
			}
		}
	})
}

// A pod also waits for a policy that was announced to another replica, but only once if none appears.
func TestAwaitAnnounced_OtherReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		policies := &mutablePolicies{policies: staticPolicies{}}
		s := newTestServer(policies)
		waited := func(namespace string) time.Duration {
			start := time.Now()
			s.awaitAnnounced(t.Context(), namespace)
			return time.Since(start)
		}

		time.AfterFunc(20*time.Millisecond, func() { policies.add("shop", policySet(v1alpha1.OffloadPolicySpec{})) })
		if got := waited("shop"); got < 20*time.Millisecond || got > 50*time.Millisecond {
			t.Errorf("waited %s for a policy that came after 20 ms", got)
		}

		first := waited("gone")
		second := waited("gone")
		if first != policyCacheTimeout || second != 0 {
			t.Errorf("without a policy pods waited %s and %s, want %s and none", first, second, policyCacheTimeout)
		}
	})
}

// mutablePolicies is an implementation of Policies that a test can add to.
type mutablePolicies struct {
	mu       sync.Mutex
	policies staticPolicies // guarded by mu
}

func (g *mutablePolicies) add(namespace string, s policy.Set) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.policies[namespace] = s
}

func (g *mutablePolicies) Synced() bool { return true }

func (g *mutablePolicies) Set(namespace string) policy.Set {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.policies[namespace]
}

func (g *mutablePolicies) Governed() map[string]policy.Set {
	g.mu.Lock()
	defer g.mu.Unlock()
	return maps.Clone(g.policies)
}

func (g *mutablePolicies) Notify(func(namespace string)) func() { return func() {} }

// A draining server still responds, and closes the connection so that no later request is lost on it.
func TestDrain(t *testing.T) {
	s := newTestServer(staticPolicies{"shop": policySet(v1alpha1.OffloadPolicySpec{})})
	server := httptest.NewServer(http.HandlerFunc(s.handle))
	defer server.Close()

	for _, draining := range []bool{false, true} {
		if draining {
			s.Drain()
		}

		recorder, err := server.Client().Post(server.URL+steerPath, "application/json",
			bytes.NewReader(podReview(t, "shop", admissionv1.Create, &corev1.Pod{})))
		if err != nil {
			t.Fatal(err)
		}

		_ = recorder.Body.Close()
		if recorder.StatusCode != http.StatusOK || recorder.Close != draining {
			t.Errorf("draining %t: status %s, connection closed: %t", draining, recorder.Status, recorder.Close)
		}
	}
}

// A pod whose policy is unreadable and has failurePolicy Fail is rejected with the reason.
func TestReview_Unsteerable(t *testing.T) {
	for failure, allowed := range map[v1alpha1.FailurePolicy]bool{v1alpha1.FailurePolicyFail: false, v1alpha1.FailurePolicyIgnore: true} {
		t.Run(string(failure), func(t *testing.T) {
			p := &v1alpha1.OffloadPolicy{ObjectMeta: metav1.ObjectMeta{Name: "typo"}, Spec: v1alpha1.OffloadPolicySpec{FailurePolicy: failure}}
			if err := v1alpha1.SetUnreadable(p, map[string]string{"spec.burst.after": `"1d" is not a duration`}); err != nil {
				t.Fatal(err)
			}

			recorder := httptest.NewRecorder()
			newTestServer(staticPolicies{"shop": policy.NewSet([]*v1alpha1.OffloadPolicy{p}, nil)}).handle(recorder,
				httptest.NewRequest(http.MethodPost, steerPath, bytes.NewReader(podReview(t, "shop", admissionv1.Create, &corev1.Pod{}))))
			var got admissionv1.AdmissionReview
			if err := json.Unmarshal(recorder.Body.Bytes(), &got); err != nil || got.Response == nil {
				t.Fatalf("code %d: %v", recorder.Code, err)
			}
			if got.Response.Allowed != allowed || len(got.Response.Patch) > 0 ||
				(!allowed && !strings.Contains(got.Response.Result.Message, `"1d" is not a duration`)) {
				t.Errorf("failurePolicy %s: %+v", failure, got.Response)
			}
		})
	}
}

func TestReview_BadRequests(t *testing.T) {
	for name, row := range map[string]struct {
		policies staticPolicies
		body     string
		want     int
	}{
		"policies not synced": {nil, "{}", http.StatusServiceUnavailable},
		"not a review":        {staticPolicies{}, "hello", http.StatusBadRequest},
		"no request":          {staticPolicies{}, "{}", http.StatusBadRequest},
		"body too large":      {staticPolicies{}, `{"x":"` + strings.Repeat("x", maxReviewBytes) + `"}`, http.StatusBadRequest},
	} {
		t.Run(name, func(t *testing.T) {
			recorder := httptest.NewRecorder()
			newTestServer(row.policies).handle(recorder, httptest.NewRequest(http.MethodPost, steerPath, bytes.NewReader([]byte(row.body))))
			if recorder.Code != row.want {
				t.Errorf("code %d, want %d", recorder.Code, row.want)
			}
		})
	}
}

// The webhooks match exactly the pods that policies or Migrations select.
func TestRegister(t *testing.T) {
	encoders := v1alpha1.OffloadPolicySpec{FailurePolicy: v1alpha1.FailurePolicyFail,
		PodSelector: metav1.LabelSelector{MatchLabels: map[string]string{"app": "encoder"}}}
	client := informertest.NewClientset(&admissionregistrationv1.MutatingWebhookConfiguration{ObjectMeta: metav1.ObjectMeta{Name: v1alpha1.WebhookName}})
	policies := staticPolicies{
		"shop": policySet(v1alpha1.OffloadPolicySpec{}), "blog": policySet(v1alpha1.OffloadPolicySpec{}),
		"bank": policySet(v1alpha1.OffloadPolicySpec{FailurePolicy: v1alpha1.FailurePolicyFail}), "moves": migrationSet(0),
		"media": policySet(encoders), "press": policySet(encoders),
	}

	server, err := New(Config{Client: client, Policies: policies, Address: "127.0.0.1:0", Log: zaptest.NewLogger(t)})
	if err != nil {
		t.Fatal(err)
	}

	server.cert.current.Store(&keyPair{ca: []byte("ca")})
	before, err := server.applyConfig(t.Context(), appliedConfig{})
	if err != nil {
		t.Fatal(err)
	}

	got, err := client.AdmissionregistrationV1().MutatingWebhookConfigurations().Get(t.Context(), v1alpha1.WebhookName, metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}

	matched := map[string]string{}
	for _, w := range got.Webhooks[1:] { // the first one is the policy webhook
		pods, err := metav1.LabelSelectorAsSelector(w.ObjectSelector)
		if err != nil {
			t.Fatal(err)
		}
		if w.ObjectSelector == nil {
			pods = labels.Everything()
		}
		matched[string(*w.FailurePolicy)+" "+pods.String()] = strings.Join(w.NamespaceSelector.MatchExpressions[0].Values, " ")
	}

	want := map[string]string{"Ignore ": "blog moves shop", "Fail ": "bank", "Fail app in (encoder)": "media press"}
	if diff := cmp.Diff(want, matched); diff != "" {
		t.Error(diff)
	}

	writes := len(client.Actions())
	if again, err := server.applyConfig(t.Context(), before); err != nil || again != before || len(client.Actions()) != writes {
		t.Errorf("registered again: %v", err)
	}
}

// There are at most maxPodWebhooks. Selectors of webhooks that fail open are dropped first.
func TestPodMatches(t *testing.T) {
	setFor := func(i int, failure v1alpha1.FailurePolicy) policy.Set {
		return policySet(v1alpha1.OffloadPolicySpec{FailurePolicy: failure,
			PodSelector: metav1.LabelSelector{MatchLabels: map[string]string{"app": fmt.Sprint(i)}}})
	}
	for name, row := range map[string]struct{ ignore, fail, want, labelled int }{
		"none": {0, 0, 0, 0}, "few": {3, 2, 5, 5}, "many that fail open": {maxPodWebhooks, 2, 3, 2},
		"many that fail closed": {1, maxPodWebhooks + 1, 2, 0},
	} {
		t.Run(name, func(t *testing.T) {
			policies := staticPolicies{}
			for i := range row.ignore {
				policies[fmt.Sprint("a", i)] = setFor(i, v1alpha1.FailurePolicyIgnore)
			}

			for i := range row.fail {
				policies[fmt.Sprint("b", i)] = setFor(i, v1alpha1.FailurePolicyFail)
			}

			got := newTestServer(policies).podMatches(time.Now())
			labelled := 0
			namespaces := 0
			for _, q := range got {
				namespaces += len(q.namespaces)
				if len(q.pods) > 0 {
					labelled++
				}
			}

			if len(got) != row.want || labelled != row.labelled || namespaces != len(policies) {
				t.Errorf("%d webhooks, %d of them with a pod selector, cover %d of %d namespaces", len(got), labelled,
					namespaces, len(policies))
			}
		})
	}
}

func TestNew_BadURL(t *testing.T) {
	for _, url := range []string{"http://192.0.2.1:9443", "https://", "::"} {
		if _, err := New(Config{Client: informertest.NewClientset(), Policies: staticPolicies{}, Address: "127.0.0.1:0",
			URL: url}); err == nil {
			t.Errorf("%q was accepted", url)
		}
	}
}
