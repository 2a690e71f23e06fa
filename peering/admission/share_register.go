package admission

import (
	"context"
	"fmt"
	"time"

	"go.uber.org/zap"
	admissionregistrationv1 "k8s.io/api/admissionregistration/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	registrationac "k8s.io/client-go/applyconfigurations/admissionregistration/v1"
	metaac "k8s.io/client-go/applyconfigurations/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	// shareWithin is how long the API server waits for an answer about a pod of a tenant, in seconds. A pod that nobody answers for is let in, so it is
	// longer than many questions take that come at once, on a busy machine.
	shareWithin = 5
	// lendsEvery is how often it is looked whether there are tenants.
	lendsEvery = time.Second
)

// Judge answers the API server's questions about pods of tenants, and has it ask them while there are tenants, until ctx ends. The replica that leads
// runs it. The registration stays.
func (s *Server) Judge(ctx context.Context, shares Shares) {
	s.shares.Store(&shares)
	defer s.shares.Store(nil)
	ticker := time.NewTicker(lendsEvery)
	defer ticker.Stop()
	var before written
	var looked time.Time
	for {
		lends, known := shares.Lends()
		if cert := s.cert.current.Load(); known && cert != nil {
			now := fmt.Sprintf("%t %s %s", lends, cert.shareKey, cert.ca)
			if now != before.what || time.Since(looked) > registerEvery {
				if now != before.what {
					before = written{what: now}
				}
				looked = time.Now()
				var err error
				before.version, err = s.registerShares(ctx, cert, lends, before)
				if err != nil && !apierrors.IsForbidden(err) { // a right that is missing comes with an upgrade
					before = written{}
				}
				if err != nil && lends && ctx.Err() == nil {
					s.cfg.Log.Warn("tenants that start pods in many namespaces at the same moment can exceed their share", zap.Error(err))
				}
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
	}
}

// registerShares makes the API server ask about pods of tenants, or not, unless the registration is as it was left before. That comes with the
// installation and is empty at first.
func (s *Server) registerShares(ctx context.Context, cert *pair, lend bool, before written) (version string, err error) {
	registrations := s.cfg.Client.AdmissionregistrationV1().ValidatingWebhookConfigurations()
	have, err := registrations.Get(ctx, v1alpha1.WebhookName, metav1.GetOptions{})
	if before.stands(have, err) {
		return before.version, nil
	}
	want := registrationac.ValidatingWebhookConfiguration(v1alpha1.WebhookName)
	if lend {
		want.WithWebhooks(s.shareWebhook(cert))
	} else if apierrors.IsNotFound(err) || err == nil && len(have.Webhooks) == 0 {
		return "", nil // who does not lend writes nothing
	}
	have, err = registrations.Apply(ctx, want, metav1.ApplyOptions{FieldManager: v1alpha1.FieldManager, Force: true})
	if err != nil {
		return "", fmt.Errorf("apply ValidatingWebhookConfiguration %s: %w", v1alpha1.WebhookName, err)
	}
	return have.ResourceVersion, nil
}

// shareWebhook asks about pods in namespaces of tenants, as they are about to be stored. Nobody's pod is held up when no answer comes.
func (s *Server) shareWebhook(cert *pair) *registrationac.ValidatingWebhookApplyConfiguration {
	client := registrationac.WebhookClientConfig().WithCABundle(cert.ca...)
	if s.url != nil {
		at := *s.url
		at.Path = sharePath + cert.shareKey
		client.WithURL(at.String())
	} else {
		client.WithService(registrationac.ServiceReference().WithNamespace(v1alpha1.SystemNamespace).WithName(v1alpha1.WebhookName).WithPath(sharePath + cert.shareKey))
	}
	rule := func(operation admissionregistrationv1.OperationType, resource string) *registrationac.RuleWithOperationsApplyConfiguration {
		return registrationac.RuleWithOperations().WithOperations(operation).WithAPIGroups(corev1.GroupName).WithAPIVersions("v1").WithResources(resource)
	}
	return registrationac.ValidatingWebhook().WithName("share.spillway.dev").WithClientConfig(client).
		WithFailurePolicy(admissionregistrationv1.Ignore).WithTimeoutSeconds(shareWithin).WithAdmissionReviewVersions("v1").
		WithSideEffects(admissionregistrationv1.SideEffectClassNoneOnDryRun).
		WithRules(rule(admissionregistrationv1.Create, "pods"), rule(admissionregistrationv1.Update, "pods/resize")).
		WithNamespaceSelector(metaac.LabelSelector().WithMatchExpressions(
			metaac.LabelSelectorRequirement().WithKey(v1alpha1.LabelTenant).WithOperator(metav1.LabelSelectorOpExists),
			metaac.LabelSelectorRequirement().WithKey(v1alpha1.LabelSole).WithOperator(metav1.LabelSelectorOpDoesNotExist)))
}
