//go:build linux

package realnode

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/spillway-dev/spillway/e2e/lab/realnode/nodespec"
	"github.com/spillway-dev/spillway/internal/testing/golden"
)

func testConfig() Config {
	return Config{Lab: "demo", Dir: "/var/tmp/labs/demo/real", Clusters: []Cluster{
		{
			Name: "east", Nodes: make([]Node, 2),
			PodCIDR: netip.MustParsePrefix("10.100.0.0/16"), ServiceCIDR: netip.MustParsePrefix("10.200.0.0/16"),
		}, {
			Name: "west", Nodes: []Node{{Name: "big"}},
			PodCIDR: netip.MustParsePrefix("10.100.0.0/16"), ServiceCIDR: netip.MustParsePrefix("10.201.0.0/16"),
		},
	}}
}

func (p Plan) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "machine: %s in %s, router %s = %s\n", p.Uplink, p.Transfer, p.UplinkPeer, p.RouterAddr)
	for _, c := range p.Clusters {
		fmt.Fprintf(&b, "%s: API server %s, nodes %s, router %s = %s, pods %s, services %s, DNS %s\n",
			c.Name, c.APIServer, c.NodeCIDR, c.Bridge, c.Gateway, c.PodCIDR, c.ServiceCIDR, c.DNS)
		for _, n := range c.Nodes {
			fmt.Fprintf(&b, "  %s: %s at %s, pods %s\n", n.Name, n.Addr, n.Port, n.PodCIDR)
		}
	}
	return b.String()
}

func mustPlan(t *testing.T, cfg Config, used ...netip.Prefix) Plan {
	t.Helper()
	plan, err := NewPlan(cfg, used)
	if err != nil {
		t.Fatal(err)
	}
	return plan
}

func TestNewPlan_Golden(t *testing.T) {
	golden.Compare(t, "plan", map[string]string{"plan": mustPlan(t, testConfig()).String()})
}

func TestNewPlan_AvoidsUsedCIDRs(t *testing.T) {
	first := mustPlan(t, testConfig())
	second := mustPlan(t, testConfig(), first.Block)
	if second.Block.Overlaps(first.Block) {
		t.Errorf("block %s overlaps the used %s", second.Block, first.Block)
	}

	elsewhere := mustPlan(t, testConfig(), blockPools()[0])
	if !blockPools()[1].Contains(elsewhere.Block.Addr()) {
		t.Errorf("block %s is not in %s", elsewhere.Block, blockPools()[1])
	}
	if _, err := NewPlan(testConfig(), blockPools()); !errors.Is(err, ErrInvalid) {
		t.Errorf("with everything used: got %v", err)
	}

	own := testConfig()
	own.Clusters[0].PodCIDR = first.Block
	if p := mustPlan(t, own); p.Block.Overlaps(first.Block) {
		t.Errorf("block %s overlaps the cluster's own pods", p.Block)
	}
}

func TestNewPlan_TwoLabsDiffer(t *testing.T) {
	a := testConfig()
	b := testConfig()
	b.Lab = "other"
	b.Dir = "/var/tmp/labs/other/real"
	if mustPlan(t, a).Uplink == mustPlan(t, b).Uplink {
		t.Error("two labs have the same device on the machine")
	}
	if cgroupName(a.Lab, a.Dir) == cgroupName(b.Lab, b.Dir) {
		t.Error("two labs have the same cgroup")
	}
}

