package invitation

import (
	"encoding/binary"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/google/go-cmp/cmp"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func newInvitation() *Invitation {
	return &Invitation{
		ID: "5d1c", ExpirationTime: time.Date(2030, 1, 2, 3, 4, 5, 0, time.UTC), Token: "secret-token",
		ProviderID: "cloud-id", PeeringName: "home", Server: "https://203.0.113.7:6443", CABundle: []byte("CA"),
	}
}

func wrap(text, separator string) string {
	var lines []string
	for ; len(text) > 17; text = text[17:] {
		lines = append(lines, text[:17])
	}
	return strings.Join(append(lines, text), separator)
}

func TestDecode_Pasted(t *testing.T) {
	text := newInvitation().Encode()
	powerShell, err := binary.Append(nil, binary.LittleEndian, utf16.Encode([]rune("\ufeff"+text+"\r\n")))
	if err != nil {
		t.Fatal(err)
	}

	for name, input := range map[string]string{
		"as printed":             text + "\n",
		"wrapped":                wrap(text, "\n"),
		"wrapped with CRLF":      wrap(text, "\r\n"),
		"quoted in a mail":       "> " + wrap(text, "\n> "),
		"in quotes":              `"` + text + `"`,
		"in typographic quotes":  "\u201c" + text + "\u201d",
		"in a code block":        "```\n" + text + "\n```",
		"with a BOM":             "\ufeff" + text,
		"with zero-width spaces": wrap(text, "\u200b"),
		"in UTF-16":              string(powerShell),
		"inside a message":       "Here is spillway-invitation.txt:\n" + text + "\nRegards.",
	} {
		t.Run(name, func(t *testing.T) {
			got, err := Decode([]byte(input))
			if diff := cmp.Diff(newInvitation(), got); err != nil || diff != "" {
				t.Errorf("%s: error %v, invitation (-want +got):\n%s", name, err, diff)
			}
		})
	}
}

func TestDecode_Refused(t *testing.T) {
	text := newInvitation().Encode()
	edited := func(edit func(*Invitation)) string {
		i := newInvitation()
		edit(i)
		return i.Encode()
	}

	for name, row := range map[string]struct{ input, want string }{
		"empty":            {" \n", "is empty"},
		"other text":       {"hello", "is no invitation"},
		"an answer":        {(&Answer{}).Encode(), "is no invitation"},
		"two invitations":  {text + "\n" + text, "has 2 invitations"},
		"truncated":        {text[:len(text)-5], "is truncated: 5 of its"},
		"a later format":   {strings.Replace(text, ".v1.", ".v2.", 1), "newer version"},
		"too large":        {text + strings.Repeat(" ", MaxSize), "more than 512 KiB"},
		"no token":         {edited(func(i *Invitation) { i.Token = "" }), "invalid fields"},
		"a path as a name": {edited(func(i *Invitation) { i.PeeringName = "x/../kube-system" }), "invalid fields"},
		"an escape in IDs": {edited(func(i *Invitation) { i.ConsumerID = "\x1b[2J" }), "invalid fields"},
	} {
		t.Run(name, func(t *testing.T) {
			if _, err := Decode([]byte(row.input)); err == nil || !strings.Contains(err.Error(), row.want) {
				t.Errorf("%s: error %v, want %q", name, err, row.want)
			}
		})
	}
}

func TestDecode_EveryChangeAndTruncation(t *testing.T) {
	text := newInvitation().Encode()
	for i := range text {
		inputs := []string{text[:i]}
		for _, c := range "Aa1._- " {
			if rune(text[i]) != c {
				inputs = append(inputs, text[:i]+string(c)+text[i+1:])
			}
		}

		for _, input := range inputs {
			if _, err := Decode([]byte(input)); err == nil {
				t.Errorf("accepted %q", input)
			}
		}
	}
}

func TestInvitation_Check(t *testing.T) {
	i := newInvitation()
	i.ConsumerID = "home-id"
	before := i.ExpirationTime.Add(-time.Second)
	for name, row := range map[string]struct {
		cluster string
		now     time.Time
		want    string
	}{
		"the invited cluster": {"home-id", before, ""},
		"another cluster":     {"edge-id", before, "the invitation is meant for another cluster: it is for home-id, and this is edge-id. " + i.WrongClusterAdvice()},
		"the provider":        {"cloud-id", before, "the invitation was issued by this cluster, which cannot be peered with itself"},
		"too late":            {"home-id", i.ExpirationTime, "the invitation expired at 2030-01-02T03:04:05Z"},
	} {
		t.Run(name, func(t *testing.T) {
			got := ""
			if err := i.Check(row.cluster, row.now); err != nil {
				got = err.Error()
			}
			if got != row.want {
				t.Errorf("%s: error %q, want %q", name, got, row.want)
			}
		})
	}
}

func TestDecodeAnswer(t *testing.T) {
	want := &Answer{InvitationID: "5d1c", ConsumerID: "home-id", Network: &v1alpha1.ClusterNetwork{SeenRanges: []string{"10.0.0.0/16"}}}
	got, err := DecodeAnswer([]byte(wrap(want.Encode(), "\r\n")))
	if diff := cmp.Diff(want, got); err != nil || diff != "" {
		t.Errorf("error %v, answer (-want +got):\n%s", err, diff)
	}
	want.Network = nil
	if _, err := DecodeAnswer([]byte(want.Encode())); err == nil {
		t.Error("accepted an answer without a network")
	}
}

func FuzzDecode(f *testing.F) {
	f.Add([]byte(newInvitation().Encode()))
	f.Add([]byte("spillway-invitation.v1.-3.x"))
	f.Fuzz(func(t *testing.T, text []byte) {
		i, err := Decode(text)
		if err != nil {
			return
		}
		if again, err := Decode([]byte(i.Encode())); err != nil || again.Token != i.Token {
			t.Errorf("the invitation does not survive encoding: %v", err)
		}
	})
}

func TestCollides(t *testing.T) {
	for name, row := range map[string]struct {
		claimed, known string
		want           bool
	}{
		"another ID":                    {"east", "west", false},
		"a Peering without an ID":       {"east", "", false},
		"the same ID":                   {"east", "east", true},
		"the same name in an export":    {"EU.east", "eu-east", true},
		"the same suffix of namespaces": {"c24164", "c17439", true},
	} {
		t.Run(name, func(t *testing.T) {
			if got := Collides(row.claimed, row.known); got != row.want {
				t.Errorf("%s: got %t", name, got)
			}
		})
	}
}
