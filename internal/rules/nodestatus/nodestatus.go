// Package nodestatus has the predicates on a node's status that several controllers and the CLI share.
package nodestatus

import corev1 "k8s.io/api/core/v1"

// IsReady reports whether the node's Ready condition is True. The node may still be cordoned or terminating.
func IsReady(node *corev1.Node) bool {
	for _, condition := range node.Status.Conditions {
		if condition.Type == corev1.NodeReady {
			return condition.Status == corev1.ConditionTrue
		}
	}
	return false
}
