//go:build linux

package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"strconv"
	"strings"
)

// The largest points: the hard limit of a tenant's namespaces, and the clusters of a lab without the consumer.
const (
	maxNamespaces = 4000
	maxPeers      = 49
)

// scaleOptions holds the command-line flags that follow -scale.
type scaleOptions struct {
	sizes      map[string][]int // by dimension; ascending
	spreadPods int              // number of pods in the dimensions other than pods
	profileDir string
	jsonPath   string
	from       []string // results to report instead of measuring
}

func parseScaleFlags(args []string, w io.Writer) (scaleOptions, error) {
	var o scaleOptions
	f := flag.NewFlagSet("bench -scale", flag.ContinueOnError)
	f.SetOutput(w)
	lists := map[string]*string{
		dimensionPods:       f.String(dimensionPods, "1000,10000", "comma-separated numbers of pods; empty skips them"),
		dimensionNamespaces: f.String(dimensionNamespaces, "10,100,1000", "comma-separated numbers of open namespaces; empty skips them"),
		dimensionPeers:      f.String(dimensionPeers, "2,20", "comma-separated numbers of peers; empty skips them"),
	}

	f.IntVar(&o.spreadPods, "spread", 200, "number of pods to spread over the namespaces, and over the peers")
	f.StringVar(&o.profileDir, "profile", "", "directory for profiles of the leaders, API servers and controller managers")
	f.StringVar(&o.jsonPath, "json", "bin/bench-scale.json", "output file for the results, written after every point")
	from := f.String("from", "", "comma-separated JSON files of one commit to report instead of measuring; later points replace earlier ones")
	quick := f.Bool("quick", false, "100 pods, and 30 pods over 10 namespaces and over 3 peers")
	if err := f.Parse(args); err != nil {
		return o, errUsage
	}
	if *quick {
		setFlagDefaults(f, map[string]string{dimensionPods: "100", dimensionNamespaces: "10", dimensionPeers: "3", "spread": "30"})
	}
	if *from != "" {
		o.from = strings.Split(*from, ",")
	}

	if err := o.complete(lists, f.Args()); err != nil {
		fmt.Fprintf(w, "%s. See -scale -help.\n", err)
		return o, errUsage
	}
	return o, nil
}

func (o *scaleOptions) complete(lists map[string]*string, rest []string) error {
	if len(rest) > 0 {
		return fmt.Errorf("unexpected argument %q", rest[0])
	}

	o.sizes = map[string][]int{}
	for _, dimension := range dimensions() {
		list := *lists[dimension]
		if list == "" {
			continue
		}

		sizes, err := parseList(list, strconv.Atoi)
		if err != nil || sizes[0] < 1 {
			return fmt.Errorf("-%s %s: specify numbers such as 2,20", dimension, list)
		}

		limit, limited := map[string]int{dimensionNamespaces: maxNamespaces, dimensionPeers: maxPeers}[dimension]
		if limited && sizes[len(sizes)-1] > limit {
			return fmt.Errorf("-%s %s: specify at most %d", dimension, list, limit)
		}
		o.sizes[dimension] = sizes
	}

	if len(o.sizes) == 0 && o.from == nil {
		return errors.New("nothing to measure: specify -pods, -namespaces or -peers")
	}
	if o.spreadPods < 1 {
		return errors.New("-spread must be at least 1")
	}
	return nil
}

// testbedOptions returns the options of a testbed that fits all points of a dimension.
func (o scaleOptions) testbedOptions(dimension string) options {
	pods := []int{o.spreadPods}
	if dimension == dimensionPods {
		pods = o.sizes[dimension]
	}
	return options{pods: pods, image: defaultImage, profileDir: o.profileDir, noNamespaces: true,
		noTokens: dimension == dimensionPeers, noControls: dimension != dimensionPods}
}
