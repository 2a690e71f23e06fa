package charts

import (
	"strings"
	"testing"
)

// The permissions, flags and egress rule of volume transfers are rendered unless they are disabled.
func TestTransfers_Enabled(t *testing.T) {
	for name, row := range map[string]struct {
		value any
		want  bool
	}{
		"enabled":                      {map[string]any{"enabled": true}, true},
		"disabled":                     {map[string]any{"enabled": false}, false},
		"values of an earlier version": {nil, true},
	} {
		t.Run(name, func(t *testing.T) {
			all, err := Render(map[string]any{
				"volumeTransfers": row.value, "controller": map[string]any{"hostNetwork": true},
				"global":        map[string]any{"imagePullSecrets": []any{"one"}},
				"networkPolicy": map[string]any{"egress": map[string]any{"enabled": true}},
			}, RenderOptions{})
			if err != nil {
				t.Fatal(err)
			}

			for _, part := range []string{
				"name: spillwayd-transfers", "--mover-image=ghcr.io/spillway-dev/spillwayd:", "--mover-image-pull-secret=one",
				"--host-network", "{port: 7451, protocol: TCP}",
			} {
				if got := strings.Contains(string(Join(all)), part); got != row.want {
					t.Errorf("%q: %t, want %t", part, got, row.want)
				}
			}
		})
	}
}
