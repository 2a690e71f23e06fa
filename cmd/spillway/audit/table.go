package audit

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"

	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/internal/rules/residency"
)

// print writes the table, followed by the warnings and violations of each peer.
func (r report) print(w io.Writer, opts options) error {
	switch {
	case r.Forbidden:
		return r.printAsOwner(w)
	case r.peerings == 0:
		fmt.Fprintf(w, "The cluster of context %s is not peered with any other. %s\n", r.Context, peerings.HowToPeer(r.ref))
		return nil
	case len(r.Peers) == 0:
		fmt.Fprintf(w, "The cluster of context %s does not borrow from %s, so it has nothing there.\n", r.Context,
			cmp.Or(opts.peer, "any peer"))
		return nil
	}

	var table strings.Builder
	if err := r.printTable(&table, opts.format == console.FormatWide); err != nil {
		return err
	}

	paragraphs := []string{table.String()}
	for _, p := range r.Peers {
		if len(p.Namespaces)+len(p.Warnings)+len(p.Violations) == 0 {
			what := "Nothing"
			if r.Namespace != "" {
				what = "Nothing of namespace " + r.Namespace
			}
			paragraphs = append(paragraphs, fmt.Sprintf("%s is in peer %s.\n", what, p.Name))
		}

		for _, warning := range p.Warnings {
			paragraphs = append(paragraphs,
				fmt.Sprintf("%s: %s\n  → %s\n", p.Name, console.Sentence(oneLine(warning.Message)), console.Sentence(warning.Action)))
		}
		paragraphs = append(paragraphs, p.describeViolations()...)
	}

	paragraphs = append(paragraphs, r.describeRules()...)
	if r.OK && table.Len() > 0 {
		paragraphs = append(paragraphs, "No data residency rule is violated.\n")
	}

	_, err := fmt.Fprint(w, strings.Join(slices.DeleteFunc(paragraphs, func(text string) bool { return text == "" }), "\n"))
	return err
}

// describeRules returns a table of the rules, and a paragraph for each mistake.
func (r report) describeRules() (paragraphs []string) {
	if len(r.Rules) > 0 {
		var text strings.Builder
		table := tabwriter.NewWriter(&text, 0, 0, 3, ' ', 0)
		fmt.Fprintln(table, "NAMESPACE\tMAY USE")
		for _, rule := range r.Rules {
			fmt.Fprintf(table, "%s\t%s\n", rule.Namespace, rule.Rule)
		}
		_ = table.Flush() // a strings.Builder does not fail
		paragraphs = append(paragraphs, text.String())
	}

	for _, m := range r.Mistakes {
		paragraphs = append(paragraphs, fmt.Sprintf("%s\n  → %s\n", console.Sentence(m.Message), m.Action))
	}

	for _, kind := range r.Unchecked {
		paragraphs = append(paragraphs, fmt.Sprintf("You may not list %ss, so their labels and annotations were not checked.\n", kind))
	}
	return paragraphs
}

// printTable writes a row for each peer and namespace, and nothing if there is none.
func (r report) printTable(w io.Writer, wide bool) error {
	if !slices.ContainsFunc(r.Peers, func(p peerReport) bool { return len(p.Namespaces) > 0 }) {
		return nil
	}

	kinds := r.kinds()
	header := []string{"PEER", "NAMESPACE"}
	for _, kind := range kinds {
		header = append(header, heading(kind))
	}

	header = append(header, "VIOLATIONS")
	if wide {
		header = append(header, "REMOTE NAMESPACE")
	}

	table := tabwriter.NewWriter(w, 0, 0, 3, ' ', 0)
	fmt.Fprintln(table, strings.Join(header, "\t"))
	for _, p := range r.Peers {
		violations := map[string]int{}
		for _, v := range p.Violations {
			violations[v.Namespace] += v.Count
		}

		for _, ns := range p.Namespaces {
			cells := []string{p.Name, oneLine(ns.Namespace)}
			for _, kind := range kinds {
				cells = append(cells, strconv.Itoa(ns.Objects[kind]))
			}
			cells = append(cells, strconv.Itoa(violations[ns.Namespace]))
			if wide {
				cells = append(cells, oneLine(ns.RemoteNamespace))
			}
			fmt.Fprintln(table, strings.Join(cells, "\t"))
		}
	}

	return table.Flush()
}

// kinds returns the columns: pods, Secrets and ConfigMaps, then by name the other kinds that any peer has.
func (r report) kinds() []residency.Kind {
	kinds := []residency.Kind{residency.Pod, residency.Secret, residency.ConfigMap}
	fixed := len(kinds)
	for _, p := range r.Peers {
		for _, ns := range p.Namespaces {
			for kind := range ns.Objects {
				if !slices.Contains(kinds, kind) {
					kinds = append(kinds, kind)
				}
			}
		}
	}

	slices.Sort(kinds[fixed:])
	return kinds
}

func heading(kind residency.Kind) string {
	switch kind {
	case residency.Ingress:
		return "INGRESSES"
	case residency.NetworkPolicy:
		return "NETWORKPOLICIES"
	case residency.PodDisruptionBudget:
		return "PDBS"
	case residency.PersistentVolumeClaim:
		return "PVCS"
	}

	return strings.ToUpper(oneLine(string(kind))) + "S"
}

// describeViolations returns a paragraph for each namespace and rule.
func (p peerReport) describeViolations() []string {
	var headlines []string
	objects := map[string][]string{}
	actions := map[string][]string{}
	for _, v := range p.Violations {
		headline := oneLine(fmt.Sprintf("%s: violation in namespace %s: %s", p.Name, v.Namespace, console.Sentence(v.Message)))
		if objects[headline] == nil {
			headlines = append(headlines, headline)
		}

		line := fmt.Sprintf("%s (%d)", v.Kind, v.Count)
		if len(v.Names) > 0 {
			line += ": " + strings.Join(v.Names, ", ")
			if more := v.Count - len(v.Names); more > 0 {
				line += fmt.Sprintf(" and %d more", more)
			}
		}

		objects[headline] = append(objects[headline], oneLine(line))
		if action := "→ " + console.Sentence(oneLine(v.Action)); !slices.Contains(actions[headline], action) {
			actions[headline] = append(actions[headline], action)
		}
	}

	var paragraphs []string
	for _, headline := range headlines {
		paragraphs = append(paragraphs, strings.Join(slices.Concat([]string{headline}, objects[headline], actions[headline]), "\n  ")+"\n")
	}
	return paragraphs
}

// oneLine collapses whitespace, so that a name chosen by a peer cannot add rows or columns. console.Output escapes the
// other control characters.
func oneLine(text string) string { return strings.Join(strings.Fields(text), " ") }
