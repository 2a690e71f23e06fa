//go:build linux

package lab

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strconv"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
)

const awsAnnotation = "service.beta.kubernetes.io/aws-load-balancer-"

// loadBalancer is what AWS would create for a Service.
type loadBalancer struct {
	public  bool
	targets labels.Selector // of nodes
	// The health check is an HTTP request for healthPath or, without one, a TCP connection.
	healthPort int
	healthPath string
}

// planLoadBalancer reads a Service as the controllers of AWS do. Where the built-in one and the AWS Load Balancer
// Controller differ, it follows the stricter, so that a Service that works here suits both.
func planLoadBalancer(service *corev1.Service) (loadBalancer, error) {
	annotation := func(name string) string { return service.Annotations[awsAnnotation+name] }
	lb := loadBalancer{public: annotation("scheme") == "internet-facing", healthPort: int(service.Spec.Ports[0].NodePort)}
	if slices.ContainsFunc(service.Spec.Ports, func(p corev1.ServicePort) bool { return p.Protocol != corev1.ProtocolUDP }) {
		return lb, errors.New("all ports must be UDP")
	}
	if annotation("type") != "nlb" {
		return lb, errors.New("UDP needs the type nlb")
	}

	var err error
	if lb.targets, err = labels.Parse(annotation("target-node-labels")); err != nil {
		return lb, fmt.Errorf("parse target-node-labels: %w", err)
	}
	if annotation("nlb-target-type") == "ip" {
		lb.targets = labels.Nothing() // such targets are pods, which a gateway's endpoint is not
	}

	if service.Spec.ExternalTrafficPolicy == corev1.ServiceExternalTrafficPolicyLocal {
		lb.healthPort = int(service.Spec.HealthCheckNodePort)
		lb.healthPath = "/healthz"
	}
	if port, err := strconv.Atoi(annotation("healthcheck-port")); err == nil {
		lb.healthPort = port
	}
	if annotation("healthcheck-protocol") == "HTTP" {
		lb.healthPath = cmp.Or(annotation("healthcheck-path"), lb.healthPath, "/")
	}
	return lb, nil
}

// pickTargets returns the addresses of the healthy targets. If none is healthy, it returns all, because an NLB fails open.
func (lb loadBalancer) pickTargets(nodes []corev1.Node, isHealthy func(node string, addr netip.Addr) bool) []netip.Addr {
	var all, healthy []netip.Addr
	for i := range nodes {
		node := &nodes[i]
		addr := internalIP(node)
		_, excluded := node.Labels[corev1.LabelNodeExcludeBalancers]
		if excluded || !addr.IsValid() || !lb.targets.Matches(labels.Set(node.Labels)) {
			continue
		}

		all = append(all, addr)
		if isHealthy(node.Name, addr) {
			healthy = append(healthy, addr)
		}
	}

	if len(healthy) == 0 {
		return all
	}
	return healthy
}

// internalIP returns the zero address for a node that has none.
func internalIP(node *corev1.Node) netip.Addr {
	for _, a := range node.Status.Addresses {
		if addr, err := netip.ParseAddr(a.Address); err == nil && a.Type == corev1.NodeInternalIP {
			return addr
		}
	}
	return netip.Addr{}
}
