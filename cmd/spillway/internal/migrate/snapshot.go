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
	"github.com/spillway-dev/spillway/internal/reachability"
	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// migrateFacts is everything by which it is judged whether a Migration can be done. Plain values; what the user may not read is absent.
type migrateFacts struct {
	migration    *v1alpha1.Migration // that is wanted; its namespace is that of all below
	namespace    *corev1.Namespace   // nil: it may not be read
	deployments  []appsv1.Deployment
	statefulSets []appsv1.StatefulSet
	cronJobs     []batchv1.CronJob
	pods         []corev1.Pod // of the namespace
	services     []corev1.Service
	budgets      []policyv1.PodDisruptionBudget
	quotas       []corev1.ResourceQuota
	configMaps   map[string]map[string]string // their data, by name
	hidden       *peerings.Hidden             // nil: not known
	network      *reachability.Snapshot       // nil: not checked
	policies     policy.Set
	migrations   []v1alpha1.Migration
	nodes        []corev1.Node // all of the cluster
	peerings     []v1alpha1.Peering
	peeringsRead bool         // false: they may not be read
	elsewhere    []corev1.Pod // of other namespaces, on the peer's nodes: what they use is not free
}

// workload is one that can be moved.
type workload struct {
	v1alpha1.WorkloadName
	labels   labels.Set
	replicas int32 // pods that it wants; of a CronJob none
	template *corev1.PodTemplateSpec
}

// gatherMigrate reads what migration is judged by.
func gatherMigrate(ctx context.Context, c *cluster.Cluster, migration *v1alpha1.Migration) (migrateFacts, error) {
	f := migrateFacts{migration: migration}
	ns := migration.Namespace
	namespace, err := cluster.MayRead(c.Kube.CoreV1().Namespaces().Get(ctx, ns, metav1.GetOptions{}))
	if apierrors.IsNotFound(err) {
		return f, console.Problemf("See which there are: "+c.Ref().Kubectl("get namespaces"), "there is no namespace %q in %s", ns,
			c.Title())
	}
	if err != nil {
		return f, cluster.Explain(c, "read namespace "+ns, err)
	}
	f.namespace = namespace
	if err := f.gatherWorkloads(ctx, c); err != nil {
		return f, err
	}
	if err := f.gatherAround(ctx, c); err != nil {
		return f, err
	}
	if !migration.Spec.To.Home {
		if f.network, err = reachability.Load(ctx, c.Kube.Discovery().RESTClient(), ns); err != nil && !migration.Spec.AllowUnreachable {
			return f, cluster.Explain(c, "check load balancers and network policies", err)
		}
	}
	return f, f.gatherRules(ctx, c)
}

// gatherWorkloads reads what can be moved, and the Migrations that move something already. Whoever may not read them cannot migrate.
func (f *migrateFacts) gatherWorkloads(ctx context.Context, c *cluster.Cluster) error {
	ns, every := f.migration.Namespace, metav1.ListOptions{}
	deployments, err := c.Kube.AppsV1().Deployments(ns).List(ctx, every)
	if err != nil {
		return cluster.Explain(c, "list the Deployments of namespace "+ns, err)
	}
	statefulSets, err := c.Kube.AppsV1().StatefulSets(ns).List(ctx, every)
	if err != nil {
		return cluster.Explain(c, "list the StatefulSets of namespace "+ns, err)
	}
	cronJobs, err := c.Kube.BatchV1().CronJobs(ns).List(ctx, every)
	if err != nil {
		return cluster.Explain(c, "list the CronJobs of namespace "+ns, err)
	}
	f.deployments, f.statefulSets, f.cronJobs = deployments.Items, statefulSets.Items, cronJobs.Items
	f.migrations, err = listMigrations(ctx, c, ns)
	return err
}

// gatherAround reads what lies around them.
func (f *migrateFacts) gatherAround(ctx context.Context, c *cluster.Cluster) error {
	ns, every := f.migration.Namespace, metav1.ListOptions{}
	core := c.Kube.CoreV1()
	if list, err := cluster.MayRead(core.Pods(ns).List(ctx, every)); err != nil {
		return cluster.Explain(c, "list the pods of namespace "+ns, err)
	} else if list != nil {
		f.pods = list.Items
	}
	if list, err := cluster.MayRead(core.Services(ns).List(ctx, every)); err != nil {
		return cluster.Explain(c, "list the Services of namespace "+ns, err)
	} else if list != nil {
		f.services = list.Items
	}
	if list, err := cluster.MayRead(c.Kube.PolicyV1().PodDisruptionBudgets(ns).List(ctx, every)); err != nil {
		return cluster.Explain(c, "list the PodDisruptionBudgets of namespace "+ns, err)
	} else if list != nil {
		f.budgets = list.Items
	}
	if list, err := cluster.MayRead(core.ResourceQuotas(ns).List(ctx, every)); err != nil {
		return cluster.Explain(c, "list the ResourceQuotas of namespace "+ns, err)
	} else if list != nil {
		f.quotas = list.Items
	}
	if list, err := cluster.MayRead(core.ConfigMaps(ns).List(ctx, every)); err != nil {
		return cluster.Explain(c, "list the ConfigMaps of namespace "+ns, err)
	} else if list != nil {
		f.configMaps = map[string]map[string]string{}
		for i := range list.Items {
			f.configMaps[list.Items[i].Name] = list.Items[i].Data
		}
	}
	return f.gatherPlaces(ctx, c)
}

