package main

import (
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/spillway-dev/spillway/charts"
	"github.com/spillway-dev/spillway/internal/runtime/clidoc"
)

// securityPage updates the generated sections of the security page from the rendered chart, using template comments as
// justifications. It includes the log collector, which is disabled by default.
func securityPage(old string) (string, error) {
	manifests, err := charts.Render(map[string]any{"services": map[string]any{"enabled": true},
		"logs": map[string]any{"enabled": true, "url": "http://store"}}, charts.RenderOptions{})
	if err != nil {
		return "", err
	}

	objects, err := parseManifests(manifests)
	if err != nil {
		return "", err
	}

	for _, part := range []struct {
		name string
		text func([]object) (string, error)
	}{
		{"rights", renderRBAC},
		{"tenant rights", renderTenantRBAC},
		{"tenant refusals", func(objects []object) (string, error) { return renderAdmissionPolicies(objects, "tenant"), nil }},
		{"node refusals", func(objects []object) (string, error) { return renderAdmissionPolicies(objects, "node"), nil }},
		{"residency refusals", func(objects []object) (string, error) { return renderAdmissionPolicies(objects, "residency"), nil }},
		{"privileges", renderPrivileges},
	} {
		text, err := part.text(objects)
		if err != nil {
			return "", err
		}
		if old, err = replaceSection(old, part.name, text); err != nil {
			return "", err
		}
	}

	return old, nil
}

// object is a manifest of the chart, parsed with its comments.
type object struct {
	kind, namespace, name string
	reason                string // the comment above the manifest
	node                  *yaml.Node
}

func parseManifests(manifests []charts.Manifest) ([]object, error) {
	var out []object
	for _, m := range manifests {
		var document yaml.Node
		if err := yaml.Unmarshal([]byte(m.Text), &document); err != nil {
			return nil, fmt.Errorf("read %s %s: %w", m.Kind, m.Name, err)
		}
		root := document.Content[0]
		out = append(out, object{
			kind: m.Kind, namespace: m.Namespace, name: m.Name,
			reason: firstComment(document.HeadComment, root.HeadComment, root.Content[0].HeadComment), node: root,
		})
	}

	return out, nil
}

// firstComment returns the first non-empty candidate, formatted as a sentence.
func firstComment(candidates ...string) string {
	for _, c := range candidates {
		var words []string
		for _, line := range strings.Split(c, "\n") {
			line = strings.TrimSpace(strings.TrimLeft(line, "# "))
			if !strings.HasPrefix(line, "Source: ") {
				words = append(words, line)
			}
		}

		if text := strings.TrimSpace(strings.Join(words, " ")); text != "" {
			return strings.ToUpper(text[:1]) + strings.TrimRight(text[1:], ".") + "."
		}
	}

	return ""
}

// lookup returns the node at a path of mapping keys, or nil.
func lookup(n *yaml.Node, keys ...string) *yaml.Node {
	for _, key := range keys {
		if n == nil || n.Kind != yaml.MappingNode {
			return nil
		}
		i := slices.IndexFunc(n.Content, func(c *yaml.Node) bool { return c.Value == key })
		if i < 0 || i%2 != 0 {
			return nil
		}
		n = n.Content[i+1]
	}

	return n
}

func stringAt(n *yaml.Node, keys ...string) string {
	if found := lookup(n, keys...); found != nil {
		return found.Value
	}
	return ""
}

// itemsAt returns the elements of the list at a path of keys, or nil if there is no such list.
func itemsAt(n *yaml.Node, keys ...string) []*yaml.Node {
	if found := lookup(n, keys...); found != nil && found.Kind == yaml.SequenceNode {
		return found.Content
	}
	return nil
}

func stringsAt(n *yaml.Node, keys ...string) []string {
	var out []string
	for _, item := range itemsAt(n, keys...) {
		out = append(out, item.Value)
	}
	return out
}

// grant is a group of RBAC rules that share a justification.
type grant struct {
	scope, reason string
	rules         []string
}

// renderRBAC renders a table of permissions for each ServiceAccount that the chart binds to a role.
func renderRBAC(objects []object) (string, error) {
	accounts := map[string][]grant{}
	for _, binding := range objects {
		if binding.kind != "ClusterRoleBinding" && binding.kind != "RoleBinding" {
			continue
		}

		for _, subject := range itemsAt(binding.node, "subjects") {
			if stringAt(subject, "kind") != "ServiceAccount" {
				return "", fmt.Errorf("%s %s is not for a ServiceAccount", binding.kind, binding.name)
			}
			account := stringAt(subject, "namespace") + "/" + stringAt(subject, "name")
			granted, err := bindingGrants(objects, binding)
			if err != nil {
				return "", err
			}
			accounts[account] = append(accounts[account], granted...)
		}
	}

	var b strings.Builder
	for _, account := range sortedKeys(accounts) {
		fmt.Fprintf(&b, "\n### ServiceAccount `%s`\n\n%s", account, grantsTable(accounts[account]))
	}
	return strings.TrimPrefix(b.String(), "\n"), nil
}

