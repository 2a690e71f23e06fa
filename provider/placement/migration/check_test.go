package migration

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/spillway-dev/spillway/internal/rules/volumes"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func newNode(name, peer, cpu string) *corev1.Node {
	n := &corev1.Node{
		ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{corev1.LabelHostname: name}},
		Status: corev1.NodeStatus{
			Allocatable: corev1.ResourceList{corev1.ResourceCPU: resource.MustParse(cpu), corev1.ResourcePods: resource.MustParse("110")},
			Conditions:  []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}},
		},
	}

	if peer != "" {
		n.Labels[v1alpha1.LabelPeer] = peer
		n.Spec.Taints = []corev1.Taint{{Key: v1alpha1.TaintVirtualNode, Value: peer, Effect: corev1.TaintEffectNoSchedule}}
	}
	return n
}

func newQuota(name string, resourceName corev1.ResourceName, used, hard string) corev1.ResourceQuota {
	return corev1.ResourceQuota{ObjectMeta: metav1.ObjectMeta{Name: name}, Status: corev1.ResourceQuotaStatus{
		Hard: corev1.ResourceList{resourceName: resource.MustParse(hard)},
		Used: corev1.ResourceList{resourceName: resource.MustParse(used)},
	}}
}

func newTemplate(app string) corev1.PodTemplateSpec {
	return corev1.PodTemplateSpec{ObjectMeta: metav1.ObjectMeta{Labels: map[string]string{"app": app}}, Spec: corev1.PodSpec{
		Containers: []corev1.Container{{Name: "c", Resources: corev1.ResourceRequirements{
			Requests: corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("500m")}}}}}}
}

func newDeployment(name string, replicas int32) appsv1.Deployment {
	return appsv1.Deployment{ObjectMeta: metav1.ObjectMeta{Name: name, Namespace: "shop", Labels: map[string]string{"app": name}},
		Spec: appsv1.DeploymentSpec{Replicas: &replicas, Template: newTemplate(name),
			Selector: &metav1.LabelSelector{MatchLabels: map[string]string{"app": name}}}}
}

func newPDB(name string, min, max string) policyv1.PodDisruptionBudget {
	b := policyv1.PodDisruptionBudget{ObjectMeta: metav1.ObjectMeta{Name: name, Namespace: "shop"},
		Spec: policyv1.PodDisruptionBudgetSpec{Selector: &metav1.LabelSelector{MatchLabels: map[string]string{"app": "web"}}}}
	if min != "" {
		v := intstr.Parse(min)
		b.Spec.MinAvailable = &v
	}
	if max != "" {
		v := intstr.Parse(max)
		b.Spec.MaxUnavailable = &v
	}

	return b
}

// newInput returns a namespace with a Deployment of ten replicas and a CronJob, two local nodes, and the peers west and
// full.
func newInput() Input {
	return Input{
		Namespace:   &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "shop"}},
		Deployments: []appsv1.Deployment{newDeployment("web", 10)},
		CronJobs: []batchv1.CronJob{{ObjectMeta: metav1.ObjectMeta{Name: "report", Namespace: "shop"}, Spec: batchv1.CronJobSpec{
			JobTemplate: batchv1.JobTemplateSpec{Spec: batchv1.JobSpec{Template: newTemplate("report")}}}}},
		Nodes: []*corev1.Node{newNode("a", "", "8"), newNode("b", "", "8"), newNode("spillway-west", "west", "8"),
			newNode("spillway-full", "full", "2")},
		Spec: v1alpha1.MigrationSpec{
			Workloads: v1alpha1.WorkloadChoice{Names: []v1alpha1.WorkloadName{{Kind: v1alpha1.WorkloadDeployment, Name: "web"}}},
			To:        v1alpha1.Destination{Peer: "west"}, Steps: []int32{10, 50, 100},
		},
	}
}

func withPodSpec(change func(*corev1.PodSpec)) func(*Input) {
	return func(in *Input) { change(&in.Deployments[0].Spec.Template.Spec) }
}

// withSelectedPool adds a pool of three nodes to west, and restricts the Deployment to it.
func withSelectedPool(in *Input) {
	pool := newNode("spillway-west.ssd", "west", "8")
	delete(pool.Labels, corev1.LabelHostname)
	pool.Labels["disk"] = "ssd"
	pool.Annotations = map[string]string{v1alpha1.AnnotationCapacity: `{"nodes":3,"largestNode":{"cpu":"4","pods":"110"}}`}
	in.Nodes = append(in.Nodes, pool)
	in.Deployments[0].Spec.Template.Spec.NodeSelector = map[string]string{"disk": "ssd"}
}

