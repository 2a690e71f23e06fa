//go:build linux

package access

import (
	"context"
	"errors"
	"fmt"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/rand"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// labelKept marks the pods that must survive a test. Their twins have it too.
const labelKept = "kept"

// createNamespace creates a namespace with offloading enabled in the consumer. The test's cleanup deletes it. It
// deletes the pods and PVCs itself, because the namespace controller starts only after five seconds.
func (s *scenario) createNamespace() string {
	s.Helper()
	core := s.consumer.Kube.CoreV1()
	name := "t-" + rand.String(6)
	_, err := core.Namespaces().Create(s.ctx, &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{
		Name: name, Labels: map[string]string{v1alpha1.LabelOffload: v1alpha1.OffloadEnabled},
	}}, metav1.CreateOptions{})
	s.must(err)
	s.Cleanup(func() {
		s.must(core.Namespaces().Delete(s.ctx, name, metav1.DeleteOptions{}))
		s.must(core.Pods(name).DeleteCollection(s.ctx, metav1.DeleteOptions{}, metav1.ListOptions{}))
		s.must(core.PersistentVolumeClaims(name).DeleteCollection(s.ctx, metav1.DeleteOptions{}, metav1.ListOptions{}))
	})

	s.eventually("namespace "+name+" is usable", func(ctx context.Context) error {
		_, err := core.ServiceAccounts(name).Get(ctx, "default", metav1.GetOptions{})
		return err
	})
	return name
}

// remotePod returns a pod that can run only in the provider.
func remotePod(namespace string) *corev1.Pod {
	return &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Name: "pod-" + rand.String(6), Namespace: namespace},
		Spec: corev1.PodSpec{
			NodeSelector: map[string]string{v1alpha1.LabelPeer: cloud},
			Tolerations:  []corev1.Toleration{{Key: v1alpha1.TaintVirtualNode, Operator: corev1.TolerationOpExists}},
			Containers:   []corev1.Container{{Name: "app", Image: "spillway.dev/lab/app:v1"}},
		},
	}
}

// startPod creates a pod, and waits until it and its twin run.
func (s *scenario) startPod(ctx context.Context, pod *corev1.Pod) error {
	pods := s.consumer.Kube.CoreV1().Pods(pod.Namespace)
	if _, err := pods.Create(ctx, pod, metav1.CreateOptions{}); err != nil {
		return err
	}

	return framework.PollUntil(ctx, timeout, func(ctx context.Context) error {
		current, err := pods.Get(ctx, pod.Name, metav1.GetOptions{})
		if err != nil {
			return err
		}
		if current.Status.Phase != corev1.PodRunning {
			return fmt.Errorf("pod %s does not run: %s", pod.Name, toYAML(current.Status))
		}

		twins, err := s.listTwins(ctx, "")
		for _, twin := range twins {
			if twin.Annotations[v1alpha1.AnnotationOriginUID] == string(current.UID) && twin.Status.Phase == corev1.PodRunning {
				return nil
			}
		}
		return errors.Join(fmt.Errorf("pod %s has no running twin", pod.Name), err)
	})
}

// expectNewPodRuns shows that the consumer has access now.
func (s *scenario) expectNewPodRuns(namespace string) {
	s.Helper()
	s.must(s.startPod(s.ctx, remotePod(namespace)))
}

// listTwins lists the consumer's twins. With a label, it lists only those that have it.
func (s *scenario) listTwins(ctx context.Context, label string) ([]corev1.Pod, error) {
	selector := v1alpha1.LabelOrigin + "=" + s.consumer.id
	if label != "" {
		selector += "," + label
	}
	list, err := s.provider.Kube.CoreV1().Pods(metav1.NamespaceAll).List(ctx, metav1.ListOptions{LabelSelector: selector})
	if err != nil {
		return nil, err
	}
	return list.Items, nil
}

