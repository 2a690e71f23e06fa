package peer

import (
	"context"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
)

// masterLabel is the only label, besides the control-plane label, that excludes a node when Kubernetes computes
// topology hints. OpenShift and old versions of kops treat a node with it as a control-plane node.
const masterLabel = "node-role.kubernetes.io/master"

// checkTopologyHints warns about the Services that would lose their topology hints because of the virtual node.
func checkTopologyHints(home preflightState, virtual string, labels map[string]string, ref cluster.KubeconfigRef) []console.Finding {
	if _, has := labels[masterLabel]; has || len(home.hintedServices) == 0 {
		return nil
	}
	advice := hintAdvice(home.nodes, virtual, ref)
	if advice == "" {
		return nil
	}
	return []console.Finding{console.Warn("topology hints", advice,
		"%s of %s use topology hints, which Kubernetes disables if a node has no zone label: %s",
		console.Plural(len(home.hintedServices), "Service"), ref.Context, console.JoinMessages(home.hintedServices))}
}

// listHintedServices returns the Services that request topology hints, or none if the user may not list Services.
func listHintedServices(ctx context.Context, c *cluster.Cluster) ([]string, error) {
	list, err := c.Kube.CoreV1().Services(metav1.NamespaceAll).List(ctx, metav1.ListOptions{})
	if err != nil && !apierrors.IsForbidden(err) {
		return nil, cluster.WrapError(c, "list Services", err)
	}
	if err != nil {
		return nil, nil
	}

	var names []string
	for i := range list.Items {
		s := &list.Items[i]
		for _, key := range []string{corev1.AnnotationTopologyMode, corev1.DeprecatedAnnotationTopologyAwareHints} {
			if mode := s.Annotations[key]; mode == "Auto" || mode == "auto" {
				names = append(names, s.Namespace+"/"+s.Name)
				break
			}
		}
	}

	return names, nil
}

// hintAdvice explains how to keep topology hints. It returns "" if the virtual node already has masterLabel.
func hintAdvice(nodes []corev1.Node, virtual string, ref cluster.KubeconfigRef) string {
	labelInUse := false
	for i := range nodes {
		_, has := nodes[i].Labels[masterLabel]
		if has && nodes[i].Name == virtual {
			return ""
		}
		labelInUse = labelInUse || has
	}

	if labelInUse {
		return "Some of your nodes have the label " + masterLabel +
			", so other software may depend on it: use trafficDistribution: PreferSameZone in these Services instead."
	}

	label := ref.Kubectl("label node", virtual)
	return "To keep them, peer with --node-labels " + masterLabel + "=. To restore them later: " +
		label + " " + masterLabel + "= " + corev1.LabelTopologyZone + "=none && " +
		label + " " + corev1.LabelTopologyZone + "- (Kubernetes recomputes hints when the zone of a node changes)"
}
