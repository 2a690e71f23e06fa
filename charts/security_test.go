package charts

import (
	"maps"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/pod-security-admission/api"
	"k8s.io/pod-security-admission/policy"
	"sigs.k8s.io/yaml"
)

// workload has the pod template that Deployments, DaemonSets and Jobs share.
type workload struct {
	Spec struct {
		Template struct {
			metav1.ObjectMeta `json:"metadata"`
			Spec              corev1.PodSpec
		}
	}
}

func podTemplate(t *testing.T, all []Manifest, kind string) (meta *metav1.ObjectMeta, spec *corev1.PodSpec) {
	t.Helper()
	for _, m := range all {
		if m.Kind != kind {
			continue
		}
		var w workload
		if err := yaml.Unmarshal([]byte(m.Text), &w); err != nil {
			t.Fatal(err)
		}
		return &w.Spec.Template.ObjectMeta, &w.Spec.Template.Spec
	}

	return nil, nil
}

// podSecurityViolations returns the violations of a Pod Security level by the first workload of a kind.
func podSecurityViolations(t *testing.T, all []Manifest, kind string, level api.Level) []string {
	t.Helper()
	evaluator, err := policy.NewEvaluator(policy.DefaultChecks(), nil)
	if err != nil {
		t.Fatal(err)
	}

	meta, spec := podTemplate(t, all, kind)
	if spec == nil {
		return nil
	}

	var out []string
	for _, r := range evaluator.EvaluatePod(api.LevelVersion{Level: level, Version: api.LatestVersion()}, meta, spec) {
		if !r.Allowed {
			out = append(out, r.ForbiddenReason+": "+r.ForbiddenDetail)
		}
	}

	slices.Sort(out)
	return out
}

// The controller meets the restricted level with every example.
func TestPods_ControllerIsRestricted(t *testing.T) {
	for name, values := range examples(t) {
		all, err := Render(values, RenderOptions{})
		if err != nil {
			t.Fatal(err)
		}
		for _, v := range podSecurityViolations(t, all, "Deployment", api.LevelRestricted) {
			t.Errorf("%s: the controller violates the restricted level: %s", name, v)
		}
	}
}

// Agents have exactly these privileges. templates/node.yaml gives the reason for each.
func TestPods_AgentPrivileges(t *testing.T) {
	all, err := Render(nil, RenderOptions{})
	if err != nil {
		t.Fatal(err)
	}

	want := []string{
		`host namespaces: hostNetwork=true`,
		`hostPort: container "spillwayd" uses hostPort 9640`,
		`restricted volume types: volumes "state", "sysctls", "tun" use restricted volume type "hostPath"`,
		`runAsNonRoot != true: pod must not set securityContext.runAsNonRoot=false`,
		`runAsUser=0: pod must not set runAsUser=0`,
		`unrestricted capabilities: container "spillwayd" must not include "NET_ADMIN" in securityContext.capabilities.add`,
	}

	if diff := cmp.Diff(want, podSecurityViolations(t, all, "DaemonSet", api.LevelRestricted)); diff != "" {
		t.Errorf("agent privileges beyond the restricted level (-want +got):\n%s", diff)
	}

	_, spec := podTemplate(t, all, "DaemonSet")
	mounted := map[string]string{}
	for _, m := range spec.Containers[0].VolumeMounts {
		for _, v := range spec.Volumes {
			if v.Name == m.Name && v.HostPath != nil {
				mounted[v.HostPath.Path] = m.MountPath
			}
		}
	}

	paths := map[string]string{"/var/lib/spillway": "/var/lib/spillway", "/proc/sys/net": "/host/proc/sys/net",
		"/dev/net/tun": "/dev/net/tun"}
	if diff := cmp.Diff(paths, mounted); diff != "" {
		t.Errorf("agent hostPath mounts (-want +got):\n%s", diff)
	}
}

// With node.clean, the agent mounts only the parent of the state directory that it deletes, and no device.
func TestPods_CleanupMounts(t *testing.T) {
	values := map[string]any{"node": map[string]any{"clean": true, "stateDir": "/opt/spillway/state", "extraArgs": []any{"--userspace"}}}
	all, err := Render(values, RenderOptions{})
	if err != nil {
		t.Fatal(err)
	}

	_, spec := podTemplate(t, all, "DaemonSet")
	c := spec.Containers[0]
	args := []string{"node", "clean", "--stay", "--state-file=/host/state/state/node.json", "--http-port=9640"}
	if diff := cmp.Diff(args, c.Args); diff != "" {
		t.Errorf("arguments (-want +got):\n%s", diff)
	}
	if len(spec.Volumes) != 1 || spec.Volumes[0].HostPath.Path != "/opt/spillway" || len(c.VolumeMounts) != 1 {
		t.Errorf("volumes %v, mounts %v, want only /opt/spillway", spec.Volumes, c.VolumeMounts)
	}
}

func TestRBAC_NoWildcardsOrEscalation(t *testing.T) {
	all, err := Render(nil, RenderOptions{})
	if err != nil {
		t.Fatal(err)
	}

	for _, m := range all {
		if m.Kind != "Role" && m.Kind != "ClusterRole" {
			continue
		}

		var role rbacv1.ClusterRole
		if err := yaml.Unmarshal([]byte(m.Text), &role); err != nil {
			t.Fatal(err)
		}

		for i, rule := range role.Rules {
			for _, values := range [][]string{rule.Verbs, rule.Resources, rule.APIGroups, rule.NonResourceURLs} {
				if slices.Contains(values, "*") {
					t.Errorf("%s %s: rule %d has a wildcard", m.Kind, m.Name, i)
				}
			}

			for _, verb := range []string{"escalate", "impersonate"} {
				if slices.Contains(rule.Verbs, verb) {
					t.Errorf("%s %s: rule %d allows %s", m.Kind, m.Name, i, verb)
				}
			}
		}
	}
}

// The chart binds roles only to its own ServiceAccounts. A reviewer would not expect other subjects.
func TestRBAC_Subjects(t *testing.T) {
	all, err := Render(nil, RenderOptions{})
	if err != nil {
		t.Fatal(err)
	}

	accounts := map[string]bool{}
	for _, m := range all {
		if m.Kind != "RoleBinding" && m.Kind != "ClusterRoleBinding" {
			continue
		}

		var binding rbacv1.ClusterRoleBinding
		if err := yaml.Unmarshal([]byte(m.Text), &binding); err != nil {
			t.Fatal(err)
		}

		for _, s := range binding.Subjects {
			accounts[s.Kind+" "+s.Namespace+"/"+s.Name] = true
		}
	}

	want := []string{
		"ServiceAccount spillway-node/spillway-gateway", "ServiceAccount spillway-node/spillway-node",
		"ServiceAccount spillway-node/spillway-report",
		"ServiceAccount spillway-system/spillwayd",
	}

	if diff := cmp.Diff(want, slices.Sorted(maps.Keys(accounts))); diff != "" {
		t.Errorf("subjects (-want +got):\n%s", diff)
	}
}
