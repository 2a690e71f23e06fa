//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/spillway-dev/spillway/e2e/demo/compile"
	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/e2e/lab/gobuild"
	"github.com/spillway-dev/spillway/e2e/lab/realnode"
)

// The cluster home is the consumer, and cloud is the provider.
const (
	home  = "home"
	cloud = "cloud"
	// virtualNode is the node that represents cloud in the home cluster.
	virtualNode = "spillway-" + cloud
	// nodesPerCluster excludes virtual nodes.
	nodesPerCluster = 2
	// keptLabName is the name of the lab that KEEP=1 leaves running.
	keptLabName = "demo"
	// progressInterval is how often the demo reports that the clusters are still starting.
	progressInterval = 15 * time.Second
)

// demo holds the state of one run.
type demo struct {
	out             *printer
	keep, simulated bool
	prebuilt        bool // launched by e2e/demo/start, which has already built the lab binary

	root        string // root of the checkout
	name        string // name of the current lab; empty before the first stage
	realNodes   bool
	basicsShown bool // basicSteps already ran on simulated nodes

	kubectl    string // path of the binary
	background *backgroundBuild
	kubeconfig string
	clusters   map[string]*cluster
}

// cluster holds an administrator's clients for one cluster.
type cluster struct {
	name   string
	config *rest.Config
	kube   kubernetes.Interface
	before inventory // objects that existed before peering
}

// prepare chooses the stages for this host and builds the binaries for the first one.
func (d *demo) prepare(ctx context.Context) ([]stage, error) {
	out, err := exec.CommandContext(ctx, "go", "env", "GOMOD").Output()
	if err != nil || strings.TrimSpace(string(out)) == os.DevNull {
		return nil, errors.New("not a Spillway checkout: run make demo in one")
	}

	d.root = filepath.Dir(strings.TrimSpace(string(out)))
	if _, err := lab.ReadState(keptLabName); d.keep && err == nil && lab.IsAlive(keptLabName) {
		return nil, errors.New("the clusters of an earlier make demo KEEP=1 are still running: remove them with make lab-down, then try again")
	}

	host := d.inspectHost(ctx)
	stages, why := host.stages()
	d.out.line("%s", why)
	if err := d.build(ctx, stages[0].realNodes); err != nil {
		return nil, err
	}
	if len(stages) > 1 {
		d.background = d.startBackgroundBuild(ctx, host.unbuilt)
	}
	return stages, nil
}

// inspectHost checks whether this host can run real nodes.
func (d *demo) inspectHost(ctx context.Context) hostInfo {
	f := hostInfo{simulated: d.simulated, root: os.Geteuid() == 0}
	if f.simulated || !f.root {
		return f
	}

	f.missing = realnode.Preflight()
	if !useDownloads() { // downloads finish before kwok, which has no release binary, is compiled
		f.unbuilt = unbuiltBinaries(ctx, realNodeBinaries())
	}
	if _, err := exec.LookPath("gcc"); err != nil && slices.Contains(f.unbuilt, "runc") {
		f.missing = append(f.missing, "real nodes need the program runc, which is built with a C compiler: apt-get install gcc libc6-dev")
	}
	return f
}

// startClusters starts the clusters in a separate process, so that they can outlive the demo.
func (d *demo) startClusters(ctx context.Context) error {
	progress := d.out.output()
	last := ""
	show := progress.onLine
	progress.onLine = func(line string) {
		last = line
		show(line)
	}

	up := exec.CommandContext(ctx, d.binPath("lab"), d.labUpArgs()...)
	up.Stderr = progress
	up.Env = gobuild.EnvWithGC(false) // share the build cache with the demo's other builds
	up.Cancel = func() error { return up.Process.Signal(syscall.SIGTERM) }
	up.WaitDelay = time.Minute

	start := time.Now()
	stop := compile.Every(progressInterval, func() { show(fmt.Sprintf("still starting, %s", formatDuration(time.Since(start)))) })
	err := up.Run()
	stop()
	progress.Close()
	if err != nil {
		return fmt.Errorf("the clusters did not start: %s (%w)", strings.TrimPrefix(last, "lab: "), err)
	}

	d.kubeconfig = filepath.Join(lab.Dir(d.name), "kubeconfig")
	d.clusters = map[string]*cluster{}
	for _, name := range []string{home, cloud} {
		if d.clusters[name], err = openCluster(d.kubeconfig, name); err != nil {
			return err
		}
	}
	return nil
}

