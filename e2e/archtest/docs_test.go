package archtest

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestDocs_ReferencesExist checks links, make targets and test names in the docs.
func TestDocs_ReferencesExist(t *testing.T) {
	var pages []string
	for _, pattern := range []string{"*.md", "docs/*.md", "docs/*/*.md", ".github/*.md", "charts/spillway/*.md", "reflector/translate/*.md"} {
		found, err := filepath.Glob(filepath.Join(root, pattern))
		if err != nil {
			t.Fatal(err)
		}
		pages = append(pages, found...)
	}

	makefile, err := os.ReadFile(filepath.Join(root, "Makefile"))
	if err != nil {
		t.Fatal(err)
	}

	tests := testNames(t)
	for _, page := range pages {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		for _, violation := range pageViolations(page, string(text), string(makefile), tests) {
			t.Error(violation)
		}
	}
}

// TestDocs_LinksFromTheProductExist checks the pages and headings that messages, comments and alerts name.
func TestDocs_LinksFromTheProductExist(t *testing.T) {
	files, err := filepath.Glob(filepath.Join(root, "charts/spillway/*/*.yaml"))
	if err != nil {
		t.Fatal(err)
	}

	for _, s := range readSources(t) {
		if !s.isTest() {
			files = append(files, filepath.Join(root, s.path))
		}
	}

	reference := regexp.MustCompile(`(?:[\s("]|spillway/blob/main/)(docs/[a-z/-]+\.md(?:#[a-z0-9-]+)?)`)
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, match := range reference.FindAllStringSubmatch(string(text), -1) {
			if violations := pageViolations(filepath.Join(root, "README.md"), "[]("+match[1]+")", "", nil); len(violations) > 0 {
				t.Errorf("%s names %s, which does not exist", file, match[1])
			}
		}
	}
}

// TestDocs_NameTheChartsVersion checks the image tags in the commands that users copy.
func TestDocs_NameTheChartsVersion(t *testing.T) {
	chart, err := os.ReadFile(filepath.Join(root, "charts/spillway/Chart.yaml"))
	if err != nil {
		t.Fatal(err)
	}

	pages, err := filepath.Glob(filepath.Join(root, "docs/*/*.md"))
	if err != nil {
		t.Fatal(err)
	}

	for _, page := range pages {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		for _, match := range regexp.MustCompile(`spillwayd[-:](\d+\.\d+\.\d+)`).FindAllStringSubmatch(string(text), -1) {
			if !strings.Contains(string(chart), "\nappVersion: "+match[1]+"\n") {
				t.Errorf("%s names %s, which is not the chart's appVersion", page, match[0])
			}
		}
	}
}

func TestDocs_ViolationsGiveTheReason(t *testing.T) {
	const makefile = "test-lab: bin/lab ## Run\n"
	for name, row := range map[string]struct{ text, want string }{
		"valid page":          {"`make test-lab RUN=TestKill` and [rules](CONTRIBUTING.md#code), [web](https://example.org)", ""},
		"missing page":        {"[lost](docs/lost.md)", "links to docs/lost.md"},
		"existing heading":    {"# Look `here`, now\n[now](#look-here-now)", ""},
		"missing heading":     {"# Here\n[there](#there)", "#there"},
		"missing make target": {"`make coffee`", "make coffee"},
		"missing test":        {"`make test-lab RUN=TestPeace`", "TestPeace"},
	} {
		t.Run(name, func(t *testing.T) {
			expectOne(t, pageViolations(filepath.Join(root, "README.md"), row.text, makefile, []string{"TestKilled_Node"}), row.want)
		})
	}
}