// bindingGrants returns the rules of a binding's role, or only the role's name if the chart does not define it.
func bindingGrants(objects []object, binding object) ([]grant, error) {
	scope := "the cluster"
	if binding.kind == "RoleBinding" {
		scope = "`" + binding.namespace + "`"
	}

	kind := stringAt(binding.node, "roleRef", "kind")
	name := stringAt(binding.node, "roleRef", "name")
	i := slices.IndexFunc(objects, func(o object) bool {
		return o.kind == kind && o.name == name && (kind == "ClusterRole" || o.namespace == binding.namespace)
	})
	if i < 0 {
		if binding.reason == "" {
			return nil, fmt.Errorf("%s %s has no comment that says why", binding.kind, binding.name)
		}
		return []grant{{scope, binding.reason, []string{fmt.Sprintf("what Kubernetes' %s `%s` allows", kind, name)}}}, nil
	}

	return roleGrants(objects[i], scope)
}

// roleGrants groups a role's rules by justification. A rule without a comment inherits the previous one.
func roleGrants(role object, scope string) ([]grant, error) {
	grants := []grant{{scope: scope, reason: role.reason}}
	for _, rule := range itemsAt(role.node, "rules") {
		if why := firstComment(rule.HeadComment, firstKeyComment(rule)); why != "" {
			grants = append(grants, grant{scope: scope, reason: why})
		}
		last := &grants[len(grants)-1]
		if last.reason == "" {
			return nil, fmt.Errorf("%s %s has a rule without a comment that says why: %s", role.kind, role.name, renderPolicyRule(rule))
		}
		last.rules = append(last.rules, renderPolicyRule(rule))
	}

	return slices.DeleteFunc(grants, func(g grant) bool { return len(g.rules) == 0 }), nil
}

func firstKeyComment(n *yaml.Node) string {
	if len(n.Content) == 0 {
		return ""
	}
	return n.Content[0].HeadComment
}

// renderPolicyRule formats an RBAC rule on one line.
func renderPolicyRule(rule *yaml.Node) string {
	group := strings.Join(stringsAt(rule, "apiGroups"), ", ")
	resources := strings.Join(stringsAt(rule, "resources"), ", ")
	if urls := stringsAt(rule, "nonResourceURLs"); len(urls) > 0 {
		resources = strings.Join(urls, ", ")
	}

	line := "`" + resources + "`"
	if group != "" {
		line += " (" + group + ")"
	}
	if names := stringsAt(rule, "resourceNames"); len(names) > 0 {
		line += " named `" + strings.Join(names, "`, `") + "`"
	}
	return line + ": " + strings.Join(stringsAt(rule, "verbs"), ", ")
}

func grantsTable(grants []grant) string {
	var b strings.Builder
	b.WriteString("| scope | permissions | why |\n|---|---|---|\n")
	for _, g := range grants {
		fmt.Fprintf(&b, "| %s | %s | %s |\n", g.scope, strings.Join(g.rules, "<br>"), clidoc.Cell(g.reason))
	}
	return b.String()
}

// renderTenantRBAC renders the ClusterRoles that spillwayd binds to tenants, which are those that the chart leaves
// unbound.
func renderTenantRBAC(objects []object) (string, error) {
	var b strings.Builder
	for _, role := range objects {
		if role.kind != "ClusterRole" || isBound(objects, role.name) {
			continue
		}

		grants, err := roleGrants(role, "")
		if err != nil {
			return "", err
		}

		fmt.Fprintf(&b, "\n**`%s`**: %s\n\n| permissions | why |\n|---|---|\n", role.name, role.reason)
		for _, g := range grants {
			why := clidoc.Cell(g.reason)
			if g.reason == role.reason {
				why = ""
			}
			fmt.Fprintf(&b, "| %s | %s |\n", strings.Join(g.rules, "<br>"), why)
		}
	}

	return strings.TrimPrefix(b.String(), "\n"), nil
}

func isBound(objects []object, role string) bool {
	return slices.ContainsFunc(objects, func(o object) bool {
		return strings.HasSuffix(o.kind, "RoleBinding") && stringAt(o.node, "roleRef", "name") == role
	})
}

// policyGroup names the table that lists an admission policy.
func policyGroup(name string) string {
	for _, group := range []string{"tenant", "residency"} {
		if strings.HasPrefix(name, "spillway-"+group) {
			return group
		}
	}
	return "node"
}

// renderAdmissionPolicies lists the rejection messages of one group of admission policies.
func renderAdmissionPolicies(objects []object, group string) string {
	var b strings.Builder
	b.WriteString("| policy | denial messages | why |\n|---|---|---|\n")
	for _, o := range objects {
		if o.kind != "ValidatingAdmissionPolicy" || policyGroup(o.name) != group {
			continue
		}
		var messages []string
		for _, validation := range itemsAt(o.node, "spec", "validations") {
			messages = append(messages, clidoc.Cell(stringAt(validation, "message")))
		}
		fmt.Fprintf(&b, "| `%s` | %s | %s |\n", o.name, strings.Join(messages, "<br>"), clidoc.Cell(o.reason))
	}

	return b.String()
}

func sortedKeys[V any](m map[string]V) []string {
	keys := make([]string, 0, len(m))
	for key := range m {
		keys = append(keys, key)
	}
	slices.Sort(keys)
	return keys
}
