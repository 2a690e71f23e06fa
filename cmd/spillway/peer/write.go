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
	applymetav1 "k8s.io/client-go/applyconfigurations/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	tokenKey = "token" // of the credential, in the provider's Secret and in the consumer's
)

// secretName is the name of the Secret that holds the credential for the Peering of this name.
func secretName(peering string) string { return "peering-" + peering }

// writeShare writes the provider's Peering.
func (p *peerRun) writeShare(ctx context.Context) (string, error) {
	want := newPeering(p.consumerName, v1alpha1.PeeringSpec{
		ClusterID: p.consumer.ID, Share: wantShare(p.atProvider, p.wish), Tunnel: wantTunnel(p.atProvider, p.joining, p.wish.remoteEndpoints),
		Services: wantServices(p.atProvider, p.wish.services),
	})
	markNetworkPending(want, p.atProvider)
	if sameShare(p.atProvider, want) {
		return console.Unchanged, nil
	}
	result := console.WriteResult(p.atProvider != nil)
	got, err := p.apply(ctx, p.provider, peerings.ManagerShare, want)
	if err != nil {
		return "", err
	}
	p.atProvider = got
	return result, nil
}

// writeBorrow writes the consumer's Peering.
func (p *peerRun) writeBorrow(ctx context.Context) (string, error) {
	tenant, _ := peerings.TenantOf(p.atProvider)
	server := wantServer(p.atConsumer, p.wish, p.provider.Server)
	want := newPeering(p.name, v1alpha1.PeeringSpec{
		ClusterID: p.provider.ID,
		API: &v1alpha1.APIEndpoint{
			Server:          server,
			CABundle:        p.authorities(ctx, server),
			TLSServerName:   wantTLSServerName(p.atConsumer, server, p.provider),
			SecretName:      secretName(p.name),
			TenantNamespace: tenant.Namespace,
			PeeringName:     p.consumerName,
			Via:             wantVia(p.atConsumer, p.joining, p.wish.via),
		},
		Borrow:   wantBorrow(p.atConsumer, p.name, p.wish),
		Tunnel:   wantTunnel(p.atConsumer, p.joining, p.wish.endpoints),
		Services: wantServices(p.atConsumer, p.wish.services),
	})
	markNetworkPending(want, p.atConsumer)
	if sameBorrow(p.atConsumer, want) {
		return console.Unchanged, nil
	}
	result := console.WriteResult(p.atConsumer != nil)
	got, err := p.apply(ctx, p.consumer, peerings.ManagerBorrow, want)
	if err != nil {
		return "", err
	}
	p.atConsumer = got
	return result, nil
}

// authorities are those by which the consumer knows the provider's API server at an address. At another one than that of the kubeconfig, behind a
// login proxy for example, it may show a certificate of the cluster's own authority: pods of the provider know that.
func (p *peerRun) authorities(ctx context.Context, server string) []byte {
	if server == p.provider.Server {
		return p.provider.CABundle
	}
	own, err := p.provider.Kube.CoreV1().ConfigMaps(metav1.NamespaceSystem).Get(ctx, "kube-root-ca.crt", metav1.GetOptions{})
	if err != nil { // it may not be ours to read; the one of the kubeconfig is most often the same
		return p.provider.CABundle
	}
	return authorities(p.provider.CABundle, []byte(own.Data["ca.crt"]), p.provider.LoginProxyReason != "")
}

// authorities are those of the kubeconfig and the cluster's own. None in the kubeconfig means those that every machine has, and is kept, but for
// a login proxy's. Pure.
func authorities(kubeconfig, own []byte, proxied bool) []byte {
	if bytes.Contains(kubeconfig, bytes.TrimSpace(own)) || len(kubeconfig) == 0 && !proxied {
		return kubeconfig
	}
	if len(kubeconfig) == 0 {
		return own
	}
	return slices.Concat(bytes.TrimSpace(kubeconfig), []byte("\n"), bytes.TrimSpace(own), []byte("\n"))
}

// writeCredential writes the Secret in the consumer. It belongs to the Peering and is collected with it. The
// namespace exists: the Lease of the controller, which was seen, lives in it.
func (p *peerRun) writeCredential(ctx context.Context) (string, error) {
	want := wantSecret(p.atConsumer, p.token)
	if sameSecret(p.secret, want) {
		return console.Unchanged, nil
	}
	owner := want.OwnerReferences[0]
	config := applycorev1.Secret(want.Name, want.Namespace).WithLabels(want.Labels).WithData(want.Data).WithType(want.Type).
		WithOwnerReferences(applymetav1.OwnerReference().WithAPIVersion(owner.APIVersion).WithKind(owner.Kind).WithName(owner.Name).WithUID(owner.UID))
	_, err := p.consumer.Kube.CoreV1().Secrets(want.Namespace).Apply(ctx, config, metav1.ApplyOptions{FieldManager: peerings.ManagerBorrow, Force: true})
	if err != nil {
		return "", cluster.WrapError(p.consumer, fmt.Sprintf("write Secret %s/%s", want.Namespace, want.Name), err)
	}
	p.steps.Changed = true
	return fmt.Sprintf("Secret %s/%s %s", want.Namespace, want.Name, console.WriteResult(p.secret != nil)), nil
}

// wantSecret is the Secret with the credential token for peering.
func wantSecret(peering *v1alpha1.Peering, token []byte) *corev1.Secret {
	return &corev1.Secret{
		ObjectMeta: metav1.ObjectMeta{
			Name:      secretName(peering.Name),
			Namespace: v1alpha1.SystemNamespace,
			Labels:    map[string]string{cluster.LabelManagedBy: cluster.ManagedBy},
			OwnerReferences: []metav1.OwnerReference{{
				APIVersion: v1alpha1.GroupVersion.String(), Kind: v1alpha1.PeeringKind, Name: peering.Name, UID: peering.UID,
			}},
		},
		Type: corev1.SecretTypeOpaque,
		Data: map[string][]byte{tokenKey: token},
	}
}

// apply writes the part of a Peering that manager owns.
func (p *peerRun) apply(ctx context.Context, c *cluster.Cluster, manager string, want *v1alpha1.Peering) (*v1alpha1.Peering, error) {
	data, err := encode(want)
	if err != nil {
		return nil, fmt.Errorf("encode Peering %s: %w", want.Name, err)
	}
	// What is not wished for was copied from what is there, so taking fields over from another manager changes only
	// what the user asked to change.
	force := true
	got, err := c.Peerings.Patch(ctx, want.Name, types.ApplyPatchType, data, metav1.PatchOptions{FieldManager: manager, Force: &force})
	if err != nil {
		return nil, cluster.WrapError(c, "write Peering "+want.Name, err)
	}
	p.steps.Changed = true
	return p.endServices(ctx, c, manager, got)
}

// encode is the JSON of p. Endpoints that are empty on purpose stay in it: leaving them out would leave those of another
// manager.
func encode(p *v1alpha1.Peering) ([]byte, error) {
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
