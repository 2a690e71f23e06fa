//go:build linux

package realnode

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/spillway-dev/spillway/e2e/lab/realnode/nodespec"
)

// ControlPlane is one cluster's control plane, as provided by the lab. Its API server listens on the planned address,
// at the port of Config().Host, with a certificate for that address signed by CA. It may not be up yet.
type ControlPlane interface {
	// CA returns the PEM certificate that signs the API server, kubelet and client certificates.
	CA() []byte
	// Issue returns a PEM client certificate and key. If hosts (names or IPs) are given, it is also a serving
	// certificate.
	Issue(name string, groups, hosts []string) (cert, key []byte, err error)
	// Config returns an admin client configuration for use from the host.
	Config() *rest.Config
}

// state is stored in Config.Dir so that other processes can control a lab's nodes.
type state struct {
	Config   Config `json:"config"`
	Plan     Plan   `json:"plan"`
	NodeInit string `json:"nodeInit"`
}

const stateFile = "realnode.json"

// Prepare builds and caches the programs and images that Start needs. It is optional: calling it first keeps minutes of
// build time out of Start.
func Prepare(ctx context.Context, tools Tools) error {
	p, err := tools.resolvePrograms(ctx)
	if err != nil {
		return err
	}
	snapshotter, err := snapshotterFor(tools.Cache)
	if err != nil {
		return err
	}
	_, err = tools.prepareStore(ctx, p, snapshotter)
	return err
}

// Reserve allocates the addresses, starts the router and creates the uplink. API servers can listen on the planned
// addresses once it returns. Clean undoes it.
func Reserve(ctx context.Context, cfg Config, tools Tools) (Plan, error) {
	if err := cfg.validate(); err != nil {
		return Plan{}, err
	}
	if err := checkDiskSpace(cfg.Dir, minFreeDisk); err != nil {
		return Plan{}, err
	}

	helperDir, err := tools.buildHelpers(ctx)
	if err != nil {
		return Plan{}, err
	}

	nodeInit := programs{helperDir: helperDir}.nodeInit()
	unlock, err := lockNetwork()
	if err != nil {
		return Plan{}, err
	}
	defer unlock()

	used, err := usedCIDRs()
	if err != nil {
		return Plan{}, err
	}

	plan, err := NewPlan(cfg, used)
	if err != nil {
		return Plan{}, err
	}
	if err := os.MkdirAll(cfg.Dir, 0o755); err != nil {
		return plan, fmt.Errorf("create directory of the nodes: %w", err)
	}
	if err := (state{Config: cfg, Plan: plan, NodeInit: nodeInit}).write(); err != nil {
		return plan, err
	}
	if err := startRouter(ctx, cfg, plan, nodeInit); err != nil {
		return plan, err
	}

	return plan, raiseLimits() // after creating the uplink, which stops other labs from restoring the limits
}

func startRouter(ctx context.Context, cfg Config, plan Plan, nodeInit string) error {
	router, err := launchPhased(ctx, nodeInit, nodespec.Spec{
		Lab: cfg.Lab, Role: nodespec.Router, Hostname: "router", Dir: routerDir(cfg.Dir), Sysctls: networkSysctls(),
	})
	if err != nil {
		return err
	}
	defer router.in.Close()

	if err := connectRouter(plan, router.pid); err != nil {
		return err
	}

	for _, c := range plan.Clusters {
		if c.Site == "" {
			continue
		}
		if err := loadRouterRules(ctx, router.pid, siteRules(c)); err != nil {
			return err
		}
	}
	return router.send(nodespec.PhaseNetwork)
}

