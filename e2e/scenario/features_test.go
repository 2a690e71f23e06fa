//go:build linux

package scenario

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	admissionregistrationv1 "k8s.io/api/admissionregistration/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/yaml"
)

const (
	featureResize     = "InPlacePodLevelResourcesVerticalScaling"
	featureRestartAll = "RestartAllContainersOnContainerExits"
)

// TestNewerPodFields runs pods with fields of recent Kubernetes versions against providers that support them only in
// part.
func TestNewerPodFields(t *testing.T) {
	s := newScenario(t)
	for _, step := range []struct {
		name string
		run  func(*scenario)
	}{
		{"declared features", (*scenario).testDeclaredFeatures},
		{"default requests", (*scenario).testPodLevelRequestsUnderDefaults},
		{"dropped fields", (*scenario).testDroppedFields},
	} {
		t.Run(step.name, func(t *testing.T) { step.run(&scenario{TB: t, fixture: s.fixture, ctx: s.ctx, ns: s.ns}) })
	}
}

// withSpec merges YAML into a pod's spec, after removing the requests of its container.
func (s *scenario) withSpec(spec string) func(*corev1.Pod) {
	return func(pod *corev1.Pod) {
		pod.Spec.Containers[0].Resources = corev1.ResourceRequirements{}
		s.must(yaml.UnmarshalStrict([]byte(spec), &pod.Spec))
	}
}

const podLevelResources = `resources: {requests: {cpu: 20m, memory: 32Mi}, limits: {cpu: 100m, memory: 64Mi}}`

func restartRule(action string) string {
	return `containers: [{name: app, image: app, restartPolicy: Never, restartPolicyRules: [{action: ` + action +
		`, exitCodes: {operator: In, values: [88]}}]}]`
}

// declareFeatures sets status.declaredFeatures of nodes of the provider.
func (s *scenario) declareFeatures(nodes []corev1.Node, features ...string) {
	s.Helper()
	patch, err := json.Marshal(map[string]any{"status": map[string]any{"declaredFeatures": features}})
	s.must(err)
	for _, node := range nodes {
		_, err := s.provider.Kube.CoreV1().Nodes().Patch(s.ctx, node.Name, types.MergePatchType, patch, metav1.PatchOptions{}, "status")
		s.must(err)
	}
}

func (s *scenario) awaitDeclared(want ...string) {
	s.Helper()
	s.eventually(shortTimeout, fmt.Sprint("the virtual node declares ", want), func(ctx context.Context) error {
		node, err := s.getVirtualNode(ctx)
		if err == nil && !slices.Equal(node.Status.DeclaredFeatures, want) {
			return fmt.Errorf("it declares %v", node.Status.DeclaredFeatures)
		}
		return err
	})
}

// awaitCondition waits until a pod has a condition whose message contains text.
func (s *scenario) awaitCondition(name string, kind corev1.PodConditionType, text string) {
	s.Helper()
	s.eventually(shortTimeout, fmt.Sprintf("pod %s reports %q", name, text), func(ctx context.Context) error {
		pod, err := s.getPod(ctx, name)
		if err != nil {
			return err
		}
		if c := findCondition(pod, kind); c == nil || !strings.Contains(c.Message, text) {
			return fmt.Errorf("its conditions are %v", pod.Status.Conditions)
		}
		return nil
	})
}

