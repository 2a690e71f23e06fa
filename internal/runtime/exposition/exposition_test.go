package exposition

import (
	"fmt"
	"strings"
	"testing"

	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
)

// describeSample formats a parsed line, or returns "-" if it has no valid label block.
func describeSample(line string) string {
	name, labels, ok := Sample([]byte(line))
	if !ok {
		return "-"
	}

	var pairs []string
	for labels.Next() {
		pairs = append(pairs, fmt.Sprintf("%s=%s", labels.Name(), labels.Value()))
	}

	rest, ok := labels.Rest()
	if !ok {
		return "-"
	}
	return fmt.Sprintf("%s %s:%s", name, strings.Join(pairs, " "), rest)
}

func TestSample(t *testing.T) {
	for name, row := range map[string]struct{ line, want string }{
		"plain":                         {`a{b="c",d="e"} 1 2`, `a b=c d=e: 1 2`},
		"an empty block":                {`a{} 1`, `a : 1`},
		"blanks and a comma at the end": {"  a { b = \"c\" ,\td = \"e\" , } 1", `a b=c d=e: 1`},
		"escapes stay":                  {`a{b="\"x\"\\"} 1`, `a b=\"x\"\\: 1`},
		"a brace in a value":            {`a{b="}{,="} 1`, `a b=}{,=: 1`},
		"no labels":                     {`a 1`, "-"},
		"unterminated value":            {`a{b="c} 1`, "-"},
		"unterminated block":            {`a{b="c"`, "-"},
		"no comma":                      {`a{b="c" d="e"} 1`, "-"},
		"no value":                      {`a{b=c} 1`, "-"},
		"nothing after the name":        {`a{b=`, "-"},
		"a quoted name":                 {`a{"b"="c"} 1`, "-"},
		"no name":                       {`{b="c"} 1`, "-"},
	} {
		t.Run(name, func(t *testing.T) {
			if got := describeSample(row.line); got != row.want {
				t.Errorf("%q, want %q", got, row.want)
			}

			open := strings.IndexByte(row.line, '{')
			if row.want != "-" {
				if end := BlockEnd([]byte(row.line[open:])); row.line[open+end-1] != '}' ||
					!strings.HasSuffix(row.want, ":"+row.line[open+end:]) {
					t.Errorf("the block ends at %d", end)
				}
			}
		})
	}
}

func TestParseMetadata(t *testing.T) {
	for line, want := range map[string]string{
		"# HELP a What it is.": "a false What it is.",
		"#\tTYPE  a  counter ": "a true counter",
		"# TYPE a":             "a true ",
		`# TYPE "a b" gauge`:   " true b\" gauge",
		"# EOF":                "-",
		"#":                    "-",
		"a 1":                  "-",
	} {
		t.Run(line, func(t *testing.T) {
			got := "-"
			if h, ok := ParseMetadata([]byte(line)); ok {
				got = fmt.Sprintf("%s %v %s", h.Family, h.IsType, h.Text)
			}
			if got != want {
				t.Errorf("%q: %q, want %q", line, got, want)
			}
		})
	}
}

func TestInFamily(t *testing.T) {
	for _, row := range []struct {
		sample, family, metricType string
		want                       bool
	}{
		{"a", "a", "gauge", true}, {"a_sum", "a", "summary", true}, {"a_bucket", "a", "histogram", true},
		{"a_count", "a", "histogram", true},
		{"a_sum", "a", "gauge", false}, {"a_bucket", "a", "summary", false}, {"ab", "a", "gauge", false}, {"a", "ab", "gauge", false},
	} {
		t.Run(row.sample+" in "+row.metricType, func(t *testing.T) {
			if got := InFamily([]byte(row.sample), row.family, row.metricType); got != row.want {
				t.Errorf("%s of the %s %s: %v", row.sample, row.metricType, row.family, got)
			}
		})
	}
}

// For a line that expfmt also parses, both find the same number of labels.
func FuzzSample(f *testing.F) {
	for _, line := range []string{`a{b="\",c=\"y",d="x"} 1`, `a{b="x",} 1 5`, `{"a b",c="x"} 1`, `a{"b"="x"} 1`,
		"a\t{b=\"x\"}1", `a{b="\\"}1`, `a{`, `a{b="`} {
		f.Add(line)
	}

	f.Fuzz(func(t *testing.T, line string) {
		if strings.ContainsAny(line, "\n\r") {
			return
		}

		BlockEnd([]byte(line))
		_, labels, ok := Sample([]byte(line))
		if !ok {
			return
		}

		count := 0
		for labels.Next() {
			count++
		}

		parser := expfmt.NewTextParser(model.UTF8Validation)
		families, err := parser.TextToMetricFamilies(strings.NewReader(line + "\n"))
		if _, whole := labels.Rest(); !whole || err != nil || strings.HasPrefix(strings.TrimSpace(line), "#") {
			return
		}

		for _, family := range families {
			for _, m := range family.Metric {
				if len(m.Label) != count {
					t.Errorf("%d labels, expfmt found %d", count, len(m.Label))
				}
			}
		}
	})
}
