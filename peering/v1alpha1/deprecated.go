package v1alpha1

import "net/netip"

// Deprecated: Use NamespaceRequest.
func NamespaceWish(remote *RemoteNamespace) string { return NamespaceRequest(remote) }

// Deprecated: Use CIDRs.
func (r NodeRoutes) Ranges() []netip.Prefix { return r.CIDRs() }

// Deprecated: Use IsNonRoutable.
func Nowhere(a netip.Addr) bool { return IsNonRoutable(a) }

// Deprecated: Use RequestedNamespace.
func WishedNamespace(local, request string) string { return RequestedNamespace(local, request) }

// Deprecated: Use Matcher.
func (c *WorkloadChoice) Means() (func(name WorkloadName, ls map[string]string) bool, error) {
	return c.Matcher()
}
