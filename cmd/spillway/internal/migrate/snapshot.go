package migrate

import (
	"context"
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/internal/rules/reachability"
	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement/migration"
)

// snapshot is the cluster state that a Migration is checked against. Objects that the user may not read are missing.
// Namespaced objects are from the Migration's namespace, unless noted.
type snapshot struct {
	migration      *v1alpha1.Migration // the desired Migration
	namespace      *corev1.Namespace   // nil if the user may not read it
	deployments    []appsv1.Deployment
	statefulSets   []appsv1.StatefulSet
	cronJobs       []batchv1.CronJob
	pods           []corev1.Pod
	services       []corev1.Service
	budgets        []policyv1.PodDisruptionBudget
	quotas         []corev1.ResourceQuota
	configMaps     map[string]map[string]string // data by ConfigMap name
	hiddenServices *peerings.Hidden             // nil if unknown
	network        *reachability.Snapshot       // nil if not checked
	policies       policy.Set
	migrations     []v1alpha1.Migration
	nodes          []corev1.Node
	peerings       []v1alpha1.Peering
	peeringsRead   bool         // false if the user may not list Peerings
	otherPods      []corev1.Pod // pods of other namespaces that use capacity of the destination peer

	// These are read only for a Migration with spec.volumes.
	pvcs    []corev1.PersistentVolumeClaim
	storage *migration.Storage // nil if the user may not list its objects
}

// workload is a Deployment, StatefulSet or CronJob.
type workload struct {
	v1alpha1.WorkloadName
	labels   labels.Set
	replicas int32 // desired replicas; 0 for a CronJob
	template *corev1.PodTemplateSpec
}

func readSnapshot(ctx context.Context, c *cluster.Cluster, m *v1alpha1.Migration) (snapshot, error) {
	s := snapshot{migration: m}
	ns := m.Namespace
	namespace, err := cluster.IgnoreForbidden(c.Kube.CoreV1().Namespaces().Get(ctx, ns, metav1.GetOptions{}))
	if apierrors.IsNotFound(err) {
		return s, console.Problemf("To list them: "+c.Ref().Kubectl("get namespaces"), "there is no namespace %q in %s", ns,
			c.Title())
	}
	if err != nil {
		return s, cluster.WrapError(c, "read namespace "+ns, err)
	}
	s.namespace = namespace
	if err := s.readWorkloads(ctx, c); err != nil {
		return s, err
	}
	if err := s.readRelated(ctx, c); err != nil {
		return s, err
	}
	if m.Spec.Volumes != nil {
		if err := requireTransfers(ctx, c); err != nil {
			return s, err
		}
		if err := s.readStorage(ctx, c); err != nil {
			return s, err
		}
	}
	if !m.Spec.To.Home {
		if s.network, err = reachability.Load(ctx, c.Kube.Discovery().RESTClient(), ns); err != nil && !m.Spec.AllowUnreachable {
			return s, cluster.WrapError(c, "check load balancers and network policies", err)
		}
	}
	return s, s.readPolicies(ctx, c)
}

// readWorkloads reads the workloads and the existing Migrations. Unlike the other objects, these must be readable.
func (s *snapshot) readWorkloads(ctx context.Context, c *cluster.Cluster) error {
	ns, all := s.migration.Namespace, metav1.ListOptions{}
	deployments, err := c.Kube.AppsV1().Deployments(ns).List(ctx, all)
	if err != nil {
		return cluster.WrapError(c, "list the Deployments of namespace "+ns, err)
	}
	statefulSets, err := c.Kube.AppsV1().StatefulSets(ns).List(ctx, all)
	if err != nil {
		return cluster.WrapError(c, "list the StatefulSets of namespace "+ns, err)
	}
	cronJobs, err := c.Kube.BatchV1().CronJobs(ns).List(ctx, all)
	if err != nil {
		return cluster.WrapError(c, "list the CronJobs of namespace "+ns, err)
	}
	s.deployments, s.statefulSets, s.cronJobs = deployments.Items, statefulSets.Items, cronJobs.Items
	s.migrations, err = listMigrations(ctx, c, ns)
	return err
}

// readRelated reads the other objects of the namespace, then the nodes and Peerings.
func (s *snapshot) readRelated(ctx context.Context, c *cluster.Cluster) error {
	ns, all := s.migration.Namespace, metav1.ListOptions{}
	core := c.Kube.CoreV1()
	if list, err := cluster.IgnoreForbidden(core.Pods(ns).List(ctx, all)); err != nil {
		return cluster.WrapError(c, "list the pods of namespace "+ns, err)
	} else if list != nil {
		s.pods = list.Items
	}
	if list, err := cluster.IgnoreForbidden(core.Services(ns).List(ctx, all)); err != nil {
		return cluster.WrapError(c, "list the Services of namespace "+ns, err)
	} else if list != nil {
		s.services = list.Items
	}
	if list, err := cluster.IgnoreForbidden(c.Kube.PolicyV1().PodDisruptionBudgets(ns).List(ctx, all)); err != nil {
		return cluster.WrapError(c, "list the PodDisruptionBudgets of namespace "+ns, err)
	} else if list != nil {
		s.budgets = list.Items
	}
	if list, err := cluster.IgnoreForbidden(core.ResourceQuotas(ns).List(ctx, all)); err != nil {
		return cluster.WrapError(c, "list the ResourceQuotas of namespace "+ns, err)
	} else if list != nil {
		s.quotas = list.Items
	}
	if list, err := cluster.IgnoreForbidden(core.ConfigMaps(ns).List(ctx, all)); err != nil {
		return cluster.WrapError(c, "list the ConfigMaps of namespace "+ns, err)
	} else if list != nil {
		s.configMaps = map[string]map[string]string{}
		for i := range list.Items {
			s.configMaps[list.Items[i].Name] = list.Items[i].Data
		}
	}
	return s.readDestinations(ctx, c)
}

