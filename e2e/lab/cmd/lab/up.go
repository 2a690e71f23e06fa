//go:build linux

package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/e2e/lab/realnode"
)

// allClusters is the value of --karpenter without an argument. It is not a valid cluster name.
const allClusters = "*"

// upOptions are the flags of up.
type upOptions struct {
	name     string
	clusters []string
	nodes    int
	real     int
	networks []string // pod networks of the real nodes: one for all clusters, or one per cluster
	policies bool
	storage  bool
	database bool
	proxy    string   // kube-proxy mode
	versions []string // Kubernetes versions: one for all clusters, or one per cluster

	statusInterval time.Duration

	cpu, memory, pods string
	labels, taints    []string

	audit     bool
	profiling bool
	metrics   bool
	karpenter []string // names of clusters, or allClusters
	spillway  bool
	tunnel    bool
	inCluster bool
	cloud     bool
}

func upCommand() *cobra.Command {
	var o upOptions
	cmd := &cobra.Command{
		Use:   "up",
		Short: "Start clusters and leave them running",
		Example: `  lab up                                         # east and west with 2 simulated nodes each
  lab up --name big --clusters a,b,c --nodes 100
  lab up --cpu 8 --memory 32Gi --label pool=gpu --taint gpu=yes:NoSchedule
  lab up --nodes 1 --cpu 2 --karpenter           # nodes come and go with the pods
  sudo lab up --nodes 0 --real 2                 # real nodes: pods are processes
  sudo lab up --nodes 0 --real 2 --network blocks,flat   # pods of east have addresses as with Calico, those of west as on EKS
  lab up --kubernetes 1.34,1.37                  # east is older than west
  sudo lab up --real 2 --spillway --in-cluster   # and Spillway runs in pods, as users install it
  sudo lab up --cloud                            # home behind NAT, and a cloud with private nodes`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if o.cloud {
				var err error
				if o, err = o.withCloudDefaults(cmd.Flags().Changed); err != nil {
					return err
				}
			}
			if o.inCluster && o.spillway && !cmd.Flags().Changed("nodes") {
				o.nodes = 0
			}
			return up(cmd.Context(), cmd.OutOrStdout(), cmd.ErrOrStderr(), o)
		},
	}

	f := cmd.Flags()
	f.StringVar(&o.name, "name", "demo", "name of the lab")
	f.StringSliceVar(&o.clusters, "clusters", []string{"east", "west"}, "names of the clusters")
	f.IntVar(&o.nodes, "nodes", 2, "simulated nodes per cluster; none where Spillway runs in pods")
	f.IntVar(&o.real, "real", 0, "real nodes per cluster (needs root)")
	f.StringSliceVar(&o.networks, "network", []string{string(realnode.Bridge)},
		"pod network of the real nodes, one for all clusters or one per cluster: bridge\n"+
			"(addresses from the nodes' podCIDRs), blocks (as Calico), pools (as Cilium), flat (as the VPC CNI of EKS) or flannel (Flannel itself, with vxlan)")
	f.BoolVar(&o.policies, "policies", false, "real nodes enforce NetworkPolicies on packets")
	f.BoolVar(&o.storage, "storage", false,
		"install a CSI driver for the real nodes, with the StorageClasses disk (default), fixed, xfs and shared")
	f.DurationVar(&o.statusInterval, "status-interval", 0,
		"how often real kubelets check their Node's status, which mounting and detaching a volume wait for (default 10s)")
	f.BoolVar(&o.database, "database", false, "real nodes have the image "+realnode.DatabaseImage+", with this machine's PostgreSQL")
	f.StringVar(&o.proxy, "kube-proxy", string(realnode.IPTables), "mode of kube-proxy on the real nodes: iptables or nftables")
	f.StringSliceVar(&o.versions, "kubernetes", nil,
		"version of Kubernetes, such as 1.34 or 1.34.4, one for all clusters or one per cluster. Any version but\n"+
			"the default has to be built or downloaded first")
	f.StringVar(&o.cpu, "cpu", "32", "CPUs of a simulated node")
	f.StringVar(&o.memory, "memory", "128Gi", "memory of a simulated node")
	f.StringVar(&o.pods, "pods", "250", "pod capacity of a simulated node")
	f.StringArrayVar(&o.labels, "label", nil, "label KEY=VALUE of the simulated nodes (repeatable)")
	f.StringArrayVar(&o.taints, "taint", nil, "taint KEY=VALUE:EFFECT of the simulated nodes (repeatable)")
	f.BoolVar(&o.audit, "audit", false, "count API requests by client, too (costs some CPU)")
	f.BoolVar(&o.profiling, "profiling", false, "API servers and controller managers serve /debug/pprof to the administrator")
	f.BoolVar(&o.metrics, "metrics", false, "run metrics-server beside each cluster (kubectl top, autoscalers)")
	f.StringSliceVar(&o.karpenter, "karpenter", nil,
		"run Karpenter beside each cluster, or beside those named; its NodePool default adds and removes simulated nodes")

	f.Lookup("karpenter").NoOptDefVal = allClusters
	f.BoolVar(&o.spillway, "spillway", false, "build spillwayd from this checkout and run it in each cluster")
	f.BoolVar(&o.tunnel, "tunnel", false,
		"with --spillway: make real nodes gateways, with an agent on each, so that pods of peered clusters reach each other")
	f.BoolVar(&o.inCluster, "in-cluster", false,
		"real nodes have the image of spillwayd from this checkout, and API servers reach pods; with --spillway it is installed there, with agents on the nodes")
	f.BoolVar(&o.cloud, "cloud", false,
		"imitate a first installation: home is behind NAT, and cloud has private nodes in a VPC, a filter between them and UDP load balancers.\n"+
			"It implies --in-cluster --nodes 0 --real 2 --storage --karpenter=cloud; home has one real node less")
	return cmd
}

