//go:build linux

package fidelity

import (
	"context"
	"errors"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	typedcore "k8s.io/client-go/kubernetes/typed/core/v1"
)

// otherImage is preloaded on the nodes and runs until it is terminated.
const otherImage = "spillway.dev/lab/pause:v1"

// patchPod returns an update that patches a pod, or the given subresource of it.
func patchPod(kind types.PatchType, patch string, subresource ...string) func(context.Context, typedcore.PodInterface, string) error {
	return func(ctx context.Context, pods typedcore.PodInterface, name string) error {
		_, err := pods.Patch(ctx, name, kind, []byte(patch), metav1.PatchOptions{}, subresource...)
		return err
	}
}

// patchApp returns an update that sets fields of the container "app".
func patchApp(fields string, subresource ...string) func(context.Context, typedcore.PodInterface, string) error {
	return patchPod(types.StrategicMergePatchType, `{"spec":{"containers":[{"name":"app",`+fields+`}]}}`, subresource...)
}

// updateCases covers updates of running pods.
func updateCases() []testCase {
	const sized = `args: [sleep], resources: {requests: {cpu: 20m, memory: 16Mi}, limits: {cpu: 100m, memory: 64Mi}}`
	labels := `volumes: [{name: v, downwardAPI: {items: [
    {path: team, fieldRef: {fieldPath: "metadata.labels['example.com/team']"}}, {path: more, fieldRef: {fieldPath: "metadata.labels['example.com/more']"}},
    {path: note, fieldRef: {fieldPath: "metadata.annotations['example.com/note']"}}, {path: quote, fieldRef: {fieldPath: "metadata.annotations['example.com/quote']"}}]}}]`
	return []testCase{
		{name: "image-changed", updateWhen: isReady, update: patchApp(`"image":"` + otherImage + `"`),
			until: restarted(1), spec: always(`args: [sleep]`)},
		{name: "image-changed-to-none", longOnly: true, updateWhen: isReady, update: patchApp(`"image":"spillway.dev/lab/none:v2"`),
			until: waiting("ErrImageNeverPull"), spec: always(`args: [sleep]`),
			wantWarning: "ErrImageNeverPull"},
		{name: "ephemeral-container", updateWhen: isReady, until: ephemeralTerminated,
			update: patchPod(types.StrategicMergePatchType,
				`{"spec":{"ephemeralContainers":[{"name":"debug","image":"`+appImage+`","imagePullPolicy":"Never",
"env":[{"name":"NODE_","valueFrom":{"fieldRef":{"fieldPath":"spec.nodeName"}}}],"args":["see","host","env:NODE_","tree:/v","exit:3"],
"volumeMounts":[{"name":"v","mountPath":"/v"}]}]}}`, "ephemeralcontainers"),
			spec: always(`args: [sleep]`, "volumes: [{name: v, configMap: {name: settings}}]")},
		{name: "ephemeral-container-stays", updateWhen: isReady, until: ephemeralRunning,
			update: patchPod(types.StrategicMergePatchType, `{"spec":{"ephemeralContainers":[{"name":"debug","image":"`+
				appImage+`","imagePullPolicy":"Never","args":["sleep"],"targetContainerName":"app"}]}}`, "ephemeralcontainers"),
			spec: always(`args: [sleep]`)},
		// kubectl debug adds this capability, which the peer's Pod Security level forbids
		{name: "debugged-by-default", updateWhen: isReady, until: ephemeralRunning,
			update: patchPod(types.StrategicMergePatchType,
				`{"spec":{"ephemeralContainers":[{"name":"debugger","image":"`+appImage+`","imagePullPolicy":"Never","args":["sleep"],
"securityContext":{"capabilities":{"add":["SYS_PTRACE"]}}}]}}`, "ephemeralcontainers"),
			spec: always(`args: [sleep]`)},
		{name: "cpu-resized", updateWhen: isReady, until: resized(corev1.ResourceCPU, "30m"), spec: always(sized),
			update: patchApp(`"resources":{"requests":{"cpu":"30m"},"limits":{"cpu":"150m"}}`, "resize")},
		{name: "memory-resized", updateWhen: isReady, until: resized(corev1.ResourceMemory, "24Mi"), spec: always(sized),
			update: patchApp(`"resources":{"requests":{"memory":"24Mi"},"limits":{"memory":"96Mi"}}`, "resize")},
		{name: "memory-shrunk", longOnly: true, updateWhen: isReady, until: resized(corev1.ResourceMemory, "12Mi"), spec: always(sized),
			update: patchApp(`"resources":{"requests":{"memory":"12Mi"},"limits":{"memory":"48Mi"}}`, "resize")},
		{name: "resized-by-restart", updateWhen: isReady, until: restarted(1),
			spec:   always(sized + `, resizePolicy: [{resourceName: cpu, restartPolicy: RestartContainer}]`),
			update: patchApp(`"resources":{"requests":{"cpu":"30m"},"limits":{"cpu":"150m"}}`, "resize")},
		{name: "resized-too-far", updateWhen: isReady, until: isReady, spec: always(`args: [sleep], resources: {requests: {cpu: 20m}}`),
			update: expectForbidden(patchApp(`"resources":{"requests":{"cpu":"4k"}}`, "resize"))},
		{name: "sidecar-image-changed", updateWhen: isReady, until: restarted(1),
			update: patchPod(types.StrategicMergePatchType, `{"spec":{"initContainers":[{"name":"side","image":"`+otherImage+`"}]}}`),
			spec:   "initContainers: [{name: side, restartPolicy: Always, args: [sleep]}]\n" + always(`args: [sleep]`)},
		{name: "deadline-set-later", updateWhen: isReady,
			update: patchPod(types.MergePatchType, `{"spec":{"activeDeadlineSeconds":1}}`), spec: always(`args: [sleep]`)},
		{name: "labels-and-annotations-changed", updateWhen: isReady,
			update: patchPod(types.MergePatchType,
				`{"metadata":{"labels":{"example.com/team":"blue","example.com/more":"yes"},"annotations":{"example.com/note":null,"example.com/quote":"none"}}}`),
			spec: once(`args: [see, "until:/v/team=blue", "file:/v/team", "file:/v/more", "file:/v/note", "file:/v/quote"], volumeMounts: [{name: v, mountPath: /v}]`, labels)},
		{name: "scheduling-gate-removed", updateWhen: isGated, update: patchPod(types.MergePatchType, `{"spec":{"schedulingGates":null}}`),
			spec: once(`args: [see, host]`, "schedulingGates: [{name: example.com/wait}]")},
		{name: "toleration-added", updateWhen: isReady, until: tolerates("example.com/more"), spec: always(`args: [sleep]`),
			update: patchPod(types.JSONPatchType,
				`[{"op":"add","path":"/spec/tolerations/-","value":{"key":"example.com/more","operator":"Exists"}}]`)},
	}
}

