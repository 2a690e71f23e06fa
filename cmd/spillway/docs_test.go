package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/spillway-dev/spillway/cmd/spillway/console"
)

// TestDocs_CommandsExist checks the subcommands and flags of every command line in the manual, including those that no
// scenario runs.
func TestDocs_CommandsExist(t *testing.T) {
	root := rootCommand("spillway", console.Terminal{})
	count := 0
	for _, pattern := range []string{"../../*.md", "../../docs/*/*.md"} {
		pages, err := filepath.Glob(pattern)
		if err != nil {
			t.Fatal(err)
		}

		for _, page := range pages {
			text, err := os.ReadFile(page)
			if err != nil {
				t.Fatal(err)
			}

			for _, line := range commandLines(string(text)) {
				count++
				if err := checkCommandLine(root, line); err != nil {
					t.Errorf("%s: spillway %s: %v", page, line, err)
				}
			}
		}
	}

	if count == 0 {
		t.Error("found no commands")
	}
}

func TestDocs_WrongCommandsAreFound(t *testing.T) {
	root := rootCommand("spillway", console.Terminal{})
	for name, row := range map[string]struct{ page, want string }{
		"command in a code span":   {"Run `spillway befriend`.", "no such command"},
		"flag on a continued line": {"```sh\nspillway peer \\\n  --pools=a   # comment\n```", "--pools"},
		"flag of another command":  {"`spillway migrate release a --volumes`", "--volumes"},
	} {
		t.Run(name, func(t *testing.T) {
			lines := commandLines(row.page)
			if len(lines) != 1 {
				t.Fatalf("found the commands %q, want one", lines)
			}
			if err := checkCommandLine(root, lines[0]); err == nil || !strings.Contains(err.Error(), row.want) {
				t.Errorf("error %v, want %q", err, row.want)
			}
		})
	}
}

// commandLines returns the arguments of the commands in a page's code spans and shell blocks.
func commandLines(page string) []string {
	spans := regexp.MustCompile("`spillway ([^`\n]+)`").FindAllStringSubmatch(page, -1)
	for _, block := range regexp.MustCompile("(?ms)^```sh.*?^```").FindAllString(page, -1) {
		block = strings.ReplaceAll(block, "\\\n", " ")
		spans = append(spans, regexp.MustCompile("(?m)^spillway ([^#|\n]+)").FindAllStringSubmatch(block, -1)...)
	}
	var lines []string
	for _, match := range spans {
		lines = append(lines, match[1])
	}
	return lines
}

func checkCommandLine(root *cobra.Command, line string) error {
	args := strings.Fields(line)
	cmd, _, err := root.Find(args)
	if err != nil || cmd == root {
		return errors.New("no such command")
	}

	cmd.InitDefaultHelpFlag()
	for _, arg := range args {
		name, isFlag := strings.CutPrefix(arg, "--")
		name, _, _ = strings.Cut(name, "=")
		if isFlag && cmd.Flag(name) == nil {
			return fmt.Errorf("%s has no flag --%s", cmd.CommandPath(), name)
		}
	}
	return nil
}
