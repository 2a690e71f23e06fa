//go:build linux

package scenario

import (
	"context"
	"fmt"

	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const targetGroupBindingCRD = `
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: targetgroupbindings.elbv2.k8s.aws}
spec:
  group: elbv2.k8s.aws
  scope: Namespaced
  names: {kind: TargetGroupBinding, plural: targetgroupbindings}
  versions:
    - {name: v1beta1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}
`

// testLoadBalancerTargetsPods puts the Deployment "site" behind an AWS load balancer with IP targets. Its burst policy
// must warn. Migrating to the peer requires --allow-unreachable; migrating home does not.
func (s *scenario) testLoadBalancerTargetsPods() {
	api := s.consumer.Kube.Discovery().RESTClient()
	for _, object := range []struct{ path, body string }{
		{"/apis/apiextensions.k8s.io/v1/customresourcedefinitions/targetgroupbindings.elbv2.k8s.aws", targetGroupBindingCRD},
		{"/api/v1/namespaces/" + s.ns + "/services/site",
			"apiVersion: v1\nkind: Service\nmetadata: {name: site}\nspec: {selector: {app: site}, ports: [{port: 80}]}"},
		{"/apis/elbv2.k8s.aws/v1beta1/namespaces/" + s.ns + "/targetgroupbindings/site",
			"apiVersion: elbv2.k8s.aws/v1beta1\nkind: TargetGroupBinding\nmetadata: {name: site}\nspec: {targetType: ip, serviceRef: {name: site}}"},
	} {
		s.eventually(shortTimeout, "apply "+object.path, func(ctx context.Context) error {
			return api.Patch(types.ApplyPatchType).AbsPath(object.path).Param("fieldManager",
				"test").Body([]byte(object.body)).Do(ctx).Error()
		})
	}
	s.eventually(shortTimeout, "discovery has the CRD", func(ctx context.Context) error {
		return api.Get().AbsPath("/apis/elbv2.k8s.aws/v1beta1").Do(ctx).Error()
	})
	s.createStrictPolicy("site", v1alpha1.OffloadPolicySpec{When: v1alpha1.OffloadBurst})
	want := []string{"targetgroupbinding site", "--allow-unreachable"}
	s.expectCLIRefuses([]string{"deployment/site", "--to", west}, want)
	s.expectControllerRefuses("ip-targets",
		v1alpha1.MigrationSpec{Workloads: selectWorkload(v1alpha1.WorkloadDeployment, "site"), To: v1alpha1.Destination{Peer: west}}, want)

	if r := s.spillway(s.ctx, "migrate", "deployment/site", "--to", west, "-n", s.ns, "--context", east,
		"--name", "allowed", "--soak", "0s", "--max-concurrent", "3", "--allow-unreachable"); r.code != 0 {
		s.Fatalf("migrate with the override: %s", r)
	}
	s.eventually(longTimeout, "the Migration and the policy have Reachable=False", func(ctx context.Context) error {
		m, err := s.migrations().Get(ctx, "allowed", getOptions())
		if err != nil {
			return err
		}
		p, err := s.policies().Get(ctx, "site", getOptions())
		if err != nil {
			return err
		}
		if !meta.IsStatusConditionFalse(m.Status.Conditions, v1alpha1.ConditionReachable) ||
			!meta.IsStatusConditionFalse(p.Status.Conditions, v1alpha1.ConditionReachable) {
			return fmt.Errorf("their conditions are %+v and %+v", m.Status.Conditions, p.Status.Conditions)
		}
		return nil
	})
	s.migrate("back", v1alpha1.MigrationSpec{To: v1alpha1.Destination{Home: true}, MaxConcurrent: new(int32(3))})
	s.awaitMigrationResult("back", v1alpha1.MigrationCompleted)
}
