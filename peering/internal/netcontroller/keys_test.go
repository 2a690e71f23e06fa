package netcontroller

import (
	"testing"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/peering/peeringtest"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestGatewayAnnotationPatch(t *testing.T) {
	const (
		gateways = v1alpha1.AnnotationGateways
		readers  = v1alpha1.AnnotationKeyReaders
	)
	two := []*corev1.Node{peeringtest.NetNode("a", nil), peeringtest.NetNode("b", nil)}
	for name, row := range map[string]struct {
		annotations map[string]string
		gateways    []*corev1.Node
		secret      string
		want        map[string]any
	}{
		"new":             {nil, two, v1alpha1.GatewaySecret, map[string]any{gateways: "a,b"}},
		"unchanged":       {map[string]string{gateways: "a,b", "else": "x"}, two, v1alpha1.GatewaySecret, nil},
		"gateway removed": {map[string]string{gateways: "a,b"}, two[:1], v1alpha1.GatewaySecret, map[string]any{gateways: "a"}},
		"none":            {map[string]string{gateways: "a"}, nil, v1alpha1.GatewaySecret, map[string]any{gateways: ""}},
		"legacy keys": {map[string]string{gateways: "a,b"}, two, v1alpha1.TunnelSecret,
			map[string]any{readers: v1alpha1.KeyReadersNodes}},
		"legacy keys, annotated": {map[string]string{gateways: "a,b", readers: v1alpha1.KeyReadersNodes}, two, v1alpha1.TunnelSecret, nil},
		"legacy keys, rotated": {map[string]string{gateways: "a,b", readers: v1alpha1.KeyReadersNodes}, two,
			v1alpha1.GatewaySecret, map[string]any{readers: nil}},
	} {
		t.Run(name, func(t *testing.T) {
			got := gatewayAnnotationPatch(row.annotations, row.gateways, row.secret)
			if len(got) == 0 {
				got = nil
			}
			if diff := cmp.Diff(row.want, got); diff != "" {
				t.Errorf("change (-want +got):\n%s", diff)
			}
		})
	}
}
