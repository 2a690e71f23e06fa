//go:build linux

package main

import (
	"fmt"
	"strings"
	"testing"
)

func TestNetworkOptions(t *testing.T) {
	for name, row := range map[string]struct {
		options networkOptions
		want    string // part of the error; empty: none
	}{
		"defaults": {networkOptions{gateways: 1}, ""},
		"all": {networkOptions{podCIDRs: []string{"10.244.0.0/16", "fd00:1::/48"},
			serviceCIDRs: []string{"10.96.0.0/12"}, aliasPools: []string{"240.0.0.0/8"}}, ""},
		"too many gateways":            {networkOptions{gateways: 9}, "--gateways 9"},
		"an address instead of a CIDR": {networkOptions{podCIDRs: []string{"10.244.0.0"}}, "--pod-ranges"},
		"the default route":            {networkOptions{podCIDRs: []string{"0.0.0.0/0"}}, "the default route"},
		"an IPv6 pool":                 {networkOptions{aliasPools: []string{"fd00::/48"}}, "IPv4"},
		"reserved, of both families":   {networkOptions{reserved: []string{"10.0.0.0/8", "fd00:77::/48"}}, ""},
		"an invalid reserved CIDR":     {networkOptions{reserved: []string{"company"}}, "--reserved-ranges"},
		"an invalid Service CIDR":      {networkOptions{serviceCIDRs: []string{"x"}}, "--service-ranges"},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := row.options.parse()
			if (err == nil) != (row.want == "") || (err != nil && !strings.Contains(err.Error(), row.want)) {
				t.Errorf("error %v, want %q", err, row.want)
			}
		})
	}
}

func TestParseUpstream(t *testing.T) {
	got, err := parseUpstream([]string{"10.96.0.10", "fd00::a", "192.0.2.53:5353"})
	if want := "[10.96.0.10:53 [fd00::a]:53 192.0.2.53:5353]"; err != nil || fmt.Sprint(got) != want {
		t.Errorf("%v %v, want %s", got, err, want)
	}
	if _, err := parseUpstream([]string{"dns.internal"}); err == nil || !strings.Contains(err.Error(), "--dns-upstream") {
		t.Errorf("a host name was not rejected: %v", err)
	}
}
