package provider

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/rules/nodepool"
)

// adopt updates an existing Node in ways that the NodeController does not, since it writes the spec only on creation.
// It sets the taint's value to the Peering's name, updates the pool's taints, and gives up ownership of topology labels
// set by the first build of chart 0.2, so that they stay until a user removes them: pods may select them. Other taints
// and spec.unschedulable are preserved. It reports whether the Node exists.
func (n *nodeController) adopt(ctx context.Context) (exists bool, err error) {
	existing, err := n.client.CoreV1().Nodes().Get(ctx, n.name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("get node %s: %w", n.name, err)
	}

	desired := n.desiredNode()
	annotations := map[string]any{}
	if applied, changed := withoutTopologyLabels(existing.Annotations[nodepool.AnnotationLastAppliedMeta], desired.Labels); changed {
		annotations[nodepool.AnnotationLastAppliedMeta] = applied
	}
	if _, err := n.patch(ctx, existing, withTaintValue(existing.Spec.Taints, desired.Spec.Taints[0]), annotations); err != nil {
		return true, fmt.Errorf("adopt node %s: %w", n.name, err)
	}
	return true, nil
}

// withTaintValue returns the taints with the value of ours corrected. It does not restore a taint that was removed.
func withTaintValue(taints []corev1.Taint, ours corev1.Taint) []corev1.Taint {
	updated := slices.Clone(taints)
	for i := range updated {
		if updated[i].MatchTaint(&ours) {
			updated[i].Value = ours.Value
		}
	}
	return updated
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
