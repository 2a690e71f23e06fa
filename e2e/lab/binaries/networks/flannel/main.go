// Command flannel is Flannel with what the lab's nodes use of it, and no more: nodes find each other through the API server, the backend is
// vxlan, and the rules are those of nftables. Its own program has the backends of clouds as well, with their libraries, and does not run
// without iptables.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"sync"
	"syscall"

	"github.com/flannel-io/flannel/pkg/backend"
	_ "github.com/flannel-io/flannel/pkg/backend/vxlan"
	"github.com/flannel-io/flannel/pkg/ip"
	"github.com/flannel-io/flannel/pkg/ipmatch"
	"github.com/flannel-io/flannel/pkg/subnet/kube"
	"github.com/flannel-io/flannel/pkg/trafficmngr/nftables"
)

func main() {
	kubeconfig := flag.String("kubeconfig-file", "", "way to the API server")
	config := flag.String("net-config-path", "", "file with the network's configuration")
	device := flag.String("iface", "", "device to the other nodes")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, *kubeconfig, *config, *device); err != nil {
		fmt.Fprintln(os.Stderr, "flannel:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, kubeconfig, config, device string) error {
	node, err := os.Hostname()
	if err != nil {
		return fmt.Errorf("find the node's name: %w", err)
	}
	if err := os.Setenv("NODE_NAME", node); err != nil { // the manager reads it there
		return err
	}

	manager, err := kube.NewSubnetManager(ctx, "", kubeconfig, "flannel.alpha.coreos.com", config, true)
	if err != nil {
		return fmt.Errorf("read the nodes: %w", err)
	}

	want, err := manager.GetNetworkConfig(ctx)
	if err != nil {
		return fmt.Errorf("read %s: %w", config, err)
	}

	family, err := ipmatch.GetIPFamily(want.EnableIPv4, want.EnableIPv6)
	if err != nil {
		return err
	}

	way, err := ipmatch.LookupExtIface(device, "", "", family, ipmatch.PublicIPOpts{})
	if err != nil {
		return fmt.Errorf("find device %s: %w", device, err)
	}

	vxlan, err := backend.NewManager(ctx, manager, way).GetBackend(want.BackendType)
	if err != nil {
		return err
	}

	var tasks sync.WaitGroup
	network, err := vxlan.RegisterNetwork(ctx, &tasks, want)
	if err != nil {
		return fmt.Errorf("join the network: %w", err)
	}

	// What the flag --ip-masq of Flannel's own program does.
	var rules nftables.NFTablesManager
	if err := rules.Init(ctx); err != nil {
		return err
	}

	err = rules.SetupAndEnsureMasqRules(ctx, want.Network, ip.IP4Net{}, ip.IP4Net{}, want.IPv6Network, ip.IP6Net{}, ip.IP6Net{}, network.Lease(), 0, false)
	if err != nil {
		return err
	}
	if err := manager.CompleteLease(ctx, network.Lease(), &tasks); err != nil {
		return fmt.Errorf("say that the node has a network: %w", err)
	}

	network.Run(ctx) // until ctx ends
	tasks.Wait()
	return nil
}