// withRecreateAndPDB sets the strategy Recreate and adds a PodDisruptionBudget.
func withRecreateAndPDB(b policyv1.PodDisruptionBudget) func(*Input) {
	return func(in *Input) {
		in.Budgets = []policyv1.PodDisruptionBudget{b}
		in.Deployments[0].Spec.Strategy.Type = appsv1.RecreateDeploymentStrategyType
	}
}

func TestCheck_RefusesAndWarns(t *testing.T) {
	ignore := corev1.NodeInclusionPolicyIgnore
	for name, row := range map[string]struct {
		change            func(*Input)
		refusals, warning string // a substring of the only message; empty for none
	}{
		"nothing wrong": {func(*Input) {}, "", ""},
		"a sidecar that the peer forbids": {func(in *Input) {
			in.Nodes[2].Annotations = map[string]string{v1alpha1.AnnotationPodSecurity: "baseline"}
			in.Deployments[0].Spec.Template.Spec.Containers[0].SecurityContext = &corev1.SecurityContext{
				Capabilities: &corev1.Capabilities{Add: []corev1.Capability{"NET_ADMIN"}}}
		}, "", `would be refused by west, which enforces the Pod Security Standard baseline: non-default capabilities (container "c" must not include "NET_ADMIN"`},
		"a Service that the peer cannot resolve": {func(in *Input) {
			in.Deployments[0].Spec.Template.Spec.Containers[0].Env = []corev1.EnvVar{{Name: "VAULT_ADDR",
				Value: "https://vault.vault.svc:8200"}}
			in.Hidden = func(service, namespace string) bool { return service == "vault" && namespace == "vault" }
		}, "", "references vault.vault.svc (variable VAULT_ADDR), which pods in west cannot resolve, or resolve to the provider's Service of that name: " +
			"to expose its Services, run kubectl label namespace vault spillway.dev/offload=services"},
		"a private address in a Secret": {func(in *Input) {
			in.Deployments[0].Spec.Template.Spec.Containers[0].EnvFrom = []corev1.EnvFromSource{
				{SecretRef: &corev1.SecretEnvSource{LocalObjectReference: corev1.LocalObjectReference{Name: "db"}}}}
			in.Peering = &v1alpha1.Peering{ObjectMeta: metav1.ObjectMeta{Name: "west"}, Spec: v1alpha1.PeeringSpec{Borrow: &v1alpha1.Borrow{}}}
			in.Secrets = map[string]map[string]string{}
			for _, name := range ReferencedSecrets(*in) {
				in.Secrets[name] = map[string]string{"url": "postgres://192.168.77.10:5432"}
			}
		}, "", "references a private address (Secret db, key url), which pods in west do not reach"},
		"status.hostIP": {withPodSpec(func(s *corev1.PodSpec) {
			s.Containers[0].Env = []corev1.EnvVar{{Name: "HOST_IP",
				ValueFrom: &corev1.EnvVarSource{FieldRef: &corev1.ObjectFieldSelector{FieldPath: "status.hostIP"}}}}
		}), "", "reads its node's IP (HOST_IP)"},
		"externalTrafficPolicy Local": {func(in *Input) {
			in.Services = []corev1.Service{{ObjectMeta: metav1.ObjectMeta{Name: "front"}, Spec: corev1.ServiceSpec{
				Selector: map[string]string{"app": "web"}, ExternalTrafficPolicy: corev1.ServiceExternalTrafficPolicyLocal}}}
		}, "", "Service front has externalTrafficPolicy Local"},
		"an ephemeral volume that cannot follow": {func(in *Input) {
			in.Volumes = func(pod *corev1.Pod) volumes.Verdict { return volumes.Check(&volumes.Snapshot{}, pod) }
			in.Deployments[0].Spec.Template.Spec.Volumes = []corev1.Volume{{Name: "scratch", VolumeSource: corev1.VolumeSource{
				Ephemeral: &corev1.EphemeralVolumeSource{VolumeClaimTemplate: &corev1.PersistentVolumeClaimTemplate{}}}}}
		}, "deployment/web cannot move to west: the PVC of ephemeral volume scratch cannot follow", ""},
		"unknown workload": {func(in *Input) { in.Spec.Workloads.Names[0].Name = "wbe" }, "namespace shop has no deployment/wbe", ""},
		"unknown peer":     {func(in *Input) { in.Spec.To.Peer = "wset" }, "there is no peer wset", ""},
		"peer that is not Ready": {func(in *Input) {
			in.Nodes[2].Status.Conditions[0].Status = corev1.ConditionUnknown
		}, "peer west is not Ready", ""},
		"peer that is cordoned": {func(in *Input) { in.Nodes[2].Spec.Unschedulable = true }, "spillway uncordon west", ""},
		"peer without capacity": {func(in *Input) { in.Spec.To.Peer = "full" },
			"peer full has no capacity for 6 of 10 pods of deployment/web: they need cpu 5 and 2 is free", ""},
		"capacity used by other pods": {func(in *Input) {
			other := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: "o", Namespace: "other"}, Spec: newTemplate("o").Spec}
			other.Spec.NodeName = "spillway-west"
			other.Spec.Containers[0].Resources.Requests[corev1.ResourceCPU] = resource.MustParse("3500m")
			in.Pods = append(in.Pods, other)
		}, "1 of 10 pods of deployment/web: they need cpu 5 and 4500m is free", ""},
		"home without capacity": {func(in *Input) {
			in.Spec.To = v1alpha1.Destination{Home: true}
			in.Nodes = []*corev1.Node{newNode("a", "", "2"), in.Nodes[2]}
			for range 10 {
				in.Pods = append(in.Pods, podAt("web", "west"))
			}
		}, "", "home has no capacity for 6 of 10 pods"},
		"steps that do not increase": {func(in *Input) { in.Spec.Steps = []int32{50, 10, 100} }, "do not increase to 100", ""},
		"steps that end early":       {func(in *Input) { in.Spec.Steps = []int32{10, 50} }, "do not end with 100", ""},
		"a namespace that is closed": {func(in *Input) { in.Namespace.Labels = map[string]string{v1alpha1.LabelOffload: "disabled"} },
			"closed for offloading", ""},
		"a policy that forbids": {func(in *Input) {
			in.Policy = func(l map[string]string) *v1alpha1.OffloadPolicy {
				return &v1alpha1.OffloadPolicy{ObjectMeta: metav1.ObjectMeta{Name: "stay"},
					Spec: v1alpha1.OffloadPolicySpec{When: v1alpha1.OffloadNever}}
			}
		}, "OffloadPolicy stay keeps the pods of deployment/web at home", ""},
		"a PVC": {withPodSpec(func(s *corev1.PodSpec) {
			s.Volumes = []corev1.Volume{{Name: "data", VolumeSource: corev1.VolumeSource{
				PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: "db"}}}}
		}), "volume data (PVC db), which cannot follow", ""},
		"a hostPath": {withPodSpec(func(s *corev1.PodSpec) {
			s.Volumes = []corev1.Volume{{Name: "logs",
				VolumeSource: corev1.VolumeSource{HostPath: &corev1.HostPathVolumeSource{Path: "/var/log"}}}}
		}), "(hostPath /var/log)", ""},
		"volumes that follow": {withPodSpec(func(s *corev1.PodSpec) {
			s.Volumes = []corev1.Volume{{Name: "tmp", VolumeSource: corev1.VolumeSource{EmptyDir: &corev1.EmptyDirVolumeSource{}}}}
		}), "", ""},
		"a StatefulSet with volumes": {func(in *Input) {
			in.Spec.Workloads = v1alpha1.WorkloadChoice{Names: []v1alpha1.WorkloadName{{Kind: v1alpha1.WorkloadStatefulSet, Name: "db"}}}
			d := newDeployment("db", 3)
			in.StatefulSets = []appsv1.StatefulSet{{ObjectMeta: d.ObjectMeta, Spec: appsv1.StatefulSetSpec{Replicas: d.Spec.Replicas,
				Selector: d.Spec.Selector, Template: d.Spec.Template,
				VolumeClaimTemplates: []corev1.PersistentVolumeClaim{{ObjectMeta: metav1.ObjectMeta{Name: "data"}}}}}}
		}, "statefulset/db has PVCs (volumeClaimTemplates data)", ""},
		"maxUnavailable 0":                {withRecreateAndPDB(newPDB("b", "", "0")), "maxUnavailable 0", "strategy Recreate"},
		"minAvailable 100%":               {withRecreateAndPDB(newPDB("b", "100%", "")), "minAvailable 100%", "strategy Recreate"},
		"minAvailable of all":             {withRecreateAndPDB(newPDB("b", "10", "")), "minAvailable 10", "strategy Recreate"},
		"minAvailable of all, with surge": {func(in *Input) { in.Budgets = []policyv1.PodDisruptionBudget{newPDB("b", "10", "")} }, "", ""},
		"a budget that allows":            {func(in *Input) { in.Budgets = []policyv1.PodDisruptionBudget{newPDB("b", "9", "")} }, "", ""},
		"two budgets": {func(in *Input) {
			in.Budgets = []policyv1.PodDisruptionBudget{newPDB("b", "", "1"), newPDB("a", "", "1")}
		}, "PodDisruptionBudgets a, b all select", ""},
		"a full quota": {func(in *Input) { in.Quotas = []corev1.ResourceQuota{newQuota("small", "pods", "10", "10")} },
			"deployment/web creates each replacement before it evicts the old pod, but the ResourceQuota small does not allow a replacement pod (pods: 10 of 10 used)", ""},
		"a quota that allows one more pod": {func(in *Input) { in.Quotas = []corev1.ResourceQuota{newQuota("small", "pods", "10", "11")} }, "", ""},
		"an image that is new there": {withPodSpec(func(s *corev1.PodSpec) { s.Containers[0].Image = "shop:2" }), "",
			"west has not run a pod of this cluster with shop:2 yet: deployment/web starts there only if the peer can pull the image"},
		"an image that runs there": {func(in *Input) {
			in.Deployments[0].Spec.Template.Spec.Containers[0].Image = "shop:2"
			other := podAt("other", "west")
			other.Spec.NodeName = "spillway-west"
			other.Spec.Containers = []corev1.Container{{Image: "shop:2"}}
			in.Pods = append(in.Pods, other)
		}, "", ""},
		"a nodeSelector": {withPodSpec(func(s *corev1.PodSpec) { s.NodeSelector = map[string]string{"disk": "ssd"} }),
			"selects nodes by labels", ""},
		"a taint": {func(in *Input) {
			in.Nodes[2].Spec.Taints = append(in.Nodes[2].Spec.Taints, corev1.Taint{Key: "gpu", Effect: "NoSchedule"})
		}, "does not tolerate taint gpu", ""},
		"the network-unavailable taint": {func(in *Input) {
			in.Nodes[2].Spec.Taints = append(in.Nodes[2].Spec.Taints,
				corev1.Taint{Key: corev1.TaintNodeNetworkUnavailable, Effect: "NoSchedule"})
		}, "", ""},
		"a hostPort of ten": {withPodSpec(func(s *corev1.PodSpec) { s.Containers[0].Ports = []corev1.ContainerPort{{HostPort: 80}} }),
			"hostPort 80", ""},
		"one per host, beside a pool that it does not select": {func(in *Input) {
			withSelectedPool(in)
			in.Deployments[0].Spec.Template.Spec.Affinity = &corev1.Affinity{PodAntiAffinity: &corev1.PodAntiAffinity{
				RequiredDuringSchedulingIgnoredDuringExecution: []corev1.PodAffinityTerm{
					{TopologyKey: corev1.LabelHostname, LabelSelector: in.Deployments[0].Spec.Selector}}}}
		}, "peer west shares 3 node(s)", ""},
		"a hostPort, beside a pool that it does not select": {func(in *Input) {
			withSelectedPool(in)
			*in.Deployments[0].Spec.Replicas = 2
			in.Deployments[0].Spec.Template.Spec.Containers[0].Ports = []corev1.ContainerPort{{HostPort: 80}}
		}, "peer west has 1 virtual node(s)", ""},
		"a gate's CronJob that is missing": {func(in *Input) {
			in.Spec.Gate.Job = &v1alpha1.JobGate{FromCronJob: "smoke"}
		}, "the gate's CronJob smoke is not in namespace shop", ""},
		"a gate's CronJob": {func(in *Input) { in.Spec.Gate.Job = &v1alpha1.JobGate{FromCronJob: "report"} }, "", ""},
		"Recreate": {func(in *Input) { in.Deployments[0].Spec.Strategy.Type = appsv1.RecreateDeploymentStrategyType },
			"", "strategy Recreate"},
		"one replica": {func(in *Input) { *in.Deployments[0].Spec.Replicas = 1 }, "", "one replica and no PodDisruptionBudget"},
		"a spread that counts others": {withPodSpec(func(s *corev1.PodSpec) {
			s.TopologySpreadConstraints = []corev1.TopologySpreadConstraint{{TopologyKey: "zone",
				WhenUnsatisfiable: corev1.DoNotSchedule, NodeAffinityPolicy: &ignore}}
		}), "", "nodeAffinityPolicy Ignore"},
		"another Migration": {func(in *Input) {
			in.Others = []*v1alpha1.Migration{{ObjectMeta: metav1.ObjectMeta{Name: "old"},
				Status: v1alpha1.MigrationStatus{Phase: v1alpha1.MigrationMoving,
					Workloads: []v1alpha1.MigratedWorkload{{WorkloadName: in.Spec.Workloads.Names[0]}}}}}
		}, "", "Migration old moves deployment/web too"},
		"an empty namespace": {func(in *Input) {
			in.Spec.Workloads = v1alpha1.WorkloadChoice{All: true}
			in.Deployments = nil
			in.CronJobs = nil
		}, "no Deployment, StatefulSet or CronJob of namespace shop is selected", ""},
		"all there": {func(in *Input) {
			for range 10 {
				in.Pods = append(in.Pods, podAt("web", "west"))
			}
		}, "", "all pods are at west already"},
	} {
		t.Run(name, func(t *testing.T) {
			in := newInput()
			row.change(&in)
			v := Check(in)
			for _, c := range []struct{ got, want string }{{strings.Join(v.Refusals, "\n"), row.refusals},
				{strings.Join(v.Warnings, "\n"), row.warning}} {
				if !strings.Contains(c.got, c.want) || (c.want == "") != (c.got == "") || strings.Contains(c.got, "\n") {
					t.Errorf("got %q, want one message with %q", c.got, c.want)
				}
			}
		})
	}
}

