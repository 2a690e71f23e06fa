package main

import (
	"fmt"
	"io/fs"
	"regexp"
	"slices"
	"strconv"
	"strings"

	apiextensions "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	"sigs.k8s.io/yaml"

	"github.com/spillway-dev/spillway/internal/runtime/clidoc"
)

const fieldsHeader = `<!-- make generate writes this page from the CRDs, and those from peering/v1alpha1. -->
# Fields

This is the API reference of ` + "`spillway.dev/v1alpha1`" + `. ` + "`kubectl explain`" +
	` shows the same text. For an introduction, see
[concepts](start/concepts.md), [policies](guides/policies.md), [bursting](guides/bursting.md) and [migration](guides/migration.md). Bold fields are required.
The API server validates the constraints in the column *allowed*.
`

// fieldsPage generates the API reference from the chart's CRDs.
func fieldsPage(chart fs.FS) (string, error) {
	files, err := crdFiles(chart)
	if err != nil {
		return "", err
	}

	var b strings.Builder
	b.WriteString(fieldsHeader)
	for _, name := range files {
		text, err := fs.ReadFile(chart, name)
		if err != nil {
			return "", err
		}
		var crd apiextensions.CustomResourceDefinition
		if err := yaml.UnmarshalStrict(text, &crd); err != nil {
			return "", fmt.Errorf("read %s: %w", name, err)
		}
		b.WriteString(renderKind(crd))
	}

	return b.String(), nil
}

// crdFiles returns the paths of the chart's CRD files.
func crdFiles(chart fs.FS) ([]string, error) {
	var files []string
	for _, pattern := range []string{"files/crds/*.yaml", "crds/*.yaml"} {
		found, err := fs.Glob(chart, pattern)
		if err != nil {
			return nil, err
		}
		files = append(files, found...)
	}

	if len(files) == 0 {
		return nil, fmt.Errorf("the chart has no CRDs")
	}
	return files, nil
}

// section is an object schema that is rendered as a table of fields.
type section struct {
	title  string
	schema apiextensions.JSONSchemaProps
}

func renderKind(crd apiextensions.CustomResourceDefinition) string {
	kind := crd.Spec.Names.Kind
	version := crd.Spec.Versions[0]
	root := *version.Schema.OpenAPIV3Schema
	scope := "It is namespaced."
	if crd.Spec.Scope == apiextensions.ClusterScoped {
		scope = "It is cluster-scoped."
	}

	var b strings.Builder
	fmt.Fprintf(&b, "\n## %s\n\n%s\n\n%s\n", kind, paragraphs(root.Description), scope)
	b.WriteString(renderRules(root.XValidations))
	for _, part := range []string{"spec", "status"} {
		if schema, ok := root.Properties[part]; ok {
			for _, o := range nestedSections(section{kind + " " + part, schema}) {
				b.WriteString(renderSection(o))
			}
		}
	}

	return b.String()
}

// nestedSections returns o, followed by a section for each nested object that has fields and is not a well-known type.
func nestedSections(o section) []section {
	out := []section{o}
	for _, name := range fieldNames(o.schema) {
		inner, suffix := elementSchema(o.schema.Properties[name])
		if wellKnownType(inner) == "" && len(inner.Properties) > 0 {
			out = append(out, nestedSections(section{o.title + "." + name + suffix, inner})...)
		}
	}
	return out
}

// elementSchema unwraps lists and maps. It returns the element's schema and the path suffix, such as "[]" or "{}".
func elementSchema(s apiextensions.JSONSchemaProps) (apiextensions.JSONSchemaProps, string) {
	switch {
	case s.Items != nil && s.Items.Schema != nil:
		inner, suffix := elementSchema(*s.Items.Schema)
		return inner, "[]" + suffix
	case s.AdditionalProperties != nil && s.AdditionalProperties.Schema != nil:
		inner, suffix := elementSchema(*s.AdditionalProperties.Schema)
		return inner, "{}" + suffix
	}
	return s, ""
}

func fieldNames(s apiextensions.JSONSchemaProps) []string {
	names := make([]string, 0, len(s.Properties))
	for name := range s.Properties {
		names = append(names, name)
	}
	slices.Sort(names)
	return names
}

func renderSection(o section) string {
	var b strings.Builder
	fmt.Fprintf(&b, "\n### %s\n\n", o.title)
	if o.schema.Description != "" {
		b.WriteString(paragraphs(o.schema.Description) + "\n\n")
	}

	b.WriteString("| field | type | default | allowed | description |\n|---|---|---|---|---|\n")
	for _, name := range fieldNames(o.schema) {
		b.WriteString(fieldRow(o, name))
	}

	rules := slices.DeleteFunc(slices.Clone(o.schema.XValidations), func(r apiextensions.ValidationRule) bool { return r.FieldPath != "" })
	return b.String() + renderRules(rules)
}

func fieldRow(o section, name string) string {
	field := o.schema.Properties[name]
	label := "`" + name + "`"
	if slices.Contains(o.schema.Required, name) {
		label = "**" + label + "**"
	}

	defaultValue := ""
	if field.Default != nil {
		defaultValue = "`" + strings.Trim(string(field.Default.Raw), `"`) + "`"
	}

	inner, suffix := elementSchema(field)
	description := []string{tableCell(field.Description)}
	rules := slices.DeleteFunc(slices.Clone(o.schema.XValidations),
		func(r apiextensions.ValidationRule) bool { return r.FieldPath != "."+name })
	if len(inner.Properties) == 0 || suffix != "" {
		rules = append(rules, field.XValidations...)
	}
	if len(inner.Properties) == 0 && suffix != "" {
		rules = append(rules, inner.XValidations...)
	}

	for _, rule := range rules {
		description = append(description, renderRule(rule))
	}

	return fmt.Sprintf("| %s | %s | %s | %s | %s |\n", label, renderType(field, o.title+"."+name+suffix), defaultValue,
		renderConstraints(field), strings.Join(description, " "))
}