func ephemeralTerminated(pod *corev1.Pod) bool {
	return slices.ContainsFunc(pod.Status.EphemeralContainerStatuses,
		func(c corev1.ContainerStatus) bool { return c.State.Terminated != nil })
}

func ephemeralRunning(pod *corev1.Pod) bool {
	return slices.ContainsFunc(pod.Status.EphemeralContainerStatuses, func(c corev1.ContainerStatus) bool { return c.State.Running != nil })
}

// resized returns a predicate that is true once the kubelet has applied the given request. That may take two syncs: the
// kubelet shrinks memory only after it has measured the pod's usage, and reports PodResizeInProgress with an error
// until then.
func resized(name corev1.ResourceName, want string) func(*corev1.Pod) bool {
	return func(pod *corev1.Pod) bool {
		if slices.ContainsFunc(pod.Status.Conditions, func(c corev1.PodCondition) bool {
			return c.Type == corev1.PodResizePending || c.Type == corev1.PodResizeInProgress
		}) {
			return false
		}

		return isReady(pod) && slices.ContainsFunc(pod.Status.ContainerStatuses, func(c corev1.ContainerStatus) bool {
			if c.Resources == nil {
				return false
			}
			got := c.Resources.Requests[name]
			return got.String() == want
		})
	}
}

func tolerates(key string) func(*corev1.Pod) bool {
	return func(pod *corev1.Pod) bool {
		return slices.ContainsFunc(pod.Spec.Tolerations, func(t corev1.Toleration) bool { return t.Key == key }) &&
			pod.Status.ObservedGeneration == pod.Generation
	}
}

// expectForbidden wraps an update that home's API server must reject because the node is too small.
func expectForbidden(update func(context.Context, typedcore.PodInterface, string) error) func(context.Context, typedcore.PodInterface, string) error {
	return func(ctx context.Context, pods typedcore.PodInterface, name string) error {
		err := update(ctx, pods, name)
		switch {
		case apierrors.IsForbidden(err):
			return nil
		case err == nil:
			return errors.New("the API server accepted a resize that exceeds the node's capacity")
		}
		return err
	}
}
