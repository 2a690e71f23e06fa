package reachability

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/utils/ptr"
)

const (
	ingressClassAnnotation = "kubernetes.io/ingress.class"

	gkeNEGAnnotation       = "cloud.google.com/neg"
	gkeNEGStatusAnnotation = "cloud.google.com/neg-status"
	gkeReadinessGate       = "cloud.google.com/load-balancer-neg-ready"
	gkeGatewayController   = "networking.gke.io/gateway"

	awsTypeAnnotation          = "service.beta.kubernetes.io/aws-load-balancer-type"
	awsNLBTargetTypeAnnotation = "service.beta.kubernetes.io/aws-load-balancer-nlb-target-type"
	awsALBTargetTypeAnnotation = "alb.ingress.kubernetes.io/target-type"
	awsReadinessGatePrefix     = "target-health.elbv2.k8s.aws/"
	awsLegacyGatePrefix        = "target-health.alb.ingress.k8s.aws/"

	azureGatewayController    = "azure/application-gateway"
	azureContainersController = "alb.networking.azure.io/alb-controller"

	loadBalancerRemedy = "the load balancer cannot reach pods in a peer: point it at node ports, or at a proxy that stays at home"
)

// service holds the fields of a Service that the check reads.
type service struct {
	name          string
	selector      labels.Selector
	ingressNEG    bool   // a GKE Ingress would use a network endpoint group. GKE sets this by default, also without an Ingress
	albTargetType string // overrides the target type of Ingresses
}

// CheckService returns a finding if a load balancer targets the pod IPs of a Service.
func (s *Snapshot) CheckService(namespace, name string) []Finding {
	if s == nil {
		return nil
	}
	via, ok := s.loadBalancers[types.NamespacedName{Namespace: namespace, Name: name}]
	if !ok {
		return nil
	}
	return []Finding{{Problem: fmt.Sprintf("%s targets the pod IPs of Service %s", via, name), Remedy: loadBalancerRemedy}}
}

func (s *Snapshot) checkLoadBalancers(pod *corev1.Pod) []Finding {
	var findings []Finding
	ingressNEG := false
	for _, svc := range s.services[pod.Namespace] {
		if svc.selector.Matches(labels.Set(pod.Labels)) {
			findings = append(findings, s.CheckService(pod.Namespace, svc.name)...)
			ingressNEG = ingressNEG || svc.ingressNEG
		}
	}

	if len(findings) > 0 {
		return findings
	}

	for _, gate := range pod.Spec.ReadinessGates {
		name := string(gate.ConditionType)
		// If a Service has GKE's annotation, its status and its Ingresses have already shown that no load balancer uses
		// it.
		if (name == gkeReadinessGate && !ingressNEG) || strings.HasPrefix(name, awsReadinessGatePrefix) ||
			strings.HasPrefix(name, awsLegacyGatePrefix) {
			return []Finding{{Problem: fmt.Sprintf("readiness gate %s shows that a load balancer targets the pod IPs", name),
				Remedy: loadBalancerRemedy + ", then restart the pods"}}
		}
	}

	return nil
}

// addLoadBalancer keeps the first load balancer of a Service: later ones are usually derived from it.
func (s *Snapshot) addLoadBalancer(namespace, service, via string) {
	key := types.NamespacedName{Namespace: namespace, Name: service}
	s.loadBalancers[key] = cmp.Or(s.loadBalancers[key], via)
}

func (s *Snapshot) addService(svc *corev1.Service) {
	if len(svc.Spec.Selector) == 0 {
		return
	}

	var neg struct {
		Ingress      bool                `json:"ingress"`
		ExposedPorts map[string]struct{} `json:"exposed_ports"`
		Groups       map[string]string   `json:"network_endpoint_groups"`
	}

	for _, key := range []string{gkeNEGAnnotation, gkeNEGStatusAnnotation} {
		_ = json.Unmarshal([]byte(svc.Annotations[key]), &neg) // GKE creates no group from a missing or invalid annotation
	}

	delete(neg.Groups, "0") // the group of a layer 4 load balancer has no port, and holds nodes
	switch {
	case len(neg.ExposedPorts)+len(neg.Groups) > 0:
		s.addLoadBalancer(svc.Namespace, svc.Name, "a GKE network endpoint group")
	case svc.Annotations[awsTypeAnnotation] == "nlb-ip",
		svc.Annotations[awsNLBTargetTypeAnnotation] == "ip" &&
			(svc.Annotations[awsTypeAnnotation] == "external" || svc.Spec.LoadBalancerClass != nil):
		s.addLoadBalancer(svc.Namespace, svc.Name, "an AWS Network Load Balancer")
	}

	s.services[svc.Namespace] = append(s.services[svc.Namespace],
		service{name: svc.Name, selector: labels.SelectorFromSet(svc.Spec.Selector),
			ingressNEG: neg.Ingress, albTargetType: svc.Annotations[awsALBTargetTypeAnnotation]})
}

