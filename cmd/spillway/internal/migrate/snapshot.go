package migrate

import (
	"context"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/internal/state"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement/migration"
)

// snapshot is the cluster state that a Migration is checked against. Objects that the user may not read are missing.
type snapshot struct {
	migration.Input
	migration    *v1alpha1.Migration // the desired Migration
	migrations   []v1alpha1.Migration
	peerings     []v1alpha1.Peering
	peeringsRead bool                            // false if the user may not list Peerings
	pvcs         []*corev1.PersistentVolumeClaim // of the namespace
}

// workload is a Deployment, StatefulSet or CronJob.
type workload struct {
	v1alpha1.WorkloadName
	labels   labels.Set
	replicas int32 // desired replicas; 0 for a CronJob
	template *corev1.PodTemplateSpec
}

func readSnapshot(ctx context.Context, c *cluster.Cluster, m *v1alpha1.Migration) (s snapshot, err error) {
	live := c.Read(ctx)
	if namespace, known := live.Namespace(m.Namespace); known && namespace == nil {
		return s, console.Problemf("To list them: "+c.Ref().Kubectl("get namespaces"), "there is no namespace %q in %s", m.Namespace, c.Title())
	}

	s = snapshot{Input: state.MigrationInput(live, m, state.ReadPlacement(live, m)), migration: m}
	all, known := live.Peerings()
	s.peerings = state.Values(all)
	s.peeringsRead = known
	s.pvcs, _ = live.PVCs(m.Namespace)
	if err = live.Err(); err == nil {
		s.migrations, err = listMigrations(ctx, c, m.Namespace)
	}
	if err == nil && m.Spec.Volumes != nil {
		err = requireTransfers(ctx, c)
	}

	return s, err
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
	for i := range s.Deployments {
		d := &s.Deployments[i]
		list = append(list, workload{v1alpha1.WorkloadName{Kind: v1alpha1.WorkloadDeployment, Name: d.Name}, d.Labels,
			desiredReplicas(d.Spec.Replicas), &d.Spec.Template})
	}

	for i := range s.StatefulSets {
		s := &s.StatefulSets[i]
		list = append(list, workload{v1alpha1.WorkloadName{Kind: v1alpha1.WorkloadStatefulSet, Name: s.Name}, s.Labels,
			desiredReplicas(s.Spec.Replicas), &s.Spec.Template})
	}

	for i := range s.CronJobs {
		c := &s.CronJobs[i]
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
