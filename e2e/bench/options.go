//go:build linux

package main

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"
)

const defaultImage = "registry.k8s.io/pause:3.10"

// errUsage reports an invalid command line. The details have already been printed.
var errUsage = errors.New("wrong usage")

// options holds the command-line flags.
type options struct {
	pods         []int // pod counts, ascending
	rounds       int
	rtts         []time.Duration // ascending; the first is 0
	singlePods   int             // number of pods to create sequentially
	audit        bool
	onlyBursts   bool
	onlyOverhead bool
	peerings     []int  // numbers of Peerings with which to measure the overhead, ascending
	profileDir   string // where to save profiles; empty for none
	waitForIdle  bool   // wait for other programs to be idle, and repeat noisy samples
	jsonPath     string

	writeDocs bool

	kubeconfig, consumer, provider string // select external clusters
	node                           string // the virtual node
	image                          string

	// No flag sets the following.
	noNamespaces bool // the testbed starts without the namespaces of the loads
	noTokens     bool // the pods mount no ServiceAccount token
	noPeering    bool // the clusters start without a Peering
	noControls   bool // the floor runs in the peered clusters
}

// isExternal reports whether the benchmark runs on existing clusters instead of starting a lab.
func (o options) isExternal() bool { return o.consumer != "" }

// controls returns the names of the clusters without Spillway.
func (o options) controls() []string {
	switch {
	case o.isExternal() || o.noControls:
		return nil
	case o.noPeering:
		return []string{controlPrefix + consumerName}
	}
	return []string{controlPrefix + consumerName, controlPrefix + providerName}
}

func (o options) maxPods() int { return o.pods[len(o.pods)-1] }

func parseFlags(args []string, w io.Writer) (options, error) {
	var o options
	var pods, rtts, peerings string
	var quick bool
	f := flag.NewFlagSet("bench", flag.ContinueOnError)
	f.SetOutput(w)
	f.StringVar(&pods, "n", "10,100,1000", "comma-separated pod counts")
	f.IntVar(&o.rounds, "rounds", 3, "number of measurements per load")
	f.StringVar(&rtts, "rtt", "0,50ms,200ms", "round-trip times to the provider's API server, for the largest number of pods, in the first round")
	f.IntVar(&o.singlePods, "single", 20, "number of pods of each kind to create sequentially")
	f.BoolVar(&o.audit, "audit", true, "count spillwayd's API writes in a separate, untimed pass")
	f.BoolVar(&o.waitForIdle, "calm", false, "wait until other programs are idle, and repeat disturbed measurements at most twice")
	f.StringVar(&o.jsonPath, "json", "bin/bench.json", "output file for the results")
	f.BoolVar(&o.onlyBursts, "only-bursts", false, "measure only bursting: the largest number of pods, a second wave, and a Job")
	f.StringVar(&peerings, "peerings", "0,1,20", "numbers of Peerings with which to measure objects that do not use Spillway; empty skips them")
	f.BoolVar(&o.onlyOverhead, "only-overhead", false, "measure only objects that do not use Spillway")
	f.StringVar(&o.profileDir, "profile", "", "directory for profiles of the leaders, API servers and controller managers")
	f.BoolVar(&quick, "quick", false, "one round of 10 and 100 pods, without delays, and at most one Peering")
	f.BoolVar(&o.writeDocs, "write-docs", false, "write the table to "+docsPath)
	f.StringVar(&o.kubeconfig, "kubeconfig", "", "kubeconfig of existing clusters to measure")
	f.StringVar(&o.consumer, "consumer-context", "", "kubeconfig context of the consumer")
	f.StringVar(&o.provider, "provider-context", "", "kubeconfig context of the provider")
	f.StringVar(&o.node, "node", "", "name of the consumer's virtual node")
	f.StringVar(&o.image, "image", defaultImage, "image of the pods; simulated nodes do not pull it")
	if err := f.Parse(args); err != nil {
		return o, errUsage
	}

	if quick {
		setFlagDefaults(f, map[string]string{"n": "10,100", "rounds": "1", "rtt": "0", "single": "5", "audit": "false", "peerings": "0,1"})
	}

	err := cmp.Or(o.complete(pods, rtts, f.Args()), o.completeOverhead(peerings))
	if err != nil {
		fmt.Fprintf(w, "%s. See -help.\n", err)
		return o, errUsage
	}
	return o, nil
}

func setFlagDefaults(f *flag.FlagSet, values map[string]string) {
	f.Visit(func(given *flag.Flag) { delete(values, given.Name) })
	for name, value := range values {
		if err := f.Set(name, value); err != nil {
			panic(err) // the values are hard-coded
		}
	}
}

func (o *options) complete(pods, rtts string, rest []string) (err error) {
	if len(rest) > 0 {
		return fmt.Errorf("unexpected argument %q", rest[0])
	}
	if o.pods, err = parseList(pods, strconv.Atoi); err != nil || o.pods[0] < 1 {
		return fmt.Errorf("-n %s: specify pod counts such as 10,100,1000", pods)
	}
	if o.rtts, err = parseList(rtts, time.ParseDuration); err != nil || o.rtts[0] < 0 {
		return fmt.Errorf("-rtt %s: specify durations such as 0,50ms,200ms", rtts)
	}
	if o.rtts[0] != 0 {
		o.rtts = slices.Insert(o.rtts, 0, 0) // the baseline for the other values
	}

	if o.rounds < 1 || o.singlePods < 0 {
		return errors.New("-rounds must be at least 1 and -single at least 0")
	}
	if o.onlyBursts && (o.isExternal() || o.writeDocs) {
		return errors.New("-only-bursts starts its own clusters and gives no full report: omit -consumer-context and -write-docs")
	}
	if !o.isExternal() && o.provider == "" && o.node == "" && o.kubeconfig == "" {
		return nil
	}
	if o.consumer == "" || o.provider == "" || o.node == "" {
		return errors.New("to measure existing clusters, specify -consumer-context, -provider-context and -node (and -kubeconfig)")
	}

	o.rtts = o.rtts[:1] // latency can be added only in a lab
	return nil
}

func (o *options) completeOverhead(peerings string) (err error) {
	if o.onlyOverhead && (peerings == "" || o.isExternal() || o.onlyBursts || o.writeDocs) {
		return errors.New("-only-overhead needs -peerings, and gives no full report: omit -consumer-context, -only-bursts and -write-docs")
	}
	if o.isExternal() && o.profileDir != "" {
		return errors.New("-profile needs the benchmark's own clusters: omit -consumer-context")
	}
	if peerings == "" || o.isExternal() || o.onlyBursts {
		return nil
	}
	if o.peerings, err = parseList(peerings, strconv.Atoi); err != nil || o.peerings[0] < 0 || slices.Max(o.peerings) > maxPeerings {
		return fmt.Errorf("-peerings %s: specify numbers up to %d, such as 0,1,20", peerings, maxPeerings)
	}

	return nil
}

// parseList parses a comma-separated list and returns it sorted and deduplicated.
func parseList[T int | time.Duration](s string, parse func(string) (T, error)) ([]T, error) {
	var list []T
	for item := range strings.SplitSeq(s, ",") {
		v, err := parse(strings.TrimSpace(item))
		if err != nil {
			return nil, err
		}
		list = append(list, v)
	}
	slices.Sort(list)
	return slices.Compact(list), nil
}
