//go:build linux

package scenario

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"testing"

	admissionv1 "k8s.io/api/admissionregistration/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const deniedUnlabeled = "may use no peer until it has the label spillway.dev/has-peer-selector"

// TestAdmissionOfPlainPods verifies that admission does the same work for a pod that stays at home with any number of
// Peerings, and that the labels which allow this weaken no data residency rule while spillwayd is down.
func TestAdmissionOfPlainPods(t *testing.T) {
	t.Parallel()
	l, err := lab.Up(t.Context(), lab.Options{Clusters: []lab.ClusterOptions{{Name: "home", Simulated: []lab.NodeGroup{{Count: 1}}}},
		Progress: os.Stderr})
	noError(t, err)
	t.Cleanup(func() { noError(t, l.Down(context.WithoutCancel(t.Context()))) })
	noError(t, l.StartSpillway(t.Context(), lab.SpillwayOptions{}))
	cluster, err := framework.NewClusterClients(t.Context(), l.Clusters()[0], userAgent)
	noError(t, err)
	c := admissionCluster{cluster}
	for _, name := range []string{"plain", "early", "late"} {
		_, err := c.Kube.CoreV1().Namespaces().Create(t.Context(), &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: name}}, metav1.CreateOptions{})
		noError(t, err)
	}

	c.addPeerings(t, 0, 1)
	c.expectAdmissionWork(t, 1)
	c.addPeerings(t, 1, 20)
	c.expectAdmissionWork(t, 1)

	// The rule and its label are one write, so no allowed pod is refused in between.
	framework.Eventually(t, shortTimeout, "the webhook labels a namespace that gets a rule", func(ctx context.Context) error {
		ns, err := c.Kube.CoreV1().Namespaces().Create(ctx, namespaceWithRule("new", "region=eu"), dryRunCreate())
		if err == nil && !metav1.HasLabel(ns.ObjectMeta, v1alpha1.LabelHasPeerSelector) {
			err = fmt.Errorf("its labels are %v", ns.Labels)
		}
		return err
	})
	c.restrict(t, "early")
	noError(t, c.place(t.Context(), "early", "spillway-p0", ""))
	c.expectPlacement(t, "early", "spillway-p1", deniedExcluded)

	noError(t, c.Kill(t.Context(), lab.Spillwayd))
	c.restrict(t, "late")
	c.expectPlacement(t, "late", "spillway-p1", deniedUnlabeled)
	c.expectPlacement(t, "late", realNode, "")
	c.expectPlacement(t, "plain", "spillway-p1", "")
	_, err = c.Peerings.Patch(t.Context(), "p0", types.MergePatchType, []byte(`{"metadata":{"labels":{"region":"us"}}}`), metav1.PatchOptions{})
	noError(t, err)
	c.expectPlacement(t, "early", "spillway-p0", deniedExcluded)
	c.expectPlacement(t, "late", "spillway-p0", deniedUnlabeled)
	c.addPeerings(t, 21, 22)
	c.expectPlacement(t, "early", "spillway-p21", deniedExcluded)
	c.expectPlacement(t, "late", "spillway-p21", deniedExcluded)
	c.expectAdmissionWork(t, 2) // the new Peering has no label yet

	// A namespace that cannot be labeled keeps its peers, and each Peering is evaluated again.
	allow := c.forbidLabel(t, "late")
	noError(t, c.Restart(t.Context(), lab.Spillwayd))
	c.expectPlacement(t, "late", "spillway-p2", "")
	c.expectPlacement(t, "late", "spillway-p1", deniedExcluded)
	c.expectAdmissionWork(t, 1+21)
	allow()
	c.expectAdmissionWork(t, 1)
	c.expectPlacement(t, "late", "spillway-p2", "")
	c.expectPlacement(t, "late", "spillway-p1", deniedExcluded)
}

