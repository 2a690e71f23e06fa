//go:build linux

package main

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"time"

	"github.com/spf13/pflag"

	"github.com/spillway-dev/spillway/cmd/spillwayd/internal/oneport"
	"github.com/spillway-dev/spillway/peering"
	"github.com/spillway-dev/spillway/peering/usage"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// defaultUsagePort is the port that the chart exposes for tenants' usage requests.
const defaultUsagePort = 9444

// minUsageInterval is roughly the time that it takes to scrape all kubelets.
const minUsageInterval = time.Second

// usageOptions are the flags of the server that reports the resource usage of tenants' pods.
type usageOptions struct {
	address, pod string
	interval     time.Duration
	insecure     bool
	onePort      *oneport.Server // nil if the usage server has its own port
}

func (o *usageOptions) addFlags(f *pflag.FlagSet) {
	f.StringVar(&o.address, "usage-address", "",
		"as a provider, serve the resource usage of tenants' pods on this IP or IP:PORT, for example $(POD_IP); PORT defaults to 9444, and 0 picks a free one (default: off, so a tenant's kubectl top does not show its pods in this cluster)")
	f.StringVar(&o.pod, "usage-pod", os.Getenv("POD_NAME"),
		"name of the pod in "+v1alpha1.SystemNamespace+
			" that runs this process and has the IP of usage-address; the API server proxies tenants' requests only to pods (default: $POD_NAME)")
	f.DurationVar(&o.interval, "usage-interval", 10*time.Second,
		"minimum interval between kubelet scrapes, and maximum age of cached metrics; kubelets are scraped only on a tenant's request, and refresh their own metrics about every 10 s")
	f.BoolVar(&o.insecure, "usage-kubelet-insecure-tls", false,
		"do not verify the kubelets' certificates; for clusters whose CA does not sign them")
}

// parse validates the flags and returns the listen address. The zero address disables the server.
func (o *usageOptions) parse() (addr netip.AddrPort, err error) {
	if o.address == "" {
		return addr, nil
	}

	addr, err = netip.ParseAddrPort(o.address)
	if ip, parseErr := netip.ParseAddr(o.address); parseErr == nil {
		addr = netip.AddrPortFrom(ip, defaultUsagePort)
		err = nil
	}
	if err != nil {
		return addr, fmt.Errorf("--usage-address %q: use an address and a port such as 192.0.2.7:9444", o.address)
	}

	addr = netip.AddrPortFrom(addr.Addr().Unmap(), addr.Port())
	switch ip := addr.Addr(); {
	case !ip.IsGlobalUnicast() || ip.Zone() != "":
		return addr, fmt.Errorf("--usage-address %s: use the IP of this pod: the API server does not proxy to a host-local address, and a Service endpoint cannot have one", o.address)
	case o.pod == "":
		return addr, fmt.Errorf("--usage-address needs --usage-pod: set it to the name of this pod, because the API server proxies requests only to pods")
	case o.interval < minUsageInterval:
		return addr, fmt.Errorf("--usage-interval %s: use %s or more", o.interval, minUsageInterval)
	}

	return addr, nil
}

// newServer returns a function that runs the usage server until its context is done. Without an address it returns at
// once.
func (o *usageOptions) newServer(cfg peering.Config, controller *peering.Controller) (run func(context.Context), err error) {
	addr, err := o.parse()
	if err != nil || !addr.IsValid() {
		return func(context.Context) {}, err
	}

	config := usage.Config{
		REST: cfg.REST, Client: cfg.Client, Source: controller.Occupancy(), Address: addr, Pod: o.pod,
		Interval: o.interval, InsecureKubelets: o.insecure, Log: cfg.Log,
	}
	if o.onePort != nil {
		config.Address = netip.AddrPortFrom(addr.Addr(), o.onePort.Port)
		config.Mount = o.onePort.MountUsage
	}

	server, err := usage.New(config)
	if err != nil {
		return nil, err
	}
	return server.Run, nil
}
