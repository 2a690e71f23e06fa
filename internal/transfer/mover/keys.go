package mover

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

// Items of Keys.
const (
	ownKey        = "key"            // an Ed25519 seed
	peerKey       = "peer.pub"       // the other mover; for the controller, the mover at home
	controllerKey = "controller.pub" // only at home
)

// Keys holds one party's private key and the public keys that it trusts, as the data of a Secret.
type Keys map[string][]byte

// NewKeys generates the keys of a transfer: for the mover at home, the mover in the peer, and the controller.
func NewKeys() (home, remote, controller Keys) {
	generate := func() (seed, public []byte) {
		seed = make([]byte, ed25519.SeedSize)
		_, _ = rand.Read(seed) // never fails
		return seed, ed25519.NewKeyFromSeed(seed).Public().(ed25519.PublicKey)
	}

	homeSeed, homePublic := generate()
	remoteSeed, remotePublic := generate()
	controllerSeed, controllerPublic := generate()
	return Keys{ownKey: homeSeed, peerKey: remotePublic, controllerKey: controllerPublic},
		Keys{ownKey: remoteSeed, peerKey: homePublic},
		Keys{ownKey: controllerSeed, peerKey: homePublic}
}

// ReadKeys reads the keys of a mover from KeysDir.
func (c Config) ReadKeys() (Keys, error) {
	names := []string{ownKey, peerKey}
	if c.Home {
		names = append(names, controllerKey)
	}

	keys := Keys{}
	for _, name := range names {
		data, err := os.ReadFile(filepath.Join(c.KeysDir, name))
		if err != nil {
			return nil, fmt.Errorf("read keys: %w", err)
		}
		keys[name] = data
	}
	return keys, nil
}

// tlsConfig returns the configuration of a client or server that accepts only the public key in the item trusted.
func (k Keys) tlsConfig(trusted string) (*tls.Config, error) {
	if len(k[ownKey]) != ed25519.SeedSize || len(k[trusted]) != ed25519.PublicKeySize {
		return nil, fmt.Errorf("the items %s and %s must be Ed25519 keys of 32 bytes", ownKey, trusted)
	}

	private := ed25519.NewKeyFromSeed(k[ownKey])
	pinned := ed25519.PublicKey(k[trusted])
	template := &x509.Certificate{}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, private.Public(), private)
	if err != nil {
		return nil, fmt.Errorf("create certificate: %w", err)
	}

	return &tls.Config{
		MinVersion:             tls.VersionTLS13,
		Certificates:           []tls.Certificate{{Certificate: [][]byte{certificate}, PrivateKey: private}},
		ClientAuth:             tls.RequireAnyClientCert,
		SessionTicketsDisabled: true,
		// The pinned key replaces the check of names, dates and issuers.
		InsecureSkipVerify: true,
		VerifyConnection: func(state tls.ConnectionState) error {
			if len(state.PeerCertificates) == 0 || !pinned.Equal(state.PeerCertificates[0].PublicKey) {
				return errors.New("the other end does not have the key of this transfer")
			}
			return nil
		},
	}, nil
}
