package translate

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	// caKey is the key of home's CA certificate in a token Secret.
	caKey = "ca.crt"

	// minTokenSeconds is the shortest token lifetime that the API allows. maxTokenSeconds stays below the 3607 seconds
	// of the default token volume, which the API server would extend to a year.
	minTokenSeconds = 600
	maxTokenSeconds = 3600
)

// Token describes a projected ServiceAccount token of a pod.
type Token struct {
	Key      string // key in the pod's token Secret
	Audience string // empty for the API server
	Seconds  int64  // requested lifetime
}

// Tokens returns the tokens that a local pod's volumes project, in order.
func Tokens(spec *corev1.PodSpec) []Token {
	var out []Token
	for i := range spec.Volumes {
		if spec.Volumes[i].Projected == nil {
			continue
		}

		for _, source := range spec.Volumes[i].Projected.Sources {
			if t := source.ServiceAccountToken; t != nil {
				seconds := int64(maxTokenSeconds)
				if t.ExpirationSeconds != nil {
					seconds = min(max(*t.ExpirationSeconds, minTokenSeconds), maxTokenSeconds)
				}
				out = append(out, Token{Key: "token-" + strconv.Itoa(len(out)), Audience: t.Audience, Seconds: seconds})
			}
		}
	}

	return out
}

// CanDeliverTokens reports whether twins get ServiceAccount tokens from home, which requires that they can reach home's
// API server.
func CanDeliverTokens(env Env) bool { return env.HomeAPI.IsValid() }

// TokenSecretName returns the name of the Secret in the tenant namespace that holds the tokens of the local pod with
// this UID.
func TokenSecretName(uid types.UID) string { return v1alpha1.TokenSecretPrefix + string(uid) }

// IsTokenSecret reports whether name is that of a token Secret, which has no counterpart at home.
func IsTokenSecret(name string) bool { return strings.HasPrefix(name, v1alpha1.TokenSecretPrefix) }

// TokenSecret returns the Secret that holds the tokens of local, keyed by Token.Key, and home's PEM-encoded CA
// certificate.
func TokenSecret(local *corev1.Pod, env Env, tokens map[string]string, caPEM string, renewAt time.Time) *corev1.Secret {
	meta := twinMeta(&metav1.ObjectMeta{Name: TokenSecretName(local.UID), Namespace: local.Namespace, UID: local.UID}, env)
	meta.Labels[v1alpha1.LabelTokenOwner] = string(local.UID)
	meta.Annotations[v1alpha1.AnnotationRenewAt] = renewAt.UTC().Format(time.RFC3339)
	data := map[string][]byte{caKey: []byte(caPEM)}
	for key, token := range tokens {
		data[key] = []byte(token)
	}
	return &corev1.Secret{ObjectMeta: meta, Type: corev1.SecretTypeOpaque, Data: data}
}

// RenewAt returns when the tokens of a TokenSecret must be renewed, or the zero time if the annotation is missing or
// invalid.
func RenewAt(s *corev1.Secret) time.Time {
	at, err := time.Parse(time.RFC3339, s.Annotations[v1alpha1.AnnotationRenewAt])
	if err != nil {
		return time.Time{}
	}
	return at
}

// redirectTokenVolumes makes projected volumes read their tokens from the pod's token Secret. It modifies spec in
// place.
func redirectTokenVolumes(spec *corev1.PodSpec, uid types.UID) {
	mode := tokenMode(spec)
	count := 0
	for i := range spec.Volumes {
		projected := spec.Volumes[i].Projected
		if projected == nil || !slices.ContainsFunc(projected.Sources, projectsToken) {
			continue
		}

		for j := range projected.Sources {
			if token := projected.Sources[j].ServiceAccountToken; token != nil {
				file := corev1.KeyToPath{Key: fmt.Sprintf("token-%d", count), Path: token.Path, Mode: mode, User: token.User}
				projected.Sources[j] = fromTokenSecret(uid, file)
				count++
			}
		}
		projected.Sources = dropShadowedPaths(projected.Sources)
	}
}

// tokenMode returns the file mode for tokens, or nil for the volume's default. If all containers run as the same user
// and there is no fsGroup, the kubelet makes that user the owner of a token. Secret files belong to root, so they must
// be world-readable for that user to read them.
func tokenMode(spec *corev1.PodSpec) *int32 {
	pod := spec.SecurityContext
	if pod != nil && pod.FSGroup != nil {
		return nil
	}

	var user int64 // 0 is root, which can read any file
	for _, list := range [...][]corev1.Container{spec.InitContainers, spec.Containers} {
		for i := range list {
			var runAsUser *int64
			if c := list[i].SecurityContext; c != nil {
				runAsUser = c.RunAsUser
			}
			if runAsUser == nil && pod != nil {
				runAsUser = pod.RunAsUser
			}
			if runAsUser == nil || (user != 0 && user != *runAsUser) {
				return nil
			}
			user = *runAsUser
		}
	}

	if user == 0 {
		return nil
	}
	return new(int32(0o444))
}

func projectsToken(s corev1.VolumeProjection) bool { return s.ServiceAccountToken != nil }

func fromTokenSecret(uid types.UID, files ...corev1.KeyToPath) corev1.VolumeProjection {
	return corev1.VolumeProjection{Secret: &corev1.SecretProjection{
		LocalObjectReference: corev1.LocalObjectReference{Name: TokenSecretName(uid)}, Items: files,
	}}
}

// dropShadowedPaths keeps only the last file for each path, which is the one that the kubelet exposes. The API allows a
// token to share a path with another file, but not a Secret item. It modifies sources in place.
func dropShadowedPaths(sources []corev1.VolumeProjection) []corev1.VolumeProjection {
	seen := map[string]bool{}
	isDuplicate := func(path string) bool {
		duplicate := seen[path]
		seen[path] = true
		return duplicate
	}

	for i := len(sources) - 1; i >= 0; i-- {
		s := &sources[i]
		shadowed := false
		switch {
		case s.Secret != nil && len(s.Secret.Items) > 0:
			s.Secret.Items = slices.DeleteFunc(s.Secret.Items, func(k corev1.KeyToPath) bool { return isDuplicate(k.Path) })
			shadowed = len(s.Secret.Items) == 0 // no items would mean all keys
		case s.ConfigMap != nil && len(s.ConfigMap.Items) > 0:
			s.ConfigMap.Items = slices.DeleteFunc(s.ConfigMap.Items, func(k corev1.KeyToPath) bool { return isDuplicate(k.Path) })
			shadowed = len(s.ConfigMap.Items) == 0
		case s.DownwardAPI != nil:
			s.DownwardAPI.Items = slices.DeleteFunc(s.DownwardAPI.Items,
				func(f corev1.DownwardAPIVolumeFile) bool { return isDuplicate(f.Path) })
		case s.ClusterTrustBundle != nil:
			shadowed = isDuplicate(s.ClusterTrustBundle.Path)
		}

		if shadowed {
			*s = corev1.VolumeProjection{}
		}
	}

	return slices.DeleteFunc(sources, func(s corev1.VolumeProjection) bool { return s == corev1.VolumeProjection{} })
}
