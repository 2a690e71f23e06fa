//go:build linux

package install

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/discovery"
	"k8s.io/client-go/discovery/cached/memory"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/restmapper"
	"sigs.k8s.io/yaml"

	"github.com/spillway-dev/spillway/charts"
	"github.com/spillway-dev/spillway/e2e/lab"
)

// chartEnv is a cluster without nodes, whose API server validates the chart.
type chartEnv struct {
	*lab.Cluster
	kube    kubernetes.Interface
	objects dynamic.Interface
	mapper  *restmapper.DeferredDiscoveryRESTMapper
}

// chartNamespaces are the release's namespaces, the first as `spillway install` creates it. They must exist beforehand,
// because a dry run does not create them.
const chartNamespaces = `
apiVersion: v1
kind: Namespace
metadata: {name: spillway-system, labels: {pod-security.kubernetes.io/enforce: restricted}}
---
apiVersion: v1
kind: Namespace
metadata: {name: spillway-node, labels: {pod-security.kubernetes.io/enforce: privileged}}
`

// operatorCRDTemplate is a stub for a CRD of the Prometheus operator.
const operatorCRDTemplate = `
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: PLURAL.monitoring.coreos.com, annotations: {api-approved.kubernetes.io: unapproved}}
spec:
  group: monitoring.coreos.com
  scope: Namespaced
  names: {kind: KIND, plural: PLURAL}
  versions:
    - {name: VERSION, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}
`

func newChartEnv(t *testing.T) *chartEnv {
	t.Helper()
	if testing.Short() {
		t.Skip("starts an API server")
	}

	l, err := lab.Up(t.Context(), lab.Options{Clusters: []lab.ClusterOptions{{Name: "bare"}}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := l.Down(context.WithoutCancel(t.Context())); err != nil {
			t.Error(err)
		}
	})

	env := &chartEnv{Cluster: l.Cluster("bare")}
	config := env.Config()
	disco, err := discovery.NewDiscoveryClientForConfig(config)
	if err == nil {
		env.mapper = restmapper.NewDeferredDiscoveryRESTMapper(memory.NewMemCacheClient(disco))
		env.kube, err = kubernetes.NewForConfig(config)
	}
	if err == nil {
		env.objects, err = dynamic.NewForConfig(config)
	}
	if err == nil {
		err = env.Apply(t.Context(), []byte(chartNamespaces))
	}

	for kind, version := range map[string]string{"ServiceMonitor": "v1", "PodMonitor": "v1", "PrometheusRule": "v1",
		"ScrapeConfig": "v1alpha1"} {
		if err == nil {
			kinds := strings.NewReplacer("PLURAL", strings.ToLower(kind)+"s", "KIND", kind, "VERSION", version).Replace(operatorCRDTemplate)
			err = env.Apply(t.Context(), []byte(kinds))
		}
	}
	if err != nil {
		t.Fatal(err)
	}

	return env
}

// TestChart checks that the API server accepts the rendered chart, and that the namespaces enforce their Pod Security
// levels.
func TestChart(t *testing.T) {
	env := newChartEnv(t)
	for name, values := range valueSets(t) {
		t.Run(name, func(t *testing.T) { env.expectAccepted(t, values) })
	}
	t.Run("ControllerIsAdmitted", env.controllerIsAdmitted)
	t.Run("AgentsAreAdmittedInTheirNamespaceOnly", env.agentsAreAdmitted)
}

// valueSets returns the default values and those of each example in the chart.
func valueSets(t *testing.T) map[string]map[string]any {
	t.Helper()
	chart, err := charts.Load()
	if err != nil {
		t.Fatal(err)
	}

	sets := map[string]map[string]any{"defaults": {}}
	for _, file := range chart.Files {
		name, isExample := strings.CutPrefix(file.Name, "examples/")
		if !isExample {
			continue
		}
		values := map[string]any{}
		if err := yaml.Unmarshal(file.Data, &values); err != nil {
			t.Fatal(err)
		}
		sets[name] = values
	}

	if len(sets) < 5 {
		t.Fatalf("the chart has %d examples", len(sets)-1)
	}
	return sets
}

