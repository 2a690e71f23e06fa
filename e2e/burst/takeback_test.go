//go:build linux

package burst

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// TestCannotStart has Jobs that prefer the peer, where a real kubelet cannot start them. Home cannot start them either,
// so the test ends once they are there.
func TestCannotStart(t *testing.T) {
	s := newScenario(t)
	_, err := s.policies.Create(s.Context(), &v1alpha1.OffloadPolicy{ObjectMeta: metav1.ObjectMeta{Name: "all"},
		Spec: v1alpha1.OffloadPolicySpec{When: v1alpha1.OffloadAllowed}}, metav1.CreateOptions{})
	s.check(err)
	pull := sleeper(resource.MustParse("1m"))
	mount := sleeper(resource.MustParse("1m"))
	pull.Containers[0].Image = "spillway.dev/lab/none:v1"
	mount.Volumes = []corev1.Volume{{Name: "store", VolumeSource: corev1.VolumeSource{CSI: &corev1.CSIVolumeSource{Driver: "store.example"}}}}
	mount.Containers[0].VolumeMounts = []corev1.VolumeMount{{Name: "store", MountPath: "/store"}}

	s.eventually(shortTimeout, "the policy steers pods", func(ctx context.Context) error {
		pod, err := s.Home.CoreV1().Pods(s.ns).Create(ctx, &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: "probe"}, Spec: pull},
			metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}})
		if err == nil && pod.Annotations[v1alpha1.AnnotationPolicy] == "" {
			err = fmt.Errorf("a new pod has the annotations %v", pod.Annotations)
		}
		return err
	})

	// The guard can admit the namespace later than the webhook, and a preference would not wait for it.
	s.cordon(s.Node, true)
	defer s.cordon(s.Node, false)

	jobs := map[string]corev1.PodSpec{"pull": pull, "mount": mount}
	for name, spec := range jobs {
		spec.RestartPolicy = corev1.RestartPolicyNever
		spec.Affinity = &corev1.Affinity{NodeAffinity: &corev1.NodeAffinity{PreferredDuringSchedulingIgnoredDuringExecution: []corev1.PreferredSchedulingTerm{{
			Weight: 100, Preference: corev1.NodeSelectorTerm{MatchExpressions: []corev1.NodeSelectorRequirement{{Key: v1alpha1.LabelPeer, Operator: corev1.NodeSelectorOpExists}}},
		}}}}
		_, err := s.Home.BatchV1().Jobs(s.ns).Create(s.Context(), &batchv1.Job{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: batchv1.JobSpec{
			BackoffLimit: new(int32(0)), Template: corev1.PodTemplateSpec{ObjectMeta: metav1.ObjectMeta{Labels: appLabels(name)}, Spec: spec},
		}}, metav1.CreateOptions{})
		s.check(err)
	}

	s.eventually(shortTimeout, "the pods are bound to the virtual node", func(ctx context.Context) error {
		pods, err := s.Home.CoreV1().Pods(s.ns).List(ctx, metav1.ListOptions{FieldSelector: "spec.nodeName=" + framework.VirtualNode})
		if err == nil && len(pods.Items) != len(jobs) {
			err = fmt.Errorf("%d are", len(pods.Items))
		}
		return err
	})

	s.cordon(s.Node, false)
	for name := range jobs {
		s.eventually(longTimeout, "the pod of "+name+" is taken back, and its Job counts no failure", func(ctx context.Context) error {
			return s.checkTakenBack(ctx, name)
		})
	}
}

func (s *scenario) checkTakenBack(ctx context.Context, name string) error {
	job, err := s.Home.BatchV1().Jobs(s.ns).Get(ctx, name, metav1.GetOptions{})
	s.check(err)
	pods, err := s.Home.CoreV1().Pods(s.ns).List(ctx, metav1.ListOptions{LabelSelector: "app=" + name})
	s.check(err)
	events, err := s.Home.CoreV1().Events(s.ns).List(ctx, metav1.ListOptions{FieldSelector: "reason=TakenBack"})
	s.check(err)
	if job.Status.Failed > 0 {
		s.Fatalf("the status of Job %s is %+v", name, job.Status)
	}
	if !slices.ContainsFunc(events.Items, func(e corev1.Event) bool { return strings.HasPrefix(e.InvolvedObject.Name, name) }) {
		return errors.New("there is no Event TakenBack")
	}

	if len(pods.Items) != 1 || pods.Items[0].Spec.NodeName == "" || strings.HasPrefix(pods.Items[0].Spec.NodeName, "spillway-") {
		return fmt.Errorf("there are %d pods, or its pod is not at home", len(pods.Items))
	}
	return nil
}
