package tenant

import (
	"maps"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestPolicies_Credentials(t *testing.T) {
	const (
		notYours = "only an invitation may update"
		once     = "may add one request"
	)
	policies := chartPolicies(t)
	namespace := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: identityNamespace, Labels: map[string]string{v1alpha1.LabelTenant: "id-1"}}}
	type data = map[string]string

	open := data{"id": "uid-1"}
	used := data{"id": "uid-1", "request": "first"}
	request := data{"request": "key"}
	for name, row := range map[string]struct {
		account, configMap string
		before, change     data // a nil before is a create, and a nil change a delete
		want               string
	}{
		"an invitation adds its request":         {"invited", "invitation", open, request, ""},
		"an invitation replaces a request":       {"invited", "invitation", used, request, once},
		"an invitation forges the response":      {"invited", "invitation", open, data{"request": "key", "response": "x"}, "must add only"},
		"an invitation changes its ID":           {"invited", "invitation", open, data{"request": "key", "id": "x"}, once},
		"a withdrawn invitation":                 {"invited", "invitation", data{"id": "uid-1", "response": "no"}, request, once},
		"a replaced invitation":                  {"invited", "invitation", data{"id": "uid-2"}, request, once},
		"a request that is too large":            {"invited", "invitation", open, data{"request": strings.Repeat("a", 16<<10+1)}, "16 KiB"},
		"the credential requests a rotation":     {"renewal", "rotation", data{}, request, ""},
		"the credential adds another key":        {"renewal", "rotation", data{}, data{"junk": ""}, "must add only"},
		"the credential redeems an invitation":   {"renewal", "invitation", open, request, notYours},
		"a one-hour token requests a rotation":   {"consumer", "rotation", data{}, request, notYours},
		"a one-hour token creates an invitation": {"consumer", "invitation", nil, request, notYours},
		"a one-hour token deletes the rotation":  {"consumer", "rotation", data{}, nil, notYours},
		"a one-hour token changes the CA":        {"consumer", "kube-root-ca.crt", data{}, data{"ca.crt": "x"}, notYours},
		"a one-hour token exports a Service":     {"consumer", "export-shop", nil, data{"a": "b"}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			meta := metav1.ObjectMeta{Name: row.configMap, Namespace: identityNamespace}
			r := policyRequest{
				username: "system:serviceaccount:" + identityNamespace + ":" + row.account, user: user.DefaultInfo{UID: "uid-1"}, namespace: namespace,
			}
			if row.before != nil {
				r.old = &corev1.ConfigMap{ObjectMeta: meta, Data: row.before}
			}

			if row.change != nil {
				after := data{}
				maps.Copy(after, row.before)
				maps.Copy(after, row.change)
				r.object = &corev1.ConfigMap{ObjectMeta: meta, Data: after}
			}

			if got := validate(t, policies, r); (row.want == "" && got != "") || !strings.Contains(got, row.want) {
				t.Errorf("got %q, want %q", got, row.want)
			}
		})
	}
}