// serveRequest is the input that `lab up` passes to the process that will own the lab.
type serveRequest struct {
	Options  lab.Options
	Spillway bool
	Tunnel   bool
	Database bool
}

// validate checks that the flags are consistent.
func (o upOptions) validate(isRoot bool) error {
	hasRealNodes := o.real > 0 && isRoot
	networks := len(o.networks)
	versions := len(o.versions)
	switch {
	case o.cloud && !hasRealNodes:
		return errors.New("--cloud needs real nodes: run as root")
	case o.inCluster && !hasRealNodes:
		return errors.New("--in-cluster needs real nodes: run as root, with --real 1 or more")
	case o.database && !hasRealNodes:
		return errors.New("--database needs real nodes: run as root, with --real 1 or more")
	case o.inCluster && o.spillway && o.nodes > 0:
		return errors.New("--spillway --in-cluster needs --nodes 0: on simulated nodes the pods of Spillway would only seem to run")
	case networks > 1 && networks != len(o.clusters):
		return fmt.Errorf("--network has %d kinds for %d clusters: specify one for all, or one per cluster", networks, len(o.clusters))
	case versions > 1 && versions != len(o.clusters):
		return fmt.Errorf("--kubernetes has %d versions for %d clusters: specify one for all, or one per cluster", versions, len(o.clusters))
	}

	for _, name := range o.karpenter {
		if name != allClusters && !slices.Contains(o.clusters, name) {
			return fmt.Errorf("--karpenter names the cluster %q, which is not in --clusters", name)
		}
	}
	return nil
}

// labOptions converts the flags to lab.Options. Without root it replaces real nodes with simulated ones and returns a
// warning about that.
func (o upOptions) labOptions(isRoot bool) (lab.Options, string, error) {
	opts := lab.Options{Name: o.name, Audit: o.audit, Profiling: o.profiling, Serve: true, InCluster: o.inCluster}
	warning := ""
	if err := o.validate(isRoot); err != nil {
		return opts, "", err
	}

	if o.real > 0 && !isRoot {
		warning = fmt.Sprintf("Real nodes need root. You get simulated nodes instead (%d per cluster): the API servers and the\n"+
			"scheduler are real, the pods are not processes. For real nodes run: sudo lab up --real %d\n", o.real, o.real)
		o.nodes = o.nodes + o.real
		o.real = 0
	}

	group, err := o.nodeGroup()
	if err != nil {
		return opts, "", err
	}

	for i, name := range o.clusters {
		c := lab.ClusterOptions{Name: name, Simulated: []lab.NodeGroup{group}, Real: o.real, Metrics: o.metrics}
		c.Karpenter = slices.Contains(o.karpenter, name) || slices.Contains(o.karpenter, allClusters)
		if len(o.networks) > 0 && warning == "" { // simulated nodes have no pod network
			c.Network = realnode.Network(o.networks[i%len(o.networks)])
		}
		if len(o.versions) > 0 {
			c.Kubernetes = o.versions[i%len(o.versions)]
		}

		c.KubeProxy = realnode.ProxyMode(o.proxy)
		c.StatusInterval = o.statusInterval
		c.Policies = o.policies && warning == ""
		c.Storage = o.storage && warning == ""
		opts.Clusters = append(opts.Clusters, c)
	}

	if o.cloud {
		placeInSites(opts.Clusters)
	}
	return opts, warning, nil
}

func (o upOptions) nodeGroup() (lab.NodeGroup, error) {
	g := lab.NodeGroup{Count: o.nodes, Capacity: corev1.ResourceList{}, Labels: map[string]string{}}
	for name, value := range map[corev1.ResourceName]string{
		corev1.ResourceCPU: o.cpu, corev1.ResourceMemory: o.memory, corev1.ResourcePods: o.pods,
	} {
		q, err := resource.ParseQuantity(value)
		if err != nil {
			return g, fmt.Errorf("--%s %q is not a quantity such as 8 or 32Gi", name, value)
		}
		g.Capacity[name] = q
	}

	for _, l := range o.labels {
		key, value, ok := strings.Cut(l, "=")
		if !ok || key == "" {
			return g, fmt.Errorf("--label %q: write KEY=VALUE", l)
		}
		g.Labels[key] = value
	}

	for _, t := range o.taints {
		taint, err := parseTaint(t)
		if err != nil {
			return g, err
		}
		g.Taints = append(g.Taints, taint)
	}
	return g, nil
}