// TestNewPlan_Unique checks that the largest possible plan has unique addresses, disjoint CIDRs and valid device names.
func TestNewPlan_Unique(t *testing.T) {
	cfg := Config{Lab: strings.Repeat("x", 20), Dir: "/d"}
	for i := range 50 {
		cfg.Clusters = append(cfg.Clusters, Cluster{
			Name: fmt.Sprintf("c%d", i), Nodes: make([]Node, 50),
			PodCIDR:     netip.MustParsePrefix(fmt.Sprintf("10.%d.0.0/16", 100+i)),
			ServiceCIDR: netip.MustParsePrefix(fmt.Sprintf("10.%d.0.0/16", 200+i)),
		})
	}

	plan := mustPlan(t, cfg)
	seen := map[any]bool{plan.RouterAddr: true}
	once := func(values ...any) {
		for _, v := range values {
			if seen[v] {
				t.Errorf("duplicate %v", v)
			}
			seen[v] = true
		}
	}

	for _, c := range plan.Clusters {
		once(c.APIServer, c.Gateway, c.Bridge, c.NodeCIDR)
		if !plan.Transfer.Contains(c.APIServer) || c.NodeCIDR.Overlaps(plan.Transfer) || !plan.Block.Overlaps(c.NodeCIDR) {
			t.Errorf("%s: API server %s and nodes %s do not fit in", c.Name, c.APIServer, c.NodeCIDR)
		}

		for _, n := range c.Nodes {
			once(n.Addr, n.PodCIDR, n.Port, n.Name)
			if !c.NodeCIDR.Contains(n.Addr) || !c.PodCIDR.Overlaps(n.PodCIDR) || len(n.Port) > 15 {
				t.Errorf("%s: %+v does not fit in", c.Name, n)
			}
		}
	}

	if len(plan.Uplink) > 15 {
		t.Errorf("device name %s is too long", plan.Uplink)
	}
}

func TestNewPlan_Invalid(t *testing.T) {
	tests := []struct {
		name   string
		change func(*Config)
		want   string
	}{
		{"no name", func(c *Config) { c.Lab = "" }, "no name"},
		{"no pod CIDR", func(c *Config) { c.Clusters[0].PodCIDR = netip.Prefix{} }, "not an IPv4 CIDR"},
		{"IPv6", func(c *Config) { c.Clusters[0].PodCIDR = netip.MustParsePrefix("fd00::/48") }, "not an IPv4 CIDR"},
		{"host bits set", func(c *Config) { c.Clusters[0].PodCIDR = netip.MustParsePrefix("10.1.2.3/16") }, "not an IPv4 CIDR"},
		{"pods in services", func(c *Config) { c.Clusters[0].PodCIDR = c.Clusters[0].ServiceCIDR }, "overlap"},
		{"small CIDR", func(c *Config) { c.Clusters[0].PodCIDR = netip.MustParsePrefix("10.1.0.0/26") }, "too small"},
		{"more nodes than CIDRs", func(c *Config) {
			c.Clusters[0].PodCIDR = netip.MustParsePrefix("10.1.0.0/20")
			c.Clusters[0].Nodes = make([]Node, 17)
		}, "too small"},
		{"many nodes", func(c *Config) { c.Clusters[0].Nodes = make([]Node, 60) }, "too many"},
		{"many clusters", func(c *Config) { c.Clusters = make([]Cluster, 61) }, "too many"},
		{"many nodes among their pods",
			func(c *Config) {
				c.Clusters[0].Network = Flat
				c.Clusters[0].Nodes = make([]Node, 13)
			}, "at most 12"},
		{"many large CIDRs", func(c *Config) {
			c.Clusters = slices.Repeat([]Cluster{{Name: "c", Network: Flat, PodCIDR: c.Clusters[0].PodCIDR,
				ServiceCIDR: c.Clusters[0].ServiceCIDR}}, 16)
		}, "too many with network flat"},
		{"blocks in a small CIDR", func(c *Config) {
			c.Clusters[0].Network = Blocks
			c.Clusters[0].Nodes = make([]Node, 5)
			c.Clusters[0].PodCIDR = netip.MustParsePrefix("10.1.0.0/24")
		}, "no further block"},
		{"pool where all is taken", func(c *Config) {
			c.Clusters[0].Network = Pools
			c.Clusters[0].PodCIDR = netip.MustParsePrefix("10.0.0.0/8")
			c.Clusters[0].ServiceCIDR = netip.MustParsePrefix("172.16.0.0/16")
		}, "no space for a pool"},
		{"unknown network", func(c *Config) { c.Clusters[0].Network = "calico" }, `no network "calico"`},
		{"same node name", func(c *Config) { c.Clusters[1].Nodes[0].Name = "east-real-1" }, "two nodes are named"},
	}

	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			cfg := testConfig()
			tt.change(&cfg)
			_, err := NewPlan(cfg, nil)
			if !errors.Is(err, ErrInvalid) || !strings.Contains(fmt.Sprint(err), tt.want) {
				t.Errorf("got %v, want ErrInvalid with %q", err, tt.want)
			}
		})
	}
}

