package meter

import (
	"context"
	"encoding/json"
	"errors"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	typedcore "k8s.io/client-go/kubernetes/typed/core/v1"

	"github.com/spillway-dev/spillway/internal/cost"
	"github.com/spillway-dev/spillway/internal/runtime/metrics"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// fakeConfigMaps stores one ConfigMap, and checks resource versions like an API server.
type fakeConfigMaps struct {
	typedcore.ConfigMapInterface
	mu     sync.Mutex
	stored *corev1.ConfigMap
	writes int
	err    error // fails all requests
}

func (f *fakeConfigMaps) locked(do func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	do()
}

func (f *fakeConfigMaps) Get(_ context.Context, name string, _ metav1.GetOptions) (*corev1.ConfigMap, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.err == nil && f.stored == nil {
		return nil, apierrors.NewNotFound(corev1.Resource("configmaps"), name)
	}
	return f.stored, f.err
}

func (f *fakeConfigMaps) Create(_ context.Context, c *corev1.ConfigMap, _ metav1.CreateOptions) (*corev1.ConfigMap, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.err != nil {
		return nil, f.err
	}
	if (f.stored == nil && c.ResourceVersion != "") || (f.stored != nil && f.stored.ResourceVersion != c.ResourceVersion) {
		return nil, apierrors.NewConflict(corev1.Resource("configmaps"), c.Name, errors.New("modified or deleted"))
	}

	f.writes++
	f.stored = c
	c.ResourceVersion = strconv.Itoa(f.writes)
	return c, nil
}

func (f *fakeConfigMaps) Patch(ctx context.Context, _ string, _ types.PatchType, patch []byte, _ metav1.PatchOptions,
	_ ...string) (*corev1.ConfigMap, error) {
	var c corev1.ConfigMap
	if err := json.Unmarshal(patch, &c); err != nil {
		return nil, err
	}
	if _, err := f.Get(ctx, c.Name, metav1.GetOptions{}); err != nil {
		return nil, err
	}
	return f.Create(ctx, &c, metav1.CreateOptions{})
}

// fixture is a cluster with the peer cloud, whose only virtual node is in the pool spot. A CPU costs 0.01 per second.
type fixture struct {
	*testing.T
	api     *fakeConfigMaps
	peering *v1alpha1.Peering
	pods    map[string]*corev1.Pod

	meter      *Meter
	podChanged func(before, after *corev1.Pod)
	stop       func()
}

// inBubble runs a test with a fake clock, and a leader that has synced.
func inBubble(t *testing.T, test func(*fixture)) {
	synctest.Test(t, func(t *testing.T) {
		f := &fixture{T: t, api: &fakeConfigMaps{}, pods: map[string]*corev1.Pod{}, peering: &v1alpha1.Peering{
			ObjectMeta: metav1.ObjectMeta{Name: "cloud", UID: "first"},
			Spec:       v1alpha1.PeeringSpec{Borrow: &v1alpha1.Borrow{Prices: &v1alpha1.Prices{Currency: "USD", CPUHour: "36"}}},
		}}
		f.lead()
		f.watch()
		defer func() { f.stop() }()
		test(f)
	})
}

// lead starts a leader that has not seen any pod yet.
func (f *fixture) lead() {
	m := New(Config{ConfigMaps: f.api, Now: time.Now, Log: zap.NewNop()})
	ctx, cancel := context.WithCancel(f.Context())
	var wg sync.WaitGroup
	wg.Go(func() { m.Run(ctx) })
	f.meter = m
	f.stop = func() {
		cancel()
		wg.Wait()
	}
	m.OnPeeringChange(nil, f.peering)
	synctest.Wait()
}

// watch lists the pods into the leader.
func (f *fixture) watch() {
	f.meter.SetPools("cloud", map[string]string{"node": "spot"})
	changed, synced := f.meter.WatchPods("cloud", "node")
	for _, pod := range f.pods {
		changed(nil, pod)
	}
	synced()
	f.podChanged = changed
}

// crash stops the leader without a last checkpoint.
func (f *fixture) crash() {
	f.failRequests(errors.New("killed"))
	f.stop()
	f.failRequests(nil)
}

func (f *fixture) failRequests(err error) { f.api.locked(func() { f.api.err = err }) }

func (f *fixture) writes() (n int) {
	f.api.locked(func() { n = f.api.writes })
	return n
}

// advance moves the fake clock.
func (f *fixture) advance(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

// run creates or resizes a pod in the namespace shop.
func (f *fixture) run(name, cpu string) {
	pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: name, UID: types.UID(name)},
		Spec: corev1.PodSpec{Containers: []corev1.Container{{Resources: corev1.ResourceRequirements{
			Requests: corev1.ResourceList{corev1.ResourceCPU: resource.MustParse(cpu)}}}}}}
	f.podChanged(f.pods[name], pod)
	f.pods[name] = pod
}

