package v1alpha1

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/util/json" // whole numbers become int64, as in the API server

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// TestPeering_Create has one case per validation rule.
func TestPeering_Create(t *testing.T) {
	schema := newSchema(t, peeringCRD)
	for name, row := range map[string]struct {
		edit func(*Peering)
		want []string
	}{
		"a consumer's Peering is accepted": {edit: func(p *Peering) { p.Spec.Share = nil }},
		"a provider's Peering is accepted": {edit: func(p *Peering) {
			p.Spec.Borrow = nil
			p.Spec.API = nil
		}},
		"borrow together with share is accepted": {edit: func(*Peering) {}},
		"a name of 40 characters is accepted": {
			edit: func(p *Peering) { p.Name = strings.Repeat("a", 40) },
		},
		"a name of 41 characters is rejected": {
			edit: func(p *Peering) { p.Name = strings.Repeat("a", 41) },
			want: []string{"name must have at most 40 characters, because it becomes part of node and namespace names"},
		},
		"a name with a dot is rejected": {
			edit: func(p *Peering) { p.Name = "cloud.east" },
			want: []string{"name must not contain dots, because it becomes part of namespace names"},
		},
		"neither borrow nor share is rejected": {
			edit: func(p *Peering) {
				p.Spec.Borrow = nil
				p.Spec.Share = nil
			},
			want: []string{"spec: set borrow (run pods in the peer), share (let the peer run pods here), or both"},
		},
		"borrow without api is rejected": {
			edit: func(p *Peering) { p.Spec.API = nil },
			want: []string{"spec: borrow requires api: the address of the peer's API server and the Secret with its credential"},
		},
		"borrow without a cluster id is rejected": {
			edit: func(p *Peering) { p.Spec.ClusterID = "" },
			want: []string{"spec.clusterID: borrow requires clusterID: the ID of the peer"},
		},
		"share without a cluster id is accepted": {edit: func(p *Peering) {
			p.Spec.ClusterID = ""
			p.Spec.Borrow = nil
			p.Spec.API = nil
		}},
		"rotation can be turned off": {edit: func(p *Peering) { p.Spec.API.RotateAfterDays = new(int32(0)) }},
		"a negative rotation period is rejected": {
			edit: func(p *Peering) { p.Spec.API.RotateAfterDays = new(int32(-1)) },
			want: []string{"spec.api.rotateAfterDays: should be greater than or equal to 0"},
		},
		"a cluster id that is not a label value is rejected": {
			edit: func(p *Peering) { p.Spec.ClusterID = "-east" },
			want: []string{"spec.clusterID: should match '^[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$'"},
		},
		"a cluster id longer than a label value is rejected": {
			edit: func(p *Peering) { p.Spec.ClusterID = strings.Repeat("a", 64) },
			want: []string{"spec.clusterID: may not be more than 63 bytes"},
		},
		"an http server is rejected": {
			edit: func(p *Peering) { p.Spec.API.Server = "http://203.0.113.7:6443" },
			want: []string{"spec.api.server: server must be an https URL, for example https://203.0.113.7:6443"},
		},
		"a server without scheme is rejected": {
			edit: func(p *Peering) { p.Spec.API.Server = "203.0.113.7:6443" },
			want: []string{"spec.api.server: server must be an https URL, for example https://203.0.113.7:6443"},
		},
		"an IPv6 server is accepted": {
			edit: func(p *Peering) { p.Spec.API.Server = "https://[2001:db8::1]:6443" },
		},
		"an empty Secret name is rejected": {
			edit: func(p *Peering) { p.Spec.API.SecretName = "" },
			want: []string{"spec.api.secretName: should be at least 1 chars long"},
		},
		"an empty tenant namespace is rejected": {
			edit: func(p *Peering) { p.Spec.API.TenantNamespace = "" },
			want: []string{"spec.api.tenantNamespace: should be at least 1 chars long"},
		},
		"an empty name of the peer's Peering is rejected": {
			edit: func(p *Peering) { p.Spec.API.PeeringName = "" },
			want: []string{"spec.api.peeringName: should be at least 1 chars long"},
		},
		"an invalid node name is rejected": {
			edit: func(p *Peering) { p.Spec.Borrow.NodeName = "Cloud_1" },
			want: []string{"spec.borrow.nodeName: nodeName must be a valid node name: a-z, 0-9, - and ., starting and ending with a letter or digit"},
		},
		"a node name with dots is accepted": {edit: func(p *Peering) { p.Spec.Borrow.NodeName = "east.cloud" }},
		"no node name is accepted":          {edit: func(p *Peering) { p.Spec.Borrow.NodeName = "" }},
		"a node name of 64 characters is rejected": {
			edit: func(p *Peering) { p.Spec.Borrow.NodeName = strings.Repeat("a", 64) },
			want: []string{"spec.borrow.nodeName: may not be more than 63 bytes"},
		},
		"prices are accepted": {
			edit: func(p *Peering) {
				p.Spec.Borrow.Prices = &Prices{Currency: "USD", CPUHour: "0.04", GiBHour: "0", GPUHour: "12"}
			},
		},
		"a currency symbol is rejected": {
			edit: func(p *Peering) { p.Spec.Borrow.Prices = &Prices{Currency: "$"} },
			want: []string{"spec.borrow.prices.currency: currency must be three capital letters, such as USD or EUR"},
		},
		"a price with a comma is rejected": {
			edit: func(p *Peering) { p.Spec.Borrow.Prices = &Prices{Currency: "EUR", CPUHour: "0,04"} },
			want: []string{`spec.borrow.prices.cpuHour: a price must be a decimal number with a point and without a unit, such as "0.04"`},
		},
		"a negative price of a pool is rejected": {
			edit: func(p *Peering) {
				p.Spec.Borrow.Pools = []BorrowedPool{{Name: "gpu", Prices: &Prices{Currency: "USD", GPUHour: "-1"}}}
			},
			want: []string{`spec.borrow.pools[0].prices.gpuHour: a price must be a decimal number with a point and without a unit, such as "0.04"`},
		},
		"a share above 100 percent is rejected": {
			edit: func(p *Peering) { p.Spec.Share.Percent = 101 },
			want: []string{"spec.share.percent: should be less than or equal to 100"},
		},
		"a share below 1 percent is rejected": {
			edit: func(p *Peering) { p.Spec.Share.Percent = -1 },
			want: []string{"spec.share.percent: should be greater than or equal to 1"},
		},
		"an unknown pod security level is rejected": {
			edit: func(p *Peering) { p.Spec.Share.PodSecurity = "strict" },
			want: []string{`spec.share.podSecurity: supported values: "privileged", "baseline", "restricted"`},
		},
		"an ingress class is accepted": {edit: func(p *Peering) { p.Spec.Share.IngressClassName = "nginx.tenants" }},
		"an invalid ingress class is rejected": {
			edit: func(p *Peering) { p.Spec.Share.IngressClassName = "Nginx" },
			want: []string{"spec.share.ingressClassName: ingressClassName must be a valid IngressClass name: a-z, 0-9, - and ., starting and ending with a letter or digit"},
		},
		"an ingress class of 64 characters is rejected": {
			edit: func(p *Peering) { p.Spec.Share.IngressClassName = strings.Repeat("a", 64) },
			want: []string{"spec.share.ingressClassName: may not be more than 63 bytes"},
		},
		"the API through the tunnel is accepted": {edit: func(p *Peering) { p.Spec.API.Via = APIViaTunnel }},
		"the API through the tunnel without spec.tunnel is rejected": {
			edit: func(p *Peering) {
				p.Spec.API.Via = APIViaTunnel
				p.Spec.Tunnel = nil
			},
			want: []string{"spec: api.via: Tunnel requires tunnel.mode: Tunnel"},
		},
		"the API through the tunnel with mode External is rejected": {
			edit: func(p *Peering) {
				p.Spec.API.Via = APIViaTunnel
				p.Spec.Tunnel.Mode = TunnelModeExternal
			},
			want: []string{"spec: api.via: Tunnel requires tunnel.mode: Tunnel"},
		},
		"an unknown api.via is rejected": {
			edit: func(p *Peering) { p.Spec.API.Via = "Pigeon" },
			want: []string{`spec.api.via: supported values: "Direct", "Tunnel"`},
		},
	} {
		t.Run(name, func(t *testing.T) {
			p := validPeering()
			row.edit(p)
			if diff := cmp.Diff(row.want, schema.validate(t, schema.defaulted(t, p), nil)); diff != "" {
				t.Errorf("validation errors (-want +got):\n%s", diff)
			}
		})
	}
}

