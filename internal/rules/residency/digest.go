package residency

import (
	"crypto/sha256"
	"encoding/hex"
)

// Digest identifies a Secret or ConfigMap without its name, in a status that a peer may read.
func Digest(kind Kind, namespace, name string) string {
	sum := sha256.Sum256([]byte(string(kind) + "/" + namespace + "/" + name))
	return hex.EncodeToString(sum[:6])
}