// readPolicies reads the namespace's policies, data residency rules and volumes, and the Services that are hidden from
// the destination.
func (s *snapshot) readPolicies(ctx context.Context, c *cluster.Cluster) error {
	ns := s.migration.Namespace
	list, err := cluster.IgnoreForbidden(c.Policies(ns).List(ctx, metav1.ListOptions{}))
	if err != nil {
		return cluster.WrapError(c, "list the OffloadPolicies of namespace "+ns, err)
	}
	if list == nil {
		list = &v1alpha1.OffloadPolicyList{}
	}
	s.policies = policy.NewSet(cluster.Pointers(list.Items), cluster.Pointers(s.migrations))
	if s.namespace != nil {
		if s.policies, err = peerings.Restrict(ctx, c, s.policies, s.namespace, s.peerings); err != nil {
			return err
		}
	}
	var specs []*corev1.PodSpec
	for _, w := range selectWorkloads(s.migration.Spec.Workloads, s.workloads()) {
		specs = append(specs, &w.template.Spec)
	}
	volumes, err := peerings.ReadVolumes(ctx, c, ns, specs...)
	if err != nil {
		return err
	}
	if volumes != nil {
		s.policies = s.policies.WithVolumes(volumes)
	}
	destination := peerings.TargetsOf(s.peerings, s.nodes,
		func(place policy.VirtualNode) bool { return place.Peer == s.migration.Spec.To.Peer })
	if s.hiddenServices, err = peerings.HiddenServices(ctx, c, destination); err != nil {
		return cluster.WrapError(c, "list the Services of other namespaces", err)
	}
	return nil
}

// readDestinations reads the nodes, the Peerings, and the pods that already run in the destination peer.
func (s *snapshot) readDestinations(ctx context.Context, c *cluster.Cluster) error {
	if list, err := cluster.IgnoreForbidden(c.Kube.CoreV1().Nodes().List(ctx, metav1.ListOptions{})); err != nil {
		return cluster.WrapError(c, "list the nodes", err)
	} else if list != nil {
		s.nodes = list.Items
	}
	list, err := cluster.IgnoreForbidden(c.Peerings.List(ctx, metav1.ListOptions{}))
	if err != nil {
		return cluster.WrapError(c, "list Peerings", err)
	}
	if s.peeringsRead = list != nil; s.peeringsRead {
		s.peerings = list.Items
	}
	for i := range s.nodes {
		if peer := s.migration.Spec.To.Peer; peer == "" || s.nodes[i].Labels[v1alpha1.LabelPeer] != peer {
			continue
		}
		pods, err := cluster.ListPods(ctx, c, cluster.OffloadedTo(s.nodes[i].Name))
		if err != nil {
			return err
		}
		s.otherPods = append(s.otherPods,
			slices.DeleteFunc(pods, func(p corev1.Pod) bool { return p.Namespace == s.migration.Namespace })...)
	}
	return nil
}

// listMigrations lists the Migrations of namespace, which may be metav1.NamespaceAll.
func listMigrations(ctx context.Context, c *cluster.Cluster, namespace string) ([]v1alpha1.Migration, error) {
	list, err := c.Migrations(namespace).List(ctx, metav1.ListOptions{})
	if apierrors.IsNotFound(err) {
		return nil, console.Problemf("Upgrade it: "+c.Ref().Spillway("upgrade"),
			"%s does not know the kind Migration: its CRDs are from an older version of Spillway", c.Title())
	}
	if err != nil {
		return nil, cluster.WrapError(c, "list Migrations", err)
	}
	return list.Items, nil
}

// workloads returns all workloads of the namespace, sorted by kind and name.
func (s snapshot) workloads() []workload {
	var list []workload
	for i := range s.deployments {
		d := &s.deployments[i]
		list = append(list, workload{v1alpha1.WorkloadName{Kind: v1alpha1.WorkloadDeployment, Name: d.Name}, d.Labels,
			desiredReplicas(d.Spec.Replicas), &d.Spec.Template})
	}
	for i := range s.statefulSets {
		s := &s.statefulSets[i]
		list = append(list, workload{v1alpha1.WorkloadName{Kind: v1alpha1.WorkloadStatefulSet, Name: s.Name}, s.Labels,
			desiredReplicas(s.Spec.Replicas), &s.Spec.Template})
	}
	for i := range s.cronJobs {
		c := &s.cronJobs[i]
		list = append(list, workload{v1alpha1.WorkloadName{Kind: v1alpha1.WorkloadCronJob, Name: c.Name}, c.Labels, 0,
			&c.Spec.JobTemplate.Spec.Template})
	}
	slices.SortFunc(list, func(a, b workload) int {
		return strings.Compare(formatWorkload(a.WorkloadName), formatWorkload(b.WorkloadName))
	})
	return list
}

func desiredReplicas(replicas *int32) int32 {
	if replicas == nil {
		return 1
	}
	return *replicas
}

// selectWorkloads returns the workloads that match choice.
func selectWorkloads(choice v1alpha1.WorkloadChoice, all []workload) []workload {
	matches, err := choice.Matcher()
	if err != nil {
		return nil // the preflight check reports the invalid selector
	}
	var list []workload
	for _, w := range all {
		if matches(w.WorkloadName, w.labels) {
			list = append(list, w)
		}
	}
	return list
}