// renderType describes the type of s. title is the heading of the section to link to if s contains an object.
func renderType(s apiextensions.JSONSchemaProps, title string) string {
	switch {
	case wellKnownType(s) != "":
		return wellKnownType(s)
	case s.XIntOrString:
		return "quantity"
	case s.Items != nil && s.Items.Schema != nil:
		return "list of " + plural(renderType(*s.Items.Schema, title))
	case s.AdditionalProperties != nil && s.AdditionalProperties.Schema != nil:
		return "map of " + plural(renderType(*s.AdditionalProperties.Schema, title))
	case len(s.Properties) > 0:
		return "[object](#" + anchor(title) + ")"
	case s.Format == "date-time":
		return "time"
	case s.Format == "byte":
		return "base64"
	}

	return s.Type
}

func plural(kind string) string {
	switch {
	case strings.HasPrefix(kind, "[object]"):
		return strings.Replace(kind, "[object]", "[objects]", 1)
	case kind == "quantity":
		return "quantities"
	}
	return kind + "s"
}

// wellKnownType returns the name of the Kubernetes type that s matches, or "". The Kubernetes API reference documents
// these types.
func wellKnownType(s apiextensions.JSONSchemaProps) string {
	has := func(names ...string) bool {
		return len(s.Properties) == len(names) && !slices.ContainsFunc(names, func(n string) bool {
			_, ok := s.Properties[n]
			return !ok
		})
	}
	switch {
	case has("matchExpressions", "matchLabels"):
		return "label selector"
	case has("lastTransitionTime", "message", "observedGeneration", "reason", "status", "type"):
		return "condition"
	case has("effect", "key", "operator", "tolerationSeconds", "value"):
		return "toleration"
	}

	return ""
}

// maxItems returns the limit of a list. A validation rule can set one below maxItems, to give it a message of its own.
func maxItems(s apiextensions.JSONSchemaProps) string {
	for _, v := range s.XValidations {
		if limit, found := strings.CutPrefix(v.Rule, "size(self) <= "); found && s.MaxItems != nil {
			return limit
		}
	}
	return formatInt(s.MaxItems)
}

// renderConstraints describes the values that s allows.
func renderConstraints(s apiextensions.JSONSchemaProps) string {
	var out []string
	for _, value := range s.Enum {
		out = append(out, "`"+strings.Trim(string(value.Raw), `"`)+"`")
	}

	out = append(out, renderBounds(formatFloat(s.Minimum), formatFloat(s.Maximum), "")...)
	out = append(out, renderBounds(formatInt(s.MinLength), formatInt(s.MaxLength), "characters")...)
	out = append(out, renderBounds(formatInt(s.MinItems), maxItems(s), "entries")...)
	out = append(out, renderBounds(formatInt(s.MinProperties), formatInt(s.MaxProperties), "entries")...)
	if s.Pattern != "" {
		out = append(out, "`"+strings.ReplaceAll(s.Pattern, "|", `\|`)+"`")
	}
	if s.Items != nil && s.Items.Schema != nil && wellKnownType(*s.Items.Schema) == "" {
		if each := renderConstraints(*s.Items.Schema); each != "" {
			out = append(out, "each: "+each)
		}
	}

	return strings.Join(out, ", ")
}

// renderBounds describes an interval. Either bound may be empty.
func renderBounds(from, to, unit string) []string {
	text := ""
	switch {
	case from != "" && to != "":
		text = from + " – " + to
	case from != "":
		text = "at least " + from
	case to != "":
		text = "at most " + to
	default:
		return nil
	}

	return []string{strings.TrimSpace(text + " " + unit)}
}

func formatFloat(n *float64) string {
	if n == nil {
		return ""
	}
	return strconv.FormatFloat(*n, 'f', -1, 64)
}

func formatInt(n *int64) string {
	if n == nil {
		return ""
	}
	return strconv.FormatInt(*n, 10)
}

// renderRules lists the validation rules that span several fields of an object.
func renderRules(rules []apiextensions.ValidationRule) string {
	if len(rules) == 0 {
		return ""
	}
	var b strings.Builder
	b.WriteString("\nValidation rules:\n\n")
	for _, rule := range rules {
		b.WriteString("- " + strings.TrimPrefix(renderRule(rule), "*Rule:* ") + "\n")
	}
	return b.String()
}

// renderRule formats the message of a validation rule. Transition rules, which use oldSelf, are labeled as immutable.
func renderRule(rule apiextensions.ValidationRule) string {
	text := strings.TrimRight(clidoc.Cell(rule.Message), ".") + "."
	if strings.Contains(rule.Rule, "oldSelf") {
		return "*Immutable:* " + text
	}
	return "*Rule:* " + text
}

// tableCell formats a description as a Markdown table cell.
func tableCell(text string) string { return clidoc.Cell(text) }

// paragraphs escapes a description for use as Markdown body text.
func paragraphs(text string) string {
	return strings.NewReplacer("<", "&lt;", ">", "&gt;").Replace(strings.TrimSpace(text))
}

// anchor returns the anchor that Markdown renderers generate for a heading.
func anchor(heading string) string {
	kept := regexp.MustCompile(`[^a-z0-9 _-]`).ReplaceAllString(strings.ToLower(heading), "")
	return strings.ReplaceAll(kept, " ", "-")
}
