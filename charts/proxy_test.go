package charts

import (
	"slices"
	"strings"
	"testing"
)

// The agents get the controller's proxy for the tunnel, under names that their own API client ignores.
func TestAgents_GetTheProxyOfTheController(t *testing.T) {
	manifests, err := Render(map[string]any{"controller": map[string]any{"extraEnv": []any{
		map[string]any{"name": "HTTPS_PROXY", "value": "http://proxy:3128"}, map[string]any{"name": "no_proxy", "value": ".svc,10.0.0.0/8"},
		map[string]any{"name": "TZ", "value": "UTC"},
	}}}, RenderOptions{})
	if err != nil {
		t.Fatal(err)
	}

	agents := manifests[slices.IndexFunc(manifests, func(m Manifest) bool { return m.Kind == "DaemonSet" })].Text
	for text, want := range map[string]bool{
		`TUNNEL_HTTPS_PROXY, value: "http://proxy:3128"`: true, `TUNNEL_no_proxy, value: ".svc,10.0.0.0/8"`: true, "name: HTTPS_PROXY": false, "TZ": false,
	} {
		if strings.Contains(agents, text) != want {
			t.Errorf("the DaemonSet has %s: want %v", text, want)
		}
	}
}
