package charts

import (
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/yaml"
)

// Only a new installation uses the standard kubelet port for its first virtual node, and only if that port is free.
func TestKubeletPort_PreservedOnUpgrade(t *testing.T) {
	controller := func(args ...any) []runtime.Object {
		return []runtime.Object{newObject("apps/v1", "Deployment", ReleaseNamespace, "spillway-controller",
			map[string]any{"spec": map[string]any{"template": map[string]any{
				"spec": map[string]any{"containers": []any{map[string]any{"args": args}}},
			}}})}
	}

	for name, row := range map[string]struct {
		live   []runtime.Object
		values string
		want   string
	}{
		"new installation":                {nil, "{}", "10250"},
		"host network":                    {nil, "{hostNetwork: true}", "10350"},
		"port used by the webhook":        {nil, "{webhook: {port: 10250}}", "10350"},
		"explicit port":                   {nil, "{kubelet: {port: 4000}}", "4000"},
		"upgrade keeps 10350":             {controller("controller", "--kubelet-port=10350"), "{}", "10350"},
		"upgrade keeps 10250":             {controller("controller", "--kubelet-port=10250"), "{}", "10250"},
		"upgrade without the kubelet API": {controller("controller"), "{}", "10350"},
	} {
		t.Run(name, func(t *testing.T) {
			texts := renderInCluster(t, map[string]any{"controller": parseValues(t, row.values)}, row.live...)
			if got := flagValue(texts["spillway/templates/controller.yaml"], "--kubelet-port="); got != row.want {
				t.Errorf("the port is %s, want %s", got, row.want)
			}
			if rule := "{port: " + row.want +
				", endPort: 20349, protocol: TCP}"; !strings.Contains(texts["spillway/templates/networkpolicy.yaml"], rule) {
				t.Errorf("the NetworkPolicy has no %s", rule)
			}
		})
	}
}

// With onePort, the flags, the container ports and the NetworkPolicy use a single port for all requests from the API
// server.
func TestOnePort(t *testing.T) {
	all, err := Render(map[string]any{"controller": map[string]any{"onePort": 10250}}, RenderOptions{})
	if err != nil {
		t.Fatal(err)
	}

	text := string(Join(all))
	for part, want := range map[string]int{
		"--one-port=10250": 1, "{name: webhook, containerPort: 10250}": 1, "{port: 10250, protocol: TCP}": 3,
		"--webhook-address": 0, "name: usage": 0, "9443": 0, "9444": 0, ", endPort": 0,
	} {
		if got := strings.Count(text, part); got != want {
			t.Errorf("%q occurs %d times, want %d", part, got, want)
		}
	}

	_, err = Render(map[string]any{"controller": map[string]any{"onePort": 10250, "hostNetwork": true}}, RenderOptions{})
	if err == nil || !strings.Contains(err.Error(), "controller.onePort 10250 conflicts with the kubelet") {
		t.Errorf("on the host network: error %v, want a port conflict", err)
	}
}

func parseValues(t *testing.T, text string) map[string]any {
	t.Helper()
	values := map[string]any{}
	if err := yaml.Unmarshal([]byte(text), &values); err != nil {
		t.Fatal(err)
	}
	return values
}

func TestKubeletInternalIP(t *testing.T) {
	texts := renderInCluster(t, parseValues(t, "{controller: {kubelet: {internalIP: true}}}"))
	if !strings.Contains(texts["spillway/templates/controller.yaml"], "- --kubelet-internal-ip\n") {
		t.Error("the controller lacks --kubelet-internal-ip")
	}
}
