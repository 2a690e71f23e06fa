// Command docs generates the reference documentation from the commands, the CRDs and the chart.
//
//	go run ./build/docs            write the pages
//	go run ./build/docs -check     only report stale pages
//
// Run it from the module root.
package main

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"strings"

	"github.com/spillway-dev/spillway/charts"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	check := flag.Bool("check", false, "do not write; fail if a page is out of date")
	flag.Parse()
	err := run(ctx, *check)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "docs:", err)
		os.Exit(1)
	}
}

// page is a file in docs/ and the function that generates its new content from the old.
type page struct {
	name     string
	generate func(ctx context.Context, old string) (string, error)
}

func pages() []page {
	return []page{
		{"commands.md", func(ctx context.Context, _ string) (string, error) { return commandsPage(ctx) }},
		{"fields.md", func(context.Context, string) (string, error) { return fieldsPage(charts.Spillway()) }},
		{"reference/permissions.md", func(_ context.Context, old string) (string, error) { return securityPage(old) }},
	}
}

func run(ctx context.Context, check bool) error {
	var stale []string
	for _, p := range pages() {
		path := filepath.Join("docs", p.name)
		old, err := os.ReadFile(path)
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}

		text, err := p.generate(ctx, string(old))
		if err != nil {
			return fmt.Errorf("make %s: %w", path, err)
		}
		if bytes.Equal(old, []byte(text)) {
			continue
		}
		if check {
			stale = append(stale, path+": "+firstDifference(string(old), text))
			continue
		}
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			return err
		}
	}

	if len(stale) > 0 {
		return fmt.Errorf("these pages are out of date: run make generate and commit the result\n%s", strings.Join(stale, "\n"))
	}
	return nil
}

// firstDifference describes the first line in which two texts differ.
func firstDifference(old, text string) string {
	oldLines := strings.Split(old, "\n")
	newLines := strings.Split(text, "\n")
	for i := 0; i < max(len(oldLines), len(newLines)); i++ {
		a := lineAt(oldLines, i)
		b := lineAt(newLines, i)
		if a != b {
			return fmt.Sprintf("line %d is %q, want %q", i+1, a, b)
		}
	}
	return "no difference"
}

func lineAt(lines []string, i int) string {
	if i < len(lines) {
		return lines[i]
	}
	return ""
}

// replaceSection replaces the text between the lines <!-- name: begin --> and <!-- name: end --> of a page.
func replaceSection(page, name, text string) (string, error) {
	begin := "<!-- " + name + ": begin -->\n"
	end := "<!-- " + name + ": end -->"
	head, rest, found := strings.Cut(page, begin)
	_, tail, closed := strings.Cut(rest, end)
	if !found || !closed {
		return "", fmt.Errorf("section %s...%s not found", strings.TrimSpace(begin), end)
	}
	return head + begin + strings.TrimRight(text, "\n") + "\n" + end + tail, nil
}
