package console

import "testing"

func TestTruncate(t *testing.T) {
	for want, row := range map[string]struct {
		text  string
		limit int
	}{"whole": {"whole", 5}, "wh…": {"whole", 3}, "unknown": {"unknown", -1}, "█░…": {"█░░░", 3}} {
		t.Run(want, func(t *testing.T) {
			if got := truncate(row.text, row.limit); got != want {
				t.Errorf("got %q, want %q", got, want)
			}
		})
	}
}

func TestByteCount(t *testing.T) {
	for n, want := range map[int64]string{0: "0B", 1023: "1023B", 1 << 10: "1.0KiB", 5 << 20: "5.0MiB",
		1 << 40: "1.0TiB", 3 << 40: "3.0TiB"} {
		t.Run(want, func(t *testing.T) {
			if got := ByteCount(n); got != want {
				t.Errorf("ByteCount(%d) = %s, want %s", n, got, want)
			}
		})
	}
}
