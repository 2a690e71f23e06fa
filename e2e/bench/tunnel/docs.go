//go:build linux

package main

import (
	"fmt"
	"os"
	"strings"
)

// docsPath is the page that holds the published report, relative to the repository root.
const docsPath = "docs/decide/benchmarks.md"

// Markers that delimit the report in the page.
const (
	docsBegin = "<!-- bench-tunnel: begin -->"
	docsEnd   = "<!-- bench-tunnel: end -->"
)

// updateDocs replaces the report in the page at path.
func updateDocs(path, report string) error {
	page, err := os.ReadFile(path)
	if err != nil {
		return fmt.Errorf("read the page (run from the root of the checkout): %w", err)
	}

	page, err = replaceBlock(page, report)
	if err != nil {
		return fmt.Errorf("update %s: %w", path, err)
	}
	if err := os.WriteFile(path, page, 0o644); err != nil {
		return fmt.Errorf("write the page: %w", err)
	}
	return nil
}

// replaceBlock replaces the text between the two markers with report.
func replaceBlock(page []byte, report string) ([]byte, error) {
	before, rest, ok := strings.Cut(string(page), docsBegin)
	_, after, ok2 := strings.Cut(rest, docsEnd)
	if !ok || !ok2 {
		return nil, fmt.Errorf("markers %s and %s not found", docsBegin, docsEnd)
	}
	return []byte(before + docsBegin + "\n```\n" + strings.TrimRight(report, "\n") + "\n```\n" + docsEnd + after), nil
}
