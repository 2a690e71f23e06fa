//go:build linux

package scenario

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	admissionregistrationv1 "k8s.io/api/admissionregistration/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// refusal is one thing that a provider refuses.
type refusal struct {
	name   string // of the pod
	reason string // of condition and Event
	words  string // of the provider, in both
	change func(*corev1.Pod)
	cause  func(s *scenario, remote string)
	heal   func(s *scenario, remote string)
	undone bool // a spillwayd that starts puts back what heal changed, and other tests restart it
}

// looked is how long the test counts attempts at least.
func looked() time.Duration { return framework.Times(10*time.Second, 35*time.Second) }

// retryInterval is the time between two attempts to create an object that the provider refuses.
const retryInterval = 30 * time.Second

// refusals are what a provider refuses pods for. "Name taken" is TestForeignPod.
func refusals() []refusal {
	return []refusal{
		{
			name: "quota", reason: "RefusedByProvider", words: "exceeded quota",
			change: func(pod *corev1.Pod) {
				pod.Spec.Containers[0].Resources.Requests[corev1.ResourceMemory] = resource.MustParse("1Gi")
			},
			cause: func(s *scenario, remote string) {
				_, err := s.provider.Kube.CoreV1().ResourceQuotas(remote).Create(s.ctx, &corev1.ResourceQuota{
					ObjectMeta: metav1.ObjectMeta{Name: "narrow"},
					Spec:       corev1.ResourceQuotaSpec{Hard: corev1.ResourceList{corev1.ResourceRequestsMemory: resource.MustParse("512Mi")}},
				}, metav1.CreateOptions{})
				s.check(err)
			},
			heal: func(s *scenario, remote string) {
				s.check(s.provider.Kube.CoreV1().ResourceQuotas(remote).Delete(s.ctx, "narrow", metav1.DeleteOptions{}))
			},
		},
		{
			name: "security", reason: "RefusedByProvider", words: "violates PodSecurity", undone: true,
			change: func(pod *corev1.Pod) {
				pod.Spec.Containers[0].SecurityContext = &corev1.SecurityContext{Privileged: ptr.To(true)}
			},
			heal: func(s *scenario, remote string) {
				_, err := s.provider.Kube.CoreV1().Namespaces().Patch(s.ctx, remote, types.MergePatchType,
					[]byte(`{"metadata":{"labels":{"pod-security.kubernetes.io/enforce":"privileged"}}}`), metav1.PatchOptions{})
				s.check(err)
			},
		},
		{
			name: "admission", reason: "RefusedByProvider", words: "not on a Monday",
			change: func(pod *corev1.Pod) { pod.Labels["monday"] = "yes" },
			cause:  func(s *scenario, remote string) { s.denyMondays(remote) },
			heal: func(s *scenario, _ string) {
				s.check(s.provider.Kube.AdmissionregistrationV1().ValidatingAdmissionPolicyBindings().Delete(s.ctx, "monday", metav1.DeleteOptions{}))
			},
		},
		{
			name: "large", reason: "RefusedByProvider", words: "Too long",
			change: func(pod *corev1.Pod) { // what Spillway writes on the twin no longer finds room
				pod.Annotations = map[string]string{"big": strings.Repeat("x", 256<<10-50)}
			},
			heal: func(s *scenario, _ string) {
				_, err := s.consumer.Kube.CoreV1().Pods(s.ns).Patch(s.ctx, "large", types.MergePatchType,
					[]byte(`{"metadata":{"annotations":{"big":"small"}}}`), metav1.PatchOptions{})
				s.check(err)
			},
		},
	}
}

