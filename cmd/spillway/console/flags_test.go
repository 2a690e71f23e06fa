package console

import (
	"strings"
	"testing"

	"github.com/spf13/pflag"
)

// The flag spellings of kubectl and helm are accepted.
func TestFlags(t *testing.T) {
	for args, want := range map[string]string{
		"": "false false", "--dry-run": "true false", "--dry-run=server": "true false", "--dry-run=client --wait": "true false",
		"--dry-run=none": "false false", "--dry-run=false --no-wait": "false true", "--wait=false": "false true",
		"--dry-run=maybe": "error",
	} {
		t.Run(args, func(t *testing.T) {
			flags := pflag.NewFlagSet("x", pflag.ContinueOnError)
			var dry, noWait bool
			DryRunVar(flags, &dry, "usage")
			WaitVar(flags, &noWait)

			got := "error"
			if flags.Parse(strings.Fields(args)) == nil {
				got = strings.TrimSpace(strings.Join([]string{(*dryRunValue)(&dry).String(),
					map[bool]string{true: "true", false: "false"}[noWait]}, " "))
			}
			if got != want {
				t.Errorf("%q: %s, want %s", args, got, want)
			}
		})
	}
}
