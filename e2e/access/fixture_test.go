//go:build linux

package access

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/tools/clientcmd"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
	peeringclient "github.com/spillway-dev/spillway/peering/v1alpha1/client"
)

const (
	// timeout stops a test that is stuck. restartsTimeout is for waits that include dozens of restarts. Both are below
	// the five minutes after which Spillway and Kubernetes resync.
	timeout         = time.Minute
	restartsTimeout = 4 * time.Minute
	// quietPeriod is how long a test watches for something that must not happen.
	quietPeriod = 3 * time.Second

	// cloud is the name of the provider, and of its Peering in each consumer.
	cloud = "cloud"
)

var shared = framework.SharedFixture[*fixture]{
	Start: newFixture,
	Down:  func(ctx context.Context, f *fixture) error { return f.down(ctx) },
}

func TestMain(m *testing.M) {
	// Each consumer has one test at a time.
	if err := flag.Set("test.parallel", "2"); err != nil {
		panic(err)
	}
	os.Exit(shared.Main(m))
}

type fixture struct {
	lab                   *lab.Lab
	binDir                string
	provider, home, other *cluster
	leaks                 *leakDetector
	stopWatches           context.CancelFunc
}

// cluster is a cluster with Spillway.
type cluster struct {
	*framework.ClusterClients
	dynamic    dynamic.Interface
	id         string
	kubeconfig string // an administrator's, for this cluster only
	spillwayd  *lab.Proc
	metricsURL string
	// local is spillwayd's way to its own API server, and remote its way to the provider's.
	local, remote *proxy
}

func newFixture(ctx context.Context) (*fixture, error) {
	f := &fixture{provider: &cluster{}, home: &cluster{}, other: &cluster{}, leaks: newLeakDetector()}
	var err error
	if f.binDir, err = lab.BuildSpillway(ctx, os.Stderr); err != nil {
		return nil, err
	}

	nodes := []lab.NodeGroup{{Count: 1}}
	f.lab, err = lab.Up(ctx, lab.Options{Progress: os.Stderr, Clusters: []lab.ClusterOptions{
		{Name: cloud, Simulated: nodes}, {Name: "home", Simulated: nodes}, {Name: "other", Simulated: nodes},
	}})
	if err != nil {
		return nil, err
	}

	watchCtx, cancel := context.WithCancel(ctx)
	f.stopWatches = cancel
	var started errgroup.Group
	for i, c := range f.clusters() {
		started.Go(func() error {
			if err := f.start(ctx, c, f.lab.Clusters()[i]); err != nil {
				return fmt.Errorf("start Spillway in %s: %w", f.lab.Clusters()[i].Name(), err)
			}
			return f.leaks.watch(watchCtx, c)
		})
	}

	if err := started.Wait(); err != nil {
		return nil, errors.Join(err, f.down(ctx))
	}
	return f, nil
}

func (f *fixture) clusters() []*cluster { return []*cluster{f.provider, f.home, f.other} }

func (f *fixture) down(ctx context.Context) error {
	f.stopWatches()
	f.leaks.watches.Wait()
	err := f.lab.Down(ctx)
	for _, c := range f.clusters() {
		for _, p := range []*proxy{c.local, c.remote} {
			if p != nil {
				p.server.Close()
			}
		}
	}

	return err
}

// start installs the chart, and runs spillwayd behind the cluster's proxies.
func (f *fixture) start(ctx context.Context, c *cluster, base *lab.Cluster) (err error) {
	if err := c.connect(ctx, base, f.lab.Dir()); err != nil {
		return err
	}
	if c.local, err = newProxy(base, f.leaks); err != nil {
		return err
	}
	if c.remote, err = newProxy(f.lab.Cluster(cloud), f.leaks); err != nil {
		return err
	}

	kubeconfig, err := c.InstallSpillway(ctx)
	if err != nil {
		return err
	}

	config, err := clientcmd.LoadFromFile(kubeconfig)
	if err != nil {
		return err
	}

	config.Clusters[c.Name()].Server = c.local.url()
	if err := clientcmd.WriteToFile(*config, kubeconfig); err != nil {
		return err
	}

	listener, err := (&net.ListenConfig{}).Listen(ctx, "tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}

	address := listener.Addr().String()
	c.metricsURL = "http://" + address + "/metrics"
	if err := listener.Close(); err != nil {
		return err
	}

	c.spillwayd, err = f.lab.Start(ctx, lab.Process{
		Name: c.Name() + "-" + lab.Spillwayd, Path: filepath.Join(f.binDir, lab.Spillwayd),
		Args: []string{"controller", "--kubeconfig", kubeconfig, "--log-level", "debug", "--webhook-address", "127.0.0.1:0",
			"--http-address", address},
	})
	if err != nil {
		return err
	}
	return framework.WaitForLeader(ctx, c.Kube)
}

// connect creates the cluster's clients, and writes its administrator's kubeconfig to dir.
func (c *cluster) connect(ctx context.Context, base *lab.Cluster, dir string) (err error) {
	if c.ClusterClients, err = framework.NewClusterClients(ctx, base, "access"); err != nil {
		return err
	}

	admin := base.Config()
	name := base.Name()
	if c.dynamic, err = dynamic.NewForConfig(admin); err != nil {
		return err
	}
	if c.id, err = peeringclient.OwnID(ctx, c.Kube); err != nil {
		return err
	}

	c.kubeconfig = filepath.Join(dir, name+"-only.kubeconfig")
	return clientcmd.WriteToFile(clientcmdapi.Config{
		Clusters:       map[string]*clientcmdapi.Cluster{name: {Server: admin.Host, CertificateAuthorityData: admin.CAData}},
		AuthInfos:      map[string]*clientcmdapi.AuthInfo{name: {ClientCertificateData: admin.CertData, ClientKeyData: admin.KeyData}},
		Contexts:       map[string]*clientcmdapi.Context{name: {Cluster: name, AuthInfo: name}},
		CurrentContext: name,
	}, c.kubeconfig)
}

func (c *cluster) logTail(lines int) string {
	text, err := os.ReadFile(c.spillwayd.Log())
	if err != nil {
		return err.Error()
	}
	all := strings.Split(strings.TrimSpace(string(text)), "\n")
	return strings.Join(all[max(0, len(all)-lines):], "\n")
}
