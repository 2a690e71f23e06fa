package logs

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/google/go-cmp/cmp"
)

const stamp = "2026-01-02T03:04:05.000000006Z "

func TestLineScanner(t *testing.T) {
	at := time.Date(2026, 1, 2, 3, 4, 5, 6, time.UTC).UnixNano()
	long := strings.Repeat("ä", maxLineSize) // twice as many bytes
	for name, row := range map[string]struct {
		in   string
		want []line
		err  error
	}{
		"lines": {stamp + "one\n" + stamp + "\n" + stamp + " a b\r\n",
			[]line{{at, "one", false}, {at, "", false}, {at, " a b\r", false}}, io.EOF},
		"the rest of a line":         {"rest\n" + stamp + "one\n", []line{{at, "one", false}}, io.EOF},
		"a kubelet message":          {"unable to retrieve container logs for containerd://x", nil, io.EOF},
		"invalid UTF-8":              {stamp + "a\xff\xfeb\n", []line{{at, "a\uFFFDb", false}}, io.EOF},
		"no newline":                 {stamp + "one\n" + stamp + "tw", []line{{at, "one", false}, {at, "tw", false}}, errUnterminatedLine},
		"a line without a timestamp": {stamp + "one\ntwo\n", []line{{at, "one", false}, {at, "two", false}}, io.EOF},
		"nothing":                    {"", nil, io.EOF},
	} {
		t.Run(name, func(t *testing.T) {
			for how, in := range map[string]io.Reader{
				"at once": strings.NewReader(row.in), "byte by byte": iotest.OneByteReader(strings.NewReader(row.in)),
			} {
				got, err := readAll(newLineScanner(in))
				if diff := cmp.Diff(row.want, got, cmp.AllowUnexported(line{})); diff != "" || !errors.Is(err, row.err) {
					t.Errorf("%s: %v, -want +got:\n%s", how, err, diff)
				}
			}
		})
	}

	t.Run("a long line", func(t *testing.T) {
		got, _ := readAll(newLineScanner(strings.NewReader(stamp + long + "\n" + stamp + "short\n")))
		var whole strings.Builder
		for i, l := range got[:len(got)-1] {
			if len(l.text) > maxLineSize || l.partial != (i < len(got)-2) || l.timestamp != at {
				t.Errorf("fragment %d has %d bytes, partial %t", i, len(l.text), l.partial)
			}
			whole.WriteString(l.text)
		}

		if whole.String() != long || got[len(got)-1].text != "short" {
			t.Errorf("the fragments total %d bytes, want %d", whole.Len(), len(long))
		}
	})
}

func readAll(l *lineScanner) (all []line, err error) {
	for {
		next, err := l.next()
		if err != nil && !errors.Is(err, errUnterminatedLine) {
			return all, err
		}
		all = append(all, next)
		if err != nil {
			return all, err
		}
	}
}

func BenchmarkLineScanner(b *testing.B) {
	var text strings.Builder
	for i := range 10_000 {
		fmt.Fprintf(&text, "%s%d %s\n", stamp, i, strings.Repeat("x", 100))
	}

	b.SetBytes(int64(text.Len()))
	b.ReportAllocs()
	for b.Loop() {
		if all, _ := readAll(newLineScanner(strings.NewReader(text.String()))); len(all) != 10_000 {
			b.Fatalf("%d lines", len(all))
		}
	}
}