// gatherRules reads the policies and data residency rules of the namespace, and which Services the destination does not get.
func (f *migrateFacts) gatherRules(ctx context.Context, c *cluster.Cluster) error {
	ns := f.migration.Namespace
	list, err := cluster.MayRead(c.Policies(ns).List(ctx, metav1.ListOptions{}))
	if err != nil {
		return cluster.Explain(c, "list the OffloadPolicies of namespace "+ns, err)
	}
	if list == nil {
		list = &v1alpha1.OffloadPolicyList{}
	}
	f.policies = policy.NewSet(cluster.Pointers(list.Items), cluster.Pointers(f.migrations))
	if f.namespace != nil {
		if f.policies, err = peerings.Restrict(ctx, c, f.policies, f.namespace, f.peerings); err != nil {
			return err
		}
	}
	var specs []*corev1.PodSpec
	for _, w := range chosen(f.migration.Spec.Workloads, f.all()) {
		specs = append(specs, &w.template.Spec)
	}
	snapshot, err := peerings.ReadVolumes(ctx, c, ns, specs...)
	if err != nil {
		return err
	}
	if snapshot != nil {
		f.policies = f.policies.WithVolumes(snapshot)
	}
	destination := peerings.TargetsOf(f.peerings, f.nodes, func(at policy.Place) bool { return at.Peer == f.migration.Spec.To.Peer })
	if f.hidden, err = peerings.HiddenServices(ctx, c, destination); err != nil {
		return cluster.Explain(c, "list the Services of other namespaces", err)
	}
	return nil
}

// gatherPlaces reads the places where pods can go, and what is on the peer's nodes already.
func (f *migrateFacts) gatherPlaces(ctx context.Context, c *cluster.Cluster) error {
	if list, err := cluster.MayRead(c.Kube.CoreV1().Nodes().List(ctx, metav1.ListOptions{})); err != nil {
		return cluster.Explain(c, "list the nodes", err)
	} else if list != nil {
		f.nodes = list.Items
	}
	list, err := cluster.MayRead(c.Peerings.List(ctx, metav1.ListOptions{}))
	if err != nil {
		return cluster.Explain(c, "list Peerings", err)
	}
	if f.peeringsRead = list != nil; f.peeringsRead {
		f.peerings = list.Items
	}
	for i := range f.nodes {
		if peer := f.migration.Spec.To.Peer; peer == "" || f.nodes[i].Labels[v1alpha1.LabelPeer] != peer {
			continue
		}
		pods, err := cluster.ReadPods(ctx, c, cluster.OffloadedTo(f.nodes[i].Name))
		if err != nil {
			return err
		}
		f.elsewhere = append(f.elsewhere, slices.DeleteFunc(pods, func(p corev1.Pod) bool { return p.Namespace == f.migration.Namespace })...)
	}
	return nil
}

// listMigrations lists the Migrations of a namespace; of all, for the empty name.
func listMigrations(ctx context.Context, c *cluster.Cluster, namespace string) ([]v1alpha1.Migration, error) {
	list, err := c.Migrations(namespace).List(ctx, metav1.ListOptions{})
	if apierrors.IsNotFound(err) {
		return nil, console.Problemf("Upgrade it: "+c.Ref().Spillway("upgrade"),
			"%s does not know the kind Migration: its CRDs are of an older Spillway", c.Title())
	}
	if err != nil {
		return nil, cluster.Explain(c, "list Migrations", err)
	}
	return list.Items, nil
}

// all are the workloads of the namespace, by kind and name.
func (f migrateFacts) all() []workload {
	var list []workload
	for i := range f.deployments {
		d := &f.deployments[i]
		list = append(list, workload{v1alpha1.WorkloadName{Kind: v1alpha1.WorkloadDeployment, Name: d.Name}, d.Labels, wanted(d.Spec.Replicas), &d.Spec.Template})
	}
	for i := range f.statefulSets {
		s := &f.statefulSets[i]
		list = append(list, workload{v1alpha1.WorkloadName{Kind: v1alpha1.WorkloadStatefulSet, Name: s.Name}, s.Labels, wanted(s.Spec.Replicas), &s.Spec.Template})
	}
	for i := range f.cronJobs {
		c := &f.cronJobs[i]
		list = append(list, workload{v1alpha1.WorkloadName{Kind: v1alpha1.WorkloadCronJob, Name: c.Name}, c.Labels, 0, &c.Spec.JobTemplate.Spec.Template})
	}
	slices.SortFunc(list, func(a, b workload) int { return strings.Compare(words(a.WorkloadName), words(b.WorkloadName)) })
	return list
}

// wanted is how many pods a controller wants; 1 when it does not say.
func wanted(replicas *int32) int32 {
	if replicas == nil {
		return 1
	}
	return *replicas
}

// chosen are the workloads that choice means, of all.
func chosen(choice v1alpha1.WorkloadChoice, all []workload) []workload {
	means, err := choice.Means()
	if err != nil {
		return nil // the Migration is refused, and says so
	}
	var list []workload
	for _, w := range all {
		if means(w.WorkloadName, w.labels) {
			list = append(list, w)
		}
	}
	return list
}
