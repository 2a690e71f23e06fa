//go:build linux

package quickstart

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// step is a block of commands on a page.
type step struct {
	line   int    // where the block starts
	script string // the commands
	want   string // the output that the page shows, if any
}

// parseSteps returns the "```sh lab" blocks of a page, each with the "```text" block that follows it.
func parseSteps(page string) ([]step, error) {
	var out []step
	var block []string

	// the opening fences of the current and the previous block
	fence := ""
	last := ""
	for i, line := range strings.Split(page, "\n") {
		info, isFence := strings.CutPrefix(line, "```")
		switch {
		case fence == "" && isFence:
			fence = "```" + info
			block = nil
			if info == "sh lab" {
				out = append(out, step{line: i + 1})
			}
		case fence != "" && isFence:
			text := strings.Join(block, "\n")
			switch {
			case fence == "```sh lab":
				out[len(out)-1].script = text
			case fence == "```text" && last == "```sh lab":
				out[len(out)-1].want = text
			}
			last = fence
			fence = ""
		case fence != "":
			block = append(block, line)
		}
	}

	if fence != "" {
		return nil, fmt.Errorf("the last block is not closed")
	}
	return out, nil
}

// firstMissingLine returns the first line of want that does not appear in order in got, or "" if all do. "…" matches
// any text, runs of white space are equivalent, and extra lines in got are ignored.
func firstMissingLine(want, got string) string {
	lines := strings.Split(got, "\n")
	for _, wanted := range strings.Split(want, "\n") {
		wanted = strings.Join(strings.Fields(wanted), " ")
		if strings.Trim(wanted, "… ") == "" {
			continue
		}

		parts := strings.Split(wanted, "…")
		for i := range parts {
			parts[i] = regexp.QuoteMeta(strings.TrimSpace(parts[i]))
		}

		pattern := regexp.MustCompile("^ ?" + strings.Join(parts, ".*") + " ?$")
		index := slices.IndexFunc(lines, func(line string) bool { return pattern.MatchString(strings.Join(strings.Fields(line), " ")) })
		if index < 0 {
			return wanted
		}
		lines = lines[index+1:]
	}

	return ""
}

func TestParseSteps(t *testing.T) {
	const page = "# A\n\n```sh\nnot this\n```\n\n```sh lab\nfirst\nsecond\n```\n\nIt says\n\n```text\nall\n```\n\n```sh lab\nthird\n```\n\n```yaml\na: b\n```\n\n```text\nnot its\n```\n"
	got, err := parseSteps(page)
	if err != nil {
		t.Fatal(err)
	}

	want := []step{{7, "first\nsecond", "all"}, {18, "third", ""}}
	if !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if _, err := parseSteps("```sh lab\nfirst\n"); err == nil {
		t.Error("an unclosed block was accepted")
	}
}

func TestFirstMissingLine(t *testing.T) {
	const got = "NAME    READY   NODE\nweb-1   1/1     spillway-cloud\nweb-2   0/1     spillway-cloud\ndone\n"
	for name, row := range map[string]struct{ want, missing string }{
		"identical":        {got, ""},
		"lines in between": {"NAME READY NODE\ndone", ""},
		"wildcard":         {"web-… 1/1 spillway-cloud", ""},
		"wrong order":      {"done\nNAME READY NODE", "NAME READY NODE"},
		"each line once":   {"web-… 1/1 …\nweb-… 1/1 …", "web-… 1/1 …"},
		"part of a line":   {"web-1 1/1", "web-1 1/1"},
		"only a wildcard":  {"…\n\ndone", ""},
		"no regexp syntax": {"w.b-1 1/1 spillway-cloud", "w.b-1 1/1 spillway-cloud"},
	} {
		t.Run(name, func(t *testing.T) {
			if m := firstMissingLine(row.want, got); m != row.missing {
				t.Errorf("missing %q, want %q", m, row.missing)
			}
		})
	}
}