// testDeclaredFeatures upgrades the provider's nodes one by one. Simulated nodes declare nothing at first, which is
// also what home sees of a provider with an older Kubernetes or Spillway.
func (s *scenario) testDeclaredFeatures() {
	list, err := s.provider.Kube.CoreV1().Nodes().List(s.ctx, metav1.ListOptions{})
	s.must(err)
	nodes := list.Items
	all := []string{"ExtendWebSocketsToKubelet", featureResize, featureRestartAll}
	s.Cleanup(func() { s.declareFeatures(nodes) })
	resize := func(ctx context.Context) error {
		patch := []byte(`{"spec":{"resources":{"requests":{"cpu":"30m"}}}}`)
		_, err := s.consumer.Kube.CoreV1().Pods(s.ns).Patch(ctx, "sized", types.StrategicMergePatchType, patch,
			metav1.PatchOptions{}, "resize")
		return err
	}
	s.createPod(s.remotePod("sized", s.withSpec(podLevelResources)))
	s.createPod(s.remotePod("restart-all", s.withSpec(restartRule("RestartAllContainers"))))
	_, twin := s.awaitRunning("sized")
	s.awaitCondition("restart-all", corev1.PodScheduled, "required features")
	// API servers resize a running pod only if its kubelet reports container resources, which simulated nodes do not.
	reported := []byte(`[{"op":"add","path":"/status/containerStatuses/0/resources","value":{"requests":{"cpu":"0"}}}]`)
	_, err = s.provider.Kube.CoreV1().Pods(twin.Namespace).Patch(s.ctx, twin.Name, types.JSONPatchType, reported,
		metav1.PatchOptions{}, "status")
	s.must(err)

	s.declareFeatures(nodes[1:], all...)
	s.declareFeatures(nodes[:1], featureRestartAll)
	s.awaitDeclared(featureRestartAll)
	s.awaitRunning("restart-all")
	s.eventually(shortTimeout, "with mixed nodes, home refuses the resize", func(ctx context.Context) error {
		if err := resize(ctx); err == nil || !strings.Contains(err.Error(), featureResize) {
			return fmt.Errorf("got %v, want an error that names %s", err, featureResize)
		}
		return nil
	})

	s.declareFeatures(nodes[:1], all...)
	s.awaitDeclared(featureResize, featureRestartAll)
	s.eventually(shortTimeout, "home accepts the resize", resize)
	s.eventually(shortTimeout, "the twin is resized", func(ctx context.Context) error {
		twin, err := s.provider.Kube.CoreV1().Pods(twin.Namespace).Get(ctx, "sized", getOptions())
		if err == nil && twin.Spec.Resources.Requests.Cpu().MilliValue() != 30 {
			return fmt.Errorf("it requests %v", twin.Spec.Resources.Requests)
		}
		return err
	})

	s.declareFeatures(nodes)
	s.awaitDeclared()
}

// testPodLevelRequestsUnderDefaults covers a provider with share.resources, whose default container requests exceed the
// pod-level requests.
func (s *scenario) testPodLevelRequestsUnderDefaults() {
	setLimit := func(resources string) {
		patch := []byte(`{"spec":{"share":{"resources":` + resources + `}}}`)
		_, err := s.provider.Peerings.Patch(s.ctx, east, types.MergePatchType, patch, metav1.PatchOptions{})
		s.must(err)
	}

	awaitDefault := func(cpu string) {
		remote := s.awaitTenantNamespace(s.ns)
		s.eventually(shortTimeout, "containers in the peer request "+cpu+" by default", func(ctx context.Context) error {
			probe := s.fakeTwin("probe", s.consumer.id)
			probe.Spec.Containers[0].Resources = corev1.ResourceRequirements{}
			got, err := s.provider.Kube.CoreV1().Pods(remote).Create(ctx, probe, metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}})
			if err == nil && !got.Spec.Containers[0].Resources.Requests.Cpu().Equal(resource.MustParse(cpu)) {
				return fmt.Errorf("they request %v", got.Spec.Containers[0].Resources.Requests)
			}
			return err
		})
	}

	setLimit(`{"cpu":"8","memory":"8Gi"}`)
	s.Cleanup(func() {
		setLimit("null")
		awaitDefault("0")
	})
	awaitDefault("100m")
	s.createPod(s.remotePod("small", s.withSpec(podLevelResources)))
	s.awaitRunning("small")
}

