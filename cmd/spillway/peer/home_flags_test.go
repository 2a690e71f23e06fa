package peer

import (
	"fmt"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestHomeFlags_AddToTheLists(t *testing.T) {
	borrow := &v1alpha1.Borrow{}
	for _, step := range []struct {
		flags homeFlags
		want  string
	}{
		{homeFlags{networks: []string{"192.168.77.10:5432"}, zones: []string{"Corp.Internal."}, mirrors: []string{"docker.io=a.test/hub/"}},
			"[{192.168.77.10/32 [{ 5432 0}]}] [corp.internal] [{docker.io a.test/hub}]"},
		{homeFlags{networks: []string{"192.168.77.10/32:5432/tcp,53/udp", "fd00:1::/64:80-90"}, mirrors: []string{"docker.io=b.test"}},
			"[{192.168.77.10/32 [{ 5432 0} {UDP 53 0}]} {fd00:1::/64 [{ 80 90}]}] [corp.internal] [{docker.io b.test}]"},
		{homeFlags{networks: []string{"none", "[fd00::1]:443"}, zones: []string{"none"}}, "[{fd00::1/128 [{ 443 0}]}] [] [{docker.io b.test}]"},
	} {
		options, err := step.flags.parse()
		if err != nil {
			t.Fatal(err)
		}
		options.applyTo(borrow)
		if fmt.Sprint(borrow.Networks, borrow.DNSZones, borrow.ImageMirrors) != step.want {
			t.Errorf("%+v: got %+v, want %s", step.flags, borrow, step.want)
		}
	}
}

func TestHomeFlags_Refused(t *testing.T) {
	var many []string
	for i := range v1alpha1.MaxHomeNetworks + 1 {
		many = append(many, fmt.Sprintf("10.0.0.%d:80", i))
	}

	for want, flags := range map[string]homeFlags{
		"not of the form CIDR:PORTS": {networks: []string{"10.0.0.0/8"}}, "has host bits": {networks: []string{"10.0.0.1/8:80"}},
		"default route": {networks: []string{"0.0.0.0/0:80"}}, "link-local": {networks: []string{"169.254.0.0/24:80"}},
		`"90-80" is not a port`: {networks: []string{"10.0.0.0/8:90-80"}}, `"80/icmp" is not a port`: {networks: []string{"10.0.0.0/8:80/icmp"}},
		"exceed the limit of 32": {networks: many}, "not a DNS name": {zones: []string{"corp internal"}},
		"PREFIX=REPLACEMENT": {mirrors: []string{"https://a.test=b.test"}}, "is unknown": {openPods: "All"},
	} {
		t.Run(want, func(t *testing.T) {
			if _, err := flags.parse(); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%+v: %v, want %q", flags, err, want)
			}
		})
	}
}

func TestJoin_DeclaresNetworks(t *testing.T) {
	f := &peerFlags{}
	flags := pflag.NewFlagSet("join", pflag.ContinueOnError)
	f.registerJoin(flags)
	f.changed = flags.Changed
	if err := flags.Parse([]string{"--home-network", "192.168.77.10:5432", "--home-dns-zone", "corp.internal"}); err != nil {
		t.Fatal(err)
	}

	options, err := f.parseJoin(nil)
	if err != nil {
		t.Fatal(err)
	}
	if plan, err := joinBorrow(nil, nil, options); err != nil || len(plan.borrow.Networks) != 1 || len(plan.borrow.DNSZones) != 1 {
		t.Errorf("got %+v, %v", plan, err)
	}
}
