//go:build linux

package access

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/internal/rules/invitation"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// TestInvitation peers home with invite and join. Then both consumers try invitations that must not work.
func TestInvitation(t *testing.T) {
	s, other := newScenarios(t)
	t.Cleanup(func() { removePeerings(s, other) })
	var used string
	s.step("invite and join", func(s *scenario) { used = s.testInviteAndJoin() })
	namespace := s.startWorkloads()
	s.awaitAccess()
	workloads := s.workloads(namespace)
	objects := s.accessObjects()

	s.run("a repeated join changes nothing", func(s *scenario) {
		s.join(used)
		s.expectSame("objects", objects, s.accessObjects())
	})
	other.run("used twice", func(s *scenario) { s.expectRefused(used, "already used") })
	other.testRefusals(s.consumer.id)
	other.run("the invitation's token can do nothing else", func(other *scenario) { other.testInvitationPermissions(s) })
	other.run("a Peering that no cluster has joined leaves nothing", (*scenario).testDeleteUnjoined)

	s.run("a tenant that is given a bad invitation keeps its access", func(s *scenario) {
		withdrawn := s.invite()
		s.succeed(s.provider, "", "invite", s.tenant, "--withdraw")
		s.expectFailure(s.tryJoin(withdrawn), "withdrawn")
		s.expectFailure(s.tryJoin(s.reencode(withdrawn, expire)), "expired")
	})
	s.run("the first tenant is unharmed", func(s *scenario) {
		s.expectNewPodRuns(namespace)
		s.awaitAccess()
		s.must(s.checkAuthenticated(s.ctx, s.hourToken()))
		s.expectSame("workloads", workloads, s.workloads(namespace))
	})
	s.run("a one-hour token cannot get a credential", (*scenario).testHourTokenPermissions)
	for _, secret := range []string{"an invitation", "a bearer token", "the token of Secret", "the " + invitationKeyKey} {
		if !s.leaks.hasSecret(secret) {
			t.Errorf("the search for leaks does not cover %s", secret)
		}
	}
}

func (s *scenario) testInviteAndJoin() string {
	text := s.invite()
	if id := s.providerPeering().Spec.ClusterID; id != "" {
		s.Errorf("spec.clusterID is %s before the first use", id)
	}
	s.awaitPeering(s.provider, s.tenant, "the invitation is open", func(p *v1alpha1.Peering) bool {
		return p.Status.Invitation != nil && p.Status.Invitation.State == v1alpha1.InvitationOpen && p.Status.Invitation.ID == s.decode(text).ID
	})
	s.expectStatus(`NotJoined .* Open, expires in 2\dh`)

	s.join(pasted(text))
	if !isReady(s.consumerPeering()) {
		s.Error("spillway join has returned before the Peering is Ready")
	}
	s.awaitAccess()
	p := s.providerPeering()
	if _, unverified := p.Annotations[v1alpha1.AnnotationClusterIDUnverified]; p.Spec.ClusterID != s.consumer.id || !unverified {
		s.Errorf("spec.clusterID is %q with the annotations %v, want %s, marked as unverified", p.Spec.ClusterID, p.Annotations, s.consumer.id)
	}
	s.awaitPeering(s.provider, s.tenant, "the invitation is redeemed", func(p *v1alpha1.Peering) bool {
		return p.Status.Invitation.State == v1alpha1.InvitationRedeemed && p.Status.Tenant.JoinTime != nil
	})
	s.expectStatus(`Granted +\w+ ago .* Redeemed`)
	return text
}

// pasted returns an invitation as it may come out of a mail.
func pasted(text string) string {
	var lines []string
	for line := range slices.Chunk([]byte(text), 72) {
		lines = append(lines, string(line))
	}
	return "\ufeff“" + strings.Join(lines, "\r\n> ") + "”\r\n"
}

// expectStatus verifies the tenant's row in the provider's spillway status.
func (s *scenario) expectStatus(row string) {
	s.Helper()
	if output := s.succeed(s.provider, "", "status").stdout; !regexp.MustCompile(s.tenant + " +" + row).MatchString(output) {
		s.Errorf("spillway status has no row %q:\n%s", row, output)
	}
}

// accessObjects lists the versions of the objects that join and the handover write.
func (s *scenario) accessObjects() inventory {
	s.Helper()
	result := inventory{}
	for _, p := range []*v1alpha1.Peering{s.consumerPeering(), s.providerPeering()} {
		result.add("Peering", p, withoutStatus(p))
	}

	for c, namespace := range map[*cluster]string{s.consumer: v1alpha1.SystemNamespace, s.provider: s.identityNamespace()} {
		secrets, err := c.Kube.CoreV1().Secrets(namespace).List(s.ctx, metav1.ListOptions{})
		s.must(err)
		for _, secret := range secrets.Items {
			result.add("Secret", &secret, secret.ResourceVersion)
		}
	}
	return result
}

// expectRefused verifies that join fails with one of the reasons, and leaves nothing in the consumer.
func (s *scenario) expectRefused(text string, reasons ...string) {
	s.Helper()
	s.expectFailure(s.tryJoin(text), reasons...)
	s.eventually("nothing is left in the consumer", s.checkConsumerClean)
}

