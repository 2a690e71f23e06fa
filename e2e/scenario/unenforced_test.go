//go:build linux

package scenario

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const schemalessCRD = `
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: %[1]s.%[2]s, annotations: {api-approved.kubernetes.io: "unapproved, for a test"}}
spec:
  group: %[2]s
  scope: %[3]s
  names: {kind: %[4]s, plural: %[1]s}
  versions:
    - {name: %[5]s, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}
`

// TestUnenforcedPolicies installs the policy kinds of CNI plugins while pods run in the peer. Those pods must stay there,
// and new ones must stay at home until the Peering accepts the gap.
func TestUnenforcedPolicies(t *testing.T) {
	s := newScenario(t)
	s.createStrictPolicy("site", v1alpha1.OffloadPolicySpec{When: v1alpha1.OffloadAlways, Misfits: v1alpha1.MisfitsEvict})
	s.createPlainDeployment("site", 2)
	s.eventually(shortTimeout, "the pods run in the peer", s.checkSitePods(2, 0))

	names := s.createCNIPolicies()
	s.awaitGapCondition(v1alpha1.ReasonGapNotAccepted, names)
	s.must(s.scale("site", 3))
	s.eventually(shortTimeout, "the new pod runs at home", s.checkSitePods(2, 1))
	s.expectCommandsName(names)

	bound := s.remotePod("bound") // the webhook does not steer a pod that names its node
	bound.Labels = map[string]string{"app": "site"}
	bound.Spec.NodeName = nodeName
	s.createPod(bound)
	s.eventually(shortTimeout, "the bound pod gets no twin", func(ctx context.Context) error { return s.checkNotOffloaded(ctx, "bound", "OffloadNotAllowed") })

	s.must(s.consumer.spillwayd.Restart())
	s.ensureSpillwaydRunning(s.consumer)
	s.createPod(s.remotePod("unselected"))
	s.awaitRunning("unselected")
	framework.Consistently(s, 5*time.Second, "no pod moves or starts", s.checkSitePods(2, 1))

	if err := s.acceptPolicies(`["site"]`); !apierrors.IsInvalid(err) {
		s.Errorf("a name without its kind: %v", err)
	}
	s.Cleanup(func() { s.must(s.acceptPolicies("null")) })
	s.must(s.acceptPolicies(`["` + strings.Join(names, `","`) + `"]`))
	s.awaitGapCondition(v1alpha1.ReasonGapAccepted, names)
	s.must(s.scale("site", 4))
	s.eventually(shortTimeout, "the bound pod and a new one run in the peer", s.checkSitePods(4, 1))

	s.must(s.acceptPolicies("[]"))
	s.awaitGapCondition(v1alpha1.ReasonGapNotAccepted, names)
	s.deletePod("bound", metav1.DeleteOptions{})
	s.must(s.policies().Delete(s.ctx, "site", metav1.DeleteOptions{}))
	s.migrate("back", v1alpha1.MigrationSpec{To: v1alpha1.Destination{Home: true}, MaxConcurrent: new(int32(3))})
	s.awaitMigrationResult("back", v1alpha1.MigrationCompleted)
}