// TestPeering_Update has one case per transition rule, and one per change that must remain possible.
func TestPeering_Update(t *testing.T) {
	const nodeNameImmutable = "spec.borrow.nodeName: nodeName is immutable, because pods may be bound to the node: delete the Peering and peer again"
	schema := newSchema(t, peeringCRD)
	for name, row := range map[string]struct {
		before, after func(*Peering)
		want          []string
	}{
		"another cluster id is rejected": {
			after: func(p *Peering) { p.Spec.ClusterID = "west" },
			want:  []string{"spec.clusterID: clusterID is immutable: delete the Peering and peer again"},
		},
		"setting the cluster id is accepted": {
			before: func(p *Peering) {
				p.Spec.ClusterID = ""
				p.Spec.Borrow = nil
				p.Spec.API = nil
			},
			after: func(p *Peering) { p.Spec.ClusterID = "west" },
		},
		"removing the cluster id is rejected": {
			after: func(p *Peering) {
				p.Spec.ClusterID = ""
				p.Spec.Borrow = nil
				p.Spec.API = nil
			},
			want: []string{"spec.clusterID: clusterID cannot be removed: add it to the manifest, or apply the manifest instead of " +
				"replacing the object"},
		},
		"another node name is rejected": {
			after: func(p *Peering) { p.Spec.Borrow.NodeName = "other" },
			want:  []string{nodeNameImmutable},
		},
		"removing the node name is rejected": {
			after: func(p *Peering) { p.Spec.Borrow.NodeName = "" },
			want:  []string{nodeNameImmutable},
		},
		"adding a node name is rejected": {
			before: func(p *Peering) { p.Spec.Borrow.NodeName = "" },
			after:  func(p *Peering) { p.Spec.Borrow.NodeName = "other" },
			want:   []string{nodeNameImmutable},
		},
		"other node labels are accepted": {after: func(p *Peering) { p.Spec.Borrow.Labels = map[string]string{"price": "low"} }},
		"another server is accepted":     {after: func(p *Peering) { p.Spec.API.Server = "https://203.0.113.8:6443" }},
		"another share is accepted":      {after: func(p *Peering) { p.Spec.Share.Percent = 10 }},
		"removing borrow is accepted": {after: func(p *Peering) {
			p.Spec.Borrow = nil
			p.Spec.API = nil
		}},
		"removing share is accepted": {after: func(p *Peering) { p.Spec.Share = nil }},
	} {
		t.Run(name, func(t *testing.T) {
			before := validPeering()
			if row.before != nil {
				row.before(before)
			}
			after := before.DeepCopy()
			row.after(after)
			if diff := cmp.Diff(row.want, schema.validate(t, schema.defaulted(t, after), schema.defaulted(t, before))); diff != "" {
				t.Errorf("validation errors (-want +got):\n%s", diff)
			}
		})
	}
}

