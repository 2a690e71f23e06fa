package console

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"testing"
)

func TestInput_ReadPasted(t *testing.T) {
	in := Input{MaxSize: 8, IsComplete: func(text []byte) bool { return bytes.HasSuffix(text, []byte("z")) }}
	for name, row := range map[string]struct {
		typed, want string
		wantErr     error
	}{
		"Enter ends a complete text":       {"az\rnext", "az", nil},
		"a line break inside is no end":    {"a\rz\r", "a\rz", nil},
		"Ctrl-D ends an incomplete text":   {"a\r\x04z", "a\r", nil},
		"Ctrl-C interrupts":                {"a\x03z", "", context.Canceled},
		"a long text is cut after MaxSize": {"aaaaaaaaaaaa", "aaaaaaaaa", nil},
	} {
		t.Run(name, func(t *testing.T) {
			got, err := in.readPasted(strings.NewReader(row.typed))
			if string(got) != row.want || !errors.Is(err, row.wantErr) {
				t.Errorf("%s: %q, %v; want %q, %v", name, got, err, row.want, row.wantErr)
			}
		})
	}
}
