package charts

import (
	"os"
	"regexp"
	"strings"
	"testing"

	lua "github.com/yuin/gopher-lua"
)

// TestArgoCDHealthCheck runs the script of the manual in Argo CD's interpreter.
func TestArgoCDHealthCheck(t *testing.T) {
	page, err := os.ReadFile("../docs/start/install.md")
	if err != nil {
		t.Fatal(err)
	}

	script := regexp.MustCompile(`(?s)spillway.dev_Peering: \|\n(.*?return health)`).FindSubmatch(page)
	if script == nil {
		t.Fatal("the page has no health check")
	}

	for conditions, want := range map[string]string{
		"":                        "Progressing",
		"Ready=True/Ready":        "Healthy",
		"Ready=False/Unreachable": "Degraded",
		"Ready=False/NotJoined":   "Progressing",
		"Progressing=True/Moving Ready=False/Moving":          "Progressing",
		"Ready=False/Soaking Progressing=True/Soaking":        "Progressing",
		"Ready=False/Moving Progressing=False/Paused":         "Suspended",
		"Ready=False/GateFailed Progressing=False/RolledBack": "Degraded",
		"Ready=True/Completed Progressing=False/Completed":    "Healthy",
	} {
		t.Run(conditions, func(t *testing.T) {
			list := regexp.MustCompile(`(\w+)=(\w+)/(\w+)`).ReplaceAllString(strings.TrimSpace(conditions),
				`{type = "$1", status = "$2", reason = "$3", observedGeneration = 1},`)
			state := lua.NewState()
			if err := state.DoString("obj = {metadata = {generation = 1}, status = {conditions = {" + list + "}}}\n" + string(script[1])); err != nil {
				t.Fatal(err)
			}
			if got := state.GetField(state.Get(-1), "status").String(); got != want {
				t.Errorf("%s: got %s, want %s", conditions, got, want)
			}
			state.Close()
		})
	}
}

func TestRender_NoToolPrunesCRDs(t *testing.T) {
	all, err := Render(nil, RenderOptions{})
	if err != nil {
		t.Fatal(err)
	}

	crds := 0
	for _, m := range all {
		if m.Kind != "CustomResourceDefinition" {
			continue
		}
		crds++
		if !strings.Contains(m.Text, "sync-options: Prune=false,Delete=false") || !strings.Contains(m.Text, "fluxcd.io/prune: disabled") {
			t.Errorf("CRD %s lacks the annotations against pruning", m.Name)
		}
	}

	if crds == 0 {
		t.Error("the chart has no CRD")
	}
}
