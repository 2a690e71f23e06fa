package main

import (
	"strings"
	"testing"
)

func TestRotateTunnelKeys_Refused(t *testing.T) {
	p := newPair(t)
	for name, row := range map[string]struct {
		args []string
		want string
	}{
		"with a peer":        {[]string{"--tunnel-keys", "cloud"}, "takes no peer"},
		"--force alone":      {[]string{"--force", "cloud"}, "only to the tunnel keys"},
		"a negative timeout": {[]string{"--tunnel-keys", "--timeout", "-1s"}, "must be positive"},
		"without a tunnel":   {[]string{"--tunnel-keys"}, "has no tunnel"},
	} {
		t.Run(name, func(t *testing.T) {
			if code, _, errs := p.run(t, append([]string{"rotate"}, row.args...)...); code == 0 || !strings.Contains(errs, row.want) {
				t.Errorf("%s: exit %d, want an error with %q: %s", name, code, row.want, errs)
			}
		})
	}

	if written := p.Home.Written(); len(written) > 0 {
		t.Errorf("wrote %v", written)
	}
}
