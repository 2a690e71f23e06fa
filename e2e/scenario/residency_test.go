//go:build linux

package scenario

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// TestDataResidency verifies, with two providers, that a namespace reaches only the peers that its policy names and its
// rule allows.
func TestDataResidency(t *testing.T) {
	t.Parallel()
	ctx := context.WithoutCancel(t.Context())
	w, err := newFixture(ctx, append(lab.DefaultClusters(2), lab.ClusterOptions{Name: south, Simulated: []lab.NodeGroup{{Count: 2}}}))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := w.lab.Down(ctx); err != nil {
			t.Error(err)
		}
	})
	s := newBareScenario(t, w)
	s.ensurePeered()
	if r := s.spillway(s.ctx, "peer", "--context", east, "--remote-context", south); r.code != 0 {
		t.Fatalf("peer: %s", r)
	}
	s.labelPeering(west, "eu")
	s.labelPeering(south, "us")
	s.ns = s.createNamespace(false)
	s.must(s.consumer.Apply(s.ctx, fmt.Appendf(nil, residencyManifests, s.ns)))

	_ = t.Run("PolicyNamesOnePeer", func(t *testing.T) { s.withT(t).testPolicyNamesOnePeer() }) &&
		t.Run("DisabledSecret", func(t *testing.T) { s.withT(t).testDisabledSecret() }) &&
		t.Run("RuleOverridesPolicy", func(t *testing.T) { s.withT(t).testRuleOverridesPolicy() }) &&
		t.Run("WithoutSpillwayd", func(t *testing.T) { s.withT(t).testRuleWithoutSpillwayd() }) &&
		t.Run("TightenedRule", func(t *testing.T) { s.withT(t).testTightenedRule() }) &&
		t.Run("WithoutCredential", func(t *testing.T) { s.withT(t).testFilterWithoutCredential() })
}

const residencyManifests = `
apiVersion: v1
kind: Secret
metadata: {name: key, namespace: %[1]s}
---
apiVersion: v1
kind: Secret
metadata: {name: unused, namespace: %[1]s}
---
apiVersion: v1
kind: Secret
metadata: {name: private, namespace: %[1]s, labels: {spillway.dev/offload: disabled}}
---
apiVersion: v1
kind: Service
metadata: {name: web, namespace: %[1]s}
spec: {selector: {app: web}, ports: [{port: 80}]}
`

func (s *scenario) labelPeering(name, region string) {
	s.Helper()
	_, err := s.consumer.Peerings.Patch(s.ctx, name, types.MergePatchType,
		fmt.Appendf(nil, `{"metadata":{"labels":{"region":%q}}}`, region), metav1.PatchOptions{})
	s.must(err)
}

func (s *scenario) restrictTo(selector string) {
	s.Helper()
	patch := fmt.Appendf(nil, `{"metadata":{"annotations":{%q:%q}}}`, v1alpha1.AnnotationPeerSelector, selector)
	_, err := s.consumer.Kube.CoreV1().Namespaces().Patch(s.ctx, s.ns, types.MergePatchType, patch, metav1.PatchOptions{})
	s.must(err)
}

func withPullSecret(secret string) func(*corev1.Pod) {
	return func(pod *corev1.Pod) { pod.Spec.ImagePullSecrets = []corev1.LocalObjectReference{{Name: secret}} }
}

// awaitCopies waits until a provider has exactly these Secrets and Services of the namespace, and the packet filter
// agrees.
func (s *scenario) awaitCopies(cluster *testCluster, want ...string) {
	s.Helper()
	s.eventually(shortTimeout, fmt.Sprintf("%s has %v", cluster.Name(), want), func(ctx context.Context) error {
		ours := metav1.ListOptions{LabelSelector: v1alpha1.LabelOrigin}
		secrets, secretsErr := cluster.Kube.CoreV1().Secrets(metav1.NamespaceAll).List(ctx, ours)
		services, servicesErr := cluster.Kube.CoreV1().Services(metav1.NamespaceAll).List(ctx, ours)
		peering, peeringErr := s.consumer.Peerings.Get(ctx, cluster.Name(), getOptions())
		if err := errors.Join(secretsErr, servicesErr, peeringErr); err != nil {
			return err
		}

		var got []string
		for _, o := range secrets.Items {
			got = append(got, o.Name)
		}

		for _, o := range services.Items {
			got = append(got, o.Name)
		}

		if open := slices.Contains(peering.Status.OpenNamespaces, s.ns); !slices.Equal(got, want) || open != slices.Contains(want, "web") {
			return fmt.Errorf("it has %v, and may reach %v", got, peering.Status.OpenNamespaces)
		}
		return nil
	})
}

// awaitNode waits until a pod is Ready, and returns its node.
func (s *scenario) awaitNode(name string) (node string) {
	s.Helper()
	s.eventually(shortTimeout, "pod "+name+" is Ready", func(ctx context.Context) error {
		pod, err := s.getPod(ctx, name)
		if err != nil {
			return err
		}
		node = pod.Spec.NodeName
		return checkReady(pod)
	})
	return node
}

