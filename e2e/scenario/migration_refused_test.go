//go:build linux

package scenario

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// TestRefusedMigrations verifies that both the CLI and the controller refuse a Migration that cannot succeed, give the
// reason, and move no pod.
func TestRefusedMigrations(t *testing.T) {
	s := newScenario(t)
	history := s.trackPods()
	s.runAtHome("site", 3, "10m")
	s.createUnevictableDeployment("guarded")
	s.createOversizedDeployment("large", 3, "4")
	s.createStatefulSetWithPVC("stored")
	before := s.podPlacements()

	deployment := func(name string) v1alpha1.WorkloadChoice { return selectWorkload(v1alpha1.WorkloadDeployment, name) }
	toWest := v1alpha1.Destination{Peer: west}
	for _, row := range []struct {
		name string // the Migration's name
		spec v1alpha1.MigrationSpec
		args []string // arguments of spillway migrate
		want []string // substrings of the message
	}{
		{"unknown-workload", v1alpha1.MigrationSpec{Workloads: deployment("nobody"), To: toWest},
			[]string{"deployment/nobody", "--to", west}, []string{"nobody"}},
		{"unknown-peer", v1alpha1.MigrationSpec{Workloads: deployment("site"), To: v1alpha1.Destination{Peer: "mars"}},
			[]string{"deployment/site", "--to", "mars"}, []string{"mars"}},
		{"gate-http", v1alpha1.MigrationSpec{Workloads: deployment("site"), To: toWest,
			Gate: v1alpha1.MigrationGate{HTTP: &v1alpha1.HTTPGate{URL: "http://127.0.0.1:1/ready"}}},
			[]string{"deployment/site", "--to", west, "--http", "http://127.0.0.1:1/ready"}, []string{"127.0.0.1:1"}},
		{"gate-prometheus", v1alpha1.MigrationSpec{Workloads: deployment("site"), To: toWest,
			Gate: v1alpha1.MigrationGate{Prometheus: &v1alpha1.PrometheusGate{URL: "http://127.0.0.1:1", Query: "up", Min: "1"}}},
			[]string{"deployment/site", "--to", west, "--prometheus", "http://127.0.0.1:1", "--query", "up", "--min", "1"},
			[]string{"127.0.0.1:1"}},
		{"gate-job", v1alpha1.MigrationSpec{Workloads: deployment("site"), To: toWest,
			Gate: v1alpha1.MigrationGate{Job: &v1alpha1.JobGate{FromCronJob: "smoke"}}},
			[]string{"deployment/site", "--to", west, "--job", "smoke"}, []string{"smoke"}},
		{"budget", v1alpha1.MigrationSpec{Workloads: deployment("guarded"), To: toWest},
			[]string{"deployment/guarded", "--to", west}, []string{"guarded", "budget"}},
		{"no-room", v1alpha1.MigrationSpec{Workloads: deployment("large"), To: toWest},
			[]string{"deployment/large", "--to", west}, []string{"large", west}},
		{"volume", v1alpha1.MigrationSpec{Workloads: selectWorkload(v1alpha1.WorkloadStatefulSet, "stored"), To: toWest},
			[]string{"statefulset/stored", "--to", west}, []string{"stored", "data"}},
	} {
		s.expectCLIRefuses(row.args, row.want)
		s.expectControllerRefuses(row.name, row.spec, row.want)
	}
	s.expectInvalidStepsRefused()

	if after := s.podPlacements(); !slices.Equal(before, after) {
		t.Errorf("pods were\n%s\nand are\n%s", strings.Join(before, "\n"), strings.Join(after, "\n"))
	}
	for _, app := range []string{"site", "guarded", "large", "stored"} {
		if _, _, remote := history.Count(app); remote > 0 {
			t.Errorf("%d pods of %s ran in the peer", remote, app)
		}
	}
	t.Run("LoadBalancerTargetsPods", func(t *testing.T) {
		sub := *s
		sub.TB = t
		sub.testLoadBalancerTargetsPods()
	})
}

func selectWorkload(kind v1alpha1.WorkloadKind, name string) v1alpha1.WorkloadChoice {
	return v1alpha1.WorkloadChoice{Names: []v1alpha1.WorkloadName{{Kind: kind, Name: name}}}
}