// forbidLabel adds an admission policy that refuses all updates of a namespace, until allow is called.
func (c admissionCluster) forbidLabel(t *testing.T, namespace string) (allow func()) {
	t.Helper()
	api := c.Kube.AdmissionregistrationV1()
	meta := metav1.ObjectMeta{Name: "frozen"}
	_, err := api.ValidatingAdmissionPolicies().Create(t.Context(), &admissionv1.ValidatingAdmissionPolicy{ObjectMeta: meta,
		Spec: admissionv1.ValidatingAdmissionPolicySpec{
			MatchConstraints: &admissionv1.MatchResources{ResourceRules: []admissionv1.NamedRuleWithOperations{{
				ResourceNames: []string{namespace}, RuleWithOperations: admissionv1.RuleWithOperations{
					Operations: []admissionv1.OperationType{admissionv1.Update},
					Rule:       admissionv1.Rule{APIGroups: []string{""}, APIVersions: []string{"v1"}, Resources: []string{"namespaces"}},
				}}}},
			Validations: []admissionv1.Validation{{Expression: "false"}},
		}}, metav1.CreateOptions{})
	noError(t, err)

	_, err = api.ValidatingAdmissionPolicyBindings().Create(t.Context(), &admissionv1.ValidatingAdmissionPolicyBinding{ObjectMeta: meta,
		Spec: admissionv1.ValidatingAdmissionPolicyBindingSpec{PolicyName: meta.Name, ValidationActions: []admissionv1.ValidationAction{admissionv1.Deny}},
	}, metav1.CreateOptions{})
	noError(t, err)
	framework.Eventually(t, shortTimeout, "the namespace cannot be updated", func(ctx context.Context) error {
		_, err := c.Kube.CoreV1().Namespaces().Patch(ctx, namespace, types.MergePatchType, []byte("{}"), metav1.PatchOptions{DryRun: []string{metav1.DryRunAll}})
		return deniedWith(err, meta.Name)
	})

	return func() {
		noError(t, api.ValidatingAdmissionPolicyBindings().Delete(t.Context(), meta.Name, metav1.DeleteOptions{}))
	}
}

// addPeerings creates Peerings without credentials. Those with even numbers are in the region eu.
func (c admissionCluster) addPeerings(t *testing.T, from, to int) {
	t.Helper()
	for i := from; i < to; i++ {
		p := borrowingPeering("p"+strconv.Itoa(i), "", map[string]string{"region": []string{"eu", "us"}[i%2]})
		if i%5 == 4 {
			p.Spec.Borrow = nil
			p.Spec.API = nil
			p.Spec.Share = &v1alpha1.Share{}
		}
		_, err := c.Peerings.Create(t.Context(), p, metav1.CreateOptions{})
		noError(t, err)
	}
}

func (c admissionCluster) restrict(t *testing.T, namespace string) {
	t.Helper()
	patch := fmt.Appendf(nil, `{"metadata":{"annotations":{%q:"region=eu"}}}`, v1alpha1.AnnotationPeerSelector)
	_, err := c.Kube.CoreV1().Namespaces().Patch(t.Context(), namespace, types.MergePatchType, patch, metav1.PatchOptions{})
	noError(t, err)
}

func (c admissionCluster) expectPlacement(t *testing.T, namespace, node, want string) {
	t.Helper()
	framework.Eventually(t, longTimeout, fmt.Sprintf("a pod of %s on %s gets %q", namespace, node, want),
		func(ctx context.Context) error { return c.place(ctx, namespace, node, want) })
}

// expectAdmissionWork waits until each request that puts a plain pod on a real node causes the given number of policy
// evaluations, and no call of a webhook. It retries, because guard pods are counted too.
func (c admissionCluster) expectAdmissionWork(t *testing.T, evaluations int) {
	t.Helper()
	const requests = 3 // the number of API requests that c.place sends
	framework.Eventually(t, longTimeout, fmt.Sprintf("a plain pod causes %d evaluations", evaluations), func(ctx context.Context) error {
		before, errBefore := c.admissionWork(ctx)
		errPlace := c.place(ctx, "plain", realNode, "")
		after, errAfter := c.admissionWork(ctx)
		if err := errors.Join(errBefore, errPlace, errAfter); err != nil {
			return err
		}
		if got := (admissionWork{after.evaluations - before.evaluations, after.calls - before.calls}); got != (admissionWork{requests * evaluations, 0}) {
			return fmt.Errorf("%d requests have caused %+v", requests, got)
		}
		return nil
	})
}

type admissionWork struct{ evaluations, calls int }

// Each of Spillway's policies for pods has a match condition, and the API server counts those that are false.
var (
	evaluationSamples = regexp.MustCompile(`(?m)^apiserver_admission_match_condition_evaluation_seconds_count\{.*name="[^"]*spillway.*operation="CREATE".*\} (\d+)$`)
	webhookSamples    = regexp.MustCompile(`(?m)^apiserver_admission_webhook_admission_duration_seconds_count\{.*name="[^"]*spillway.*\} (\d+)$`)
)

func (c admissionCluster) admissionWork(ctx context.Context) (admissionWork, error) {
	text, err := c.Kube.Discovery().RESTClient().Get().AbsPath("/metrics").DoRaw(ctx)
	sum := func(samples *regexp.Regexp) (total int) {
		for _, match := range samples.FindAllSubmatch(text, -1) {
			n, _ := strconv.Atoi(string(match[1])) // the pattern matches only digits
			total += n
		}
		return total
	}
	return admissionWork{sum(evaluationSamples), sum(webhookSamples)}, err
}
