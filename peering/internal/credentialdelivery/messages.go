// Package credentialdelivery defines the messages with which a consumer obtains a credential from its provider. They are the
// values of a ConfigMap in the provider. The package makes no API requests.
//
// The consumer writes a Request with a new public key. The provider writes a Response with the credential, encrypted
// to that key (HPKE, RFC 9180), so that other readers of the ConfigMap learn nothing. For a rotation, the request
// proves possession of the current credential, and the consumer confirms that it has stored the new one.
package credentialdelivery

import (
	"bytes"
	"crypto/ecdh"
	"crypto/hmac"
	"crypto/hpke"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"

	"k8s.io/apimachinery/pkg/types"
)

// Keys of the ConfigMap.
const (
	RequestKey      = "request"
	ResponseKey     = "response"
	ConfirmationKey = "confirmation"
)

// MaxSize is the maximum length of a message. The chart's admission policy has the same limit.
const MaxSize = 16 << 10

// info separates this protocol from other uses of the same key.
const info = "spillway.dev/credential/v1"

func kem() hpke.KEM { return hpke.DHKEM(ecdh.X25519()) }

// Key is the secret from which a consumer derives the key pair of one delivery.
type Key []byte

// NewKey returns a random Key.
func NewKey() Key { return Key(rand.Text() + rand.Text()) }

func (k Key) private() hpke.PrivateKey {
	key, err := kem().DeriveKeyPair(k)
	if err != nil {
		panic(err) // any input derives an X25519 key
	}
	return key
}

// Public returns the public key.
func (k Key) Public() []byte { return k.private().PublicKey().Bytes() }

// Request asks for a credential.
type Request struct {
	PublicKey []byte `json:"publicKey"`
	// ClusterID is the ID that the consumer claims when it redeems an invitation.
	ClusterID string `json:"clusterID,omitempty"`
	// Proof shows possession of the credential that a rotation replaces. The API server's authentication is not enough,
	// because it accepts a deleted credential for another ten seconds.
	Proof string `json:"proof,omitempty"`
}

// RotationRequest returns the request for the successor of credential.
func RotationRequest(key Key, credential string) Request {
	return Request{PublicKey: key.Public(), Proof: mac(credential, RequestKey, key.Public())}
}

// ParseRequest returns the request in the data of a ConfigMap, or false if there is none that can be answered.
func ParseRequest(data map[string]string) (Request, bool) {
	var r Request
	if !parse(data[RequestKey], &r) {
		return Request{}, false
	}
	_, err := r.Grant("", "", "")
	return r, err == nil
}

// Proves reports whether the sender of the request has credential.
func (r Request) Proves(credential string) bool {
	return credential != "" && hmac.Equal([]byte(r.Proof), []byte(mac(credential, RequestKey, r.PublicKey)))
}

// Encode returns the value of RequestKey.
func (r Request) Encode() string { return encode(r) }

// Grant returns the response that hands over credential. name and uid identify the provider's Secret for it.
func (r Request) Grant(credential, name string, uid types.UID) (Response, error) {
	key, err := kem().NewPublicKey(r.PublicKey)
	if err != nil {
		return Response{}, fmt.Errorf("parse public key: %w", err)
	}
	encrypted, err := hpke.Seal(key, hpke.HKDFSHA256(), hpke.AES256GCM(), []byte(info), []byte(credential))
	if err != nil {
		return Response{}, fmt.Errorf("encrypt credential: %w", err)
	}
	return Response{PublicKey: r.PublicKey, Name: name, UID: uid, Encrypted: encrypted}, nil
}

// Response grants or refuses a Request.
type Response struct {
	PublicKey []byte    `json:"publicKey,omitempty"` // of the request
	Name      string    `json:"name,omitempty"`
	UID       types.UID `json:"uid,omitempty"`
	Encrypted []byte    `json:"encrypted,omitempty"`
	// Refusal says why no credential is granted. The other fields are then empty.
	Refusal string `json:"refusal,omitempty"`
}

// ParseResponse returns the response in the data of a ConfigMap, or false if there is none.
func ParseResponse(data map[string]string) (Response, bool) {
	var r Response
	return r, parse(data[ResponseKey], &r)
}

// Encode returns the value of ResponseKey.
func (r Response) Encode() string { return encode(r) }

// IsFor reports whether the response grants a request with this key.
func (r Response) IsFor(key Key) bool { return bytes.Equal(r.PublicKey, key.Public()) }

// Decrypt returns the granted credential.
func (r Response) Decrypt(key Key) (string, error) {
	credential, err := hpke.Open(key.private(), hpke.HKDFSHA256(), hpke.AES256GCM(), []byte(info), r.Encrypted)
	if err != nil {
		return "", fmt.Errorf("decrypt the provider's response: %w", err)
	}
	if len(credential) == 0 {
		return "", errors.New("the provider's response has no credential")
	}
	return string(credential), nil
}

// Confirmation returns the value of ConfirmationKey, which shows possession of a new credential.
func Confirmation(credential string) string { return mac(credential, ConfirmationKey, nil) }

func mac(credential, purpose string, message []byte) string {
	h := hmac.New(sha256.New, []byte(credential))
	h.Write([]byte(info + "/" + purpose + "/"))
	h.Write(message)
	return hex.EncodeToString(h.Sum(nil))
}

func encode(message any) string {
	data, err := json.Marshal(message)
	if err != nil {
		panic(err) // plain values always marshal
	}
	return string(data)
}

func parse(text string, into any) bool {
	return len(text) <= MaxSize && json.Unmarshal([]byte(text), into) == nil
}
