package install

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/internal/rules/residency"
)

const (
	// copiesTimeout limits the search for obsolete copies, which also gets at most a quarter of --timeout.
	copiesTimeout = 30 * time.Second
	// maxCopyRows limits the table of obsolete copies.
	maxCopyRows = 30
)

// reportObsoleteCopies prints which copies an upgrade removes from peers. An error is printed and does not stop the
// upgrade.
func (i *installRun) reportObsoleteCopies(ctx context.Context) {
	if i.current == nil {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, min(copiesTimeout, i.options.timeout/4))
	defer cancel()

	var err error
	if i.obsolete, err = findObsoleteCopies(ctx, i.home); err != nil {
		i.obsoleteError = strings.Join(strings.Fields(cluster.StatusMessage(err)), " ")
		i.steps.Note("cannot list the copies that the upgrade removes from peers, which does not affect the upgrade: %s", i.obsoleteError)
		return
	}
	if len(i.obsolete) == 0 {
		return
	}

	count := fmt.Sprintf("%d copies", len(i.obsolete))
	if len(i.obsolete) == 1 {
		count = "1 copy"
	}
	if slices.ContainsFunc(i.obsolete, func(c obsoleteCopy) bool { return c.IfIngresses }) {
		count = "up to " + count
	}
	if !i.options.dryRun {
		i.steps.Note("the upgrade removes %s from peers that may not have them; afterwards, `%s` lists what remains",
			count, i.home.Flags.Spillway("audit"))
		return
	}

	i.steps.Note("the upgrade would remove %s from peers that may not have them; running pods keep what they use:", count)
	for _, line := range copiesTable(i.obsolete) {
		i.steps.Note("  %s", line)
	}
}

// copiesTable has a row for each of the sorted copies or, if they are many, for each peer and namespace.
func copiesTable(copies []obsoleteCopy) []string {
	rows := []string{"PEER\tNAMESPACE\tKIND\tNAME"}
	footer := []string(nil)
	if len(copies) <= maxCopyRows {
		for _, c := range copies {
			row := strings.Join([]string{c.Peer, c.Namespace, string(c.Kind), c.Name}, "\t")
			if c.IfIngresses {
				row += " (if the peer serves Ingresses)"
			}
			rows = append(rows, row)
		}
	} else {
		summary := summarizeCopies(copies)
		rows = append([]string{"PEER\tNAMESPACE\tCOPIES"}, summary[:min(len(summary), maxCopyRows)]...)
		if more := len(summary) - maxCopyRows; more > 0 {
			footer = append(footer, fmt.Sprintf("and %d more", more))
		}
		footer = append(footer, "For every name, add -o json.")
	}

	var text strings.Builder
	table := tabwriter.NewWriter(&text, 0, 0, 3, ' ', 0)
	fmt.Fprint(table, strings.Join(rows, "\n"))
	_ = table.Flush() // a strings.Builder returns no error
	return append(strings.Split(text.String(), "\n"), footer...)
}

// summarizeCopies counts sorted copies by kind, in one row for each peer and namespace.
func summarizeCopies(copies []obsoleteCopy) []string {
	var rows, kinds []string
	counts := map[residency.Kind]int{}
	for n, c := range copies {
		counts[c.Kind]++
		last := n+1 == len(copies) || copies[n+1].Peer != c.Peer || copies[n+1].Namespace != c.Namespace
		if last || copies[n+1].Kind != c.Kind {
			kinds = append(kinds, fmt.Sprintf("%s: %d", c.Kind, counts[c.Kind]))
		}
		if last {
			rows = append(rows, c.Peer+"\t"+c.Namespace+"\t"+strings.Join(kinds, ", "))
			kinds = nil
			clear(counts)
		}
	}

	return rows
}
