//go:build linux

package main

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"os"
	"strings"
	"sync"

	"github.com/spf13/cobra"
	"go.uber.org/zap"
	"golang.org/x/net/http/httpproxy"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/spillway-dev/spillway/internal/agent"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/tunnel"
)

// defaultStateFile has its own directory, which node clean removes with it.
const defaultStateFile = "/var/lib/spillway/node.json"

// defaultHTTPPort is the port from which spillway doctor reads an agent's report.
const defaultHTTPPort = 9640

// nodeOptions are the flags of spillwayd node.
type nodeOptions struct {
	client                     clientOptions
	node, address              string
	stateFile, sysctls         string
	port, gossipPort, httpPort uint16
	userspace                  bool
	dns                        bool
	dnsUpstream                []string
	clusterDomain              string
	access                     string
	debugAddress, logLevel     string
}

func nodeCommand() *cobra.Command {
	host, err := os.Hostname()
	if err != nil {
		host = ""
	}
	if name := os.Getenv("NODE_NAME"); name != "" {
		host = name
	}

	var o nodeOptions
	cmd := &cobra.Command{
		Use:   "node",
		Short: "Connect this node to the networks of the peers",
		Long: "Manage the routes, address translations and filters of one node, and the WireGuard devices of gateways. It runs on the\n" +
			"host network of every node, as root. When it exits, its state stays in the kernel, so that an upgrade interrupts\n" +
			"no traffic. To remove that state, run spillwayd node clean.",
		Example: "  spillwayd node                                                    # in a DaemonSet, NODE_NAME from the field spec.nodeName\n" +
			"  spillwayd node --node-name worker-1 --kubeconfig /etc/spillway/kubeconfig\n" +
			"  spillwayd node clean",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return runNode(cmd.Context(), o) },
	}

	f := cmd.Flags()
	o.client.addFlags(f)
	f.StringVar(&o.node, "node-name", host, "name of the Node object (default: $NODE_NAME, or the hostname)")
	f.StringVar(&o.address, "node-address", "", "address at which other nodes reach this one (default: the Node's first internal address)")
	f.StringVar(&o.stateFile, "state-file", defaultStateFile,
		"file that caches the cluster's state, for starting while the API server is unavailable; readable by root only")
	f.StringVar(&o.sysctls, "sysctl-dir", tunnel.Sysctls,
		"writable directory of the kernel's network sysctls; in an unprivileged container, the mount path of the host's "+tunnel.Sysctls)
	f.Uint16Var(&o.port, "port", v1alpha1.TunnelPort,
		"UDP port of gateway slot 0, and its TCP port for TLS; slot N uses this port plus N; must be the same on all nodes")
	f.Uint16Var(&o.gossipPort, "gossip-port", 7947, "UDP and TCP port of the agents' membership protocol; must be the same on all nodes")
	f.Uint16Var(&o.httpPort, "http-port", defaultHTTPPort,
		"TCP port of /metrics, /report, /healthz and /readyz; spillway doctor reads 9640")
	addAccessFlag(f, &o.access, "/metrics and /report")
	f.BoolVar(&o.userspace, "userspace", false, "use userspace WireGuard even if the kernel supports WireGuard")
	f.BoolVar(&o.dns, "dns", true,
		"serve DNS on a link-local address of this node, for tenants' pods whose namespaces have different names here than at home; must match --dns of the controller")
	f.StringSliceVar(&o.dnsUpstream, "dns-upstream", nil,
		"addresses of this cluster's DNS servers, for example 10.96.0.10 (default: those that the controller reports)")
	f.StringVar(&o.clusterDomain, "cluster-domain", defaultClusterDomain, "DNS domain of this cluster, as configured in its kubelets")
	f.StringVar(&o.debugAddress, "debug-address", "",
		"serve profiles (/debug/pprof) on this address, for example 127.0.0.1:6060 (default: off)")
	f.StringVar(&o.logLevel, "log-level", "info", "debug, info, warn or error")
	cmd.AddCommand(cleanCommand())
	return cmd
}

func runNode(ctx context.Context, o nodeOptions) error {
	agent.SetTimerSlack()
	log, err := newLogger(o.logLevel)
	if err != nil {
		return err
	}
	defer func() { _ = log.Sync() }() // Sync fails if stderr is a pipe

	var address netip.Addr
	if o.address != "" {
		if address, err = netip.ParseAddr(o.address); err != nil {
			return fmt.Errorf("--node-address %q: use an IP address such as 192.0.2.7", o.address)
		}
	}

	dns, err := o.parseDNS()
	if err != nil {
		return err
	}
	if o.node == "" {
		return fmt.Errorf("the node name is unknown: set --node-name")
	}

	config, err := o.client.restConfig()
	if err != nil {
		return err
	}

	client, err := newProtobufClient(config)
	if err != nil {
		return err
	}
	if o.debugAddress != "" {
		go serveDebug(ctx, o.debugAddress, log)
	}

	log = log.With(zap.String("node", o.node))
	guard, err := newGuard(o.access, config, log)
	if err != nil {
		return err
	}

	a, err := agent.New(agent.Config{
		REST: config, Client: client, Node: o.node, Address: address, Port: o.port, GossipPort: o.gossipPort,
		HTTPPort: o.httpPort, Guard: guard, StateFile: o.stateFile, Sysctls: o.sysctls, Userspace: o.userspace, DNS: dns, Log: log,
		Proxy: tunnelProxy().ProxyFunc(),
	})
	if err != nil {
		return err
	}

	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()

	wg.Go(func() { a.PublishRoutes(ctx) })
	return a.Run(ctx)
}

const defaultClusterDomain = "cluster.local"

func (o nodeOptions) parseDNS() (agent.DNS, error) {
	upstream, err := parseUpstream(o.dnsUpstream)
	if err != nil {
		return agent.DNS{}, err
	}
	return agent.DNS{Off: !o.dns, Domain: o.clusterDomain, Upstream: upstream}, validateClusterDomain(o.clusterDomain)
}

// validateClusterDomain validates --cluster-domain.
func validateClusterDomain(domain string) error {
	if problems := validation.IsDNS1123Subdomain(domain); len(problems) > 0 {
		return fmt.Errorf("--cluster-domain %q: %s", domain, strings.Join(problems, "; "))
	}
	return nil
}

// tunnelProxy returns the proxy settings for the tunnel's TLS transport: the agent's own or, without those, the
// controller's. The chart passes these with a prefix, so that they do not apply to the agent's requests to its API server.
func tunnelProxy() *httpproxy.Config {
	if own := httpproxy.FromEnvironment(); own.HTTPSProxy != "" {
		return own
	}
	get := func(name string) string {
		return cmp.Or(os.Getenv("TUNNEL_"+name), os.Getenv("TUNNEL_"+strings.ToLower(name)))
	}
	return &httpproxy.Config{HTTPSProxy: get("HTTPS_PROXY"), NoProxy: get("NO_PROXY")}
}
