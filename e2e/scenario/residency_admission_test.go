//go:build linux

package scenario

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apiserver/pkg/admission/plugin/policy/validating"
	"k8s.io/apiserver/pkg/cel/openapi/resolver"
	"k8s.io/client-go/discovery/cached/memory"
	"k8s.io/client-go/restmapper"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/internal/rules/residency"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector"
)

// Substrings of the admission policies' messages.
const (
	deniedSelector = "annotation spillway.dev/peer-selector is invalid: use a label selector"
	deniedInvalid  = "may use no peer while its annotation spillway.dev/peer-selector is invalid: run the pod on another node"
	deniedExcluded = ": the labels of the Peering do not match its annotation"
)

// The cluster's two simulated nodes. The second one acts as the virtual node of the Peering us.
const (
	realNode = "home-node-1"
	usNode   = "home-node-2"
)

// admissionCluster is a cluster with the chart's admission policies and without spillwayd.
type admissionCluster struct{ *framework.ClusterClients }

// TestResidencyAdmission verifies that the API server enforces data residency rules without spillwayd, parses selectors
// like package residency, and rejects no other pod.
func TestResidencyAdmission(t *testing.T) {
	t.Parallel()
	l, err := lab.Up(t.Context(), lab.Options{Clusters: []lab.ClusterOptions{{Name: "home", Simulated: []lab.NodeGroup{{Count: 2}}}},
		Progress: os.Stderr})
	noError(t, err)
	t.Cleanup(func() { noError(t, l.Down(context.WithoutCancel(t.Context()))) })
	cluster, err := framework.NewClusterClients(t.Context(), l.Clusters()[0], userAgent)
	noError(t, err)
	c := admissionCluster{cluster}

	// Invalid selectors can be stored only before the policies exist.
	generated := generatedNamespaces()
	for _, ns := range append([]*corev1.Namespace{
		{ObjectMeta: metav1.ObjectMeta{Name: "free"}}, namespaceWithRule("eu", "region=eu"), namespaceWithRule("invalid", "region=="),
		namespaceWithRule("deleted", "region=="),
	}, generated...) {
		_, err := c.Kube.CoreV1().Namespaces().Create(t.Context(), ns, metav1.CreateOptions{})
		noError(t, err)
	}
	_, err = c.InstallSpillway(t.Context())
	noError(t, err)
	framework.Eventually(t, shortTimeout, "pods are admitted without any Peering", func(ctx context.Context) error {
		return errors.Join(c.place(ctx, "invalid", "spillway-eu", ""), c.place(ctx, "eu", usNode, ""), c.place(ctx, "free", realNode, ""))
	})
	t.Run("namespaces", c.testNamespaces)
	t.Run("type checking", c.testTypeChecking)
	c.createPeerings(t)
	t.Run("pods and bindings", c.testPlacement)
	t.Run("idle pods", c.testIdlePods)
	t.Run("scheduler", c.testScheduler)
	t.Run("generated selectors", func(t *testing.T) { c.testGenerated(t, generated) })
	t.Run("without the CRD", c.testWithoutCRD)
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// deniedWith returns an error unless err has this message. An empty message stands for success.
func deniedWith(err error, message string) error {
	switch {
	case message == "":
		return err
	case err == nil:
		return fmt.Errorf("admitted, want %q", message)
	case !strings.Contains(err.Error(), message):
		return fmt.Errorf("want %q, got: %w", message, err)
	}
	return nil
}

func dryRunCreate() metav1.CreateOptions {
	return metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}}
}

func namespaceWithRule(name, selector string) *corev1.Namespace {
	return &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: name, Annotations: map[string]string{residency.Annotation: selector}}}
}

func borrowingPeering(name, node string, labels map[string]string) *v1alpha1.Peering {
	return &v1alpha1.Peering{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: labels}, Spec: v1alpha1.PeeringSpec{
		ClusterID: name, Borrow: &v1alpha1.Borrow{NodeName: node},
		API: &v1alpha1.APIEndpoint{Server: "https://peer.invalid", SecretName: name, TenantNamespace: name, PeeringName: "home"},
	}}
}

func podOnNode(node string) *corev1.Pod {
	return &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: "web"},
		Spec: corev1.PodSpec{NodeName: node, Containers: remoteSpec().Containers}}
}