// addIngress needs the Services of the namespace. controllers maps IngressClasses to their controllers.
func (s *Snapshot) addIngress(ing *networkingv1.Ingress, controllers map[string]string) {
	class := cmp.Or(ing.Annotations[ingressClassAnnotation], ptr.Deref(ing.Spec.IngressClassName, ""))
	is := func(names ...string) bool { return slices.Contains(names, cmp.Or(controllers[class], class)) }
	backends := ingressBackends(ing)
	for _, svc := range s.services[ing.Namespace] {
		switch {
		case !backends.Has(svc.name):
		case svc.ingressNEG && is("", "gce", "gce-internal", "gce-regional-external"):
			s.addLoadBalancer(ing.Namespace, svc.name, "the GKE load balancer of Ingress "+ing.Name)
		case cmp.Or(svc.albTargetType, ing.Annotations[awsALBTargetTypeAnnotation]) == "ip" &&
			is("", "alb", "ingress.k8s.aws/alb", "eks.amazonaws.com/alb"):
			s.addLoadBalancer(ing.Namespace, svc.name, "the AWS load balancer of Ingress "+ing.Name)
		case is(azureGatewayController, azureContainersController, "azure-application-gateway") || class == "azure-alb-external":
			s.addLoadBalancer(ing.Namespace, svc.name, "the Azure Application Gateway of Ingress "+ing.Name)
		}
	}
}

func ingressBackends(ing *networkingv1.Ingress) sets.Set[string] {
	names := sets.New[string]()
	add := func(backend *networkingv1.IngressBackend) {
		if backend != nil && backend.Service != nil {
			names.Insert(backend.Service.Name)
		}
	}

	add(ing.Spec.DefaultBackend)
	for _, rule := range ing.Spec.Rules {
		if rule.HTTP != nil {
			for _, path := range rule.HTTP.Paths {
				add(&path.Backend)
			}
		}
	}
	return names
}

// targetGroupBinding is a TargetGroupBinding of the AWS Load Balancer Controller or of EKS Auto Mode.
type targetGroupBinding struct {
	Metadata metav1.ObjectMeta
	Spec     struct {
		TargetType string
		ServiceRef struct{ Name string }
	}
}

func (s *Snapshot) addTargetGroupBinding(b *targetGroupBinding) {
	if b.Spec.TargetType == "ip" {
		s.addLoadBalancer(b.Metadata.Namespace, b.Spec.ServiceRef.Name, "the AWS load balancer of TargetGroupBinding "+b.Metadata.Name)
	}
}

// route is an HTTPRoute or a GRPCRoute.
type route struct {
	Kind     string
	Metadata metav1.ObjectMeta
	Spec     struct {
		Rules []struct {
			BackendRefs []struct{ Kind, Namespace, Name string }
		}
	}
	Status struct{ Parents []routeParent }
}

type routeParent struct{ ControllerName string }

func (s *Snapshot) addRoute(r *route) {
	if !slices.Contains(r.Status.Parents, routeParent{gkeGatewayController}) &&
		!slices.Contains(r.Status.Parents, routeParent{azureContainersController}) {
		return
	}

	via := "the cloud load balancer of " + objectName(r.Kind, &r.Metadata)
	for _, rule := range r.Spec.Rules {
		for _, backend := range rule.BackendRefs {
			if cmp.Or(backend.Kind, "Service") == "Service" {
				s.addLoadBalancer(cmp.Or(backend.Namespace, r.Metadata.Namespace), backend.Name, via)
			}
		}
	}
}

func objectName(kind string, meta *metav1.ObjectMeta) string {
	return kind + " " + strings.TrimPrefix(meta.Namespace+"/"+meta.Name, "/")
}
