package resolvconf

import (
	"fmt"
	"strings"
	"testing"
)

func TestParse(t *testing.T) {
	const search = "search spillway-system.svc.cluster.local svc.cluster.local cluster.local example.com\n"
	for name, row := range map[string]struct{ file, want string }{
		"a pod":                     {search + "nameserver 10.43.0.10\noptions ndots:5\n", "[10.43.0.10:53]"},
		"another domain":            {"search spillway-system.svc.corp svc.corp corp\nnameserver 172.30.0.10\n", "[172.30.0.10:53]"},
		"a node-local cache":        {search + "nameserver 169.254.20.10\n", "[169.254.20.10:53]"},
		"both families":             {search + "nameserver 10.43.0.10\nnameserver fd00:43::a\n", "[10.43.0.10:53 [fd00:43::a]:53]"},
		"a pod with the node's DNS": {"search example.com\nnameserver 192.0.2.53\n", "[]"},
		"an address with a zone":    {search + "nameserver fe80::1%eth0\n", "[]"},
		"an empty file":             {"", "[]"},
	} {
		t.Run(name, func(t *testing.T) {
			if got := fmt.Sprint(parse(strings.NewReader(row.file))); got != row.want {
				t.Errorf("%s: %s, want %s", name, got, row.want)
			}
		})
	}
}