// bind makes a dry-run binding through a resource. Admission comes before the lookup of the pod, so NotFound means
// admitted.
func (c admissionCluster) bind(ctx context.Context, resource, namespace, node string) error {
	// The name can be that of a DaemonSet's pod, which exempts only the scheduler.
	binding := &corev1.Binding{ObjectMeta: metav1.ObjectMeta{Name: "web-x7k2p"}, Target: corev1.ObjectReference{Kind: "Node", Name: node}}
	var err error
	if resource == "bindings" {
		err = c.Kube.CoreV1().RESTClient().Post().Namespace(namespace).Resource(resource).Param("dryRun",
			metav1.DryRunAll).Body(binding).Do(ctx).Error()
	} else {
		err = c.Kube.CoreV1().Pods(namespace).Bind(ctx, binding, dryRunCreate())
	}
	if apierrors.IsNotFound(err) && strings.Contains(err.Error(), binding.Name) {
		return nil
	}

	return err
}

// place tries all three ways to put a pod on a node, and compares each answer with want.
func (c admissionCluster) place(ctx context.Context, namespace, node, want string) error {
	_, err := c.Kube.CoreV1().Pods(namespace).Create(ctx, podOnNode(node), dryRunCreate())
	if err := deniedWith(err, want); err != nil {
		return fmt.Errorf("pods: %w", err)
	}
	for _, resource := range []string{"pods/binding", "bindings"} {
		if err := deniedWith(c.bind(ctx, resource, namespace, node), want); err != nil {
			return fmt.Errorf("%s: %w", resource, err)
		}
	}
	return nil
}

func (c admissionCluster) testNamespaces(t *testing.T) {
	api := c.Kube.CoreV1().Namespaces()
	framework.Eventually(t, shortTimeout, "an invalid selector is refused", func(ctx context.Context) error {
		_, err := api.Create(ctx, namespaceWithRule("new", ""), dryRunCreate())
		return deniedWith(err, deniedSelector)
	})

	for name, row := range map[string]struct {
		namespace   string
		annotations map[string]string
		want        string
	}{
		"add a valid selector":           {"free", map[string]string{residency.Annotation: "region=eu"}, ""},
		"add an invalid selector":        {"free", map[string]string{residency.Annotation: "region="}, deniedSelector},
		"make a selector invalid":        {"eu", map[string]string{residency.Annotation: "region>1"}, deniedSelector},
		"keep a stored invalid one":      {"invalid", map[string]string{residency.Annotation: "region==", "team": "shop"}, ""},
		"replace it with an invalid one": {"invalid", map[string]string{residency.Annotation: "region="}, deniedSelector},
		"correct it":                     {"invalid", map[string]string{residency.Annotation: "region==eu"}, ""},
		"remove it":                      {"invalid", nil, ""},
	} {
		ns, err := api.Get(t.Context(), row.namespace, getOptions())
		noError(t, err)
		ns.Annotations = row.annotations
		for subresource, update := range map[string]func(context.Context, *corev1.Namespace, metav1.UpdateOptions) (*corev1.Namespace, error){
			"update": api.Update, "status": api.UpdateStatus, "finalize": api.Finalize,
		} {
			_, err := update(t.Context(), ns, metav1.UpdateOptions{DryRun: []string{metav1.DryRunAll}})
			if err := deniedWith(err, row.want); err != nil {
				t.Errorf("%s, through %s: %v", name, subresource, err)
			}
		}
	}

	noError(t, api.Delete(t.Context(), "deleted", metav1.DeleteOptions{}))
	framework.Eventually(t, longTimeout, "a namespace with an invalid selector is deleted", func(ctx context.Context) error {
		_, err := api.Get(ctx, "deleted", getOptions())
		return deniedWith(err, "not found")
	})
}

