package tenant

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// The identity namespace does not count, but requested and retained namespaces do.
func TestHasSoleNamespace(t *testing.T) {
	home := func(homeName string) *corev1.Namespace {
		return &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: homeName + "-1",
			Annotations: map[string]string{v1alpha1.AnnotationOriginNamespace: homeName}}}
	}
	identity := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "spillway-tenant-home"}}
	for name, row := range map[string]struct {
		wanted []string
		have   []*corev1.Namespace
		want   bool
	}{
		"a new tenant":              {nil, nil, true},
		"its first":                 {[]string{"shop"}, []*corev1.Namespace{identity}, true},
		"its only one":              {[]string{"shop"}, []*corev1.Namespace{identity, home("shop")}, true},
		"a second is requested":     {[]string{"bank", "shop"}, []*corev1.Namespace{home("shop")}, false},
		"one is retained for a PVC": {[]string{"bank"}, []*corev1.Namespace{home("shop"), home("bank")}, false},
		"its only one is retained":  {nil, []*corev1.Namespace{home("shop")}, true},
	} {
		t.Run(name, func(t *testing.T) {
			if got := hasSoleNamespace(row.wanted, row.have); got != row.want {
				t.Errorf("%s: sole %t, want %t", name, got, row.want)
			}
		})
	}
}
