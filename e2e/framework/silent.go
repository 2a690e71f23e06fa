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

// silentHook is the name of what is registered.
const silentHook = "silent"

// HangPods has a cluster ask somebody about each new pod of a tenant who never answers, until stop.
func HangPods(ctx context.Context, kube kubernetes.Interface) (stop func() error, err error) {
	return hang(ctx, kube, "pods", admissionv1.ValidatingWebhook{ObjectSelector: &metav1.LabelSelector{
		MatchExpressions: []metav1.LabelSelectorRequirement{{Key: v1alpha1.LabelOrigin, Operator: metav1.LabelSelectorOpExists}},
	}})
}

// HangEvictions has a cluster ask the same about each eviction in a namespace, until stop.
func HangEvictions(ctx context.Context, kube kubernetes.Interface, namespace string) (stop func() error, err error) {
	return hang(ctx, kube, "pods/eviction", admissionv1.ValidatingWebhook{NamespaceSelector: &metav1.LabelSelector{
		MatchLabels: map[string]string{corev1.LabelMetadataName: namespace},
	}})
}

// hang registers a webhook, of which only the selectors are given, for what is created of a resource.
func hang(ctx context.Context, kube kubernetes.Interface, resource string, hook admissionv1.ValidatingWebhook) (stop func() error, err error) {
	ended := make(chan struct{})
	server := httptest.NewTLSServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		select {
		case <-r.Context().Done():
		case <-ended:
		}
	}))
	hooks := kube.AdmissionregistrationV1().ValidatingWebhookConfigurations()
	stop = func() error {
		err := hooks.Delete(context.WithoutCancel(ctx), silentHook, metav1.DeleteOptions{})
		close(ended)
		server.Close()
		return err
	}
	authority := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	hook.Name, hook.AdmissionReviewVersions, hook.SideEffects = "silent.example.com", []string{"v1"}, ptr.To(admissionv1.SideEffectClassNone)
	hook.TimeoutSeconds, hook.FailurePolicy = ptr.To[int32](30), ptr.To(admissionv1.Fail)
	hook.ClientConfig = admissionv1.WebhookClientConfig{URL: ptr.To(server.URL + "/"), CABundle: authority}
	hook.Rules = []admissionv1.RuleWithOperations{{
		Operations: []admissionv1.OperationType{admissionv1.Create},
		Rule:       admissionv1.Rule{APIGroups: []string{""}, APIVersions: []string{"v1"}, Resources: []string{resource}},
	}}
	_, err = hooks.Create(ctx, &admissionv1.ValidatingWebhookConfiguration{
		ObjectMeta: metav1.ObjectMeta{Name: silentHook}, Webhooks: []admissionv1.ValidatingWebhook{hook},
	}, metav1.CreateOptions{})
	return stop, err
}
