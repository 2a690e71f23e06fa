package migrate

import (
	"bytes"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"

	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/spillway-dev/spillway/cmd/spillway/console"
)

// maxBlocked limits the items of each cause in the table. JSON and Markdown have all.
const maxBlocked = 5

func (s size) cpu() string { return resource.NewMilliQuantity(s.MilliCPU, resource.DecimalSI).String() }

func (s size) String() string {
	return fmt.Sprintf("%s, %s CPU and %s of memory", console.Plural(int(s.Pods), "pod"), s.cpu(), console.ByteCount(s.MemoryBytes))
}

func (p *migrationPlan) rows() [][]string {
	rows := [][]string{{"WAVE", "NAMESPACE", "MIGRATE", "HAND OVER", "PODS", "CPU", "MEMORY", "DATA", "CALLS"}}
	for _, ns := range p.Namespaces {
		var sum size
		migrate := 0
		handOver := 0
		for _, w := range ns.Workloads {
			sum.add(w.size)
			if w.CanMigrate {
				migrate++
			}
			if w.CanHandOver {
				handOver++
			}
		}

		rows = append(rows, []string{fmt.Sprint(ns.Wave), ns.Name, fmt.Sprintf("%d/%d", migrate, len(ns.Workloads)),
			fmt.Sprintf("%d/%d", handOver, len(ns.Workloads)), fmt.Sprint(sum.Pods), sum.cpu(), console.ByteCount(sum.MemoryBytes),
			console.ByteCount(sum.DataBytes), console.OrDash(console.JoinNames(ns.Calls, 5))})
	}

	return rows
}

func (p *migrationPlan) print(out io.Writer, markdown bool) error {
	w := &bytes.Buffer{}
	if markdown {
		fmt.Fprintf(w, "# Migration plan for %s\n\n", p.To)
	}

	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	for i, row := range p.rows() {
		if !markdown {
			fmt.Fprintln(table, strings.Join(row, "\t"))
		} else {
			fmt.Fprintf(w, "| %s |\n", strings.Join(row, " | "))
			if i == 0 {
				fmt.Fprintf(w, "|%s\n", strings.Repeat("---|", len(row)))
			}
		}
	}

	if err := table.Flush(); err != nil {
		return err
	}

	fmt.Fprintf(w, "\nCan migrate: %s, with %s in PVCs. %s offers %s.\n", p.Movable, console.ByteCount(p.Movable.DataBytes), p.To, p.Allocatable)
	if p.Blocked != (size{}) {
		fmt.Fprintf(w, "Cannot migrate yet: %s, with %s in PVCs.\n", p.Blocked, console.ByteCount(p.Blocked.DataBytes))
	}

	fmt.Fprintln(w, p.Note)
	for _, b := range p.Blockers {
		printItems(w, fmt.Sprintf("Stops %s: %s", b.Stops, b.Cause), b.Items, markdown)
	}
	if len(p.Warnings) > 0 {
		printItems(w, "Warnings", p.Warnings, markdown)
	}

	_, err := out.Write(w.Bytes())
	return err
}

func printItems(w *bytes.Buffer, title string, items []blocked, markdown bool) {
	heading := "\n%s (%d)\n"
	escape := func(text string) string { return text }
	if markdown {
		heading = "\n## %s (%d)\n\n"
		escape = escapeMarkdown
	}

	fmt.Fprintf(w, heading, title, len(items))
	for i, item := range items {
		if i == maxBlocked && !markdown {
			fmt.Fprintf(w, "- and %d more; -o markdown lists all\n", len(items)-i)
			break
		}
		fmt.Fprintf(w, "- %s: %s\n", strings.TrimSpace(item.Namespace+" "+item.Subject), escape(item.Message))
	}
}

// escapeMarkdown keeps a message, which can quote users' annotations, on one line and free of markup.
func escapeMarkdown(text string) string {
	var b strings.Builder
	for _, r := range strings.Join(strings.Fields(text), " ") {
		if strings.ContainsRune("\\`*_[]<>|&~!$", r) {
			b.WriteByte('\\')
		}
		b.WriteRune(r)
	}
	return b.String()
}
