package cluster

import "testing"

func TestSkew(t *testing.T) {
	for _, row := range []struct {
		installed, own string
		warns          bool
	}{
		{"0.3.0", "0.3.9", false}, {"0.3.0", "0.4.0", false}, {"0.4.0", "0.3.0", false}, {"0.2.0", "0.4.0", true}, {"0.5.0", "0.3.0", true},
		{"1.0.0", "0.9.0", true}, {"", "0.3.0", false}, {"0.1.0", "0.0.0-dev", false},
	} {
		if got := skew(row.installed, row.own, KubeconfigRef{Context: "home"}); (got != "") != row.warns {
			t.Errorf("%s there, %s here: %q", row.installed, row.own, got)
		}
	}
}
