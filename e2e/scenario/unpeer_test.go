//go:build linux

package scenario

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// TestUnpeerDeadProvider verifies that unpeering from a dead provider succeeds and leaves the consumer clean. Once the
// provider is back, a new peering adopts or deletes the leftovers.
func TestUnpeerDeadProvider(t *testing.T) {
	s := newScenario(t)
	s.createPod(s.remotePod("bare"))
	s.createRemoteDeployment("web", 5)
	s.awaitRunning("bare")
	s.eventually(shortTimeout, "the Deployment runs", func(ctx context.Context) error { return s.checkReplicas(ctx, "web", 5) })
	oldTwins, err := s.listTwins(s.ctx)
	s.must(err)

	s.Cleanup(func() { s.restoreProvider() })
	s.must(s.provider.Link().Cut(lab.Refuse))
	s.must(s.provider.Kill(s.ctx, lab.APIServer))
	// The pods' own node selector requires that peer, so their replacements wait for the next peering.
	if r := s.spillway(s.ctx, "unpeer", "--context", east, west); r.code == 0 || !strings.Contains(r.stderr, "stay Pending") {
		t.Errorf("unpeer does not refuse although pods would stay Pending: %s", r)
	}
	r := s.spillway(s.ctx, "unpeer", "--context", east, west, "--force", "-o", "json")
	o, err := r.parse()
	s.must(err)
	if r.code != 0 || !o.OK {
		t.Errorf("unpeer: %s", r)
	}
	if len(o.Remains) == 0 {
		t.Errorf("unpeer does not report what remains in the provider: %s", r)
	}
	s.must(s.consumer.checkClean(s.ctx))
	s.must(s.checkPodGone(s.ctx, "bare"))

	s.restoreProvider()
	again := s.spillway(s.ctx, peerArgs()...)
	if again.code != 0 {
		t.Fatalf("peer again: %s", again)
	}
	s.eventually(longTimeout, "the old twins are gone and the new ones run", func(ctx context.Context) error {
		for i := range oldTwins {
			if err := s.checkTwinGone(ctx, &oldTwins[i]); err != nil {
				return err
			}
		}
		return s.checkReplicas(ctx, "web", 5)
	})
	s.createPod(s.remotePod("anew"))
	s.awaitRunning("anew")
	pods, err := s.listPods(s.ctx)
	s.must(err)
	s.eventually(shortTimeout, "each pod has one twin", func(ctx context.Context) error { return s.checkOneTwinEach(ctx, pods) })
	s.expectNoFailedPods()
}

// TestUnpeerWithVolumes verifies that a deleted Peering keeps its PersistentVolumes through an outage of the provider,
// and reports what it waits for. Only unpeer --force abandons them, and only while the provider is unreachable.
func TestUnpeerWithVolumes(t *testing.T) {
	s := newScenario(t)
	s.Cleanup(func() { s.restoreProvider() })
	volumes := s.consumer.Kube.CoreV1().PersistentVolumes()
	deleted := s.createRemoteVolume("deleted")
	abandoned := s.createRemoteVolume("abandoned")
	remote := s.awaitTenantNamespace(s.ns)
	s.eventually(shortTimeout, "the twin PVC exists", func(ctx context.Context) error {
		_, err := s.provider.Kube.CoreV1().PersistentVolumeClaims(remote).Get(ctx, "abandoned", getOptions())
		return err
	})
	if r := s.spillway(s.ctx, "peer", "--context", west, "--remote-context", east); r.code != 0 {
		t.Fatalf("peer in the other direction: %s", r)
	}
	s.must(s.consumer.Peerings.Delete(s.ctx, west, metav1.DeleteOptions{}))
	s.awaitBlockedOnVolumes(v1alpha1.ReasonVolumesInPeer)
	s.awaitNoTenant()
	if r := s.spillway(s.ctx, "unpeer", "--context", east, west, "--force", "--timeout", "3s"); r.code == 0 {
		t.Fatalf("unpeer --force abandons the volumes of a reachable provider: %s", r)
	}

	s.must(s.provider.Link().Cut(lab.Refuse))
	s.awaitBlockedOnVolumes(v1alpha1.ReasonVolumesUnreachable)
	s.restoreProvider()
	s.awaitBlockedOnVolumes(v1alpha1.ReasonVolumesInPeer)
	for _, name := range []string{deleted, abandoned} {
		if pv, err := volumes.Get(s.ctx, name, getOptions()); err != nil || pv.DeletionTimestamp != nil {
			t.Fatalf("PersistentVolume %s is deleted after an outage (%v)", name, err)
		}
	}
	s.disableNamespace(s.ns)
	s.eventually(shortTimeout, "the namespace is closed to the peer", func(ctx context.Context) error {
		p, err := s.consumer.Peerings.Get(ctx, west, getOptions())
		if err == nil && slices.Contains(p.Status.OpenNamespaces, s.ns) {
			return errors.New("it is open")
		}
		return err
	})
	s.deleteVolume("deleted", deleted)

	s.must(s.provider.Link().Cut(lab.Refuse))
	if r := s.spillway(s.ctx, "unpeer", "--context", east, west, "--force"); r.code != 0 ||
		!strings.Contains(r.stdout+r.stderr, "are abandoned") {
		t.Fatalf("unpeer --force: %s", r)
	}
	s.deleteVolume("abandoned", abandoned)
	s.restoreProvider()
	// The command has reached the provider through the context that bypasses the link.
	if twin, err := s.provider.Kube.CoreV1().PersistentVolumeClaims(remote).Get(s.ctx, "abandoned",
		getOptions()); err != nil || twin.DeletionTimestamp != nil {
		t.Errorf("the twin PVC of an abandoned volume was deleted (%v)", err)
	}
	if r := s.spillway(s.ctx, "unpeer", "--context", west, east); r.code != 0 {
		t.Errorf("unpeer at the provider: %s", r)
	}
}

