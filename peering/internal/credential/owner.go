package credential

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	corev1client "k8s.io/client-go/kubernetes/typed/core/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// forEachSecret calls visit for those of a Peering's two Secrets that exist.
func forEachSecret(ctx context.Context, secrets corev1client.SecretInterface, p *v1alpha1.Peering, visit func(*corev1.Secret) error) error {
	given := "peering-" + p.Name // the name that the CLI gives the Secret
	if p.Spec.API != nil {
		given = p.Spec.API.SecretName
	}

	for _, name := range []string{given, v1alpha1.CredentialSecretPrefix + p.Name} {
		secret, err := secrets.Get(ctx, name, metav1.GetOptions{})
		if err == nil {
			err = visit(secret)
		}
		if err != nil && !apierrors.IsNotFound(err) {
			return fmt.Errorf("update Secret %s/%s: %w", v1alpha1.SystemNamespace, name, err)
		}
	}

	return nil
}

// Delete deletes the Secrets that belong to a Peering. One that a user has supplied stays.
func Delete(ctx context.Context, client corev1client.SecretsGetter, p *v1alpha1.Peering) error {
	secrets := client.Secrets(v1alpha1.SystemNamespace)
	return forEachSecret(ctx, secrets, p, func(secret *corev1.Secret) error {
		if secret.Annotations[v1alpha1.AnnotationPeering] != p.Name {
			return nil
		}
		return secrets.Delete(ctx, secret.Name, *metav1.NewPreconditionDeleteOptions(string(secret.UID)))
	})
}

// replaceOwnerReferences replaces the owner references that earlier versions wrote with v1alpha1.AnnotationPeering.
func replaceOwnerReferences(ctx context.Context, client corev1client.SecretsGetter, p *v1alpha1.Peering) error {
	secrets := client.Secrets(v1alpha1.SystemNamespace)
	return forEachSecret(ctx, secrets, p, func(secret *corev1.Secret) error {
		others := slices.DeleteFunc(slices.Clone(secret.OwnerReferences), func(o metav1.OwnerReference) bool {
			return o.Kind == v1alpha1.PeeringKind && o.Name == p.Name
		})
		if len(others) == len(secret.OwnerReferences) {
			return nil
		}

		patch, err := json.Marshal(map[string]any{"metadata": map[string]any{
			"resourceVersion": secret.ResourceVersion, "ownerReferences": others,
			"annotations": map[string]string{v1alpha1.AnnotationPeering: p.Name},
		}})
		if err == nil {
			_, err = secrets.Patch(ctx, secret.Name, types.MergePatchType, patch, metav1.PatchOptions{FieldManager: v1alpha1.FieldManager})
		}
		return err
	})
}
