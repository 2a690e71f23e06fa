//go:build linux

package main

import (
	"context"
	"fmt"
	"path/filepath"
	"time"

	"github.com/spillway-dev/spillway/internal/netbench"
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

// scenario is one traffic path in one testbed.
type scenario struct {
	name    string
	testbed string
	path    trafficPath
}

func scenarios() []scenario {
	return []scenario{
		{barePods, "bare", podToPod}, {spillwayPods, "ours", podToPod}, {manyPeers, "many", podToPod}, {overlapping, "overlap", podToPod},
		{fromNode, "ours", nodePodToPod}, {bareGateways, "bare", gatewayToGateway}, {spillwayGateways, "ours", gatewayToGateway},
	}
}

func testbedConfigs(o options) map[string]testbedConfig {
	return map[string]testbedConfig{
		"bare": {bare: true}, "ours": {node: true}, "overlap": {overlap: true}, "many": {peers: o.peers},
	}
}

// sample is the measurement of one scenario in one round.
type sample struct {
	Way   string `json:"way"`
	Round int    `json:"round"`
	netbench.Result
	// CPUSecondsPerGB is the CPU time of all processes of the testbed per 10⁹ bytes of payload.
	CPUSecondsPerGB float64 `json:"cpuSecondsPerGB"`
	// OtherCores is the average number of cores that other programs used during the sample.
	OtherCores float64 `json:"otherCores"`
}

// bitsPerSecond returns the mean throughput of both directions.
func bitsPerSecond(s sample) float64 { return (s.UpBitsPerSecond + s.DownBitsPerSecond) / 2 }
func cpuPerGB(s sample) float64      { return s.CPUSecondsPerGB }
func tcpMicros(s sample) float64     { return s.TCP.MedianMicros }
func udpMicros(s sample) float64     { return s.UDP.MedianMicros }

// runner measures all scenarios in turn.
type runner struct {
	options
	testbeds map[string]*testbed
	logger   *progressLogger
}

// newRunner creates all testbeds and leaves them frozen.
func newRunner(ctx context.Context, o options, logger *progressLogger) (*runner, error) {
	s := &runner{options: o, testbeds: map[string]*testbed{}, logger: logger}
	for name, config := range testbedConfigs(o) {
		start := time.Now()
		p, err := newTestbed(ctx, config)
		if err != nil {
			s.close()
			return nil, fmt.Errorf("create testbed %s: %w", name, err)
		}
		s.testbeds[name] = p
		if err := p.freeze(); err != nil {
			s.close()
			return nil, err
		}
		logger.printf("testbed %s is up, %d processes, after %.1f s", name, len(p.children), time.Since(start).Seconds())
	}
	return s, nil
}

func (s *runner) close() {
	for _, p := range s.testbeds {
		p.close()
	}
}

func (s *runner) run(ctx context.Context) ([]sample, error) {
	var out []sample
	all := scenarios()
	for _, sc := range all { // warm up each scenario once
		short := s.options
		short.duration = min(s.duration, 500*time.Millisecond)
		if _, err := s.runScenario(ctx, sc, short, -1); err != nil {
			return nil, err
		}
	}
	for round := range s.rounds {
		for i := range all { // rotate the order
			sample, err := s.runScenario(ctx, all[(i+round)%len(all)], s.options, round)
			if err != nil {
				return nil, err
			}
			out = append(out, sample)
			s.logger.printf("round %d: %-30s %6.2f Gb/s, %.2f CPU s/GB, UDP %.0f µs", round+1, sample.Way, bitsPerSecond(sample)/1e9, sample.CPUSecondsPerGB, sample.UDP.MedianMicros)
		}
	}
	return out, nil
}

// runScenario measures a scenario while all other testbeds are frozen.
func (s *runner) runScenario(ctx context.Context, sc scenario, o options, round int) (sample, error) {
	if err := ctx.Err(); err != nil {
		return sample{}, err
	}
	p := s.testbeds[sc.testbed]
	if err := p.thaw(); err != nil {
		return sample{}, err
	}
	if err := s.profile(p, sc, round); err != nil {
		return sample{}, err
	}
	start, others, before := time.Now(), otherCPUSeconds(), p.cpuSeconds()
	result, err := p.measure(sc.path, sc.testbed == "bare", o)
	if err != nil {
		return sample{}, fmt.Errorf("measure %s: %w", sc.name, err)
	}
	out := sample{Way: sc.name, Round: round, Result: result, OtherCores: (otherCPUSeconds() - others) / time.Since(start).Seconds()}
	if moved := 2 * bitsPerSecond(out) * o.duration.Seconds() / 8; moved > 0 {
		const giga = 1e9
		out.CPUSecondsPerGB = (p.cpuSeconds() - before) / (moved / giga)
	}
	return out, p.freeze()
}

// profile starts CPU profiles of the gateways in the first round, if -profiles is set.
func (s *runner) profile(p *testbed, sc scenario, round int) error {
	if s.profileDir == "" || round != 0 {
		return nil
	}
	for i, gateway := range p.gateways {
		name := filepath.Join(s.profileDir, fmt.Sprintf("%s-%s-%d.pprof", sc.testbed, []string{"pods", "gateways", "node"}[sc.path], i))
		if _, err := gateway.call(request{Profile: 2 * s.duration, ProfileTo: name}); err != nil {
			return err
		}
	}
	return nil
}
