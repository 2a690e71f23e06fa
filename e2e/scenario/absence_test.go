//go:build linux

package scenario

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// inPeace is how long nothing may happen to what runs.
func inPeace() time.Duration { return framework.Times(8*time.Second, 25*time.Second) }

// TestAbsence: that something is missing, at home or at the provider, deletes nothing there.
func TestAbsence(t *testing.T) {
	s := begin(t)
	s.deployment("web", 5)
	s.eventually(soon, "the Deployment runs", func(ctx context.Context) error { return s.scaled(ctx, "web", 5) })
	t.Run("RequestsDeleted", func(t *testing.T) { s.at(t).requestsDeleted() })
	t.Run("PeeringCopiedAtProvider", func(t *testing.T) { s.at(t).peeringCopied(s.provider, east) })
	t.Run("PeeringCopiedAtHome", func(t *testing.T) { s.at(t).peeringCopied(s.consumer, west) })
	t.Run("HomeForgets", func(t *testing.T) { s.at(t).homeForgets() })
}

// inPlace fails the test if a twin goes, or another comes.
func (s *scenario) inPlace(why string, do func()) {
	s.Helper()
	uids := func(ctx context.Context) (all []types.UID, err error) {
		twins, err := s.twins(ctx)
		for _, twin := range twins {
			if twin.DeletionTimestamp == nil {
				all = append(all, twin.UID)
			}
		}
		slices.Sort(all)
		return all, err
	}
	before, err := uids(s.ctx)
	s.check(err)
	do()
	framework.Always(s, inPeace(), why, func(ctx context.Context) error {
		if now, err := uids(ctx); err == nil && !slices.Equal(before, now) {
			return fmt.Errorf("the twins were %v and are %v", before, now)
		}
		return nil
	})
}

// requestsDeleted: the provider's administrator deletes what a tenant asks for.
func (s *scenario) requestsDeleted() {
	requests := s.provider.Kube.CoreV1().ConfigMaps("spillway-tenant-" + east)
	s.inPlace("the ConfigMap with the tenant's namespaces is deleted", func() {
		s.check(requests.Delete(s.ctx, "namespaces", metav1.DeleteOptions{}))
	})
	_, err := requests.Get(s.ctx, "namespaces", getOptions())
	s.check(err)
	another := s.namespace(true)
	s.tenantNamespace(another)
}

// peeringCopied: somebody applies a Peering under a second name, with all that the first had, and deletes it again.
func (s *scenario) peeringCopied(at *side, name string) {
	peerings := at.Peerings
	first, err := peerings.Get(s.ctx, name, getOptions())
	s.check(err)
	second := &v1alpha1.Peering{ObjectMeta: metav1.ObjectMeta{Name: "copy", Finalizers: first.Finalizers}, Spec: first.Spec}
	if second.Spec.Borrow != nil {
		second.Spec.Borrow.NodeName = nodeName
	}
	s.inPlace("a Peering is copied", func() {
		_, err := peerings.Create(s.ctx, second, metav1.CreateOptions{})
		s.check(err)
		s.eventually(soon, "it says that it is the second", func(ctx context.Context) error {
			now, err := peerings.Get(ctx, "copy", getOptions())
			if err != nil {
				return err
			}
			if c := meta.FindStatusCondition(now.Status.Conditions, v1alpha1.ConditionReady); c == nil || c.Reason != v1alpha1.ReasonDuplicate {
				return fmt.Errorf("Ready is %+v", c)
			}
			return nil
		})
	})
	s.inPlace("the copy is deleted", func() { s.check(peerings.Delete(s.ctx, "copy", metav1.DeleteOptions{})) })
	_, err = peerings.Get(s.ctx, "copy", getOptions())
	if !apierrors.IsNotFound(err) {
		s.Errorf("the copy is still there: %v", err)
	}
}

// homeForgets: home's database comes back from a backup that is older than a namespace, whose volumes are at the provider.
func (s *scenario) homeForgets() {
	here, there := s.consumer.Kube.CoreV1(), s.provider.Kube.CoreV1()
	young := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "young", Labels: map[string]string{v1alpha1.LabelOffload: v1alpha1.OffloadEnabled}}}
	_, err := here.Namespaces().Create(s.ctx, young, metav1.CreateOptions{})
	s.check(err)
	remote := s.tenantNamespace(young.Name)
	_, err = there.PersistentVolumeClaims(remote).Create(s.ctx, &corev1.PersistentVolumeClaim{
		ObjectMeta: metav1.ObjectMeta{Name: "data", Labels: map[string]string{v1alpha1.LabelOrigin: s.consumer.id}, Annotations: map[string]string{
			v1alpha1.AnnotationOriginNamespace: young.Name, v1alpha1.AnnotationOriginUID: "00000000-0000-0000-0000-000000000000",
		}},
		Spec: corev1.PersistentVolumeClaimSpec{
			AccessModes: []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOnce},
			Resources:   corev1.VolumeResourceRequirements{Requests: corev1.ResourceList{corev1.ResourceStorage: resource.MustParse("1Gi")}},
		},
	}, metav1.CreateOptions{})
	s.check(err)
	s.check(s.consumer.spillwayd.Kill())
	s.check(here.Namespaces().Delete(s.ctx, young.Name, metav1.DeleteOptions{}))
	s.eventually(slow, "home has no such namespace", func(ctx context.Context) error {
		if _, err := here.Namespaces().Get(ctx, young.Name, getOptions()); !apierrors.IsNotFound(err) {
			return fmt.Errorf("it is there: %w", err)
		}
		return nil
	})
	s.inPlace("home has forgotten a namespace", func() {
		s.check(s.consumer.spillwayd.Restart())
		s.eventually(slow, "spillwayd works again", s.consumer.led)
	})
	claim, err := there.PersistentVolumeClaims(remote).Get(s.ctx, "data", getOptions())
	s.check(err)
	if claim.DeletionTimestamp != nil {
		s.Error("its claim at the provider is being deleted")
	}
	s.eventually(soon, "the provider names the namespace that it keeps", func(ctx context.Context) error {
		p, err := s.provider.Peerings.Get(ctx, east, getOptions())
		if err != nil {
			return err
		}
		if c := meta.FindStatusCondition(p.Status.Conditions, v1alpha1.ConditionTenantReady); c == nil || !strings.Contains(c.Message, remote) {
			return fmt.Errorf("TenantReady is %+v", c)
		}
		return nil
	})
	s.check(there.PersistentVolumeClaims(remote).Delete(s.ctx, "data", metav1.DeleteOptions{}))
	s.eventually(slow, "without the claim the namespace goes", func(ctx context.Context) error {
		if _, err := there.Namespaces().Get(ctx, remote, getOptions()); !apierrors.IsNotFound(err) {
			return fmt.Errorf("it is there: %w", err)
		}
		return nil
	})
}