// testTypeChecking runs the check that writes status.typeChecking. The lab's controller manager has that controller
// switched off.
func (c admissionCluster) testTypeChecking(t *testing.T) {
	schemas := &resolver.ClientDiscoveryResolver{Discovery: c.Kube.Discovery()}
	framework.Eventually(t, shortTimeout, "the schema of Peerings is published", func(context.Context) error {
		_, err := schemas.ResolveSchema(v1alpha1.PeeringResource.GroupVersion().WithKind("Peering"))
		return err
	})

	checker := validating.TypeChecker{SchemaResolver: schemas,
		RestMapper: restmapper.NewDeferredDiscoveryRESTMapper(memory.NewMemCacheClient(c.Kube.Discovery()))}
	for _, name := range []string{"spillway-residency-selector", "spillway-residency-pods", "spillway-unlabeled-residency"} {
		policy, err := c.Kube.AdmissionregistrationV1().ValidatingAdmissionPolicies().Get(t.Context(), name, getOptions())
		noError(t, err)
		for _, warning := range checker.Check(policy) {
			t.Errorf("%s: %s: %s", name, warning.FieldRef, warning.Warning)
		}
	}
}

// createPeerings returns when the API server's admission cache has them all.
func (c admissionCluster) createPeerings(t *testing.T) {
	t.Helper()
	sharing := func(name string) *v1alpha1.Peering {
		return &v1alpha1.Peering{ObjectMeta: metav1.ObjectMeta{Name: name},
			Spec: v1alpha1.PeeringSpec{ClusterID: name, Share: &v1alpha1.Share{}}}
	}
	for _, p := range append(generatedPeerings(), borrowingPeering("eu", "", map[string]string{"region": "eu"}),
		borrowingPeering("us", usNode, map[string]string{"region": "us"}), borrowingPeering("unlabelled", "", nil),
		sharing("tenant"), sharing("former")) {
		_, err := c.Peerings.Create(t.Context(), p, metav1.CreateOptions{})
		noError(t, err)
	}

	_, err := c.Peerings.Patch(t.Context(), "former", types.MergePatchType,
		[]byte(`{"status":{"nodes":[{"name":"former-1"},{"name":"former-2"}]}}`),
		metav1.PatchOptions{}, "status")
	noError(t, err)
	framework.Eventually(t, longTimeout, "the policy knows the Peerings",
		func(ctx context.Context) error { return c.place(ctx, "eu", "former-2", deniedExcluded) })
}

func (c admissionCluster) testPlacement(t *testing.T) {
	for name, row := range map[string]struct{ namespace, node, want string }{
		"no rule":                {"free", usNode, ""},
		"a Peering that matches": {"eu", "spillway-eu", ""},
		"a Peering that does not match": {"eu", usNode,
			"namespace eu may not use peer us" + deniedExcluded + ` spillway.dev/peer-selector="region=eu"`},
		"a Peering without labels":              {"eu", "spillway-unlabelled", deniedExcluded},
		"a node that only the status lists":     {"eu", "former-1", deniedExcluded},
		"the default name of a renamed node":    {"eu", "spillway-us", ""},
		"a Peering that only shares":            {"eu", "spillway-tenant", ""},
		"a real node":                           {"eu", realNode, ""},
		"an invalid rule and a virtual node":    {"invalid", "spillway-eu", deniedInvalid},
		"an invalid rule and a real node":       {"invalid", realNode, ""},
		"an invalid rule and a sharing Peering": {"invalid", "spillway-tenant", ""},
	} {
		if err := c.place(t.Context(), row.namespace, row.node, row.want); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}

	if _, err := c.Kube.CoreV1().Pods("invalid").Create(t.Context(), podOnNode(""), dryRunCreate()); err != nil {
		t.Errorf("a pod without a node: %v", err)
	}
}

// testIdlePods verifies that the policy exempts exactly the pods that reflector.Idle reports.
func (c admissionCluster) testIdlePods(t *testing.T) {
	owner := func(kind string, controller *bool) []metav1.OwnerReference {
		return []metav1.OwnerReference{{APIVersion: "apps/v1", Kind: kind, Name: "agent", UID: "1", Controller: controller}}
	}
	for name, meta := range map[string]metav1.ObjectMeta{
		"a guard":                            {Labels: map[string]string{v1alpha1.LabelGuard: "us"}},
		"other labels":                       {Labels: map[string]string{"pod-template-generation": "1"}},
		"a DaemonSet as controller":          {OwnerReferences: owner("DaemonSet", new(true))},
		"a DaemonSet that is no controller":  {OwnerReferences: owner("DaemonSet", new(false))},
		"a DaemonSet that is only its owner": {OwnerReferences: owner("DaemonSet", nil)},
		"a ReplicaSet as controller":         {OwnerReferences: owner("ReplicaSet", new(true))},
	} {
		pod := podOnNode(usNode)
		pod.Labels = meta.Labels
		pod.OwnerReferences = meta.OwnerReferences
		for namespace, want := range map[string]string{"eu": deniedExcluded, "invalid": deniedInvalid} {
			if reflector.Idle(pod) {
				want = ""
			}
			_, err := c.Kube.CoreV1().Pods(namespace).Create(t.Context(), pod, dryRunCreate())
			if err := deniedWith(err, want); err != nil {
				t.Errorf("%s in namespace %s: %v", name, namespace, err)
			}
		}
	}
}