// TestPeering_CreateUntyped covers mistakes that the Go types cannot express.
func TestPeering_CreateUntyped(t *testing.T) {
	schema := newSchema(t, peeringCRD)
	for name, row := range map[string]struct {
		path  []string
		value any // nil removes the field
		want  []string
	}{
		"no spec is rejected": {path: []string{"spec"}, want: []string{"spec: Required value"}},
		"an empty cluster id is rejected": {
			path: []string{"spec", "clusterID"}, value: "", want: []string{"spec.clusterID: should be at least 1 chars long"},
		},
		"no server is rejected":      {path: []string{"spec", "api", "server"}, want: []string{"spec.api.server: Required value"}},
		"no Secret is rejected":      {path: []string{"spec", "api", "secretName"}, want: []string{"spec.api.secretName: Required value"}},
		"no tenant is rejected":      {path: []string{"spec", "api", "tenantNamespace"}, want: []string{"spec.api.tenantNamespace: Required value"}},
		"no peeringName is rejected": {path: []string{"spec", "api", "peeringName"}, want: []string{"spec.api.peeringName: Required value"}},
		"an invalid quantity is rejected": {
			path: []string{"spec", "share", "resources", "cpu"}, value: "much",
			want: []string{`spec.share.resources.cpu: should match '^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$'`},
		},
		"an integer quantity is accepted": {
			path: []string{"spec", "share", "resources", "cpu"}, value: int64(4),
		},
		"a quantity of 0 is accepted": {
			path: []string{"spec", "share", "resources", "memory"}, value: "0",
		},
	} {
		t.Run(name, func(t *testing.T) {
			object := schema.defaulted(t, validPeering())
			if row.value == nil {
				unstructured.RemoveNestedField(object, row.path...)
			} else if err := unstructured.SetNestedField(object, row.value, row.path...); err != nil {
				t.Fatal(err)
			}
			if diff := cmp.Diff(row.want, schema.validate(t, object, nil)); diff != "" {
				t.Errorf("validation errors (-want +got):\n%s", diff)
			}
		})
	}
}

