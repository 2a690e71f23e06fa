//go:build linux

package scenario

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// steeringModes returns the policies under which a pod may run at home or in the peer.
func steeringModes() map[string]v1alpha1.OffloadPolicySpec {
	return map[string]v1alpha1.OffloadPolicySpec{
		"Allowed": {When: v1alpha1.OffloadAllowed},
		"Burst":   {When: v1alpha1.OffloadBurst, Burst: &v1alpha1.Burst{After: &metav1.Duration{Duration: time.Second}}},
		"threshold": {When: v1alpha1.OffloadBurst,
			Burst: &v1alpha1.Burst{After: &metav1.Duration{Duration: time.Second},
				Threshold: &v1alpha1.BurstThreshold{Pods: new(int32(0))}}},
	}
}

// runWithPolicy runs a subtest in a new namespace with the given policy.
func runWithPolicy(t *testing.T, w *fixture, name string, spec v1alpha1.OffloadPolicySpec, test func(*scenario)) {
	t.Run(name, func(t *testing.T) {
		s := newBareScenario(t, w)
		s.ns = s.createNamespace(false)
		s.applyPolicy("all", spec)
		test(s)
	})
}

// TestSteeringByPVC verifies that a pod is not sent to a peer in which its PVC cannot be used.
func TestSteeringByPVC(t *testing.T) {
	w := newScenario(t).fixture
	for name, spec := range steeringModes() {
		runWithPolicy(t, w, name, spec, func(s *scenario) {
			s.createSharedPVC("uploads")
			s.createSizedDeploymentWith("web", 4, "10m", func(spec *corev1.PodSpec) {
				pod := &corev1.Pod{Spec: *spec}
				mountingPVC("uploads")(pod)
				preferringPeer(pod)
				*spec = pod.Spec
			})
			s.createPod(s.remotePod("early", withoutPlacement, preferringPeer, mountingPVC("late")))
			s.awaitEvent("early", "WaitingForPVC")
			s.createSharedPVC("late")
			s.awaitReadyCounts("web", 0, 4)
			s.awaitReadyCounts("early", 0, 1)
			s.awaitEvent("early", "KeptAtHome")
			s.expectExplanation("early", "PVC late cannot follow")
		})
	}
	runWithPolicy(t, w, "Always", v1alpha1.OffloadPolicySpec{When: v1alpha1.OffloadAlways}, func(s *scenario) {
		s.createPendingPVC("data", nil)
		s.createPod(s.remotePod("db", withoutPlacement, mountingPVC("data")))
		s.awaitEvent("db", "PVCCannotFollow")
		s.expectExplanation("db", "PVC data cannot follow")

		s.must(s.consumer.Kube.CoreV1().PersistentVolumeClaims(s.ns).Delete(s.ctx, "data", metav1.DeleteOptions{}))
		s.awaitEvent("db", "WaitingForPVC")
		s.createPendingPVC("data", new("spillway"))
		s.awaitBound("db", nodeName)
	})
}

// TestSteeringByPodAffinity verifies that a pod with required pod affinity runs on its partner's host, at home or in
// the peer.
func TestSteeringByPodAffinity(t *testing.T) {
	w := newScenario(t).fixture
	for name, spec := range steeringModes() {
		runWithPolicy(t, w, name, spec, func(s *scenario) {
			s.createPod(s.remotePod("before", withoutPlacement, requiringHostOf("remote")))
			s.createPod(s.remotePod("remote"))
			s.createPod(s.remotePod("after", withoutPlacement, requiringHostOf("remote")))
			s.expectSameHostInPeer("remote", "before", "after")

			nodes := s.realNodes()
			host := nodes[len(nodes)-1]
			s.createPod(s.remotePod("local", withoutPlacement, func(pod *corev1.Pod) { pod.Spec.NodeName = host }))
			for i := range 3 {
				name := fmt.Sprint("follower-", i)
				s.createPod(s.remotePod(name, withoutPlacement, preferringPeer, requiringHostOf("local")))
				s.awaitBound(name, host)
			}

			// Home has capacity for the second pod, and the scheduler would treat it as the first of its group.
			member := func(pod *corev1.Pod) { pod.Labels["app"] = "group" }
			s.createPod(s.remotePod("group-0", member, requiringHostOf("group")))
			s.awaitRunning("group-0")
			s.createPod(s.remotePod("group-1", withoutPlacement, member, requiringHostOf("group")))
			s.expectSameHostInPeer("group-0", "group-1")

			s.createPendingPVC("data", new("spillway"))
			s.createPod(s.remotePod("stateful", withoutPlacement, requiringHostOf("remote"), mountingPVC("data")))
			s.awaitBound("stateful", nodeName)
			s.eventually(shortTimeout, "the PVC is bound", func(ctx context.Context) error {
				pvc, err := s.consumer.Kube.CoreV1().PersistentVolumeClaims(s.ns).Get(ctx, "data", getOptions())
				if err == nil && pvc.Status.Phase != corev1.ClaimBound {
					err = fmt.Errorf("it is %s", pvc.Status.Phase)
				}
				return err
			})
		})
	}
}

