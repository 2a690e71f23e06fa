package uninstall

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/cli-runtime/pkg/resource"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"

	"github.com/spillway-dev/spillway/charts"
	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/install"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/transfers"
	"github.com/spillway-dev/spillway/internal/evacuation"
	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	controllerUser = "system:serviceaccount:" + v1alpha1.SystemNamespace + ":spillwayd"

	// preDeleteJob identifies the chart's hook. It stays after it has refused a helm uninstall, and is in no manifest
	// of the release.
	preDeleteJob = "apiVersion: batch/v1\nkind: Job\nmetadata: {name: spillway-check-no-peerings, namespace: " +
		v1alpha1.SystemNamespace + "}\n"

	// dnsRBAC identifies the permissions of CoreDNS, which Helm keeps when they leave the release.
	dnsRBAC = "apiVersion: rbac.authorization.k8s.io/v1\nkind: ClusterRole\nmetadata: {name: " + dnsRoleName + "}\n---\n" +
		"apiVersion: rbac.authorization.k8s.io/v1\nkind: ClusterRoleBinding\nmetadata: {name: " + dnsRoleName + "}\n"
	dnsRoleName = "spillway-services-dns"
)

// inventory lists Spillway's objects in a cluster. The lists of names are sorted.
type inventory struct {
	Release   string   `json:"release,omitempty"`   // version and status
	Peerings  []string `json:"peerings,omitempty"`  // names
	Offloaded []string `json:"offloaded,omitempty"` // namespace/name of this cluster's pods that run in peers
	// subset of Offloaded whose own node selector requires a peer, so replacements would stay Pending
	Stranded      []string `json:"stranded,omitempty"`
	TenantObjects []string `json:"guests,omitempty"`  // pods and PVCs of other clusters
	PVCs          []string `json:"claims,omitempty"`  // namespace/name of the PVCs that need Spillway, except Transferred
	Objects       []string `json:"objects,omitempty"` // objects of the chart, as "kind namespace/name"
	Created       []string `json:"made,omitempty"`    // objects outside the chart's manifest, and CRDs

	Transferred   []transfers.Blocker      `json:"transferredVolumes,omitempty"` // of this cluster, then of its tenants
	RetainedDisks []transfers.RetainedDisk `json:"retainedDisks,omitempty"`      // at home; they are not deleted

	// subset of Offloaded that belongs to StatefulSets, and cannot be stopped in the peer
	RunTwice []string `json:"runTwice,omitempty"`

	stateful     []string                // subset of Offloaded that belongs to StatefulSets
	pods         map[string][]corev1.Pod // the Offloaded pods by peer
	notes        []string                // about the Offloaded pods
	offloadPeers []string                // peers in which the Offloaded pods run
	peerings     []v1alpha1.Peering
	chart        []*resource.Info
	nodes        []corev1.Node // virtual nodes
	tenants      []string      // cluster IDs, from the labels of tenant objects
	csrs         []string
	crds         []string
	mcsCRDs      []string // Multi-Cluster Services CRDs that Spillway installed; they are not deleted
	namespaces   []corev1.Namespace
}

func (t inventory) isEmpty() bool {
	items := len(t.Peerings) + len(t.Offloaded) + len(t.TenantObjects) + len(t.Objects) + len(t.Created)
	return t.Release == "" && items == 0
}

// lines returns the inventory as text.
func (t inventory) lines() []string {
	var lines []string
	add := func(n int, format string, args ...any) {
		if n > 0 {
			lines = append(lines, fmt.Sprintf(format, args...))
		}
	}

	add(len(t.Release), "release %s", t.Release)
	add(len(t.Peerings), "%s to remove: %s", console.Plural(len(t.Peerings), "Peering"), strings.Join(t.Peerings, ", "))
	add(len(t.Offloaded), "%s in peers, to be recreated at home or lost", console.Plural(len(t.Offloaded), "pod"))
	add(len(t.TenantObjects), "%s of other clusters (pods and PVCs)", console.Plural(len(t.TenantObjects), "object"))
	add(len(t.Objects), "%s of the chart", console.Plural(len(t.Objects), "object"))
	add(len(t.Created), "other objects: %s", console.JoinMessages(t.Created))

	for _, disk := range t.RetainedDisks {
		lines = append(lines, fmt.Sprintf("the retained disk of %s stays; to release it first: %s", disk, disk.Release))
	}
	return append(lines, t.notes...)
}

// discover builds the inventory.
func (u *uninstallRun) discover(ctx context.Context) (inventory, error) {
	var t inventory
	if u.release != nil {
		t.Release = fmt.Sprintf("%s (revision %d, %s)", u.release.Chart.Metadata.Version, u.release.Version, u.release.Info.Status)
	}

	for _, step := range []func(context.Context, *inventory) error{
		u.findCRDs, u.findPeerings, u.findNodes, u.findTenantWorkloads, u.findVolumes, u.findHeldPods, u.findTenants,
		u.findExchangedObjects, u.findCSRs, u.findNamespaces,
		u.findChartObjects,
	} {
		if err := step(ctx, &t); err != nil {
			return t, err
		}
	}

	slices.Sort(t.Created)
	slices.Sort(t.Offloaded)
	slices.Sort(t.Stranded)
	slices.Sort(t.TenantObjects)
	return t, nil
}

