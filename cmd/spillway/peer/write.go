package peer

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	applycorev1 "k8s.io/client-go/applyconfigurations/core/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	tokenKey = "token" // of the credential, in the provider's Secret and in the consumer's
)

// secretName returns the name of the Secret that holds a Peering's credential.
func secretName(peering string) string { return "peering-" + peering }

// desiredProviderPeering returns the sharing part of the provider's Peering.
func (p *peerRun) desiredProviderPeering(consumerID string) *v1alpha1.Peering {
	return newPeering(p.consumerName, v1alpha1.PeeringSpec{
		ClusterID: consumerID, Share: p.plan.share,
		Tunnel:   desiredTunnel(p.providerPeering, p.tunnel, p.options.remoteEndpoints),
		Services: desiredServices(p.providerPeering, p.options.services),
	})
}

// writeShare writes the provider's Peering.
func (p *peerRun) writeShare(ctx context.Context) (string, error) {
	want := p.desiredProviderPeering(p.consumer.ID)
	markNetworkPending(want, p.providerPeering)
	return p.applyShare(ctx, want)
}

func (p *peerRun) applyShare(ctx context.Context, want *v1alpha1.Peering) (string, error) {
	if isShareUpToDate(p.providerPeering, want) {
		return console.Unchanged, nil
	}
	result := console.WriteResult(p.providerPeering != nil)
	got, err := p.apply(ctx, p.provider, peerings.ManagerShare, want)
	if err != nil {
		return "", err
	}
	p.providerPeering = got
	return result, nil
}

// desiredAPI returns the consumer's spec.api, according to the provider's kubeconfig.
func (p *peerRun) desiredAPI(ctx context.Context) *v1alpha1.APIEndpoint {
	server := desiredServer(p.consumerPeering, p.options, p.provider.Server)
	api := &v1alpha1.APIEndpoint{
		Server:          server,
		CABundle:        p.caBundleFor(ctx, server),
		TLSServerName:   desiredTLSServerName(p.consumerPeering, server, p.provider),
		SecretName:      secretName(p.name),
		TenantNamespace: v1alpha1.TenantNamespacePrefix + p.consumerName,
		PeeringName:     p.consumerName,
		Via:             desiredVia(p.consumerPeering, p.tunnel, p.options.via),
	}

	if tenant, ready := peerings.TenantOf(p.providerPeering); ready {
		api.TenantNamespace = tenant.Namespace
	}
	if p.consumerPeering != nil && p.consumerPeering.Spec.API != nil {
		api.RotateAfterDays = p.consumerPeering.Spec.API.RotateAfterDays
	}
	return api
}

// desiredConsumerPeering returns the borrowing part of the consumer's Peering.
func (p *peerRun) desiredConsumerPeering(providerID string, api *v1alpha1.APIEndpoint, borrow *v1alpha1.Borrow) *v1alpha1.Peering {
	return newPeering(p.name, v1alpha1.PeeringSpec{
		ClusterID: providerID, API: api, Borrow: borrow,
		Tunnel:   desiredTunnel(p.consumerPeering, p.tunnel, p.options.endpoints),
		Services: desiredServices(p.consumerPeering, p.options.services),
	})
}

// writeBorrow writes the consumer's Peering.
func (p *peerRun) writeBorrow(ctx context.Context) (string, error) {
	want := p.desiredConsumerPeering(p.provider.ID, p.desiredAPI(ctx), p.plan.borrow)
	markNetworkPending(want, p.consumerPeering)
	return p.applyBorrow(ctx, want)
}

func (p *peerRun) applyBorrow(ctx context.Context, want *v1alpha1.Peering) (string, error) {
	if isBorrowUpToDate(p.consumerPeering, want) {
		return console.Unchanged, nil
	}
	result := console.WriteResult(p.consumerPeering != nil)
	got, err := p.apply(ctx, p.consumer, peerings.ManagerBorrow, want)
	if err != nil {
		return "", p.explainUnknownField(err)
	}
	p.consumerPeering = got
	return result, p.removeHomeLists(ctx, want.Spec.Borrow)
}

// caBundleFor returns the CAs with which the consumer verifies the provider's API server at server. At an address other
// than the kubeconfig's, for example behind a login proxy, the certificate may be signed by the cluster's own CA from
// kube-root-ca.crt.
func (p *peerRun) caBundleFor(ctx context.Context, server string) []byte {
	if server == p.provider.Server {
		return p.provider.CABundle
	}
	clusterCA, err := p.provider.Kube.CoreV1().ConfigMaps(metav1.NamespaceSystem).Get(ctx, "kube-root-ca.crt", metav1.GetOptions{})
	if err != nil { // the user may lack the permission; the kubeconfig's CA is usually the same
		return p.provider.CABundle
	}
	return mergeCABundles(p.provider.CABundle, []byte(clusterCA.Data["ca.crt"]), p.provider.LoginProxyReason != "")
}