func TestCheck_PlanAndDependencies(t *testing.T) {
	in := newInput()
	in.Spec.Workloads = v1alpha1.WorkloadChoice{All: true}
	spec := &in.Deployments[0].Spec.Template.Spec
	spec.ServiceAccountName = "web"
	spec.ImagePullSecrets = []corev1.LocalObjectReference{{Name: "registry"}}
	spec.Containers[0].EnvFrom = []corev1.EnvFromSource{{ConfigMapRef: &corev1.ConfigMapEnvSource{
		LocalObjectReference: corev1.LocalObjectReference{Name: "settings"}}}}
	spec.Volumes = []corev1.Volume{{Name: "tls", VolumeSource: corev1.VolumeSource{Secret: &corev1.SecretVolumeSource{SecretName: "tls"}}}}
	in.Services = []corev1.Service{{ObjectMeta: metav1.ObjectMeta{Name: "web"},
		Spec: corev1.ServiceSpec{Selector: map[string]string{"app": "web"}}},
		{ObjectMeta: metav1.ObjectMeta{Name: "other"}, Spec: corev1.ServiceSpec{Selector: map[string]string{"app": "other"}}}}

	for i := range 10 {
		pod := podAt("web", map[bool]string{true: "west", false: ""}[i < 2])
		in.Pods = append(in.Pods, pod)
	}

	want := []Plan{
		{WorkloadName: v1alpha1.WorkloadName{Kind: v1alpha1.WorkloadCronJob, Name: "report"}, Along: []string{}},
		{WorkloadName: v1alpha1.WorkloadName{Kind: v1alpha1.WorkloadDeployment, Name: "web"}, Replicas: 10, There: 2,
			Steps: []int32{2, 5, 10},
			Along: []string{"configmap/settings", "secret/registry", "secret/tls", "service/web", "serviceaccount/web"}},
	}

	v := Check(in)
	if diff := cmp.Diff(want, v.Workloads); diff != "" || len(v.Refusals) > 0 {
		t.Errorf("plan (-want +got):\n%s\nrefusals %v", diff, v.Refusals)
	}
}

// podAt returns a pod of a Deployment that is Ready at a place.
func podAt(app, place string) *corev1.Pod {
	pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: app, Namespace: "shop", Labels: map[string]string{"app": app}},
		Spec: newTemplate(app).Spec,
		Status: corev1.PodStatus{Phase: corev1.PodRunning,
			Conditions: []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue}}}}
	pod.Spec.NodeName = "a"
	if place != "" {
		pod.Spec.NodeName = "spillway-" + place
	}
	return pod
}