func pageViolations(page, text, makefile string, tests []string) []string {
	var violations []string
	name := filepath.ToSlash(strings.TrimPrefix(page, root+string(filepath.Separator)))
	for _, link := range links(text) {
		if _, err := os.Stat(filepath.Join(filepath.Dir(page), link[1])); err != nil {
			violations = append(violations,
				fmt.Sprintf("%s links to %s, which does not exist: write the page or remove the link", name, link[1]))
		}
	}

	for _, link := range regexp.MustCompile(`\]\(([^)#:\s]*)#([^)]+)\)`).FindAllStringSubmatch(prose(text), -1) {
		target := text
		if link[1] != "" {
			other, err := os.ReadFile(filepath.Join(filepath.Dir(page), link[1]))
			if err != nil || !strings.HasSuffix(link[1], ".md") {
				continue // reported above
			}
			target = string(other)
		}

		if !slices.Contains(headings(target), link[2]) {
			violations = append(violations,
				fmt.Sprintf("%s links to %s#%s, which matches no heading: correct the fragment", name, link[1], link[2]))
		}
	}

	for _, target := range regexp.MustCompile("(?m)(?:^|`)make ([a-z][a-z0-9-]*)").FindAllStringSubmatch(text, -1) {
		if !regexp.MustCompile(`(?m)^` + regexp.QuoteMeta(target[1]) + `:`).MatchString(makefile) {
			violations = append(violations, fmt.Sprintf("%s mentions make %s, which is not a target of the Makefile", name, target[1]))
		}
	}

	for _, run := range regexp.MustCompile(`RUN=(Test\w+)`).FindAllStringSubmatch(text, -1) {
		if !strings.Contains("\n"+strings.Join(tests, "\n"), "\n"+run[1]) {
			violations = append(violations,
				fmt.Sprintf("%s names the test %s, which does not exist: go test -run would pass without running anything",
					name, run[1]))
		}
	}
	return violations
}

// TestDocs_AreLinked checks that the README links to every page.
func TestDocs_AreLinked(t *testing.T) {
	readme, err := os.ReadFile(filepath.Join(root, "README.md"))
	if err != nil {
		t.Fatal(err)
	}

	var pages []string
	for _, pattern := range []string{"docs/*.md", "docs/*/*.md"} {
		found, err := filepath.Glob(filepath.Join(root, pattern))
		if err != nil {
			t.Fatal(err)
		}
		pages = append(pages, found...)
	}

	for _, page := range pages {
		name := filepath.ToSlash(strings.TrimPrefix(page, root+string(filepath.Separator)))
		if !slices.ContainsFunc(links(string(readme)), func(link []string) bool { return link[1] == name }) {
			t.Errorf("README.md does not link to %s: give it a line under \"Documentation\"", name)
		}
	}
}

// links returns the page's links to files.
func links(text string) [][]string {
	return regexp.MustCompile(`\]\(([^)#:]+)(?:#[^)]*)?\)`).FindAllStringSubmatch(prose(text), -1)
}

// prose returns the page without code blocks and spans, which cannot contain links.
func prose(text string) string {
	return regexp.MustCompile("(?s)```.*?```|`[^`\n]*`").ReplaceAllString(text, "``")
}

// headings returns the URL fragments of the page's headings.
func headings(text string) []string {
	var out []string
	for _, heading := range regexp.MustCompile("(?m)^#+ (.*)$").FindAllStringSubmatch(regexp.MustCompile("(?s)```.*?```").ReplaceAllString(text, ""), -1) {
		words := regexp.MustCompile(`\[([^\]]*)\]\([^)]*\)`).ReplaceAllString(heading[1], "$1")
		words = regexp.MustCompile(`[^\p{L}\p{N}_ -]`).ReplaceAllString(strings.ToLower(strings.TrimSpace(words)), "")
		out = append(out, strings.ReplaceAll(words, " ", "-"))
	}
	return out
}

// testNames returns the names of all test functions of this module.
func testNames(t *testing.T) []string {
	t.Helper()
	var names []string
	for _, s := range readSources(t) {
		if !s.isTest() {
			continue
		}
		for _, function := range functions(s) {
			if strings.HasPrefix(function.Name.Name, "Test") {
				names = append(names, function.Name.Name)
			}
		}
	}

	return names
}