// awaitExcluded waits until the webhook keeps new pods off a peer.
func (s *scenario) awaitExcluded(peer string) {
	s.Helper()
	s.eventually(shortTimeout, "new pods are kept off "+peer, func(ctx context.Context) error {
		pod, err := s.consumer.Kube.CoreV1().Pods(s.ns).Create(ctx, s.remotePod("probe", withoutPlacement),
			metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}})
		if err == nil && pod.Annotations[v1alpha1.AnnotationExcludedPeers] != peer {
			return fmt.Errorf("annotations: %v", pod.Annotations)
		}
		return err
	})
}

func (s *scenario) testPolicyNamesOnePeer() {
	s.applyPolicy("all", v1alpha1.OffloadPolicySpec{Peers: []v1alpha1.PeerChoice{{Name: west}},
		Reflect: v1alpha1.Reflect{Secrets: v1alpha1.ReflectAll}})
	s.createPod(s.remotePod("web", withoutPlacement, withPullSecret("key")))
	s.createPod(s.remotePod("forced", withPullSecret("key"),
		func(pod *corev1.Pod) {
			pod.Spec.NodeName = "spillway-" + south
			pod.Spec.NodeSelector = nil
		}))

	s.awaitRunning("web")
	s.eventually(shortTimeout, "the other pod is refused",
		func(ctx context.Context) error { return s.checkNotOffloaded(ctx, "forced", "OffloadNotAllowed") })
	s.awaitCopies(s.provider, "key", "unused", "web")
	s.awaitCopies(s.extraProviders[0])

	namespaces, err := s.extraProviders[0].Kube.CoreV1().Namespaces().List(s.ctx, metav1.ListOptions{})
	s.must(err)
	if slices.ContainsFunc(namespaces.Items,
		func(ns corev1.Namespace) bool { return ns.Annotations[v1alpha1.AnnotationOriginNamespace] == s.ns }) {
		s.Errorf("%s has a tenant namespace for %s", south, s.ns)
	}

	s.deletePod("forced", metav1.DeleteOptions{})
	s.eventually(shortTimeout, "a pod without a tenant namespace is deleted",
		func(ctx context.Context) error { return s.checkPodGone(ctx, "forced") })
}

func (s *scenario) testDisabledSecret() {
	s.createPod(s.remotePod("private", withoutPlacement, withPullSecret("private")))
	if node := s.awaitNode("private"); strings.HasPrefix(node, "spillway-") {
		s.Errorf("the pod runs on %s", node)
	}
	s.eventually(shortTimeout, "an Event gives the reason",
		func(ctx context.Context) error { return s.checkHasEvent(ctx, "private", "KeptAtHome") })
}

func (s *scenario) testRuleOverridesPolicy() {
	s.restrictTo("region=eu")
	s.applyPolicy("all", v1alpha1.OffloadPolicySpec{Reflect: v1alpha1.Reflect{Secrets: v1alpha1.ReflectAll}})
	s.awaitExcluded(south)
	s.createPlainDeployment("many", 6)
	s.awaitReadyCounts("many", 6, 0)
	s.awaitCopies(s.extraProviders[0])

	s.eventually(shortTimeout, "admission refuses spec.nodeName", func(ctx context.Context) error {
		pod := s.remotePod("forced", func(pod *corev1.Pod) { pod.Spec.NodeName = "spillway-" + south })
		if _, err := s.consumer.Kube.CoreV1().Pods(s.ns).Create(ctx, pod,
			metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}}); !apierrors.IsForbidden(err) {
			return fmt.Errorf("the API server answers %v", err)
		}
		return nil
	})
	s.must(s.consumer.Kube.AppsV1().Deployments(s.ns).Delete(s.ctx, "many", metav1.DeleteOptions{}))
}

// testRuleWithoutSpillwayd verifies that the scheduler avoids the excluded peer for a pod that prefers it and that no
// webhook has seen. The pod's name looks like that of a DaemonSet's pod, whose binding admission allows.
func (s *scenario) testRuleWithoutSpillwayd() {
	s.must(s.consumer.spillwayd.Kill())
	pod := s.remotePod("unsteered-x7k2p", withoutPlacement, func(pod *corev1.Pod) {
		pod.Spec.Tolerations = []corev1.Toleration{{Operator: corev1.TolerationOpExists}}
		pod.Spec.Affinity = &corev1.Affinity{NodeAffinity: &corev1.NodeAffinity{
			PreferredDuringSchedulingIgnoredDuringExecution: []corev1.PreferredSchedulingTerm{{Weight: 100,
				Preference: corev1.NodeSelectorTerm{
					MatchExpressions: []corev1.NodeSelectorRequirement{{Key: v1alpha1.LabelPeer,
						Operator: corev1.NodeSelectorOpIn, Values: []string{south}}},
				}}},
		}}
	})

	s.createPod(pod)
	s.eventually(shortTimeout, "the pod is bound", func(ctx context.Context) (err error) {
		if pod, err = s.getPod(ctx, "unsteered-x7k2p"); err == nil && pod.Spec.NodeName == "" {
			return errors.New(describeConditions(pod))
		}
		return err
	})

	if pod.Spec.NodeName == "spillway-"+south {
		s.Errorf("the pod is bound to %s", pod.Spec.NodeName)
	}

	s.deletePod(pod.Name, metav1.DeleteOptions{GracePeriodSeconds: new(int64)})
	s.ensureSpillwaydRunning(s.consumer)
}

