// Package golden compares test output with golden files.
//
// A golden file is a txtar archive in testdata with one file per case. `go test ./THE/PACKAGE -run TestName -update`
// rewrites it.
package golden

import (
	"flag"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/tools/txtar"
)

var update = flag.Bool("update", false, "rewrite the golden files")

// Compare fails t unless testdata/name.txtar has exactly these cases. -update preserves the comment at the top of the
// file.
func Compare(t *testing.T, name string, cases map[string]string) {
	t.Helper()
	path := filepath.Join("testdata", name+".txtar")
	stored, err := txtar.ParseFile(path)
	if os.IsNotExist(err) && *update {
		stored = &txtar.Archive{}
		err = nil
	}
	if err != nil {
		t.Fatal(err)
	}

	if *update {
		stored.Files = nil
		for _, name := range slices.Sorted(maps.Keys(cases)) {
			stored.Files = append(stored.Files, txtar.File{Name: name, Data: []byte(cases[name])})
		}
		text := txtar.Format(stored)
		if err := os.WriteFile(path, text, 0o644); err != nil {
			t.Fatal(err)
		}
		stored = txtar.Parse(text)
	}

	want := map[string]string{}
	for _, file := range stored.Files {
		want[file.Name] = string(file.Data)
	}

	got := map[string]string{}
	for name, text := range cases {
		// normalized as txtar stores it
		got[name] = string(txtar.Parse(txtar.Format(&txtar.Archive{Files: []txtar.File{{Name: name, Data: []byte(text)}}})).Files[0].Data)
	}

	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("-want +got (-update writes it):\n%s", diff)
	}
}
