// Package clidoc generates the Markdown reference of a cobra program. The hidden command `docs` prints it.
//
//	root.AddCommand(clidoc.Command())
package clidoc

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// Command returns the hidden command that prints the reference of its root command.
func Command() *cobra.Command {
	return &cobra.Command{
		Use:    "docs",
		Short:  "Print the reference of all commands as Markdown",
		Hidden: true,
		Args:   cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return Write(cmd.OutOrStdout(), cmd.Root())
		},
	}
}

// Write prints a table of all commands of root, and then a level 3 section for each. The output is the same on every
// machine if flags describe machine-dependent defaults in their usage, as "(default: …)".
func Write(w io.Writer, root *cobra.Command) error {
	var b strings.Builder
	commands := visibleCommands(root)
	b.WriteString("| command | what it does |\n|---|---|\n")
	for _, cmd := range commands {
		fmt.Fprintf(&b, "| [`%s`](#%s) | %s |\n", cmd.CommandPath(), anchor(cmd.CommandPath()), Cell(cmd.Short))
	}

	for _, cmd := range commands {
		writeSection(&b, cmd)
	}

	_, err := io.WriteString(w, b.String())
	return err
}

// visibleCommands returns cmd, unless it is the root, and its visible descendants, in the order of the help output.
func visibleCommands(cmd *cobra.Command) []*cobra.Command {
	var out []*cobra.Command
	if cmd.HasParent() {
		out = append(out, cmd)
	}
	if cmd.Name() == "completion" {
		return out // omit the subcommand for each shell
	}

	for _, child := range cmd.Commands() {
		if child.IsAvailableCommand() && child.Name() != "help" {
			out = append(out, visibleCommands(child)...)
		}
	}
	return out
}

func writeSection(b *strings.Builder, cmd *cobra.Command) {
	fmt.Fprintf(b, "\n### %s\n\n", cmd.CommandPath())
	text := cmd.Long
	text = cmp.Or(text, cmd.Short+".")
	b.WriteString(strings.TrimSpace(text) + "\n")
	fmt.Fprintf(b, "\n```\n%s\n```\n", usage(cmd))
	if example := dedent(cmd.Example); example != "" {
		fmt.Fprintf(b, "\n```sh\n%s\n```\n", example)
	}

	rows := flagRows(cmd)
	if len(rows) > 0 {
		b.WriteString("\n| flag | default | description |\n|---|---|---|\n" + strings.Join(rows, ""))
	}
}

// usage returns the usage line of cmd. A command that only groups subcommands ends in [command].
func usage(cmd *cobra.Command) string {
	if cmd.HasAvailableSubCommands() && !strings.Contains(cmd.Use, " ") && len(flagRows(cmd)) == 0 {
		return cmd.CommandPath() + " [command]"
	}
	return cmd.UseLine()
}

func flagRows(cmd *cobra.Command) []string {
	var rows []string
	cmd.NonInheritedFlags().VisitAll(func(f *pflag.Flag) {
		if !f.Hidden && f.Name != "help" {
			rows = append(rows, flagRow(f))
		}
	})

	cmd.InheritedFlags().VisitAll(func(f *pflag.Flag) {
		if !f.Hidden && f.Name != "help" {
			rows = append(rows, flagRow(f))
		}
	})
	return rows
}

func flagRow(f *pflag.Flag) string {
	kind, help := pflag.UnquoteUsage(f)
	name := "`--" + f.Name + "`"
	if f.Shorthand != "" {
		name = "`-" + f.Shorthand + "`, " + name
	}
	if kind != "" {
		name += " " + kind
	}
	return fmt.Sprintf("| %s | %s | %s |\n", name, defaultOf(f), Cell(help))
}

// defaultOf formats the default of a flag. It is empty for a zero value, and if the usage already describes the
// default.
func defaultOf(f *pflag.Flag) string {
	if strings.Contains(f.Usage, "(default: ") {
		return ""
	}

	switch f.DefValue {
	case "", "0", "0s", "false", "[]", "<nil>":
		return ""
	}

	value := f.DefValue
	if strings.HasSuffix(f.Value.Type(), "Slice") || strings.HasSuffix(f.Value.Type(), "Array") {
		value = strings.Trim(value, "[]")
	}
	if f.Value.Type() == "duration" {
		value = shortDuration(value)
	}
	return "`" + value + "`"
}

// shortDuration turns 2m0s into 2m, and 1h0m0s into 1h.
func shortDuration(d string) string {
	if strings.HasSuffix(d, "m0s") {
		d = strings.TrimSuffix(d, "0s")
	}
	if strings.HasSuffix(d, "h0m") {
		d = strings.TrimSuffix(d, "0m")
	}
	return d
}

// dedent removes the indentation of the first line from all lines.
func dedent(text string) string {
	text = strings.Trim(text, "\n")
	margin := text[:len(text)-len(strings.TrimLeft(text, " "))]
	lines := strings.Split(text, "\n")
	for i, line := range lines {
		lines[i] = strings.TrimRight(strings.TrimPrefix(line, margin), " ")
	}
	return strings.Join(lines, "\n")
}

// anchor returns the anchor that Markdown renderers generate for a heading of plain words.
func anchor(heading string) string {
	return strings.ReplaceAll(strings.ToLower(heading), " ", "-")
}

// Cell collapses whitespace and escapes text for a Markdown table cell.
func Cell(text string) string {
	text = strings.Join(strings.Fields(text), " ")
	return strings.NewReplacer("|", `\|`, "<", "&lt;", ">", "&gt;", "*", `\*`).Replace(text)
}
