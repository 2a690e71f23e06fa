//go:build linux

// Command hung measures how much a peer whose API server hangs slows down pods for another peer. It runs in the lab and
// alternates between rounds with and without the hang.
//
//	make bench-hung
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/kubernetes"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	namespace   = "shop"
	home        = "east"
	healthyPeer = "west"
	hungPeer    = "south"

	// maxRatio is the target for the ratio of the startup times with and without a hung peer.
	maxRatio = 1.1
	// stepTimeout limits each wait.
	stepTimeout = 5 * time.Minute
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "bench hung:", err)
		os.Exit(1)
	}
}

// testbed is a consumer with two peers.
type testbed struct {
	home, hung kubernetes.Interface
	pods       int
}

func run(ctx context.Context, args []string) (err error) {
	f := flag.NewFlagSet("hung", flag.ContinueOnError)
	pods := f.Int("n", 300, "number of pods per peer")
	rounds := f.Int("rounds", 5, "number of measurements per case")
	if err := f.Parse(args); err != nil {
		return err
	}

	clusters := append(lab.DefaultClusters(4), lab.ClusterOptions{Name: hungPeer, Simulated: []lab.NodeGroup{{Count: 4}}})
	l, err := lab.Up(ctx, lab.Options{Clusters: clusters, Progress: os.Stderr})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, l.Down(context.WithoutCancel(ctx))) }()

	b := &testbed{pods: *pods}
	if err := b.setUp(ctx, l); err != nil {
		return err
	}
	return b.measure(ctx, *rounds)
}

// setUp peers the clusters and creates a namespace with offloading enabled.
func (b *testbed) setUp(ctx context.Context, l *lab.Lab) (err error) {
	if err := l.StartSpillway(ctx, lab.SpillwayOptions{}); err != nil {
		return err
	}
	if b.home, err = kubernetes.NewForConfig(l.Cluster(home).Config()); err != nil {
		return err
	}
	if b.hung, err = kubernetes.NewForConfig(l.Cluster(hungPeer).Config()); err != nil {
		return err
	}

	dir, err := lab.BuildSpillway(ctx, os.Stderr)
	if err != nil {
		return err
	}

	for _, peer := range []string{healthyPeer, hungPeer} {
		out, err := exec.CommandContext(ctx, filepath.Join(dir, "spillway"), "peer", "--kubeconfig", l.Kubeconfig(), "--context", home, "--remote-context", peer).CombinedOutput()
		if err != nil {
			return fmt.Errorf("peer with %s: %w\n%s", peer, err, out)
		}
	}

	ns := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: namespace, Labels: map[string]string{v1alpha1.LabelOffload: v1alpha1.OffloadEnabled}}}
	_, err = b.home.CoreV1().Namespaces().Create(ctx, ns, metav1.CreateOptions{})
	return err
}

// measure alternates between runs with and without the hung peer, and prints the ratio of the medians.
func (b *testbed) measure(ctx context.Context, rounds int) error {
	var baseline, withHungPeer []time.Duration
	for round := range rounds + 1 {
		baselineTime, err := b.measureStartup(ctx)
		if err != nil {
			return err
		}

		hungTime, err := b.measureStartupWithHungPeer(ctx)
		if err != nil {
			return err
		}
		if round > 0 { // the first round is a warm-up
			baseline = append(baseline, baselineTime)
			withHungPeer = append(withHungPeer, hungTime)
		}
	}

	slices.Sort(baseline)
	slices.Sort(withHungPeer)
	ratio := withHungPeer[rounds/2].Seconds() / baseline[rounds/2].Seconds()
	status := "met"
	if ratio > maxRatio {
		status = "missed"
	}

	fmt.Printf("%d pods for a healthy peer, Ready after (median of %d): %s; while %d for another hang: %s\n", b.pods, rounds,
		baseline[rounds/2].Round(time.Millisecond), b.pods, withHungPeer[rounds/2].Round(time.Millisecond))
	fmt.Printf("ratio %.2f   target: at most %.2f   %s\n", ratio, maxRatio, status)
	return nil
}

func (b *testbed) measureStartupWithHungPeer(ctx context.Context) (elapsed time.Duration, err error) {
	stop, err := framework.HangPods(ctx, b.hung)
	defer func() { err = errors.Join(err, stop()) }()
	if err != nil {
		return 0, err
	}
	if err := b.deploy(ctx, hungPeer); err != nil {
		return 0, err
	}
	if err := b.waitForDeployment(ctx, hungPeer, func(d *appsv1.Deployment) bool { return int(d.Status.Replicas) == b.pods }); err != nil {
		return 0, err
	}
	if elapsed, err = b.measureStartup(ctx); err != nil {
		return 0, err
	}

	return elapsed, b.deleteDeployment(ctx, hungPeer)
}

// measureStartup returns the time until all pods for the healthy peer are Ready. It deletes them before it returns.
func (b *testbed) measureStartup(ctx context.Context) (time.Duration, error) {
	start := time.Now()
	if err := b.deploy(ctx, healthyPeer); err != nil {
		return 0, err
	}
	if err := b.waitForDeployment(ctx, healthyPeer, func(d *appsv1.Deployment) bool { return int(d.Status.ReadyReplicas) == b.pods }); err != nil {
		return 0, err
	}
	return time.Since(start), b.deleteDeployment(ctx, healthyPeer)
}

func (b *testbed) deploy(ctx context.Context, peer string) error {
	replicas := int32(b.pods)
	labels := map[string]string{"to": peer}
	_, err := b.home.AppsV1().Deployments(namespace).Create(ctx, &appsv1.Deployment{
		ObjectMeta: metav1.ObjectMeta{Name: peer},
		Spec: appsv1.DeploymentSpec{Replicas: &replicas, Selector: &metav1.LabelSelector{MatchLabels: labels}, Template: corev1.PodTemplateSpec{
			ObjectMeta: metav1.ObjectMeta{Labels: labels},
			Spec: corev1.PodSpec{
				NodeSelector: map[string]string{v1alpha1.LabelPeer: peer},
				Tolerations:  []corev1.Toleration{{Key: v1alpha1.TaintVirtualNode, Operator: corev1.TolerationOpExists}},
				Containers:   []corev1.Container{{Name: "app", Image: "registry.k8s.io/pause:3.10"}},
			},
		}},
	}, metav1.CreateOptions{})
	return err
}

func (b *testbed) waitForDeployment(ctx context.Context, name string, condition func(*appsv1.Deployment) bool) error {
	return wait.PollUntilContextTimeout(ctx, 20*time.Millisecond, stepTimeout, true, func(ctx context.Context) (bool, error) {
		d, err := b.home.AppsV1().Deployments(namespace).Get(ctx, name, metav1.GetOptions{})
		return err == nil && condition(d), err
	})
}

// deleteDeployment deletes a Deployment and waits until its pods are gone. Pods whose twins were never created go at
// once.
func (b *testbed) deleteDeployment(ctx context.Context, name string) error {
	background := metav1.DeletePropagationBackground
	if err := b.home.AppsV1().Deployments(namespace).Delete(ctx, name, metav1.DeleteOptions{PropagationPolicy: &background}); err != nil {
		return err
	}
	return wait.PollUntilContextTimeout(ctx, 50*time.Millisecond, stepTimeout, true, func(ctx context.Context) (bool, error) {
		pods, err := b.home.CoreV1().Pods(namespace).List(ctx, metav1.ListOptions{LabelSelector: "to=" + name})
		return err == nil && len(pods.Items) == 0, err
	})
}
