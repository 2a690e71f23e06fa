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
	// shareTimeoutSeconds is how long the API server waits for the share webhook. A timeout admits the pod, so it must
	// cover a burst of reviews on a busy machine.
	shareTimeoutSeconds = 5
	// tenantPollInterval is how often EnforceShares checks whether there are tenants.
	tenantPollInterval = time.Second
)

// EnforceShares checks tenant pods against shares until ctx is done, and keeps the share webhook registered while there
// are tenants. Only the leader runs it. It leaves the configuration in place.
func (s *Server) EnforceShares(ctx context.Context, shares Shares) {
	s.shares.Store(&shares)
	defer s.shares.Store(nil)
	ticker := time.NewTicker(tenantPollInterval)
	defer ticker.Stop()

	var last shareRegistration
	for {
		s.syncShareWebhook(ctx, shares, &last)

		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
	}
}

// shareRegistration records the latest attempt to apply the share webhook's configuration.
type shareRegistration struct {
	config   appliedConfig
	syncTime time.Time
}

// syncShareWebhook applies the share webhook's configuration if its inputs have changed or a resync is due.
func (s *Server) syncShareWebhook(ctx context.Context, shares Shares, last *shareRegistration) {
	lends, known := shares.Lends()
	cert := s.cert.current.Load()
	if !known || cert == nil {
		return
	}

	inputs := fmt.Sprintf("%t %s %s", lends, cert.shareKey, cert.ca)
	if inputs != last.config.inputs {
		last.config = appliedConfig{inputs: inputs}
	} else if time.Since(last.syncTime) <= resyncInterval {
		return
	}

	last.syncTime = time.Now()
	var err error
	last.config.resourceVersion, err = s.applyShareConfig(ctx, cert, lends, last.config)
	if err == nil {
		return
	}

	// A missing permission needs an upgrade, so only other errors are retried before the next resync.
	if !apierrors.IsForbidden(err) {
		last.config = appliedConfig{}
	}
	if lends && ctx.Err() == nil {
		s.cfg.Log.Warn("share webhook not registered: tenants that create pods in several namespaces at once can exceed their share", zap.Error(err))
	}
}

// applyShareConfig adds the share webhook to the ValidatingWebhookConfiguration, which is installed empty, or removes
// it. It does nothing if the object is unchanged since the write last.
func (s *Server) applyShareConfig(ctx context.Context, cert *keyPair, hasTenants bool, last appliedConfig) (version string, err error) {
	configs := s.cfg.Client.AdmissionregistrationV1().ValidatingWebhookConfigurations()
	live, err := configs.Get(ctx, v1alpha1.WebhookName, metav1.GetOptions{})
	if last.isCurrent(live, err) {
		return last.resourceVersion, nil
	}

	want := registrationac.ValidatingWebhookConfiguration(v1alpha1.WebhookName)
	if hasTenants {
		want.WithWebhooks(s.shareWebhook(cert))
	} else if apierrors.IsNotFound(err) || (err == nil && len(live.Webhooks) == 0) {
		return "", nil // no tenants and nothing to remove
	}

	live, err = configs.Apply(ctx, want, metav1.ApplyOptions{FieldManager: v1alpha1.FieldManager, Force: true})
	if err != nil {
		return "", fmt.Errorf("apply ValidatingWebhookConfiguration %s: %w", v1alpha1.WebhookName, err)
	}
	return live.ResourceVersion, nil
}

// shareWebhook matches the creation and resize of pods in tenant namespaces. It fails open.
func (s *Server) shareWebhook(cert *keyPair) *registrationac.ValidatingWebhookApplyConfiguration {
	client := registrationac.WebhookClientConfig().WithCABundle(cert.ca...)
	if s.url != nil {
		shareURL := *s.url
		shareURL.Path = sharePath + cert.shareKey
		client.WithURL(shareURL.String())
	} else {
		client.WithService(registrationac.ServiceReference().WithNamespace(v1alpha1.SystemNamespace).WithName(v1alpha1.WebhookName).WithPath(sharePath + cert.shareKey))
	}

	rule := func(operation admissionregistrationv1.OperationType, resource string) *registrationac.RuleWithOperationsApplyConfiguration {
		return registrationac.RuleWithOperations().WithOperations(operation).WithAPIGroups(corev1.GroupName).WithAPIVersions("v1").WithResources(resource)
	}
	return registrationac.ValidatingWebhook().WithName("share.spillway.dev").WithClientConfig(client).
		WithFailurePolicy(admissionregistrationv1.Ignore).WithTimeoutSeconds(shareTimeoutSeconds).WithAdmissionReviewVersions("v1").
		WithSideEffects(admissionregistrationv1.SideEffectClassNoneOnDryRun).
		WithRules(rule(admissionregistrationv1.Create, "pods"), rule(admissionregistrationv1.Update, "pods/resize")).
		WithNamespaceSelector(metaac.LabelSelector().WithMatchExpressions(
			metaac.LabelSelectorRequirement().WithKey(v1alpha1.LabelTenant).WithOperator(metav1.LabelSelectorOpExists),
			metaac.LabelSelectorRequirement().WithKey(v1alpha1.LabelSole).WithOperator(metav1.LabelSelectorOpDoesNotExist)))
}
