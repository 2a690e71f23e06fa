package invitation

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// The text is spillway-KIND.VERSION.LENGTH.BODY. BODY has LENGTH characters: JSON in unpadded base64url, followed by a
// checksum. LENGTH tells a truncated text from a changed one. The checksum detects accidents; the API server
// authenticates the token.
const (
	kindInvitation = "invitation"
	kindAnswer     = "answer"
	version        = "v1"
	checksumLength = 16
)

// MaxSize is the maximum size of the text of an invitation or answer, in bytes.
const MaxSize = 512 << 10

func prefix(kind string) string { return "spillway-" + kind + "." }

func checksum(payload string) string {
	sum := sha256.Sum256([]byte(payload))
	return hex.EncodeToString(sum[:])[:checksumLength]
}

func encode(kind string, value any) string {
	data, err := json.Marshal(value)
	if err != nil {
		panic(err) // plain values always marshal
	}
	payload := base64.RawURLEncoding.EncodeToString(data)
	return fmt.Sprintf("%s%s.%d.%s%s", prefix(kind), version, len(payload)+checksumLength, payload, checksum(payload))
}

func decode(kind string, text []byte, into any) error {
	if len(text) > MaxSize {
		return fmt.Errorf("the input has more than %d KiB, so it is no %s", MaxSize>>10, kind)
	}

	body, err := findBody(kind, string(slices.DeleteFunc(bytes.Clone(text), isForeign)))
	if err != nil {
		return err
	}

	payload := body[:len(body)-checksumLength]
	sum := body[len(body)-checksumLength:]
	data, err := base64.RawURLEncoding.DecodeString(payload)
	if sum != checksum(payload) || err != nil || json.Unmarshal(data, into) != nil {
		return fmt.Errorf("the %s is damaged: its checksum does not match", kind)
	}
	return nil
}

// isForeign reports whether b cannot be part of an encoded text. Dropping such bytes also converts UTF-16, which
// PowerShell writes.
func isForeign(b byte) bool {
	isLetter := ('a' <= b && b <= 'z') || ('A' <= b && b <= 'Z')
	isDigit := '0' <= b && b <= '9'
	isPunctuation := b == '-' || b == '_' || b == '.'
	return !isLetter && !isDigit && !isPunctuation
}

// findBody returns the BODY of the only text of this kind in input.
func findBody(kind, input string) (string, error) {
	// The version is part of the search, so that a file name such as spillway-invitation.txt is not found.
	parts := strings.Split(input, prefix(kind)+"v")
	switch {
	case input == "":
		return "", fmt.Errorf("the %s is empty", kind)
	case len(parts) == 1:
		return "", fmt.Errorf("the input is no %s, or is damaged or truncated: it must start with %s%s", kind, prefix(kind), version)
	case len(parts) > 2:
		return "", fmt.Errorf("the input has %d %ss instead of one", len(parts)-1, kind)
	}

	fields := strings.SplitN("v"+parts[1], ".", 3)
	if len(fields) < 3 {
		return "", fmt.Errorf("the %s is damaged or truncated: its header is incomplete", kind)
	}
	if fields[0] != version {
		return "", fmt.Errorf("the %s is damaged, or needs a newer version of Spillway: its format is not %s", kind, version)
	}

	length, err := strconv.Atoi(fields[1])
	switch body := fields[2]; {
	case err != nil || length <= checksumLength:
		return "", fmt.Errorf("the %s is damaged: its header has no valid length", kind)
	case len(body) < length:
		return "", fmt.Errorf("the %s is truncated: %d of its %d characters are missing", kind, length-len(body), length)
	default:
		return body[:length], nil
	}
}
