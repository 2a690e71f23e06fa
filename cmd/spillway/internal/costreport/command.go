// Package costreport implements `spillway cost`, which reports the current hourly cost of the pods in peers from the
// cluster, or the cost of a period from the controller's counters in a Prometheus.
package costreport

import (
	"context"
	"fmt"
	"time"

	"github.com/prometheus/common/model"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
)

const (
	formatCSV     = "csv"
	defaultPeriod = 24 * time.Hour
	// tokenEnv names the environment variable with the bearer token for Prometheus.
	tokenEnv = "SPILLWAY_PROMETHEUS_TOKEN"
)

type options struct {
	local     cluster.KubeconfigRef
	namespace string // empty: all
	format    string

	prometheus, tokenFile string
	since, from, to       string
	selector              []string
}

// Command returns `spillway cost`.
func Command(term console.Terminal) *cobra.Command {
	var opts options
	cmd := &cobra.Command{
		Use:   "cost",
		Short: "Show what the pods in peers cost, by namespace and peer",
		Long: `Show what the pods in peers cost per hour now: their requests multiplied by the prices in spec.borrow of each Peering.
This needs permission to list Peerings, and pods in all namespaces or in the one of --namespace.

With --prometheus, show what they cost in a period instead. That needs a Prometheus that scrapes the controller, and no
access to the cluster. A bearer token is read from --prometheus-token-file or $` + tokenEnv + `.
The period begins and ends at the last scrape before each time.

A cost without a price is unknown, and null in JSON. If only some resources have a price, the cost is a lower bound, and
the column UNPRICED names the others. Amounts in different currencies are never added.`,
		Example: `  # the current cost per hour
  spillway cost

  # the same for one namespace
  spillway cost -n shop

  # the cost of the last seven days
  spillway cost --prometheus http://localhost:9090 --since 7d

  # March as a spreadsheet, from a Prometheus that has the metrics of several clusters
  spillway cost --prometheus https://metrics.example.com/prometheus --selector cluster=home \
    --from 2026-03-01 --to 2026-04-01 -o csv > march.csv`,
		Args: console.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			gather, err := opts.source(cmd.Flags(), time.Now())
			if err != nil {
				return err
			}
			r, err := gather(cmd.Context())
			if err != nil {
				return console.AsFailure(err)
			}
			return console.AsFailure(r.print(term, opts.format))
		},
	}
	flags := cmd.Flags()
	flags.SortFlags = false
	cluster.AddFlags(flags, &opts.local, nil)
	flags.StringVarP(&opts.namespace, "namespace", "n", "", "only this namespace (default: all)")
	flags.StringVarP(&opts.format, "output", "o", "", "print json, yaml or csv")
	flags.StringVar(&opts.prometheus, "prometheus", "", "URL of a Prometheus, with its path prefix if it has one; shows the cost of a period")
	flags.StringVar(&opts.since, "since", "", "length of the period, such as 90m, 24h or 7d (default: 24h)")
	flags.StringVar(&opts.from, "from", "", "start of the period: a date, for its start in local time, or an RFC 3339 time")
	flags.StringVar(&opts.to, "to", "", "end of the period, in the same format (default: now)")
	flags.StringArrayVar(&opts.selector, "selector", nil, "only the series with this LABEL=VALUE, to select one of several clusters; may be repeated")
	flags.StringVar(&opts.tokenFile, "prometheus-token-file", "", "file with a bearer token for Prometheus")
	return cmd
}

// source validates the flags, and returns the function that builds the report.
func (o options) source(flags *pflag.FlagSet, now time.Time) (func(context.Context) (report, error), error) {
	if err := console.CheckFormat(o.format, console.FormatJSON, console.FormatYAML, formatCSV); err != nil {
		return nil, err
	}
	if err := cluster.CheckNamespace(o.namespace); err != nil {
		return nil, err
	}

	if !flags.Changed("prometheus") {
		for _, name := range []string{"since", "from", "to", "selector", "prometheus-token-file"} {
			if flags.Changed(name) {
				return nil, console.Usagef("Add --prometheus URL.", "--%s needs a Prometheus, because the cluster keeps no history", name)
			}
		}
		return func(ctx context.Context) (report, error) { return currentRates(ctx, o.local, o.namespace) }, nil
	}

	p, err := o.period(now)
	if err != nil {
		return nil, err
	}

	server, err := newPrometheus(o)
	return func(ctx context.Context) (report, error) { return server.totals(ctx, p, o.namespace) }, err
}

// period is the time after From, up to and including To.
type period struct {
	From time.Time `json:"from"`
	To   time.Time `json:"to"`
}

func (p period) String() string {
	return fmt.Sprintf("from %s to %s", p.From.Format(time.RFC3339), p.To.Format(time.RFC3339))
}

// period returns the period that the flags describe, in whole seconds. It ends no later than now.
func (o options) period(now time.Time) (p period, err error) {
	if o.since != "" && o.from != "" {
		return p, console.Usagef("Use one of them.", "--since and --from both set the start of the period")
	}

	p.To = now
	if o.to != "" {
		if p.To, err = parseTime("to", o.to, now.Location()); err != nil {
			return p, err
		}
	}

	length := model.Duration(defaultPeriod)
	if o.since != "" {
		if length, err = model.ParseDuration(o.since); err != nil {
			return p, console.Usagef("Use a duration like 90m, 24h or 7d.", "--since %q is not a duration", o.since)
		}
	}

	p.From = p.To.Add(-time.Duration(length))
	if o.from != "" {
		if p.From, err = parseTime("from", o.from, now.Location()); err != nil {
			return p, err
		}
	}
	if p.To.After(now) {
		p.To = now
	}

	p.From = p.From.Truncate(time.Second)
	p.To = p.To.Truncate(time.Second)
	if !p.From.Before(p.To) {
		return p, console.Usagef("Use a start that is in the past, and before the end.", "the period %s is empty", p)
	}
	return p, nil
}

func parseTime(flag, text string, zone *time.Location) (time.Time, error) {
	for _, layout := range []string{time.DateOnly, time.RFC3339} {
		if t, err := time.ParseInLocation(layout, text, zone); err == nil {
			return t, nil
		}
	}
	return time.Time{}, console.Usagef("Use a date like 2026-03-01, or a time like 2026-03-01T08:00:00Z.", "--%s %q is not a time", flag, text)
}
