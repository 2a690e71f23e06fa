package translate

import (
	"bytes"
	"maps"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// ConfigMap returns the twin of a ConfigMap. The result shares no memory with local.
func ConfigMap(local *corev1.ConfigMap, env Env) *corev1.ConfigMap {
	twin := local.DeepCopy()
	twin.ObjectMeta = twinMeta(&local.ObjectMeta, env)
	return twin
}

// Secret returns the twin of a Secret. The result shares no memory with local. ServiceAccount token Secrets become
// Opaque, because the peer's token controller would otherwise delete them.
func Secret(local *corev1.Secret, env Env) *corev1.Secret {
	twin := local.DeepCopy()
	twin.ObjectMeta = twinMeta(&local.ObjectMeta, env)
	if twin.Type == corev1.SecretTypeServiceAccountToken {
		twin.Type = corev1.SecretTypeOpaque
		delete(twin.Annotations, corev1.ServiceAccountNameKey)
		delete(twin.Annotations, corev1.ServiceAccountUIDKey)
	}
	return twin
}

// ConfigMapEqual reports whether have already matches want, a result of ConfigMap. Extra labels and annotations on have
// are ignored unless Spillway wrote them.
func ConfigMapEqual(want, have *corev1.ConfigMap) bool {
	return sameMeta(&want.ObjectMeta, &have.ObjectMeta) && isTrue(want.Immutable) == isTrue(have.Immutable) &&
		sameConfigMapData(want, have)
}

// SecretEqual is like ConfigMapEqual for a result of Secret.
func SecretEqual(want, have *corev1.Secret) bool {
	return sameMeta(&want.ObjectMeta, &have.ObjectMeta) && isTrue(want.Immutable) == isTrue(have.Immutable) &&
		sameSecretData(want, have)
}

// ConfigMapReplace reports whether have is immutable and must be deleted (by UID) and recreated to match want. It
// returns false if only labels and annotations differ.
func ConfigMapReplace(want, have *corev1.ConfigMap) bool {
	return isTrue(have.Immutable) && (!isTrue(want.Immutable) || !sameConfigMapData(want, have))
}

// SecretReplace reports whether have is immutable or of a different type, and must be deleted (by UID) and recreated to
// match want.
func SecretReplace(want, have *corev1.Secret) bool {
	return secretType(want) != secretType(have) ||
		(isTrue(have.Immutable) && (!isTrue(want.Immutable) || !sameSecretData(want, have)))
}

func sameConfigMapData(a, b *corev1.ConfigMap) bool {
	return maps.Equal(a.Data, b.Data) && maps.EqualFunc(a.BinaryData, b.BinaryData, bytes.Equal)
}

func sameSecretData(a, b *corev1.Secret) bool {
	return secretType(a) == secretType(b) && maps.EqualFunc(a.Data, b.Data, bytes.Equal)
}

func secretType(s *corev1.Secret) corev1.SecretType {
	if s.Type == "" {
		return corev1.SecretTypeOpaque // the API's default
	}
	return s.Type
}

func isTrue(b *bool) bool { return b != nil && *b }

// sameMeta reports whether have has the labels and annotations of want, and no others that Spillway wrote.
func sameMeta(want, have *metav1.ObjectMeta) bool {
	if !containsAll(have.Labels, want.Labels) || !containsAll(have.Annotations, want.Annotations) {
		return false
	}
	if len(have.Labels) == len(want.Labels) && len(have.Annotations) == len(want.Annotations) {
		return true
	}

	managed := parseManagedKeys(have.ManagedFields)
	for key := range have.Labels {
		if _, ok := want.Labels[key]; !ok && managed.hasLabel(key) {
			return false
		}
	}

	for key := range have.Annotations {
		if _, ok := want.Annotations[key]; !ok && managed.hasAnnotation(key) {
			return false
		}
	}
	return true
}

func containsAll(have, want map[string]string) bool {
	for key, value := range want {
		if got, ok := have[key]; !ok || got != value {
			return false
		}
	}
	return true
}
