//go:build linux

package fidelity

import (
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
)

// recentFeatureCases covers fields of recent Kubernetes versions. Each case states its expected result, so that two
// pods that fail in the same way do not pass.
func recentFeatureCases() []testCase {
	const resize = `{"spec":{"resources":{"requests":{"cpu":"30m","memory":"48Mi"},"limits":{"cpu":"150m","memory":"96Mi"}}}}`
	return []testCase{
		{name: "restart-all", want: view{"phase": "Succeeded", "app: restarts": "1"},
			spec: once(`args: [see, "first:/data/x:88", host], restartPolicy: Never, volumeMounts: [{name: data, mountPath: /data}],
  restartPolicyRules: [{action: RestartAllContainers, exitCodes: {operator: In, values: [88]}}]`, emptyDir)},
		{name: "sized", updateWhen: isReady, update: patchPod(types.StrategicMergePatchType, resize, "resize"), until: podResized("96Mi"),
			want: view{"pod: allocated": `{"cpu":"30m","memory":"48Mi"}`, "app: restarts": "0"},
			spec: always(`args: [sleep]`, "resources: {requests: {cpu: 20m, memory: 32Mi}, limits: {cpu: 100m, memory: 64Mi}}")},
		{name: "image-volume", want: view{"phase": "Succeeded"},
			spec: once(`command: [/model/app, "true"], volumeMounts: [{name: model, mountPath: /model}]`,
				"volumes: [{name: model, image: {reference: "+appImage+", pullPolicy: Never}}]")},
		// The lab's nodes cannot start this pod: Debian 12's crun reports no support for user namespaces, and runc may
		// not mount /proc in one. So both pods must wait with the same Warning; a twin that lost hostUsers would run.
		{name: "own-users", wantWarning: "FailedCreatePodSandBox", orSucceeds: true, spec: once(`args: [see, id]`, "hostUsers: false"),
			until: func(pod *corev1.Pod) bool { return isTerminal(pod) || waiting("ContainerCreating")(pod) }},
	}
}

// podResized reports whether the kubelet has applied a pod-level memory limit.
func podResized(want string) func(*corev1.Pod) bool {
	return func(pod *corev1.Pod) bool {
		applied := pod.Status.Resources
		return isReady(pod) && applied != nil && applied.Limits.Memory().String() == want &&
			!hasCondition(pod, corev1.PodResizeInProgress, corev1.ConditionTrue)
	}
}
