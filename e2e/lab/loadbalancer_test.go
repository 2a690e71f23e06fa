//go:build linux

package lab

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestPlanLoadBalancer_FollowsAWS(t *testing.T) {
	var nodes []corev1.Node
	for i, group := range []string{"system", "spot"} {
		nodes = append(nodes, corev1.Node{
			ObjectMeta: metav1.ObjectMeta{Name: group, Labels: map[string]string{"group": group}},
			Status:     corev1.NodeStatus{Addresses: []corev1.NodeAddress{{Type: corev1.NodeInternalIP, Address: fmt.Sprintf("10.0.0.%d", i+1)}}},
		})
	}

	for name, row := range map[string]struct{ annotations, want string }{
		"no annotations":           {"", "UDP needs the type nlb"},
		"internal, and fails open": {"type=nlb", "public=false [10.0.0.1 10.0.0.2]"},
		"a health check":           {"type=nlb scheme=internet-facing healthcheck-port=9640", "public=true [10.0.0.1]"},
		"node labels":              {"type=nlb target-node-labels=group=spot", "public=false [10.0.0.2]"},
		"IP targets":               {"type=nlb nlb-target-type=ip", "public=false []"},
	} {
		t.Run(name, func(t *testing.T) {
			service := &corev1.Service{Spec: corev1.ServiceSpec{Ports: []corev1.ServicePort{{Protocol: corev1.ProtocolUDP, NodePort: 30000}}}}
			for _, annotation := range strings.Fields(row.annotations) {
				key, value, _ := strings.Cut(annotation, "=")
				metav1.SetMetaDataAnnotation(&service.ObjectMeta, awsAnnotation+key, value)
			}

			lb, err := planLoadBalancer(service)
			got := fmt.Sprint(err)
			if err == nil {
				targets := lb.pickTargets(nodes, func(node string, _ netip.Addr) bool { return node == "system" && lb.healthPort == 9640 })
				got = fmt.Sprintf("public=%v %v", lb.public, targets)
			}
			if got != row.want {
				t.Errorf("got %s, want %s", got, row.want)
			}
		})
	}
}

// An edit of the stages must not silently give the cloud's simulated nodes ordinary addresses.
func TestWithVPCAddresses_MatchesTheStages(t *testing.T) {
	for file, want := range map[string]string{"node-initialize": vpcNodeIP, "pod-ready": vpcPodIPs} {
		t.Run(file, func(t *testing.T) {
			stage, err := stages.ReadFile("stages/" + file + ".yaml")
			if err != nil || !strings.Contains(withVPCAddresses(string(stage)), want) {
				t.Errorf("the stage is unchanged: %v", err)
			}
		})
	}
}