func (f *fixture) remove(name string) {
	f.podChanged(f.pods[name], nil)
	delete(f.pods, name)
}

func (f *fixture) setPrices(prices *v1alpha1.Prices) {
	before := f.peering
	f.peering = before.DeepCopy()
	f.peering.Generation = before.Generation + 1
	f.peering.Spec.Borrow.Prices = prices
	f.meter.OnPeeringChange(before, f.peering)
}

// scrape returns the values of a metric by the values of some labels.
func (f *fixture) scrape(metric string, by ...string) map[string]float64 {
	families, err := metrics.Registry.Gather()
	if err != nil {
		f.Fatal(err)
	}

	values := map[string]float64{}
	for _, family := range families {
		for _, m := range family.Metric {
			labels := map[string]string{}
			for _, label := range m.Label {
				labels[label.GetName()] = label.GetValue()
			}

			var key []string
			for _, name := range by {
				key = append(key, labels[name])
			}

			if family.GetName() == metric {
				values[strings.Join(key, " ")] += m.GetCounter().GetValue() + m.GetGauge().GetValue()
			}
		}
	}

	return values
}

func (f *fixture) expect(metric string, want map[string]float64, by ...string) {
	f.Helper()
	if diff := cmp.Diff(want, f.scrape(metric, by...), cmpopts.EquateApprox(1e-12, 0), cmpopts.EquateEmpty()); diff != "" {
		f.Errorf("%s (-want +got):\n%s", metric, diff)
	}
}

// expectCPUSeconds checks both counters.
func (f *fixture) expectCPUSeconds(seconds float64) {
	f.Helper()
	by := []string{"namespace", "peer", "pool", "resource", "currency"}
	f.expect(cost.MetricSeconds, map[string]float64{"shop cloud spot cpu USD": seconds}, by...)
	f.expect(cost.MetricCost, map[string]float64{"shop cloud spot cpu USD": seconds * 0.01}, by...)
}

func TestMeter_CountsRequestsTimesTimeTimesPrice(t *testing.T) {
	inBubble(t, func(f *fixture) {
		f.run("web", "500m")
		f.advance(100 * time.Second)
		f.run("short", "8")
		f.advance(250 * time.Millisecond)
		f.remove("short")
		f.run("web", "2")
		f.advance(10 * time.Second)
		f.expectCPUSeconds(0.5*100.25 + 8*0.25 + 2*10)
		f.expect("spillway_cost_hourly_rate", map[string]float64{"USD": 72}, "currency")
	})
}

func TestMeter_CountsMemoryAndGPUs(t *testing.T) {
	inBubble(t, func(f *fixture) {
		f.setPrices(&v1alpha1.Prices{Currency: "USD", GiBHour: "0.01", GPUHour: "3"})
		f.podChanged(nil, &corev1.Pod{Spec: corev1.PodSpec{Containers: []corev1.Container{{Resources: corev1.ResourceRequirements{
			Requests: corev1.ResourceList{"cpu": resource.MustParse("1"), "memory": resource.MustParse("512Mi"), "nvidia.com/gpu": resource.MustParse("2")},
		}}}}})
		f.advance(30 * time.Minute)
		f.expect(cost.MetricSeconds, map[string]float64{"cpu unknown": 1800, "memory USD": 900, "gpu USD": 3600}, "resource", "currency")
		f.expect(cost.MetricCost, map[string]float64{"memory": 0.0025, "gpu": 3}, "resource")
	})
}

