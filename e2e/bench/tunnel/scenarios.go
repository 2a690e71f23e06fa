//go:build linux

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/spillway-dev/spillway/internal/network/netbench"
)

// Scenario names, as they appear in the JSON file.
const (
	barePods         = "bare, pod to pod"
	bareGateways     = "bare, gateway to gateway"
	spillwayPods     = "spillway, pod to pod"
	spillwayGateways = "spillway, gateway to gateway"
	overlapping      = "spillway, overlapping ranges"
	manyPeers        = "spillway, many peers"
	fromNode         = "spillway, from an ordinary node"
)

// scenario is one traffic path in one kind of testbed.
type scenario struct {
	name    string
	testbed testbedConfig
	path    trafficPath
}

// comparison is a scenario and the baseline that it alternates with.
type comparison struct {
	name              string // of its profiles
	subject, baseline scenario
	pairs             int  // per round
	latency           bool // also measure round trips, once per round
}

// comparisons returns the comparisons that o asks for. The main one is first.
func comparisons(o options) []comparison {
	bare := testbedConfig{bare: true}
	spillway := scenario{spillwayPods, testbedConfig{}, podToPod}
	return slices.DeleteFunc([]comparison{
		{"pods", spillway, scenario{barePods, bare, podToPod}, o.pairs, true},
		{"gateways", scenario{spillwayGateways, testbedConfig{}, gatewayToGateway}, scenario{bareGateways, bare, gatewayToGateway}, o.otherPairs, false},
		{"peers", scenario{manyPeers, testbedConfig{peers: o.peers}, podToPod}, spillway, o.otherPairs, false},
		{"overlap", scenario{overlapping, testbedConfig{overlap: true}, podToPod}, spillway, o.otherPairs, false},
		{"node", scenario{fromNode, testbedConfig{node: true}, nodePodToPod}, spillway, o.otherPairs, true},
	}, func(c comparison) bool { return c.pairs == 0 })
}

// sample is one measurement of one scenario.
type sample struct {
	Way string `json:"way"`
	netbench.Result
	// CPUSecondsPerGB is the CPU time of all processes of the testbed per 10⁹ bytes of payload.
	CPUSecondsPerGB float64 `json:"cpuSecondsPerGB"`
}

// pair is two consecutive samples, so that a change in the machine's speed affects both.
type pair struct {
	Subject  sample `json:"subject"`
	Baseline sample `json:"baseline"`
}

// round is the pairs of one comparison that were measured with the same processes.
type round struct {
	Pairs []pair `json:"pairs"`
	// Settings are those of the gateways of both scenarios.
	Settings gatewaySettings `json:"settings"`
	// OtherCores is the average number of cores that other programs used.
	OtherCores float64 `json:"otherCores"`
}

// bitsPerSecond returns the mean throughput of both directions.
func bitsPerSecond(s sample) float64 { return (s.UpBitsPerSecond + s.DownBitsPerSecond) / 2 }
func cpuPerGB(s sample) float64      { return s.CPUSecondsPerGB }
func tcpMicros(s sample) float64     { return s.TCP.MedianMicros }
func udpMicros(s sample) float64     { return s.UDP.MedianMicros }

// measureComparisons returns the rounds of each comparison, keyed by the name of its subject.
func measureComparisons(ctx context.Context, o options, logger *progressLogger) (map[string][]round, error) {
	out := map[string][]round{}
	for number := range o.rounds {
		for _, c := range comparisons(o) {
			r, err := measureRound(ctx, o, c, number)
			if err != nil {
				return nil, err
			}
			out[c.subject.name] = append(out[c.subject.name], r)
			logger.printf("round %d: %s / %s: %.2f ×", number+1, c.subject.name, c.baseline.name, compare([]round{r}, bitsPerSecond).value)
		}
	}

	return out, nil
}

