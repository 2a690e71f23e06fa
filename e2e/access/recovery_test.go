//go:build linux

package access

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// awaitEvents waits until a Peering has an Event for each reason.
func (s *scenario) awaitEvents(c *cluster, p *v1alpha1.Peering, reasons ...string) {
	s.Helper()
	s.eventually(fmt.Sprintf("Peering %s has the Events %v", p.Name, reasons), func(ctx context.Context) error {
		events, err := c.Kube.CoreV1().Events("").List(ctx, metav1.ListOptions{FieldSelector: "involvedObject.uid=" + string(p.UID)})
		for _, reason := range reasons {
			if err == nil && !slices.ContainsFunc(events.Items, func(e corev1.Event) bool { return e.Reason == reason }) {
				err = errors.New("there is no " + reason)
			}
		}
		return err
	})
}

func (s *scenario) expectMetric(c *cluster, series string) {
	s.Helper()
	request, err := http.NewRequestWithContext(s.ctx, http.MethodGet, c.metricsURL, nil)
	s.must(err)
	response, err := http.DefaultClient.Do(request)
	s.must(err)
	defer response.Body.Close()
	if text, err := io.ReadAll(response.Body); !strings.Contains(string(text), series) {
		s.Errorf("%s has no series %s (%v)", c.Name(), series, err)
	}
}

func (s *scenario) awaitWarning(reason string) {
	s.Helper()
	s.awaitPeering(s.provider, s.tenant, "it warns of "+reason, func(p *v1alpha1.Peering) bool {
		return p.Status.Tenant != nil && slices.ContainsFunc(p.Status.Tenant.Warnings, func(w v1alpha1.TenantWarning) bool { return w.Reason == reason })
	})
}

// startPodWithSecret starts a pod that uses the Secret db, and returns the tenant namespace.
func (s *scenario) startPodWithSecret(namespace string) (tenantNamespace string) {
	s.Helper()
	s.must(s.consumer.Apply(s.ctx, fmt.Appendf(nil, "{apiVersion: v1, kind: Secret, metadata: {name: db, namespace: %s}, stringData: {password: old}}", namespace)))
	s.must(s.startPod(s.ctx, withSecret(remotePod(namespace), "db")))
	return s.tenantNamespace(namespace)
}

func withSecret(pod *corev1.Pod, name string) *corev1.Pod {
	pod.Spec.Containers[0].EnvFrom = []corev1.EnvFromSource{{SecretRef: &corev1.SecretEnvSource{LocalObjectReference: corev1.LocalObjectReference{Name: name}}}}
	return pod
}

func (s *scenario) tenantNamespace(namespace string) string {
	all := s.providerPeering().Status.Tenant.Namespaces
	return all[slices.IndexFunc(all, func(ns v1alpha1.TenantNamespace) bool { return ns.Name == namespace })].RemoteName
}

