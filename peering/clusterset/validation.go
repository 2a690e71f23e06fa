package clusterset

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/api/validate/content"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/utils/ptr"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"
)

// MaxEndpoints limits the endpoints of an export, which must fit into one ConfigMap.
const MaxEndpoints = 5000

// maxPorts is the API's limit for an EndpointSlice.
const maxPorts = 100

// maxAffinitySeconds is the API's limit for the session affinity timeout.
const maxAffinitySeconds = 86400

// maxAnnotationBytes limits the exported annotations to half of what an object can hold.
const maxAnnotationBytes = 128 << 10

// maxEndpointsPerSlice is the API's limit for an EndpointSlice.
const maxEndpointsPerSlice = 1000

// maxAddresses is the API's limit for an endpoint.
const maxAddresses = 100

// ErrInvalidExport means that an export does not describe a valid Service.
var ErrInvalidExport = errors.New("invalid export")

// Validate returns an ErrInvalidExport if the API server would reject the objects built from an export. Exports are
// merged, so an invalid one would otherwise block the exports of other clusters.
func Validate(e Export) error {
	switch {
	case len(validation.IsDNS1123Label(e.Namespace)) > 0:
		return invalidExportf("namespace %q", e.Namespace)
	case len(validation.IsDNS1123Label(e.Name)) > 0:
		return invalidExportf("name %q", e.Name)
	case e.Created.IsZero():
		return invalidExportf("no creation time")
	case e.Type != mcs.ClusterSetIP && e.Type != mcs.Headless:
		return invalidExportf("type %q", e.Type)
	case e.SessionAffinity != "" && e.SessionAffinity != corev1.ServiceAffinityNone && e.SessionAffinity != corev1.ServiceAffinityClientIP:
		return invalidExportf("session affinity %q", e.SessionAffinity)
	case e.Type == mcs.ClusterSetIP && len(e.Ports) == 0:
		return invalidExportf("no ports")
	case len(e.Ports) > maxPorts:
		return invalidExportf("%d ports", len(e.Ports))
	}

	if err := validateRouting(e); err != nil {
		return err
	}

	for i, p := range e.Ports {
		if err := validatePort(p, e.Ports[:i]); err != nil {
			return err
		}
	}

	if err := validateMetadata(e); err != nil {
		return err
	}

	for _, family := range e.IPFamilies {
		if family != corev1.IPv4Protocol && family != corev1.IPv6Protocol {
			return invalidExportf("IP family %q", family)
		}
	}
	return validateSlices(e.Slices)
}

// validateRouting checks the session affinity timeout and the internal traffic policy.
func validateRouting(e Export) error {
	if c := e.SessionAffinityConfig; c != nil && c.ClientIP != nil && c.ClientIP.TimeoutSeconds != nil {
		if t := *c.ClientIP.TimeoutSeconds; t <= 0 || t > maxAffinitySeconds {
			return invalidExportf("session affinity timeout of %d s", t)
		}
	}
	if p := e.InternalTrafficPolicy; p != nil && *p != corev1.ServiceInternalTrafficPolicyCluster &&
		*p != corev1.ServiceInternalTrafficPolicyLocal {
		return invalidExportf("internal traffic policy %q", *p)
	}
	return nil
}

// validateMetadata checks the labels and annotations of an export.
func validateMetadata(e Export) error {
	for key, value := range e.Labels {
		if len(content.IsLabelKey(key)) > 0 || len(content.IsLabelValue(value)) > 0 {
			return invalidExportf("label %q", key)
		}
	}

	size := 0
	for key, value := range e.Annotations {
		size += len(key) + len(value)
		if size > maxAnnotationBytes || len(content.IsLabelKey(strings.ToLower(key))) > 0 {
			return invalidExportf("annotation %q", key)
		}
	}
	return nil
}

func invalidExportf(format string, args ...any) error {
	return fmt.Errorf("%w: "+format, append([]any{ErrInvalidExport}, args...)...)
}