// expectCLIRefuses runs spillway migrate with and without --dry-run. Neither may succeed or leave an active Migration.
// The dry run is skipped for gates with a URL, because only spillwayd connects to it.
func (s *scenario) expectCLIRefuses(args, want []string) {
	s.Helper()
	runs := [][]string{{"--dry-run"}, nil}
	if slices.Contains(args, "--http") || slices.Contains(args, "--prometheus") {
		runs = runs[1:]
	}

	for _, extra := range runs {
		all := slices.Concat([]string{"migrate"}, args, []string{"-n", s.ns, "--context", east}, extra)
		r := s.spillway(s.ctx, all...)
		if r.code == 0 {
			s.Errorf("spillway %s succeeded, want it refused: %s", strings.Join(all, " "), r)
		}

		for _, word := range want {
			if !strings.Contains(strings.ToLower(r.stdout+r.stderr), word) {
				s.Errorf("spillway %s does not name %q: %s", strings.Join(all, " "), word, r)
			}
		}
	}
	s.awaitNoActiveMigration()
}

// expectControllerRefuses creates a Migration and waits until its status reports the refusal and the reason.
func (s *scenario) expectControllerRefuses(name string, spec v1alpha1.MigrationSpec, want []string) {
	s.Helper()
	_, err := s.migrations().Create(s.ctx,
		&v1alpha1.Migration{ObjectMeta: metav1.ObjectMeta{Name: name, Namespace: s.ns}, Spec: spec}, metav1.CreateOptions{})
	s.must(err)
	var m *v1alpha1.Migration
	s.eventually(shortTimeout, "Migration "+name+" is refused", func(ctx context.Context) (err error) {
		if m, err = s.migrations().Get(ctx, name, getOptions()); err == nil && m.Status.Phase != v1alpha1.MigrationRefused {
			err = fmt.Errorf("it is %q: %s", m.Status.Phase, m.Status.Message)
		}
		return err
	})

	s.Logf("%s: %s", name, m.Status.Message)
	for _, word := range want {
		if !strings.Contains(strings.ToLower(m.Status.Message), word) {
			s.Errorf("Migration %s does not name %q: %s", name, word, m.Status.Message)
		}
	}

	c := slices.IndexFunc(m.Status.Conditions, func(c metav1.Condition) bool { return c.Type == v1alpha1.ConditionCompleted })
	if c < 0 || m.Status.Conditions[c].Status != metav1.ConditionFalse {
		s.Errorf("the conditions of Migration %s are %+v, want Completed=False", name, m.Status.Conditions)
	}
}

// awaitNoActiveMigration waits until every Migration in the namespace is Refused.
func (s *scenario) awaitNoActiveMigration() {
	s.Helper()
	s.eventually(shortTimeout, "no Migration is active", func(ctx context.Context) error {
		list, err := s.migrations().List(ctx, metav1.ListOptions{})
		if err != nil {
			return err
		}

		for _, m := range list.Items {
			if m.Status.Phase != v1alpha1.MigrationRefused {
				return fmt.Errorf("migration %s is %q: %s", m.Name, m.Status.Phase, m.Status.Message)
			}
		}
		return nil
	})
}

// expectInvalidStepsRefused verifies that the API server and the CLI refuse steps that do not increase or do not end at
// 100.
func (s *scenario) expectInvalidStepsRefused() {
	s.Helper()
	for _, steps := range [][]int32{{50, 10, 100}, {10, 50}, {50, 50, 100}} {
		_, err := s.migrations().Create(s.ctx, &v1alpha1.Migration{
			ObjectMeta: metav1.ObjectMeta{Name: "steps", Namespace: s.ns},
			Spec: v1alpha1.MigrationSpec{Workloads: selectWorkload(v1alpha1.WorkloadDeployment, "site"),
				To: v1alpha1.Destination{Peer: west}, Steps: steps},
		}, metav1.CreateOptions{})
		if !apierrors.IsInvalid(err) || !strings.Contains(err.Error(), "steps must increase and end at 100") {
			s.Errorf("steps %v: got %v, want an error that steps must increase and end at 100", steps, err)
		}

		text := strings.Trim(strings.ReplaceAll(fmt.Sprint(steps), " ", ","), "[]")
		s.expectCLIRefuses([]string{"deployment/site", "--to", west, "--steps", text}, []string{"steps"})
	}
}