// Start starts the nodes of all clusters concurrently and returns when the nodes and each cluster's DNS are ready.
// planes must be in the order of cfg.Clusters; Start waits for their API servers. On error, the caller must call Clean.
func Start(ctx context.Context, cfg Config, plan Plan, tools Tools, planes []ControlPlane) (*Nodes, error) {
	if len(planes) != len(cfg.Clusters) {
		return nil, fmt.Errorf("%w: %d control planes for %d clusters", ErrInvalid, len(planes), len(cfg.Clusters))
	}

	p, err := tools.resolvePrograms(ctx)
	if err != nil {
		return nil, err
	}

	snapshotter, err := snapshotterFor(tools.Cache, cfg.Dir)
	if err != nil {
		return nil, err
	}

	store, err := tools.prepareStore(ctx, p, snapshotter)
	if err != nil {
		return nil, err
	}

	s := &startup{cfg: cfg, plan: plan, programs: p, store: store, snapshotter: snapshotter, progress: tools.Progress}
	if s.progress == nil {
		s.progress = func(string, ...any) {}
	}
	if s.router, err = findInitPID(routerDir(cfg.Dir)); err != nil {
		return nil, err
	}
	if s.router == 0 {
		return nil, errors.New("start real nodes: the router is not running: call Reserve first")
	}
	if s.nodes, err = Open(cfg.Dir); err != nil {
		return nil, err
	}

	g, ctx := errgroup.WithContext(ctx)
	for i := range cfg.Clusters {
		if len(cfg.Clusters[i].Nodes) > 0 {
			g.Go(func() error { return s.startCluster(ctx, i, planes[i]) })
		}
	}

	if err := g.Wait(); err != nil {
		return nil, err
	}
	return s.nodes, nil
}

// startup holds the state of one call to Start.
type startup struct {
	cfg         Config
	plan        Plan
	programs    programs
	store       string
	snapshotter string
	router      int
	nodes       *Nodes
	progress    func(format string, args ...any)
}

// startCluster boots the nodes of one cluster while its API server starts, then lets them join.
func (s *startup) startCluster(ctx context.Context, i int, plane ControlPlane) error {
	c := s.cfg.Clusters[i]
	client, err := kubernetes.NewForConfig(plane.Config())
	if err != nil {
		return fmt.Errorf("reach cluster %s: %w", c.Name, err)
	}

	nodes := make([]*initHandle, len(c.Nodes))
	defer closeAll(nodes)

	g, gctx := errgroup.WithContext(ctx)
	g.Go(func() error { return createObjects(gctx, client, c, s.plan.Clusters[i]) })
	for j := range c.Nodes {
		g.Go(func() (err error) {
			nodes[j], err = s.startNode(gctx, i, j, plane)
			return err
		})
	}

	if err := g.Wait(); err != nil {
		return fmt.Errorf("cluster %s: %w", c.Name, err)
	}

	for _, n := range nodes {
		if err := n.send(nodespec.PhaseAPI); err != nil {
			return fmt.Errorf("cluster %s: %w", c.Name, err)
		}
	}

	s.progress("cluster %s: %d real nodes joining", c.Name, len(nodes))
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()

	if err := waitReady(ctx, client, s.plan.Clusters[i], s.checkAlive); err != nil {
		return fmt.Errorf("cluster %s: %w\n%s", c.Name, err, s.kubeletLogTails(i))
	}
	if err := s.nodes.waitForProxies(ctx, s.plan.Clusters[i]); err != nil {
		return fmt.Errorf("cluster %s: %w", c.Name, err)
	}

	s.progress("cluster %s: %d real nodes ready, DNS answers", c.Name, len(nodes))
	return nil
}

// readyTimeout is ten times what joining takes on two busy cores.
const readyTimeout = 2 * time.Minute

// checkAlive returns an error with the end of the node's init log if the node has exited.
func (s *startup) checkAlive(node string) error {
	dir := nodeDir(s.cfg.Dir, node)
	pid, err := findInitPID(dir)
	if err == nil && pid == 0 {
		err = fmt.Errorf("node %s has exited: %s", node, tailLog(filepath.Join(dir, "log", "init.log")))
	}
	return err
}

// kubeletLogTails returns the ends of a cluster's kubelet logs for an error message, because cleanup removes the files.
func (s *startup) kubeletLogTails(i int) string {
	var b strings.Builder
	for _, n := range s.plan.Clusters[i].Nodes {
		fmt.Fprintf(&b, "%s: …%s\n", n.Name, tailLog(filepath.Join(nodeDir(s.cfg.Dir, n.Name), "log", Kubelet+".log")))
	}
	return b.String()
}

