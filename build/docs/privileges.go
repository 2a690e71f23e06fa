package main

import (
	"fmt"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/spillway-dev/spillway/internal/runtime/clidoc"
)

// renderPrivileges lists, for each workload of the chart, the pod settings that the restricted Pod Security level
// forbids.
func renderPrivileges(objects []object) (string, error) {
	var b strings.Builder
	b.WriteString("| workload | privilege | why |\n|---|---|---|\n")
	for _, o := range objects {
		pod := lookup(o.node, "spec", "template", "spec")
		if pod == nil {
			continue
		}

		workload := fmt.Sprintf("%s `%s/%s`", o.kind, o.namespace, o.name)
		found := podPrivileges(pod)
		if len(found) == 0 {
			fmt.Fprintf(&b, "| %s | none beyond the Pod Security level restricted | |\n", workload)
		}

		for _, p := range found {
			if p.reason == "" {
				return "", fmt.Errorf("%s has %s, but no comment explains why", workload, p.setting)
			}
			fmt.Fprintf(&b, "| %s | %s | %s |\n", workload, p.setting, clidoc.Cell(p.reason))
		}
	}

	return b.String(), nil
}

type privilege struct{ setting, reason string }

// podPrivileges returns a pod's host namespaces, hostPath volumes and privileged securityContext settings.
func podPrivileges(pod *yaml.Node) []privilege {
	var out []privilege
	for _, key := range []string{"hostNetwork", "hostPID", "hostIPC"} {
		if stringAt(pod, key) == "true" {
			out = append(out, privilege{"`" + key + "`", keyComment(pod, key)})
		}
	}

	for _, volume := range itemsAt(pod, "volumes") {
		if path := stringAt(volume, "hostPath", "path"); path != "" {
			out = append(out, privilege{"the node's `" + path + "`",
				firstComment(volume.HeadComment, firstKeyComment(volume), keyComment(volume, "hostPath"))})
		}
	}

	out = append(out, securityContextPrivileges(lookup(pod, "securityContext"))...)
	for _, list := range []string{"initContainers", "containers"} {
		for _, container := range itemsAt(pod, list) {
			out = append(out, securityContextPrivileges(lookup(container, "securityContext"))...)
		}
	}
	return out
}

func securityContextPrivileges(context *yaml.Node) []privilege {
	var out []privilege
	for _, key := range []string{"privileged", "allowPrivilegeEscalation"} {
		if stringAt(context, key) == "true" {
			out = append(out, privilege{"`" + key + "`", keyComment(context, key)})
		}
	}

	if stringAt(context, "runAsUser") == "0" {
		out = append(out, privilege{"user 0 (root)", keyComment(context, "runAsUser")})
	}

	if capabilities := lookup(context, "capabilities"); capabilities != nil {
		shared := keyComment(capabilities, "add")
		for _, c := range itemsAt(capabilities, "add") {
			out = append(out, privilege{"capability `" + c.Value + "`", firstComment(c.HeadComment, c.LineComment, shared)})
		}
	}

	for _, key := range []string{"seccompProfile", "appArmorProfile"} {
		if stringAt(context, key, "type") == "Unconfined" {
			out = append(out, privilege{"`" + key + "`: Unconfined", keyComment(context, key)})
		}
	}
	return out
}

// keyComment returns the comment above or next to a mapping key.
func keyComment(n *yaml.Node, key string) string {
	for i := 0; n != nil && i+1 < len(n.Content); i += 2 {
		if n.Content[i].Value == key {
			return strings.TrimSpace(firstComment(n.Content[i].HeadComment, n.Content[i+1].HeadComment, n.Content[i+1].LineComment))
		}
	}
	return ""
}
