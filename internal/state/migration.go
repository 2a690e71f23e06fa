package state

import (
	"context"
	"slices"

	appsv1 "k8s.io/api/apps/v1"
	autoscalingv2 "k8s.io/api/autoscaling/v2"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement/migration"
)

// Placement is the input of the Migration check that the controller has in caches.
type Placement struct {
	Policies policy.Set // of the Migration's namespace
	Nodes    []*corev1.Node
	Pods     []*corev1.Pod // at least those on the destination's nodes; they may be trimmed
}

// ReadPlacement reads the Placement for a Migration. It has no nodes if they are unknown.
func ReadPlacement(l *Live, m *v1alpha1.Migration) Placement {
	p := Placement{Policies: PolicySet(l, m.Namespace)}
	p.Nodes, _ = l.Nodes()
	if m.Spec.To.Home {
		p.Pods, _ = l.Pods(metav1.NamespaceAll)
	}

	for _, n := range p.Nodes {
		if peer := m.Spec.To.Peer; peer != "" && n.Labels[v1alpha1.LabelPeer] == peer {
			pods, _ := l.PodsOn(n.Name)
			p.Pods = append(p.Pods, pods...)
		}
	}
	return p
}

// MigrationInput returns the input of migration.Check. The objects of the namespace are read live also for the
// controller, because a refusal is final, and must account for objects that were applied together with the Migration.
// Only the workloads must be readable.
func MigrationInput(l *Live, m *v1alpha1.Migration, p Placement) migration.Input {
	ns := m.Namespace
	kube := l.clients.Kube
	in := migration.Input{Name: m.Name, Spec: m.Spec, Nodes: p.Nodes, Policy: p.Policies.For, Residency: p.Policies, Volumes: p.Policies.Volumes}
	in.Namespace, _ = l.Namespace(ns)
	in.Deployments = values[appsv1.Deployment](l.Required(), "the Deployments", ns, kube.AppsV1().Deployments(ns).List)
	in.StatefulSets = values[appsv1.StatefulSet](l.Required(), "the StatefulSets", ns, kube.AppsV1().StatefulSets(ns).List)
	in.CronJobs = values[batchv1.CronJob](l.Required(), "the CronJobs", ns, kube.BatchV1().CronJobs(ns).List)
	in.Budgets = values[policyv1.PodDisruptionBudget](l, "the PodDisruptionBudgets", ns, kube.PolicyV1().PodDisruptionBudgets(ns).List)
	in.Quotas = values[corev1.ResourceQuota](l, "the ResourceQuotas", ns, kube.CoreV1().ResourceQuotas(ns).List)
	in.Services = values[corev1.Service](l, "the Services", ns, kube.CoreV1().Services(ns).List)
	in.Others, _ = l.Migrations(ns)

	own, _ := l.Pods(ns)
	in.Pods = slices.Concat(own, slices.DeleteFunc(slices.Clone(p.Pods), func(pod *corev1.Pod) bool { return pod.Namespace == ns }))
	if m.Spec.Volumes != nil {
		in.Storage = migrationStorage(l, ns)
	}
	if m.Spec.To.Home || l.err != nil {
		return in
	}

	in.ConfigMaps = map[string]map[string]string{}
	for _, o := range values[corev1.ConfigMap](l, "the ConfigMaps", ns, kube.CoreV1().ConfigMaps(ns).List) {
		in.ConfigMaps[o.Name] = o.Data
	}

	accounts, _ := l.ServiceAccounts(ns)
	in.Secrets = referencedSecrets(l, in)
	in.ServiceAccounts = Values(accounts)
	peerings, _ := l.Peerings()
	if i := slices.IndexFunc(peerings, func(p *v1alpha1.Peering) bool { return p.Name == m.Spec.To.Peer }); i >= 0 {
		in.Peering = peerings[i]
	}
	if h := HiddenFrom(l, m.Spec.To.Peer, p.Nodes); h != nil {
		in.Hidden = h.Has
		in.WhyHidden = h.Reason
	}

	var err error
	in.Network, err = l.clients.LoadNetwork(l.ctx, ns)
	if !m.Spec.AllowUnreachable {
		l.fail("check load balancers and network policies", err)
	}
	return in
}

// referencedSecrets returns the data of the Secrets that a Migration's workloads reference and the user may get.
func referencedSecrets(l *Live, in migration.Input) map[string]map[string]string {
	if _, preloaded := l.answers[request{what: whatSecrets}]; preloaded || in.Namespace == nil {
		return nil
	}

	out := map[string]map[string]string{}
	for _, name := range migration.ReferencedSecrets(in) {
		secret, err := l.clients.Kube.CoreV1().Secrets(in.Namespace.Name).Get(l.ctx, name, metav1.GetOptions{})
		if apierrors.IsForbidden(err) || apierrors.IsNotFound(err) {
			continue
		}

		l.fail("get Secret "+name, err)
		if err != nil {
			break
		}

		out[name] = map[string]string{}
		for key, value := range secret.Data {
			out[name][key] = string(value)
		}
	}

	return out
}

// migrationStorage returns nil if the PVCs, the PersistentVolumes or the StorageClasses are unknown.
func migrationStorage(l *Live, ns string) *migration.Storage {
	pvcs, pvcsKnown := l.PVCs(ns)
	pvs, pvsKnown := l.PVs()
	classes, classesKnown := l.StorageClasses()
	if !pvcsKnown || !pvsKnown || !classesKnown {
		return nil
	}

	peerings, _ := l.Peerings()
	transfers, _ := l.VolumeTransfers()
	kube := l.clients.Kube
	return &migration.Storage{
		PVCs: Values(pvcs), PVs: Values(pvs), Classes: Values(classes), Peerings: Values(peerings), Transfers: Values(transfers),
		Jobs:        values[batchv1.Job](l, "the Jobs", ns, kube.BatchV1().Jobs(ns).List),
		Autoscalers: values[autoscalingv2.HorizontalPodAutoscaler](l, "the HorizontalPodAutoscalers", ns, kube.AutoscalingV2().HorizontalPodAutoscalers(ns).List),
	}
}

// values lists all objects of a kind in a namespace. It returns none if they are unknown.
func values[T any, L runtime.Object](l *Live, what, namespace string, fetch func(context.Context, metav1.ListOptions) (L, error)) []T {
	items, _ := List[T](l, what, namespace, fetch, metav1.ListOptions{})
	return Values(items)
}
