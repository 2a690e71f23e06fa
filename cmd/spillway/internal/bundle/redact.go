package bundle

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	redacted = "REDACTED"
	// minSecretLength is the length from which a removed value is also searched in messages and logs. Shorter ones, such
	// as "true", would garble them.
	minSecretLength = 8
)

// redactor removes fields, and remembers their values, because a message or a log can quote them.
type redactor struct{ removed []string }

// removeFields redacts a JSON value, which is the field key of its parent. It may modify value.
func (r *redactor) removeFields(key string, value any) any {
	switch v := value.(type) {
	case []any:
		for i := range v {
			v[i] = r.removeFields(key, v[i])
		}
	case map[string]any:
		delete(v, "managedFields")
		for name, child := range v {
			switch {
			case key == "env" && name == "value", key == "patch" && name == "env", key == "httpHeaders" && name == "value":
				v[name] = mapStrings(child, r.remove)
			case key == "parameters" && !plainParameter.MatchString(name):
				v[name] = redacted
			case name == "mountOptions":
				v[name] = mapStrings(child, withoutOptionValue)
			case key == "annotations" && !isPlainAnnotation(name), name == "caBundle":
				v[name] = redacted // tools store whole manifests in annotations
			default:
				v[name] = r.removeFields(name, child)
			}
		}
	}

	return value
}

// plainParameter matches the StorageClass parameters that are kept. Some drivers take passwords in others.
var plainParameter = regexp.MustCompile(`(?i)^(type|skuname|(csi\.storage\.k8s\.io/)?fstype|encrypted|iops|throughput|replication-type|numberofreplicas)$`)

// withoutOptionValue redacts the value of a mount option, which can be a password.
func withoutOptionValue(option string) string {
	if name, _, ok := strings.Cut(option, "="); ok {
		return name + "=" + redacted
	}
	return option
}

// isPlainAnnotation reports whether an annotation is Spillway's, or marks the default StorageClass.
func isPlainAnnotation(name string) bool {
	return strings.Contains(name, v1alpha1.KeyPrefix) || strings.HasSuffix(name, ".kubernetes.io/is-default-class")
}

func (r *redactor) remove(value string) string {
	if len(value) >= minSecretLength {
		r.removed = append(r.removed, value)
	}
	return redacted
}

// credentials are the patterns of secrets that are removed from every text in the archive. A pattern's first capture
// group is the text before the secret, which is kept.
var credentials = []*regexp.Regexp{
	regexp.MustCompile(`()-----BEGIN [A-Z ]+-----(?s:.*?)(?:-----END [A-Z ]+-----|$)`),
	regexp.MustCompile(`()eyJ[\w-]+\.[\w-]+\.[\w-]*`), // a JSON Web Token
	regexp.MustCompile(`(?i)(bearer )[\w.~+/=-]{8,}`),
	regexp.MustCompile(`(?i)(-(?:token|password|secret)=)[^\s"']+`),
	regexp.MustCompile(`(://)[^\s/"@]+(?:@[^\s/"@]+)*(@)`), // user and password of a URL
	regexp.MustCompile(`(://[^\s"?]+\?)[^\s"\\]+`),         // its query
	regexp.MustCompile(`(/share/)[0-9a-f]{32}`),            // the key of the share webhook
}

// wireGuardKey matches 32 bytes in base64.
var wireGuardKey = regexp.MustCompile(`[A-Za-z0-9+/]{43}=`)

// scrubber returns a function that redacts a text. It replaces a WireGuard key with a short hash, so that the public keys
// of two clusters can still be compared.
func (r *redactor) scrubber() func(string) string {
	slices.SortFunc(r.removed, func(a, b string) int { return cmp.Or(len(b)-len(a), cmp.Compare(a, b)) })
	var pairs []string
	for _, value := range slices.Compact(r.removed) {
		pairs = append(pairs, value, redacted)
	}

	replacer := strings.NewReplacer(pairs...)
	return func(text string) string {
		text = replacer.Replace(text)
		for _, pattern := range credentials {
			text = pattern.ReplaceAllString(text, "${1}"+redacted+"${2}")
		}
		return wireGuardKey.ReplaceAllStringFunc(text, func(key string) string {
			return fmt.Sprintf("%s-%.4x", redacted, sha256.Sum256([]byte(key)))
		})
	}
}

// mapStrings applies f to all strings of a JSON value, which it may modify.
func mapStrings(value any, f func(string) string) any {
	switch v := value.(type) {
	case string:
		return f(v)
	case []any:
		for i := range v {
			v[i] = mapStrings(v[i], f)
		}
	case map[string]any:
		for name := range v {
			v[name] = mapStrings(v[name], f)
		}
	}

	return value
}