func parseTaint(s string) (corev1.Taint, error) {
	kv, effect, ok := strings.Cut(s, ":")
	key, value, _ := strings.Cut(kv, "=")
	switch e := corev1.TaintEffect(effect); e {
	case corev1.TaintEffectNoSchedule, corev1.TaintEffectPreferNoSchedule, corev1.TaintEffectNoExecute:
		if ok && key != "" {
			return corev1.Taint{Key: key, Value: value, Effect: e}, nil
		}
	}
	return corev1.Taint{}, fmt.Errorf("--taint %q: write KEY=VALUE:EFFECT with effect NoSchedule, PreferNoSchedule or NoExecute", s)
}

// up starts the lab's owner process in the background and waits until the lab is ready.
func up(ctx context.Context, out, progress io.Writer, o upOptions) error {
	opts, warning, err := o.labOptions(os.Geteuid() == 0)
	if err != nil {
		return err
	}

	fmt.Fprint(progress, warning)
	if _, err := lab.ReadState(o.name); err == nil && lab.IsAlive(o.name) {
		return fmt.Errorf("lab %s is already running: stop it with `lab down %s`, or choose another --name", o.name, o.name)
	}

	start := time.Now()
	if err := startOwner(ctx, progress, serveRequest{opts, o.spillway, o.tunnel, o.database}); err != nil {
		return err
	}

	state, err := lab.ReadState(o.name)
	if err != nil {
		return err
	}

	fmt.Fprintf(progress, "ready after %.1f s\n", time.Since(start).Seconds())
	return printQuickStart(out, state)
}

// startupMessage is one line from the owner process: progress, readiness or an error.
type startupMessage struct {
	Progress string `json:",omitempty"`
	Ready    bool   `json:",omitempty"`
	Error    string `json:",omitempty"`
}

// startOwner starts `lab serve` in a new session and relays its progress until the lab is ready. The child reads the
// request from stdin and writes messages to messagesFD.
func startOwner(ctx context.Context, progress io.Writer, request serveRequest) error {
	input, err := json.Marshal(request)
	if err != nil {
		return err
	}

	r, w, err := os.Pipe()
	if err != nil {
		return err
	}
	defer r.Close()

	cmd := exec.Command("/proc/self/exe")
	cmd.Args = []string{"lab", "serve"}
	cmd.Stdin = strings.NewReader(string(input))
	cmd.ExtraFiles = []*os.File{w}
	cmd.Dir = "/"
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	err = cmd.Start()
	_ = w.Close()
	if err != nil {
		return fmt.Errorf("start the lab's owner: %w", err)
	}

	// Ctrl-C reaches only this process. Forward it, and keep reading until the owner has cleaned up.
	stop := context.AfterFunc(ctx, func() {
		fmt.Fprintln(progress, "interrupted: stopping the lab")
		_ = cmd.Process.Signal(syscall.SIGTERM)
	})
	defer stop()

	lines := bufio.NewScanner(r)
	lines.Buffer(nil, 1<<20)
	for lines.Scan() {
		var m startupMessage
		if err := json.Unmarshal(lines.Bytes(), &m); err != nil {
			return fmt.Errorf("read from the lab's owner: %w", err)
		}

		switch {
		case m.Ready:
			return nil
		case m.Error != "":
			_ = cmd.Wait()
			return errors.New(m.Error)
		default:
			fmt.Fprint(progress, m.Progress)
		}
	}

	return fmt.Errorf("the lab's owner exited unexpectedly (%w): is the machine out of memory?", cmd.Wait())
}

func printQuickStart(out io.Writer, s lab.State) error {
	kubeconfig := filepath.Join(lab.Dir(s.Name), "kubeconfig")
	var names, direct []string
	for _, c := range s.Clusters {
		names = append(names, c.Name)
		direct = append(direct, c.Name+"-direct")
	}
	first := names[0]
	last := names[len(names)-1]
	_, err := fmt.Fprintf(out, `
kubeconfig  %s
contexts    %s: through a proxy that can be cut and slowed
            %s: straight to the API servers
logs        %s

  export KUBECONFIG=%s
  lab kubectl --context %s get nodes     (or any kubectl)
  lab status
  lab slow %s --rtt 50ms;  lab cut %s;  lab restore %s
  lab requests %s
  lab down %s
`, kubeconfig, strings.Join(names, ", "), strings.Join(direct, ", "), filepath.Join(lab.Dir(s.Name), "log"),
		kubeconfig, first, last, last, last, first, s.Name)
	return err
}
