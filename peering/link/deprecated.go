package link

import "github.com/spillway-dev/spillway/peering/v1alpha1"

// Deprecated: Use IsAccessDenied.
func Barred(err error) bool { return IsAccessDenied(err) }

// Deprecated: Use GrantedNamespaces.
func GivenBy(remote *v1alpha1.Peering) []v1alpha1.TenantNamespace { return GrantedNamespaces(remote) }

// Deprecated: Use PublishNetwork.
func (l *Link) Hand(network *v1alpha1.ClusterNetwork) { l.PublishNetwork(network) }

// Deprecated: Use SetTunnelAddress.
func (l *Link) Through(address string) { l.SetTunnelAddress(address) }

// Deprecated: Use RequestAsync.
func (l *Link) Want(wanted map[string]string, granted []v1alpha1.TenantNamespace) {
	l.RequestAsync(wanted, granted)
}