func closeAll(nodes []*initHandle) {
	for _, n := range nodes {
		if n != nil {
			n.in.Close()
		}
	}
}

// startNode boots one node up to nodespec.PhaseNetwork.
func (s *startup) startNode(ctx context.Context, i, j int, plane ControlPlane) (*initHandle, error) {
	c := s.plan.Clusters[i]
	n := s.plan.Clusters[i].Nodes[j]
	dir := nodeDir(s.cfg.Dir, n.Name)
	files, err := nodeFiles(c, n, s.cfg.Clusters[i].Nodes[j], plane)
	if err != nil {
		return nil, err
	}

	files["containerd.toml"] = containerdConfig(s.snapshotter, c.Policies)
	if err := writeFiles(dir, files); err != nil {
		return nil, err
	}
	if err := cloneStore(s.store, filepath.Join(dir, "containerd")); err != nil {
		return nil, err
	}

	groups, err := cgroupHierarchies(filepath.Join(cgroupName(s.cfg.Lab, s.cfg.Dir), n.Name))
	if err != nil {
		return nil, err
	}

	spec := nodespec.Spec{
		Lab: s.cfg.Lab, Role: nodespec.Node, Hostname: n.Name, Dir: dir,
		Mounts: s.programs.mounts(),
		Etc: map[string]string{"hosts": hostsFile(c), "hostname": n.Name + "\n", "resolv.conf": "",
			"machine-id": machineID(dir)},
		Sysctls:         networkSysctls(),
		ShadowedSysctls: shadowedSysctls(),
		Cgroups:         groups,
		Components:      components(c, n),
		Rules:           nodePath("network.nft"),
		DeviceSysctls:   deviceSysctls(c.Network),
	}

	if c.Storage {
		volumes := VolumesDir(s.cfg.Dir, c.Name)
		if err := os.MkdirAll(volumes, 0o700); err != nil {
			return nil, fmt.Errorf("create the directory of volumes: %w", err)
		}
		spec.Mounts[helpersInNode] = s.programs.helperDir
		spec.Mounts[volumesInNode] = volumes
	}

	if n.Addr == c.AdvertiseAddress() {
		relay, err := apiRelay(c, plane.Config())
		if err != nil {
			return nil, err
		}
		spec.Mounts[helpersInNode] = s.programs.helperDir
		spec.Components = append(spec.Components, relay)
	}

	return boot(ctx, s.programs.nodeInit(), spec, nodeAttachment{cluster: c, node: n, router: s.router})
}

// nodeAttachment says where a node is connected. router is the router's PID.
type nodeAttachment struct {
	cluster ClusterPlan
	node    NodePlan
	router  int
}

// boot starts a node's process and connects it.
func boot(ctx context.Context, nodeInit string, spec nodespec.Spec, attachment nodeAttachment) (*initHandle, error) {
	if err := createCgroups(spec.Cgroups); err != nil {
		return nil, err
	}

	node, err := launchPhased(ctx, nodeInit, spec)
	if err != nil {
		return nil, err
	}
	if err := connectNode(attachment, node.pid); err != nil {
		node.in.Close()
		return nil, fmt.Errorf("connect node %s: %w", attachment.node.Name, err)
	}
	if err := node.send(nodespec.PhaseNetwork); err != nil {
		node.in.Close()
		return nil, err
	}

	return node, nil
}

// certificate describes a node certificate, stored in FILE.crt and FILE.key.
type certificate struct {
	file, name string
	groups     []string
	hosts      []string
}

