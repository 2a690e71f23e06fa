//go:build linux

package scenario

import (
	"context"
	"fmt"
	"math"
	"net/http"
	"strings"

	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/internal/cost"
	"github.com/spillway-dev/spillway/internal/cost/meter"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// cpuPerPod is the request of remoteSpec, in cores.
const cpuPerPod = 0.01

// awaitCostCheckpoint waits until the cost checkpoint has the requests of these pods, in a currency or without a price.
func (s *scenario) awaitCostCheckpoint(pods int, currency string) {
	s.Helper()
	s.eventually(shortTimeout, "the cost checkpoint is current", func(ctx context.Context) error {
		stored, err := s.consumer.Kube.CoreV1().ConfigMaps(v1alpha1.SystemNamespace).Get(ctx, meter.CheckpointPrefix+west, getOptions())
		if err != nil {
			return err
		}

		checkpoint, err := meter.DecodeCheckpoint(stored)
		if err != nil {
			return err
		}

		for _, c := range checkpoint.Counters {
			if c.Namespace == s.ns && c.Resource == cost.CPU && c.Currency == currency && math.Round(c.Amount/cpuPerPod) == float64(pods) {
				return nil
			}
		}
		return fmt.Errorf("it has %+v", checkpoint.Counters)
	})
}

// expectPriceChange sets a price, and checks that the controller and the CLI report the cost of the running pods, and
// that no pod is written and no watch of the peer restarts.
func (s *scenario) expectPriceChange(pods int) {
	s.Helper()
	peerWatches := map[string]string{"cluster": "peer", "verb": "watch", "resource": "pods"}
	watches, err := s.scrapeSum(s.ctx, "spillway_api_requests_total", peerWatches)
	s.must(err)
	atProvider := s.countWrites(s.provider, "spillwayd")
	atConsumer := s.countWrites(s.consumer, "spillwayd")
	s.setPrices(`{"currency":"USD","cpuHour":"100","gibHour":"0"}`)
	s.Cleanup(func() { s.setPrices("null") })
	s.awaitCostCheckpoint(pods, "USD")

	labels := map[string]string{"namespace": s.ns, "peer": west, "resource": "cpu", "currency": "USD"}
	s.eventually(shortTimeout, "the controller exports the cost", func(ctx context.Context) error {
		for _, name := range []string{cost.MetricSeconds, cost.MetricCost, "spillway_cost_hourly_rate"} {
			if value, err := s.scrapeSum(ctx, name, labels); err != nil || value <= 0 {
				return fmt.Errorf("%s is %v: %v", name, value, err)
			}
		}
		return nil
	})
	s.ensurePeered() // must keep the prices
	r := s.spillway(s.ctx, "cost", "--context", east, "-n", s.ns)
	want := fmt.Sprintf("Total per hour: %d.00 USD", pods)
	if !strings.Contains(r.stdout, want) {
		s.Errorf("spillway cost does not print %q: %s", want, r)
	}
	if now, err := s.scrapeSum(s.ctx, "spillway_api_requests_total", peerWatches); err != nil || now != watches || now == 0 {
		s.Errorf("the peer's pods were watched %v times before the change, and %v after: %v", watches, now, err)
	}
	remote, err := atProvider.read(s.ctx)
	s.must(err)
	home, err := atConsumer.read(s.ctx)
	s.must(err)
	s.expectWrites(s.withoutHeartbeats(withoutResync(remote), atProvider.start), "provider", nil)
	s.expectWritesAtMost(home, "consumer", map[string]int64{"patch configmaps": 1})
}

func (s *scenario) setPrices(prices string) {
	s.Helper()
	_, err := s.consumer.Peerings.Patch(s.ctx, west, types.MergePatchType,
		fmt.Appendf(nil, `{"spec":{"borrow":{"prices":%s}}}`, prices), metav1.PatchOptions{})
	s.must(err)
}

// scrapeSum adds up the series of a metric of the consumer's controller that have the given labels.
func (s *scenario) scrapeSum(ctx context.Context, name string, labels map[string]string) (sum float64, err error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, s.consumer.metricsURL, nil)
	if err != nil {
		return 0, err
	}

	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return 0, err
	}
	defer func() { _ = response.Body.Close() }()

	parser := expfmt.NewTextParser(model.LegacyValidation)
	families, err := parser.TextToMetricFamilies(response.Body)
	for _, m := range families[name].GetMetric() {
		if hasLabels(m, labels) {
			sum += m.GetCounter().GetValue() + m.GetGauge().GetValue()
		}
	}
	return sum, err
}

func hasLabels(m *dto.Metric, want map[string]string) bool {
	matches := 0
	for _, label := range m.Label {
		if value, found := want[label.GetName()]; found && value == label.GetValue() {
			matches++
		}
	}
	return matches == len(want)
}
