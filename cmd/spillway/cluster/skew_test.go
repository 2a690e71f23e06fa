package cluster

import "testing"

func TestSkewWarning(t *testing.T) {
	for _, row := range []struct {
		installed, cli string
		warns          bool
	}{
		{"0.3.0", "0.3.9", false}, {"0.3.0", "0.4.0", false}, {"0.4.0", "0.3.0", false}, {"0.2.0", "0.4.0", true}, {"0.5.0", "0.3.0", true},
		{"1.0.0", "0.9.0", true}, {"", "0.3.0", false}, {"0.1.0", "0.0.0-dev", false},
	} {
		t.Run(row.installed+" "+row.cli, func(t *testing.T) {
			if got := skewWarning(row.installed, row.cli, KubeconfigRef{Context: "home"}); (got != "") != row.warns {
				t.Errorf("installed %s, CLI %s: %q", row.installed, row.cli, got)
			}
		})
	}
}
