//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/e2e/load"
)

const (
	// client is the pod that sends requests to the cart Service during the migration. It also calls control, a pod at
	// home that it reaches without Spillway.
	client  = "client"
	control = "control"
	// requestRate is per second. At 200, the requests alone take most of a slow core, and queue up while pods start.
	requestRate = 50
	// secondsPerReport is the number of seconds of requests that one output line summarizes.
	secondsPerReport = 3
)

// checkTunnel runs spillway doctor to check pod connectivity between the clusters. The check is based on recent packet
// loss, so it may keep failing on a busy machine. That is not fatal, because later steps verify connectivity with real
// requests.
func (d *demo) checkTunnel(ctx context.Context) error {
	d.out.heading("The tunnel between the pod networks",
		"A WireGuard tunnel joins them, so that pods reach each other wherever they run. This command checks every hop.")
	argv := []string{"spillway", "doctor", cloud, "--context", home, "--remote-context", cloud}
	d.out.command(argv)
	var output []byte
	err := d.poll(ctx, func(ctx context.Context) (bool, error) {
		doctor := exec.CommandContext(ctx, d.binPath(argv[0]), argv[1:]...)
		doctor.Env = append(os.Environ(), "KUBECONFIG="+d.kubeconfig)
		var err error
		output, err = doctor.CombinedOutput()
		return err == nil, nil
	})

	out := d.out.output()
	_, _ = out.Write(output) // never fails
	out.Close()
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case err != nil:
		d.out.line("   The check failed %s. The requests below show what that means for pods.", err)
	default:
		d.out.ok("the way is open")
	}

	return nil
}

// migrate migrates the cart Deployment to cloud in steps, and then back.
func (d *demo) migrate(ctx context.Context) error {
	why := "This time all pods move: first one, then half of them, then the rest. After each step the pods must be Ready for 2 s, and each\n" +
		"old pod ends only when its successor is Ready.\n"
	if d.realNodes {
		why += fmt.Sprintf("Meanwhile a pod at home calls the Service %d times per second, each time with a new connection. As a control,\n"+
			"it also calls a pod at home that Spillway has nothing to do with.", requestRate)
	} else {
		why += "(With real nodes, requests would run meanwhile. Simulated pods cannot answer.)"
	}

	d.out.heading("Move a workload to the cloud, in steps", why)
	stats, stop, err := d.startLoad(ctx)
	if err != nil {
		return err
	}
	defer stop()

	if err := d.migrateTo(ctx, stats, cloud, "--steps", "10,50,100"); err != nil {
		return err
	}

	d.out.heading("And back", "The same way home, in one step, a few pods at a time.")
	if err := d.migrateTo(ctx, stats, "home"); err != nil {
		return err
	}

	stop()
	if d.realNodes { // before the Service, because the client waits for its last requests
		if err := d.runCommand(ctx, inShop("kubectl", "delete", "pod", client, control)...); err != nil {
			return err
		}
	}
	if err := d.runCommand(ctx, inShop("kubectl", "delete", "migrations.spillway.dev", "--all")...); err != nil {
		return err
	}
	return d.runCommand(ctx, inShop("kubectl", "delete", "deployment/"+cart, "service/"+cart)...)
}

// migrateTo migrates the cart Deployment, and verifies that its pods arrived and that no request failed.
func (d *demo) migrateTo(ctx context.Context, stats *requestStats, to string, flags ...string) error {
	start := time.Now()
	argv := []string{"spillway", "migrate", "deployment/" + cart, "-n", namespace, "--context", home, "--to", to, "--soak", "2s"}
	stats.setReporting(true)
	err := d.runCommand(ctx, append(argv, flags...)...)
	stats.setReporting(false)
	if err != nil {
		return err
	}

	inHome := cartPods
	inCloud := 0
	if to == cloud {
		inHome = 0
		inCloud = cartPods
	}
	if err := d.expectPlacement(ctx, cart, inHome, inCloud); err != nil {
		return err
	}
	if stats == nil {
		return nil
	}

	return d.expectNoFailedRequests(ctx, stats, start)
}

// expectNoFailedRequests waits for the statistics to catch up, then checks the requests since start.
func (d *demo) expectNoFailedRequests(ctx context.Context, stats *requestStats, start time.Time) error {
	now := time.Now()
	err := d.poll(ctx, func(context.Context) (bool, error) { return stats.tally.Settled().After(now), nil })
	if err != nil {
		return fmt.Errorf("the load generator stopped reporting: %w", err)
	}

	sum := stats.tally.Since(start)
	if err := checkRequests(sum); err != nil {
		return err
	}

	inHome, inCloud := countByCluster(sum.Nodes)
	d.out.ok("%d requests, %.0f per second, no error: %d answered at home, %d in the cloud; the slowest took %s",
		sum.OK, sum.Rate(), inHome, inCloud, sum.Slowest)
	if slow := sum.DescribeSlow(); slow != "" {
		d.out.line("   %s.", slow)
	}
	return nil
}

// checkRequests returns an error if a request failed, or stalled while the control did not. A slow request is no error.
func checkRequests(sum load.Summary) error {
	switch {
	case sum.Failed > 0 || sum.OK == 0:
		return fmt.Errorf("requests failed while pods moved: %s", sum)
	case len(sum.Stalled()) > 0:
		return fmt.Errorf("requests stalled while pods moved: %s", sum)
	}
	return nil
}

