package charts

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"go.yaml.in/yaml/v3"
)

// The README's tables are generated from the comments in values.yaml and examples/.
func TestReadme_UpToDate(t *testing.T) {
	const file = "spillway/README.md"
	have, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}

	want := string(have)
	for name, table := range map[string]string{"values": valuesTable(t), "examples": examplesTable(t)} {
		begin := "<!-- " + name + " -->\n"
		end := "<!-- end of " + name + " -->"
		before, rest, found := strings.Cut(want, begin)
		_, after, closed := strings.Cut(rest, end)
		if !found || !closed {
			t.Fatalf("the README lacks the markers %q and %q", begin, end)
		}
		want = before + begin + table + end + after
	}

	if *update {
		if err := os.WriteFile(file, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}

	if diff := cmp.Diff(strings.Split(want, "\n"), strings.Split(string(have), "\n")); diff != "" {
		t.Errorf("the README is stale (-want +got); regenerate with -update:\n%s", diff)
	}
}

func valuesTable(t *testing.T) string {
	t.Helper()
	text, err := fs.ReadFile(Spillway(), "values.yaml")
	if err != nil {
		t.Fatal(err)
	}

	var root yaml.Node
	if err := yaml.Unmarshal(text, &root); err != nil {
		t.Fatal(err)
	}

	rows, undocumented := tableRows("", root.Content[0])
	for _, name := range undocumented {
		t.Errorf("value %s has no comment", name)
	}
	return "| value | default | description |\n|---|---|---|\n" + rows
}

// tableRows returns a row for each commented key of a mapping. It recurses into mappings that have no comment.
func tableRows(prefix string, mapping *yaml.Node) (rows string, undocumented []string) {
	for i := 0; i+1 < len(mapping.Content); i += 2 {
		key := mapping.Content[i]
		value := mapping.Content[i+1]
		name := prefix + key.Value
		comment := key.HeadComment
		if j := strings.LastIndex(comment, "\n\n"); j >= 0 { // skip the file's header comment
			comment = comment[j:]
		}

		switch nested := value.Kind == yaml.MappingNode && len(value.Content) > 0; {
		case comment == "" && nested:
			more, missing := tableRows(name+".", value)
			rows = rows + more
			undocumented = append(undocumented, missing...)
		case comment == "":
			undocumented = append(undocumented, name)
		default:
			rows += fmt.Sprintf("| `%s` | %s | %s |\n", name, formatDefault(value), commentText(comment))
		}
	}

	return rows, undocumented
}

func formatDefault(value *yaml.Node) string {
	var decoded any
	if err := value.Decode(&decoded); err != nil {
		return "?"
	}
	text, err := json.Marshal(decoded)
	if err != nil || string(text) == `""` {
		return ""
	}
	return "`" + strings.Trim(string(text), `"`) + "`"
}

func commentText(comment string) string {
	var words []string
	for line := range strings.Lines(comment) {
		words = append(words, strings.TrimSpace(strings.TrimLeft(line, "# ")))
	}
	return strings.TrimSpace(strings.ReplaceAll(strings.Join(words, " "), "|", `\|`))
}

func examplesTable(t *testing.T) string {
	t.Helper()
	files, err := fs.Glob(Spillway(), "examples/*.yaml")
	if err != nil {
		t.Fatal(err)
	}

	slices.Sort(files)
	out := "| file | description |\n|---|---|\n"
	for _, file := range files {
		text, err := fs.ReadFile(Spillway(), file)
		if err != nil {
			t.Fatal(err)
		}

		var comment []string
		for line := range strings.Lines(string(text)) {
			if !strings.HasPrefix(line, "#") {
				break
			}
			comment = append(comment, line)
		}

		if len(comment) == 0 {
			t.Errorf("%s does not begin with a comment that describes it", file)
		}
		out += fmt.Sprintf("| [%s](%s) | %s |\n", path.Base(file), file, commentText(strings.Join(comment, "")))
	}

	return out
}