// TestStolenCredential follows the manual's steps for a stolen credential, while the thief holds a watch open and has
// announced a WireGuard key. The test restarts the provider's API server, so it does not run in parallel.
func TestStolenCredential(t *testing.T) {
	s, _ := newScenarios(t)
	t.Cleanup(func() { removePeerings(s) })
	s.join(s.invite())
	namespace := s.startWorkloads()
	remote := s.startPodWithSecret(namespace)
	storage := s.storage(namespace)
	thief := s.as(s.hourToken()).CoreV1()
	watch, err := thief.Secrets(remote).Watch(t.Context(), metav1.ListOptions{FieldSelector: "metadata.name=db", TimeoutSeconds: new(int64(2592000))})
	s.must(err)
	s.patchPeering(s.provider, s.tenant, `{"spec":{"tunnel":{"mode":"Tunnel"}}}`)
	const key = "hSDwCYkwp1R0i33ctD73Wg2/Og0mOBr066SpjqqbTmo="
	_, err = thief.ConfigMaps(s.identityNamespace()).Patch(s.ctx, v1alpha1.NetworkConfigMap, types.MergePatchType, fmt.Appendf(nil, `{"data":{%q:%q}}`,
		v1alpha1.NetworkKey, `{"gateways":[{"publicKey":"`+key+`"}],"ranges":[{"cidr":"10.77.0.0/16","kind":"`+string(v1alpha1.RangePods)+`"}]}`), metav1.PatchOptions{})
	s.must(err)
	hasKey := func(p *v1alpha1.Peering) bool { return strings.Contains(toYAML(p.Spec), key) }
	s.awaitPeering(s.provider, s.tenant, "it has the thief's key", hasKey)

	s.revoke("--terminate-pods")
	s.expectFailure(s.spillway(s.provider, "", s.inviteArgs()...), "--discard-credential")
	s.expectFailure(s.spillway(s.provider, "", "revoke", s.tenant, "--undo", "--discard-credential"), "Restart every API server now")
	s.must(s.provider.Restart(s.ctx, lab.APIServer))
	s.eventually("the credential is discarded", func(context.Context) error {
		if r := s.spillway(s.provider, "", "revoke", s.tenant, "--undo", "--discard-credential"); r.err != nil {
			return errors.New(r.String())
		}
		return nil
	})
	framework.Consistently(s, quietPeriod, "the thief's key stays removed", func(context.Context) error {
		if hasKey(s.providerPeering()) {
			return errors.New("it is in spec.tunnel.remote")
		}
		return nil
	})
	s.patchPeering(s.provider, s.tenant, `{"spec":{"tunnel":null}}`) // simulated nodes have no agents
	s.join(s.invite())
	_, err = s.consumer.Kube.CoreV1().Secrets(namespace).Patch(s.ctx, "db", types.MergePatchType, []byte(`{"stringData":{"password":"new"}}`), metav1.PatchOptions{})
	s.must(err)
	s.must(s.startPod(s.ctx, withSecret(remotePod(namespace), "db")))
	s.eventually("the provider has the new password", func(ctx context.Context) error {
		secret, err := s.provider.Kube.CoreV1().Secrets(remote).Get(ctx, "db", metav1.GetOptions{})
		if err == nil && string(secret.Data["password"]) != "new" {
			err = errors.New("it has the old one")
		}
		return err
	})
	var seen []string
	for event := range watch.ResultChan() { // the thief's watch must have ended; an open one would deliver the new password
		if secret, ok := event.Object.(*corev1.Secret); ok {
			seen = append(seen, string(secret.Data["password"]))
			if slices.Contains(seen, "new") {
				t.Fatal("the thief's watch has received the new password")
			}
		}
	}
	if !slices.Contains(seen, "old") {
		t.Error("the thief's watch has never worked")
	}
	s.expectSame("namespaces and PVCs", storage, s.storage(namespace))
	s.awaitEvents(s.provider, s.providerPeering(), "Joined", "Revoked", "CredentialDiscarded")
}

const denyTokenSecrets = `
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: no-token-secrets}
spec:
  matchConstraints:
    namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: %s}}
    resourceRules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [secrets]}]
  validations: [{expression: "object.type != 'kubernetes.io/service-account-token' || %t", message: long-lived tokens are not allowed}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: no-token-secrets}
spec: {policyName: no-token-secrets, validationActions: [Deny]}`

// allowTokenSecrets changes the provider's policy, and waits until it is in effect.
func (s *scenario) allowTokenSecrets(allowed bool) {
	s.must(s.provider.Apply(s.ctx, fmt.Appendf(nil, denyTokenSecrets, s.identityNamespace(), allowed)))
	s.eventually("the policy is in effect", func(ctx context.Context) error {
		_, err := s.provider.Kube.CoreV1().Secrets(s.identityNamespace()).Create(ctx, &corev1.Secret{Type: corev1.SecretTypeServiceAccountToken,
			ObjectMeta: metav1.ObjectMeta{Name: "probe", Annotations: map[string]string{corev1.ServiceAccountNameKey: "default"}},
		}, metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}})
		if (err == nil) != allowed {
			return fmt.Errorf("creating one returns %v", err)
		}
		return nil
	})
}

