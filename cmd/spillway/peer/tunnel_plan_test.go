package peer

import (
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestChooseMode(t *testing.T) {
	with := func(mode v1alpha1.TunnelMode) *v1alpha1.Peering {
		return &v1alpha1.Peering{Spec: v1alpha1.PeeringSpec{Tunnel: &v1alpha1.Tunnel{Mode: mode}}}
	}
	external := v1alpha1.TunnelModeExternal
	gateways := gatewayInfo{gateways: 1}
	for name, test := range map[string]struct {
		requested          *v1alpha1.TunnelMode
		consumer, provider *v1alpha1.Peering
		consumerGateways   gatewayInfo
		providerGateways   gatewayInfo
		want               string
		mode               v1alpha1.TunnelMode
	}{
		"the flag takes precedence": {&external, with("Tunnel"), nil, gateways, gateways, "External (as requested)", "External"},
		"the existing mode is kept": {nil, with("Off"), with("Off"), gateways, gateways, "Off (unchanged)", "Off"},
		"only the provider has a mode": {nil, &v1alpha1.Peering{}, with("External"), gateways, gateways,
			"External (unchanged)", "External"},
		"an empty mode is Tunnel": {nil, with(""), nil, gatewayInfo{}, gatewayInfo{}, "Tunnel (unchanged)", "Tunnel"},
		"gateways in both":        {nil, nil, nil, gateways, gateways, "Tunnel (both clusters have gateways)", "Tunnel"},
		"gateways in one":         {nil, nil, nil, gateways, gatewayInfo{}, "Off (no node of the provider is a gateway)", ""},
		"listing nodes is forbidden": {nil, nil, nil, gatewayInfo{forbidden: true}, gateways,
			"Off (you may not list the nodes of the consumer, so its gateways are unknown)", ""},
	} {
		t.Run(name, func(t *testing.T) {
			got := chooseMode(test.requested, test.consumer, test.provider, test.consumerGateways, test.providerGateways)
			if got.String() != test.want || got.mode != test.mode {
				t.Errorf("got %q %s, want %q %s", got.mode, got, test.mode, test.want)
			}
		})
	}
}

func TestParseEndpoints(t *testing.T) {
	for name, test := range map[string]struct {
		in, want []string
		wantErr  bool
	}{
		"address":        {[]string{"203.0.113.7:51820"}, []string{"203.0.113.7:51820"}, false},
		"IPv6":           {[]string{"[2001:db8::7]:51820"}, []string{"[2001:db8::7]:51820"}, false},
		"names":          {[]string{"a.example.org:1", "B.example.org:2"}, []string{"a.example.org:1", "B.example.org:2"}, false},
		"none":           {[]string{"none"}, []string{"none"}, false},
		"auto":           {[]string{"auto"}, []string{}, false},
		"no port":        {[]string{"203.0.113.7"}, nil, true},
		"port 0":         {[]string{"203.0.113.7:0"}, nil, true},
		"none of two":    {[]string{"none", "a:1"}, nil, true},
		"a URL":          {[]string{"https://a:1"}, nil, true},
		"too many":       {slices.Repeat([]string{"a:1"}, 9), nil, true},
		"spaces in name": {[]string{"a b:1"}, nil, true},
	} {
		t.Run(name, func(t *testing.T) {
			got, err := parseEndpoints("--endpoint", test.in)
			if diff := cmp.Diff(test.want, got); diff != "" || (err != nil) != test.wantErr {
				t.Errorf("error %v (-want +got):\n%s", err, diff)
			}
		})
	}
}

func TestDesiredVia(t *testing.T) {
	tunnel := v1alpha1.APIViaTunnel
	direct := v1alpha1.APIDirect
	through := &v1alpha1.Peering{Spec: v1alpha1.PeeringSpec{API: &v1alpha1.APIEndpoint{Via: tunnel}}}
	on := tunnelDecision{mode: v1alpha1.TunnelModeTunnel}
	off := tunnelDecision{}
	for name, test := range map[string]struct {
		existing  *v1alpha1.Peering
		decision  tunnelDecision
		requested *v1alpha1.APIRoute
		want      v1alpha1.APIRoute
	}{
		"first time":              {nil, on, nil, ""},
		"requested":               {nil, on, &tunnel, tunnel},
		"stays":                   {through, on, nil, tunnel},
		"back to direct":          {through, on, &direct, direct},
		"direct without a tunnel": {through, off, nil, direct},
	} {
		t.Run(name, func(t *testing.T) {
			if got := desiredVia(test.existing, test.decision, test.requested); got != test.want {
				t.Errorf("%s: got %q, want %q", name, got, test.want)
			}
		})
	}
}
