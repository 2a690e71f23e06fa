//go:build linux

package lab

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"k8s.io/client-go/discovery"
)

// profilingArgs returns the arguments of the controller manager's server, which exists only for profiles. It accepts the
// administrator's certificate.
func (l layout) profilingArgs() []string {
	if l.profiles == nil {
		return []string{"--secure-port=0", "--profiling=false"}
	}

	return []string{
		"--bind-address=" + l.profiles.ip,
		fmt.Sprintf("--secure-port=%d", l.profiles.number),
		"--permit-port-sharing=true",
		"--tls-cert-file=" + l.cert("apiserver"),
		"--tls-private-key-file=" + l.key("apiserver"),
		"--client-ca-file=" + l.cert("ca"),
		"--profiling=true",
	}
}

// CPUProfile profiles APIServer or ControllerManager for a whole number of seconds. It needs Options.Profiling.
func (c *Cluster) CPUProfile(ctx context.Context, component string, duration time.Duration) ([]byte, error) {
	config := c.Config()
	switch {
	case c.layout.profiles == nil:
		return nil, invalid("cluster %s was started without Options.Profiling", c.Name())
	case component == ControllerManager:
		config.Host = "https://" + c.layout.profiles.addr()
	case component != APIServer:
		return nil, invalid("%s serves no profiles: use %s or %s", component, APIServer, ControllerManager)
	}

	client := discovery.NewDiscoveryClientForConfigOrDie(config).RESTClient() // the lab generated the config, so it is valid
	profile, err := client.Get().AbsPath("/debug/pprof/profile").Param("seconds", strconv.Itoa(int(duration.Seconds()))).DoRaw(ctx)
	if err != nil {
		return nil, fmt.Errorf("profile %s of cluster %s: %w", component, c.Name(), err)
	}
	return profile, nil
}