// createUnevictableDeployment creates a Deployment with the Recreate strategy and a budget that allows no disruption.
func (s *scenario) createUnevictableDeployment(name string) {
	s.Helper()
	s.runAtHome(name, 2, "10m")
	_, err := s.consumer.Kube.AppsV1().Deployments(s.ns).Patch(s.ctx, name, types.MergePatchType,
		[]byte(`{"spec":{"strategy":{"type":"Recreate","rollingUpdate":null}}}`), metav1.PatchOptions{})
	s.must(err)

	_, err = s.consumer.Kube.PolicyV1().PodDisruptionBudgets(s.ns).Create(s.ctx, &policyv1.PodDisruptionBudget{
		ObjectMeta: metav1.ObjectMeta{Name: name},
		Spec: policyv1.PodDisruptionBudgetSpec{
			MaxUnavailable: ptr.To(intstr.FromInt32(0)), Selector: &metav1.LabelSelector{MatchLabels: map[string]string{"app": name}},
		},
	}, metav1.CreateOptions{})
	s.must(err)
}

// createOversizedDeployment creates a Deployment that fits at home but not in the peer. It first fills each of the
// peer's nodes until two cores remain.
func (s *scenario) createOversizedDeployment(name string, replicas int, cpu string) {
	s.Helper()
	node, err := s.getVirtualNode(s.ctx)
	s.must(err)
	count := node.Status.Allocatable.Cpu().Value() / 32
	s.createSizedDeploymentWith("hog", int(count), "30", func(spec *corev1.PodSpec) { // no two fit on one node
		remote := remoteSpec()
		spec.NodeSelector = remote.NodeSelector
		spec.Tolerations = remote.Tolerations
	})

	s.eventually(shortTimeout, "the peer is full", func(ctx context.Context) error { return s.checkReplicas(ctx, "hog", int32(count)) })
	s.runAtHome(name, replicas, cpu)
}

// createStatefulSetWithPVC creates a StatefulSet whose PVC cannot be moved. Its pod stays Pending on the PVC.
func (s *scenario) createStatefulSetWithPVC(name string) {
	s.Helper()
	labels := map[string]string{"app": name}
	spec := remoteSpec()
	spec.NodeSelector = nil
	spec.Tolerations = nil
	spec.Containers[0].VolumeMounts = []corev1.VolumeMount{{Name: "data", MountPath: "/data"}}

	_, err := s.consumer.Kube.AppsV1().StatefulSets(s.ns).Create(s.ctx, &appsv1.StatefulSet{
		ObjectMeta: metav1.ObjectMeta{Name: name, Namespace: s.ns, Labels: labels},
		Spec: appsv1.StatefulSetSpec{
			Replicas: ptr.To[int32](1), Selector: &metav1.LabelSelector{MatchLabels: labels}, ServiceName: name,
			Template: corev1.PodTemplateSpec{ObjectMeta: metav1.ObjectMeta{Labels: labels}, Spec: spec},
			VolumeClaimTemplates: []corev1.PersistentVolumeClaim{{
				ObjectMeta: metav1.ObjectMeta{Name: "data"},
				Spec: corev1.PersistentVolumeClaimSpec{
					AccessModes: []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOnce},
					Resources:   corev1.VolumeResourceRequirements{Requests: corev1.ResourceList{corev1.ResourceStorage: resource.MustParse("1Gi")}},
				},
			}},
		},
	}, metav1.CreateOptions{})
	s.must(err)
	s.eventually(shortTimeout, "pod "+name+"-0 is created", func(ctx context.Context) error {
		_, err := s.getPod(ctx, name+"-0")
		return err
	})
}

// podPlacements returns the name, UID and node of each pod in the namespace, except those that fill the peer.
func (s *scenario) podPlacements() []string {
	s.Helper()
	pods, err := s.listPods(s.ctx)
	s.must(err)
	var out []string
	for _, p := range pods {
		if p.Labels["app"] != "hog" {
			out = append(out, fmt.Sprintf("%s %s on %q", p.Name, p.UID, p.Spec.NodeName))
		}
	}

	slices.Sort(out)
	return out
}