// TestPeering_Tunnel has one case per validation rule of spec.tunnel.
func TestPeering_Tunnel(t *testing.T) {
	const invalidAlias = "range and as must be CIDRs of the same size and IP family, for example 10.244.0.0/16 and 100.64.0.0/16"
	const invalidCIDR = "cidr must be a CIDR such as 10.244.0.0/16 or fd00:1::/48"
	schema := newSchema(t, peeringCRD)
	for name, row := range map[string]struct {
		edit func(*Tunnel)
		want []string
	}{
		"all fields are accepted":       {edit: func(*Tunnel) {}},
		"an empty tunnel is accepted":   {edit: func(tu *Tunnel) { *tu = Tunnel{} }},
		"an IPv6 alias is accepted":     {edit: func(tu *Tunnel) { tu.Aliases = []Alias{{Range: "fd00:1::/64", As: "fd00:2::/64"}} }},
		"an identity alias is accepted": {edit: func(tu *Tunnel) { tu.Aliases = []Alias{{Range: "10.1.0.0/16", As: "10.1.0.0/16"}} }},
		"the endpoint none is accepted": {edit: func(tu *Tunnel) { tu.Endpoints = []string{"none"} }},
		"an unknown mode is rejected": {
			edit: func(tu *Tunnel) { tu.Mode = "Ferry" },
			want: []string{`spec.tunnel.mode: supported values: "Tunnel", "External", "Off"`},
		},
		"an alias of another size is rejected": {
			edit: func(tu *Tunnel) { tu.Aliases[0].As = "100.64.0.0/15" },
			want: []string{"spec.tunnel.aliases[0]: " + invalidAlias},
		},
		"an alias of another family is rejected": {
			edit: func(tu *Tunnel) { tu.Aliases[0].As = "fd00::/16" },
			want: []string{"spec.tunnel.aliases[0]: " + invalidAlias},
		},
		"an alias that is not a CIDR is rejected": {
			edit: func(tu *Tunnel) { tu.Aliases[0].As = "100.64.0.0" },
			want: []string{"spec.tunnel.aliases[0]: " + invalidAlias},
		},
		"a remote alias of another size is rejected": {
			edit: func(tu *Tunnel) { tu.Remote.Aliases[0].As = "100.64.0.0/15" },
			want: []string{"spec.tunnel.remote.aliases[0]: " + invalidAlias},
		},
		"an invalid CIDR is rejected": {
			edit: func(tu *Tunnel) { tu.Remote.Ranges[0].CIDR = "10.244.0.0" },
			want: []string{"spec.tunnel.remote.ranges[0].cidr: " + invalidCIDR},
		},
		"a CIDR of an unknown kind is rejected": {
			edit: func(tu *Tunnel) { tu.Remote.Ranges[0].Kind = "Services" },
			want: []string{`spec.tunnel.remote.ranges[0].kind: supported values: "Pods", "Nodes", "API"`},
		},
		"an invalid key is rejected": {
			edit: func(tu *Tunnel) { tu.Remote.Gateways[0].PublicKey = "short" },
			want: []string{"spec.tunnel.remote.gateways[0].publicKey: should match '^[A-Za-z0-9+/]{43}=$'"},
		},
		"nine gateways are rejected": {
			edit: func(tu *Tunnel) {
				for len(tu.Remote.Gateways) < MaxSlots+1 {
					tu.Remote.Gateways = append(tu.Remote.Gateways, tu.Remote.Gateways[0])
				}
			},
			want: []string{"spec.tunnel.remote.gateways: must have at most 8 items"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			p := validPeering()
			row.edit(p.Spec.Tunnel)
			if diff := cmp.Diff(row.want, schema.validate(t, schema.defaulted(t, p), nil)); diff != "" {
				t.Errorf("validation errors (-want +got):\n%s", diff)
			}
		})
	}
}

