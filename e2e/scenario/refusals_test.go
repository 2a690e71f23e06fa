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

// rejectionCase is one reason for a provider to reject a pod.
type rejectionCase struct {
	name       string // the pod's name
	reason     string // reason of the condition and the Event
	message    string // part of the provider's message, expected in both
	mutate     func(*corev1.Pod)
	setup      func(s *scenario, remote string)
	fix        func(s *scenario, remote string)
	reapplyFix bool // a starting spillwayd reverts the fix, and other tests restart spillwayd
}

// observationWindow is the minimum time for which the test counts attempts.
func observationWindow() time.Duration { return framework.ShortOrLong(10*time.Second, 35*time.Second) }

// retryInterval is the time between two attempts to create an object that the provider refuses.
const retryInterval = 30 * time.Second

// rejectionCases returns the cases of TestRefusals. TestForeignPod covers name conflicts.
func rejectionCases() []rejectionCase {
	return []rejectionCase{
		{
			name: "quota", reason: "RefusedByProvider", message: "exceeded quota",
			mutate: func(pod *corev1.Pod) {
				pod.Spec.Containers[0].Resources.Requests[corev1.ResourceMemory] = resource.MustParse("1Gi")
			},
			setup: func(s *scenario, remote string) {
				_, err := s.provider.Kube.CoreV1().ResourceQuotas(remote).Create(s.ctx, &corev1.ResourceQuota{
					ObjectMeta: metav1.ObjectMeta{Name: "narrow"},
					Spec:       corev1.ResourceQuotaSpec{Hard: corev1.ResourceList{corev1.ResourceRequestsMemory: resource.MustParse("512Mi")}},
				}, metav1.CreateOptions{})
				s.must(err)
			},
			fix: func(s *scenario, remote string) {
				s.must(s.provider.Kube.CoreV1().ResourceQuotas(remote).Delete(s.ctx, "narrow", metav1.DeleteOptions{}))
			},
		},
		{
			name: "security", reason: "RefusedByProvider", message: "violates PodSecurity", reapplyFix: true,
			mutate: func(pod *corev1.Pod) {
				pod.Spec.Containers[0].SecurityContext = &corev1.SecurityContext{Privileged: ptr.To(true)}
			},
			fix: func(s *scenario, remote string) {
				_, err := s.provider.Kube.CoreV1().Namespaces().Patch(s.ctx, remote, types.MergePatchType,
					[]byte(`{"metadata":{"labels":{"pod-security.kubernetes.io/enforce":"privileged"}}}`), metav1.PatchOptions{})
				s.must(err)
			},
		},
		{
			name: "admission", reason: "RefusedByProvider", message: "not on a Monday",
			mutate: func(pod *corev1.Pod) { pod.Labels["monday"] = "yes" },
			setup:  func(s *scenario, remote string) { s.denyMondays(remote) },
			fix: func(s *scenario, _ string) {
				s.must(s.provider.Kube.AdmissionregistrationV1().ValidatingAdmissionPolicyBindings().Delete(s.ctx,
					"monday", metav1.DeleteOptions{}))
			},
		},
		{
			name: "large", reason: "RefusedByProvider", message: "Too long",
			mutate: func(pod *corev1.Pod) { // leaves no space for the twin's own annotations
				pod.Annotations = map[string]string{"big": strings.Repeat("x", 256<<10-50)}
			},
			fix: func(s *scenario, _ string) {
				_, err := s.consumer.Kube.CoreV1().Pods(s.ns).Patch(s.ctx, "large", types.MergePatchType,
					[]byte(`{"metadata":{"annotations":{"big":"small"}}}`), metav1.PatchOptions{})
				s.must(err)
			},
		},
	}
}

// denyMondays creates an admission policy in the provider that rejects pods with the label "monday" in a namespace.
func (s *scenario) denyMondays(namespace string) {
	s.Helper()
	only := &admissionregistrationv1.MatchResources{
		NamespaceSelector: &metav1.LabelSelector{MatchLabels: map[string]string{corev1.LabelMetadataName: namespace}}}
	s.validatePods("monday", admissionregistrationv1.Create, only, admissionregistrationv1.Validation{
		Expression: "!has(object.metadata.labels) || !('monday' in object.metadata.labels)", Message: "not on a Monday"})

	probe := s.fakeTwin("probe", s.consumer.id) // a plain pod would be rejected for missing fields
	probe.Labels["monday"] = "yes"
	s.eventually(shortTimeout, "the admission policy takes effect", func(ctx context.Context) error {
		_, err := s.provider.Kube.CoreV1().Pods(namespace).Create(ctx, probe, metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}})
		if err == nil || !strings.Contains(err.Error(), "not on a Monday") {
			return fmt.Errorf("not yet: %v", err)
		}
		return nil
	})
}

