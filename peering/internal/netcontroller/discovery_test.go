package netcontroller

import (
	"fmt"
	"testing"

	"github.com/google/go-cmp/cmp"
	coordinationv1 "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestRoutesOf(t *testing.T) {
	lease := func(text string) *coordinationv1.Lease {
		return &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Annotations: map[string]string{v1alpha1.AnnotationRoutes: text}}}
	}
	known := lease(`{"172.17.0.0/16":{"node":"a","seen":"2026-01-02T15:04:05Z"},"10.0.0.0/8":{"node":"b","seen":"2026-01-02T15:04:05Z"},"x":{}}`)
	if diff := cmp.Diff("[10.0.0.0/8 172.17.0.0/16]", fmt.Sprint(routesOf(known))); diff != "" {
		t.Errorf("routes (-want +got):\n%s", diff)
	}
	if !sameRoutes(nil, lease("{")) || sameRoutes(known, nil) {
		t.Error("sameRoutes must ignore invalid JSON and detect removed routes")
	}
}
