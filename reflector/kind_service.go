package reflector

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"

	"github.com/spillway-dev/spillway/internal/informer"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// indexExternalName files the Services that are another name for something under "".
const indexExternalName = "externalName"

// indexNameserver files the Services at which the cluster's DNS answers under their addresses.
const indexNameserver = "nameserver"

// nameservers are the addresses of the cluster's own DNS: other Services that answer DNS know other names.
func nameservers(obj any) ([]string, error) {
	svc := obj.(*corev1.Service)
	if svc.Namespace != metav1.NamespaceSystem && svc.Namespace != "openshift-dns" {
		return nil, nil
	}
	dns := func(p corev1.ServicePort) bool { return p.Port == 53 && p.Protocol == corev1.ProtocolUDP }
	if !slices.ContainsFunc(svc.Spec.Ports, dns) {
		return nil, nil
	}
	return svc.Spec.ClusterIPs, nil
}

// summarizeService keeps what is read of Services that no peer gets.
func summarizeService(stub, full *corev1.Service) {
	stub.Spec.Type = full.Spec.Type
	if addresses, _ := nameservers(full); len(addresses) > 0 {
		stub.Spec.ClusterIPs, stub.Spec.Ports = full.Spec.ClusterIPs, full.Spec.Ports
	}
}

// answersDNS says whether home's own DNS answers at an address: that of such a Service, or one that every node has for itself.
func (h *Home) answersDNS(a netip.Addr) bool {
	return a.IsLinkLocalUnicast() || len(h.loops[kindService].(*typedLoop[*corev1.Service]).here.Index(indexNameserver, a.String())) > 0
}

// reasonAddressTaken is that of the Event on a Service whose address means another one at the peer.
const reasonAddressTaken = "AddressTakenAtProvider"

// grantedAddress says whether an error of the peer's API server is about something else than that address, and what the user has to know of it.
func grantedAddress(local *corev1.Service, err error) (granted bool, reason, words string) {
	if !apierrors.IsInvalid(err) || !strings.Contains(err.Error(), "clusterIP") {
		return true, "", ""
	}
	if !strings.Contains(err.Error(), "already allocated") {
		return false, "", "" // the peer has another range
	}
	return false, reasonAddressTaken, fmt.Sprintf("the address %s belongs to another Service there: pods in the peer find this one by its name only", local.Spec.ClusterIP)
}

// serviceRange is the range in which a Service's address is, as far as ranges of Services are usual. A peer that does not have one of its addresses
// has none of them.
func serviceRange(local *corev1.Service) string {
	const usual4, usual6 = 16, 108
	a, err := netip.ParseAddr(local.Spec.ClusterIP)
	if err != nil {
		return ""
	}
	bits := usual4
	if a.Is6() {
		bits = usual6
	}
	return netip.PrefixFrom(a, bits).Masked().String()
}

func (h *Home) services() objectKind[*corev1.Service] {
	return objectKind[*corev1.Service]{
		kind:     kindService,
		byItself: true,
		watch: func(c kubernetes.Interface, namespace string, tweak func(*metav1.ListOptions)) cache.ListerWatcher {
			return informer.ListWatch(c, c.CoreV1().Services(namespace), tweak)
		},
		byName: true,
		client: func(c kubernetes.Interface, namespace string) objectClient[*corev1.Service] {
			return c.CoreV1().Services(namespace)
		},
		summarize: summarizeService,
		noted:     h.serviceChanged,
		twin:      translate.Service,
		equal:     translate.ServiceEqual,
		replace:   translate.ServiceReplace,
		keep:      translate.KeepService,
		carry:     translate.KeepMarks,
		wish: &wish[*corev1.Service]{
			ask: translate.AskForAddress, granted: grantedAddress, instead: translate.LeadFromAddress, around: serviceRange,
		},
		hints: map[string]func(*corev1.Service){
			"spec.trafficDistribution": func(twin *corev1.Service) { twin.Spec.TrafficDistribution = nil },
		},
		index: cache.Indexers{indexNameserver: nameservers, indexExternalName: func(obj any) ([]string, error) {
			if obj.(*corev1.Service).Spec.Type == corev1.ServiceTypeExternalName {
				return []string{""}, nil
			}
			return nil, nil
		}},
		trim: func(o *corev1.Service) { translate.TrimMeta(&o.ObjectMeta) },
	}
}

// enqueueExternalNames looks again at the Services that may name one of another namespace: how that is called at the peer has changed.
func (p *Pair) enqueueExternalNames() {
	services := p.home.loops[kindService].(*typedLoop[*corev1.Service])
	for _, o := range services.here.Index(indexExternalName, "") {
		if services.follows(p, o) {
			p.home.queue.Add(key{p.cfg.Node, kindService, o.Namespace, o.Name})
		}
	}
}
