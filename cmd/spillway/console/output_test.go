package console

import (
	"bytes"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// Without a terminal, unchanged progress is not repeated every second. Warnings have their own mark.
func TestSteps_WithoutTerminal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		s := NewSteps(Terminal{Out: &out}, "")
		for n := range 120 {
			<-time.After(time.Second)
			s.Progress("agents %d of 3 ready", n/50)
		}

		if n := strings.Count(out.String(), "\n"); n < 5 || n > 12 {
			t.Errorf("%d lines in two minutes:\n%s", n, out.String())
		}

		out.Reset()
		s.OK("first", "")
		s.Warned("second", "warning")
		s.Failed("third")

		for _, want := range []string{"✓ first", "! second", "✗ third"} {
			if !strings.Contains(out.String(), want) {
				t.Errorf("%q is missing:\n%s", want, out.String())
			}
		}
	})
}