// mergeCABundles appends the cluster's CA to the kubeconfig's bundle. An empty bundle means the system roots, and stays
// empty unless the kubeconfig points at a login proxy.
func mergeCABundles(kubeconfig, clusterCA []byte, proxied bool) []byte {
	if bytes.Contains(kubeconfig, bytes.TrimSpace(clusterCA)) || (len(kubeconfig) == 0 && !proxied) {
		return kubeconfig
	}
	if len(kubeconfig) == 0 {
		return clusterCA
	}
	return slices.Concat(bytes.TrimSpace(kubeconfig), []byte("\n"), bytes.TrimSpace(clusterCA), []byte("\n"))
}

// writeCredential writes the consumer's Secret. The controller deletes it with the Peering. The
// namespace exists, because the controller's Lease was found in it.
func (p *peerRun) writeCredential(ctx context.Context) (string, error) {
	want := desiredSecret(p.consumerPeering, p.token)
	if isSecretUpToDate(p.secret, want) {
		return console.Unchanged, nil
	}

	config := applycorev1.Secret(want.Name, want.Namespace).WithLabels(want.Labels).WithAnnotations(want.Annotations).
		WithData(want.Data).WithType(want.Type)
	_, err := p.consumer.Kube.CoreV1().Secrets(want.Namespace).Apply(ctx, config,
		metav1.ApplyOptions{FieldManager: peerings.ManagerBorrow, Force: true})
	if err != nil {
		return "", cluster.WrapError(p.consumer, fmt.Sprintf("write Secret %s/%s", want.Namespace, want.Name), err)
	}

	p.steps.Changed = true
	return fmt.Sprintf("Secret %s/%s %s", want.Namespace, want.Name, console.WriteResult(p.secret != nil)), nil
}

func desiredSecret(peering *v1alpha1.Peering, token []byte) *corev1.Secret {
	return &corev1.Secret{
		ObjectMeta: metav1.ObjectMeta{
			Name:        secretName(peering.Name),
			Namespace:   v1alpha1.SystemNamespace,
			Labels:      map[string]string{cluster.LabelManagedBy: cluster.ManagedBy},
			Annotations: map[string]string{v1alpha1.AnnotationPeering: peering.Name},
		},
		Type: corev1.SecretTypeOpaque,
		Data: map[string][]byte{tokenKey: token},
	}
}

// apply writes the part of a Peering that manager owns.
func (p *peerRun) apply(ctx context.Context, c *cluster.Cluster, manager string, want *v1alpha1.Peering) (*v1alpha1.Peering, error) {
	data, err := encodePeering(want)
	if err != nil {
		return nil, fmt.Errorf("encode Peering %s: %w", want.Name, err)
	}

	// Fields without a flag were copied from the existing object, so forcing ownership changes only what the user asked
	// to change.
	force := true
	got, err := c.Peerings.Patch(ctx, want.Name, types.ApplyPatchType, data, metav1.PatchOptions{FieldManager: manager, Force: &force})
	if err != nil {
		return nil, cluster.WrapError(c, "write Peering "+want.Name, err)
	}

	p.steps.Changed = true
	if want.Spec.Services != nil {
		return got, nil
	}
	return p.removeServices(ctx, c, manager, got)
}

// patchPeering sends a merge patch for *peering to c, and replaces *peering with the result.
func (p *peerRun) patchPeering(ctx context.Context, c *cluster.Cluster, peering **v1alpha1.Peering, manager string, patch []byte) error {
	name := (*peering).Name
	got, err := c.Peerings.Patch(ctx, name, types.MergePatchType, patch, metav1.PatchOptions{FieldManager: manager})
	if err != nil {
		return cluster.WrapError(c, "write Peering "+name, err)
	}
	*peering = got
	p.steps.Changed = true
	return nil
}

// mergePatch returns a merge patch that sets the field at path. A nil value removes the field.
func mergePatch(value any, path ...string) []byte {
	for _, key := range slices.Backward(path) {
		value = map[string]any{key: value}
	}
	data, err := json.Marshal(value)
	if err != nil {
		panic(err) // plain values always marshal
	}
	return data
}

// encodePeering marshals p, but keeps an explicitly empty list of endpoints. Omitting it would leave those of another
// field manager in place.
func encodePeering(p *v1alpha1.Peering) ([]byte, error) {
	data, err := json.Marshal(p)
	if err != nil || p.Spec.Tunnel == nil || p.Spec.Tunnel.Endpoints == nil || len(p.Spec.Tunnel.Endpoints) > 0 {
		return data, err
	}

	var object map[string]any
	if err := json.Unmarshal(data, &object); err != nil {
		return nil, err
	}
	if err := unstructured.SetNestedStringSlice(object, []string{}, "spec", "tunnel", "endpoints"); err != nil {
		return nil, err
	}
	return json.Marshal(object)
}

func newPeering(name string, spec v1alpha1.PeeringSpec) *v1alpha1.Peering {
	return &v1alpha1.Peering{
		TypeMeta:   metav1.TypeMeta{APIVersion: v1alpha1.GroupVersion.String(), Kind: v1alpha1.PeeringKind},
		ObjectMeta: metav1.ObjectMeta{Name: name},
		Spec:       spec,
	}
}
