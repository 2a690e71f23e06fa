//go:build linux

package access

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/rand"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// TestCredentialRotation replaces the credential of a tenant that has pods and a volume, and then the provider's CA.
func TestCredentialRotation(t *testing.T) {
	t.Parallel()
	s, _ := newScenarios(t)
	t.Cleanup(func() { removePeerings(s) })

	s.join(s.invite())
	namespace := s.startWorkloads()
	s.awaitAccess()
	workloads := s.workloads(namespace)
	backup := s.backUpSecrets()
	for _, step := range []struct {
		name string
		test func(*scenario)
	}{
		{"under load", func(s *scenario) { s.testRotationUnderLoad(namespace) }},
		{"home restored with an old credential", func(s *scenario) { s.testRestore(backup) }},
		{"new CA", func(s *scenario) { s.testNewCA(namespace) }},
	} {
		s.run(step.name, func(s *scenario) {
			step.test(s)
			s.expectNewPodRuns(namespace)
			s.expectSame("workloads", workloads, s.workloads(namespace))
		})
	}
}

// awaitRotation calls trigger, and waits until both clusters have a new credential.
func (s *scenario) awaitRotation(trigger func()) {
	s.Helper()
	name := s.awaitAccess()
	credential := s.credential()
	trigger()
	s.awaitPeering(s.consumer, cloud, "it has a new credential", func(p *v1alpha1.Peering) bool {
		return p.Status.Credential != nil && p.Status.Credential.Name != "" && p.Status.Credential.Name != name
	})
	s.awaitAccess()
	if s.credential() == credential {
		s.Fatal("the credential has only a new name")
	}
}

// requestRotation rotates the credential without the CLI.
func (s *scenario) requestRotation() {
	s.Helper()
	s.awaitRotation(func() {
		s.patchPeering(s.consumer, cloud, fmt.Sprintf(`{"metadata":{"annotations":{%q:%q}}}`,
			v1alpha1.AnnotationRotateCredential, rand.String(6)))
	})
}

func (s *scenario) rotate(c *cluster, peering string) {
	s.Helper()
	before := s.providerPeering().Status.Tenant.RenewalSecretName
	s.succeed(c, "", "rotate", peering, "--timeout", timeout.String())
	if s.providerPeering().Status.Tenant.RenewalSecretName == before {
		s.Error("spillway rotate has returned before the provider has switched to the new credential")
	}
}

// setCredentialAge changes the provider's record of when it issued the credential.
func (s *scenario) setCredentialAge(days int) (issued time.Time) {
	s.Helper()
	issued = time.Now().UTC().AddDate(0, 0, -days).Truncate(time.Second)
	patch := fmt.Appendf(nil, `{"metadata":{"annotations":{%q:%q}}}`,
		v1alpha1.AnnotationCredentialIssueTime, issued.Format(time.RFC3339))
	s.must(errorOf(s.provider.Kube.CoreV1().Namespaces().Patch(s.ctx, s.identityNamespace(), types.MergePatchType, patch, metav1.PatchOptions{})))
	return issued
}

// expectNoRotationAt verifies that a credential of this age is kept.
func (s *scenario) expectNoRotationAt(days int) {
	s.Helper()
	name := s.awaitAccess()
	issued := s.setCredentialAge(days)
	s.awaitPeering(s.consumer, cloud, "it knows the credential's age", func(p *v1alpha1.Peering) bool {
		return p.Status.Credential.IssueTime.Time.Equal(issued)
	})

	framework.Consistently(s, quietPeriod, "the credential is kept", func(context.Context) error {
		if got := s.providerPeering().Status.Tenant.RenewalSecretName; got != name {
			return fmt.Errorf("it has changed from %s to %s", name, got)
		}
		return nil
	})
}

