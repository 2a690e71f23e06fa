//go:build linux

package framework

import (
	"context"
	"encoding/pem"
	"net/http"
	"net/http/httptest"

	admissionv1 "k8s.io/api/admissionregistration/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// hangingWebhookName is the name of the ValidatingWebhookConfiguration.
const hangingWebhookName = "silent"

// HangPods registers an admission webhook that never responds for new tenant pods, until stop is called.
func HangPods(ctx context.Context, kube kubernetes.Interface) (stop func() error, err error) {
	return registerHangingWebhook(ctx, kube, "pods", admissionv1.ValidatingWebhook{ObjectSelector: &metav1.LabelSelector{
		MatchExpressions: []metav1.LabelSelectorRequirement{{Key: v1alpha1.LabelOrigin, Operator: metav1.LabelSelectorOpExists}},
	}})
}

// HangEvictions registers an admission webhook that never responds for evictions in a namespace, until stop is called.
func HangEvictions(ctx context.Context, kube kubernetes.Interface, namespace string) (stop func() error, err error) {
	return registerHangingWebhook(ctx, kube, "pods/eviction", admissionv1.ValidatingWebhook{NamespaceSelector: &metav1.LabelSelector{
		MatchLabels: map[string]string{corev1.LabelMetadataName: namespace},
	}})
}

// registerHangingWebhook registers a webhook that blocks create requests for resource. The caller sets only the
// selectors of hook.
func registerHangingWebhook(ctx context.Context, kube kubernetes.Interface, resource string,
	hook admissionv1.ValidatingWebhook) (stop func() error, err error) {
	stopped := make(chan struct{})
	server := httptest.NewTLSServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		select {
		case <-r.Context().Done():
		case <-stopped:
		}
	}))

	hooks := kube.AdmissionregistrationV1().ValidatingWebhookConfigurations()
	stop = func() error {
		err := hooks.Delete(context.WithoutCancel(ctx), hangingWebhookName, metav1.DeleteOptions{})
		close(stopped)
		server.Close()
		return err
	}

	caBundle := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	hook.Name = "silent.example.com"
	hook.AdmissionReviewVersions = []string{"v1"}
	hook.SideEffects = ptr.To(admissionv1.SideEffectClassNone)
	hook.TimeoutSeconds = ptr.To[int32](30)
	hook.FailurePolicy = ptr.To(admissionv1.Fail)
	hook.ClientConfig = admissionv1.WebhookClientConfig{URL: ptr.To(server.URL + "/"), CABundle: caBundle}
	hook.Rules = []admissionv1.RuleWithOperations{{
		Operations: []admissionv1.OperationType{admissionv1.Create},
		Rule:       admissionv1.Rule{APIGroups: []string{""}, APIVersions: []string{"v1"}, Resources: []string{resource}},
	}}
	_, err = hooks.Create(ctx, &admissionv1.ValidatingWebhookConfiguration{
		ObjectMeta: metav1.ObjectMeta{Name: hangingWebhookName}, Webhooks: []admissionv1.ValidatingWebhook{hook},
	}, metav1.CreateOptions{})
	return stop, err
}
