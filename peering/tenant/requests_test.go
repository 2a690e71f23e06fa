package tenant

import (
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestApplyNamespaceLimit(t *testing.T) {
	home := func(homeName string) *corev1.Namespace {
		return &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: homeName + "-1",
			Annotations: map[string]string{v1alpha1.AnnotationOriginNamespace: homeName}}}
	}
	terminating := home("b")
	terminating.DeletionTimestamp = &metav1.Time{Time: time.Unix(1000, 0)}

	identity := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "spillway-tenant-home"}}
	needed := []string{"a", "b", "c", "d", "e", "f"}
	for name, row := range map[string]struct {
		have          []*corev1.Namespace
		limit         int32
		allowed, over string
		message       string
	}{
		"terminating ones beyond the limit": {[]*corev1.Namespace{terminating, terminating, terminating}, 2, "a",
			"b c d e f", "it may have 2"},
		"all within the limit": {nil, 6, "a b c d e f", "", ""},
		"the first ones": {[]*corev1.Namespace{identity}, 1, "a", "b c d e f",
			"does not get b, c, d and 2 more: it may have 1 namespaces"},
		"existing ones come first": {[]*corev1.Namespace{home("e"), home("f"), terminating}, 3, "a e f",
			"b c d", "does not get b, c, d: it may have 3"},
		"more exist than the limit": {[]*corev1.Namespace{home("d"), home("e"), home("f")}, 1, "d e f", "a b c",
			"does not get a, b, c"},
	} {
		t.Run(name, func(t *testing.T) {
			allowed, over := applyNamespaceLimit(needed, row.have, row.limit)
			if !slices.Equal(allowed, strings.Fields(row.allowed)) || !slices.Equal(over, strings.Fields(row.over)) {
				t.Errorf("allowed %v, over the limit %v", allowed, over)
			}
			if message := OverLimitSuffix(over, &row.limit); !strings.Contains(message, row.message) ||
				(message == "") != (len(over) == 0) {
				t.Errorf("message %q", message)
			}
		})
	}
}

func TestNamespaceLimit(t *testing.T) {
	for name, row := range map[string]struct {
		share    *int32
		previous *v1alpha1.Tenant
		want     int32
	}{
		"a new tenant":                      {nil, nil, 1000},
		"a new tenant, later":               {nil, &v1alpha1.Tenant{MaxNamespaces: 1000}, 1000},
		"one from before an upgrade":        {nil, &v1alpha1.Tenant{}, 4000},
		"one from before an upgrade, later": {nil, &v1alpha1.Tenant{MaxNamespaces: 4000}, 4000},
		"the share has a limit":             {ptr.To[int32](2), nil, 2},
		"the limit is removed":              {nil, &v1alpha1.Tenant{MaxNamespaces: 2}, 1000},
		"more than the status can list":     {ptr.To[int32](100_000), nil, 4000},
	} {
		t.Run(name, func(t *testing.T) {
			if got := namespaceLimit(row.share, row.previous); got != row.want {
				t.Errorf("%s: %d, want %d", name, got, row.want)
			}
		})
	}
}
