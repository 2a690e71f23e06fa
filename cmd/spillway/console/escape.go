package console

import (
	"crypto/rand"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Much of the output comes from other clusters: names, Events and errors. Control characters in that text could hide or
// alter neighboring output on a terminal, so they are escaped.

// nonce distinguishes the CLI's own control sequences from those in untrusted text.
var nonce = rand.Text()

var (
	controlStart = "\x1b" + nonce + "<"
	controlEnd   = nonce + ">\x1b"
)

// trustedControl marks a control sequence that must reach the terminal unescaped. Output removes the marks.
func trustedControl(sequence string) string { return controlStart + sequence + controlEnd }

// escape returns text with all unsafe characters escaped, except in sequences marked by trustedControl.
func escape(text string) string {
	if !strings.ContainsFunc(text, isUnsafe) {
		return text
	}

	var out strings.Builder
	for {
		untrusted, rest, marked := strings.Cut(text, controlStart)
		writeEscaped(&out, untrusted)
		if !marked {
			return out.String()
		}
		sequence, after, _ := strings.Cut(rest, controlEnd)
		out.WriteString(sequence)
		text = after
	}
}

func writeEscaped(out *strings.Builder, text string) {
	for i, r := range text {
		_, size := utf8.DecodeRuneInString(text[i:])
		if !isUnsafe(r) {
			out.WriteString(text[i : i+size])
			continue
		}
		quoted := strconv.QuoteToASCII(text[i : i+size])
		out.WriteString(quoted[1 : len(quoted)-1])
	}
}

// isUnsafe reports whether r is a control character other than newline and tab, a bidirectional control, or invalid
// UTF-8.
func isUnsafe(r rune) bool {
	control := unicode.IsControl(r) && r != '\n' && r != '\t'
	return control || unicode.Is(unicode.Bidi_Control, r) || r == utf8.RuneError
}
