//go:build linux

package lab

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/spillway-dev/spillway/e2e/lab/realnode"
)

// Cluster is one running cluster of a Lab. It is safe for concurrent use.
type Cluster struct {
	lab    *Lab
	index  int
	opts   ClusterOptions
	layout layout
	ca     *authority
	admin  access // bypasses the proxy
	link   *Link
	egress *egress // nil if the API server dials directly
	audit  auditCounter
	// stopLoadBalancers is nil outside the cloud.
	stopLoadBalancers func()
	// callOwner sends a request to the process that owns the lab. It is nil in the owner.
	callOwner func(ctx context.Context, action string, request, response any) error

	mu    sync.Mutex // guards procs
	procs map[string]*Proc
}

// Name returns the name of the cluster, which is also the name of its proxied context.
func (c *Cluster) Name() string { return c.opts.Name }

// PodCIDR returns the CIDR that contains the nodes' podCIDRs. With some networks, pods on real nodes have addresses
// outside it; see RealNodes().Plan().
func (c *Cluster) PodCIDR() string { return c.opts.PodCIDR }

// ServiceCIDR returns the cluster's Service CIDR.
func (c *Cluster) ServiceCIDR() string { return c.opts.ServiceCIDR }

// Config returns a new admin config that connects directly to the API server, without client-side rate limiting.
func (c *Cluster) Config() *rest.Config { return c.admin.restConfig() }

// ProxiedConfig is like Config but connects through the proxy; see Link.
func (c *Cluster) ProxiedConfig() *rest.Config { return c.proxied().restConfig() }

// Link returns the proxy through which other clusters reach the API server.
func (c *Cluster) Link() *Link { return c.link }

// CA returns the PEM certificate of the CA that the API server and the kubelets use to verify each other.
func (c *Cluster) CA() []byte { return c.ca.certPEM }

// rootCA names the file that kube-controller-manager publishes. It is not the signing CA's file, which must hold exactly
// one certificate.
const rootCA = "root-ca"

// PublishCA restarts kube-controller-manager with another root CA bundle, which it then writes to the ConfigMap
// kube-root-ca.crt of every namespace. That is the first step of a CA rotation. The API server keeps its certificate.
func (c *Cluster) PublishCA(ctx context.Context, bundle []byte) error {
	if err := os.WriteFile(c.layout.cert(rootCA), bundle, 0o600); err != nil {
		return err
	}
	return c.Restart(ctx, ControllerManager)
}

// Issue returns a PEM certificate and key, signed by the cluster's CA, for a user in the given groups. With hosts (DNS
// names or IP addresses), it is also a serving certificate.
func (c *Cluster) Issue(name string, groups, hosts []string) (cert, key []byte, err error) {
	return c.ca.issue(subject{name: name, groups: groups, hosts: hosts})
}

func (c *Cluster) proxied() access {
	a := c.admin
	a.name = c.Name()
	a.server = "https://" + c.link.Addr()
	return a
}

func (c *Cluster) client() kubernetes.Interface {
	return kubernetes.NewForConfigOrDie(c.Config()) // the lab generated the config, so it is valid
}

// adminGroup has all permissions in every Kubernetes cluster.
const adminGroup = "system:masters"

// newCluster creates the cluster's files and proxies but starts no component. address is where nodes reach the API
// server, or empty if no node needs to.
func newCluster(ctx context.Context, l *Lab, index int, address string) (*Cluster, error) {
	opts := l.opts.Clusters[index]
	dir := filepath.Join(l.dir, "run", opts.Name)
	c := &Cluster{lab: l, index: index, opts: opts, procs: map[string]*Proc{}, layout: layout{
		pki: pki{dir: dir}, name: opts.Name, dir: dir, audit: l.opts.Audit, podGroups: opts.PodGroups,
		podCIDR: opts.PodCIDR, serviceCIDR: opts.ServiceCIDR, advertise: address, egress: l.opts.InCluster && !opts.light,
		light: opts.light, cloud: opts.Site == realnode.Cloud,
	}}
	if opts.Site != "" {
		c.layout.advertise = l.real.plan.Clusters[index].AdvertiseAddress().String()
	}

	if err := os.Mkdir(dir, 0o700); err != nil {
		return c, fmt.Errorf("create directory of cluster %s: %w", opts.Name, err)
	}

	address = cmp.Or(address, "127.0.0.1")
	var err error
	if c.layout.port, err = reservePort(address); err != nil {
		return c, err
	}
	if opts.Metrics {
		if c.layout.metrics, err = reservePort("127.0.0.1"); err != nil {
			return c, err
		}
	}

	if l.opts.Profiling && !opts.light {
		if c.layout.profiles, err = reservePort("127.0.0.1"); err != nil {
			return c, err
		}
		l.progress("cluster %s: the controller manager serves profiles at https://%s/debug/pprof", opts.Name, c.layout.profiles.addr())
	}

	if err := c.startProxies(ctx); err != nil {
		return c, fmt.Errorf("start the proxies of cluster %s: %w", opts.Name, err)
	}
	if err := c.writeFiles(); err != nil {
		return c, fmt.Errorf("write the files of cluster %s: %w", opts.Name, err)
	}
	return c, nil
}