// reflectService creates a Service and waits until it exists in the provider.
func (s *scenario) reflectService(remote string) {
	s.Helper()
	_, err := s.consumer.Kube.CoreV1().Services(s.ns).Create(s.ctx, &corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: "first"},
		Spec: corev1.ServiceSpec{Ports: []corev1.ServicePort{{Port: 80}}}}, metav1.CreateOptions{})
	s.must(err)
	s.eventually(shortTimeout, "a Service is reflected", func(ctx context.Context) error {
		_, err := s.provider.Kube.CoreV1().Services(remote).Get(ctx, "first", getOptions())
		return err
	})
}

// TestRefusals verifies that each rejection by the provider appears at home as a condition and one Event with the
// provider's message, is retried at most every 30 s, and resolves once its cause is removed.
func TestRefusals(t *testing.T) {
	s := newScenario(t)
	remote := s.awaitTenantNamespace(s.ns)
	rows := rejectionCases()
	for _, r := range rows {
		if r.setup != nil {
			r.setup(s, remote)
		}
	}

	s.reflectService(remote) // lets spillwayd discover the provider's Service CIDR
	start := time.Now()
	providerWrites := s.countWrites(s.provider, "spillwayd")
	for _, r := range rows {
		s.createPod(s.remotePod(r.name, r.mutate))
	}

	for _, r := range rows {
		s.eventually(shortTimeout, r.name+": the rejection is reported",
			func(ctx context.Context) error { return s.checkRejectionReported(ctx, r) })
	}

	s.createConflictingService(remote)
	framework.Sleep(s, observationWindow())
	writes, err := providerWrites.read(s.ctx)
	s.must(err)
	elapsed := time.Since(start)
	attempts := 1 + int64(elapsed/retryInterval)
	s.Logf("writes at the provider in %s: %v", elapsed.Round(time.Second), writes)

	n := writes["create pods"]
	limit := attempts * int64(len(rows))
	if n > limit {
		s.Errorf("%d attempts to create %d pods, want at most %d", n, len(rows), limit)
	}
	if n := writes["create services"]; n > attempts {
		s.Errorf("%d attempts to create a Service, want at most %d", n, attempts)
	}

	for _, r := range rows {
		s.must(s.checkRejectionReported(s.ctx, r))
	}

	for _, r := range rows {
		r.fix(s, remote)
	}

	s.must(s.provider.Kube.CoreV1().Services(remote).Delete(s.ctx, "taken", metav1.DeleteOptions{}))
	for _, r := range rows {
		s.eventually(longTimeout, r.name+": the pod runs", func(ctx context.Context) error {
			pod, err := s.getPod(ctx, r.name)
			if err == nil {
				err = checkReady(pod)
			}
			if err != nil && r.reapplyFix {
				r.fix(s, remote)
			}
			return err
		})
	}

	s.eventually(longTimeout, "the Service is reflected", func(ctx context.Context) error {
		svc, err := s.provider.Kube.CoreV1().Services(remote).Get(ctx, "taken", getOptions())
		if err == nil && svc.Annotations["spillway.dev/origin-uid"] == "" {
			err = errors.New("it was not created by Spillway")
		}
		return err
	})
}

// checkRejectionReported returns an error unless home reports a rejection with a condition and one Event.
func (s *scenario) checkRejectionReported(ctx context.Context, r rejectionCase) error {
	if err := s.checkNotOffloaded(ctx, r.name, r.reason); err != nil {
		return err
	}

	pod, err := s.getPod(ctx, r.name)
	if err != nil {
		return err
	}
	if c := findCondition(pod, "spillway.dev/Offloaded"); !strings.Contains(c.Message, r.message) {
		return fmt.Errorf("the condition's message is %q, want the provider's %q", c.Message, r.message)
	}
	return s.checkSingleEvent(ctx, "Pod", r.name, r.message)
}

// checkSingleEvent returns an error unless an object has exactly one Warning Event that contains substring, with a
// count of 1.
func (s *scenario) checkSingleEvent(ctx context.Context, kind, name, substring string) error {
	events, err := s.consumer.Kube.CoreV1().Events(s.ns).List(ctx, metav1.ListOptions{
		FieldSelector: "involvedObject.kind=" + kind + ",involvedObject.name=" + name + ",type=Warning",
	})
	if err != nil {
		return err
	}

	var matches []string
	for _, e := range events.Items {
		if strings.Contains(e.Message, substring) {
			matches = append(matches, fmt.Sprintf("%d × %s: %s", e.Count, e.Reason, e.Message))
		}
	}

	if len(matches) != 1 || !strings.HasPrefix(matches[0], "1 ×") {
		return fmt.Errorf("%s %s has %d Events: %q", kind, name, len(matches), matches)
	}
	return nil
}

// createConflictingService creates a Service at home whose name is already taken in the provider.
func (s *scenario) createConflictingService(remote string) {
	s.Helper()
	service := func(namespace string) *corev1.Service {
		return &corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: "taken", Namespace: namespace},
			Spec: corev1.ServiceSpec{Ports: []corev1.ServicePort{{Port: 80}}}}
	}
	_, err := s.provider.Kube.CoreV1().Services(remote).Create(s.ctx, service(remote), metav1.CreateOptions{})
	s.must(err)
	_, err = s.consumer.Kube.CoreV1().Services(s.ns).Create(s.ctx, service(s.ns), metav1.CreateOptions{})
	s.must(err)
	s.eventually(shortTimeout, "the Service has an Event", func(ctx context.Context) error {
		return s.checkSingleEvent(ctx, "Service", "taken", "was not created by Spillway")
	})
}