// labUpArgs returns the arguments of `lab up` for the current stage.
func (d *demo) labUpArgs() []string {
	args := []string{"up", "--name", d.name, "--clusters", home + "," + cloud}
	if d.realNodes {
		if len(missingForDatabase()) == 0 {
			args = append(args, "--storage", "--database", "--status-interval", "1s")
		}
		// the install step installs Spillway
		return append(args, "--in-cluster", "--nodes", "0", "--real", fmt.Sprint(nodesPerCluster))
	}
	return append(args, "--spillway", "--nodes", fmt.Sprint(nodesPerCluster))
}

func openCluster(kubeconfig, name string) (*cluster, error) {
	config, err := clientcmd.NewNonInteractiveDeferredLoadingClientConfig(
		&clientcmd.ClientConfigLoadingRules{ExplicitPath: kubeconfig}, &clientcmd.ConfigOverrides{CurrentContext: name}).ClientConfig()
	if err != nil {
		return nil, fmt.Errorf("read the kubeconfig: %w", err)
	}

	config.QPS = -1
	config.WarningHandler = rest.NoWarnings{}
	kube, err := kubernetes.NewForConfig(config)
	if err != nil {
		return nil, fmt.Errorf("create client for %s: %w", name, err)
	}
	return &cluster{name: name, config: config, kube: kube}, nil
}

// tearDown deletes the clusters, even if they have only partly started.
func (d *demo) tearDown(ctx context.Context) error {
	if d.name == "" {
		return nil
	}
	if _, err := lab.ReadState(d.name); errors.Is(err, lab.ErrNotFound) {
		return nil
	}

	d.out.line("\nRemoving the clusters …")
	if err := lab.DownNamed(ctx, d.name, true); err != nil {
		err = fmt.Errorf("remove the clusters: %w (make lab-down tries again)", err)
		d.out.failed(err)
		return err
	}
	return nil
}

// saveLogs copies the clusters' logs to a temporary directory before teardown.
func (d *demo) saveLogs() {
	if d.name == "" {
		return
	}

	to, err := os.MkdirTemp("", "spillway-demo-logs-")
	if err == nil {
		err = lab.CopyLogs(d.name, to)
		d.out.line("     The logs of the control planes, the nodes and their pods, including spillwayd, are in %s.", to)
	}
	if err != nil {
		d.out.line("     Some logs could not be saved: %v", err)
	}
}

// runCommand prints a command, runs it and prints its output.
func (d *demo) runCommand(ctx context.Context, argv ...string) error {
	return d.runCommandWithInput(ctx, "", argv...)
}

// runCommandWithInput is like runCommand, but passes input on stdin.
func (d *demo) runCommandWithInput(ctx context.Context, input string, argv ...string) error {
	d.out.command(argv)
	program := d.kubectl
	if argv[0] != "kubectl" {
		program = d.binPath(argv[0])
	}

	out := d.out.output()
	defer out.Close()

	cmd := exec.CommandContext(ctx, program, argv[1:]...)
	cmd.Env = append(os.Environ(), "KUBECONFIG="+d.kubeconfig)
	cmd.Stdin = strings.NewReader(input)
	cmd.Stdout = out
	cmd.Stderr = out
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("%s failed: %w", strings.Join(argv[:2], " "), err)
	}
	return nil
}

// printNextSteps prints commands to try on the clusters that KEEP=1 leaves running.
func (d *demo) printNextSteps() {
	kubectlCommand := kubectl
	if _, err := exec.LookPath(kubectl); err != nil {
		if err := os.Symlink(d.kubectl, d.binPath(kubectl)); err != nil && !errors.Is(err, os.ErrExist) {
			kubectlCommand = d.kubectl
		}
	}
	d.out.line("%s", nextSteps(d.kubeconfig, filepath.Join(d.root, "bin"), kubectlCommand))
}

func nextSteps(kubeconfig, binDir, kubectlCommand string) string {
	return fmt.Sprintf(`
The clusters stay, unpeered, with the Deployment shop/web at home. In a shell:

  export KUBECONFIG=%s PATH=%s:$PATH

  spillway dashboard --context home &                                 # shows what follows, live in your browser
  spillway peer --context home --remote-context cloud
  %[3]s --context home patch peering cloud --type=merge -p '%[4]s'
  %[3]s --context home get nodes
  %[3]s --context home -n shop scale deployment/web --replicas=30
  %[3]s --context home -n shop get pods -o wide
  %[3]s --context cloud get pods -A -l spillway.dev/origin -o wide      # the twins
  spillway status --context home
  spillway cost --context home
  lab slow cloud --rtt 200ms; lab cut cloud; lab restore cloud        # the link to the cloud's API server
  spillway unpeer cloud --context home

The contexts are home and cloud. Remove everything with: make lab-down`, kubeconfig, binDir, kubectlCommand, pricesPatch)
}
