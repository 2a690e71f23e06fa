package provider

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// annotationLastAppliedMeta is where the NodeController records the labels that it has written. It removes those that
// are recorded there and no longer desired.
const annotationLastAppliedMeta = "virtual-kubelet.io/last-applied-object-meta"

// adopt updates an existing Node in ways that the NodeController does not, since it writes the spec only on creation.
// It sets the taint's value to the Peering's name, and gives up ownership of topology labels set by an earlier version,
// so that they stay until a user removes them: pods may select them. Other taints and spec.unschedulable are preserved.
// It reports whether the Node exists.
func (n *nodeController) adopt(ctx context.Context) (exists bool, err error) {
	nodes := n.client.CoreV1().Nodes()
	existing, err := nodes.Get(ctx, n.name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("get node %s: %w", n.name, err)
	}
	desired, patch := n.desiredNode(), map[string]any{}
	meta := map[string]any{"resourceVersion": existing.ResourceVersion} // fails rather than drop a concurrently added taint
	if taints, changed := withTaintValue(existing.Spec.Taints, desired.Spec.Taints[0]); changed {
		patch["spec"] = map[string]any{"taints": taints}
	}
	if applied, changed := withoutTopologyLabels(existing.Annotations[annotationLastAppliedMeta], desired.Labels); changed {
		meta["annotations"] = map[string]any{annotationLastAppliedMeta: applied}
	}
	if len(patch) == 0 && len(meta) == 1 {
		return true, nil
	}
	patch["metadata"] = meta
	raw, err := json.Marshal(patch)
	if err != nil {
		return true, err
	}
	if _, err := nodes.Patch(ctx, n.name, types.MergePatchType, raw, metav1.PatchOptions{FieldManager: "spillway"}); err != nil {
		return true, fmt.Errorf("adopt node %s: %w", n.name, err)
	}
	return true, nil
}

// withTaintValue returns the taints with the value of ours corrected. changed is false if the value is already correct
// or the taint was removed.
func withTaintValue(taints []corev1.Taint, ours corev1.Taint) (updated []corev1.Taint, changed bool) {
	updated = slices.Clone(taints)
	for i := range updated {
		if updated[i].Key == ours.Key && updated[i].Effect == ours.Effect && updated[i].Value != ours.Value {
			updated[i].Value, changed = ours.Value, true
		}
	}
	return updated, changed
}

// withoutTopologyLabels removes the topology labels that are not desired from the last-applied annotation. changed is
// false if it has none.
func withoutTopologyLabels(applied string, desired map[string]string) (updated string, changed bool) {
	var meta map[string]any
	if json.Unmarshal([]byte(applied), &meta) != nil {
		return "", false // without the annotation, the NodeController removes no labels
	}
	labels, _ := meta["labels"].(map[string]any)
	for _, key := range topologyLabels() {
		if _, keep := desired[key]; keep {
			continue
		}
		if _, has := labels[key]; has {
			delete(labels, key)
			changed = true
		}
	}
	if !changed {
		return "", false
	}
	raw, err := json.Marshal(meta)
	return string(raw), err == nil
}

// topologyLabels returns the labels that the home cluster uses to spread pods and to evaluate the health of its zones.
// A virtual node is neither a host nor part of a local zone, so it has them only if the user sets them.
func topologyLabels() []string {
	return []string{corev1.LabelHostname, corev1.LabelTopologyZone, corev1.LabelTopologyRegion}
}
