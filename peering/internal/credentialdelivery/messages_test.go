package credentialdelivery

import (
	"strings"
	"testing"
)

func TestGrant_OnlyTheRequesterDecrypts(t *testing.T) {
	key := NewKey()
	other := NewKey()
	request, ok := ParseRequest(map[string]string{RequestKey: Request{PublicKey: key.Public()}.Encode()})
	if !ok {
		t.Fatal("the request is invalid")
	}

	granted, err := request.Grant("the-credential", "renewal-token-1", "uid")
	if err != nil {
		t.Fatal(err)
	}

	response, ok := ParseResponse(map[string]string{ResponseKey: granted.Encode()})
	if got, err := response.Decrypt(key); !ok || !response.IsFor(key) || got != "the-credential" || err != nil {
		t.Errorf("the requester gets %q, %v", got, err)
	}
	if _, err := response.Decrypt(other); err == nil || response.IsFor(other) {
		t.Error("another key decrypts the response")
	}
}

func TestRequest_Proves(t *testing.T) {
	request := RotationRequest(NewKey(), "current")
	if !request.Proves("current") || request.Proves("other") {
		t.Error("the proof does not identify the credential")
	}

	request.PublicKey = NewKey().Public()
	if request.Proves("current") {
		t.Error("the proof is valid for another key")
	}
	if RotationRequest(NewKey(), "").Proves("") {
		t.Error("a credential that is not issued yet can be proven")
	}
}

func TestParseRequest_Invalid(t *testing.T) {
	for name, text := range map[string]string{
		"none":               "",
		"not JSON":           "{",
		"a short key":        Request{PublicKey: []byte{1}}.Encode(),
		"a key of low order": Request{PublicKey: make([]byte, 32)}.Encode(),
		"too large":          Request{PublicKey: NewKey().Public(), ClusterID: strings.Repeat("a", MaxSize)}.Encode(),
	} {
		t.Run(name, func(t *testing.T) {
			if _, ok := ParseRequest(map[string]string{RequestKey: text}); ok {
				t.Errorf("%s: accepted", name)
			}
		})
	}
}

func FuzzParse(f *testing.F) {
	key := Key("key")
	f.Add(RotationRequest(key, "other").Encode())
	f.Add(Response{PublicKey: key.Public(), Encrypted: make([]byte, 64)}.Encode())
	f.Fuzz(func(t *testing.T, text string) {
		data := map[string]string{RequestKey: text, ResponseKey: text}
		if request, ok := ParseRequest(data); ok && request.Proves("current") {
			t.Error("a forged request has a valid proof")
		}
		if response, ok := ParseResponse(data); ok {
			if _, err := response.Decrypt(key); err == nil {
				t.Error("a forged response was decrypted")
			}
		}
	})
}
