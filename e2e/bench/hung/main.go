//go:build linux

// Program hung measures what a peer whose API server hangs costs pods for another peer: in the lab, by turns with it and without.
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
	namespace = "shop"
	home      = "east"
	well      = "west"
	hangs     = "south"

	// most is the target for the ratio of the times with and without a peer that hangs.
	most = 1.1
	// endless is how long a step may take before the program gives up.
	endless = 5 * time.Minute
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "bench hung:", err)
		os.Exit(1)
	}
}

// bed is the consumer of two peers.
type bed struct {
	home, hung kubernetes.Interface
	pods       int
}

func run(ctx context.Context, args []string) (err error) {
	f := flag.NewFlagSet("hung", flag.ContinueOnError)
	pods := f.Int("n", 300, "pods for each peer")
	rounds := f.Int("rounds", 5, "how often each is measured")
	if err := f.Parse(args); err != nil {
		return err
	}
	clusters := append(lab.DefaultClusters(4), lab.ClusterOptions{Name: hangs, Simulated: []lab.NodeGroup{{Count: 4}}})
	l, err := lab.Up(ctx, lab.Options{Clusters: clusters, Progress: os.Stderr})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, l.Down(context.WithoutCancel(ctx))) }()
	b := &bed{pods: *pods}
	if err := b.open(ctx, l); err != nil {
		return err
	}
	return b.measure(ctx, *rounds)
}

// open peers the clusters and has a namespace whose pods may leave.
func (b *bed) open(ctx context.Context, l *lab.Lab) (err error) {
	if err := l.StartSpillway(ctx, lab.SpillwayOptions{}); err != nil {
		return err
	}
	if b.home, err = kubernetes.NewForConfig(l.Cluster(home).Config()); err != nil {
		return err
	}
	if b.hung, err = kubernetes.NewForConfig(l.Cluster(hangs).Config()); err != nil {
		return err
	}
	dir, err := lab.Programs(ctx, os.Stderr)
	if err != nil {
		return err
	}
	for _, peer := range []string{well, hangs} {
		out, err := exec.CommandContext(ctx, filepath.Join(dir, "spillway"), "peer", "--kubeconfig", l.Kubeconfig(), "--context", home, "--remote-context", peer).CombinedOutput()
		if err != nil {
			return fmt.Errorf("peer with %s: %w\n%s", peer, err, out)
		}
	}
	ns := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: namespace, Labels: map[string]string{v1alpha1.LabelOffload: v1alpha1.OffloadEnabled}}}
	_, err = b.home.CoreV1().Namespaces().Create(ctx, ns, metav1.CreateOptions{})
	return err
}

// measure takes turns and prints the ratio.
func (b *bed) measure(ctx context.Context, rounds int) error {
	var alone, beside []time.Duration
	for round := range rounds + 1 {
		one, err := b.start(ctx)
		if err != nil {
			return err
		}
		other, err := b.startBesideHung(ctx)
		if err != nil {
			return err
		}
		if round > 0 { // the first is to warm up
			alone, beside = append(alone, one), append(beside, other)
		}
	}
	slices.Sort(alone)
	slices.Sort(beside)
	ratio := beside[rounds/2].Seconds() / alone[rounds/2].Seconds()
	word := "met"
	if ratio > most {
		word = "missed"
	}
	fmt.Printf("%d pods for a healthy peer, Ready after (median of %d): %s; while %d for another hang: %s\n", b.pods, rounds,
		alone[rounds/2].Round(time.Millisecond), b.pods, beside[rounds/2].Round(time.Millisecond))
	fmt.Printf("ratio %.2f   target: at most %.2f   %s\n", ratio, most, word)
	return nil
}

func (b *bed) startBesideHung(ctx context.Context) (took time.Duration, err error) {
	stop, err := framework.HangPods(ctx, b.hung)
	defer func() { err = errors.Join(err, stop()) }()
	if err != nil {
		return 0, err
	}
	if err := b.deploy(ctx, hangs); err != nil {
		return 0, err
	}
	if err := b.until(ctx, hangs, func(d *appsv1.Deployment) bool { return int(d.Status.Replicas) == b.pods }); err != nil {
		return 0, err
	}
	if took, err = b.start(ctx); err != nil {
		return 0, err
	}
	return took, b.remove(ctx, hangs)
}

// start is how long it takes until all pods for the healthy peer are Ready. They are gone when it returns.
func (b *bed) start(ctx context.Context) (time.Duration, error) {
	began := time.Now()
	if err := b.deploy(ctx, well); err != nil {
		return 0, err
	}
	if err := b.until(ctx, well, func(d *appsv1.Deployment) bool { return int(d.Status.ReadyReplicas) == b.pods }); err != nil {
		return 0, err
	}
	return time.Since(began), b.remove(ctx, well)
}

func (b *bed) deploy(ctx context.Context, peer string) error {
	replicas, labels := int32(b.pods), map[string]string{"to": peer}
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

func (b *bed) until(ctx context.Context, name string, holds func(*appsv1.Deployment) bool) error {
	return wait.PollUntilContextTimeout(ctx, 20*time.Millisecond, endless, true, func(ctx context.Context) (bool, error) {
		d, err := b.home.AppsV1().Deployments(namespace).Get(ctx, name, metav1.GetOptions{})
		return err == nil && holds(d), err
	})
}

// remove deletes a Deployment with its pods, at once where their twins were never made.
func (b *bed) remove(ctx context.Context, name string) error {
	background := metav1.DeletePropagationBackground
	if err := b.home.AppsV1().Deployments(namespace).Delete(ctx, name, metav1.DeleteOptions{PropagationPolicy: &background}); err != nil {
		return err
	}
	return wait.PollUntilContextTimeout(ctx, 50*time.Millisecond, endless, true, func(ctx context.Context) (bool, error) {
		pods, err := b.home.CoreV1().Pods(namespace).List(ctx, metav1.ListOptions{LabelSelector: "to=" + name})
		return err == nil && len(pods.Items) == 0, err
	})
}
