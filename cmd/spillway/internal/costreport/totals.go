package costreport

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/prometheus/common/model"

	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/internal/cost"
)

const (
	// lookback is how old a sample may be to count as the current value, as in Prometheus.
	lookback = 5 * time.Minute
	// coverageSteps is at how many times of a period the presence of data is checked.
	coverageSteps = 1000
	// counterLabels identify a counter, whichever leaders have exported it. Prometheus renames the label namespace to
	// exported_namespace if the target has one too, unless honor_labels is set.
	counterLabels = "namespace, exported_namespace, peer, pool, resource, currency, since"
)

// counterID identifies one of the controller's counters.
type counterID struct {
	cost.Key
	resource cost.Resource
	currency string
	since    int64 // the Unix time at which the counter was zero
}

// totals reports the cost of a period.
func (p *prometheus) totals(ctx context.Context, in period, namespace string) (report, error) {
	warnings, err := p.checkCoverage(ctx, in)
	if err != nil {
		return report{}, err
	}

	usage, err := p.increase(ctx, cost.MetricSeconds, in)
	if err != nil {
		return report{}, err
	}

	costs, err := p.increase(ctx, cost.MetricCost, in)
	if err != nil {
		return report{}, err
	}

	maps.DeleteFunc(usage, func(id counterID, seconds float64) bool {
		return seconds <= 0 || (namespace != "" && id.Namespace != namespace)
	})
	return newReport(&in, sumByKey(usage, costs), append(warnings, p.warnings...)), nil
}

// increase returns by how much each counter of a metric has grown in a period. PromQL's increase() would extrapolate,
// and miss what was counted before a series' first sample: a whole short burst, or the time between two leaders.
func (p *prometheus) increase(ctx context.Context, metric string, in period) (map[counterID]float64, error) {
	last, err := p.extreme(ctx, "max", metric, in)
	if err != nil {
		return nil, err
	}

	first, err := p.extreme(ctx, "min", metric, in)
	if err != nil {
		return nil, err
	}

	earlier := period{in.From.Add(-lookback), in.From}
	before, err := p.extreme(ctx, "max", metric, earlier)
	if err != nil {
		return nil, err
	}

	for id := range last {
		start, found := before[id]
		if !found && id.since < earlier.From.Unix() {
			start = first[id] // the data begins later than the counter
		}
		last[id] = max(0, last[id]-start)
	}
	return last, nil
}

// extreme returns the min or the max of each counter of a metric in a period.
func (p *prometheus) extreme(ctx context.Context, function, metric string, in period) (map[counterID]float64, error) {
	result, err := p.query(ctx, fmt.Sprintf("%[1]s by (%[2]s) (%[1]s_over_time(%[3]s%[4]s[%[5]s]))",
		function, counterLabels, metric, p.matchers, seconds(in.To.Sub(in.From))), in.To)
	if err != nil {
		return nil, err
	}

	values := map[counterID]float64{}
	for _, s := range result {
		labels := s.Metric
		value := float64(s.Value.Value)
		since, err := strconv.ParseInt(labels["since"], 10, 64)
		if err != nil || math.IsNaN(value) || math.IsInf(value, 0) {
			return nil, console.Problemf("Check that no relabeling rule changes this metric.",
				"a series of %s has no label since, or no finite value", metric)
		}

		id := counterID{
			Key:      cost.Key{Namespace: cmp.Or(labels["exported_namespace"], labels["namespace"]), Peer: labels["peer"], Pool: labels["pool"]},
			resource: cost.Resource(labels["resource"]), currency: labels["currency"], since: since,
		}
		if other, found := values[id]; !found || (value > other) == (function == "max") { // found if honor_labels has changed
			values[id] = value
		}
	}

	return values, nil
}

// sumByKey returns one row for each key and currency. Usage without a price goes into the first row of its key.
func sumByKey(usage, costs map[counterID]float64) (rows []row) {
	unpriced := func(id counterID) int {
		if _, priced := costs[id]; priced {
			return 0
		}
		return 1
	}

	first := 0 // the first row of the current key
	for _, id := range slices.SortedFunc(maps.Keys(usage), func(a, b counterID) int {
		return cmp.Or(a.Compare(b.Key), unpriced(a)-unpriced(b), cmp.Compare(a.currency, b.currency),
			cmp.Compare(a.resource, b.resource), cmp.Compare(a.since, b.since))
	}) {
		if len(rows) == 0 || rows[first].Key != id.Key {
			first = len(rows)
			rows = append(rows, row{Key: id.Key, Usage: cost.Amounts{}})
		}

		r := &rows[first]
		if amount, priced := costs[id]; priced {
			if last := rows[len(rows)-1]; last.Cost != nil && last.Currency != id.currency {
				rows = append(rows, row{Key: id.Key, Usage: cost.Amounts{}})
			}
			r = &rows[len(rows)-1]
			r.Currency = id.currency
			r.Cost = cmp.Or(r.Cost, new(0.0))
			*r.Cost += amount
		} else if !slices.Contains(r.Unpriced, id.resource) {
			r.Unpriced = append(r.Unpriced, id.resource)
		}
		r.Usage[id.resource] += usage[id] / time.Hour.Seconds()
	}

	return rows
}

// checkCoverage returns warnings unless Prometheus has the data of exactly one leader throughout a period, and an error
// if it has none.
func (p *prometheus) checkCoverage(ctx context.Context, in period) (warnings []string, err error) {
	step := (in.To.Sub(in.From)/coverageSteps + time.Second).Truncate(time.Second)
	present, err := p.queryRange(ctx, fmt.Sprintf("count(count_over_time(%s%s[%s]))", cost.MetricFailing, p.matchers,
		seconds(max(step, lookback))), period{in.To.Add(-in.To.Sub(in.From) / step * step), in.To}, step)
	if err != nil {
		return nil, err
	}
	if len(present) == 0 {
		return nil, console.Problemf("Check that it scrapes the controller (the chart's metrics.serviceMonitor), and check the period and --selector.",
			"the Prometheus at %s has no cost metrics %s", p.url, in)
	}
	if gaps := findGaps(present[0].Values, in, step); len(gaps) > 0 {
		warnings = append(warnings, "The totals may be incomplete: Prometheus has no data "+console.JoinMessages(gaps)+".")
	}

	leaders, err := p.queryRange(ctx, fmt.Sprintf("count(%s%s)", cost.MetricFailing, p.matchers), in, step)
	if err != nil || len(leaders) == 0 {
		return warnings, err
	}

	// The series of a leader that has vanished can overlap with that of its successor for the lookback.
	several := len(slices.DeleteFunc(slices.Clone(leaders[0].Values), func(v model.SamplePair) bool { return v.Value < 2 }))
	if several == len(leaders[0].Values) || time.Duration(several-2)*step > 3*lookback {
		warnings = append(warnings, "Prometheus has several leaders at once, so the totals may include several clusters. "+
			"Select one with --selector, such as --selector cluster=home.")
	}
	return warnings, nil
}

// findGaps describes the parts of a period in which a range query has skipped steps.
func findGaps(values []model.SamplePair, in period, step time.Duration) (gaps []string) {
	previous := in.From
	for _, v := range values {
		at := v.Timestamp.Time().In(in.From.Location())
		if at.Sub(previous) > step {
			gaps = append(gaps, period{previous, at}.String())
		}
		previous = at
	}

	if previous.Before(in.To) {
		gaps = append(gaps, period{previous, in.To}.String())
	}
	return gaps
}