// startProxies starts the proxy in front of the API server and, if enabled, its egress proxy.
func (c *Cluster) startProxies(ctx context.Context) error {
	at := "127.0.0.1"
	if c.lab.opts.InCluster {
		at = c.layout.port.ip // peers run in pods, which can reach this address
	}
	var err error
	if c.link, err = newLink(ctx, at, c.layout.port.addr()); err != nil || !c.layout.egress {
		return err
	}
	return c.startEgress(ctx)
}

// writeFiles writes certificates, kubeconfigs and configuration files.
func (c *Cluster) writeFiles() error {
	ca, err := newAuthority("spillway-lab " + c.Name())
	if err != nil {
		return err
	}

	front, err := newAuthority("spillway-lab " + c.Name() + " front proxy")
	if err != nil {
		return err
	}

	c.ca = ca
	hosts := []string{c.layout.port.ip, "127.0.0.1", "localhost", firstAddress(c.opts.ServiceCIDR),
		"kubernetes", "kubernetes.default", "kubernetes.default.svc", "kubernetes.default.svc.cluster.local"}
	if c.opts.Site == realnode.OnPremises {
		hosts = append(hosts, c.layout.advertise)
	}

	_, serviceAccountKey, err := newKey()
	if err != nil {
		return err
	}

	err = errors.Join(
		c.layout.write("ca", ca.certPEM, ca.keyPEM),
		os.WriteFile(c.layout.cert(rootCA), ca.certPEM, 0o600),
		c.layout.write("front-proxy-ca", front.certPEM, front.keyPEM),
		c.layout.write("service-account", nil, serviceAccountKey),
		c.writeCert(ca, "apiserver", subject{name: "kube-apiserver", hosts: hosts}),
		c.writeCert(ca, "kubelet-client", subject{name: "kube-apiserver-kubelet-client", groups: []string{adminGroup}}),
		c.writeCert(ca, MetricsServer, subject{name: MetricsServer, hosts: []string{metricsHost}}),
		c.writeCert(front, "front-proxy-client", subject{name: "front-proxy-client"}),
		c.writeUserKubeconfig(ControllerManager, subject{name: "system:kube-controller-manager"}),
		c.writeUserKubeconfig(Scheduler, subject{name: "system:kube-scheduler"}),
		c.writeUserKubeconfig(Kwok, subject{name: "kwok", groups: []string{adminGroup}}),
		c.layout.writeKwokConfig(),
		os.WriteFile(c.layout.file("audit-policy.yaml"), []byte(auditPolicy), 0o600),
		os.WriteFile(c.layout.file("egress.yaml"), fmt.Appendf(nil, egressConfig, c.layout.egressSocket()), 0o600),
	)
	if err != nil {
		return err
	}

	c.admin, err = c.access(subject{name: "admin", groups: []string{adminGroup}})
	c.admin.name = c.Name() + "-direct"
	return err
}

func (c *Cluster) writeCert(by *authority, name string, s subject) error {
	cert, key, err := by.issue(s)
	if err != nil {
		return err
	}
	return c.layout.write(name, cert, key)
}

// writeUserKubeconfig writes a kubeconfig for s that connects directly to the API server.
func (c *Cluster) writeUserKubeconfig(file string, s subject) error {
	a, err := c.access(s)
	if err != nil {
		return err
	}
	return writeKubeconfig(c.layout.kubeconfig(file), a)
}

func (c *Cluster) access(s subject) (access, error) {
	cert, key, err := c.ca.issue(s)
	return access{name: c.Name(), server: c.layout.server(), ca: c.ca.certPEM, cert: cert, key: key}, err
}