// findCRDs finds the CRDs by group, because older versions may have had other kinds.
func (u *uninstallRun) findCRDs(ctx context.Context, t *inventory) error {
	list, err := listMetadata(ctx, u.home, "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", "")
	if err != nil {
		return cluster.WrapError(u.home, "list CustomResourceDefinitions", err)
	}

	for _, item := range list {
		if strings.HasSuffix(item.Name, "."+v1alpha1.GroupName) {
			t.crds = append(t.crds, item.Name)
			t.Created = append(t.Created, "CustomResourceDefinition "+item.Name)
		}
		if strings.HasSuffix(item.Name, "."+mcs.GroupName) && item.Labels["app.kubernetes.io/name"] == install.ReleaseName {
			t.mcsCRDs = append(t.mcsCRDs, item.Name)
		}
	}

	return nil
}

func (u *uninstallRun) findPeerings(ctx context.Context, t *inventory) error {
	list, err := u.home.Peerings.List(ctx, metav1.ListOptions{})
	if apierrors.IsNotFound(err) {
		return nil
	}
	if err != nil {
		return cluster.WrapError(u.home, "list Peerings", err)
	}

	t.peerings = list.Items
	for i := range list.Items {
		t.Peerings = append(t.Peerings, list.Items[i].Name)
	}

	slices.Sort(t.Peerings)
	return nil
}

// findNodes finds the virtual nodes with their pods, and the gateways that install chose.
func (u *uninstallRun) findNodes(ctx context.Context, t *inventory) error {
	nodes, err := u.home.Kube.CoreV1().Nodes().List(ctx, metav1.ListOptions{})
	if err != nil {
		return cluster.WrapError(u.home, "list nodes", err)
	}

	t.pods = map[string][]corev1.Pod{}
	for i := range nodes.Items {
		node := &nodes.Items[i]
		if node.Labels[v1alpha1.LabelGateway] == install.GatewayInstalled {
			t.Created = append(t.Created, fmt.Sprintf("label %s of Node %s", v1alpha1.LabelGateway, node.Name))
		}
		if node.Labels[v1alpha1.LabelPeer] == "" {
			continue
		}

		t.nodes = append(t.nodes, *node)
		t.Created = append(t.Created, "Node "+node.Name)
		pods, err := u.home.Kube.CoreV1().Pods(metav1.NamespaceAll).List(ctx, cluster.OffloadedTo(node.Name))
		if err != nil {
			return cluster.WrapError(u.home, "list the pods on node "+node.Name, err)
		}
		for j := range pods.Items {
			t.addOffloadedPod(&pods.Items[j], node.Labels[v1alpha1.LabelPeer])
		}
	}
	return nil
}

// addOffloadedPod records a pod on a virtual node of peer, unless it is terminal or belongs to a DaemonSet.
func (t *inventory) addOffloadedPod(pod *corev1.Pod, peer string) {
	if podstatus.IsTerminal(pod) || cluster.IsDaemonSetPod(pod) {
		return
	}

	name := pod.Namespace + "/" + pod.Name
	t.Offloaded = append(t.Offloaded, name)
	t.pods[peer] = append(t.pods[peer], *pod)
	if !slices.Contains(t.offloadPeers, peer) {
		t.offloadPeers = append(t.offloadPeers, peer)
	}

	// The replacement of a pod that selects a peer finds no node once the virtual nodes are gone.
	if evacuation.SelectedPeer(pod) != "" && metav1.GetControllerOfNoCopy(pod) != nil {
		t.Stranded = append(t.Stranded, name)
	}
}

// findTenantWorkloads finds the running pods and the PVCs of other clusters, which would be lost.
func (u *uninstallRun) findTenantWorkloads(ctx context.Context, t *inventory) error {
	pods, err := u.home.Kube.CoreV1().Pods(metav1.NamespaceAll).List(ctx, metav1.ListOptions{LabelSelector: v1alpha1.LabelOrigin})
	if err != nil {
		return cluster.WrapError(u.home, "list the pods of tenants", err)
	}

	for i := range pods.Items {
		if pod := &pods.Items[i]; !podstatus.IsTerminal(pod) {
			t.TenantObjects = append(t.TenantObjects,
				fmt.Sprintf("%s/%s (of %s)", pod.Namespace, pod.Name, pod.Labels[v1alpha1.LabelOrigin]))
		}
	}

	pvcs, err := u.home.Kube.CoreV1().PersistentVolumeClaims(metav1.NamespaceAll).List(ctx,
		metav1.ListOptions{LabelSelector: v1alpha1.LabelOrigin})
	if err != nil {
		return cluster.WrapError(u.home, "list the PVCs of tenants", err)
	}

	for i := range pvcs.Items {
		pvc := &pvcs.Items[i]
		t.TenantObjects = append(t.TenantObjects,
			fmt.Sprintf("PersistentVolumeClaim %s/%s (of %s)", pvc.Namespace, pvc.Name, pvc.Labels[v1alpha1.LabelOrigin]))
	}
	return nil
}

