//go:build linux

// Command services measures how long a Service in the home cluster takes to appear in the provider. It runs in the lab,
// with all features enabled.
//
//	make bench-services
//
// Latency is measured from just before the request that creates a Service's last object until a watch on the provider
// has reported all of its objects. Both clusters run on one machine.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/kubernetes"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	namespace    = "shop"
	setupTimeout = time.Minute
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "bench services:", err)
		os.Exit(1)
	}
}

type options struct {
	count, rate, largeCount int
}

func run(ctx context.Context, args []string) (err error) {
	f := flag.NewFlagSet("services", flag.ContinueOnError)
	var o options
	f.IntVar(&o.count, "count", 200, "number of Services to create sequentially, and again under load")
	f.IntVar(&o.rate, "rate", 50, "Services created per second under load")
	f.IntVar(&o.largeCount, "many", 20, "Services of 1000 endpoints")
	if err := f.Parse(args); err != nil {
		return err
	}

	l, err := lab.Up(ctx, lab.Options{Clusters: lab.DefaultClusters(1), Progress: os.Stderr})
	if err != nil {
		return err
	}
	defer func() {
		e := l.Down(context.WithoutCancel(ctx))
		if err == nil {
			err = e
		}
	}()

	b, err := newTestbed(ctx, l)
	if err != nil {
		return err
	}
	return b.measure(ctx, o)
}

// newTestbed peers the lab's two clusters and creates the offloaded namespace.
func newTestbed(ctx context.Context, l *lab.Lab) (*testbed, error) {
	if err := l.StartSpillway(ctx, lab.SpillwayOptions{}); err != nil {
		return nil, err
	}

	clusters := l.Clusters()
	home, err := kubernetes.NewForConfig(clusters[0].Config())
	if err != nil {
		return nil, err
	}

	peer, err := kubernetes.NewForConfig(clusters[1].Config())
	if err != nil {
		return nil, err
	}

	dir, err := lab.BuildSpillway(ctx, os.Stderr)
	if err != nil {
		return nil, err
	}

	out, err := exec.CommandContext(ctx, filepath.Join(dir, "spillway"), "peer", "--kubeconfig", l.Kubeconfig(), "--context", clusters[0].Name(), "--remote-context", clusters[1].Name()).CombinedOutput()
	if err != nil {
		return nil, fmt.Errorf("peer: %w\n%s", err, out)
	}

	ns := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: namespace, Labels: map[string]string{v1alpha1.LabelOffload: v1alpha1.OffloadEnabled}}}
	if _, err := home.CoreV1().Namespaces().Create(ctx, ns, metav1.CreateOptions{}); err != nil {
		return nil, err
	}

	b := &testbed{home: home, peer: peer}
	return b, b.waitReady(ctx)
}

// waitReady waits until the tenant namespace exists and a first Service has been reflected to it.
func (b *testbed) waitReady(ctx context.Context) error {
	err := wait.PollUntilContextTimeout(ctx, 50*time.Millisecond, setupTimeout, true, func(ctx context.Context) (bool, error) {
		list, err := b.peer.CoreV1().Namespaces().List(ctx, metav1.ListOptions{LabelSelector: v1alpha1.LabelTenant})
		if err != nil {
			return false, err
		}

		for _, ns := range list.Items {
			if ns.Annotations[v1alpha1.AnnotationOriginNamespace] == namespace {
				b.tenantNamespace = ns.Name
			}
		}
		return b.tenantNamespace != "", nil
	})
	if err != nil {
		return fmt.Errorf("wait for the tenant namespace: %w", err)
	}

	if err := b.startInformers(ctx); err != nil {
		return err
	}

	timeoutCtx, cancel := context.WithTimeout(ctx, setupTimeout)
	defer cancel()

	if _, err := b.measureService(timeoutCtx, "first", 1); err != nil {
		return fmt.Errorf("wait for the first Service to be reflected: %w", err)
	}
	return nil
}

func (b *testbed) measure(ctx context.Context, o options) error {
	sequential, err := b.measureSequential(ctx, "alone", o.count, 100)
	if err != nil {
		return err
	}

	loaded, err := b.measureUnderLoad(ctx, o)
	if err != nil {
		return err
	}

	large, err := b.measureSequential(ctx, "many", o.largeCount, 1000)
	if err != nil {
		return err
	}

	for _, row := range []struct {
		name  string
		got   time.Duration
		bound time.Duration
	}{
		{fmt.Sprintf("Service of 100 endpoints, median of %d", len(sequential)), percentile(sequential, 50), 20 * time.Millisecond},
		{fmt.Sprintf("the same, p99 while %d a second are made", o.rate), percentile(loaded, 99), 100 * time.Millisecond},
		{fmt.Sprintf("Service of 1000 endpoints, slowest of %d", len(large)), percentile(large, 100), 300 * time.Millisecond},
	} {
		verdict := "met"
		if row.got > row.bound {
			verdict = "missed"
		}
		fmt.Printf("%-50s %8s   target: at most %6s   %s\n", row.name, row.got.Round(100*time.Microsecond), row.bound, verdict)
	}

	fmt.Printf("under load: median %s, p90 %s, slowest %s\n", percentile(loaded, 50).Round(time.Millisecond), percentile(loaded, 90).Round(time.Millisecond), percentile(loaded, 100).Round(time.Millisecond))
	return nil
}

// percentile returns the given percentile of a sorted slice.
func percentile(sorted []time.Duration, percent int) time.Duration {
	return sorted[min(len(sorted)*percent/100, len(sorted)-1)]
}

func sorted(list []time.Duration) []time.Duration {
	slices.Sort(list)
	return list
}
