package scratchdata

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestVerify(t *testing.T) {
	dir := t.TempDir()
	if err := errors.Join(os.Mkdir(filepath.Join(dir, "lost+found"), 0o700), Add(dir), Add(dir)); err != nil {
		t.Fatal(err)
	}

	names, err := Verify(dir)
	if err != nil || len(names) != 2 {
		t.Fatalf("got %v, %v", names, err)
	}

	flipped := content(names[0])
	flipped[fileSize-1] ^= 1
	for what, data := range map[string][]byte{"one bit": flipped, "no data": nil, "another file's data": content(names[1])} {
		t.Run(what, func(t *testing.T) {
			if err := os.WriteFile(filepath.Join(dir, names[0]), data, 0o644); err != nil {
				t.Fatal(err)
			}
			if _, err := Verify(dir); err == nil {
				t.Errorf("%s: the damage was not found", what)
			}
		})
	}
}