// startWorkloads runs two pods in the provider, one of them with a volume there, and returns their namespace.
func (s *scenario) startWorkloads() (namespace string) {
	s.Helper()
	namespace = s.createNamespace()
	size := corev1.ResourceList{corev1.ResourceStorage: resource.MustParse("1Gi")}
	modes := []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOnce}

	// The provider has no StorageClass. The twin PVC binds to a PersistentVolume without one, which nothing mounts.
	_, err := s.provider.Kube.CoreV1().PersistentVolumes().Create(s.ctx, &corev1.PersistentVolume{
		ObjectMeta: metav1.ObjectMeta{Name: namespace},
		Spec: corev1.PersistentVolumeSpec{Capacity: size, AccessModes: modes, PersistentVolumeSource: corev1.PersistentVolumeSource{
			CSI: &corev1.CSIPersistentVolumeSource{Driver: "disks.example.com", VolumeHandle: namespace},
		}},
	}, metav1.CreateOptions{})
	s.must(err)

	_, err = s.consumer.Kube.CoreV1().PersistentVolumeClaims(namespace).Create(s.ctx, &corev1.PersistentVolumeClaim{
		ObjectMeta: metav1.ObjectMeta{Name: "data"},
		Spec: corev1.PersistentVolumeClaimSpec{
			StorageClassName: new(v1alpha1.VolumeClass), AccessModes: modes, Resources: corev1.VolumeResourceRequirements{Requests: size},
		},
	}, metav1.CreateOptions{})
	s.must(err)

	plain := remotePod(namespace)
	withVolume := remotePod(namespace)
	withVolume.Spec.Volumes = []corev1.Volume{{Name: "data", VolumeSource: corev1.VolumeSource{
		PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: "data"},
	}}}

	for _, pod := range []*corev1.Pod{plain, withVolume} {
		pod.Labels = map[string]string{labelKept: "true"}
		s.must(s.startPod(s.ctx, pod))
	}
	return namespace
}

// inventory describes objects, by kind and name.
type inventory map[string]string

func (i inventory) add(kind string, object metav1.Object, details ...any) {
	i[kind+" "+object.GetNamespace()+"/"+object.GetName()] = fmt.Sprint(object.GetUID(), " deleted: ", object.GetDeletionTimestamp(), details)
}

// storage lists the PVCs of startWorkloads in both clusters, and the tenant's namespaces.
func (s *scenario) storage(namespace string) inventory {
	s.Helper()
	result := inventory{}
	pvc, err := s.consumer.Kube.CoreV1().PersistentVolumeClaims(namespace).Get(s.ctx, "data", metav1.GetOptions{})
	s.must(err)
	result.add("PVC", pvc, pvc.Spec.VolumeName)

	core := s.provider.Kube.CoreV1()
	namespaces, err := core.Namespaces().List(s.ctx, metav1.ListOptions{LabelSelector: v1alpha1.LabelTenant + "=" + s.consumer.id})
	s.must(err)
	for _, ns := range namespaces.Items {
		switch {
		case ns.Annotations[v1alpha1.AnnotationOriginNamespace] == namespace:
			twin, err := core.PersistentVolumeClaims(ns.Name).Get(s.ctx, "data", metav1.GetOptions{})
			s.must(err)
			result.add("twin PVC", twin, twin.Spec.VolumeName)
			result.add("tenant namespace", &ns)
		case ns.Name == s.identityNamespace():
			result.add("identity namespace", &ns)
		}
	}

	if len(result) != 4 {
		s.Fatalf("want two PVCs and two namespaces: %v", result)
	}
	return result
}

// workloads adds the pods of startWorkloads and their twins to storage. Any write to a twin changes the result.
func (s *scenario) workloads(namespace string) inventory {
	s.Helper()
	result := s.storage(namespace)
	pods, err := s.consumer.Kube.CoreV1().Pods(namespace).List(s.ctx, metav1.ListOptions{LabelSelector: labelKept})
	s.must(err)

	for _, pod := range pods.Items {
		result.add("pod", &pod, pod.Status.Phase)
	}

	twins, err := s.listTwins(s.ctx, labelKept)
	s.must(err)
	for _, twin := range twins {
		result.add("twin", &twin, twin.Status.Phase, twin.ResourceVersion)
	}

	if len(pods.Items) != 2 || len(twins) != 2 {
		s.Fatalf("want two pods and two twins: %v", result)
	}
	return result
}

func (s *scenario) expectSame(description string, want, got inventory) {
	s.Helper()
	if diff := cmp.Diff(want, got); diff != "" {
		s.Errorf("%s (-want +got):\n%s", description, diff)
	}
}
