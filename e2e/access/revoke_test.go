//go:build linux

package access

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// TestRevoke revokes and restores the access of a tenant that has pods and a volume.
func TestRevoke(t *testing.T) {
	t.Parallel()
	_, s := newScenarios(t)
	t.Cleanup(func() { removePeerings(s) })
	s.join(s.invite())
	namespace := s.startWorkloads()
	name := s.awaitAccess()
	credential := s.credential()
	workloads := s.workloads(namespace)
	storage := s.storage(namespace)

	s.step("new requests get 401 and pods keep running", func(s *scenario) {
		s.testRevoke(credential)
		s.expectSame("workloads", workloads, s.workloads(namespace))
	})
	s.step("undo needs no action at home", func(s *scenario) {
		s.revoke("--undo")
		s.expectNewPodRuns(namespace)
		if got := s.awaitAccess(); got != name || s.credential() != credential {
			s.Errorf("the credential has changed from %s to %s", name, got)
		}
		s.expectSame("workloads", workloads, s.workloads(namespace))
	})
	s.step("terminate pods", func(s *scenario) {
		s.revoke("--terminate-pods")
		noTwins := func(ctx context.Context) error {
			twins, err := s.listTwins(ctx, "")
			if len(twins) > 0 {
				return fmt.Errorf("%d twins exist, such as %s", len(twins), twins[0].Name)
			}
			return err
		}
		s.eventually("the twins are gone", noTwins)
		framework.Consistently(s, quietPeriod, "the consumer creates no twins", noTwins)
		s.expectSame("namespaces and PVCs", storage, s.storage(namespace))
	})
	s.step("a discarded credential needs a new invitation", func(s *scenario) {
		s.revoke("--undo", "--discard-credential", "--force")
		s.awaitPeering(s.provider, s.tenant, "it is Ready", isReady)
		framework.Consistently(s, quietPeriod, "the discarded credential gets 401", func(ctx context.Context) error {
			return s.checkUnauthorized(ctx, credential)
		})
		s.awaitReason(s.consumer, cloud, v1alpha1.ConditionAuthenticated, v1alpha1.ReasonRevoked, v1alpha1.ReasonCredentialRejected)
		s.join(s.invite())
		s.expectNewPodRuns(namespace)
		s.expectSame("namespaces and PVCs", storage, s.storage(namespace))
	})
}

func (s *scenario) revoke(flags ...string) cliResult {
	s.Helper()
	r := s.succeed(s.provider, "", append([]string{"revoke", s.tenant, "--yes", "--timeout", timeout.String()}, flags...)...)
	s.Logf("%s%s", r.stdout, r.stderr)
	return r
}

func (s *scenario) testRevoke(credential string) {
	tokens := map[string]string{
		"the credential": credential, "a one-hour token": s.hourToken(), "an open invitation": s.decode(s.invite()).Token,
	}
	for _, token := range tokens {
		s.must(s.checkAuthenticated(s.ctx, token))
	}

	if r := s.revoke(); !strings.Contains(r.stdout+r.stderr, "keep running") {
		s.Error("the command does not say that the tenant's pods keep running")
	}

	for description, token := range tokens {
		s.awaitUnauthorized(description, token)
	}

	s.awaitReason(s.provider, s.tenant, v1alpha1.ConditionTenantReady, v1alpha1.ReasonRevoked)
	s.awaitReason(s.consumer, cloud, v1alpha1.ConditionAuthenticated, v1alpha1.ReasonRevoked, v1alpha1.ReasonCredentialRejected)
	s.expectFailure(s.spillway(s.provider, "", s.inviteArgs()...), "revoked")
}
