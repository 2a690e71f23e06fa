package charts

import (
	"slices"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/runtime"
)

// A new installation restricts access to metrics and reports, while an upgrade keeps existing scrapers working. The
// flag is omitted only if no mode was ever chosen, which `spillway status` reports.
func TestAccess_PreservedOnUpgrade(t *testing.T) {
	workload := func(kind, namespace, name string, args ...any) runtime.Object {
		return newObject("apps/v1", kind, namespace, name,
			map[string]any{"spec": map[string]any{"template": map[string]any{"spec": map[string]any{
				"containers": []any{map[string]any{"args": args}},
			}}}})
	}

	controller := func(args ...any) runtime.Object {
		return workload("Deployment", ReleaseNamespace, "spillway-controller", args...)
	}
	agents := func(args ...any) runtime.Object {
		return workload("DaemonSet", "spillway-node", "spillway-node", args...)
	}
	for name, row := range map[string]struct {
		live  []runtime.Object
		value string
		want  string
	}{
		"new installation":                {nil, "", "Authorized"},
		"new installation with Everybody": {nil, "Everybody", "Everybody"},
		"upgrade without the flag":        {[]runtime.Object{controller("controller"), agents("node")}, "", ""},
		"upgrade without agents":          {[]runtime.Object{controller("controller")}, "", ""},
		"upgrade without a controller":    {[]runtime.Object{agents("node")}, "", ""},
		"upgrade keeps Authorized": {[]runtime.Object{controller("--http-access=Authorized"),
			agents("--http-access=Authorized")}, "", "Authorized"},
		"upgrade keeps Everybody": {[]runtime.Object{controller("--http-access=Everybody"),
			agents("node")}, "", "Everybody"},
		"upgrade sets Authorized": {[]runtime.Object{controller("controller"), agents("node")}, "Authorized", "Authorized"},
		"upgrade after node cleanup": {[]runtime.Object{controller("--http-access=Authorized"),
			agents("node", "clean")}, "", "Authorized"},
		"upgrade changes Authorized to Everybody": {[]runtime.Object{controller("--http-access=Authorized")}, "Everybody", "Everybody"},
		"only the agents have the flag":           {[]runtime.Object{agents("--http-access=Authorized")}, "", "Authorized"},
	} {
		t.Run(name, func(t *testing.T) {
			enabled := map[string]any{"enabled": true}
			texts := renderInCluster(t,
				map[string]any{"metrics": map[string]any{"access": row.value, "serviceMonitor": enabled,
					"podMonitor": enabled}}, row.live...)
			for _, file := range []string{"node", "controller"} {
				if got := flagValue(texts["spillway/templates/"+file+".yaml"], "--http-access="); got != row.want {
					t.Errorf("%s.yaml: %q, want %q", file, got, row.want)
				}
			}

			for _, file := range []string{"servicemonitor", "podmonitor"} {
				if https := strings.Contains(texts["spillway/templates/"+file+".yaml"],
					"scheme: https"); https != (row.want == "Authorized") {
					t.Errorf("%s.yaml: https is %t", file, https)
				}
			}
		})
	}
}

// flagValue returns the value of a flag in a rendered container's args.
func flagValue(text, flag string) string {
	lines := strings.Split(text, "\n")
	i := slices.IndexFunc(lines, func(line string) bool { return strings.HasPrefix(strings.TrimSpace(line), "- "+flag) })
	if i < 0 {
		return ""
	}
	return strings.TrimPrefix(strings.TrimSpace(lines[i]), "- "+flag)
}
