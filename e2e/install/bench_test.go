//go:build linux

package install

import (
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
)

// Each benchmark runs its scenario once, whatever b.N is:
//
//	go test -run '^$' -bench . -benchtime 1x -p 1 ./e2e/install
//
// Those with a dedicated lab come first, so that the shared lab is not running yet.

// BenchmarkIdle measures the resource usage of Spillway in a consumer with 100 offloaded pods and a tunnel.
func BenchmarkIdle(b *testing.B) {
	runIdlePods(b).reportUsage(b)
}

// BenchmarkManyPods measures the resource usage of Spillway in a cluster with 200 pods on 10 nodes (20,000 on 500 in
// the long form).
func BenchmarkManyPods(b *testing.B) {
	runManyPods(b).reportUsage(b)
}

// reportUsage reports the mean CPU usage of each of Spillway's containers at home over an interval, and its working set
// at the end.
func (env *testEnv) reportUsage(b *testing.B) {
	leader := env.leader(b).Name
	pods := map[string]corev1.Pod{}
	for _, pod := range env.home.realPods(b) {
		switch {
		case pod.Name == leader:
			pods["leader"] = pod
		case pod.Namespace == lab.SpillwayNamespace:
			pods["standby"] = pod
		case pod.Spec.NodeName == env.home.Nodes[0]:
			pods["gateway"] = pod
		default:
			pods["agent"] = pod
		}
	}

	sample := func() (map[string]lab.ContainerUsage, time.Time) {
		usage := map[string]lab.ContainerUsage{}
		for role, pod := range pods {
			var err error
			if usage[role], err = env.home.ContainerUsage(b.Context(), pod.Namespace, pod.Name); err != nil {
				b.Fatal(err)
			}
		}
		return usage, time.Now()
	}

	before, began := sample()
	framework.Sleep(b, framework.ShortOrLong(30*time.Second, time.Minute))
	after, ended := sample()
	b.ReportMetric(0, "ns/op")

	for role, usage := range after {
		b.ReportMetric(float64(usage.WorkingSet)/(1<<20), role+"-MiB")
		b.ReportMetric(100*(usage.CPU-before[role].CPU).Seconds()/ended.Sub(began).Seconds(), role+"-%core")
	}
}

// BenchmarkInstall measures the time from two clusters without Spillway, whose nodes have the image, until it is
// installed in both, until they are peered, and until an offloaded pod is Ready.
func BenchmarkInstall(b *testing.B) {
	env := sharedEnv(b)
	env.ensurePeered(b)
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(env.firstSetup.installed.Seconds(), "installed-s")
	b.ReportMetric(env.firstSetup.peered.Seconds(), "peered-s")
	b.ReportMetric(env.firstSetup.ready.Seconds(), "pod-ready-s")
}

// BenchmarkLeaderKilled measures the time from the kill of the leader until the standby holds the Lease.
func BenchmarkLeaderKilled(b *testing.B) {
	env := sharedEnv(b)
	env.ensurePeered(b)
	takeover, _ := env.killLeader(b)
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(takeover.Seconds(), "takeover-s")
}