// denyMondays makes an admission policy of the provider that refuses some pods of a namespace.
func (s *scenario) denyMondays(namespace string) {
	s.Helper()
	api, only := s.provider.Kube.AdmissionregistrationV1(), &admissionregistrationv1.MatchResources{
		NamespaceSelector: &metav1.LabelSelector{MatchLabels: map[string]string{corev1.LabelMetadataName: namespace}}}
	_, err := api.ValidatingAdmissionPolicies().Create(s.ctx, &admissionregistrationv1.ValidatingAdmissionPolicy{
		ObjectMeta: metav1.ObjectMeta{Name: "monday"},
		Spec: admissionregistrationv1.ValidatingAdmissionPolicySpec{
			MatchConstraints: &admissionregistrationv1.MatchResources{ResourceRules: []admissionregistrationv1.NamedRuleWithOperations{{
				RuleWithOperations: admissionregistrationv1.RuleWithOperations{
					Operations: []admissionregistrationv1.OperationType{admissionregistrationv1.Create},
					Rule:       admissionregistrationv1.Rule{APIGroups: []string{""}, APIVersions: []string{"v1"}, Resources: []string{"pods"}},
				}}}},
			Validations: []admissionregistrationv1.Validation{{
				Expression: "!has(object.metadata.labels) || !('monday' in object.metadata.labels)", Message: "not on a Monday"}},
		},
	}, metav1.CreateOptions{})
	s.check(err)
	_, err = api.ValidatingAdmissionPolicyBindings().Create(s.ctx, &admissionregistrationv1.ValidatingAdmissionPolicyBinding{
		ObjectMeta: metav1.ObjectMeta{Name: "monday"},
		Spec: admissionregistrationv1.ValidatingAdmissionPolicyBindingSpec{
			PolicyName: "monday", MatchResources: only,
			ValidationActions: []admissionregistrationv1.ValidationAction{admissionregistrationv1.Deny},
		},
	}, metav1.CreateOptions{})
	s.check(err)
	s.Cleanup(func() {
		s.check(api.ValidatingAdmissionPolicies().Delete(s.ctx, "monday", metav1.DeleteOptions{}))
	})
	probe := s.inventedTwin("probe", s.consumer.id) // else it would be refused for what it lacks
	probe.Labels["monday"] = "yes"
	s.eventually(soon, "the provider refuses Mondays", func(ctx context.Context) error {
		_, err := s.provider.Kube.CoreV1().Pods(namespace).Create(ctx, probe, metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}})
		if err == nil || !strings.Contains(err.Error(), "not on a Monday") {
			return fmt.Errorf("not yet: %v", err)
		}
		return nil
	})
}

// serviceFollows makes a Service and waits until the provider has it.
func (s *scenario) serviceFollows(remote string) {
	s.Helper()
	_, err := s.consumer.Kube.CoreV1().Services(s.ns).Create(s.ctx, &corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: "first"},
		Spec: corev1.ServiceSpec{Ports: []corev1.ServicePort{{Port: 80}}}}, metav1.CreateOptions{})
	s.check(err)
	s.eventually(soon, "a Service follows", func(ctx context.Context) error {
		_, err := s.provider.Kube.CoreV1().Services(remote).Get(ctx, "first", getOptions())
		return err
	})
}

// TestRefusals: whatever the provider refuses is visible at home as a condition and one Event with the provider's words, is tried again
// every 30 s and no sooner, and heals by itself.
func TestRefusals(t *testing.T) {
	s := begin(t)
	remote := s.tenantNamespace(s.ns)
	rows := refusals()
	for _, r := range rows {
		if r.cause != nil {
			r.cause(s, remote)
		}
	}
	s.serviceFollows(remote) // from then on it is known which addresses Services have there
	begun := time.Now()
	tried := s.countWrites(s.provider, "spillwayd")
	for _, r := range rows {
		s.create(s.remotePod(r.name, r.change))
	}
	for _, r := range rows {
		s.eventually(soon, r.name+": the user is told", func(ctx context.Context) error { return s.told(ctx, r) })
	}
	s.foreignService(remote)
	framework.Pass(s, looked())
	writes, err := tried.read(s.ctx)
	s.check(err)
	elapsed := time.Since(begun)
	attempts := 1 + int64(elapsed/retryInterval)
	s.Logf("writes at the provider in %s: %v", elapsed.Round(time.Second), writes)
	if n, most := writes["create pods"], attempts*int64(len(rows)); n > most {
		s.Errorf("%d attempts to make %d pods, want at most %d", n, len(rows), most)
	}
	if n := writes["create services"]; n > attempts {
		s.Errorf("%d attempts to make a Service, want at most %d", n, attempts)
	}
	for _, r := range rows {
		s.check(s.told(s.ctx, r))
	}
	for _, r := range rows {
		r.heal(s, remote)
	}
	s.check(s.provider.Kube.CoreV1().Services(remote).Delete(s.ctx, "taken", metav1.DeleteOptions{}))
	for _, r := range rows {
		s.eventually(slow, r.name+": it runs", func(ctx context.Context) error {
			pod, err := s.local(ctx, r.name)
			if err == nil {
				err = ready(pod)
			}
			if err != nil && r.undone {
				r.heal(s, remote)
			}
			return err
		})
	}
	s.eventually(slow, "the Service follows", func(ctx context.Context) error {
		svc, err := s.provider.Kube.CoreV1().Services(remote).Get(ctx, "taken", getOptions())
		if err == nil && svc.Annotations["spillway.dev/origin-uid"] == "" {
			err = errors.New("it is not ours")
		}
		return err
	})
}

