package state

import (
	"context"
	"encoding/json"
	"slices"

	admissionv1 "k8s.io/api/admissionregistration/v1"
	appsv1 "k8s.io/api/apps/v1"
	autoscalingv2 "k8s.io/api/autoscaling/v2"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	networkingv1 "k8s.io/api/networking/v1"
	policyv1 "k8s.io/api/policy/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"

	"github.com/spillway-dev/spillway/internal/handover"
	"github.com/spillway-dev/spillway/internal/rules/reachability"
	"github.com/spillway-dev/spillway/internal/rules/residency"
	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const whatSecrets = "the Secrets"

// snapshot collects the objects that a Live reads for a handover. It names its requests as MigrationInput does, so
// that the Live sends a request only once for both.
type snapshot struct {
	*Live
	objects *handover.Objects
}

func read[T any, P interface {
	*T
	handover.Object
}, L runtime.Object](s snapshot, what, namespace string, fetch func(context.Context, metav1.ListOptions) (L, error)) {
	items, _ := List[T](s.Live, what, namespace, fetch, metav1.ListOptions{})
	for _, o := range items {
		s.objects.Add(P(o))
	}
}

func add[P handover.Object](s snapshot) func([]P, bool) {
	return func(items []P, _ bool) {
		for _, o := range items {
			s.objects.Add(o)
		}
	}
}

// listMCS lists a resource of the Multi-Cluster Services API in all namespaces.
func listMCS[T any, L interface {
	*T
	runtime.Object
}](l *Live, resource string) func(context.Context, metav1.ListOptions) (L, error) {
	return func(ctx context.Context, _ metav1.ListOptions) (L, error) {
		data, err := l.clients.Kube.Discovery().RESTClient().Get().AbsPath("/apis", mcs.GroupVersion.String(), resource).Do(ctx).Raw()
		if err != nil {
			return nil, err
		}
		list := new(T)
		return list, json.Unmarshal(data, list)
	}
}

// HandoverRecords returns the ConfigMaps of all handovers.
func HandoverRecords(l *Live) *handover.Objects {
	s := snapshot{l, &handover.Objects{}}
	add[*corev1.ConfigMap](s)(List[corev1.ConfigMap](l, "the handovers", v1alpha1.SystemNamespace,
		l.clients.Kube.CoreV1().ConfigMaps(v1alpha1.SystemNamespace).List, metav1.ListOptions{LabelSelector: v1alpha1.LabelHandoverLink}))
	return s.objects
}

// HandoverLinks returns the input of handover.Unlink and handover.DependenciesOf.
func HandoverLinks(l *Live) *handover.Objects {
	s := snapshot{l, HandoverRecords(l)}
	add[*corev1.Namespace](s)(l.Namespaces())
	add[*corev1.Service](s)(l.Services(metav1.NamespaceAll))
	read[mcs.ServiceExport](s, "ServiceExports", "", listMCS[mcs.ServiceExportList](l, "serviceexports"))
	s.readFences()
	return s.objects
}

// HandoverFences returns the admission policies of all handovers with their bindings, and whether the user may read them.
func HandoverFences(l *Live) (_ *handover.Objects, known bool) {
	s := snapshot{l, &handover.Objects{}}
	return s.objects, s.readFences()
}

func (s snapshot) readFences() (known bool) {
	client := s.clients.Kube.AdmissionregistrationV1()
	options := metav1.ListOptions{LabelSelector: v1alpha1.LabelHandoverFence}

	policies, policiesKnown := List[admissionv1.ValidatingAdmissionPolicy](s.Live, "ValidatingAdmissionPolicies", "",
		client.ValidatingAdmissionPolicies().List, options)
	for _, o := range policies {
		s.objects.Add(o)
	}

	bindings, bindingsKnown := List[admissionv1.ValidatingAdmissionPolicyBinding](s.Live, "ValidatingAdmissionPolicyBindings", "",
		client.ValidatingAdmissionPolicyBindings().List, options)
	for _, o := range bindings {
		s.objects.Add(o)
	}
	return policiesKnown && bindingsKnown
}

// HandoverWorkloads returns the input of handover.Recreated for all namespaces.
func HandoverWorkloads(l *Live) *handover.Objects {
	s := snapshot{l, &handover.Objects{}}
	s.readWorkloads(metav1.NamespaceAll)
	return s.objects
}

// HandoverHome returns the consumer's objects for the handover of a namespace, or for checks of all.
func HandoverHome(l *Live, namespace string, forCheck bool) *handover.Objects {
	s := snapshot{l, HandoverLinks(l)}
	kube := l.clients.Kube
	s.readNamespace(namespace)
	add[*corev1.PersistentVolume](s)(l.PVs())
	add[*v1alpha1.Peering](s)(l.Peerings())
	add[*v1alpha1.Migration](s)(l.Migrations(namespace))
	add[*v1alpha1.OffloadPolicy](s)(l.Policies(namespace))
	if forCheck {
		add[*v1alpha1.VolumeTransfer](s)(l.VolumeTransfers())
		read[rbacv1.ClusterRoleBinding](s, "ClusterRoleBindings", "", kube.RbacV1().ClusterRoleBindings().List)
	} else {
		add[*corev1.Node](s)(l.Nodes())
	}

	return s.objects
}

// HandoverCloud returns the provider's objects for the handover of a namespace. p is its Peering, and r may be nil.
func HandoverCloud(l *Live, namespace string, p *v1alpha1.Peering, r *handover.Record) *handover.Objects {
	s := snapshot{l, HandoverLinks(l)}
	add[*corev1.PersistentVolume](s)(l.PVs()) // before the pods, as handover.Facts requires
	add[*storagev1.StorageClass](s)(l.StorageClasses())
	read[mcs.ServiceImport](s, "ServiceImports", "", listMCS[mcs.ServiceImportList](l, "serviceimports"))
	add[*corev1.Node](s)(l.Nodes())

	tenant := []string{handover.TenantNamespace(p, namespace)}
	if r == nil { // without a Record, handover.Check runs next and needs more objects
		add[*corev1.Pod](s)(l.Pods(metav1.NamespaceAll))
		add[*corev1.PersistentVolumeClaim](s)(l.PVCs(metav1.NamespaceAll))
	} else {
		for _, d := range r.Disks {
			tenant = append(tenant, d.TwinNamespace)
		}
	}

	for _, name := range slices.DeleteFunc(tenant, func(name string) bool { return name == "" }) {
		add[*corev1.Pod](s)(l.Pods(name))
		add[*corev1.PersistentVolumeClaim](s)(l.PVCs(name))
		read[corev1.ResourceQuota](s, "the ResourceQuotas", name, l.clients.Kube.CoreV1().ResourceQuotas(name).List)
	}

	s.readNamespace(namespace)
	return s.objects
}

func (s snapshot) readNamespace(ns string) {
	core := s.clients.Kube.CoreV1()
	apps := s.clients.Kube.AppsV1()
	batch := s.clients.Kube.BatchV1()
	kube := s.clients.Kube
	read[corev1.Secret](s, whatSecrets, ns, core.Secrets(ns).List)
	read[corev1.ConfigMap](s, "the ConfigMaps", ns, core.ConfigMaps(ns).List)
	read[corev1.LimitRange](s, "the LimitRanges", ns, core.LimitRanges(ns).List)
	read[corev1.ResourceQuota](s, "the ResourceQuotas", ns, core.ResourceQuotas(ns).List)
	read[rbacv1.Role](s, "the Roles", ns, kube.RbacV1().Roles(ns).List)
	read[rbacv1.RoleBinding](s, "the RoleBindings", ns, kube.RbacV1().RoleBindings(ns).List)
	read[networkingv1.NetworkPolicy](s, "the NetworkPolicies", ns, kube.NetworkingV1().NetworkPolicies(ns).List)
	read[policyv1.PodDisruptionBudget](s, "the PodDisruptionBudgets", ns, kube.PolicyV1().PodDisruptionBudgets(ns).List)
	read[autoscalingv2.HorizontalPodAutoscaler](s, "the HorizontalPodAutoscalers", ns, kube.AutoscalingV2().HorizontalPodAutoscalers(ns).List)
	add[*corev1.ServiceAccount](s)(s.ServiceAccounts(ns))
	add[*corev1.PersistentVolumeClaim](s)(s.PVCs(ns))

	// Workloads are read before pods, so that the pods are at least as recent as an observedGeneration.
	s.readWorkloads(ns)
	read[appsv1.DaemonSet](s, "the DaemonSets", ns, apps.DaemonSets(ns).List)
	read[batchv1.Job](s, "the Jobs", ns, batch.Jobs(ns).List)
	add[*corev1.Pod](s)(s.Pods(ns))
	read[discoveryv1.EndpointSlice](s, "the EndpointSlices", ns, kube.DiscoveryV1().EndpointSlices(ns).List)
}

func (s snapshot) readWorkloads(ns string) {
	kube := s.clients.Kube
	read[appsv1.Deployment](s, "the Deployments", ns, kube.AppsV1().Deployments(ns).List)
	read[appsv1.StatefulSet](s, "the StatefulSets", ns, kube.AppsV1().StatefulSets(ns).List)
	read[batchv1.CronJob](s, "the CronJobs", ns, kube.BatchV1().CronJobs(ns).List)
}

// HiddenFrom returns the Services that are hidden from one peer, or nil if the user lacks the permissions to determine
// them.
func HiddenFrom(l *Live, peer string, nodes []*corev1.Node) *Hidden {
	if h, found := l.hidden[peer]; found {
		return h
	}
	peerings, _ := l.Peerings()
	l.hidden[peer] = HiddenServices(l, TargetsOf(peerings, nodes, func(n policy.VirtualNode) bool { return n.Peer == peer }))
	return l.hidden[peer]
}

// Preload reads the objects of all namespaces at once, so that MigrationInput need not send requests for each of the
// given namespaces. Of the Secrets, it reads only those that stay at home. It returns HandoverHome for all namespaces.
func Preload(l *Live, namespaces []string) *handover.Objects {
	List[corev1.Secret](l, whatSecrets, "", l.clients.Kube.CoreV1().Secrets("").List, metav1.ListOptions{LabelSelector: residency.DisabledSelector})
	l.Disabled(metav1.NamespaceAll)
	objects := HandoverHome(l, metav1.NamespaceAll, true)
	network, err := l.clients.LoadNetwork(l.ctx, namespaces...)
	l.clients.LoadNetwork = func(context.Context, ...string) (*reachability.Snapshot, error) { return network, err }
	return objects
}
