package clusterprofile

import (
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Names that KEP-4322 and KEP-2149 define.
const (
	group                        = "multicluster.x-k8s.io"
	resource                     = "clusterprofiles"
	labelClusterManager          = "x-k8s.io/cluster-manager"
	conditionControlPlaneHealthy = "ControlPlaneHealthy"
	conditionJoined              = "Joined"
	propertyClusterID            = "cluster.clusterset.k8s.io"
)

// managerName is Spillway's name as a cluster manager, and its field manager.
const managerName = "spillway"

// reasonReachable is the reason of conditionControlPlaneHealthy while it is True.
const reasonReachable = "Reachable"

// action is the next API write for a ClusterProfile.
type action string

const (
	actionNone         action = ""
	actionCreate       action = "create"
	actionUpdate       action = "update"
	actionUpdateStatus action = "update status of"
	actionDelete       action = "delete"
	// actionConflict is no write: another cluster manager has a ClusterProfile with the name of the Peering.
	actionConflict action = "conflict"
)

// input holds the objects of one name. plan does not modify them.
type input struct {
	version string                     // of the ClusterProfile API
	peering *v1alpha1.Peering          // nil if it does not exist
	nodes   []*corev1.Node             // the Peering's virtual nodes
	profile *unstructured.Unstructured // nil if it does not exist
}

// plan returns the next write, and the object to write.
func plan(in input) (action, *unstructured.Unstructured, error) {
	published := isPublished(in.peering)
	switch {
	case in.profile == nil && published:
		return actionCreate, withMetadata(newProfile(in.version, in.peering.Name), in.peering), nil
	case in.profile == nil:
		return actionNone, nil, nil
	case !isManaged(in.profile) && published:
		return actionConflict, in.profile, nil
	case !isManaged(in.profile) || in.profile.GetDeletionTimestamp() != nil:
		return actionNone, nil, nil
	case !published:
		return actionDelete, in.profile, nil
	}

	if want := withMetadata(in.profile, in.peering); !equality.Semantic.DeepEqual(want, in.profile) {
		return actionUpdate, want, nil
	}

	want, err := withStatus(in)
	if err != nil || want == nil {
		return actionNone, nil, err
	}
	return actionUpdateStatus, want, nil
}

// isPublished reports whether p, which may be nil, needs a ClusterProfile. A peer that only borrows from this cluster is
// not part of its inventory: this cluster cannot reach it, and knows nothing of its health.
func isPublished(p *v1alpha1.Peering) bool {
	if p == nil || p.Spec.Borrow == nil || p.DeletionTimestamp != nil {
		return false
	}
	ready := meta.FindStatusCondition(p.Status.Conditions, v1alpha1.ConditionReady)
	return ready == nil || ready.Reason != v1alpha1.ReasonDuplicate
}

// isManaged reads spec.clusterManager, which is immutable. An owner reference may not survive a restore from a backup.
func isManaged(profile *unstructured.Unstructured) bool {
	name, _, _ := unstructured.NestedString(profile.Object, "spec", "clusterManager", "name")
	return name == managerName
}

func newProfile(version, name string) *unstructured.Unstructured {
	return &unstructured.Unstructured{Object: map[string]any{
		"apiVersion": group + "/" + version, "kind": "ClusterProfile",
		"metadata": map[string]any{"namespace": v1alpha1.SystemNamespace, "name": name},
		"spec":     map[string]any{"displayName": name, "clusterManager": map[string]any{"name": managerName}},
	}}
}

// withMetadata returns a copy of profile that has the cluster manager label and is owned by p. Users may add
// labels, and change the display name.
func withMetadata(profile *unstructured.Unstructured, p *v1alpha1.Peering) *unstructured.Unstructured {
	out := profile.DeepCopy()
	labels := out.GetLabels()
	if labels == nil {
		labels = map[string]string{}
	}

	labels[labelClusterManager] = managerName
	out.SetLabels(labels)
	out.SetOwnerReferences([]metav1.OwnerReference{{
		APIVersion: v1alpha1.GroupVersion.String(), Kind: "Peering", Name: p.Name, UID: p.UID, Controller: new(true),
	}})
	return out
}

// status has the fields of a ClusterProfile's status that Spillway writes. They are the same in all API versions.
type status struct {
	Conditions []metav1.Condition `json:"conditions,omitempty"`
	Properties []property         `json:"properties,omitempty"`
	Version    struct {
		Kubernetes string `json:"kubernetes,omitempty"`
	} `json:"version"`
}

type property struct {
	Name             string `json:"name"`
	Value            string `json:"value"`
	LastObservedTime string `json:"lastObservedTime,omitempty"` // only kept: setting it would need periodic writes
}

// withStatus returns a copy of the ClusterProfile with the desired status, or nil if it already has that status. It
// keeps the conditions, properties and access providers of other controllers.
func withStatus(in input) (*unstructured.Unstructured, error) {
	fields, _, _ := unstructured.NestedMap(in.profile.Object, "status")
	var have status
	if err := runtime.DefaultUnstructuredConverter.FromUnstructured(fields, &have); err != nil {
		return nil, fmt.Errorf("read status of ClusterProfile %s: %w", in.profile.GetName(), err)
	}

	want := status{Conditions: slices.Clone(have.Conditions), Properties: slices.Clone(have.Properties), Version: have.Version}
	for _, condition := range conditions(in.peering) {
		condition.ObservedGeneration = in.profile.GetGeneration()
		meta.SetStatusCondition(&want.Conditions, condition)
	}

	want.setProperty(propertyClusterID, in.peering.Spec.ClusterID)
	want.setProperty(corev1.LabelTopologyRegion, commonValue(in.nodes, func(n *corev1.Node) string { return n.Labels[corev1.LabelTopologyRegion] }))
	if version := commonValue(in.nodes, func(n *corev1.Node) string { return n.Annotations[v1alpha1.AnnotationPeerVersion] }); version != "" {
		want.Version.Kubernetes = version
	}
	if equality.Semantic.DeepEqual(have, want) {
		return nil, nil
	}

	written, err := runtime.DefaultUnstructuredConverter.ToUnstructured(&want)
	if err != nil {
		return nil, fmt.Errorf("convert status of ClusterProfile %s: %w", in.profile.GetName(), err)
	}

	for name, value := range fields {
		if _, ok := written[name]; !ok {
			written[name] = value
		}
	}

	out := in.profile.DeepCopy()
	out.Object["status"] = written
	return out, nil
}

// setProperty sets a property, or removes it if value is empty.
func (s *status) setProperty(name, value string) {
	i := slices.IndexFunc(s.Properties, func(p property) bool { return p.Name == name })
	switch {
	case i < 0 && value != "":
		s.Properties = append(s.Properties, property{Name: name, Value: value})
	case i >= 0 && value == "":
		s.Properties = slices.Delete(s.Properties, i, i+1)
	case i >= 0:
		s.Properties[i].Value = value
	}
}

// commonValue returns the value that all nodes have, or "" if they differ.
func commonValue(nodes []*corev1.Node, value func(*corev1.Node) string) string {
	if len(nodes) == 0 || slices.ContainsFunc(nodes, func(n *corev1.Node) bool { return value(n) != value(nodes[0]) }) {
		return ""
	}
	return value(nodes[0])
}

// conditions derives ControlPlaneHealthy and Joined from the conditions of p. It does not copy their messages, which
// quote errors and so change while the state does not.
func conditions(p *v1alpha1.Peering) []metav1.Condition {
	details := "see the conditions of Peering " + p.Name
	joined := metav1.Condition{Type: conditionJoined, Status: metav1.ConditionUnknown, Reason: v1alpha1.ReasonStarting, Message: details}
	if c := meta.FindStatusCondition(p.Status.Conditions, v1alpha1.ConditionAuthenticated); c != nil {
		joined.Status = c.Status
		joined.Reason = c.Reason
	}

	healthy := metav1.Condition{Type: conditionControlPlaneHealthy, Status: metav1.ConditionUnknown, Reason: joined.Reason, Message: details}
	node := meta.FindStatusCondition(p.Status.Conditions, v1alpha1.ConditionNodeReady)
	switch {
	case joined.Status == metav1.ConditionFalse: // without access, the health of the API server is not known
	case node != nil && node.Reason == v1alpha1.ReasonUnreachable:
		healthy.Status = metav1.ConditionFalse
		healthy.Reason = v1alpha1.ReasonUnreachable
	case joined.Status == metav1.ConditionTrue:
		healthy.Status = metav1.ConditionTrue
		healthy.Reason = reasonReachable
		healthy.Message = "the API server responds"
	}

	if joined.Status == metav1.ConditionTrue {
		joined.Message = "the peer accepts this cluster's credential"
	}
	return []metav1.Condition{healthy, joined}
}