func TestNodeFiles_Golden(t *testing.T) {
	c := mustPlan(t, testConfig()).Clusters[0]
	n := c.Nodes[1]
	var commands strings.Builder
	for _, p := range components(c, n) {
		fmt.Fprintf(&commands, "%s, after %q: %s\n", p.Name, p.After, strings.Join(p.Args, " "))
	}

	nft := c
	nft.KubeProxy = NFTables
	golden.Compare(t, "node", map[string]string{
		"nftables/proxy.yaml":  proxyConfig(nft, n),
		"nftables/network.nft": networkRules(nft, n),
		"containerd.toml":      containerdConfig("overlayfs", false),
		"kubelet.yaml":         kubeletConfig(c, n, 110),
		"proxy.yaml":           proxyConfig(c, n),
		"cni.d/pods.conflist":  cniConfig(c, n),
		"network.nft":          networkRules(c, n),
		"kubelet.kubeconfig":   nodeKubeconfig("https://198.18.0.2:6443", "kubelet"),
		"hosts":                hostsFile(c),
		"components":           commands.String(),
	})
}

const hybrid = `24 1 254:0 / / rw,relatime - ext4 /dev/vda rw,discard
30 24 0:26 / /sys/fs/cgroup rw,relatime - tmpfs tmpfs rw,mode=755
31 30 0:27 / /sys/fs/cgroup/cpu,cpuacct rw,relatime - cgroup cgroup rw,cpu,cpuacct
32 30 0:29 / /sys/fs/cgroup/cpuset rw,relatime - cgroup cgroup rw,cpuset,clone_children
33 30 0:35 / /sys/fs/cgroup/systemd rw,relatime - cgroup cgroup rw,xattr,release_agent=/lib/systemd/agent,name=systemd
34 30 0:36 / /sys/fs/cgroup/unified rw,relatime shared:9 - cgroup2 cgroup2 rw
35 24 0:27 / /mnt/again rw,relatime - cgroup cgroup rw,cpu,cpuacct
`

func TestParseHierarchies(t *testing.T) {
	tests := []struct {
		name, mounts string
		want         []nodespec.Cgroup
	}{
		{"hybrid", hybrid, []nodespec.Cgroup{
			{Mount: "/sys/fs/cgroup/cpu,cpuacct", Options: "cpu,cpuacct", Group: "g"},
			{Mount: "/sys/fs/cgroup/cpuset", Options: "cpuset", Group: "g"},
			{Mount: "/sys/fs/cgroup/systemd", Options: "name=systemd", Group: "g"},
			{Mount: "/sys/fs/cgroup/unified", Group: "g"},
		}},
		{"v2", "29 24 0:26 / /sys/fs/cgroup rw,nosuid shared:4 - cgroup2 cgroup2 rw,nsdelegate\n", []nodespec.Cgroup{
			{Mount: "/sys/fs/cgroup", Group: "g"},
		}},
		{"none", "24 1 254:0 / / rw,relatime - ext4 /dev/vda rw\n", nil},
	}

	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			got, err := parseHierarchies(strings.NewReader(tt.mounts), "g")
			if err != nil {
				t.Fatal(err)
			}
			if diff := cmp.Diff(tt.want, got); diff != "" {
				t.Errorf("-want +got:\n%s", diff)
			}
		})
	}
}

func TestMissingControllers(t *testing.T) {
	if got := missingControllers("cpu io memory pids\n"); !slices.Equal(got, []string{"cpuset"}) {
		t.Errorf("got %v", got)
	}
}

func TestClean_RefusesDangerousDirectories(t *testing.T) {
	for _, dir := range []string{"", "/", "relative"} {
		if err := Clean(t.Context(), "lab", dir); !errors.Is(err, ErrInvalid) {
			t.Errorf("Clean in %q: got %v", dir, err)
		}
	}
}

func TestOpen_NoState(t *testing.T) {
	if _, err := Open(t.TempDir()); !errors.Is(err, ErrNotRunning) {
		t.Errorf("got %v", err)
	}
}
