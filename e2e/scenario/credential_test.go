//go:build linux

package scenario

import (
	"context"
	"errors"
	"fmt"
	"testing"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// TestCredential verifies that home reports a lost credential and leaves its pods unchanged, and that spillway peer
// restores access.
func TestCredential(t *testing.T) {
	s := newScenario(t)
	s.createRemoteDeployment("web", 3)
	s.eventually(shortTimeout, "the Deployment runs", func(ctx context.Context) error { return s.checkReplicas(ctx, "web", 3) })
	core := s.provider.Kube.CoreV1()

	t.Run("DeletedAtHome", func(t *testing.T) {
		s.withT(t).testLockout(v1alpha1.ReasonCredentialMissing, true, func() {
			s.must(s.consumer.Kube.CoreV1().Secrets(v1alpha1.SystemNamespace).Delete(s.ctx, "peering-"+west, metav1.DeleteOptions{}))
			s.must(s.consumer.spillwayd.Restart())
		})
	})

	t.Run("DeletedAtProvider", func(t *testing.T) {
		s.withT(t).testLockout(v1alpha1.ReasonCredentialRejected, true, func() {
			// Kubernetes deletes their tokens. The order matters: once the renewal token is gone, spillwayd recreates
			// the consumer account.
			for _, name := range []string{"consumer", "renewal"} {
				s.must(core.ServiceAccounts("spillway-tenant-"+east).Delete(s.ctx, name, metav1.DeleteOptions{}))
			}
		})
	})

	t.Run("PeeringDeletedAtProvider", func(t *testing.T) {
		s.withT(t).testLockout(v1alpha1.ReasonCredentialRejected, false, func() {
			s.must(s.provider.Peerings.Delete(s.ctx, east, metav1.DeleteOptions{}))
			s.eventually(shortTimeout, "the Peering of the provider is gone", func(ctx context.Context) error {
				if _, err := s.provider.Peerings.Get(ctx, east, getOptions()); !apierrors.IsNotFound(err) {
					return fmt.Errorf("it still exists: %w", err)
				}
				return nil
			})
		})
	})
}

// testLockout runs an action that locks home out of the peer, and restores access with spillway peer. twinsStay is
// false if the action makes the provider delete the twins.
func (s *scenario) testLockout(reason string, twinsStay bool, action func()) {
	pods, err := s.listPods(s.ctx)
	s.must(err)
	before, err := s.listTwins(s.ctx)
	s.must(err)
	action()

	s.eventually(shortTimeout, "home reports the reason", func(ctx context.Context) error {
		p, err := s.consumer.Peerings.Get(ctx, west, getOptions())
		if err != nil {
			return err
		}
		if c := meta.FindStatusCondition(p.Status.Conditions, v1alpha1.ConditionAuthenticated); c == nil || c.Reason != reason {
			return fmt.Errorf("Authenticated is %+v", c)
		}
		return nil
	})

	s.eventually(shortTimeout, "the node is NotReady",
		func(ctx context.Context) error { return s.checkNodeReady(ctx, corev1.ConditionFalse) })
	s.ensurePeered()
	if !twinsStay { // home replaces the pods whose twins it has seen terminate
		s.eventually(shortTimeout, "the Deployment runs, with one twin for each pod", func(ctx context.Context) error {
			pods, err := s.listPods(ctx)
			return errors.Join(err, s.checkReplicas(ctx, "web", 3), s.checkOneTwinEach(ctx, pods))
		})
		return
	}

	s.eventually(shortTimeout, "all pods run, each with one twin", func(ctx context.Context) error {
		for _, pod := range pods {
			current, err := s.getPod(ctx, pod.Name)
			if err != nil {
				return err
			}
			if current.UID != pod.UID {
				return fmt.Errorf("pod %s was replaced", pod.Name)
			}
			if err := checkReady(current); err != nil {
				return err
			}
		}

		return s.checkOneTwinEach(ctx, pods)
	})

	for i := range before {
		s.must(s.checkTwinUntouched(s.ctx, &before[i]))
	}
}