func TestMeter_CountsUsageThatCannotHaveAPrice(t *testing.T) {
	inBubble(t, func(f *fixture) {
		f.podChanged(nil, &corev1.Pod{Spec: corev1.PodSpec{Containers: []corev1.Container{{Resources: corev1.ResourceRequirements{
			Requests: corev1.ResourceList{"google.com/tpu": resource.MustParse("4")},
		}}}}})
		bare := &corev1.Pod{}
		bare.UID = "bare"
		f.podChanged(nil, bare)
		f.advance(time.Minute)
		f.expect(cost.MetricSeconds, map[string]float64{"other unknown": 240, "no-requests unknown": 60}, "resource", "currency")
	})
}

func TestMeter_PriceAppliesFromItsChange(t *testing.T) {
	inBubble(t, func(f *fixture) {
		f.run("web", "1")
		for _, prices := range []*v1alpha1.Prices{{Currency: "USD", CPUHour: "4"}, {Currency: "EUR", CPUHour: "2"}, {Currency: "CHF", CPUHour: "0"}, nil} {
			f.advance(15 * time.Minute)
			f.setPrices(prices)
		}

		f.advance(time.Minute)
		f.expect(cost.MetricSeconds, map[string]float64{"USD": 1800, "EUR": 900, "CHF": 900, "unknown": 60}, "currency")
		f.expect(cost.MetricCost, map[string]float64{"USD": 9 + 1, "EUR": 0.5, "CHF": 0}, "currency")
		f.expect("spillway_cost_hourly_rate", nil)
		f.expect("spillway_cost_unpriced_requests", map[string]float64{"cpu": 1}, "resource")
	})
}

func TestMeter_ChangeOfLeader(t *testing.T) {
	// The pod web runs for 61 s, then job joins it. The leader stops after a while, the next one starts 15 s later, and
	// has synced after another 2 s.
	for name, row := range map[string]struct {
		stopAfter time.Duration
		crash     bool
		wantJob   float64 // seconds
	}{
		"a shutdown right after a change loses nothing":            {time.Second, false, 1 + 17 + 60},
		"a crash after the checkpoint loses nothing":               {checkpointInterval, true, 5 + 17 + 60},
		"a crash before the checkpoint delays the change, at most": {time.Second, true, 60},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(f *fixture) {
				start := time.Now()
				f.run("web", "2")
				f.advance(61 * time.Second)
				f.run("job", "4")
				f.advance(row.stopAfter)

				since := f.scrape(cost.MetricCost, "since")
				terms := f.scrape(cost.MetricCost, "term")
				if row.crash {
					f.crash()
				} else {
					f.stop()
				}

				f.expect(cost.MetricSeconds, nil)
				f.advance(15 * time.Second)
				f.lead()
				f.advance(2 * time.Second)
				f.watch()
				f.advance(time.Minute)
				f.expectCPUSeconds(2*time.Since(start).Seconds() + 4*row.wantJob)

				for value := range f.scrape(cost.MetricCost, "since") {
					if since[value] == 0 {
						f.Errorf("the label since has changed to %s", value)
					}
				}

				for value := range f.scrape(cost.MetricCost, "term") {
					if terms[value] != 0 {
						f.Errorf("the label term is still %s", value)
					}
				}
			})
		})
	}
}

func TestMeter_PodThatEndsWithoutLeaderCountsUntilTakeover(t *testing.T) {
	inBubble(t, func(f *fixture) {
		f.run("web", "1")
		f.advance(time.Minute)
		f.crash()
		clear(f.pods)
		f.advance(15 * time.Second)
		f.lead()
		f.watch()
		f.advance(time.Minute)
		f.expectCPUSeconds(75)
	})
}

func TestMeter_DeposedLeaderKeepsSuccessorsCheckpoint(t *testing.T) {
	inBubble(t, func(f *fixture) {
		f.run("web", "1")
		f.advance(checkpointInterval)
		f.api.locked(func() { f.api.stored.ResourceVersion = "of the successor" })
		f.remove("web")
		f.advance(checkpointInterval)
		f.stop()
		if f.writes() != 1 {
			f.Error("the deposed leader has overwritten the checkpoint")
		}
	})
}

