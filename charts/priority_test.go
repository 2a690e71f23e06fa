package charts

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"helm.sh/helm/v3/pkg/chartutil"
	"helm.sh/helm/v3/pkg/engine"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	schedulingv1 "k8s.io/api/scheduling/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/dynamic/fake"
	"sigs.k8s.io/yaml"
)

// lookupClient serves the lookup function of templates.
type lookupClient struct{ client dynamic.Interface }

func (c lookupClient) GetClientFor(apiVersion, kind string) (dynamic.NamespaceableResourceInterface, bool, error) {
	resources := map[string]schema.GroupVersionResource{
		"PriorityClass": schedulingv1.SchemeGroupVersion.WithResource("priorityclasses"),
		"Deployment":    appsv1.SchemeGroupVersion.WithResource("deployments"),
		"DaemonSet":     appsv1.SchemeGroupVersion.WithResource("daemonsets"),
		"Namespace":     corev1.SchemeGroupVersion.WithResource("namespaces"),
		"Service":       corev1.SchemeGroupVersion.WithResource("services"),

		"ClusterRoleBinding": rbacv1.SchemeGroupVersion.WithResource("clusterrolebindings"),
	}
	r, known := resources[kind]
	if !known || r.GroupVersion().String() != apiVersion {
		return nil, false, fmt.Errorf("unexpected lookup of %s %s", apiVersion, kind)
	}
	return c.client.Resource(r), kind == "DaemonSet" || kind == "Deployment" || kind == "Service", nil
}

// renderInCluster renders the chart as Helm does in a cluster that contains the live objects.
func renderInCluster(t *testing.T, values map[string]any, live ...runtime.Object) map[string]string {
	t.Helper()
	c, err := Load()
	if err != nil {
		t.Fatal(err)
	}

	all, err := chartutil.ToRenderValues(c, values,
		chartutil.ReleaseOptions{Name: ReleaseName, Namespace: ReleaseNamespace}, chartutil.DefaultCapabilities)
	if err != nil {
		t.Fatal(err)
	}

	live = append(live, newObject("v1", "Namespace", "", "kube-system", nil))
	texts, err := engine.RenderWithClientProvider(c, all, lookupClient{fake.NewSimpleDynamicClient(runtime.NewScheme(), live...)})
	if err != nil {
		t.Fatal(err)
	}
	return texts
}

func newObject(apiVersion, kind, namespace, name string, fields map[string]any) runtime.Object {
	o := &unstructured.Unstructured{Object: map[string]any{"apiVersion": apiVersion, "kind": kind}}
	maps.Copy(o.Object, fields)
	o.SetNamespace(namespace)
	o.SetName(name)
	return o
}

// The preemptionPolicy of a PriorityClass is immutable, so an upgrade renders the existing one.
func TestPriorityClasses_PreemptionPolicyPreserved(t *testing.T) {
	class := func(name, policy string) runtime.Object {
		return newObject("scheduling.k8s.io/v1", "PriorityClass", "", name, map[string]any{"preemptionPolicy": policy})
	}
	for name, row := range map[string]struct {
		live             []runtime.Object
		value            string
		controller, node string
	}{
		"new installation":              {nil, "", "Never", "Never"},
		"new installation with a value": {nil, "PreemptLowerPriority", "PreemptLowerPriority", "PreemptLowerPriority"},
		"upgrade keeps PreemptLowerPriority": {[]runtime.Object{class("spillway-controller", "PreemptLowerPriority")},
			"", "PreemptLowerPriority", "Never"},
		"upgrade keeps Never": {[]runtime.Object{class("spillway-controller", "Never")}, "", "Never", "Never"},
		"upgrade with a different value": {[]runtime.Object{class("spillway-controller", "PreemptLowerPriority")},
			"Never", "Never", "Never"},
	} {
		t.Run(name, func(t *testing.T) {
			texts := renderInCluster(t, map[string]any{"priorityClasses": map[string]any{"preemptionPolicy": row.value}}, row.live...)
			want := map[string]string{"spillway-controller": row.controller, "spillway-node": row.node, "spillway-tenant": "Never",
				"spillway-tenant-scale-up": "Never", "spillway-tenant-trusted": "Never"}
			if diff := cmp.Diff(want, preemptionPolicies(t, texts["spillway/templates/priorityclass.yaml"])); diff != "" {
				t.Errorf("preemptionPolicy (-want +got):\n%s", diff)
			}
		})
	}
}

// preemptionPolicies returns the preemptionPolicy of each PriorityClass in a YAML stream, by name.
func preemptionPolicies(t *testing.T, text string) map[string]string {
	t.Helper()
	out := map[string]string{}
	for part := range strings.SplitSeq(text, "\n---\n") {
		if strings.TrimSpace(part) == "" {
			continue
		}

		var class schedulingv1.PriorityClass
		if err := yaml.UnmarshalStrict([]byte(part), &class); err != nil {
			t.Fatal(err)
		}
		if class.PreemptionPolicy != nil {
			out[class.Name] = string(*class.PreemptionPolicy)
		}
	}

	return out
}

// Tenants' pods need their class even if the controller and the agents are disabled.
func TestPriorityClasses_Tenant(t *testing.T) {
	off := map[string]any{"enabled": false}
	for name, row := range map[string]struct {
		values map[string]any
		want   int32
	}{
		"defaults":          {nil, -1000000},
		"without workloads": {map[string]any{"controller": off, "node": off}, -1000000},
		"without classes":   {map[string]any{"priorityClasses": map[string]any{"create": false}}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			all, err := Render(row.values, RenderOptions{})
			if err != nil {
				t.Fatal(err)
			}

			var class schedulingv1.PriorityClass
			for _, m := range all {
				if m.Kind == "PriorityClass" && m.Name == "spillway-tenant" {
					if err := yaml.Unmarshal([]byte(m.Text), &class); err != nil {
						t.Fatal(err)
					}
				}
			}

			if class.Value != row.want {
				t.Errorf("value %d, want %d", class.Value, row.want)
			}
		})
	}
}

// The cluster autoscaler is not run here. By its FAQ, it ignores pods whose priority is below
// --expendable-pods-priority-cutoff: it adds no node for them, and they do not keep a node from being deleted.
func TestPriorityClasses_ClusterAutoscaler(t *testing.T) {
	const (
		defaultCutoff   = -10
		defaultPriority = 0
	)

	all, err := Render(nil, RenderOptions{})
	if err != nil {
		t.Fatal(err)
	}

	getsNodes := map[string]bool{}
	for _, m := range all {
		if m.Kind != "PriorityClass" || !strings.HasPrefix(m.Name, "spillway-tenant") {
			continue
		}

		var class schedulingv1.PriorityClass
		if err := yaml.UnmarshalStrict([]byte(m.Text), &class); err != nil {
			t.Fatal(err)
		}

		getsNodes[class.Name] = class.Value >= defaultCutoff
		if class.Value > defaultPriority || (class.Value == defaultPriority && class.Name != "spillway-tenant-trusted") || class.GlobalDefault {
			t.Errorf("%s does not yield to the provider's own pods: value %d, globalDefault %t", class.Name, class.Value,
				class.GlobalDefault)
		}
	}

	want := map[string]bool{"spillway-tenant": false, "spillway-tenant-scale-up": true, "spillway-tenant-trusted": true}
	if diff := cmp.Diff(want, getsNodes); diff != "" {
		t.Errorf("the autoscaler adds and keeps nodes for (-want +got):\n%s", diff)
	}
}
