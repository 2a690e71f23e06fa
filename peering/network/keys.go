package network

import (
	"crypto/ecdh"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Keys of the Secrets v1alpha1.TunnelSecret and v1alpha1.GatewaySecret.
const (
	keyGossip   = "gossip"
	keySlot     = "slot-" // followed by the slot number
	gossipBytes = 32
	keyBytes    = 32 // the size of a Curve25519 key
)

// Secrets holds the data of the tunnel's key Secrets, by Secret name. A missing Secret has no entry.
type Secrets map[string]map[string][]byte

// SlotSecretName returns the name of the Secret with the private keys of the gateway slots, normally the one that only
// gateways can read. Keys that the first build of chart 0.2 stored in the Secret that all nodes read stay there, because
// its agents expect them there.
func (s Secrets) SlotSecretName() string {
	for name := range s[v1alpha1.TunnelSecret] {
		if strings.HasPrefix(name, keySlot) {
			return v1alpha1.TunnelSecret
		}
	}
	return v1alpha1.GatewaySecret
}

// Gossip returns the memberlist encryption key, or nil if there is none yet.
func (s Secrets) Gossip() []byte { return s[v1alpha1.TunnelSecret][keyGossip] }

// Private returns the base64 private keys, indexed by slot.
func (s Secrets) Private() []string {
	var out []string
	for slot := 0; ; slot++ {
		key, ok := s[s.SlotSecretName()][fmt.Sprint(keySlot, slot)]
		if !ok {
			return out
		}
		out = append(out, string(key))
	}
}

// CompleteKeys generates the missing keys. If none is missing, public has the public keys of all slots. An invalid key
// is an error and is not replaced, because that could break a working tunnel.
func CompleteKeys(have Secrets) (missing Secrets, public []string, err error) {
	missing = Secrets{}
	add := func(secret, name string, key []byte) {
		if missing[secret] == nil {
			missing[secret] = map[string][]byte{}
		}
		missing[secret][name] = key
	}

	if key := have.Gossip(); len(key) == 0 {
		add(v1alpha1.TunnelSecret, keyGossip, random(gossipBytes))
	} else if len(key) != gossipBytes {
		return nil, nil, badKey(v1alpha1.TunnelSecret, keyGossip)
	}

	secret := have.SlotSecretName()
	for slot := range v1alpha1.MaxSlots {
		name := fmt.Sprint(keySlot, slot)
		if len(have[secret][name]) == 0 {
			add(secret, name, newPrivateKey())
			continue
		}

		key, err := publicKey(have[secret][name])
		if err != nil {
			return nil, nil, badKey(secret, name)
		}
		public = append(public, key)
	}

	return missing, public, nil
}

func badKey(secret, name string) error {
	return fmt.Errorf("key %s of Secret %s/%s is invalid: delete it to have a new one generated", name, v1alpha1.SystemNamespace, secret)
}

// ErrKey means that a peer announces a key that belongs to another cluster.
var ErrKey = errors.New("the peer announces a WireGuard key that is not its own")

// KeyTaken returns an error that wraps ErrKey if the peer of p announces a key of this cluster or of another peer.
// WireGuard identifies peers by key, so a duplicate would take over the first peer's tunnel. If two Peerings already
// have the key, the older one keeps it. Next keys count like current ones.
func KeyTaken(p *v1alpha1.Peering, remote *v1alpha1.ClusterNetwork, localKeys []string, all []*v1alpha1.Peering) error {
	for slot := range remote.Gateways {
		for _, key := range PublicKeys(remote.Gateways[slot : slot+1]) {
			if slices.Contains(localKeys, key) {
				return fmt.Errorf("%w: the key of its gateway slot %d belongs to this cluster. If one cluster is a clone of the other, delete the Secrets %s and %s in namespace %s "+
					"of one of them to generate new keys", ErrKey, slot, v1alpha1.TunnelSecret, v1alpha1.GatewaySecret,
					v1alpha1.SystemNamespace)
			}

			for _, other := range all {
				if other.Name != p.Name && HasKey(RemoteGateways(other), key) && (!HasKey(RemoteGateways(p), key) || other.OlderThan(p)) {
					return fmt.Errorf("%w: the key of its gateway slot %d belongs to Peering %s, which is not affected",
						ErrKey, slot, other.Name)
				}
			}
		}
	}

	return nil
}

// HasKey reports whether key, which must not be empty, is the current or next key of one of the gateways.
func HasKey(gateways []v1alpha1.GatewaySlot, key string) bool {
	return slices.ContainsFunc(gateways, func(g v1alpha1.GatewaySlot) bool { return g.PublicKey == key || g.NextPublicKey == key })
}

func random(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.Read(b) // never fails
	return b
}

// newPrivateKey returns a WireGuard key in the format of `wg genkey`.
func newPrivateKey() []byte {
	key := random(keyBytes)
	key[0] &= 248
	key[31] = key[31]&127 | 64
	return base64.StdEncoding.AppendEncode(nil, key)
}

// publicKey derives the public key from a private key. Both are base64.
func publicKey(private []byte) (string, error) {
	raw, err := base64.StdEncoding.DecodeString(string(private))
	if err != nil {
		return "", err
	}
	key, err := ecdh.X25519().NewPrivateKey(raw)
	if err != nil {
		return "", err
	}
	return base64.StdEncoding.EncodeToString(key.PublicKey().Bytes()), nil
}