func mountingPVC(name string) func(*corev1.Pod) {
	return func(pod *corev1.Pod) {
		pod.Spec.Volumes = []corev1.Volume{{Name: "data", VolumeSource: corev1.VolumeSource{
			PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: name}}}}
	}
}

// preferringPeer makes the scheduler choose the virtual node whenever it may.
func preferringPeer(pod *corev1.Pod) {
	pod.Spec.Affinity = &corev1.Affinity{NodeAffinity: &corev1.NodeAffinity{PreferredDuringSchedulingIgnoredDuringExecution: []corev1.PreferredSchedulingTerm{{
		Weight: 100, Preference: corev1.NodeSelectorTerm{MatchExpressions: []corev1.NodeSelectorRequirement{{Key: v1alpha1.LabelPeer,
			Operator: corev1.NodeSelectorOpExists}}},
	}}}}
}

func requiringHostOf(app string) func(*corev1.Pod) {
	return func(pod *corev1.Pod) {
		if pod.Spec.Affinity == nil {
			pod.Spec.Affinity = &corev1.Affinity{}
		}
		pod.Spec.Affinity.PodAffinity = &corev1.PodAffinity{RequiredDuringSchedulingIgnoredDuringExecution: []corev1.PodAffinityTerm{{
			TopologyKey: corev1.LabelHostname, LabelSelector: &metav1.LabelSelector{MatchLabels: map[string]string{"app": app}},
		}}}
	}
}

func (s *scenario) createPendingPVC(name string, class *string) {
	s.Helper()
	pvc := &corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: corev1.PersistentVolumeClaimSpec{
		StorageClassName: class, AccessModes: []corev1.PersistentVolumeAccessMode{corev1.ReadWriteMany},
		Resources: corev1.VolumeResourceRequirements{Requests: corev1.ResourceList{corev1.ResourceStorage: resource.MustParse("1Gi")}},
	}}
	s.eventually(shortTimeout, "PVC "+name+" is created", func(ctx context.Context) error { // an earlier one may still be terminating
		_, err := s.consumer.Kube.CoreV1().PersistentVolumeClaims(s.ns).Create(ctx, pvc, metav1.CreateOptions{})
		return err
	})
}

// createSharedPVC creates a PVC of an ordinary class, and a volume for it without node affinity, as NFS volumes are.
func (s *scenario) createSharedPVC(name string) {
	s.Helper()
	meta := metav1.ObjectMeta{Name: s.ns + "-" + name}
	classes := s.consumer.Kube.StorageV1().StorageClasses()
	pvs := s.consumer.Kube.CoreV1().PersistentVolumes()
	_, err := classes.Create(s.ctx, &storagev1.StorageClass{ObjectMeta: meta, Provisioner: "kubernetes.io/no-provisioner"},
		metav1.CreateOptions{})
	s.must(err)
	s.Cleanup(func() { s.must(classes.Delete(s.ctx, meta.Name, metav1.DeleteOptions{})) })

	_, err = pvs.Create(s.ctx, &corev1.PersistentVolume{ObjectMeta: meta, Spec: corev1.PersistentVolumeSpec{
		StorageClassName: meta.Name, AccessModes: []corev1.PersistentVolumeAccessMode{corev1.ReadWriteMany},
		Capacity:               corev1.ResourceList{corev1.ResourceStorage: resource.MustParse("1Gi")},
		PersistentVolumeSource: corev1.PersistentVolumeSource{NFS: &corev1.NFSVolumeSource{Server: "127.0.0.1", Path: "/"}},
	}}, metav1.CreateOptions{})
	s.must(err)
	s.Cleanup(func() { s.must(pvs.Delete(s.ctx, meta.Name, metav1.DeleteOptions{})) })
	s.createPendingPVC(name, &meta.Name)
}

func (s *scenario) awaitEvent(pod, reason string) {
	s.Helper()
	s.eventually(shortTimeout, "pod "+pod+" has an Event "+reason,
		func(ctx context.Context) error { return s.checkHasEvent(ctx, pod, reason) })
}

func (s *scenario) awaitBound(name, node string) {
	s.Helper()
	s.eventually(shortTimeout, "pod "+name+" is bound to "+node, func(ctx context.Context) error {
		pod, err := s.getPod(ctx, name)
		if err == nil && pod.Spec.NodeName != node {
			err = fmt.Errorf("it is on %q: %s", pod.Spec.NodeName, describeConditions(pod))
		}
		return err
	})
}

func (s *scenario) expectExplanation(pod, want string) {
	s.Helper()
	r := s.spillway(s.ctx, "explain", "--context", east, "-n", s.ns, "pod/"+pod)
	if verdict, _, _ := strings.Cut(r.stdout, "\n"); !strings.Contains(verdict, want) {
		s.Errorf("explain does not begin with %q: %s", want, r)
	}
}

// expectSameHostInPeer waits until the pods run in the peer, and checks that their twins are on one node.
func (s *scenario) expectSameHostInPeer(first string, others ...string) {
	s.Helper()
	_, want := s.awaitRunning(first)
	for _, name := range others {
		if _, twin := s.awaitRunning(name); twin.Spec.NodeName != want.Spec.NodeName {
			s.Errorf("the twin of %s is on %s, that of %s on %s", name, twin.Spec.NodeName, first, want.Spec.NodeName)
		}
	}
}