// TestPermanentRejection verifies that pods that prefer a peer whose admission rejects them eventually run at home, and
// are not sent to that peer again.
func TestPermanentRejection(t *testing.T) {
	s := newScenario(t)
	history := s.trackPods()
	s.rejectPods("barred")
	s.createSizedDeploymentWith("barred", 2, "100m", func(spec *corev1.PodSpec) {
		spec.Tolerations = []corev1.Toleration{{Key: v1alpha1.TaintVirtualNode, Operator: corev1.TolerationOpExists}}
		spec.Affinity = &corev1.Affinity{NodeAffinity: &corev1.NodeAffinity{PreferredDuringSchedulingIgnoredDuringExecution: []corev1.PreferredSchedulingTerm{
			{Weight: 100, Preference: corev1.NodeSelectorTerm{MatchExpressions: []corev1.NodeSelectorRequirement{{Key: v1alpha1.LabelPeer,
				Operator: corev1.NodeSelectorOpExists}}}},
		}}}
	})

	s.eventually(longTimeout, "the pods run at home", func(context.Context) error { return checkPlacement(history, "barred", 2, 0) })
	events, err := s.consumer.Kube.CoreV1().Events(s.ns).List(s.ctx, metav1.ListOptions{FieldSelector: "reason=RefusedForGood"})
	s.must(err)
	if len(events.Items) == 0 {
		t.Error("no pod was rejected, so the test proves nothing")
	}
	if created, _, _ := history.Count("barred"); created > 4 {
		t.Errorf("%d pods were created for 2 replicas", created)
	}
}

// TestProviderWebhookUnavailable verifies that pods report an unavailable webhook of the provider by name, and start
// once it is removed.
func TestProviderWebhookUnavailable(t *testing.T) {
	s := newScenario(t)
	hooks := s.provider.Kube.AdmissionregistrationV1().ValidatingWebhookConfigurations()
	_, err := hooks.Create(s.ctx, &admissionregistrationv1.ValidatingWebhookConfiguration{
		ObjectMeta: metav1.ObjectMeta{Name: "policy-engine"},
		Webhooks: []admissionregistrationv1.ValidatingWebhook{{
			Name: "pods.policy.example", AdmissionReviewVersions: []string{"v1"},
			SideEffects:    ptr.To(admissionregistrationv1.SideEffectClassNone),
			FailurePolicy:  ptr.To(admissionregistrationv1.Fail),
			ObjectSelector: &metav1.LabelSelector{MatchLabels: map[string]string{"try": "webhook"}},
			Rules: []admissionregistrationv1.RuleWithOperations{{
				Operations: []admissionregistrationv1.OperationType{admissionregistrationv1.Create},
				Rule: admissionregistrationv1.Rule{APIGroups: []string{""}, APIVersions: []string{"v1"},
					Resources: []string{"pods", "configmaps"}},
			}},
			ClientConfig: admissionregistrationv1.WebhookClientConfig{Service: &admissionregistrationv1.ServiceReference{Namespace: "policy", Name: "engine"}},
		}},
	}, metav1.CreateOptions{})
	s.must(err)

	remove := sync.OnceFunc(func() { s.must(hooks.Delete(context.Background(), "policy-engine", metav1.DeleteOptions{})) })
	s.Cleanup(remove)
	_, err = s.consumer.Kube.CoreV1().ConfigMaps(s.ns).Create(s.ctx, &corev1.ConfigMap{
		ObjectMeta: metav1.ObjectMeta{Name: "settings", Labels: map[string]string{"try": "webhook"}}}, metav1.CreateOptions{})
	s.must(err)

	waiting := map[string]func(*corev1.Pod){
		"itself": func(pod *corev1.Pod) { pod.Labels["try"] = "webhook" },
		"for-what-it-reads": func(pod *corev1.Pod) {
			pod.Spec.Volumes = append(pod.Spec.Volumes, corev1.Volume{Name: "s", VolumeSource: corev1.VolumeSource{
				ConfigMap: &corev1.ConfigMapVolumeSource{LocalObjectReference: corev1.LocalObjectReference{Name: "settings"}}}})
		},
	}

	for name, mutate := range waiting {
		s.createPod(s.remotePod(name, mutate))
	}

	for name := range waiting {
		s.eventually(shortTimeout, name+": the pod reports the webhook", func(ctx context.Context) error {
			return s.checkRejectionReported(ctx, rejectionCase{name: name, reason: "DelayedByProvider", message: "pods.policy.example"})
		})
	}

	remove()
	for name := range waiting {
		s.eventually(longTimeout, name+": the pod runs", func(ctx context.Context) error { // retried at least every 30 s
			pod, err := s.getPod(ctx, name)
			if err == nil {
				err = checkReady(pod)
			}
			return err
		})
	}
}