// measureRound measures a comparison in new testbeds, because a process can be faster than an identical one for as long
// as it runs.
func measureRound(ctx context.Context, o options, c comparison, number int) (round, error) {
	var runners [2]*runner
	for _, i := range []int{number % 2, 1 - number%2} { // alternate which is created first
		sc := []scenario{c.subject, c.baseline}[i]
		var profilePrefix string
		if o.profileDir != "" {
			profilePrefix = filepath.Join(o.profileDir, fmt.Sprintf("%s-%s-%d", c.name, []string{"subject", "baseline"}[i], number+1))
		}

		r, err := newRunner(ctx, sc, o, profilePrefix)
		if err != nil {
			return round{}, fmt.Errorf("set up %s: %w", sc.name, err)
		}
		defer r.testbed.close()
		runners[i] = r
	}

	out := round{Settings: runners[0].settings}
	if other := runners[1].settings; other != out.Settings {
		return round{}, fmt.Errorf("the gateways are not comparable: %s has %s, but %s has %s", c.subject.name, out.Settings, c.baseline.name, other)
	}

	start := time.Now()
	others := otherCPUSeconds()
	for n := range c.pairs {
		var samples [2]sample
		first := (n + number) % 2 // alternate the order
		for _, i := range []int{first, 1 - first} {
			var err error
			if samples[i], err = runners[i].measure(o, c.latency && n == 0); err != nil {
				return round{}, cmp.Or(ctx.Err(), fmt.Errorf("measure %s: %w", runners[i].name, err))
			}
		}
		out.Pairs = append(out.Pairs, pair{samples[0], samples[1]})
	}

	out.OtherCores = (otherCPUSeconds() - others) / time.Since(start).Seconds()
	return out, errors.Join(runners[0].stopProfiles(), runners[1].stopProfiles())
}

// runner measures one scenario. Its testbed is frozen between measurements.
type runner struct {
	name     string
	path     trafficPath
	testbed  *testbed
	settings gatewaySettings
}

// newRunner creates a testbed and warms it up. With a profilePrefix, it then starts CPU profiles of the gateways.
func newRunner(ctx context.Context, sc scenario, o options, profilePrefix string) (*runner, error) {
	p, err := newTestbed(ctx, sc.testbed)
	if err != nil {
		return nil, err
	}

	resp, err := p.gateways[0].call(request{Settings: true})
	if err == nil {
		_, err = p.measure(sc.path, o.duration, 0)
	}

	for i, gateway := range p.gateways {
		if err == nil && profilePrefix != "" {
			_, err = gateway.call(request{ProfileTo: fmt.Sprintf("%s-%d.pprof", profilePrefix, i)})
		}
	}

	if err = cmp.Or(err, p.freeze()); err != nil {
		p.close()
		return nil, err
	}
	return &runner{name: sc.name, path: sc.path, testbed: p, settings: resp.Settings}, nil
}

func (r *runner) measure(o options, latency bool) (sample, error) {
	p := r.testbed
	if err := p.thaw(); err != nil {
		return sample{}, err
	}

	before, err := p.cpuSeconds()
	if err != nil {
		return sample{}, err
	}

	out := sample{Way: r.name}
	start := time.Now()
	if out.Result, err = p.measure(r.path, o.duration, 0); err != nil {
		return sample{}, err
	}

	gigabytes := bitsPerSecond(out) * time.Since(start).Seconds() / 8e9
	after, err := p.cpuSeconds()
	if err != nil {
		return sample{}, err
	}
	if gigabytes > 0 {
		out.CPUSecondsPerGB = (after - before) / gigabytes
	}

	if latency {
		trips, err := p.measure(r.path, 0, o.count)
		if err != nil {
			return sample{}, err
		}
		out.TCP = trips.TCP
		out.UDP = trips.UDP
	}

	return out, p.freeze()
}

func (r *runner) stopProfiles() error {
	errs := []error{r.testbed.thaw()}
	for _, gateway := range r.testbed.gateways {
		_, err := gateway.call(request{StopProfile: true})
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}
