package status

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// UnreadableRow is an object of which a field cannot be read.
type UnreadableRow struct {
	Kind      string `json:"kind"`
	Namespace string `json:"namespace,omitempty"`
	Name      string `json:"name"`
	Why       string `json:"why"` // names the fields and says what can stand there
}

// addUnreadable adds an object if a field of it cannot be read.
func (o *Overview) addUnreadable(kind string, object metav1.Object) {
	if why := v1alpha1.Unreadable(object, ""); why != "" {
		o.Unreadable = append(o.Unreadable, UnreadableRow{kind, object.GetNamespace(), object.GetName(), why})
	}
}

// printUnreadable writes what cannot be read, what that means, and how to mend it.
func (o Overview) printUnreadable(w io.Writer) {
	for _, r := range o.Unreadable {
		name, in := r.Name, ""
		if r.Namespace != "" {
			name, in = r.Namespace+"/"+r.Name, " -n "+r.Namespace
		}
		means := map[string]string{
			v1alpha1.OffloadPolicyKind: "it governs no new pods, and those that run stay where they are",
			v1alpha1.MigrationKind:     "it pauses",
		}[r.Kind]
		means = cmp.Or(means, "it goes by the rest")
		fmt.Fprintf(w, "\n%s %s cannot be read, so %s: %s\n  → Correct it: %s\n",
			r.Kind, name, means, r.Why, o.ref().Kubectl("edit", strings.ToLower(r.Kind), r.Name+in))
	}
}
