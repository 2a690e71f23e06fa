package records

import (
	"errors"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// appendTo starts a Writer on a file that has the given content, appends n records, and returns the new content.
func appendTo(t *testing.T, l *Ledger, content []byte, cluster string, n int) []byte {
	t.Helper()
	name := filepath.Join(t.TempDir(), "records")
	if err := os.WriteFile(name, content, 0o600); err != nil {
		t.Fatal(err)
	}

	w, err := Open(name)
	if err != nil {
		t.Fatal(err)
	}

	server := httptest.NewServer(w.Handler("shop/db-0"))
	defer server.Close()

	if err := l.Append(t.Context(), server.Client(), server.URL+"/shop/db-1", cluster); err == nil {
		t.Error("the Writer answered for another")
	}

	for range n {
		if err := l.Append(t.Context(), server.Client(), server.URL+"/shop/db-0", cluster); err != nil {
			t.Fatal(err)
		}
	}

	content, err = os.ReadFile(name)
	if err := errors.Join(err, w.Close()); err != nil {
		t.Fatal(err)
	}
	return content
}

func verify(l *Ledger, file []byte) error {
	return l.Verify(func() ([]byte, error) { return file, nil })
}

func TestLedger_Verify(t *testing.T) {
	for name, row := range map[string]struct {
		copy    func(file []byte) []byte
		appends int    // to the copy
		want    string // part of the error; empty: none
	}{
		"a complete copy":        {func(f []byte) []byte { return f }, 2, ""},
		"an incomplete record":   {func(f []byte) []byte { return append(f, "00000"...) }, 2, ""},
		"an old copy":            {func(f []byte) []byte { return f[:2*recordLength] }, 0, "1 of 3 acknowledged records are lost"},
		"an old copy is written": {func(f []byte) []byte { return f[:2*recordLength] }, 2, "old or empty data"},
		"an empty volume":        {func([]byte) []byte { return nil }, 1, "old or empty data"},
		"a damaged record": {func(f []byte) []byte {
			f[recordLength-2] = 0
			return f
		}, 1, "from record 1 of east"},
	} {
		t.Run(name, func(t *testing.T) {
			var l Ledger
			file := appendTo(t, &l, row.copy(appendTo(t, &l, nil, "east", 3)), "west", row.appends)
			if err := verify(&l, file); (err == nil) != (row.want == "") || (err != nil && !strings.Contains(err.Error(), row.want)) {
				t.Errorf("got %v, want %q", err, row.want)
			}
		})
	}
}

func TestLedger_Discard(t *testing.T) {
	var l Ledger
	retained := appendTo(t, &l, nil, "east", 3)
	if d := l.Downtime(); d != 0 {
		t.Errorf("a downtime of %s in one cluster", d)
	}

	current := appendTo(t, &l, retained, "west", 2)
	if l.CountIn(retained, "west") != 0 || l.CountIn(current, "west") != 2 {
		t.Errorf("records of west: %d retained, %d current", l.CountIn(retained, "west"), l.CountIn(current, "west"))
	}

	l.Discard("west")
	if err := verify(&l, appendTo(t, &l, retained, "east", 1)); err != nil {
		t.Error(err)
	}
}
