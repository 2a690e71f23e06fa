//go:build linux

package fidelity

import (
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/e2e/framework"
)

// view holds the user-visible properties of a pod, by name. Times, addresses and names that always differ are omitted
// or replaced by placeholders.
type view map[string]string

// viewOf returns the view of a pod at home. twin is nil unless the pod is offloaded. It supplies the pod's IP in the
// peer, which home may not know.
func viewOf(pod, twin *corev1.Pod) view {
	v := view{}
	s := &pod.Status
	v["phase"] = string(s.Phase)
	v["reason"] = s.Reason
	v["message"] = s.Message
	v["QoS class"] = string(s.QOSClass)
	v["generation"] = fmt.Sprint(pod.Generation)
	v["observed generation"] = fmt.Sprint(s.ObservedGeneration)
	v["start time"] = known(s.StartTime != nil)
	v["pod IP"] = known(s.PodIP != "")
	v["pod IPs"] = fmt.Sprint(len(s.PodIPs))
	v["host IP"] = known(s.HostIP != "")
	if pod.Spec.Resources != nil && s.Phase == corev1.PodRunning {
		v["pod: resources"] = toJSON(s.Resources)
		v["pod: allocated"] = toJSON(s.AllocatedResources)
	}

	for _, c := range s.Conditions {
		v["condition "+string(c.Type)] = strings.TrimSpace(fmt.Sprintf("%s %s %s", c.Status, c.Reason, c.Message))
		v["condition "+string(c.Type)+" observed generation"] = fmt.Sprint(c.ObservedGeneration)
	}

	for _, c := range s.InitContainerStatuses {
		v.addContainer("init "+c.Name, c)
	}

	for _, c := range s.ContainerStatuses {
		v.addContainer(c.Name, c)
	}

	for _, c := range s.EphemeralContainerStatuses {
		v.addContainer("ephemeral "+c.Name, c)
	}

	if !framework.InLab() {
		v.dropPlatformKeys()
	}

	replacer := placeholders(pod)
	for key, value := range v {
		v[key] = replacer.Replace(value)
		if twin != nil && twin.Status.PodIP != "" {
			v[key] = strings.ReplaceAll(v[key], twin.Status.PodIP, "POD-IP")
		}
	}
	return v
}

// addWarnings adds the pod's Warning Events, ignoring their counts. It replaces pod UIDs (see diffKubeletMessage) and
// sandbox IDs by a placeholder.
func (v view) addWarnings(pod *corev1.Pod, events []corev1.Event) {
	replacer := placeholders(pod)
	uid := regexp.MustCompile(`[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}|[0-9a-f]{64}`)
	for i := range events {
		if e := &events[i]; e.Type == corev1.EventTypeWarning && e.InvolvedObject.UID == pod.UID && !isTransient(e.Message) {
			v["warning "+e.Reason+": "+uid.ReplaceAllString(replacer.Replace(e.Message), "UID")] = "told"
		}
	}
}

// isTransient reports whether a Warning depends on timing: a probe ran before the app was listening or on a busy
// machine, or the kubelet requested a pod's object before the node authorizer knew of the pod.
func isTransient(message string) bool {
	return slices.ContainsFunc([]string{"connection refused", "timed out", "Timeout exceeded", "no relationship found between node"},
		func(substr string) bool { return strings.Contains(message, substr) })
}

func (v view) hasWarning(reason string) bool {
	for key := range v {
		if strings.HasPrefix(key, "warning "+reason+": ") {
			return true
		}
	}
	return false
}

// placeholders returns a replacer for the identifiers that always differ between two pods.
func placeholders(pod *corev1.Pod) *strings.Replacer {
	var pairs []string
	for _, p := range [][2]string{{string(pod.UID), "UID"}, {pod.Name, "NAME"}, {pod.Spec.NodeName, "NODE"},
		{pod.Status.PodIP, "POD-IP"}, {pod.Status.HostIP, "HOST-IP"}} {
		if p[0] != "" {
			pairs = append(pairs, p[0], p[1])
		}
	}
	return strings.NewReplacer(pairs...)
}

func toJSON(value any) string {
	data, err := json.Marshal(value)
	if err != nil {
		return err.Error()
	}
	return string(data)
}

func known(isSet bool) string {
	if isSet {
		return "known"
	}
	return "unknown"
}