// testScheduler verifies that the scheduler can bind a DaemonSet's pod to an excluded node, because its rollouts depend
// on that, but not a Deployment's pod.
func (c admissionCluster) testScheduler(t *testing.T) {
	apps := c.Kube.AppsV1()
	template := func(app string) (*metav1.LabelSelector, corev1.PodTemplateSpec) {
		labels := map[string]string{"app": app}
		return &metav1.LabelSelector{MatchLabels: labels}, corev1.PodTemplateSpec{ObjectMeta: metav1.ObjectMeta{Labels: labels},
			Spec: corev1.PodSpec{NodeSelector: map[string]string{corev1.LabelHostname: usNode}, Containers: remoteSpec().Containers}}
	}

	deployment := &appsv1.Deployment{ObjectMeta: metav1.ObjectMeta{Name: "web"}}
	deployment.Spec.Selector, deployment.Spec.Template = template("web")
	_, err := apps.Deployments("eu").Create(t.Context(), deployment, metav1.CreateOptions{})
	noError(t, err)

	for _, name := range []string{"agent", strings.Repeat("a", 63)} { // Kubernetes truncates the second one in the names of pods
		ds := &appsv1.DaemonSet{ObjectMeta: metav1.ObjectMeta{Name: name}}
		ds.Spec.Selector, ds.Spec.Template = template(name)
		_, err := apps.DaemonSets("eu").Create(t.Context(), ds, metav1.CreateOptions{})
		noError(t, err)

		framework.Eventually(t, shortTimeout, "the DaemonSet's pod is Ready", func(ctx context.Context) error {
			ds, err := apps.DaemonSets("eu").Get(ctx, name, getOptions())
			if err == nil && ds.Status.NumberReady != 1 {
				return fmt.Errorf("status: %+v", ds.Status)
			}
			return err
		})
	}

	framework.Eventually(t, shortTimeout, "the Deployment's pod reports the refusal", func(ctx context.Context) error {
		pods, err := c.Kube.CoreV1().Pods("eu").List(ctx, metav1.ListOptions{LabelSelector: "app=web"})
		if err != nil || len(pods.Items) != 1 {
			return errors.Join(errors.New("want one pod"), err)
		}
		if pod := &pods.Items[0]; pod.Spec.NodeName != "" || !strings.Contains(describeConditions(pod), deniedExcluded) {
			return fmt.Errorf("pod %s on node %q: %s", pod.Name, pod.Spec.NodeName, describeConditions(pod))
		}
		return nil
	})
}

// testWithoutCRD verifies that a policy whose paramKind does not exist rejects no pod, even in an API server that has
// never seen that kind.
func (c admissionCluster) testWithoutCRD(t *testing.T) {
	const crd = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/peerings.spillway.dev"
	client := c.Kube.Discovery().RESTClient()
	noError(t, client.Delete().AbsPath(crd).Do(t.Context()).Error())
	framework.Eventually(t, shortTimeout, "the CRD is deleted", func(ctx context.Context) error {
		noError(t, c.place(t.Context(), "free", realNode, ""))
		return deniedWith(client.Get().AbsPath(crd).Do(ctx).Error(), "not found")
	})
	noError(t, c.Restart(t.Context(), lab.APIServer))
	framework.Eventually(t, shortTimeout, "the policies are loaded", func(ctx context.Context) error {
		_, err := c.Kube.CoreV1().Namespaces().Create(ctx, namespaceWithRule("new", ""), dryRunCreate())
		return deniedWith(err, deniedSelector)
	})
	noError(t, c.place(t.Context(), "free", realNode, ""))
}
