//go:build linux

package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"time"
)

// errUsage reports an invalid command line. The details have already been printed.
var errUsage = errors.New("wrong usage")

// options holds the command-line flags.
type options struct {
	rounds       int
	pairs        int // per round, in the main comparison
	otherPairs   int // per round, in each other comparison
	timerSlack   time.Duration
	duration     time.Duration // per throughput run and direction
	count        int           // round trips per latency run
	peers        int           // peers per gateway in the many-peers scenario
	idlePeers    int
	idleDuration time.Duration
	jsonPath     string
	profileDir   string

	writeDocs bool
}

func parseFlags(args []string, w io.Writer) (options, error) {
	var o options
	var quick bool
	f := flag.NewFlagSet("tunnel", flag.ContinueOnError)
	f.SetOutput(w)
	f.IntVar(&o.rounds, "rounds", 8, "number of times that each comparison runs, with new processes; 0 skips them")
	f.IntVar(&o.pairs, "pairs", 14, "pairs of measurements per round, pod to pod against wireguard-go")
	f.IntVar(&o.otherPairs, "other-pairs", 2, "pairs of measurements per round in each other comparison; 0 skips them")
	f.DurationVar(&o.duration, "duration", 200*time.Millisecond, "duration of each throughput measurement, per direction")
	f.DurationVar(&o.timerSlack, "timer-slack", 5*time.Millisecond, "timer slack of all processes, by default that of spillwayd node; 0 uses the system's")
	f.IntVar(&o.count, "count", 500, "number of TCP and of UDP round trips per round")
	f.IntVar(&o.peers, "peers", 250, "number of peers in the many-peers scenario, at most 250")
	f.IntVar(&o.idlePeers, "idle-peers", 100, "number of peers of the idle gateway, at most 250")
	f.DurationVar(&o.idleDuration, "idle", 20*time.Second, "how long to observe the idle gateway; 0 skips it")
	f.StringVar(&o.jsonPath, "json", "bin/bench-tunnel.json", "output file for the results")
	f.StringVar(&o.profileDir, "profiles", "", "directory for CPU profiles of the gateways; profiling adds some overhead")
	f.BoolVar(&quick, "quick", false, "two short rounds")
	f.BoolVar(&o.writeDocs, "write-docs", false, "write the table to "+docsPath)
	if err := f.Parse(args); err != nil {
		return o, errUsage
	}

	if quick {
		setFlagDefaults(f, map[string]string{"rounds": "2", "pairs": "6", "idle": "10s"})
	}

	const maxPeers = 250
	if len(f.Args()) > 0 || o.rounds < 0 || o.pairs < 1 || o.otherPairs < 0 || o.duration < time.Millisecond || o.timerSlack < 0 ||
		o.peers < 1 || o.peers > maxPeers || o.idlePeers < 1 || o.idlePeers > maxPeers {
		fmt.Fprintf(w, "Invalid arguments. See -help.\n")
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