func (s *scenario) testRotationUnderLoad(namespace string) {
	failed := s.failedRequests()
	denied := s.consumer.remote.denied.Load()
	token := s.hourToken()
	stopLoad := s.startLoad(namespace)

	setRotateAfterDays := func(days string) {
		s.patchPeering(s.consumer, cloud, `{"spec":{"api":{"rotateAfterDays":`+days+`}}}`)
		s.awaitPeering(s.consumer, cloud, "the change is observed",
			func(p *v1alpha1.Peering) bool { return p.Status.ObservedGeneration == p.Generation })
	}

	old := []string{s.credential()}
	old = append(old, s.rotateAwayFromCopy())
	for _, trigger := range []func(){
		func() { s.rotate(s.provider, s.tenant) },
		func() {
			s.expectNoRotationAt(v1alpha1.DefaultRotateAfterDays - 1)
			s.setCredentialAge(v1alpha1.DefaultRotateAfterDays)
		},
		func() {
			setRotateAfterDays("0")
			s.expectNoRotationAt(400)
			setRotateAfterDays("365")
		},
	} {
		old = append(old, s.credential())
		s.awaitRotation(trigger)
	}

	name := s.awaitAccess()
	for _, credential := range old {
		s.awaitUnauthorized("an old credential", credential)
	}

	stopLoad()
	s.must(s.checkAuthenticated(s.ctx, token))
	if got := s.awaitAccess(); got != name {
		s.Errorf("the credential has changed again, from %s to %s", name, got)
	}
	if got := s.failedRequests(); !slices.Equal(got, failed) {
		s.Errorf("requests have failed:\n%s\nbefore the rotations:\n%s", strings.Join(got, ""), strings.Join(failed, ""))
	}
	if count := s.consumer.remote.denied.Load() - denied; count > 0 {
		s.Errorf("the provider has denied %d requests", count)
	}
}

// rotateAwayFromCopy rotates a credential of which a second holder has a copy. Before the rotation, that holder gets a
// successor, which is returned. Afterwards it must get none, even while the API server authenticates it from its cache.
func (s *scenario) rotateAwayFromCopy() (successor string) {
	s.Helper()
	copied := s.credential()
	key, err := s.requestSuccessor(copied)
	s.must(err)

	s.eventually("the current credential gets a successor", func(ctx context.Context) error {
		name := s.grantedSecret(key)
		if name == "" {
			return errors.New("the provider has not responded")
		}
		secret, err := s.provider.Kube.CoreV1().Secrets(s.identityNamespace()).Get(ctx, name, metav1.GetOptions{})
		if err == nil {
			successor = string(secret.Data[tokenKey])
		}
		return err
	})

	s.must(s.checkAuthenticated(s.ctx, successor))
	s.awaitRotation(func() { s.rotate(s.consumer, cloud) })
	for _, credential := range []string{copied, successor} {
		if key, err = s.requestSuccessor(credential); apierrors.IsUnauthorized(err) {
			continue
		}

		s.must(err)
		framework.Consistently(s, quietPeriod, "a replaced credential gets no successor", func(context.Context) error {
			if name := s.grantedSecret(key); name != "" {
				return fmt.Errorf("it has got %s", name)
			}
			return nil
		})
	}

	return successor
}

// startLoad starts and deletes pods in the provider until stop is called.
func (s *scenario) startLoad(namespace string) (stop func()) {
	var stopped atomic.Bool
	var started atomic.Int64
	var workers sync.WaitGroup
	for range framework.ShortOrLong(2, 10) {
		workers.Go(func() {
			for !stopped.Load() {
				pod := remotePod(namespace)
				err := errors.Join(s.startPod(s.ctx, pod), s.consumer.Kube.CoreV1().Pods(namespace).Delete(s.ctx, pod.Name, metav1.DeleteOptions{}))
				if err != nil {
					s.Error(err)
					return
				}
				started.Add(1)
			}
		})
	}

	stop = sync.OnceFunc(func() {
		stopped.Store(true)
		workers.Wait()
		s.Logf("%d pods ran during the rotations", started.Load())
		if started.Load() == 0 {
			s.Error("there was no load")
		}
	})

	s.Cleanup(stop)
	return stop
}