func (s *scenario) testTightenedRule() {
	_, twin := s.awaitRunning("web")
	s.restrictTo("region=us")
	s.awaitExcluded(west)
	s.createPod(s.remotePod("new", withoutPlacement, withPullSecret("key")))
	if node := s.awaitNode("new"); node != "spillway-"+south {
		s.Errorf("the new pod runs on %s", node)
	}

	s.awaitCopies(s.provider, "key", "web")
	s.awaitCopies(s.extraProviders[0], "key", "unused", "web")
	s.awaitViolations("pod web", "secret key", "service web")
	if r := s.spillway(s.ctx, "status", "--context", east); !strings.Contains(r.stdout,
		"namespace "+s.ns+" violates a data residency rule with 1 running pod") {
		s.Errorf("status does not report the violation: %s", r)
	}

	s.must(s.checkTwinUntouched(s.ctx, twin))
	s.deletePod("web", metav1.DeleteOptions{})
	s.awaitCopies(s.provider)
	s.awaitViolations()
}

// awaitReachable waits until the packet filter lets a peer reach exactly these namespaces.
func (s *scenario) awaitReachable(peer string, want ...string) {
	s.Helper()
	slices.Sort(want)
	s.eventually(shortTimeout, fmt.Sprintf("%s may reach %v", peer, want), func(ctx context.Context) error {
		p, err := s.consumer.Peerings.Get(ctx, peer, getOptions())
		if err == nil && !slices.Equal(p.Status.OpenNamespaces, want) {
			return fmt.Errorf("it may reach %v", p.Status.OpenNamespaces)
		}
		return err
	})
}

func (s *scenario) disableNamespace(name string) {
	s.Helper()
	patch := fmt.Appendf(nil, `{"metadata":{"labels":{%q:%q}}}`, v1alpha1.LabelOffload, v1alpha1.OffloadDisabled)
	_, err := s.consumer.Kube.CoreV1().Namespaces().Patch(s.ctx, name, types.MergePatchType, patch, metav1.PatchOptions{})
	s.must(err)
}

// testFilterWithoutCredential verifies that a controller that cannot reconcile a peer's virtual node still closes
// namespaces to that peer, unless they have pods there.
func (s *scenario) testFilterWithoutCredential() {
	idle := s.createNamespace(true)
	s.awaitReachable(south, s.ns, idle)
	p, err := s.consumer.Peerings.Get(s.ctx, south, getOptions())
	s.must(err)
	secrets := s.consumer.Kube.CoreV1().Secrets(v1alpha1.SystemNamespace)
	credential, err := secrets.Get(s.ctx, p.Spec.API.SecretName, getOptions())
	s.must(err)
	s.must(s.consumer.spillwayd.Kill())
	s.must(secrets.Delete(s.ctx, credential.Name, metav1.DeleteOptions{}))
	s.disableNamespace(s.ns)
	s.disableNamespace(idle)
	s.ensureSpillwaydRunning(s.consumer)
	s.awaitReachable(south, s.ns)

	credential.ResourceVersion = ""
	_, err = secrets.Create(s.ctx, credential, metav1.CreateOptions{})
	s.must(err)
}

// awaitViolations waits until spillway audit reports exactly these violations, each as "kind name".
func (s *scenario) awaitViolations(want ...string) {
	s.Helper()
	s.eventually(shortTimeout, fmt.Sprint("audit reports ", want), func(ctx context.Context) error {
		r := s.spillway(ctx, "audit", "--context", east, "-o", "json")
		var report struct {
			Peers []struct {
				Violations []struct {
					Kind  string
					Names []string
				}
			}
		}

		if err := json.Unmarshal([]byte(r.stdout), &report); err != nil {
			return fmt.Errorf("%w: %s", err, r)
		}

		var got []string
		for _, peer := range report.Peers {
			for _, v := range peer.Violations {
				got = append(got, v.Kind+" "+strings.Join(v.Names, ","))
			}
		}

		if !slices.Equal(got, want) || (r.code == 0) != (len(want) == 0) {
			return errors.New(r.String())
		}
		return nil
	})
}
