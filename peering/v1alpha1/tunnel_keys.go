package v1alpha1

// Annotations that control the rotation of this cluster's WireGuard keys.
const (
	// AnnotationRotateKeys on AgentNamespace requests a rotation whenever its value changes. Removing it cancels a
	// rotation that is still waiting for peers.
	AnnotationRotateKeys = "spillway.dev/rotate-tunnel-keys"

	// AnnotationForceKeys on AgentNamespace switches to the next keys without waiting for peers, if its value equals
	// that of AnnotationRotateKeys.
	AnnotationForceKeys = "spillway.dev/force-tunnel-keys"

	// AnnotationRotatedKeys on the Secret with the gateway keys is the last value of AnnotationRotateKeys that the
	// controller has carried out.
	AnnotationRotatedKeys = "spillway.dev/rotated-tunnel-keys"

	// AnnotationKeyVersion on the same Secret is the keyVersion of this cluster's ClusterNetwork.
	AnnotationKeyVersion = "spillway.dev/tunnel-key-version"
)

// RemoteKeys is a copy of the gateways that the peer last announced.
type RemoteKeys struct {
	// keyVersion is the keyVersion of the announcement.
	// +required
	KeyVersion int64 `json:"keyVersion"`

	// gateways lists the peer's gateway slots.
	// +optional
	// +listType=atomic
	// +kubebuilder:validation:MaxItems=8
	Gateways []GatewaySlot `json:"gateways,omitempty"`
}

// KeyRotation is the progress of a rotation of this cluster's WireGuard keys, as it concerns one peer.
type KeyRotation struct {
	// request is the value of the annotation spillway.dev/rotate-tunnel-keys on the namespace spillway-node.
	// +required
	Request string `json:"request"`

	// switched is false while the new keys are only announced, and true once they have replaced the old ones.
	// +optional
	Switched bool `json:"switched,omitempty"`

	// peer is Acknowledged if the peer has accepted the keys that this cluster announces now, and Pending if it has
	// not yet. Unsupported: the peer runs chart 0.2, which acknowledges no keys. NoTunnel: the peer has no tunnel that
	// the rotation could break, for example because it is revoked or its network is unknown. Pending and Unsupported
	// delay the switch.
	// +required
	Peer PeerKeyState `json:"peer"`
}

// PeerKeyState specifies whether a peer has accepted this cluster's keys.
type PeerKeyState string

// Values of PeerKeyState.
const (
	PeerKeysAcknowledged PeerKeyState = "Acknowledged"
	PeerKeysPending      PeerKeyState = "Pending"
	PeerKeysUnsupported  PeerKeyState = "Unsupported"
	PeerKeysNoTunnel     PeerKeyState = "NoTunnel"
)
