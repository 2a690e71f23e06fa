package main

import (
	"strings"
	"testing"

	"github.com/spillway-dev/spillway/cmd/spillway/clustertest"
)

func TestComplete(t *testing.T) {
	p := newPair(t)
	setUpPeering(t, p)
	p.Home.Put("/api/v1/namespaces/shop/services/web", clustertest.Stored("shop", "web", nil, nil))
	for want, args := range map[string][]string{
		"service/web":                     {"explain", "-n", "shop", "se"},
		"Cloud_2 cloud dead expired home": {"status", "--context", ""},
		"cloud":                           {"peer", "--remote-context", "cl"},
		"cloud ":                          {"drain", ""},
	} {
		t.Run(want, func(t *testing.T) {
			out := p.mustRun(t, append([]string{"__complete"}, args...)...)
			var names []string
			for line := range strings.Lines(out) {
				line = strings.TrimSpace(line)
				if line != "" && line[0] != ':' {
					names = append(names, line)
				}
			}

			if got := strings.Join(names, " "); got != strings.TrimSpace(want) {
				t.Errorf("%v: %q, want %q", args, got, want)
			}
		})
	}
}

// `status --wait` and `check` succeed only if pods can be offloaded.
func TestStatus_Waits(t *testing.T) {
	p := newPair(t)
	if code, _, errs := p.run(t, "status", "--wait", "--timeout", "100ms"); code != exitFailed ||
		!strings.Contains(errs, "not ready after 100ms") {
		t.Errorf("without a Peering: exit %d: %s", code, errs)
	}

	setUpPeering(t, p)
	for _, args := range [][]string{{"status", "--wait"}, {"check", "cloud"}} {
		t.Run(strings.Join(args, " "), func(t *testing.T) {
			if code, out, errs := p.run(t, append(args, "--timeout", "10s")...); code != exitOK {
				t.Errorf("%v: exit %d\n%s%s", args, code, out, errs)
			}
		})
	}
}
