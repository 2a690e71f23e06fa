//go:build linux

package scenario

import (
	"context"
	"fmt"
	"testing"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// TestCredential: home has lost its way into the peer. It says so, its pods are left as they are, and spillway peer heals it.
func TestCredential(t *testing.T) {
	s := begin(t)
	s.deployment("web", 3)
	s.eventually(soon, "the Deployment runs", func(ctx context.Context) error { return s.scaled(ctx, "web", 3) })
	core := s.provider.Kube.CoreV1()
	t.Run("DeletedAtHome", func(t *testing.T) {
		s.at(t).locksOut(v1alpha1.ReasonCredentialMissing, true, func() {
			s.check(s.consumer.Kube.CoreV1().Secrets(v1alpha1.SystemNamespace).Delete(s.ctx, "peering-"+west, metav1.DeleteOptions{}))
			s.check(s.consumer.spillwayd.Restart())
		})
	})
	t.Run("DeletedAtProvider", func(t *testing.T) {
		s.at(t).locksOut(v1alpha1.ReasonCredentialRejected, true, func() {
			// Kubernetes deletes their tokens. In this order: once that of renewal is gone, spillwayd replaces consumer by itself.
			for _, name := range []string{"consumer", "renewal"} {
				s.check(core.ServiceAccounts("spillway-tenant-"+east).Delete(s.ctx, name, metav1.DeleteOptions{}))
			}
		})
	})
	t.Run("PeeringDeletedAtProvider", func(t *testing.T) {
		s.at(t).locksOut(v1alpha1.ReasonCredentialRejected, false, func() {
			s.check(s.provider.Peerings.Delete(s.ctx, east, metav1.DeleteOptions{}))
			s.eventually(soon, "the Peering of the provider is gone", func(ctx context.Context) error {
				if _, err := s.provider.Peerings.Get(ctx, east, getOptions()); !apierrors.IsNotFound(err) {
					return fmt.Errorf("it is there: %w", err)
				}
				return nil
			})
		})
	})
}

// locksOut does something after which the peer refuses home, and lets spillway peer heal it. Twins stay unless the provider has ended them.
func (s *scenario) locksOut(reason string, twinsStay bool, do func()) {
	pods, err := s.localPods(s.ctx)
	s.check(err)
	before, err := s.twins(s.ctx)
	s.check(err)
	do()
	s.eventually(soon, "home says why", func(ctx context.Context) error {
		p, err := s.consumer.Peerings.Get(ctx, west, getOptions())
		if err != nil {
			return err
		}
		if c := meta.FindStatusCondition(p.Status.Conditions, v1alpha1.ConditionAuthenticated); c == nil || c.Reason != reason {
			return fmt.Errorf("Authenticated is %+v", c)
		}
		return nil
	})
	s.eventually(soon, "the node is NotReady", func(ctx context.Context) error { return s.nodeIs(ctx, corev1.ConditionFalse) })
	s.ensurePeered()
	s.eventually(soon, "all pods run, each with one twin", func(ctx context.Context) error {
		for _, pod := range pods {
			now, err := s.local(ctx, pod.Name)
			if err != nil {
				return err
			}
			if now.UID != pod.UID {
				return fmt.Errorf("pod %s is another", pod.Name)
			}
			if err := ready(now); err != nil {
				return err
			}
		}
		return s.oneTwinEach(ctx, pods)
	})
	if !twinsStay {
		return
	}
	for i := range before {
		s.check(s.untouched(s.ctx, &before[i]))
	}
}
