package exchanged

import (
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// IsPeerCondition reports whether a condition of a ServiceExport is about its delivery to a single peer.
func IsPeerCondition(c metav1.Condition) bool {
	return strings.HasPrefix(c.Type, v1alpha1.ConditionExportPeerPrefix)
}
