package costreport

import (
	"cmp"
	"encoding/csv"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"

	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/internal/cost"
)

// report is the result of the command.
type report struct {
	Command string `json:"command"`
	OK      bool   `json:"ok"`
	// Period is nil if the costs are the current ones per hour.
	Period *period `json:"period,omitempty"`
	Rows   []row   `json:"rows"`
	// Totals adds up the known costs, by currency. Complete is false if some cost is unknown.
	Totals   map[string]float64 `json:"totals"`
	Complete bool               `json:"complete"`
	Warnings []string           `json:"warnings,omitempty"`
}

// row is the cost of one namespace in one pool, in one currency.
type row struct {
	cost.Key
	// Pods is zero in the report of a period.
	Pods int `json:"pods,omitempty"`
	// Usage is the requested cores, GiB and GPUs. In the report of a period, they are multiplied by hours.
	Usage cost.Amounts `json:"usage"`
	// Cost is nil if no resource has a price. It omits the resources in Unpriced.
	Cost     *float64        `json:"cost"`
	Currency string          `json:"currency,omitempty"`
	Unpriced []cost.Resource `json:"unpriced,omitempty"`
}

func newReport(in *period, rows []row, warnings []string) report {
	r := report{Command: "cost", OK: true, Period: in, Rows: append([]row{}, rows...), Totals: map[string]float64{}, Complete: true, Warnings: warnings}
	for _, row := range rows {
		if row.Cost != nil {
			r.Totals[row.Currency] += *row.Cost
		}
		r.Complete = r.Complete && row.Cost != nil && len(row.Unpriced) == 0
	}
	return r
}

func (r report) print(term console.Terminal, format string) error {
	if format == console.FormatJSON || format == console.FormatYAML {
		return console.Print(term.Out, format, r)
	}
	for _, warning := range r.Warnings {
		fmt.Fprintln(term.Err, console.StyleFor(term.Err).Warn("Warning:"), warning)
	}
	if format == formatCSV {
		return r.printCSV(term.Out)
	}
	return r.printTable(term.Out)
}

// header returns the names of the columns.
func (r report) header() []string {
	if r.Period != nil {
		return []string{"namespace", "peer", "pool", "cpu_hours", "gib_hours", "gpu_hours", "cost", "currency", "unpriced"}
	}
	return []string{"namespace", "peer", "pool", "pods", "cpu", "gib", "gpu", "cost_per_hour", "currency", "unpriced"}
}

// cells returns the columns of a row. amount formats its cost, if that is known.
func (r report) cells(row row, decimals int, amount func(float64) string) []string {
	cells := []string{row.Namespace, row.Peer, row.Pool}
	if r.Period == nil {
		cells = append(cells, strconv.Itoa(row.Pods))
	}

	for _, resource := range cost.Resources() {
		cells = append(cells, formatNumber(row.Usage[resource], decimals))
	}

	text := cost.Unknown
	if row.Cost != nil {
		text = amount(*row.Cost)
	}

	var unpriced []string
	for _, resource := range row.Unpriced {
		unpriced = append(unpriced, string(resource))
	}
	return append(cells, text, row.Currency, strings.Join(unpriced, ","))
}

func (r report) printCSV(w io.Writer) error {
	const decimals = 6
	records := [][]string{r.header()}
	for _, row := range r.Rows {
		cells := r.cells(row, decimals, func(amount float64) string { return formatNumber(amount, decimals) })
		for i, cell := range cells {
			cells[i] = escapeFormula(cell)
		}
		records = append(records, cells)
	}
	return csv.NewWriter(w).WriteAll(records)
}

// escapeFormula prefixes an apostrophe to a cell that a spreadsheet would evaluate. It also replaces the characters at
// which a spreadsheet with another list separator would start a new cell.
func escapeFormula(cell string) string {
	if trimmed := strings.TrimLeft(cell, " "); trimmed != "" && strings.ContainsAny(trimmed[:1], "=+-@\t\r\n") {
		cell = "'" + cell
	}
	return strings.NewReplacer(";", " ", "\t", " ", "\r", " ", "\n", " ").Replace(cell)
}

func (r report) printTable(w io.Writer) error {
	if len(r.Rows) == 0 {
		text := "No pods are in peers."
		if r.Period != nil {
			text = fmt.Sprintf("No pods were in peers %s.", r.Period)
		}
		_, err := fmt.Fprintln(w, text)
		return err
	}

	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, strings.ToUpper(strings.ReplaceAll(strings.Join(r.header(), "\t"), "_", "-")))
	for _, row := range r.Rows {
		cells := r.cells(row, 2, func(amount float64) string { return lowerBound(formatMoney(amount), len(row.Unpriced) > 0) })
		for i, cell := range cells {
			cells[i] = console.OrDash(strings.Join(strings.Fields(cell), " "))
		}
		fmt.Fprintln(table, strings.Join(cells, "\t"))
	}

	if err := table.Flush(); err != nil {
		return err
	}

	_, err := fmt.Fprintf(w, "\n%s\n", r.summary())
	return err
}

// summary returns the lines below the table.
func (r report) summary() string {
	var totals []string
	for _, currency := range slices.Sorted(maps.Keys(r.Totals)) {
		totals = append(totals, formatMoney(r.Totals[currency])+" "+currency)
	}

	label := "Total per hour"
	if r.Period != nil {
		label = "Total " + r.Period.String()
	}

	text := label + ": " + cmp.Or(lowerBound(strings.Join(totals, " and "), !r.Complete && len(totals) > 0), cost.Unknown)
	if !r.Complete {
		text += "\nSome requests have no known price. A price in spec.borrow.prices of a Peering applies from when it is set."
	}
	return text
}

func lowerBound(amount string, isPartial bool) string {
	if isPartial {
		return "at least " + amount
	}
	return amount
}

// precision returns decimals, or as many more as v needs for two significant digits.
func precision(v float64, decimals int) int {
	if v <= 0 {
		return decimals
	}
	return max(decimals, 1-int(math.Floor(math.Log10(v))))
}

// formatMoney formats an amount with two decimals, or with more so that a small one does not look like zero.
func formatMoney(v float64) string { return strconv.FormatFloat(v, 'f', precision(v, 2), 64) }

// formatNumber rounds v and omits trailing zeros.
func formatNumber(v float64, decimals int) string {
	return strings.TrimSuffix(strings.TrimRight(strconv.FormatFloat(v, 'f', precision(v, decimals), 64), "0"), ".")
}