// failedRequests returns the consumer's counters of failed requests to the provider. NotFound and Conflict are normal
// results of reconciling from a cache.
func (s *scenario) failedRequests() (failed []string) {
	s.Helper()
	request, err := http.NewRequestWithContext(s.ctx, http.MethodGet, s.consumer.metricsURL, nil)
	s.must(err)
	response, err := http.DefaultClient.Do(request)
	s.must(err)
	defer response.Body.Close()

	body, err := io.ReadAll(response.Body)
	s.must(err)
	normal := regexp.MustCompile(`code="(2..|404|409)"`)
	series := 0
	for line := range strings.Lines(string(body)) {
		if !strings.HasPrefix(line, "spillway_api_requests_total{") || !strings.Contains(line, `peer="`+cloud+`"`) {
			continue
		}
		series++
		if !normal.MatchString(line) {
			failed = append(failed, line)
		}
	}

	if series == 0 {
		s.Fatal("spillwayd reports no requests to the provider")
	}
	return failed
}

func (s *scenario) backUpSecrets() []*corev1.Secret {
	s.Helper()
	secret, err := s.consumer.Kube.CoreV1().Secrets(v1alpha1.SystemNamespace).Get(s.ctx, "peering-"+cloud, metav1.GetOptions{})
	s.must(err)
	return []*corev1.Secret{secret, s.credentialSecret()}
}

// testRestore restores Secrets whose credential the provider no longer accepts.
func (s *scenario) testRestore(backup []*corev1.Secret) {
	s.must(s.consumer.spillwayd.Kill())
	for _, secret := range backup {
		secret.ResourceVersion = ""
		s.must(errorOf(s.consumer.Kube.CoreV1().Secrets(secret.Namespace).Update(s.ctx, secret, metav1.UpdateOptions{})))
	}

	s.must(s.consumer.spillwayd.Restart())
	s.awaitReason(s.consumer, cloud, v1alpha1.ConditionAuthenticated, v1alpha1.ReasonCredentialRejected)
	message := meta.FindStatusCondition(s.consumerPeering().Status.Conditions, v1alpha1.ConditionAuthenticated).Message
	s.Log(message)
	if !strings.Contains(message, "restore") || !strings.Contains(message, "new invitation") {
		s.Error("the message does not mention a restore and a new invitation")
	}

	s.join(s.invite())
	s.awaitSettled() // the backup has no record of the later rotation requests, so one more rotation follows
}

// testNewCA takes the provider through a CA rotation. The lab cannot replace an API server's certificate, so the
// consumer's proxy gets the new one. The CA of the cluster other serves as the new CA.
func (s *scenario) testNewCA(namespace string) {
	publish := func(bundle []byte) {
		s.must(s.provider.PublishCA(s.ctx, bundle))
		s.eventually("the provider publishes the bundle", func(ctx context.Context) error {
			published, err := s.provider.Kube.CoreV1().ConfigMaps(s.identityNamespace()).Get(ctx, rootCAConfigMap, metav1.GetOptions{})
			if err == nil && published.Data[corev1.ServiceAccountRootCAKey] != string(bundle) {
				err = errors.New("the ConfigMap has another")
			}
			return err
		})
	}
	s.Cleanup(func() {
		s.must(s.consumer.remote.useCertificateOf(s.provider.Cluster))
		publish(s.provider.CA())
	})
	before := s.consumerPeering().Generation
	publish(slices.Concat(s.provider.CA(), s.other.CA()))
	s.requestRotation() // the consumer would otherwise read the bundle within ten minutes
	s.must(s.consumer.remote.useCertificateOf(s.other.Cluster))
	s.consumer.remote.server.CloseClientConnections()
	s.expectNewPodRuns(namespace)

	s.must(s.consumer.spillwayd.Restart())
	s.expectNewPodRuns(namespace)
	s.requestRotation()
	if s.consumerPeering().Generation != before {
		s.Error("the spec of the Peering has changed")
	}
}