// nodeFiles returns a node's configuration files and certificates, keyed by path in its directory.
func nodeFiles(c ClusterPlan, n NodePlan, want Node, plane ControlPlane) (map[string]string, error) {
	server, err := serverURL(c, plane.Config())
	if err != nil {
		return nil, err
	}

	maxPods := cmp.Or(want.MaxPods, c.maxPods(n))
	files := map[string]string{
		"kubelet.yaml":        kubeletConfig(c, n, maxPods),
		"proxy.yaml":          proxyConfig(c, n),
		"cni.d/pods.conflist": cniConfig(c, n),
		"network.nft":         networkRules(c, n),
		"kubelet.kubeconfig":  nodeKubeconfig(server, "kubelet"),
		"proxy.kubeconfig":    nodeKubeconfig(server, "proxy"),
		"pki/ca.crt":          string(plane.CA()),
	}

	certificates := []certificate{
		{"kubelet", "system:node:" + n.Name, []string{"system:nodes"}, nil},
		{"proxy", "system:kube-proxy", nil, nil},
		{"serving", "system:node:" + n.Name, []string{"system:nodes"}, []string{n.Name, n.Addr.String()}},
	}

	switch c.Network {
	case Blocks:
		files[blockFile] = n.Pods[0].String()
	case Flannel:
		files["flannel.json"] = flannelConfig(c)
	}

	for _, program := range Programs(c.Network, c.Policies) {
		files[program+".kubeconfig"] = nodeKubeconfig(server, program)
		certificates = append(certificates, certificate{program, program, []string{"system:masters"}, nil})
	}

	for _, want := range certificates {
		cert, key, err := plane.Issue(want.name, want.groups, want.hosts)
		if err != nil {
			return nil, fmt.Errorf("issue certificate for %s: %w", want.name, err)
		}
		files["pki/"+want.file+".crt"] = string(cert)
		files["pki/"+want.file+".key"] = string(key)
	}

	return files, nil
}

// serverURL returns the URL at which the nodes reach the API server.
func serverURL(c ClusterPlan, admin *rest.Config) (string, error) {
	u, err := url.Parse(admin.Host)
	if err != nil {
		return "", fmt.Errorf("address of the API server of %s: %w", c.Name, err)
	}
	port := u.Port()
	if _, err := strconv.ParseUint(port, 10, 16); err != nil {
		return "", fmt.Errorf("address of the API server of %s: %q has no port", c.Name, admin.Host)
	}
	return "https://" + net.JoinHostPort(c.APIServer.String(), port), nil
}

// apiRelay returns the component that listens for the API server at its advertised address. To the cluster's network, it
// is an API server on that node.
func apiRelay(c ClusterPlan, admin *rest.Config) (nodespec.Component, error) {
	u, err := url.Parse(admin.Host)
	if err != nil {
		return nodespec.Component{}, fmt.Errorf("address of the API server of %s: %w", c.Name, err)
	}

	return nodespec.Component{Name: "api-relay", After: nodespec.PhaseAPI, Args: []string{
		filepath.Join(helpersInNode, "nodeinit"), "relay",
		net.JoinHostPort(c.AdvertiseAddress().String(), u.Port()), net.JoinHostPort(c.APIServer.String(), u.Port()),
	}}, nil
}

func machineID(dir string) string {
	return fmt.Sprintf("%08x%08x%08x%08x\n", hash(dir), hash(dir+"1"), hash(dir+"2"), hash(dir+"3"))
}

func routerDir(dir string) string     { return filepath.Join(dir, "router") }
func nodeDir(dir, node string) string { return filepath.Join(dir, "node-"+node) }

func (s state) write() error {
	data, err := json.MarshalIndent(s, "", "  ")
	if err != nil {
		return fmt.Errorf("encode state of the nodes: %w", err)
	}
	if err := replaceFile(filepath.Join(s.Config.Dir, stateFile), data); err != nil {
		return fmt.Errorf("write state of the nodes: %w", err)
	}
	return nil
}

func readState(dir string) (s state, err error) {
	data, err := os.ReadFile(filepath.Join(dir, stateFile))
	if errors.Is(err, fs.ErrNotExist) {
		return s, fmt.Errorf("open real nodes in %s: %w", dir, ErrNotRunning)
	}
	if err != nil {
		return s, fmt.Errorf("open real nodes: %w", err)
	}
	if err := json.Unmarshal(data, &s); err != nil {
		return s, fmt.Errorf("open real nodes: parse %s: %w", stateFile, err)
	}

	return s, nil
}

// replaceFile writes a file atomically, because other processes may read it at any time.
func replaceFile(name string, data []byte) error {
	if err := os.WriteFile(name+".new", data, 0o600); err != nil {
		return err
	}
	return os.Rename(name+".new", name)
}
