package clusterset

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	derivedPrefix = "derived-"
	hostsSuffix   = "-hosts"
)

// hash returns 16 hex digits, few enough for use in any name.
func hash(parts ...string) string {
	sum := sha256.Sum256([]byte(strings.Join(parts, "\x00")))
	return hex.EncodeToString(sum[:8])
}

// ServiceName returns the name of the derived Service, which provides an import's IPs. It is a hash, because the
// import's name may already have the maximum length.
func ServiceName(name string) string { return derivedPrefix + hash(name) }

// IsDerived reports whether the EndpointSlices of an import may have this name in their label kubernetes.io/service-name.
func IsDerived(service string) bool {
	sum, ok := strings.CutPrefix(strings.TrimSuffix(service, hostsSuffix), derivedPrefix)
	_, err := hex.DecodeString(sum)
	return ok && err == nil && len(sum) == len(hash())
}

// HostName returns a pod's hostname in the derived Service of a headless import. Pods of different clusters may have
// the same hostname, so it includes the cluster.
func HostName(host, cluster string) string { return hash(host, cluster) }

// labels returns the labels of the objects that are created for an import.
func (i Import) labels() map[string]string {
	return map[string]string{mcs.LabelServiceName: i.Name, v1alpha1.LabelExchange: v1alpha1.ExchangeImport}
}

// ServiceImport builds the ServiceImport. ips are the cluster IPs of the derived Service, if it has any yet.
func (i Import) ServiceImport(ips []string) *mcs.ServiceImport {
	labels := maps.Clone(i.Labels)
	if labels == nil {
		labels = map[string]string{}
	}
	labels[v1alpha1.LabelExchange] = v1alpha1.ExchangeImport
	out := &mcs.ServiceImport{
		ObjectMeta: metav1.ObjectMeta{Namespace: i.Namespace, Name: i.Name, Labels: labels, Annotations: i.Annotations}, Spec: i.Spec,
	}
	out.Spec.IPs = ips
	return out
}

func ownerReferences(owner *mcs.ServiceImport) []metav1.OwnerReference {
	return []metav1.OwnerReference{{APIVersion: mcs.GroupVersion.String(), Kind: mcs.ServiceImportKindName,
		Name: owner.Name, UID: owner.UID}}
}

// Service builds the derived Service, whose cluster IP kube-proxy routes to the import's endpoints. A headless import
// has one too, for DNS servers that do not support ServiceImports. CoreDNS also returns its name in reverse lookups,
// which the agents hide only from offloaded pods.
func (i Import) Service(owner *mcs.ServiceImport) *corev1.Service {
	out := &corev1.Service{
		ObjectMeta: metav1.ObjectMeta{Namespace: i.Namespace, Name: ServiceName(i.Name), Labels: i.labels(),
			OwnerReferences: ownerReferences(owner)},
		Spec: corev1.ServiceSpec{
			Type: corev1.ServiceTypeClusterIP, SessionAffinity: cmp.Or(i.Spec.SessionAffinity, corev1.ServiceAffinityNone),
			SessionAffinityConfig: i.Spec.SessionAffinityConfig, InternalTrafficPolicy: i.Spec.InternalTrafficPolicy,
		},
	}

	policy := corev1.IPFamilyPolicyPreferDualStack
	if len(i.Spec.IPFamilies) == 1 {
		policy = corev1.IPFamilyPolicySingleStack
		out.Spec.IPFamilies = i.Spec.IPFamilies
	}

	out.Spec.IPFamilyPolicy = &policy
	if i.Spec.Type == mcs.Headless {
		out.Spec.ClusterIP = corev1.ClusterIPNone
		out.Spec.InternalTrafficPolicy = nil
		out.Spec.SessionAffinity = corev1.ServiceAffinityNone
		out.Spec.SessionAffinityConfig = nil
	}

	for _, p := range i.Spec.Ports {
		out.Spec.Ports = append(out.Spec.Ports,
			corev1.ServicePort{Name: p.Name, Protocol: p.Protocol, AppProtocol: p.AppProtocol, Port: p.Port})
	}
	return out
}