func validatePort(p mcs.ServicePort, before []mcs.ServicePort) error {
	switch {
	case !isValidProtocol(p.Protocol) || len(validation.IsValidPortNum(int(p.Port))) > 0:
		return fmt.Errorf("%w: port %d/%s", ErrInvalidExport, p.Port, p.Protocol)
	case p.Name != "" && len(validation.IsDNS1123Label(p.Name)) > 0:
		return fmt.Errorf("%w: port name %q", ErrInvalidExport, p.Name)
	case p.AppProtocol != nil && len(content.IsLabelKey(*p.AppProtocol)) > 0:
		return fmt.Errorf("%w: application protocol %q", ErrInvalidExport, *p.AppProtocol)
	case slices.ContainsFunc(before, func(o mcs.ServicePort) bool { return o.Name == p.Name || sameNumber(o, p) }):
		return fmt.Errorf("%w: duplicate port %d/%s", ErrInvalidExport, p.Port, p.Protocol)
	}

	return nil
}

func isValidProtocol(p corev1.Protocol) bool {
	return p == corev1.ProtocolTCP || p == corev1.ProtocolUDP || p == corev1.ProtocolSCTP
}

func validateSlices(all []Slice) error {
	count := 0
	names := sets.New[string]()
	for _, s := range all {
		if err := validateSliceHeader(s, names); err != nil {
			return err
		}
		names.Insert(s.Name)

		count += len(s.Endpoints)
		if count > MaxEndpoints || len(s.Endpoints) > maxEndpointsPerSlice {
			return fmt.Errorf("%w: more than %d endpoints, or more than %d in one EndpointSlice", ErrInvalidExport,
				MaxEndpoints, maxEndpointsPerSlice)
		}
		for _, e := range s.Endpoints {
			if err := validateEndpoint(e, s.AddressType); err != nil {
				return err
			}
		}
		if err := validateSlicePorts(s); err != nil {
			return err
		}
	}
	return nil
}

// validateSliceHeader checks the address type and the name of a slice. names has those of the earlier slices.
func validateSliceHeader(s Slice, names sets.Set[string]) error {
	if s.AddressType != discoveryv1.AddressTypeIPv4 && s.AddressType != discoveryv1.AddressTypeIPv6 {
		return fmt.Errorf("%w: addresses of type %q", ErrInvalidExport, s.AddressType)
	}
	if len(validation.IsDNS1123Subdomain(s.Name)) > 0 {
		return fmt.Errorf("%w: an EndpointSlice named %q", ErrInvalidExport, s.Name)
	}
	if names.Has(s.Name) {
		return fmt.Errorf("%w: two EndpointSlices named %q", ErrInvalidExport, s.Name)
	}
	return nil
}

func validateSlicePorts(s Slice) error {
	names := sets.New[string]()
	for _, p := range s.Ports {
		name := ptr.Deref(p.Name, "")
		badNumber := p.Port != nil && len(validation.IsValidPortNum(int(*p.Port))) > 0
		badProtocol := p.Protocol != nil && !isValidProtocol(*p.Protocol)
		badAppProtocol := p.AppProtocol != nil && len(content.IsLabelKey(*p.AppProtocol)) > 0
		if badNumber || badProtocol || badAppProtocol || names.Has(name) {
			return fmt.Errorf("%w: port %q of an endpoint", ErrInvalidExport, name)
		}
		names.Insert(name)
	}

	return nil
}

func validateEndpoint(e discoveryv1.Endpoint, addressType discoveryv1.AddressType) error {
	if e.Hostname != nil && len(validation.IsDNS1123Label(*e.Hostname)) > 0 {
		return fmt.Errorf("%w: host name %q", ErrInvalidExport, *e.Hostname)
	}
	if e.Zone != nil && len(content.IsLabelValue(*e.Zone)) > 0 {
		return fmt.Errorf("%w: zone %q", ErrInvalidExport, *e.Zone)
	}
	if len(e.Addresses) == 0 || len(e.Addresses) > maxAddresses {
		return fmt.Errorf("%w: an endpoint with %d addresses", ErrInvalidExport, len(e.Addresses))
	}

	for _, text := range e.Addresses {
		if a, err := netip.ParseAddr(text); err != nil || a.Is4In6() || a.Zone() != "" ||
			a.Is4() != (addressType == discoveryv1.AddressTypeIPv4) {
			return fmt.Errorf("%w: address %q of type %s", ErrInvalidExport, text, addressType)
		}
	}
	return nil
}
