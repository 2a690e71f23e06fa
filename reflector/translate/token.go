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
	// tokenSecretPrefix begins the names of the Secrets that hold the tokens of one pod each.
	tokenSecretPrefix = "spillway-token-"

	// caKey is the key of home's certificate authority in such a Secret.
	caKey = "ca.crt"

	// leastTokenSeconds is the shortest life that the API gives a token, and usualTokenSeconds the longest that it gives
	// without making it a year (which it does for the 3607 seconds of the usual volume).
	leastTokenSeconds, usualTokenSeconds = 600, 3600
)

// Token is one token of its ServiceAccount that a pod mounts.
type Token struct {
	Key      string // in the pod's Secret
	Audience string // empty: the API server
	Seconds  int64  // how long it is to be good
}

// Tokens lists what the volumes of a local pod ask for, in their order.
func Tokens(spec *corev1.PodSpec) []Token {
	var out []Token
	for i := range spec.Volumes {
		if spec.Volumes[i].Projected == nil {
			continue
		}
		for _, source := range spec.Volumes[i].Projected.Sources {
			if t := source.ServiceAccountToken; t != nil {
				seconds := int64(usualTokenSeconds)
				if t.ExpirationSeconds != nil {
					seconds = min(max(*t.ExpirationSeconds, leastTokenSeconds), usualTokenSeconds)
				}
				out = append(out, Token{Key: "token-" + strconv.Itoa(len(out)), Audience: t.Audience, Seconds: seconds})
			}
		}
	}
	return out
}

// TokensFollow says whether tokens of home reach the twins of env's node: only where twins reach home's API server.
func TokensFollow(env Env) bool { return env.HomeAPI.IsValid() }

// TokenSecretName is the name, in the tenant namespace, of the Secret that holds the tokens of the local pod with this UID.
func TokenSecretName(uid types.UID) string { return tokenSecretPrefix + string(uid) }

// IsTokenSecret tells such a Secret, which has no counterpart at home, from the twin of a Secret.
func IsTokenSecret(name string) bool { return strings.HasPrefix(name, tokenSecretPrefix) }

// TokenSecret returns the Secret with the tokens of local, by Token.Key, and home's certificate authority, PEM.
func TokenSecret(local *corev1.Pod, env Env, tokens map[string]string, authority string, renewAt time.Time) *corev1.Secret {
	meta := twinMeta(&metav1.ObjectMeta{Name: TokenSecretName(local.UID), Namespace: local.Namespace, UID: local.UID}, env)
	meta.Annotations[v1alpha1.AnnotationRenewAt] = renewAt.UTC().Format(time.RFC3339)
	data := map[string][]byte{caKey: []byte(authority)}
	for key, token := range tokens {
		data[key] = []byte(token)
	}
	return &corev1.Secret{ObjectMeta: meta, Type: corev1.SecretTypeOpaque, Data: data}
}

// RenewAt is when the tokens of a TokenSecret are to be replaced; the zero time when it does not say.
func RenewAt(s *corev1.Secret) time.Time {
	at, err := time.Parse(time.RFC3339, s.Annotations[v1alpha1.AnnotationRenewAt])
	if err != nil {
		return time.Time{}
	}
	return at
}

// deliverTokens has the volumes of a twin take tokens from the pod's Secret. spec is changed in place.
func deliverTokens(spec *corev1.PodSpec, uid types.UID) {
	mode, count := tokenMode(spec), 0
	for i := range spec.Volumes {
		projected := spec.Volumes[i].Projected
		if projected == nil || !slices.ContainsFunc(projected.Sources, asksForToken) {
			continue
		}
		for j := range projected.Sources {
			if token := projected.Sources[j].ServiceAccountToken; token != nil {
				file := corev1.KeyToPath{Key: fmt.Sprintf("token-%d", count), Path: token.Path, Mode: mode, User: token.User}
				projected.Sources[j] = fromTokenSecret(uid, file)
				count++
			}
		}
		projected.Sources = lastOfEachPath(projected.Sources)
	}
}

// tokenMode is who may read a token: nil for what the volume says. A kubelet gives a token to the user that all containers run as, if there is
// one and no group owns the volume. Files of a Secret are root's, so that user reads it as everybody else in the pod.
func tokenMode(spec *corev1.PodSpec) *int32 {
	pod := spec.SecurityContext
	if pod != nil && pod.FSGroup != nil {
		return nil
	}
	var user int64 // 0: root, who reads everything
	for _, list := range [...][]corev1.Container{spec.InitContainers, spec.Containers} {
		for i := range list {
			var own *int64
			if c := list[i].SecurityContext; c != nil {
				own = c.RunAsUser
			}
			if own == nil && pod != nil {
				own = pod.RunAsUser
			}
			if own == nil || user != 0 && user != *own {
				return nil
			}
			user = *own
		}
	}
	if user == 0 {
		return nil
	}
	return new(int32(0o444))
}

func asksForToken(s corev1.VolumeProjection) bool { return s.ServiceAccountToken != nil }

func fromTokenSecret(uid types.UID, files ...corev1.KeyToPath) corev1.VolumeProjection {
	return corev1.VolumeProjection{Secret: &corev1.SecretProjection{
		LocalObjectReference: corev1.LocalObjectReference{Name: TokenSecretName(uid)}, Items: files,
	}}
}

// lastOfEachPath leaves of files with the same path the last, which is the one that a kubelet lets a container see. The API
// takes a token on the path of another file, but no Secret. sources is changed in place.
func lastOfEachPath(sources []corev1.VolumeProjection) []corev1.VolumeProjection {
	seen := map[string]bool{}
	again := func(path string) bool {
		was := seen[path]
		seen[path] = true
		return was
	}
	for i := len(sources) - 1; i >= 0; i-- {
		s, hidden := &sources[i], false
		switch {
		case s.Secret != nil && len(s.Secret.Items) > 0:
			s.Secret.Items = slices.DeleteFunc(s.Secret.Items, func(k corev1.KeyToPath) bool { return again(k.Path) })
			hidden = len(s.Secret.Items) == 0 // which would mean all keys
		case s.ConfigMap != nil && len(s.ConfigMap.Items) > 0:
			s.ConfigMap.Items = slices.DeleteFunc(s.ConfigMap.Items, func(k corev1.KeyToPath) bool { return again(k.Path) })
			hidden = len(s.ConfigMap.Items) == 0
		case s.DownwardAPI != nil:
			s.DownwardAPI.Items = slices.DeleteFunc(s.DownwardAPI.Items, func(f corev1.DownwardAPIVolumeFile) bool { return again(f.Path) })
		case s.ClusterTrustBundle != nil:
			hidden = again(s.ClusterTrustBundle.Path)
		}
		if hidden {
			*s = corev1.VolumeProjection{}
		}
	}
	return slices.DeleteFunc(sources, func(s corev1.VolumeProjection) bool { return s == corev1.VolumeProjection{} })
}
