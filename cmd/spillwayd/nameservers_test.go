//go:build linux

package main

import (
	"fmt"
	"strings"
	"testing"
)

// TestClusterNameservers: the files are those that kubelets write for pods, and what nodes have.
func TestClusterNameservers(t *testing.T) {
	const search = "search spillway-system.svc.cluster.local svc.cluster.local cluster.local example.com\n"
	for name, row := range map[string]struct{ file, want string }{
		"a pod":                          {search + "nameserver 10.43.0.10\noptions ndots:5\n", "[10.43.0.10:53]"},
		"another domain":                 {"search spillway-system.svc.corp svc.corp corp\nnameserver 172.30.0.10\n", "[172.30.0.10:53]"},
		"a cache on each node":           {search + "nameserver 169.254.20.10\n", "[169.254.20.10:53]"},
		"both families":                  {search + "nameserver 10.43.0.10\nnameserver fd00:43::a\n", "[10.43.0.10:53 [fd00:43::a]:53]"},
		"a pod with the node's DNS":      {"search example.com\nnameserver 192.0.2.53\n", "[]"},
		"a nameserver of one node alone": {search + "nameserver fe80::1%eth0\n", "[]"},
		"nothing":                        {"", "[]"},
	} {
		if got := fmt.Sprint(clusterNameservers(strings.NewReader(row.file))); got != row.want {
			t.Errorf("%s: %s, want %s", name, got, row.want)
		}
	}
}

func TestParseUpstream(t *testing.T) {
	got, err := parseUpstream([]string{"10.96.0.10", "fd00::a", "192.0.2.53:5353"})
	if want := "[10.96.0.10:53 [fd00::a]:53 192.0.2.53:5353]"; err != nil || fmt.Sprint(got) != want {
		t.Errorf("%v %v, want %s", got, err, want)
	}
	if _, err := parseUpstream([]string{"dns.internal"}); err == nil || !strings.Contains(err.Error(), "--dns-upstream") {
		t.Errorf("a name is taken for an address: %v", err)
	}
}