// up starts the cluster and waits until its simulated nodes are Ready.
func (c *Cluster) up(ctx context.Context) error {
	if err := c.start(Etcd, c.layout.etcdArgs()); err != nil {
		return err
	}
	if err := c.waitFor(ctx, Etcd, c.etcdReady); err != nil {
		return err
	}
	if err := c.start(APIServer, c.layout.apiServerArgs()); err != nil {
		return err
	}
	if err := c.waitFor(ctx, APIServer, c.apiReady); err != nil {
		return err
	}

	c.lab.progress("cluster %s: API server ready", c.Name())
	if err := errors.Join(
		c.start(ControllerManager, c.layout.controllerManagerArgs()),
		c.start(Scheduler, c.layout.schedulerArgs()),
	); err != nil {
		return err
	}

	if err := c.startMetrics(ctx); err != nil {
		return fmt.Errorf("cluster %s: %w", c.Name(), err)
	}
	if err := c.publishNetwork(ctx); err != nil {
		return fmt.Errorf("cluster %s: %w", c.Name(), err)
	}
	if err := c.startStorage(ctx); err != nil {
		return fmt.Errorf("cluster %s: %w", c.Name(), err)
	}

	nodes := simulatedNodes(c.index, c.opts)
	if len(nodes) > 0 || c.opts.Karpenter {
		if err := c.start(Kwok, c.layout.kwokArgs()); err != nil {
			return err
		}
	}
	if err := createNodes(ctx, c.client(), nodes); err != nil {
		return fmt.Errorf("cluster %s: %w", c.Name(), err)
	}

	err := c.waitFor(ctx, ControllerManager, func(ctx context.Context) error {
		return waitUsable(ctx, c.client(), len(nodes))
	})
	if err != nil {
		return fmt.Errorf("cluster %s: %w", c.Name(), err)
	}
	if len(nodes) > 0 {
		c.lab.progress("cluster %s: %d simulated nodes Ready", c.Name(), len(nodes))
	}
	return c.startKarpenter(ctx)
}

// start starts a component for the first time.
func (c *Cluster) start(component string, args []string, env ...string) error {
	path, err := binaryPath(c.lab.binaries, c.opts.program(component))
	if err != nil {
		return err
	}

	p, err := c.lab.startProcess(Process{
		Name: c.Name() + "-" + component, Path: path, Args: args, Env: env, Dir: c.layout.dir, tuned: true,
		prioritized: component == APIServer, light: c.opts.light,
	})
	if err != nil {
		return err
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	c.procs[component] = p
	return nil
}

// startTimeout is how long a component may take to start on a busy machine.
const startTimeout = 2 * time.Minute

// waitFor calls ready with startTimeout. If the component exits first, the error includes the tail of its log.
func (c *Cluster) waitFor(ctx context.Context, component string, ready func(context.Context) error) error {
	p := c.Component(component)
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()

	result := make(chan error, 1)
	go func() { result <- ready(ctx) }()
	select {
	case err := <-result:
		return err
	case <-p.Done():
		cancel()
		<-result
		return p.exitError()
	}
}

func (c *Cluster) etcdReady(ctx context.Context) error {
	return poll(ctx, 20*time.Millisecond, func(ctx context.Context) (bool, error) {
		conn, err := (&net.Dialer{}).DialContext(ctx, "unix", c.layout.etcdSocket())
		if err != nil {
			return false, err
		}
		return true, conn.Close()
	})
}

func (c *Cluster) apiReady(ctx context.Context) error {
	client := c.client().Discovery().RESTClient()
	err := poll(ctx, 50*time.Millisecond, func(ctx context.Context) (bool, error) {
		answer, err := client.Get().AbsPath("/readyz").DoRaw(ctx)
		if err != nil && len(answer) > 0 {
			err = errors.New(failedChecks(answer)) // the original error lists the passing checks too
		}
		return err == nil, err
	})
	if err != nil {
		return fmt.Errorf("wait for the API server of %s: %w", c.Name(), err)
	}

	return nil
}

// failedChecks returns the failed checks of a /readyz response.
func failedChecks(answer []byte) string {
	var failed []string
	for line := range strings.Lines(string(answer)) {
		if check, ok := strings.CutPrefix(line, "[-]"); ok {
			failed = append(failed, strings.TrimSpace(check))
		}
	}
	return strings.Join(failed, ", ")
}

// close releases the proxies and ports that the owner's process holds.
func (c *Cluster) close() {
	if c.stopLoadBalancers != nil {
		c.stopLoadBalancers()
	}
	if c.link != nil {
		c.link.close()
	}
	if c.egress != nil {
		c.egress.close()
	}

	for _, p := range []*port{c.layout.port, c.layout.metrics, c.layout.profiles} {
		if p != nil {
			p.Close()
		}
	}
}
