package network

import (
	"fmt"
	"slices"

	"k8s.io/apimachinery/pkg/api/meta"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// A WireGuard device has one private key, so all peers must be ready for the next one before it is used. A cluster
// announces its next keys, waits until each peer lists them in seenKeys, and then switches. A peer's gateways accept
// both keys meanwhile, and drop the old one at the first handshake with the new one. The peer needs no API server for
// that, which matters if it reaches the API server only through the tunnel.

// keyNext, followed by the slot number, is the key of a next private key in the Secret with the slots' keys.
const keyNext = "next-"

// Keys are the base64 public keys of this cluster's gateways, indexed by slot.
type Keys struct {
	Current []string
	Next    []string // nil unless a rotation is waiting for peers
	Version int64
}

// gateways returns the first count slots, without endpoints.
func (k Keys) gateways(count int) []v1alpha1.GatewaySlot {
	var out []v1alpha1.GatewaySlot
	for slot := range min(count, len(k.Current)) {
		out = append(out, v1alpha1.GatewaySlot{PublicKey: k.Current[slot]})
		if slot < len(k.Next) {
			out[slot].NextPublicKey = k.Next[slot]
		}
	}
	return out
}

// Announce adds the next keys and the version to a network that has the current keys.
func (k Keys) Announce(local *v1alpha1.ClusterNetwork) {
	local.KeyVersion = k.Version
	for slot, g := range k.gateways(len(local.Gateways)) {
		local.Gateways[slot].NextPublicKey = g.NextPublicKey
	}
}

// NextPublic returns the next public keys, or nil unless every slot has a valid one.
func (s Secrets) NextPublic() []string {
	var out []string
	for slot := range v1alpha1.MaxSlots {
		key, err := publicKey(s[s.SlotSecretName()][fmt.Sprint(keyNext, slot)])
		if err != nil {
			return nil
		}
		out = append(out, key)
	}
	return out
}

// PublicKeys returns the current and next keys of gateways, in the order of v1alpha1.ClusterNetwork.SeenKeys.
func PublicKeys(gateways []v1alpha1.GatewaySlot) []string {
	var out []string
	for _, g := range gateways {
		out = append(out, g.PublicKey)
		if g.NextPublicKey != "" {
			out = append(out, g.NextPublicKey)
		}
	}
	return out
}

// RemoteGateways returns the gateways of the peer of p. They are those of spec.tunnel.remote, unless the peer has
// announced newer keys: a GitOps tool may have reverted the spec. The result is shared and read-only.
func RemoteGateways(p *v1alpha1.Peering) []v1alpha1.GatewaySlot {
	if !HasTunnel(&p.Spec) || p.Spec.Tunnel.Remote == nil {
		return nil
	}
	remote := p.Spec.Tunnel.Remote
	status := p.Status.Tunnel
	if status != nil && status.RemoteKeys != nil && status.RemoteKeys.KeyVersion > remote.KeyVersion {
		return status.RemoteKeys.Gateways
	}
	return remote.Gateways
}

// IsOutdated reports whether the peer has replaced the keys of an announcement with those in spec.tunnel.remote. That
// happens when an administrator hands over keys that the peer could not announce, because the tunnel was down.
func IsOutdated(announced *v1alpha1.ClusterNetwork, spec *v1alpha1.PeeringSpec) bool {
	remote := spec.Tunnel.Remote
	if remote == nil || announced.KeyVersion == 0 || announced.KeyVersion >= remote.KeyVersion {
		return false
	}
	return len(announced.Gateways) > 0 && len(remote.Gateways) > 0 && announced.Gateways[0].PublicKey != remote.Gateways[0].PublicKey
}

// PeerKeyState reports whether the peer of p has accepted exactly the keys of the local gateways.
func PeerKeyState(p *v1alpha1.Peering, local []v1alpha1.GatewaySlot) v1alpha1.PeerKeyState {
	ready := meta.FindStatusCondition(p.Status.Conditions, v1alpha1.ConditionReady)
	inactive := p.Status.Tunnel == nil || p.Spec.IsRevoked() || (ready != nil && ready.Reason == v1alpha1.ReasonDuplicate)
	if inactive || len(local) == 0 || len(RemoteGateways(p)) == 0 {
		return v1alpha1.PeerKeysNoTunnel
	}

	switch remote := p.Spec.Tunnel.Remote; {
	case slices.Equal(remote.SeenKeys, PublicKeys(local)):
		return v1alpha1.PeerKeysAcknowledged
	case remote.KeyVersion == 0:
		return v1alpha1.PeerKeysUnsupported
	}
	return v1alpha1.PeerKeysPending
}

// Rotation is the state of the rotation of this cluster's keys.
type Rotation struct {
	Request string // the latest request; empty if there is none
	Force   bool   // Request does not wait for peers
	Rotated string // the last request that was carried out
	Keys    Keys
	Slots   int // number of announced slots
}

// RotationStep is a change of the Secret with the slots' keys.
type RotationStep string

// Values of RotationStep.
const (
	RotationNone     RotationStep = ""
	RotationGenerate RotationStep = "generate"
	RotationSwitch   RotationStep = "switch"
	RotationCancel   RotationStep = "cancel"
)

// InProgress reports whether a request has yet to be carried out.
func (r Rotation) InProgress() bool { return r.Request != "" && r.Request != r.Rotated }

// NextStep returns the next step, given all Peerings of the cluster. Each step is one write, so a restarted controller
// continues from any of them.
func (r Rotation) NextStep(all []*v1alpha1.Peering) RotationStep {
	switch hasNext := r.Keys.Next != nil; {
	case !r.InProgress() && hasNext:
		return RotationCancel
	case !r.InProgress():
		return RotationNone
	case !hasNext:
		return RotationGenerate
	}

	local := r.Keys.gateways(r.Slots)
	waiting := slices.ContainsFunc(all, func(p *v1alpha1.Peering) bool {
		state := PeerKeyState(p, local)
		return state == v1alpha1.PeerKeysPending || state == v1alpha1.PeerKeysUnsupported
	})
	if waiting && !r.Force {
		return RotationNone
	}
	return RotationSwitch
}

// Status returns status.tunnel.keyRotation of p. It is nil without a request, and until the next keys exist.
func (r Rotation) Status(p *v1alpha1.Peering) *v1alpha1.KeyRotation {
	if r.Request == "" || (r.InProgress() && r.Keys.Next == nil) {
		return nil
	}
	return &v1alpha1.KeyRotation{Request: r.Request, Switched: !r.InProgress(), Peer: PeerKeyState(p, r.Keys.gateways(r.Slots))}
}

// RotationData returns the changes that step makes to the data of the Secret with the slots' keys. A nil value removes
// an entry.
func (s Secrets) RotationData(step RotationStep) map[string][]byte {
	data := map[string][]byte{}
	for slot := range v1alpha1.MaxSlots {
		next := fmt.Sprint(keyNext, slot)
		switch step {
		case RotationGenerate:
			data[next] = newPrivateKey()
		case RotationSwitch:
			data[next] = nil
			data[fmt.Sprint(keySlot, slot)] = s[s.SlotSecretName()][next]
		case RotationCancel:
			data[next] = nil
		}
	}

	return data
}
