//go:build linux

package dashboard

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
)

const (
	benchPods       = 10000
	benchNodes      = 50
	benchNamespaces = 20
	benchUpdates    = 20
	// largeWorkload has half of the pods. The others are in workloads of ten.
	largeWorkload = "large"
)

// BenchmarkDashboard opens the page on a cluster with 10,000 Ready pods in 501 workloads, and then adds one pod at a
// time. The cluster has no peer, and only kwok acts on its pods. Run it with -benchtime 1x.
func BenchmarkDashboard(b *testing.B) {
	s := newScenario(b, nil, lab.ClusterOptions{Name: Home, Simulated: []lab.NodeGroup{{Count: benchNodes}}})
	s.populate()
	start := time.Now()
	s.open("dashboard", s.Lab.Kubeconfig())
	s.expect(Legend("home") + fmt.Sprintf(`[data-pods="%d"]`, benchPods))
	loaded := time.Since(start)

	s.must(s.browser.Run(s.ctx, nil, `window.longestTask = 0;
		new PerformanceObserver(list => longestTask = Math.max(longestTask, ...list.getEntries().map(e => e.duration)))
			.observe({type: "longtask"})`))
	s.must(s.browser.DevTools(s.ctx, "Performance.enable", nil, nil))
	before := s.mainThreadMillis()
	var delays []float64
	for i := range benchUpdates {
		delays = append(delays, s.measureUpdate(benchPods+i))
	}
	perUpdate := (s.mainThreadMillis() - before) / benchUpdates
	opened := s.measureOpen()
	var longestTask float64
	s.must(s.browser.Run(s.ctx, &longestTask, "return longestTask"))
	usage, err := s.server.Usage()
	s.must(err)

	slices.Sort(delays)
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(loaded.Seconds(), "start-to-page-s")
	b.ReportMetric(delays[len(delays)/2], "write-to-dom-p50-ms")
	b.ReportMetric(delays[len(delays)-1], "write-to-dom-max-ms")
	b.ReportMetric(perUpdate, "main-thread-ms/update")
	b.ReportMetric(longestTask, "longest-task-ms") // 0 if none took 50 ms: Chromium does not report shorter ones
	b.ReportMetric(opened, "open-workload-ms")
	b.ReportMetric(float64(usage.RSS>>20), "cli-rss-MiB")
	b.ReportMetric(float64(usage.PeakRSS>>20), "cli-peak-rss-MiB")
}

// populate creates the pods, and installs Spillway's CRDs.
func (s *scenario) populate() {
	home := s.Clusters[Home]
	s.must(home.Kill(s.ctx, lab.ControllerManager)) // it would delete the pods, whose owners do not exist
	s.must(home.Kill(s.ctx, lab.Scheduler))
	for i := range benchNamespaces {
		s.must(s.Apply(s.ctx, Home, Namespace(benchNamespace(i)),
			fmt.Sprintf("{apiVersion: v1, kind: ServiceAccount, metadata: {namespace: %s, name: default}}", benchNamespace(i))))
	}

	var g errgroup.Group
	g.SetLimit(8)
	for i := range benchPods {
		g.Go(func() error { return s.createPod(i) })
	}

	s.must(g.Wait())
	s.must(framework.PollUntil(s.ctx, 5*Timeout, s.checkNonePending))
	_, err := home.InstallSpillway(s.ctx)
	s.must(err)
}

func (s *scenario) checkNonePending(ctx context.Context) error {
	pending, err := s.Clusters[Home].Kube.CoreV1().Pods("").List(ctx,
		metav1.ListOptions{FieldSelector: "status.phase=Pending", ResourceVersion: "0"})
	if err == nil && len(pending.Items) > 0 {
		err = fmt.Errorf("%d pods are Pending", len(pending.Items))
	}
	return err
}

func benchNamespace(i int) string { return fmt.Sprintf("team-%02d", i%benchNamespaces) }

// createPod creates the pod with number i on a node.
func (s *scenario) createPod(i int) error {
	namespace := benchNamespace(0)
	owner := largeWorkload
	if i < benchPods/2 {
		namespace = benchNamespace(i / 10)
		owner = fmt.Sprint("small-", i/10)
	}

	home := s.Clusters[Home]
	_, err := home.Kube.CoreV1().Pods(namespace).Create(s.ctx, &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprint(owner, "-", i), Labels: map[string]string{"app": owner},
			OwnerReferences: []metav1.OwnerReference{
				{APIVersion: "apps/v1", Kind: "StatefulSet", Name: owner, UID: types.UID(owner), Controller: ptr.To(true)},
			}},
		Spec: corev1.PodSpec{NodeName: home.Nodes[i%benchNodes], Containers: []corev1.Container{{Name: "app", Image: "app"}}},
	}, metav1.CreateOptions{})
	return err
}

// measureUpdate creates the pod with number i, and returns the milliseconds from the request until the legend counts it.
func (s *scenario) measureUpdate(i int) float64 {
	s.must(s.browser.Run(s.ctx, nil, `const legend = document.querySelector(arguments[0]);
		window.changed = new Promise(resolve => new MutationObserver((_, observer) => {
			observer.disconnect();
			resolve(Date.now());
		}).observe(legend, {attributeFilter: ["data-pods"]}))`, Legend("home")))
	written := time.Now()
	s.must(s.createPod(i))
	var changed float64
	s.must(s.browser.Run(s.ctx, &changed, "return changed"))
	return changed - float64(written.UnixMilli())
}

// measureOpen returns the milliseconds from a click on largeWorkload until the frame that shows its pods.
func (s *scenario) measureOpen() (millis float64) {
	button := WorkloadRow(benchNamespace(0)+"/StatefulSet/"+largeWorkload) + " button"
	s.expect(button)
	s.must(s.browser.Run(s.ctx, &millis, `return (async () => {
		const start = performance.now();
		document.querySelector(arguments[0]).click();
		do await new Promise(requestAnimationFrame); while (!document.querySelector("#details button[data-pod]"));
		return performance.now() - start;
	})()`, button))
	return millis
}

// mainThreadMillis returns the time that the page's main thread has spent on tasks, including the benchmark's scripts.
func (s *scenario) mainThreadMillis() float64 {
	var result struct {
		Metrics []struct {
			Name  string
			Value float64
		}
	}

	s.must(s.browser.DevTools(s.ctx, "Performance.getMetrics", nil, &result))
	for _, m := range result.Metrics {
		if m.Name == "TaskDuration" {
			return 1000 * m.Value
		}
	}

	s.Fatal("Chromium reports no TaskDuration")
	return 0
}