func TestMeter_Checkpoints(t *testing.T) {
	for name, row := range map[string]struct {
		between func(*fixture)
		want    float64 // after a minute in each of two terms
	}{
		"one of an earlier Peering is ignored": {func(f *fixture) {
			f.peering = f.peering.DeepCopy()
			f.peering.UID = "second"
		}, 60},
		"a damaged one is ignored": {func(f *fixture) { f.api.stored.BinaryData[checkpointKey] = []byte("text") }, 60},
		"the rates of an old one end": {func(f *fixture) { f.advance(30 * 24 * time.Hour) },
			(checkpointInterval + maxCheckpointAge).Seconds() + 60},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(f *fixture) {
				f.run("web", "1")
				f.advance(time.Minute)
				f.stop()
				row.between(f)
				f.lead()
				f.watch()
				f.advance(time.Minute)
				f.expectCPUSeconds(row.want)
			})
		})
	}
}

func TestMeter_RetriesFailedRequests(t *testing.T) {
	inBubble(t, func(f *fixture) {
		f.failRequests(errors.New("unavailable"))
		f.run("web", "1")
		f.advance(time.Minute)
		f.expect(cost.MetricFailing, map[string]float64{"": 1})
		f.failRequests(nil)
		f.advance(time.Minute)
		f.expect(cost.MetricFailing, map[string]float64{"": 0})
		f.crash()

		f.failRequests(errors.New("unavailable"))
		f.lead()
		f.watch()
		f.advance(time.Minute)
		f.expect(cost.MetricSeconds, nil)
		f.failRequests(nil)
		f.advance(time.Minute)
		f.expectCPUSeconds(240)
	})
}

func TestMeter_RecreatesDeletedCheckpoint(t *testing.T) {
	inBubble(t, func(f *fixture) {
		f.run("web", "1")
		f.advance(time.Minute)
		f.api.locked(func() { f.api.stored = nil })
		f.run("api", "1")
		f.advance(checkpointInterval)
		f.expect(cost.MetricFailing, map[string]float64{"": 0})
		if got := f.writes(); got != 2 {
			f.Errorf("got %d writes, want 2", got)
		}
	})
}

func TestMeter_Writes(t *testing.T) {
	inBubble(t, func(f *fixture) {
		expectWrites := func(when string, want int) {
			f.Helper()
			if got := f.writes(); got != want {
				f.Fatalf("%s: %d writes so far, want %d", when, got, want)
			}
		}

		f.advance(2 * refreshInterval)
		expectWrites("without pods", 0)
		for i := range 1000 {
			f.run(strconv.Itoa(i), strconv.Itoa(i+1)+"m")
		}

		f.advance(time.Minute)
		expectWrites("after a burst", 1)
		f.stop()
		f.lead()
		f.watch()
		f.advance(time.Minute)
		expectWrites("after a restart", 1)
		f.advance(refreshInterval)
		expectWrites("after an hour with the same pods", 2)

		for name := range f.pods {
			f.remove(name)
		}

		f.advance(3 * refreshInterval)
		f.stop()
		expectWrites("after the pods have left", 3)
	})
}

func TestMeter_NewWatchReplacesPods(t *testing.T) {
	inBubble(t, func(f *fixture) {
		f.run("kept", "1")
		f.run("missed", "4")
		f.advance(10 * time.Second)
		delete(f.pods, "missed")
		f.watch()
		f.advance(10 * time.Second)

		recreated := f.pods["kept"].DeepCopy() // a relist reports it as an update
		recreated.UID = "recreated"
		f.podChanged(f.pods["kept"], recreated)
		f.advance(10 * time.Second)
		f.expectCPUSeconds(30 + 4*10)
	})
}

func TestMeter_SeriesExpire(t *testing.T) {
	for name, end := range map[string]func(*fixture){
		"after the last pod": func(f *fixture) { f.remove("web") },
		"after the Peering":  func(f *fixture) { f.meter.OnPeeringChange(f.peering, nil) },
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(f *fixture) {
				f.run("web", "1")
				f.advance(time.Minute)
				end(f)
				f.advance(idleTimeout)
				f.expectCPUSeconds(60)
				f.advance(checkpointInterval)
				f.expect(cost.MetricSeconds, nil)
			})
		})
	}
}