// countByCluster sums per-node response counts by cluster.
func countByCluster(nodes map[string]int) (inHome, inCloud int) {
	for node, n := range nodes {
		if strings.Contains(node, cloud) {
			inCloud += n
		} else {
			inHome += n
		}
	}
	return inHome, inCloud
}

// requestStats collects the results of the client's requests. It is nil on simulated nodes.
type requestStats struct {
	tally load.Collector

	mu        sync.Mutex // guards the fields below
	reporting bool
	pending   []load.Sample // not reported yet
}

// setReporting turns the periodic summary on or off.
func (r *requestStats) setReporting(on bool) {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.reporting = on
	r.pending = nil
}

// add records one second of results. While reporting is on, it returns a summary line every secondsPerReport calls.
// Otherwise it returns "".
func (r *requestStats) add(s load.Sample) string {
	r.mu.Lock()
	defer r.mu.Unlock()

	if !r.reporting {
		return ""
	}

	r.pending = append(r.pending, s)
	if len(r.pending) < secondsPerReport {
		return ""
	}

	line := rateLine(r.pending)
	r.pending = nil
	return line
}

// rateLine summarizes several seconds of requests.
func rateLine(seconds []load.Sample) string {
	ok := 0
	failed := 0
	inHome := 0
	inCloud := 0
	for _, s := range seconds {
		h, t := countByCluster(s.Nodes)
		ok = ok + s.OK
		failed = failed + s.Failed
		inHome = inHome + h
		inCloud = inCloud + t
	}

	return fmt.Sprintf("%3d requests/s, %d errors; answered at home %3d %%, in the cloud %3d %%",
		(ok+failed)/len(seconds), failed, percent(inHome, ok), percent(inCloud, ok))
}

func percent(part, total int) int {
	if total == 0 {
		return 0
	}
	return (100*part + total/2) / total
}

// podManifest is a format string for the client and the control. Arguments: name, image, pull policy, args. Without a CPU
// request, the client would get no CPU for seconds while other pods start, and all its requests would be late.
const podManifest = `apiVersion: v1
kind: Pod
metadata: {name: %s, namespace: shop}
spec:
  containers:
  - {name: app, image: %q, imagePullPolicy: %s, args: ["%s"], resources: {requests: {cpu: 250m}}}
`

// runPod starts a pod of the lab's app at home, and waits until it is Ready.
func (d *demo) runPod(ctx context.Context, name string, args ...string) (pod *corev1.Pod, err error) {
	image, pull := d.appImage()
	manifest := fmt.Sprintf(podManifest, name, image, pull, strings.Join(args, `", "`))
	if err := d.runCommandWithInput(ctx, manifest, "kubectl", "--context", home, "apply", "-f", "-"); err != nil {
		return nil, err
	}

	err = d.poll(ctx, func(ctx context.Context) (bool, error) {
		pod, err = d.clusters[home].kube.CoreV1().Pods(namespace).Get(ctx, name, metav1.GetOptions{})
		return err == nil && isReady(pod), err
	})
	if err != nil {
		return nil, fmt.Errorf("pod %s is not running: %w", name, err)
	}
	return pod, nil
}

// startLoad starts the client pod and follows its log. stop stops following and is idempotent. On simulated nodes,
// stats is nil.
func (d *demo) startLoad(ctx context.Context) (stats *requestStats, stop func(), err error) {
	if !d.realNodes {
		return nil, func() {}, nil
	}

	kube := d.clusters[home].kube
	service, err := kube.CoreV1().Services(namespace).Get(ctx, cart, metav1.GetOptions{})
	if err != nil {
		return nil, nil, fmt.Errorf("read Service %s: %w", cart, err)
	}

	controlPod, err := d.runPod(ctx, control, "serve")
	if err != nil {
		return nil, nil, err
	}

	_, err = d.runPod(ctx, client, "load", "http://"+service.Spec.ClusterIP+"/", fmt.Sprint(requestRate), load.Timeout.String(),
		"http://"+controlPod.Status.PodIP+":8080/")
	if err != nil {
		return nil, nil, err
	}

	lines, err := kube.CoreV1().Pods(namespace).GetLogs(client, &corev1.PodLogOptions{Follow: true}).Stream(ctx)
	if err != nil {
		return nil, nil, fmt.Errorf("read the log of pod %s: %w", client, err)
	}

	stats = &requestStats{}
	stats.tally.OnSample = func(s load.Sample) {
		if line := stats.add(s); line != "" {
			d.out.line("     %s", line)
		}
	}

	var read sync.WaitGroup
	read.Go(func() { _, _ = io.Copy(&stats.tally, lines) }) // returns on stop; callers detect missing results
	stop = sync.OnceFunc(func() {
		_ = lines.Close()
		read.Wait()
	})
	err = d.poll(ctx, func(context.Context) (bool, error) { return stats.tally.Since(time.Time{}).OK > 0, nil })
	if err != nil {
		stop()
		return nil, nil, errors.Join(fmt.Errorf("no request succeeded: %s", stats.tally.Since(time.Time{})), err)
	}

	return stats, stop, nil
}