// createCNIPolicies installs a kind of each vendor until the test ends, with a policy for app=site. It returns their names.
func (s *scenario) createCNIPolicies() (names []string) {
	const site = "{matchLabels: {app: site}}"
	api := s.consumer.Kube.Discovery().RESTClient()
	apply := func(path, body string) {
		s.eventually(shortTimeout, "apply "+path, func(ctx context.Context) error {
			return api.Patch(types.ApplyPatchType).AbsPath(path).Param("fieldManager", "test").Body([]byte(body)).Do(ctx).Error()
		})
		s.Cleanup(func() { s.must(api.Delete().AbsPath(path).Do(s.ctx).Error()) })
	}

	for _, k := range []struct{ group, version, kind, scope, spec string }{
		{"crd.projectcalico.org", "v1", "NetworkPolicy", "Namespaced", "selector: app == 'site'"},
		{"cilium.io", "v2", "CiliumNetworkPolicy", "Namespaced", "endpointSelector: " + site},
		{"crd.antrea.io", "v1beta1", "ClusterNetworkPolicy", "Cluster", "appliedTo: [{podSelector: " + site + "}]"},
		{"policy.networking.k8s.io", "v1alpha1", "AdminNetworkPolicy", "Cluster", "subject: {pods: {podSelector: " + site + "}}"},
		{"policy.networking.k8s.io", "v1alpha2", "ClusterNetworkPolicy", "Cluster", "subject: {pods: {podSelector: " + site + "}}"},
	} {
		resource := strings.TrimSuffix(strings.ToLower(k.kind), "y") + "ies"
		name := resource + "." + k.group
		apply("/apis/apiextensions.k8s.io/v1/customresourcedefinitions/"+name, fmt.Sprintf(schemalessCRD, resource, k.group, k.scope, k.kind, k.version))

		path := "/apis/" + k.group + "/" + k.version
		if k.scope == "Namespaced" {
			path += "/namespaces/" + s.ns
			name += "/" + s.ns
		}
		apply(path+"/"+resource+"/site", fmt.Sprintf("apiVersion: %s/%s\nkind: %s\nmetadata: {name: site}\nspec: {%s}", k.group, k.version, k.kind, k.spec))
		names = append(names, name+"/site")
	}
	return names
}

func (s *scenario) acceptPolicies(list string) error {
	patch := fmt.Appendf(nil, `{"spec":{"borrow":{"acceptUnenforcedPolicies":%s}}}`, list)
	_, err := s.consumer.Peerings.Patch(s.ctx, west, types.MergePatchType, patch, metav1.PatchOptions{})
	return err
}

func (s *scenario) checkSitePods(wantRemote, wantHome int) func(context.Context) error {
	return func(ctx context.Context) error {
		remote, home, err := s.countReady(ctx, "site")
		if err == nil && (remote != wantRemote || home != wantHome) {
			return fmt.Errorf("%d pods are Ready in the peer, and %d at home", remote, home)
		}
		return err
	}
}

func namesAll(text string, names []string) bool {
	return !slices.ContainsFunc(names, func(name string) bool { return !strings.Contains(text, name) })
}

func (s *scenario) awaitGapCondition(reason string, names []string) {
	s.Helper()
	s.eventually(longTimeout, "the policy reports "+reason, func(ctx context.Context) error {
		p, err := s.policies().Get(ctx, "site", getOptions())
		if err != nil {
			return err
		}

		c := meta.FindStatusCondition(p.Status.Conditions, v1alpha1.ConditionNetworkPoliciesKept)
		if c == nil || c.Reason != reason || !namesAll(c.Message, names) || p.Status.MisfitCount > 0 {
			return fmt.Errorf("its status is %+v", p.Status)
		}
		return nil
	})
}

// expectCommandsName checks that Migrations are refused, and that the other commands name the policies too.
func (s *scenario) expectCommandsName(names []string) {
	s.expectCLIRefuses([]string{"deployment/site", "--to", west}, names)
	s.expectControllerRefuses("out", v1alpha1.MigrationSpec{Workloads: selectDeployment("site"), To: v1alpha1.Destination{Peer: west}}, names)

	commands := []string{
		"offload --dry-run " + s.ns, "migrate plan --to " + west + " -n " + s.ns,
		"handover start " + s.ns + " --dry-run --remote-context " + west,
	}
	pods, err := s.listPods(s.ctx)
	s.must(err)
	for _, pod := range pods {
		commands = append(commands, "explain pod/"+pod.Name+" -n "+s.ns)
	}

	for _, command := range commands {
		r := s.spillway(s.ctx, strings.Fields(command+" --context "+east)...)
		s.Logf("spillway %s: %s", command, r)
		if !namesAll(r.stdout+r.stderr, names) {
			s.Errorf("spillway %s does not name all policies", command)
		}
	}
}
