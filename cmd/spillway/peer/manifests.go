package peer

import (
	"context"
	"fmt"
	"io"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// manifest is an object that --dry-run -o yaml prints, below a comment.
type manifest struct {
	comment []string
	object  any
}

func printManifests(w io.Writer, manifests []manifest) error {
	var documents []string
	for _, m := range manifests {
		data, err := yaml.Marshal(m.object)
		if err != nil {
			return fmt.Errorf("encode a manifest: %w", err)
		}
		comment := strings.ReplaceAll(strings.Join(m.comment, "\n"), "\n", "\n# ")
		documents = append(documents, "# "+comment+"\n"+string(data))
	}

	_, err := io.WriteString(w, strings.Join(documents, "---\n"))
	return err
}

// peeringManifest completes want, which describes one direction of a peering, with the settings of existing that want
// leaves to other field managers. It omits what the controllers write. existing may be nil.
func peeringManifest(want, existing *v1alpha1.Peering, acceptCIDRs []string) *v1alpha1.Peering {
	out := want.DeepCopy()
	// Deleting a Peering deletes the tenant's namespaces and volumes.
	metav1.SetMetaDataAnnotation(&out.ObjectMeta, "argocd.argoproj.io/sync-options", "Prune=false,Delete=false")
	metav1.SetMetaDataAnnotation(&out.ObjectMeta, "kustomize.toolkit.fluxcd.io/prune", "disabled")
	if out.Spec.Tunnel != nil {
		out.Spec.Tunnel.AcceptedRanges = acceptedCIDRs(existing, acceptCIDRs)
	}

	switch {
	case existing == nil:
	case out.Spec.Share == nil:
		out.Spec.Share = existing.Spec.Share
	default:
		out.Spec.API = existing.Spec.API
		out.Spec.Borrow = existing.Spec.Borrow
	}

	return out
}

// secretManifest returns the consumer's Secret with the text of an invitation.
func secretManifest(name, token string) *corev1.Secret {
	return &corev1.Secret{
		TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "Secret"},
		ObjectMeta: metav1.ObjectMeta{Name: name, Namespace: v1alpha1.SystemNamespace,
			Labels: map[string]string{cluster.LabelManagedBy: cluster.ManagedBy}},
		Type:       corev1.SecretTypeOpaque,
		StringData: map[string]string{v1alpha1.InvitationSecretKey: token},
	}
}

// peerManifests returns the Peerings of both clusters. The consumer's Secret needs an invitation, which a dry run does
// not issue.
func (p *peerRun) peerManifests(ctx context.Context) []manifest {
	api := p.desiredAPI(ctx)
	invite := []string{"invite", p.consumerName}
	if api.Server != p.provider.Server {
		invite = append(invite, "--server", api.Server)
	}
	if api.Via == v1alpha1.APIViaTunnel {
		invite = append(invite, "--api-via tunnel")
	}

	join := p.consumer.Ref().Spillway("join invitation.txt --name", p.name)
	comment := []string{
		"Apply this in " + p.consumer.Title() + ".",
		"It needs the Secret " + v1alpha1.SystemNamespace + "/" + api.SecretName + " with an invitation. To print that, once both Peerings exist:",
		"  " + p.provider.Ref().Spillway(invite...) + " > invitation.txt",
		"  " + join + " --dry-run -o yaml",
	}

	if api.Via == v1alpha1.APIViaTunnel {
		comment = append(comment, answerComment(join, p.provider.Ref().Spillway("invite", p.consumerName))...)
	}

	return []manifest{
		{[]string{"Apply this in " + p.provider.Title() + "."}, peeringManifest(p.desiredProviderPeering(p.consumer.ID), p.providerPeering, nil)},
		{comment, peeringManifest(p.desiredConsumerPeering(p.provider.ID, api, p.plan.borrow), p.consumerPeering, nil)},
	}
}

// answerComment explains the step that manifests cannot do if the API server is reached through the tunnel.
func answerComment(join, invite string) []string {
	return []string{
		"The API server is reached through the tunnel, so the provider must first learn the consumer's network.",
		"Once the Peerings and the Secret exist, the first command prints an answer, which the second one reads:",
		"  " + join,
		"  " + invite + " --answer FILE",
	}
}