// findTenants finds the objects created for tenants, even if their Peering is gone.
func (u *uninstallRun) findTenants(ctx context.Context, t *inventory) error {
	for path, kind := range map[string]string{
		"/api/v1/namespaces":                                     "Namespace",
		"/apis/rbac.authorization.k8s.io/v1/clusterroles":        "ClusterRole",
		"/apis/rbac.authorization.k8s.io/v1/clusterrolebindings": "ClusterRoleBinding",
	} {
		found, err := listMetadata(ctx, u.home, path, v1alpha1.LabelTenant)
		if err != nil {
			return cluster.WrapError(u.home, "list the objects created for tenants", err)
		}

		for _, item := range found {
			t.Created = append(t.Created, kind+" "+item.Name)
			if id := item.Labels[v1alpha1.LabelTenant]; !slices.Contains(t.tenants, id) {
				t.tenants = append(t.tenants, id)
			}
		}
	}

	slices.Sort(t.tenants)
	return nil
}

// findCSRs finds the requests for the kubelet API certificate.
func (u *uninstallRun) findCSRs(ctx context.Context, t *inventory) error {
	list, err := u.home.Kube.CertificatesV1().CertificateSigningRequests().List(ctx, metav1.ListOptions{})
	if apierrors.IsForbidden(err) {
		return nil // Kubernetes garbage-collects CSRs
	}
	if err != nil {
		return cluster.WrapError(u.home, "list CertificateSigningRequests", err)
	}

	for i := range list.Items {
		if list.Items[i].Spec.Username == controllerUser {
			t.csrs = append(t.csrs, list.Items[i].Name)
			t.Created = append(t.Created, "CertificateSigningRequest "+list.Items[i].Name)
		}
	}
	return nil
}

func (u *uninstallRun) findNamespaces(ctx context.Context, t *inventory) error {
	for _, name := range []string{cluster.NodeNamespace, v1alpha1.SystemNamespace} {
		namespace, err := u.home.Kube.CoreV1().Namespaces().Get(ctx, name, metav1.GetOptions{})
		if apierrors.IsNotFound(err) {
			continue
		}
		if err != nil {
			return cluster.WrapError(u.home, "read namespace "+name, err)
		}
		t.namespaces = append(t.namespaces, *namespace)
		t.Created = append(t.Created, "Namespace "+name)
	}

	return nil
}

// findChartObjects finds the objects of both the release's chart and the embedded chart, because the release may be
// partly deleted.
func (u *uninstallRun) findChartObjects(ctx context.Context, t *inventory) error {
	all, err := charts.Render(nil, charts.RenderOptions{})
	if err != nil {
		return fmt.Errorf("render the chart: %w", err)
	}

	manifests := []string{string(charts.Join(all)), preDeleteJob, dnsRBAC}
	if u.release != nil {
		manifests = append(manifests, u.release.Manifest)
	}

	seen := map[string]bool{}
	for _, manifest := range manifests {
		objects, err := u.helm.Objects(manifest)
		if err != nil {
			continue // a third-party CRD is gone, and its objects with it
		}

		for _, info := range objects {
			name := install.ObjectName(info)
			if kind := info.Mapping.GroupVersionKind.Kind; seen[name] || kind == "CustomResourceDefinition" || kind == "Namespace" {
				continue
			}

			seen[name] = true
			if err := info.Get(); err == nil {
				t.chart = append(t.chart, info)
				t.Objects = append(t.Objects, name)
			} else if !apierrors.IsNotFound(err) {
				return cluster.WrapError(u.home, "read "+name, err)
			}
		}
	}

	slices.Sort(t.Objects)
	return ctx.Err()
}

// listMetadata lists the metadata of the objects at path that have label, or of all objects if label is empty.
func listMetadata(ctx context.Context, c *cluster.Cluster, path, label string) ([]metav1.ObjectMeta, error) {
	var list metav1.PartialObjectMetadataList
	request := c.Kube.Discovery().RESTClient().Get().AbsPath(path).SetHeader("Accept",
		"application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1")
	if label != "" {
		request = request.Param("labelSelector", label)
	}

	data, err := request.Do(ctx).Raw()
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(data, &list); err != nil {
		return nil, fmt.Errorf("decode the list at %s: %w", path, err)
	}

	found := make([]metav1.ObjectMeta, len(list.Items))
	for i := range list.Items {
		found[i] = list.Items[i].ObjectMeta
	}
	return found, nil
}

func uidPrecondition(uid types.UID) *metav1.Preconditions {
	return metav1.NewUIDPreconditions(string(uid))
}