// testRefusals tries invitations that a cluster without a Peering cannot redeem.
func (s *scenario) testRefusals(otherTenantID string) {
	text := s.invite()
	changed := []byte(text)
	if i := len(changed) / 2; changed[i] == 'A' {
		changed[i] = 'B'
	} else {
		changed[i] = 'A'
	}

	for _, row := range []struct{ name, text, reason string }{
		{"expired", s.reencode(text, expire), "expired"},
		{"truncated", text[:len(text)-10], "truncated"},
		{"one character changed", string(changed), "damaged"},
	} {
		s.run(row.name, func(s *scenario) { s.expectRefused(row.text, row.reason) })
	}

	s.run("replaced", func(s *scenario) {
		replacement := s.invite()
		s.expectRefused(text, "replaced")
		text = replacement
	})

	s.run("withdrawn", func(s *scenario) {
		s.succeed(s.provider, "", "invite", s.tenant, "--withdraw")
		s.expectRefused(text, "withdrawn")
	})
	s.run("claims the ID of another tenant", func(s *scenario) {
		s.must(s.patchData(s.decode(s.invite()).Token, v1alpha1.InvitationConfigMap, requestKey, s.newRequest(otherTenantID)))
		s.expectProviderRefuses("")
	})

	s.run("meant for another cluster", func(s *scenario) {
		const pin = "a-third-cluster"
		s.tenant = "pinned"
		s.Cleanup(func() { s.must(s.provider.Peerings.Delete(s.ctx, s.tenant, metav1.DeleteOptions{})) })
		text := s.invite("--cluster-id", pin)
		s.expectRefused(text, "meant for another cluster")
		s.expectRefused(s.reencode(text, func(i *invitation.Invitation) { i.ConsumerID = "" }), "meant for another cluster")
		s.expectProviderRefuses(pin)
	})
}

func (s *scenario) expectProviderRefuses(clusterID string) {
	s.Helper()
	s.awaitPeering(s.provider, s.tenant, "the invitation is refused with a reason", func(p *v1alpha1.Peering) bool {
		return p.Status.Invitation != nil && p.Status.Invitation.State == v1alpha1.InvitationRefused && p.Status.Invitation.Message != ""
	})
	p := s.providerPeering()
	s.Log(p.Status.Invitation.Message)
	if p.Spec.ClusterID != clusterID || (p.Status.Tenant != nil && p.Status.Tenant.JoinTime != nil) {
		s.Errorf("spec.clusterID is %q, want %q and no join time: %s", p.Spec.ClusterID, clusterID, toYAML(p.Status.Tenant))
	}
}

func (s *scenario) testDeleteUnjoined() {
	s.tenant = "unjoined"
	token := s.decode(s.invite()).Token
	removePeerings(s)
	s.eventually("no object refers to the Peering", func(ctx context.Context) error {
		var errs []error
		for _, resource := range []schema.GroupVersionResource{
			corev1.SchemeGroupVersion.WithResource("namespaces"), corev1.SchemeGroupVersion.WithResource("configmaps"),
			corev1.SchemeGroupVersion.WithResource("secrets"), rbacv1.SchemeGroupVersion.WithResource("clusterroles"),
			rbacv1.SchemeGroupVersion.WithResource("clusterrolebindings"), rbacv1.SchemeGroupVersion.WithResource("rolebindings"),
		} {
			list, err := s.provider.dynamic.Resource(resource).List(ctx, metav1.ListOptions{})
			if err != nil {
				return err
			}
			for _, object := range list.Items {
				if strings.Contains(toYAML(object.Object), s.tenant) {
					errs = append(errs, fmt.Errorf("%s %s/%s does", object.GetKind(), object.GetNamespace(), object.GetName()))
				}
			}
		}

		return errors.Join(errs...)
	})
	s.awaitUnauthorized("the invitation", token)
}

// TestInvitationRace lets two consumers redeem one invitation at the same time.
func TestInvitationRace(t *testing.T) {
	home, other := newScenarios(t)
	for i := range framework.ShortOrLong(1, 5) {
		home.step(fmt.Sprint(i), func(s *scenario) { testRace(s, other.withT(s.T)) })
	}
}

func testRace(s, other *scenario) {
	s.tenant = "contested"
	other.tenant = "contested"
	s.Cleanup(func() { removePeerings(s, other) })
	text := s.invite()

	// The requests wait in the proxy until both are there, so that each consumer has found the invitation unused.
	release := s.consumer.remote.holdWrites(2)
	defer release()

	var joins sync.WaitGroup
	var results [2]cliResult
	for i, consumer := range []*scenario{s, other} {
		joins.Go(func() { results[i] = consumer.tryJoin(text) })
	}

	joins.Wait()
	winner := s
	loser := other
	refusal := results[1]
	if results[0].err != nil {
		winner = other
		loser = s
		refusal = results[0]
	}
	if (results[0].err == nil) == (results[1].err == nil) {
		s.Fatalf("want exactly one success:\n%s\n%s", results[0], results[1])
	}

	loser.expectFailure(refusal, "already used")
	loser.eventually("nothing is left in the consumer that has lost", loser.checkConsumerClean)
	if id := s.providerPeering().Spec.ClusterID; id != winner.consumer.id {
		s.Errorf("spec.clusterID is %s, want that of %s", id, winner.consumer.Name())
	}
	winner.expectNewPodRuns(winner.createNamespace())
}