func render(t *testing.T, values map[string]any) []charts.Manifest {
	t.Helper()
	all, err := charts.Render(values, charts.RenderOptions{APIVersions: []string{
		"monitoring.coreos.com/v1", "monitoring.coreos.com/v1/ServiceMonitor", "monitoring.coreos.com/v1/PodMonitor",
		"monitoring.coreos.com/v1/PrometheusRule",
	}})
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// expectAccepted applies the rendered chart as a dry run with strict field validation. It retries while a new CRD is
// not served yet.
func (env *chartEnv) expectAccepted(t *testing.T, values map[string]any) {
	for _, m := range render(t, values) {
		var last error
		err := wait.PollUntilContextTimeout(t.Context(), 100*time.Millisecond, waitTimeout, true, func(ctx context.Context) (bool, error) {
			last = env.dryRun(ctx, m)
			if meta.IsNoMatchError(last) {
				env.mapper.Reset()
				return false, nil
			}
			return true, nil
		})
		if last != nil || err != nil {
			t.Errorf("%s: %s %s: %v", m.Path, m.Kind, m.Name, last)
		}
	}
}

func (env *chartEnv) dryRun(ctx context.Context, m charts.Manifest) error {
	gvk := schema.FromAPIVersionAndKind(m.APIVersion, m.Kind)
	mapping, err := env.mapper.RESTMapping(gvk.GroupKind(), gvk.Version)
	if err != nil {
		return err
	}

	resource := dynamic.ResourceInterface(env.objects.Resource(mapping.Resource))
	if mapping.Scope.Name() == meta.RESTScopeNameNamespace {
		resource = env.objects.Resource(mapping.Resource).Namespace(m.Namespace)
	}

	force := true
	_, err = resource.Patch(ctx, m.Name, types.ApplyPatchType, []byte(m.Text), metav1.PatchOptions{
		DryRun: []string{metav1.DryRunAll}, FieldManager: "chart-test", FieldValidation: metav1.FieldValidationStrict, Force: &force,
	})
	return err
}

// controllerIsAdmitted applies the chart and checks that the controller's pods are admitted to their restricted
// namespace.
func (env *chartEnv) controllerIsAdmitted(t *testing.T) {
	if err := env.Apply(t.Context(), charts.Join(render(t, nil))); err != nil {
		t.Fatal(err)
	}

	err := wait.PollUntilContextTimeout(t.Context(), 100*time.Millisecond, waitTimeout, true, func(ctx context.Context) (bool, error) {
		pods, err := env.kube.CoreV1().Pods(lab.SpillwayNamespace).List(ctx,
			metav1.ListOptions{LabelSelector: "app.kubernetes.io/component=controller"})
		return err == nil && len(pods.Items) == 2, err
	})
	if err != nil {
		deployment, _ := env.kube.AppsV1().Deployments(lab.SpillwayNamespace).Get(t.Context(), "spillway-controller", metav1.GetOptions{})
		t.Errorf("the controller does not have two pods: %v\n%+v", err, deployment.Status.Conditions)
	}
}

func (env *chartEnv) agentsAreAdmitted(t *testing.T) {
	var agents appsv1.DaemonSet
	for _, m := range render(t, nil) {
		if m.Kind == "DaemonSet" {
			if err := yaml.Unmarshal([]byte(m.Text), &agents); err != nil {
				t.Fatal(err)
			}
		}
	}

	pod := &corev1.Pod{ObjectMeta: agents.Spec.Template.ObjectMeta, Spec: agents.Spec.Template.Spec}
	pod.Name = "agent"
	dry := metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}}
	if _, err := env.kube.CoreV1().Pods(lab.AgentNamespace).Create(t.Context(), pod, dry); err != nil {
		t.Errorf("the agent namespace rejects an agent pod: %v", err)
	}

	pod.Spec.ServiceAccountName = "spillwayd"
	_, err := env.kube.CoreV1().Pods(lab.SpillwayNamespace).Create(t.Context(), pod, dry)
	if !apierrors.IsForbidden(err) || !strings.Contains(err.Error(), `violates PodSecurity "restricted`) {
		t.Errorf("create an agent pod in the controller's namespace: got %v, want a PodSecurity violation", err)
	}
}

// TestChart_FlagsExist checks that spillwayd accepts every flag that the chart passes. A renamed flag would keep pods
// from starting.
func TestChart_FlagsExist(t *testing.T) {
	dir, err := lab.BuildSpillway(t.Context(), os.Stderr)
	if err != nil {
		t.Fatal(err)
	}

	program := filepath.Join(dir, "spillwayd")
	sets := valueSets(t)
	sets["cleaning"] = map[string]any{"node": map[string]any{"clean": true}}
	for name, values := range sets {
		for _, m := range render(t, values) {
			if m.Kind != "Deployment" && m.Kind != "DaemonSet" {
				continue
			}

			var workload struct {
				Spec struct{ Template corev1.PodTemplateSpec }
			}
			if err := yaml.Unmarshal([]byte(m.Text), &workload); err != nil {
				t.Fatal(err)
			}

			args := append(workload.Spec.Template.Spec.Containers[0].Args, "--help")
			if out, err := exec.CommandContext(t.Context(), program, args...).CombinedOutput(); err != nil {
				t.Errorf("%s: spillwayd %s: %s", name, strings.Join(args, " "), out)
			}
		}
	}
}
