package translate

import (
	"strings"
	"testing"
	"unicode/utf8"

	gocmp "github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
)

func TestLocalizeMessage(t *testing.T) {
	for name, row := range map[string]struct{ message, want string }{
		"a kubelet's pod":             {"web_app-8f3c1d2e(6b1c-9)", "web_app(6b1c-9)"},
		"an object":                   {`secret "app-8f3c1d2e/web" not found`, `secret "app/web" not found`},
		"twice":                       {"app-8f3c1d2e/web and app-8f3c1d2e/db", "app/web and app/db"},
		"only the namespace":          {"app-8f3c1d2e", "app"},
		"a DNS name":                  {"web.app-8f3c1d2e.svc", "web.app.svc"},
		"part of a longer name":       {"app-8f3c1d2e-2/web", "app-8f3c1d2e-2/web"},
		"the end of a longer name":    {"my-app-8f3c1d2e/web", "my-app-8f3c1d2e/web"},
		"next to itself":              {"app-8f3c1d2eapp-8f3c1d2e", "app-8f3c1d2eapp-8f3c1d2e"},
		"a longer name and the name":  {"app-8f3c1d2e2 app-8f3c1d2e", "app-8f3c1d2e2 app"},
		"no namespace":                {"no space left on device", "no space left on device"},
		"empty":                       {"", ""},
		"non-ASCII text":              {"é app-8f3c1d2e é", "é app é"},
		"the name in capital letters": {"APP-8F3C1D2E", "APP-8F3C1D2E"},
	} {
		t.Run(name, func(t *testing.T) {
			if got := LocalizeMessage(row.message, "app-8f3c1d2e", "app"); got != row.want {
				t.Errorf("got %q, want %q", got, row.want)
			}
		})
	}

	if got := LocalizeMessage(strings.Repeat("é", maxMessageBytes), "app-8f3c1d2e", "app"); len(got) > maxMessageBytes ||
		!utf8.ValidString(got) || !strings.HasSuffix(got, "é…") {
		t.Errorf("a long message was truncated to %d bytes, ending in %q", len(got), got[max(0, len(got)-8):])
	}
	if got := LocalizeMessage("app/web", "app", "app"); got != "app/web" {
		t.Errorf("a namespace of the same name: %q", got)
	}
	if got := LocalizeMessage("message", "", "app"); got != "message" {
		t.Errorf("a pod without a twin: %q", got)
	}
}

// TestPodStatus_LocalizesMessages checks that the kubelet's messages use the local namespace, and that the twin is not
// modified.
func TestPodStatus_LocalizesMessages(t *testing.T) {
	local := boundPod()
	twin := runningTwin(local)
	messageIn := func(s string) string { return "pod=web_" + s + "(twin-1)" }
	terminated := func(reason, message string) corev1.ContainerState {
		return corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{Reason: reason, Message: message}}
	}
	twin.Status.Message = messageIn(twin.Namespace)
	twin.Status.ContainerStatuses[0].State = corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{
		Reason: "CrashLoopBackOff", Message: messageIn(twin.Namespace),
	}}
	twin.Status.ContainerStatuses[0].LastTerminationState = terminated("StartError", messageIn(twin.Namespace))
	twin.Status.ContainerStatuses[2].LastTerminationState = terminated("Error", messageIn(twin.Namespace))
	twin.Status.Conditions[1].Message = messageIn(twin.Namespace)
	before := twin.DeepCopy()

	got := PodStatus(local, twin, testEnv())
	if diff := gocmp.Diff(before, twin); diff != "" {
		t.Errorf("the twin was changed:\n%s", diff)
	}
	messages := []string{
		got.Message, got.ContainerStatuses[0].State.Waiting.Message, got.ContainerStatuses[0].LastTerminationState.Terminated.Message,
		Condition(got.Conditions, corev1.PodReady).Message, got.ContainerStatuses[1].LastTerminationState.Terminated.Message,
	}
	home := messageIn(local.Namespace)
	if diff := gocmp.Diff([]string{home, home, home, home, messageIn(twin.Namespace)}, messages); diff != "" {
		t.Errorf("messages, the last of which is a termination log (-want +got):\n%s", diff)
	}
}