// TestRecovery makes the mistakes that an administrator can make with an invitation or a backup, and follows the messages.
func TestRecovery(t *testing.T) {
	s, other := newScenarios(t)
	other.tenant = s.tenant
	t.Cleanup(func() { removePeerings(s, other) })

	s.step("the wrong cluster has joined", func(s *scenario) {
		text := s.invite()
		other.withT(s.T).join(text)
		s.expectFailure(s.tryJoin(text), "spillway unpeer "+s.tenant)
		if r := s.succeed(s.provider, "", s.inviteArgs()...); !strings.Contains(r.stderr, other.consumer.id) {
			s.Errorf("invite does not say for which cluster it is:\n%s", r.stderr)
		}
		s.succeed(other.consumer, "", "unpeer", cloud)
		s.awaitWarning(v1alpha1.ReasonConsumerUnpeered)
		s.succeed(s.provider, "", "unpeer", s.tenant)
	})

	s.step("the provider forbids token Secrets", func(s *scenario) {
		text := s.invite()
		s.allowTokenSecrets(false)
		s.expectFailure(s.tryJoin(text), "long-lived tokens are not allowed")
		s.expectFailure(s.spillway(s.provider, "", s.inviteArgs()...), "Exempt the namespace")
		s.allowTokenSecrets(true)
		s.awaitPeering(s.provider, s.tenant, "it is Ready", isReady)
		s.join(s.invite())
	})

	s.step("a denied rotation stops nothing else", func(s *scenario) {
		before := s.awaitAccess()
		s.allowTokenSecrets(false)
		s.patchPeering(s.consumer, cloud, `{"metadata":{"annotations":{"`+v1alpha1.AnnotationRotateCredential+`":"1"}}}`)
		s.awaitReason(s.consumer, cloud, v1alpha1.ConditionCredentialRotated, v1alpha1.ReasonRotationFailed)
		s.expectNewPodRuns(s.createNamespace())
		s.allowTokenSecrets(true)
		s.awaitPeering(s.consumer, cloud, "it has rotated", func(p *v1alpha1.Peering) bool { return p.Status.Credential.Name != before })
		s.awaitEvents(s.provider, s.providerPeering(), "Joined", "CredentialRotated")
		s.expectMetric(s.consumer, `spillway_credential_age_seconds{peer="cloud",role="consumer"}`)
		s.expectMetric(s.provider, `spillway_credential_age_seconds{peer="home",role="provider"}`)
	})

	s.step("the credential is restored from a backup", func(s *scenario) {
		s.awaitAccess()
		peering := s.consumerPeering()
		secret := s.credentialSecret()
		s.must(s.consumer.Peerings.Delete(s.ctx, cloud, metav1.DeleteOptions{}))
		s.eventually("the Peering and its Secrets are gone", s.checkConsumerClean)
		secret.ResourceVersion = ""

		_, err := s.consumer.Kube.CoreV1().Secrets(secret.Namespace).Create(s.ctx, secret, metav1.CreateOptions{})
		s.must(err)
		framework.Consistently(s, quietPeriod, "the restored Secret stays", func(context.Context) error {
			s.credentialSecret()
			return nil
		})
		_, err = s.consumer.Peerings.Create(s.ctx, &v1alpha1.Peering{ObjectMeta: metav1.ObjectMeta{Name: cloud}, Spec: peering.Spec}, metav1.CreateOptions{})
		s.must(err)
		s.awaitAccess()
		s.expectNewPodRuns(s.createNamespace())
		if warnings := s.providerPeering().Status.Tenant.Warnings; len(warnings) > 0 {
			s.Errorf("the provider warns: %v", warnings)
		}
	})

	s.step("the provider's address has changed", func(s *scenario) {
		s.patchPeering(s.consumer, cloud, `{"spec":{"api":{"server":"https://127.0.0.1:1"}}}`)
		text := s.invite()
		s.expectFailure(s.spillway(s.consumer, text, "join", "-", "--timeout", "5s"), "--remote-server "+s.consumer.remote.url())
		s.succeed(s.consumer, text, joinArgs("--remote-server", s.consumer.remote.url())...)
		s.awaitEvents(s.provider, s.providerPeering(), "TakenOver")
	})
}
