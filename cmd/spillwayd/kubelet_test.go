//go:build linux

package main

import (
	"strings"
	"testing"

	"github.com/spf13/pflag"
)

func TestKubeletOptions(t *testing.T) {
	for name, row := range map[string]struct {
		args []string
		want string // the address, or part of the error
	}{
		"no flags":     {nil, "invalid IP"},
		"an address":   {[]string{"--kubelet-address=192.0.2.7"}, "192.0.2.7"},
		"IPv6":         {[]string{"--kubelet-address=2001:db8::7", "--kubelet-approve=false"}, "2001:db8::7"},
		"IPv4 in IPv6": {[]string{"--kubelet-address=::ffff:192.0.2.7"}, "192.0.2.7"},
		"a certificate": {[]string{"--kubelet-address=192.0.2.7", "--kubelet-cert-file=a",
			"--kubelet-key-file=b"}, "192.0.2.7"},
		"a name":                           {[]string{"--kubelet-address=localhost"}, "use an IP address"},
		"a port with the address":          {[]string{"--kubelet-address=192.0.2.7:10250"}, "use an IP address"},
		"the unspecified address":          {[]string{"--kubelet-address=0.0.0.0"}, "the unicast address"},
		"an address with a zone":           {[]string{"--kubelet-address=fe80::1%eth0"}, "the unicast address"},
		"port 0":                           {[]string{"--kubelet-address=192.0.2.7", "--kubelet-port=0"}, "--kubelet-port 0"},
		"a certificate without a key":      {[]string{"--kubelet-address=192.0.2.7", "--kubelet-cert-file=a"}, "must be set together"},
		"a certificate without an address": {[]string{"--kubelet-cert-file=a", "--kubelet-key-file=b"}, "needs --kubelet-address"},
	} {
		t.Run(name, func(t *testing.T) {
			var o kubeletOptions
			f := pflag.NewFlagSet("", pflag.ContinueOnError)
			o.addFlags(f)
			if err := f.Parse(row.args); err != nil {
				t.Fatal(err)
			}

			addr, err := o.parse()
			got := addr.String()
			if err != nil {
				got = err.Error()
			}
			if !strings.Contains(got, row.want) {
				t.Errorf("got %s, want %s", got, row.want)
			}
		})
	}
}

// TestKubeletAPI_Disabled checks that there is no kubelet API without an address.
func TestKubeletAPI_Disabled(t *testing.T) {
	var o kubeletOptions
	k, err := o.start(t.Context(), nil, nil)
	if err != nil || k != nil || k.newServer() != nil {
		t.Errorf("%v, %v", k, err)
	}
}
