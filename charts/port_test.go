package charts

import (
	"fmt"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/runtime"
)

// A new installation avoids the port that CNI plugins use, and the controller and the agents always get the same port.
func TestPort_PreservedOnUpgrade(t *testing.T) {
	agents := func(port int) runtime.Object {
		return newObject("apps/v1", "DaemonSet", "spillway-node", "spillway-node",
			map[string]any{"spec": map[string]any{"template": map[string]any{"spec": map[string]any{
				"containers": []any{map[string]any{"args": []any{"node", fmt.Sprintf("--port=%d", port), "--gossip-port=7947"}}},
			}}}})
	}

	for name, row := range map[string]struct {
		live  []runtime.Object
		value int
		want  int
	}{
		"new installation":              {nil, 0, Port},
		"upgrade keeps the old default": {[]runtime.Object{agents(51820)}, 0, 51820},
		"upgrade keeps the new default": {[]runtime.Object{agents(Port)}, 0, Port},
		"explicit port":                 {[]runtime.Object{agents(51820)}, 4000, 4000},
	} {
		t.Run(name, func(t *testing.T) {
			texts := renderInCluster(t, map[string]any{"network": map[string]any{"port": row.value}}, row.live...)
			for file, flag := range map[string]string{"node": "--port", "controller": "--tunnel-port"} {
				if want := fmt.Sprintf("- %s=%d\n", flag, row.want); !strings.Contains(texts["spillway/templates/"+file+".yaml"], want) {
					t.Errorf("%s.yaml has no %s", file, want)
				}
			}
		})
	}
}