// told says why home does not tell of a refusal as it should: a condition, and one Event.
func (s *scenario) told(ctx context.Context, r refusal) error {
	if err := s.refused(ctx, r.name, r.reason); err != nil {
		return err
	}
	pod, err := s.local(ctx, r.name)
	if err != nil {
		return err
	}
	if c := condition(pod, "spillway.dev/Offloaded"); !strings.Contains(c.Message, r.words) {
		return fmt.Errorf("the condition says %q, not the provider's %q", c.Message, r.words)
	}
	return s.oneEvent(ctx, "Pod", r.name, r.words)
}

// oneEvent says why there is not exactly one Event about an object with these words, told once.
func (s *scenario) oneEvent(ctx context.Context, kind, name, words string) error {
	events, err := s.consumer.Kube.CoreV1().Events(s.ns).List(ctx, metav1.ListOptions{
		FieldSelector: "involvedObject.kind=" + kind + ",involvedObject.name=" + name + ",type=Warning",
	})
	if err != nil {
		return err
	}
	var said []string
	for _, e := range events.Items {
		if strings.Contains(e.Message, words) {
			said = append(said, fmt.Sprintf("%d × %s: %s", e.Count, e.Reason, e.Message))
		}
	}
	if len(said) != 1 || !strings.HasPrefix(said[0], "1 ×") {
		return fmt.Errorf("%s %s has %d Events: %q", kind, name, len(said), said)
	}
	return nil
}

// foreignService makes a Service at home whose name somebody else has at the provider.
func (s *scenario) foreignService(remote string) {
	s.Helper()
	service := func(namespace string) *corev1.Service {
		return &corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: "taken", Namespace: namespace},
			Spec: corev1.ServiceSpec{Ports: []corev1.ServicePort{{Port: 80}}}}
	}
	_, err := s.provider.Kube.CoreV1().Services(remote).Create(s.ctx, service(remote), metav1.CreateOptions{})
	s.check(err)
	_, err = s.consumer.Kube.CoreV1().Services(s.ns).Create(s.ctx, service(s.ns), metav1.CreateOptions{})
	s.check(err)
	s.eventually(soon, "the Service's owner is told", func(ctx context.Context) error {
		return s.oneEvent(ctx, "Service", "taken", "was not created by Spillway")
	})
}