// EndpointSlices builds the EndpointSlices of an import. Each has the endpoints of one cluster. The slices of this
// cluster, own, are annotated with exportedTo, the peers that may connect to them.
func (i Import) EndpointSlices(owner *mcs.ServiceImport, own, exportedTo string) []*discoveryv1.EndpointSlice {
	hints := topologyHints{zones: i.Spec.TrafficDistribution != nil}
	var out []*discoveryv1.EndpointSlice
	for _, s := range i.Slices {
		if len(s.Endpoints) == 0 {
			continue
		}

		labels := i.labels()
		labels[mcs.LabelSourceCluster] = s.Cluster
		labels[discoveryv1.LabelManagedBy] = v1alpha1.ManagedByExchange
		if i.Spec.Type == mcs.Headless {
			// No Service has this name. CoreDNS builds a PTR record from the label, and without it fails every reverse
			// lookup of these pods.
			labels[discoveryv1.LabelServiceName] = ServiceName(i.Name) + hostsSuffix
			labels[corev1.IsHeadlessService] = ""
			labels[v1alpha1.LabelHostnamesOf] = s.Cluster
		} else {
			labels[discoveryv1.LabelServiceName] = ServiceName(i.Name)
		}

		slice := &discoveryv1.EndpointSlice{
			ObjectMeta: metav1.ObjectMeta{
				Namespace: i.Namespace, Name: ServiceName(i.Name) + "-" + hash(s.Cluster, s.Name), Labels: labels,
				OwnerReferences: ownerReferences(owner),
			},
			AddressType: s.AddressType, Ports: s.Ports, Endpoints: hints.apply(s.Endpoints, s.Cluster),
		}

		slice.Annotations = map[string]string{v1alpha1.AnnotationExchanged: s.Name}
		if s.Cluster == own && exportedTo != "" {
			slice.Annotations[v1alpha1.AnnotationExportedTo] = exportedTo
		}

		out = append(out, slice)
		if i.Spec.Type != mcs.Headless {
			continue
		}

		setHostnames(slice.Endpoints, s.Origins)
		named := i.hostnameSlice(slice, s)
		if s.Cluster == own && i.Types[own] == mcs.ClusterSetIP {
			metav1.SetMetaDataAnnotation(&slice.ObjectMeta, v1alpha1.AnnotationExportedType, string(mcs.ClusterSetIP))
			metav1.SetMetaDataAnnotation(&named.ObjectMeta, v1alpha1.AnnotationExportedType, string(mcs.ClusterSetIP))
		}
		out = append(out, named)
	}

	slices.SortFunc(out, func(a, b *discoveryv1.EndpointSlice) int { return strings.Compare(a.Name, b.Name) })
	return out
}

// setHostnames names the endpoints without a hostname after their address in the exporting cluster, so that they have
// the same DNS name in every cluster. SRV records point to these names.
func setHostnames(endpoints []discoveryv1.Endpoint, origins map[string]string) {
	for n := range endpoints {
		if e := &endpoints[n]; ptr.Deref(e.Hostname, "") == "" {
			address := cmp.Or(origins[e.Addresses[0]], e.Addresses[0])
			if strings.HasPrefix(address, ":") { // a DNS label neither starts nor ends with a dash
				address = "0" + address
			}
			if strings.HasSuffix(address, ":") {
				address += "0"
			}
			e.Hostname = ptr.To(strings.NewReplacer(".", "-", ":", "-").Replace(address))
		}
	}
}

// hostnameSlice copies a slice of a headless import for the derived Service, with hostnames that are unique across
// clusters. The copy lacks the MCS labels, so MCS clients do not see the endpoints twice.
func (i Import) hostnameSlice(slice *discoveryv1.EndpointSlice, from ClusterSlice) *discoveryv1.EndpointSlice {
	out := &discoveryv1.EndpointSlice{
		ObjectMeta: metav1.ObjectMeta{
			Namespace: slice.Namespace, Name: slice.Name + "-named", OwnerReferences: slice.OwnerReferences,
			Labels: map[string]string{
				discoveryv1.LabelServiceName: ServiceName(i.Name), discoveryv1.LabelManagedBy: v1alpha1.ManagedByExchange,
				v1alpha1.LabelExchange: v1alpha1.ExchangeImport, corev1.IsHeadlessService: "",
			},
		},
		AddressType: slice.AddressType, Ports: slice.Ports, Endpoints: slices.Clone(slice.Endpoints),
	}

	for n := range out.Endpoints {
		e := &out.Endpoints[n]
		e.Hostname = ptr.To(HostName(*e.Hostname, from.Cluster))
	}
	return out
}
