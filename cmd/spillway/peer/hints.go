package peer

import (
	"context"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
)

// masterLabel is the one label, beside that of control planes, by which Kubernetes leaves a node out when it shares the endpoints of a Service
// among zones. OpenShift and old kops take such a node for one of the control plane.
const masterLabel = "node-role.kubernetes.io/master"

// judgeHints names the Services that lose their topology hints by the virtual node, and says how they keep them. Pure.
func judgeHints(home ground, virtual string, labels map[string]string, ref cluster.KubeconfigRef) []console.Finding {
	if _, has := labels[masterLabel]; has || len(home.hinted) == 0 {
		return nil
	}
	advice := hintAdvice(home.nodes, virtual, ref)
	if advice == "" {
		return nil
	}
	return []console.Finding{console.Warn("topology hints", advice,
		"%s of %s share their endpoints among zones, which Kubernetes gives up with a node that tells no zone: %s",
		console.Plural(len(home.hinted), "Service"), ref.Context, console.JoinMessages(home.hinted))}
}

// hinted are the Services that ask for endpoints by zone.
func hinted(ctx context.Context, c *cluster.Cluster) ([]string, error) {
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

// hintAdvice says what to do for topology hints; empty when the virtual node has the label. Pure.
func hintAdvice(nodes []corev1.Node, virtual string, ref cluster.KubeconfigRef) string {
	real := false
	for i := range nodes {
		_, has := nodes[i].Labels[masterLabel]
		if has && nodes[i].Name == virtual {
			return ""
		}
		real = real || has
	}
	if real {
		return "Nodes of yours have the label " + masterLabel + ", so something may go by it: ask for trafficDistribution: PreferSameZone in these Services instead."
	}
	label := ref.Kubectl("label node", virtual)
	return "To keep them, peer with --node-labels " + masterLabel + "=. To have them back afterwards: " +
		label + " " + masterLabel + "= " + corev1.LabelTopologyZone + "=none && " +
		label + " " + corev1.LabelTopologyZone + "- (Kubernetes looks again when the zone of a node changes)"
}
