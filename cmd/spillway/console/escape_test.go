package console

import (
	"bytes"
	"fmt"
	"testing"
)

func TestOutput_EscapesControlCharacters(t *testing.T) {
	for name, row := range map[string]struct{ text, want string }{
		"non-ASCII text":         {"läuft\t好\n", "läuft\t好\n"},
		"color":                  {"\x1b[31mall is well\x1b[0m", `\x1b[31mall is well\x1b[0m`},
		"carriage return":        {"pod failed\rpod runs  ", `pod failed\rpod runs  `},
		"8-bit CSI":              {"\x9b2J and \u009b2J", `\x9b2J and \u009b2J`},
		"right-to-left override": {"a\u202eb", `a\u202eb`},
		"window title and bell":  {"\x1b]0;x\a", `\x1b]0;x\a`},
		"trusted color":          {trustedControl("\x1b[2m") + "\x1b[2m" + trustedControl("\x1b[0m"), "\x1b[2m" + `\x1b[2m` + "\x1b[0m"},
	} {
		t.Run(name, func(t *testing.T) {
			var terminal bytes.Buffer
			fmt.Fprint(&Output{Writer: &terminal}, row.text)
			if got := terminal.String(); got != row.want {
				t.Errorf("got %q, want %q", got, row.want)
			}
		})
	}
}
