package placer

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
)

func TestTrim_KeepsNodeFeatures(t *testing.T) {
	pod := &corev1.Pod{Spec: corev1.PodSpec{Containers: []corev1.Container{{
		RestartPolicyRules: []corev1.ContainerRestartRule{{Action: corev1.ContainerRestartRuleActionRestartAllContainers}},
		VolumeMounts:       []corev1.VolumeMount{{Name: "plain"}, {Name: "noexec", BindMountOptions: []string{"noexec"}}},
	}}}}
	trimPod(pod)
	if c := pod.Spec.Containers[0]; len(c.RestartPolicyRules) != 1 || len(c.VolumeMounts) != 1 || c.VolumeMounts[0].Name != "noexec" {
		t.Errorf("got container %+v, want its restart rule and the mount with options", c)
	}

	node := &corev1.Node{Status: corev1.NodeStatus{DeclaredFeatures: []string{"A"}}}
	trimNode(node)
	if sameNode(node, &corev1.Node{}) {
		t.Error("a change of the declared features is ignored")
	}
}