func (v view) addContainer(name string, c corev1.ContainerStatus) {
	v[name+": ready"] = fmt.Sprint(c.Ready)
	v[name+": restarts"] = fmt.Sprint(c.RestartCount)
	v[name+": image"] = c.Image
	v[name+": image ID"] = c.ImageID
	v[name+": container ID"] = known(c.ContainerID != "")
	v[name+": resources"] = toJSON(c.Resources)
	v[name+": allocated"] = toJSON(c.AllocatedResources)
	if c.User != nil && c.User.Linux != nil {
		v[name+": user"] = fmt.Sprint(c.User.Linux.UID, c.User.Linux.GID, c.User.Linux.SupplementalGroups)
	}

	v[name+": stop signal"] = fmt.Sprint(c.StopSignal != nil)
	for _, m := range c.VolumeMounts {
		if !strings.HasPrefix(m.Name, "kube-api-access-") {
			v[name+": mount "+m.MountPath] = fmt.Sprint(m.Name, m.ReadOnly)
		} else {
			v[name+": mount "+m.MountPath] = fmt.Sprint("kube-api-access", m.ReadOnly)
		}
	}

	if c.Started != nil {
		v[name+": started"] = fmt.Sprint(*c.Started)
	}

	v.addState(name, c.State)
	v.addState(name+": before", c.LastTerminationState)
}

func (v view) addState(name string, s corev1.ContainerState) {
	switch {
	case s.Running != nil:
		v[name+": state"] = "running"
	case s.Waiting != nil:
		v[name+": state"] = "waiting " + s.Waiting.Reason
		v[name+": message"] = s.Waiting.Message
	case s.Terminated != nil:
		v[name+": state"] = fmt.Sprintf("ended %s code %d signal %d", s.Terminated.Reason, s.Terminated.ExitCode, s.Terminated.Signal)
		v.addTerminationMessage(name, s.Terminated.Message)
	}
}

// addTerminationMessage adds one key per line of a termination message. The test app starts each line with the name of
// what it observed.
func (v view) addTerminationMessage(name, message string) {
	for i, line := range strings.Split(strings.TrimSpace(message), "\n") {
		key, value, ok := strings.Cut(line, ` "`)
		if !ok {
			key = fmt.Sprintf("line %d", i+1)
			value = line
		}
		v[name+" sees "+key] = strings.TrimSuffix(value, `"`)
	}
}

// differingKeys returns the sorted keys whose values differ or that only one view has.
func differingKeys(a, b view) []string {
	var out []string
	for key, value := range a {
		if other, ok := b[key]; !ok || other != value {
			out = append(out, key)
		}
	}

	for key := range b {
		if _, ok := a[key]; !ok {
			out = append(out, key)
		}
	}
	return slices.Sorted(slices.Values(out))
}

// compareViews describes the unexpected differences between two views, and the expected ones that are absent. It
// returns "" if there are none, and records the intended differences that it finds in seen.
func compareViews(home, peer view, expected map[string]difference, seen map[difference]bool) string {
	var text strings.Builder
	found := differingKeys(home, peer)
	for _, key := range found {
		diff, ok := expected[key]
		if !ok {
			diff, ok = commonDifference(key, home[key], peer[key])
		}
		if ok {
			seen[diff] = true
			continue
		}
		fmt.Fprintf(&text, "  %s:\n    home %q\n    peer %q\n", key, orNone(home, key), orNone(peer, key))
	}

	for _, key := range slices.Sorted(maps.Keys(expected)) {
		if !slices.Contains(found, key) {
			fmt.Fprintf(&text, "  %s: does not differ, but is expected to: both are %q\n", key, orNone(home, key))
		}
	}
	return text.String()
}

// commonDifference recognizes the intended differences that any test case may show.
func commonDifference(key, home, peer string) (difference, bool) {
	switch {
	case key == "pod IP" && peer == known(false), key == "pod IPs" && peer == "0":
		return diffPodIP, true
	case strings.HasSuffix(key, ": mount /var/run/secrets/kubernetes.io/serviceaccount") && peer == "":
		return diffServiceAccountToken, true
	case strings.HasSuffix(key, ": resources") || strings.HasSuffix(key, ": allocated"):
		return diffZeroRequests, withoutZero(peer) == withoutZero(home)
	case key == "condition PodReadyToStartContainers" && peer == "True":
		return diffSandboxCondition, true
	}

	return "", false
}

// withoutZero removes zero requests from a container's resources in JSON.
func withoutZero(resources string) string {
	out := strings.NewReplacer(`"cpu":"0",`, "", `"memory":"0"`, "", `"cpu":"0"`, "").Replace(resources)
	out = strings.NewReplacer(",}", "}", `"requests":{}`, "").Replace(out)
	out = strings.NewReplacer(",}", "}", "null", "{}").Replace(out)
	if out == "" {
		return "{}"
	}
	return out
}

func orNone(v view, key string) string {
	if value, ok := v[key]; ok {
		return value
	}
	return "(none)"
}
