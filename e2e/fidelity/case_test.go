//go:build linux

package fidelity

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	typedcore "k8s.io/client-go/kubernetes/typed/core/v1"
	"sigs.k8s.io/yaml"

	"github.com/spillway-dev/spillway/e2e/framework"
)

// testCase is a pod manifest to run both at home and in the peer.
type testCase struct {
	name string // also the pods' name prefix
	spec string // a PodSpec in YAML; the image defaults to appImage
	// until reports whether a pod has settled. If nil, a pod settles when it terminates.
	until func(*corev1.Pod) bool
	// update, if set, modifies each pod through home's API server as soon as updateWhen is true. until then applies to
	// the updated pod.
	update     func(context.Context, typedcore.PodInterface, string) error
	updateWhen func(*corev1.Pod) bool
	// wantWarning is the reason of an expected Warning Event. If set, all Warning Events of the two pods are compared.
	wantWarning string
	// orSucceeds also accepts a pod that succeeds without that Warning, for outcomes that depend on the machine.
	orSucceeds bool
	// differs maps the view keys that are expected to differ to their row in docs/reference/differences.md.
	differs map[string]difference
	// want has values that the view of both pods must have.
	want view
	// rejected means that the peer's Pod Security level rejects the pod. The pods are not compared.
	rejected bool
	// longOnly leaves a variant of another test case to the long form.
	longOnly bool
}

// The suffixes of pod names. They have the same length, so that truncation affects both pods equally.
const (
	atHome = "home"
	inPeer = "peer"
)

// pod returns the pod for one side. node is the value of the kubernetes.io/hostname label to select.
func (s testCase) pod(side, node string) (*corev1.Pod, error) {
	pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{
		Name:        s.name + "-" + side,
		Labels:      map[string]string{"tier": "front", "example.com/team": "red"},
		Annotations: map[string]string{"example.com/note": "two\nlines", "example.com/quote": `"q"`},
	}}

	if err := yaml.UnmarshalStrict([]byte(s.spec), &pod.Spec); err != nil {
		return nil, fmt.Errorf("case %s: %w", s.name, err)
	}
	if pod.Spec.NodeSelector == nil {
		pod.Spec.NodeSelector = map[string]string{}
	}

	maps.Copy(pod.Spec.NodeSelector, framework.NodeSelector(node))
	pod.Spec.Tolerations = append(pod.Spec.Tolerations, framework.PeerTolerations()...)
	if pod.Spec.TerminationGracePeriodSeconds == nil {
		pod.Spec.TerminationGracePeriodSeconds = new(int64(1))
	}

	for _, list := range [...][]corev1.Container{pod.Spec.InitContainers, pod.Spec.Containers} {
		for i := range list {
			if list[i].Image == "" {
				list[i].Image = framework.AppImage()
			}
			list[i].ImagePullPolicy = framework.PullPolicy()
		}
	}

	return pod, nil
}

func (s testCase) isSettled(pod *corev1.Pod) bool {
	if s.rejected && strings.HasSuffix(pod.Name, "-"+inPeer) {
		return slices.ContainsFunc(pod.Status.Conditions, func(c corev1.PodCondition) bool {
			return c.Type == "spillway.dev/Offloaded" && c.Reason == "RefusedByProvider" &&
				strings.Contains(c.Message, "violates PodSecurity")
		})
	}
	if s.until == nil {
		return isTerminal(pod)
	}
	return s.until(pod)
}

func isTerminal(pod *corev1.Pod) bool {
	return pod.Status.Phase == corev1.PodSucceeded || pod.Status.Phase == corev1.PodFailed
}

func isReady(pod *corev1.Pod) bool { return hasCondition(pod, corev1.PodReady, corev1.ConditionTrue) }

func hasCondition(pod *corev1.Pod, kind corev1.PodConditionType, want corev1.ConditionStatus) bool {
	return slices.ContainsFunc(pod.Status.Conditions, func(c corev1.PodCondition) bool { return c.Type == kind && c.Status == want })
}

// isRunning reports whether all containers are running, ready or not.
func isRunning(pod *corev1.Pod) bool {
	return len(pod.Status.ContainerStatuses) > 0 && !slices.ContainsFunc(pod.Status.ContainerStatuses, func(c corev1.ContainerStatus) bool {
		return c.State.Running == nil
	})
}

// waiting returns a predicate that is true if any container is waiting with the given reason.
func waiting(reason string) func(*corev1.Pod) bool {
	return func(pod *corev1.Pod) bool {
		all := slices.Concat(pod.Status.InitContainerStatuses, pod.Status.ContainerStatuses)
		return slices.ContainsFunc(all,
			func(c corev1.ContainerStatus) bool { return c.State.Waiting != nil && c.State.Waiting.Reason == reason })
	}
}

// restarted returns a predicate that is true for a ready pod with at least the given number of restarts. It accepts
// more, because a busy kubelet does not report the last termination state for every restart.
func restarted(times int32) func(*corev1.Pod) bool {
	return func(pod *corev1.Pod) bool {
		all := slices.Concat(pod.Status.InitContainerStatuses, pod.Status.ContainerStatuses)
		return isReady(pod) && restartTotal(pod) >= times && !slices.ContainsFunc(all, func(c corev1.ContainerStatus) bool {
			return c.RestartCount > 0 && c.LastTerminationState.Terminated == nil
		})
	}
}

// restartTotal returns the sum of the restart counts of all containers.
func restartTotal(pod *corev1.Pod) (sum int32) {
	for _, c := range slices.Concat(pod.Status.InitContainerStatuses, pod.Status.ContainerStatuses) {
		sum += c.RestartCount
	}
	return sum
}

// see returns the spec of a pod that runs the test app's "see" command once with the given arguments.
func see(args ...string) string { return once("args: " + yamlList(append([]string{"see"}, args...))) }

// once returns the spec of a pod with one container and restartPolicy Never. container holds the container's fields in
// YAML flow style, and pod holds further lines of the PodSpec.
func once(container string, pod ...string) string {
	return "restartPolicy: Never\n" + always(container, pod...)
}

func always(container string, pod ...string) string {
	return "containers: [{name: app, " + container + "}]\n" + strings.Join(pod, "\n")
}

// yamlList formats args as a YAML flow sequence.
func yamlList(args []string) string {
	var quoted []string
	for _, word := range args {
		quoted = append(quoted, fmt.Sprintf("%q", word))
	}
	return "[" + strings.Join(quoted, ", ") + "]"
}

func configMaps() []*corev1.ConfigMap {
	return []*corev1.ConfigMap{
		{ObjectMeta: metav1.ObjectMeta{Name: "settings"},
			Data:       map[string]string{"COLOUR": "blue", "app.conf": "a = 1\nb = 2\n", "SIZE": ""},
			BinaryData: map[string][]byte{"raw.bin": {0, 1, 0xfe, 0xff}}},
		{ObjectMeta: metav1.ObjectMeta{Name: "fixed"}, Immutable: new(true), Data: map[string]string{"FIXED": "yes"}},
		{ObjectMeta: metav1.ObjectMeta{Name: "empty"}},
	}
}

func secrets() []*corev1.Secret {
	return []*corev1.Secret{
		{ObjectMeta: metav1.ObjectMeta{Name: "credentials"},
			Data: map[string][]byte{"USER": []byte("ann"), "PASSWORD": []byte("s3cret\n")}},
		{ObjectMeta: metav1.ObjectMeta{Name: "login"}, Type: corev1.SecretTypeBasicAuth,
			Data: map[string][]byte{"username": []byte("ann"), "password": []byte("pw")}},
	}
}
