package version

import (
	"runtime/debug"
	"testing"
)

func TestModuleVersion(t *testing.T) {
	for name, row := range map[string]struct {
		module debug.Module
		want   string
	}{
		"installed":       {debug.Module{Version: "v0.3.1", Sum: "h1:x"}, "0.3.1"},
		"from a checkout": {debug.Module{Version: "v0.3.2-0.20261222100000-abcdef123456+dirty"}, ""},
		"without git":     {debug.Module{Version: "(devel)"}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			if got := moduleVersion(&debug.BuildInfo{Main: row.module}, true); got != row.want {
				t.Errorf("%s: %q, want %q", name, got, row.want)
			}
		})
	}

	if got := moduleVersion(nil, false); got != "" {
		t.Errorf("without build info: %q", got)
	}
}
