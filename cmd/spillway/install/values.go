package install

import (
	"fmt"
	"maps"
	"regexp"
	"strings"

	"helm.sh/helm/v3/pkg/chart"
	"helm.sh/helm/v3/pkg/chartutil"
	"helm.sh/helm/v3/pkg/cli"
	helmvalues "helm.sh/helm/v3/pkg/cli/values"
	"helm.sh/helm/v3/pkg/getter"

	"github.com/spillway-dev/spillway/cmd/spillway/console"
)

// valueFlags holds the flags that override the chart's values.
type valueFlags struct {
	files []string
	set   []string
	reset bool // ignore the values of the release
}

// read merges the files and --set values. Later ones override earlier ones.
func (f valueFlags) read() (map[string]any, error) {
	options := helmvalues.Options{ValueFiles: f.files, Values: f.set}
	values, err := options.MergeValues(getter.All(&cli.EnvSettings{}))
	if err != nil {
		return nil, console.Usagef("Write --set PATH=VALUE, and give --values YAML files that exist.", "the values cannot be read: %s", err)
	}
	return values, nil
}

// MergeValues returns overrides merged over current. It copies current, because Helm would write the nulls of overrides
// into it.
func MergeValues(overrides, current map[string]any) map[string]any {
	return chartutil.CoalesceTables(chartutil.CoalesceTables(map[string]any{}, overrides), cloneValues(current))
}

// cloneValues copies the nested maps of values.
func cloneValues(values map[string]any) map[string]any {
	clone := maps.Clone(values)
	for key, value := range clone {
		if table, ok := value.(map[string]any); ok {
			clone[key] = cloneValues(table)
		}
	}
	return clone
}

// checkValues validates values against the chart's schema and reports each violation with its path.
func checkValues(ch *chart.Chart, values map[string]any) error {
	full, err := chartutil.CoalesceValues(ch, MergeValues(values, nil))
	if err != nil {
		return console.Usagef("Compare them with the chart's values.", "the values do not match the chart: %s", err)
	}
	if len(ch.Schema) == 0 {
		return nil
	}
	if err := chartutil.ValidateAgainstSingleSchema(full, ch.Schema); err != nil {
		violations := schemaViolations(err.Error())
		return console.Usagef("Correct them in --values or --set; charts/spillway/values.yaml describes each.", "%s:\n  - %s",
			console.Plural(len(violations), "value")+" rejected by the chart's schema", strings.Join(violations, "\n  - "))
	}

	return nil
}

// schemaViolations returns the leaves of a schema error, each as "path: message" with the path in --set syntax.
func schemaViolations(text string) []string {
	leaf := regexp.MustCompile(`^(\s*)- at '([^']*)': (.*)$`)
	lines := strings.Split(text, "\n")
	var violations []string
	for i, line := range lines {
		found := leaf.FindStringSubmatch(line)
		if found == nil {
			continue
		}
		if i+1 < len(lines) {
			if below := leaf.FindStringSubmatch(lines[i+1]); below != nil && len(below[1]) > len(found[1]) {
				continue // the nested lines are more specific
			}
		}
		violations = append(violations, valuePath(found[2])+": "+found[3])
	}

	if len(violations) == 0 {
		return []string{strings.TrimSpace(text)}
	}
	return violations
}

// valuePath converts a JSON pointer to --set syntax: /a/b/0 becomes a.b[0].
func valuePath(pointer string) string {
	if pointer == "" {
		return "(top level)"
	}

	var path strings.Builder
	for _, part := range strings.Split(strings.TrimPrefix(pointer, "/"), "/") {
		part = strings.ReplaceAll(strings.ReplaceAll(part, "~1", "/"), "~0", "~")
		switch {
		case strings.Trim(part, "0123456789") == "" && path.Len() > 0:
			fmt.Fprintf(&path, "[%s]", part)
		case path.Len() > 0:
			path.WriteString("." + part)
		default:
			path.WriteString(part)
		}
	}

	return path.String()
}
