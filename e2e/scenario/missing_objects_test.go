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

// stabilityWindow is how long twins must remain unchanged after a disruption.
func stabilityWindow() time.Duration { return framework.ShortOrLong(8*time.Second, 25*time.Second) }

// TestMissingObjects verifies that an object missing in either cluster causes no deletion in the provider.
func TestMissingObjects(t *testing.T) {
	s := newScenario(t)
	s.createRemoteDeployment("web", 5)
	s.eventually(shortTimeout, "the Deployment runs", func(ctx context.Context) error { return s.checkReplicas(ctx, "web", 5) })
	t.Run("RequestsDeleted", func(t *testing.T) { s.withT(t).testRequestsDeleted() })
	t.Run("PeeringCopiedAtProvider", func(t *testing.T) { s.withT(t).testPeeringCopied(s.provider, east) })
	t.Run("PeeringCopiedAtHome", func(t *testing.T) { s.withT(t).testPeeringCopied(s.consumer, west) })
	t.Run("HomeRestoredWithoutNamespace", func(t *testing.T) { s.withT(t).testHomeRestoredWithoutNamespace() })
}

// expectTwinsUnchanged runs action and fails the test if any twin is deleted or created within stabilityWindow.
func (s *scenario) expectTwinsUnchanged(description string, action func()) {
	s.Helper()
	uids := func(ctx context.Context) (all []types.UID, err error) {
		twins, err := s.listTwins(ctx)
		for _, twin := range twins {
			if twin.DeletionTimestamp == nil {
				all = append(all, twin.UID)
			}
		}
		slices.Sort(all)
		return all, err
	}

	before, err := uids(s.ctx)
	s.must(err)
	action()
	framework.Consistently(s, stabilityWindow(), description, func(ctx context.Context) error {
		if current, err := uids(ctx); err == nil && !slices.Equal(before, current) {
			return fmt.Errorf("twins changed from %v to %v", before, current)
		}
		return nil
	})
}

// testRequestsDeleted deletes the ConfigMap in which a tenant requests its namespaces.
func (s *scenario) testRequestsDeleted() {
	requests := s.provider.Kube.CoreV1().ConfigMaps("spillway-tenant-" + east)
	s.expectTwinsUnchanged("the ConfigMap with the tenant's namespaces is deleted", func() {
		s.must(requests.Delete(s.ctx, "namespaces", metav1.DeleteOptions{}))
	})
	_, err := requests.Get(s.ctx, "namespaces", getOptions())
	s.must(err)
	another := s.createNamespace(true)
	s.awaitTenantNamespace(another)
}

// testPeeringCopied creates a copy of a Peering, finalizers included, under another name, and deletes it again.
func (s *scenario) testPeeringCopied(cluster *testCluster, name string) {
	peerings := cluster.Peerings
	first, err := peerings.Get(s.ctx, name, getOptions())
	s.must(err)
	second := &v1alpha1.Peering{ObjectMeta: metav1.ObjectMeta{Name: "copy", Finalizers: first.Finalizers}, Spec: first.Spec}
	if second.Spec.Borrow != nil {
		second.Spec.Borrow.NodeName = nodeName
	}

	s.expectTwinsUnchanged("a Peering is copied", func() {
		_, err := peerings.Create(s.ctx, second, metav1.CreateOptions{})
		s.must(err)
		s.eventually(shortTimeout, "the copy is reported as a duplicate", func(ctx context.Context) error {
			current, err := peerings.Get(ctx, "copy", getOptions())
			if err != nil {
				return err
			}
			if c := meta.FindStatusCondition(current.Status.Conditions, v1alpha1.ConditionReady); c == nil ||
				c.Reason != v1alpha1.ReasonDuplicate {
				return fmt.Errorf("Ready is %+v", c)
			}
			return nil
		})
	})

	s.expectTwinsUnchanged("the copy is deleted", func() { s.must(peerings.Delete(s.ctx, "copy", metav1.DeleteOptions{})) })
	_, err = peerings.Get(s.ctx, "copy", getOptions())
	if !apierrors.IsNotFound(err) {
		s.Errorf("the copy still exists: %v", err)
	}
}

// testHomeRestoredWithoutNamespace simulates restoring home's etcd from a backup that predates a namespace with volumes
// in the provider.
func (s *scenario) testHomeRestoredWithoutNamespace() {
	home := s.consumer.Kube.CoreV1()
	provider := s.provider.Kube.CoreV1()
	recent := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "young",
		Labels: map[string]string{v1alpha1.LabelOffload: v1alpha1.OffloadEnabled}}}
	_, err := home.Namespaces().Create(s.ctx, recent, metav1.CreateOptions{})
	s.must(err)

	remote := s.awaitTenantNamespace(recent.Name)
	_, err = provider.PersistentVolumeClaims(remote).Create(s.ctx, &corev1.PersistentVolumeClaim{
		ObjectMeta: metav1.ObjectMeta{Name: "data", Labels: map[string]string{v1alpha1.LabelOrigin: s.consumer.id},
			Annotations: map[string]string{
				v1alpha1.AnnotationOriginNamespace: recent.Name, v1alpha1.AnnotationOriginUID: "00000000-0000-0000-0000-000000000000",
			}},
		Spec: corev1.PersistentVolumeClaimSpec{
			AccessModes: []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOnce},
			Resources:   corev1.VolumeResourceRequirements{Requests: corev1.ResourceList{corev1.ResourceStorage: resource.MustParse("1Gi")}},
		},
	}, metav1.CreateOptions{})
	s.must(err)
	s.must(s.consumer.spillwayd.Kill())
	s.must(home.Namespaces().Delete(s.ctx, recent.Name, metav1.DeleteOptions{}))

	s.eventually(longTimeout, "the namespace is gone at home", func(ctx context.Context) error {
		if _, err := home.Namespaces().Get(ctx, recent.Name, getOptions()); !apierrors.IsNotFound(err) {
			return fmt.Errorf("it still exists: %w", err)
		}
		return nil
	})

	s.expectTwinsUnchanged("spillwayd restarts without the namespace", func() {
		s.must(s.consumer.spillwayd.Restart())
		s.eventually(longTimeout, "spillwayd is the leader again", s.consumer.checkLeader)
	})
	pvc, err := provider.PersistentVolumeClaims(remote).Get(s.ctx, "data", getOptions())
	s.must(err)
	if pvc.DeletionTimestamp != nil {
		s.Error("the PVC in the provider is being deleted")
	}

	s.eventually(shortTimeout, "the provider reports the retained namespace", func(ctx context.Context) error {
		p, err := s.provider.Peerings.Get(ctx, east, getOptions())
		if err != nil {
			return err
		}
		if c := meta.FindStatusCondition(p.Status.Conditions, v1alpha1.ConditionTenantReady); c == nil ||
			!strings.Contains(c.Message, remote) {
			return fmt.Errorf("TenantReady is %+v", c)
		}
		return nil
	})

	s.must(provider.PersistentVolumeClaims(remote).Delete(s.ctx, "data", metav1.DeleteOptions{}))
	s.eventually(longTimeout, "the namespace is deleted after its PVC", func(ctx context.Context) error {
		if _, err := provider.Namespaces().Get(ctx, remote, getOptions()); !apierrors.IsNotFound(err) {
			return fmt.Errorf("it still exists: %w", err)
		}
		return nil
	})
}