// TestRefusedForGood: pods that prefer a peer whose rules forbid them run at home after a while, and do not go there again.
func TestRefusedForGood(t *testing.T) {
	s := begin(t)
	seen := s.trail()
	s.refusePods("barred")
	s.requestingWith("barred", 2, "100m", func(spec *corev1.PodSpec) {
		spec.Tolerations = []corev1.Toleration{{Key: v1alpha1.TaintVirtualNode, Operator: corev1.TolerationOpExists}}
		spec.Affinity = &corev1.Affinity{NodeAffinity: &corev1.NodeAffinity{PreferredDuringSchedulingIgnoredDuringExecution: []corev1.PreferredSchedulingTerm{
			{Weight: 100, Preference: corev1.NodeSelectorTerm{MatchExpressions: []corev1.NodeSelectorRequirement{{Key: v1alpha1.LabelPeer, Operator: corev1.NodeSelectorOpExists}}}},
		}}}
	})
	s.eventually(slow, "they run at home", func(context.Context) error { return exactly(seen, "barred", 2, 0) })
	events, err := s.consumer.Kube.CoreV1().Events(s.ns).List(s.ctx, metav1.ListOptions{FieldSelector: "reason=RefusedForGood"})
	s.check(err)
	if len(events.Items) == 0 {
		t.Error("none was ever refused: the test shows nothing")
	}
	if made, _, _ := seen.Count("barred"); made > 4 {
		t.Errorf("%d pods were made for 2", made)
	}
}

// TestWebhookAway: a policy engine of the provider is gone. Pods say so, with its name, and start when it no longer stands in the way.
func TestWebhookAway(t *testing.T) {
	s := begin(t)
	hooks := s.provider.Kube.AdmissionregistrationV1().ValidatingWebhookConfigurations()
	_, err := hooks.Create(s.ctx, &admissionregistrationv1.ValidatingWebhookConfiguration{
		ObjectMeta: metav1.ObjectMeta{Name: "policy-engine"},
		Webhooks: []admissionregistrationv1.ValidatingWebhook{{
			Name: "pods.policy.example", AdmissionReviewVersions: []string{"v1"}, SideEffects: ptr.To(admissionregistrationv1.SideEffectClassNone),
			FailurePolicy:  ptr.To(admissionregistrationv1.Fail),
			ObjectSelector: &metav1.LabelSelector{MatchLabels: map[string]string{"try": "webhook"}},
			Rules: []admissionregistrationv1.RuleWithOperations{{
				Operations: []admissionregistrationv1.OperationType{admissionregistrationv1.Create},
				Rule:       admissionregistrationv1.Rule{APIGroups: []string{""}, APIVersions: []string{"v1"}, Resources: []string{"pods", "configmaps"}},
			}},
			ClientConfig: admissionregistrationv1.WebhookClientConfig{Service: &admissionregistrationv1.ServiceReference{Namespace: "policy", Name: "engine"}},
		}},
	}, metav1.CreateOptions{})
	s.check(err)
	remove := sync.OnceFunc(func() { s.check(hooks.Delete(context.Background(), "policy-engine", metav1.DeleteOptions{})) })
	s.Cleanup(remove)
	_, err = s.consumer.Kube.CoreV1().ConfigMaps(s.ns).Create(s.ctx, &corev1.ConfigMap{
		ObjectMeta: metav1.ObjectMeta{Name: "settings", Labels: map[string]string{"try": "webhook"}}}, metav1.CreateOptions{})
	s.check(err)
	waiting := map[string]func(*corev1.Pod){
		"itself": func(pod *corev1.Pod) { pod.Labels["try"] = "webhook" },
		"for-what-it-reads": func(pod *corev1.Pod) {
			pod.Spec.Volumes = append(pod.Spec.Volumes, corev1.Volume{Name: "s", VolumeSource: corev1.VolumeSource{
				ConfigMap: &corev1.ConfigMapVolumeSource{LocalObjectReference: corev1.LocalObjectReference{Name: "settings"}}}})
		},
	}
	for name, change := range waiting {
		s.create(s.remotePod(name, change))
	}
	for name := range waiting {
		s.eventually(soon, name+": the pod says what it waits for", func(ctx context.Context) error {
			return s.told(ctx, refusal{name: name, reason: "DelayedByProvider", words: "pods.policy.example"})
		})
	}
	remove()
	for name := range waiting {
		s.eventually(slow, name+": it runs", func(ctx context.Context) error { // it is tried again every 30 s at the latest
			pod, err := s.local(ctx, name)
			if err == nil {
				err = ready(pod)
			}
			return err
		})
	}
}