// awaitNoTenant waits until the consumer has no tenant namespace.
func (s *scenario) awaitNoTenant() {
	s.Helper()
	s.eventually(longTimeout, "the peer is no longer a tenant", func(ctx context.Context) error {
		tenants, err := s.consumer.Kube.CoreV1().Namespaces().List(ctx, metav1.ListOptions{LabelSelector: v1alpha1.LabelTenant})
		if err == nil && len(tenants.Items) > 0 {
			return fmt.Errorf("namespace %s is %s", tenants.Items[0].Name, tenants.Items[0].Status.Phase)
		}
		return err
	})
}

// createRemoteVolume creates a PVC with a pod that places it in the provider, and returns the name of its
// PersistentVolume.
func (s *scenario) createRemoteVolume(name string) (volume string) {
	s.Helper()
	pvcs := s.consumer.Kube.CoreV1().PersistentVolumeClaims(s.ns)
	_, err := pvcs.Create(s.ctx, &corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Name: name},
		Spec: corev1.PersistentVolumeClaimSpec{
			StorageClassName: ptr.To("spillway"), AccessModes: []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOnce},
			Resources: corev1.VolumeResourceRequirements{Requests: corev1.ResourceList{corev1.ResourceStorage: resource.MustParse("1Gi")}},
		}}, metav1.CreateOptions{})
	s.must(err)
	s.createPod(s.remotePod(name, func(pod *corev1.Pod) {
		pod.Spec.Volumes = []corev1.Volume{{Name: "data", VolumeSource: corev1.VolumeSource{
			PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: name},
		}}}
	}))

	s.eventually(shortTimeout, "PVC "+name+" is bound", func(ctx context.Context) error {
		pvc, err := pvcs.Get(ctx, name, getOptions())
		volume = pvc.Spec.VolumeName
		if err == nil && pvc.Status.Phase != corev1.ClaimBound {
			err = fmt.Errorf("it is %s", pvc.Status.Phase)
		}
		return err
	})
	return volume
}

// deleteVolume deletes a PVC and its pod, and waits until its PersistentVolume is gone.
func (s *scenario) deleteVolume(pvc, volume string) {
	s.Helper()
	core := s.consumer.Kube.CoreV1()
	if err := core.Pods(s.ns).Delete(s.ctx, pvc, metav1.DeleteOptions{}); !apierrors.IsNotFound(err) {
		s.must(err)
	}

	s.must(core.PersistentVolumeClaims(s.ns).Delete(s.ctx, pvc, metav1.DeleteOptions{}))
	s.eventually(shortTimeout, "the PersistentVolume of "+pvc+" is gone", func(ctx context.Context) error {
		if _, err := core.PersistentVolumes().Get(ctx, volume, getOptions()); !apierrors.IsNotFound(err) {
			return errors.Join(errors.New("it still exists"), err)
		}
		return nil
	})
}

// awaitBlockedOnVolumes waits until the Ready condition of the consumer's Peering has the given reason and names a PVC.
func (s *scenario) awaitBlockedOnVolumes(reason string) {
	s.Helper()
	s.eventually(shortTimeout, "the Peering reports "+reason, func(ctx context.Context) error {
		p, err := s.consumer.Peerings.Get(ctx, west, getOptions())
		if err != nil {
			return err
		}
		if c := meta.FindStatusCondition(p.Status.Conditions, v1alpha1.ConditionReady); c == nil || c.Reason != reason ||
			!strings.Contains(c.Message, s.ns+"/abandoned") {
			return fmt.Errorf("its Ready condition is %+v", c)
		}
		return nil
	})
}

// TestUnpeerWrongPeeringName verifies that unpeering completes if the provider is reachable but has no Peering with the
// name that the consumer expects.
func TestUnpeerWrongPeeringName(t *testing.T) {
	s := newScenario(t)
	s.createPod(s.remotePod("bare"))
	s.awaitRunning("bare")
	_, err := s.consumer.Peerings.Patch(s.ctx, west, types.MergePatchType,
		[]byte(`{"spec":{"api":{"peeringName":"mistyped"}}}`), metav1.PatchOptions{})
	s.must(err)
	if r := s.spillway(s.ctx, "unpeer", "--context", east, west); r.code != 0 {
		t.Fatalf("unpeer: %s", r)
	}
	s.must(s.checkPodGone(s.ctx, "bare"))
}

// restoreProvider restores the link to the provider, and restarts its API server and spillwayd if necessary.
func (s *scenario) restoreProvider() {
	s.Helper()
	s.must(s.provider.Link().Restore())
	if !s.provider.Component(lab.APIServer).Running() {
		s.must(s.provider.Restart(s.ctx, lab.APIServer))
	}
	s.ensureSpillwaydRunning(s.provider)
}

func (s *scenario) expectNoFailedPods() {
	s.Helper()
	pods, err := s.listPods(s.ctx)
	s.must(err)
	var failed []string
	for i := range pods {
		if pods[i].Status.Phase == corev1.PodFailed {
			failed = append(failed, fmt.Sprintf("%s: %s", pods[i].Name, describeConditions(&pods[i])))
		}
	}

	if len(failed) > 0 {
		s.Errorf("pods are Failed:\n%s", strings.Join(failed, "\n"))
	}
}