// testDroppedFields covers a provider that accepts pods but does not store some of their fields.
func (s *scenario) testDroppedFields() {
	s.dropFields(s.awaitTenantNamespace(s.ns))
	for name, tc := range map[string]struct{ spec, field string }{
		"own-users":    {`hostUsers: false`, "spec.hostUsers"},
		"pod-level":    {podLevelResources, "spec.resources"},
		"image-volume": {`volumes: [{name: model, image: {reference: model}}]`, "spec.volumes[model].image"},
		"restart-rule": {restartRule("Restart"), "spec.containers[app].restartPolicyRules"},
	} {
		local := s.createPod(s.remotePod(name, s.withSpec(tc.spec)))
		s.awaitCondition(name, "spillway.dev/Offloaded", "the pod would run without "+tc.field+":")
		s.eventually(shortTimeout, "the refusal is an Event",
			func(ctx context.Context) error { return s.checkHasEvent(ctx, name, "RefusedByProvider") })
		if twin, err := s.getTwin(s.ctx, local.UID); err == nil {
			s.Errorf("pod %s has a twin: %v", name, twin.Spec)
		}
	}

	s.createPod(s.remotePod("hostname", s.withSpec(`hostnameOverride: db`)))
	s.awaitRunning("hostname")
	s.eventually(shortTimeout, "the dropped host name is an Event", func(ctx context.Context) error {
		return s.checkHasEvent(ctx, "hostname", "FieldsDroppedByProvider")
	})
}

// dropFields makes the provider's admission remove fields from the pods of a namespace. It stands in for an older API
// server, because Kubernetes 1.37 no longer allows disabling most of their feature gates.
func (s *scenario) dropFields(namespace string) {
	s.Helper()
	const name = "drop-fields"
	policy := &admissionregistrationv1.MutatingAdmissionPolicy{ObjectMeta: metav1.ObjectMeta{Name: name}}
	s.must(yaml.UnmarshalStrict([]byte(`
reinvocationPolicy: Never
matchConstraints:
  namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: `+namespace+`}}
  resourceRules: [{operations: [CREATE], apiGroups: [""], apiVersions: [v1], resources: [pods]}]`), &policy.Spec))

	for field, path := range map[string]string{
		"hostUsers": "hostUsers", "resources": "resources", "volumes": "volumes", "hostnameOverride": "hostnameOverride",
		"containers[0].restartPolicyRules": "containers/0/restartPolicyRules",
	} {
		policy.Spec.Mutations = append(policy.Spec.Mutations, admissionregistrationv1.Mutation{
			PatchType: admissionregistrationv1.PatchTypeJSONPatch,
			JSONPatch: &admissionregistrationv1.JSONPatch{
				Expression: fmt.Sprintf(`has(object.spec.%s) ? [JSONPatch{op: "remove", path: "/spec/%s"}] : []`, field, path),
			},
		})
	}

	api := s.provider.Kube.AdmissionregistrationV1()
	_, err := api.MutatingAdmissionPolicies().Create(s.ctx, policy, metav1.CreateOptions{})
	s.must(err)
	s.Cleanup(func() { s.must(api.MutatingAdmissionPolicies().Delete(s.ctx, name, metav1.DeleteOptions{})) })
	_, err = api.MutatingAdmissionPolicyBindings().Create(s.ctx, &admissionregistrationv1.MutatingAdmissionPolicyBinding{
		ObjectMeta: policy.ObjectMeta, Spec: admissionregistrationv1.MutatingAdmissionPolicyBindingSpec{PolicyName: name},
	}, metav1.CreateOptions{})
	s.must(err)
	s.Cleanup(func() { s.must(api.MutatingAdmissionPolicyBindings().Delete(s.ctx, name, metav1.DeleteOptions{})) })

	probe := s.fakeTwin("probe", s.consumer.id)
	probe.Spec.HostUsers = new(false)
	s.eventually(shortTimeout, "the provider drops fields", func(ctx context.Context) error {
		got, err := s.provider.Kube.CoreV1().Pods(namespace).Create(ctx, probe, metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}})
		if err == nil && got.Spec.HostUsers != nil {
			return fmt.Errorf("it keeps hostUsers of pod %s", got.Name)
		}
		return err
	})
}
