//go:build linux

package cost

import (
	"context"
	"encoding/binary"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/zap"
	"google.golang.org/protobuf/encoding/protowire"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/spillway-dev/spillway/internal/cost/meter"
	"github.com/spillway-dev/spillway/internal/runtime/metrics"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const scrapeInterval = 30 * time.Second

// history runs leaders in a synctest bubble, and records what a Prometheus would scrape from them. A CPU costs 1 USD an
// hour, and GPUs have no price.
type history struct {
	*testing.T
	start  time.Time
	client *fake.Clientset
	pods   map[string]*corev1.Pod // by namespace

	instance   string // of the leader
	podChanged func(before, after *corev1.Pod)
	stop       func()

	nextScrape time.Duration
	samples    []byte // a WriteRequest of the remote write protocol
}

// lead starts a leader.
func (h *history) lead(instance string) {
	m := meter.New(meter.Config{ConfigMaps: h.client.CoreV1().ConfigMaps(v1alpha1.SystemNamespace), Now: time.Now, Log: zap.NewNop()})
	m.OnPeeringChange(nil, &v1alpha1.Peering{ObjectMeta: metav1.ObjectMeta{Name: "cloud", UID: "cloud"},
		Spec: v1alpha1.PeeringSpec{Borrow: &v1alpha1.Borrow{Prices: &v1alpha1.Prices{Currency: "USD", CPUHour: "1"}}}})
	m.SetPools("cloud", map[string]string{"node": ""})

	changed, synced := m.WatchPods("cloud", "node")
	for _, pod := range h.pods {
		changed(nil, pod)
	}

	synced()
	ctx, cancel := context.WithCancel(h.Context())
	var wg sync.WaitGroup
	wg.Go(func() { m.Run(ctx) })
	h.instance = instance
	h.podChanged = changed
	h.stop = func() {
		cancel()
		wg.Wait()
	}
}

// run starts the only pod of a namespace.
func (h *history) run(namespace string, name corev1.ResourceName, quantity string) {
	h.pods[namespace] = &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: namespace, UID: types.UID(namespace)},
		Spec: corev1.PodSpec{Containers: []corev1.Container{{Resources: corev1.ResourceRequirements{
			Requests: corev1.ResourceList{name: resource.MustParse(quantity)}}}}}}
	h.podChanged(nil, h.pods[namespace])
}

func (h *history) remove(namespace string) {
	h.podChanged(h.pods[namespace], nil)
	delete(h.pods, namespace)
}

// advanceTo moves the fake clock to a time since the start, and scrapes on the way.
func (h *history) advanceTo(offset string) {
	end, err := time.ParseDuration(offset)
	if err != nil {
		h.Fatal(err)
	}
	for ; h.nextScrape <= end; h.nextScrape += scrapeInterval {
		<-time.After(time.Until(h.start.Add(h.nextScrape)))
		h.scrape()
	}
	<-time.After(time.Until(h.start.Add(end)))
}

// scrape records the current values for three clusters: renamed, which is scraped as by the chart's ServiceMonitor;
// honored, with honor_labels; and late, which is scraped only in the second hour.
func (h *history) scrape() {
	families, err := metrics.Registry.Gather()
	if err != nil {
		h.Fatal(err)
	}

	for _, family := range families {
		if !strings.HasPrefix(family.GetName(), "spillway_") {
			continue
		}

		for _, m := range family.Metric {
			labels := map[string]string{"__name__": family.GetName(), "instance": h.instance}
			for _, label := range m.Label {
				labels[label.GetName()] = label.GetValue()
			}

			value := m.GetCounter().GetValue() + m.GetGauge().GetValue()
			h.record("honored", labels, value)
			if h.nextScrape >= time.Hour && h.nextScrape <= 2*time.Hour {
				h.record("late", labels, value)
			}

			labels["exported_namespace"] = labels["namespace"]
			labels["namespace"] = v1alpha1.SystemNamespace
			h.record("renamed", labels, value)
		}
	}
}

// record appends a TimeSeries with one sample to the WriteRequest.
func (h *history) record(cluster string, labels map[string]string, value float64) {
	appendField := func(message []byte, number protowire.Number, content []byte) []byte {
		return protowire.AppendBytes(protowire.AppendTag(message, number, protowire.BytesType), content)
	}
	labels["cluster"] = cluster

	var series []byte
	for _, name := range slices.Sorted(maps.Keys(labels)) {
		if labels[name] != "" {
			series = appendField(series, 1, appendField(appendField(nil, 1, []byte(name)), 2, []byte(labels[name])))
		}
	}

	sample := protowire.AppendFixed64(protowire.AppendTag(nil, 1, protowire.Fixed64Type), math.Float64bits(value))
	sample = protowire.AppendVarint(protowire.AppendTag(sample, 2, protowire.VarintType), uint64(time.Now().UnixMilli()))
	h.samples = appendField(h.samples, 1, appendField(series, 2, sample))
}

// snappyLiteral returns data as a Snappy block that consists of one uncompressed literal.
func snappyLiteral(data []byte) []byte {
	const literalWithFourLengthBytes = 63 << 2
	block := append(binary.AppendUvarint(nil, uint64(len(data))), literalWithFourLengthBytes)
	return append(binary.LittleEndian.AppendUint32(block, uint32(len(data)-1)), data...)
}
