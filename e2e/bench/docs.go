//go:build linux

package main

import (
	"fmt"
	"os"
	"strings"
)

// docsPath is the page that holds the published report, relative to the repository root.
const docsPath = "docs/decide/benchmarks.md"

// blockOffloading names the block of the page that holds the report.
const blockOffloading = "bench"

// updateDocs replaces the report in a block of the page at path.
func updateDocs(path, block, report string) error {
	page, err := os.ReadFile(path)
	if err != nil {
		return fmt.Errorf("read the page (run from the root of the checkout): %w", err)
	}

	page, err = replaceBlock(page, block, report)
	if err != nil {
		return fmt.Errorf("update %s: %w", path, err)
	}
	if err := os.WriteFile(path, page, 0o644); err != nil {
		return fmt.Errorf("write the page: %w", err)
	}
	return nil
}

// replaceBlock replaces the text between the two markers of a block with report.
func replaceBlock(page []byte, block, report string) ([]byte, error) {
	docsBegin := "<!-- " + block + ": begin -->"
	docsEnd := "<!-- " + block + ": end -->"
	before, rest, ok := strings.Cut(string(page), docsBegin)
	_, after, ok2 := strings.Cut(rest, docsEnd)
	if !ok || !ok2 {
		return nil, fmt.Errorf("markers %s and %s not found", docsBegin, docsEnd)
	}
	return []byte(before + docsBegin + "\n```\n" + strings.TrimRight(report, "\n") + "\n```\n" + docsEnd + after), nil
}