func TestPeering_Defaults(t *testing.T) {
	schema := newSchema(t, peeringCRD)
	p := validPeering()
	p.Spec.Share = &Share{}
	var got Peering

	data, err := json.Marshal(schema.defaulted(t, p))
	if err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(data, &got); err != nil {
		t.Fatal(err)
	}

	want := &Share{Percent: 100, PodSecurity: PodSecurityBaseline, NamespaceNames: NamespaceNamesSuffixed}
	if diff := cmp.Diff(want, got.Spec.Share); diff != "" {
		t.Errorf("an empty share (-want +got):\n%s", diff)
	}
}

// validPeering sets every part of the spec.
func validPeering() *Peering {
	return &Peering{
		TypeMeta:   metav1.TypeMeta{APIVersion: GroupVersion.String(), Kind: PeeringKind},
		ObjectMeta: metav1.ObjectMeta{Name: "cloud"},
		Spec: PeeringSpec{
			ClusterID: "5e0b0f4e-8e39-4a53-9ac5-4f7d54a6d7b1",
			API: &APIEndpoint{
				Server:          "https://203.0.113.7:6443",
				CABundle:        []byte("-----BEGIN CERTIFICATE-----"),
				SecretName:      "peer-cloud",
				TenantNamespace: "spillway-tenant-home",
				PeeringName:     "home",
			},
			Borrow: &Borrow{NodeName: "cloud", Labels: map[string]string{"price": "high"}},
			Share: &Share{
				Percent:      50,
				Resources:    corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("4")},
				NodeSelector: map[string]string{"pool": "lent"},
				PodSecurity:  PodSecurityRestricted,
			},
			Tunnel: &Tunnel{
				Aliases:   []Alias{{Range: "10.244.0.0/16", As: "100.64.0.0/16"}},
				Endpoints: []string{"gateway.example.org:51820"},
				Remote: &ClusterNetwork{
					Gateways: []GatewaySlot{{
						PublicKey: "HIgo9xNzJMWLKASShiTqIybxZ0U3wGLiUeJ1PKf8ykw=",
						Endpoints: []string{"203.0.113.7:51820"}, TLSEndpoints: []string{"203.0.113.7:51820"},
					}},
					Ranges:     []NetworkRange{{CIDR: "10.244.0.0/16", Kind: RangePods}},
					Aliases:    []Alias{{Range: "10.244.0.0/16", As: "100.65.0.0/16"}},
					SeenRanges: []string{"10.244.0.0/16"},
				},
			},
		},
	}
}
