package objects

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

	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/reflector/internal/copier"
	"github.com/spillway-dev/spillway/reflector/internal/core"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// indexExternalName indexes, under "", the Services of type ExternalName.
const indexExternalName = "externalName"

// indexNameserver indexes the cluster's DNS Services by cluster IP.
const indexNameserver = "nameserver"

// nameserverIndex returns the cluster IPs of the cluster's own DNS Service. Other Services on port 53 serve other
// zones.
func nameserverIndex(obj any) ([]string, error) {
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

// summarizeService keeps the fields that are read even if no peer gets the Service.
func summarizeService(stub, full *corev1.Service) {
	stub.Spec.Type = full.Spec.Type
	if addresses, _ := nameserverIndex(full); len(addresses) > 0 {
		stub.Spec.ClusterIPs = full.Spec.ClusterIPs
		stub.Spec.Ports = full.Spec.Ports
	}
}

// isHomeNameserver reports whether an address is that of home's DNS Service, or a link-local one as NodeLocal DNSCache
// uses.
func (c *Controller) isHomeNameserver(a netip.Addr) bool {
	return a.IsLinkLocalUnicast() || len(c.services.Local.Index(indexNameserver, a.String())) > 0
}

// ReasonAddressTaken is the Event reason for a Service whose cluster IP belongs to another Service at the peer.
const ReasonAddressTaken = "AddressTakenAtProvider"

// checkClusterIPError reports whether err is unrelated to the requested cluster IP. If the IP is taken, it also returns
// an Event for the user.
func checkClusterIPError(local *corev1.Service, err error) (unrelated bool, reason, message string) {
	if !apierrors.IsInvalid(err) || !strings.Contains(err.Error(), "clusterIP") {
		return true, "", ""
	}
	if !strings.Contains(err.Error(), "already allocated") {
		return false, "", "" // the peer has another Service CIDR
	}
	return false, ReasonAddressTaken, fmt.Sprintf("the address %s belongs to another Service there: pods in the peer find this one by its name only",
		local.Spec.ClusterIP)
}

// guessServiceCIDR returns the CIDR of the usual size around a Service's cluster IP. A peer that rejects one IP of it
// as out of range is assumed to reject all.
func guessServiceCIDR(local *corev1.Service) string {
	const (
		bitsIPv4 = 16
		bitsIPv6 = 108
	)

	a, err := netip.ParseAddr(local.Spec.ClusterIP)
	if err != nil {
		return ""
	}

	bits := bitsIPv4
	if a.Is6() {
		bits = bitsIPv6
	}
	return netip.PrefixFrom(a, bits).Masked().String()
}

func (c *Controller) serviceConfig() copier.Config[*corev1.Service] {
	return copier.Config[*corev1.Service]{
		Kind:    core.KindService,
		CopyAll: true,
		ListWatch: func(c kubernetes.Interface, namespace string, tweak func(*metav1.ListOptions)) cache.ListerWatcher {
			return informer.ListWatch(c, c.CoreV1().Services(namespace), tweak)
		},
		FixedName: true,
		Client: func(c kubernetes.Interface, namespace string) copier.ObjectClient[*corev1.Service] {
			return c.CoreV1().Services(namespace)
		},
		Summarize:     summarizeService,
		OnChange:      c.onServiceChange,
		Translate:     translate.Service,
		Equal:         translate.ServiceEqual,
		NeedsRecreate: translate.ServiceReplace,
		KeepAssigned:  translate.KeepService,
		CarryOver:     translate.KeepOriginAddress,
		Preference: &copier.Preference[*corev1.Service]{
			Apply: translate.RequestHomeClusterIP, CheckError: checkClusterIPError, Fallback: translate.SetOriginAddress,
			Scope: guessServiceCIDR,
		},
		OptionalFields: map[string]func(*corev1.Service){
			"spec.trafficDistribution": func(twin *corev1.Service) { twin.Spec.TrafficDistribution = nil },
		},
		Indexers: cache.Indexers{indexNameserver: nameserverIndex, indexExternalName: func(obj any) ([]string, error) {
			if obj.(*corev1.Service).Spec.Type == corev1.ServiceTypeExternalName {
				return []string{""}, nil
			}
			return nil, nil
		}},
		TrimCopy: func(o *corev1.Service) { translate.TrimMeta(&o.ObjectMeta) },
	}
}

// enqueueExternalNames enqueues the ExternalName Services after the tenant namespaces have changed. They may point at a
// Service in another namespace.
func (c *Controller) enqueueExternalNames(p *core.Pair) {
	for _, o := range c.services.Local.Index(indexExternalName, "") {
		if c.services.IsRelevant(p, o) {
			p.Home.Queue.Add(p.KeyFor(core.KindService, o.Namespace, o.Name))
		}
	}
}
