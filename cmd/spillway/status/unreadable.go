package status

import (
	"cmp"
	"fmt"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// UnreadableRow is an object with a field that cannot be parsed.
type UnreadableRow struct {
	Kind      string `json:"kind"`
	Namespace string `json:"namespace,omitempty"`
	Name      string `json:"name"`
	Why       string `json:"why"` // the invalid fields and their expected format
}

// addUnreadable adds object if it has a field that cannot be parsed.
func (o *Overview) addUnreadable(kind string, object metav1.Object) {
	if why := v1alpha1.Unreadable(object, ""); why != "" {
		o.Unreadable = append(o.Unreadable, UnreadableRow{kind, object.GetNamespace(), object.GetName(), why})
	}
}

// problem describes the consequence of r, and the command to edit the object.
func (r UnreadableRow) problem(ref cluster.KubeconfigRef) Problem {
	name := r.Name
	namespaceFlag := ""
	if r.Namespace != "" {
		name = r.Namespace + "/" + r.Name
		namespaceFlag = " -n " + r.Namespace
	}

	consequence := map[string]string{
		v1alpha1.OffloadPolicyKind: "it applies to no new pods, and running pods stay where they are",
		v1alpha1.MigrationKind:     "it is paused",
	}[r.Kind]
	subject := r.Kind + " " + name
	return Problem{Severity: SeverityError, Subject: subject, prefix: subject + " ",
		Message: fmt.Sprintf("cannot be read, so %s: %s", cmp.Or(consequence, "only its other fields apply"), r.Why),
		Action:  "Correct it: " + ref.Kubectl("edit", strings.ToLower(r.Kind), r.Name+namespaceFlag)}
}
